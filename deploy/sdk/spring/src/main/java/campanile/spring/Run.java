package campanile.spring;

import java.time.Instant;
import java.time.ZoneId;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Supplier;

/** The run for which the cluster has called a scheduled method. */
public final class Run {
    private static final ThreadLocal<Run> CURRENT = new ThreadLocal<>();

    private final Lease lease;
    private final Output output = new Output();
    /** The thread that is inside the method. */
    private Thread thread;
    /** Why the method must stop, if it must. */
    private Result stop;

    Run(Lease lease) {
        this.lease = lease;
    }

    /**
     * Returns the run of the calling thread. It is empty if the cluster has not called the method, as in a unit test or
     * with {@code campanile.enabled=false}.
     */
    public static Optional<Run> current() {
        return Optional.ofNullable(CURRENT.get());
    }

    /** Returns the id of the firing. It is the same in every attempt, so it can serve as an idempotency key. */
    public String id() {
        return lease.firing();
    }

    /** Returns the schedule as {@code namespace/name}. */
    public String schedule() {
        return lease.schedule();
    }

    /** Returns the time for which the run was scheduled, which is long ago for a run that catches up. */
    public Instant scheduledAt() {
        return lease.scheduledAt();
    }

    /** Returns the scheduled time of the last success, from which an incremental job can continue. */
    public Optional<Instant> lastSuccess() {
        return Optional.ofNullable(lease.lastSuccess());
    }

    /** Returns the time zone of the schedule's cron expression, or else UTC. */
    public ZoneId timeZone() {
        return ZoneId.of(Objects.toString(lease.timeZone(), "UTC"));
    }

    /** Returns the number of the attempt, starting at 1. */
    public int attempt() {
        return lease.attempt();
    }

    /** Returns a number that grows with each attempt, so that another system can reject an outdated one. */
    public long fencingToken() {
        return lease.fencingToken();
    }

    /** Returns the JSON that a trigger or a timer has passed to the run. */
    public Optional<String> payload() {
        return Optional.ofNullable(lease.payload())
                .filter(json -> !json.isJsonNull())
                .map(Object::toString);
    }

    /** Returns the key of the timer that has caused the run. */
    public Optional<String> timerKey() {
        return Optional.ofNullable(lease.timer());
    }

    /** Returns true if the method should stop. Its thread is also interrupted, but JDBC drivers often ignore that. */
    public synchronized boolean isCancelled() {
        return stop != null;
    }

    Output output() {
        return output;
    }

    /** Calls the method on this thread. A method that was asked to stop has not succeeded, even if it returns. */
    Result call(Supplier<Result> method) {
        enter();
        try {
            Result result = isCancelled() ? null : method.get();
            // Spring interrupts a method that outlasts the shutdown, and the method may then have returned early.
            return stopOr(Thread.currentThread().isInterrupted() ? Result.INTERRUPTED : result);
        } finally {
            leave();
        }
    }

    /** Asks the method to stop, and returns false if that has already happened. */
    synchronized boolean stop(Result reason) {
        if (stop != null) {
            return false;
        }
        stop = reason;
        if (thread != null) {
            thread.interrupt();
        }
        return true;
    }

    synchronized Result stopOr(Result otherwise) {
        return stop == null ? otherwise : stop;
    }

    private synchronized void enter() {
        thread = Thread.currentThread();
        CURRENT.set(this);
    }

    private synchronized void leave() {
        thread = null;
        CURRENT.remove();
        if (stop != null) {
            // The interrupt was for this run, and not for the next task of the scheduler's thread.
            Thread.interrupted();
        }
    }
}
