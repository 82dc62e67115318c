package campanile.spring;

import java.time.ZoneId;
import java.util.Objects;
import java.util.Optional;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.scheduling.config.CronTask;
import org.springframework.scheduling.config.Task;
import org.springframework.scheduling.support.ScheduledMethodRunnable;

/** Reads two fields for which Spring has no getter. If a later version renames one, the start fails. */
final class SpringInternals {
    private SpringInternals() {}

    /** Returns the method of a task, unless it is reactive or a {@code SchedulingConfigurer} has added the task. */
    static Optional<ScheduledMethodRunnable> methodOf(Task task) {
        Object runnable = task.getRunnable();
        // Since Spring 6.2, a task wraps its runnable to track the outcome. ShedLock reads the same field.
        if (runnable.getClass().getEnclosingClass() == Task.class) {
            runnable = field(runnable, "runnable");
        }
        return runnable instanceof ScheduledMethodRunnable method ? Optional.of(method) : Optional.empty();
    }

    static ZoneId zoneOf(CronTask task) {
        return Objects.requireNonNullElseGet((ZoneId) field(task.getTrigger(), "zoneId"), ZoneId::systemDefault);
    }

    private static Object field(Object owner, String name) {
        return new DirectFieldAccessor(owner).getPropertyValue(name);
    }
}
