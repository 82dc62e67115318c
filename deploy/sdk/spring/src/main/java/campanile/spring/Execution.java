package campanile.spring;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The call of a method for a lease. If that is exclusive, it occupies its schedule from the arrival of the lease, so
 * that the method does not run beside itself in this process.
 *
 * <p>A method can outlast its lease, and the cluster may then lease the same schedule to this process again. That lease
 * never starts, even after the method has returned, because its last success can be outdated by then.
 */
final class Execution {
    /** Milliseconds after the request to stop at which a method counts as hung. */
    static final long STOP_TIMEOUT = 30_000;

    /** The methods that have not returned, by {@code namespace/name}. They can outlast their application context. */
    private static final Map<String, Execution> EXECUTING = new ConcurrentHashMap<>();

    private final Lease lease;
    private volatile long hungAt = Long.MAX_VALUE;
    private volatile boolean isReported;

    Execution(Lease lease) {
        this.lease = lease;
    }

    /** Occupies the schedule of an exclusive lease, or else returns the execution that does. */
    Optional<Execution> claim() {
        return Optional.ofNullable(lease.exclusive() ? EXECUTING.putIfAbsent(lease.schedule(), this) : null);
    }

    /** Frees the schedule, because the method has returned or will never start. */
    void release() {
        if (lease.exclusive()) {
            EXECUTING.remove(lease.schedule(), this);
        }
    }

    /** Records the time of {@link LeaseClock} at which the method was asked to stop. */
    void markStopped(long now) {
        hungAt = now + STOP_TIMEOUT;
    }

    /** Records that the report has been sent or given up. */
    void markReported() {
        isReported = true;
    }

    /** Returns true if a lease that waits for it must go back. */
    boolean hasEnded() {
        return isReported && !isExecuting();
    }

    /** Returns the error with which to refuse a lease that waits for it, if the method hangs. */
    Optional<String> refusal(long now) {
        if (now < hungAt || !isExecuting()) {
            return Optional.empty();
        }
        return Optional.of("this process still runs " + lease.firing() + ", " + STOP_TIMEOUT / 1_000
                + " seconds after it was asked to stop; make the method obey an interrupt or Run.isCancelled(),"
                + " or restart the process");
    }

    private boolean isExecuting() {
        return equals(EXECUTING.get(lease.schedule()));
    }
}
