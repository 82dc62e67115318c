package campanile.spring;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.function.Supplier;

/**
 * A method that the cluster schedules, and what this replica needs to call it.
 *
 * @param selector what a lease for it names, which is the schedule as {@code namespace/name}
 * @param label the method as {@code Class.method}
 * @param definition the schedule, as the API expects it
 * @param scheduler the qualifier of the application's scheduler that runs it, or an empty text for the default one
 * @param initialDelay how long after its start this replica takes no runs of it
 * @param method calls the method, and throws what it throws
 */
record Job(
        String selector,
        String label,
        JsonObject definition,
        String scheduler,
        Duration initialDelay,
        Supplier<Result> method) {
    /** Returns a {@code method} that has succeeded whenever it returns. */
    static Supplier<Result> plainCall(Runnable task) {
        return () -> {
            task.run();
            return Result.SUCCESS;
        };
    }
}
