package campanile.spring;

import java.time.Duration;

/**
 * Tracks the end of a lease. All times are milliseconds of {@link LeaseClock}, so no wall clock has to be correct.
 *
 * <p>A lease is measured from before its request, so it ends here before another replica can get the firing. The
 * deadline is measured from the response, because no other attempt follows it.
 */
final class LeaseTimer {
    /** A lease grows with the age of its run up to this length, because a long run has more to lose in an outage. */
    private static final long MAX_GROWTH = 60_000;
    /** The most by which a method is stopped before its deadline: ten seconds to end, and one for its report. */
    private static final long MAX_NOTICE = 11_000;

    private final long shortest;
    private final boolean mayOutliveLease;
    private final long receivedAt;
    private final long cutoff;
    private long end;
    private long startBy;
    private long nextHeartbeat;

    LeaseTimer(Lease lease, Duration ttl, long sentAt, long receivedAt) {
        long untilDeadline =
                Duration.between(lease.startedAt(), lease.deadline()).toMillis();
        this.shortest = ttl.toMillis();
        this.mayOutliveLease = lease.mayOutliveLease();
        this.receivedAt = receivedAt;
        this.cutoff = receivedAt + untilDeadline - Math.min(MAX_NOTICE, untilDeadline / 10);
        this.end = sentAt + shortest;
        // The protocol wants a heartbeat before a later start.
        this.startBy = sentAt + shortest / 3;
        this.nextHeartbeat = sentAt + shortest / 5;
    }

    /** Returns the length that a heartbeat asks for at this time. */
    long ttlAt(long now) {
        return Math.max(shortest, Math.min(now - receivedAt, MAX_GROWTH));
    }

    /** Records a heartbeat that has succeeded. */
    synchronized void renew(long sentAt, long ttl) {
        end = sentAt + ttl;
        startBy = end - ttl / 4;
        nextHeartbeat = sentAt + ttl / 5;
    }

    synchronized long nextHeartbeat() {
        return nextHeartbeat;
    }

    /** Returns true if enough of the lease is left to start the method. */
    synchronized boolean allowsStart(long now) {
        return now < Math.min(startBy, cutoff);
    }

    /** Returns true if the method must stop, because another replica may be about to repeat it. */
    synchronized boolean hasExpired(long now) {
        return !mayOutliveLease && now >= end;
    }

    /** Returns true if the method must stop, so that its report arrives before the deadline. */
    boolean isNearDeadline(long now) {
        return now >= cutoff;
    }
}
