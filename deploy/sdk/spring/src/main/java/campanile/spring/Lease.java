package campanile.spring;

import static java.util.Objects.requireNonNull;

import com.google.gson.JsonElement;
import java.time.Instant;

/**
 * The right to work on one attempt of a firing, as the API returns it.
 *
 * @param lease the id of the lease
 * @param deadline the time beyond which heartbeats cannot extend it
 * @param mayOutliveLease whether the method continues while no node extends the lease
 * @param exclusive whether the method must not start beside another exclusive lease of its schedule
 */
record Lease(
        String lease,
        String firing,
        String schedule,
        String handler,
        String kind,
        int attempt,
        long fencingToken,
        Instant scheduledAt,
        Instant startedAt,
        Instant deadline,
        Instant lastSuccess,
        String timeZone,
        String timer,
        JsonElement payload,
        boolean mayOutliveLease,
        boolean exclusive) {

    /** Rejects the JSON of anything else, such as a server at a wrong address. */
    Lease {
        requireNonNull(lease);
        requireNonNull(schedule);
        requireNonNull(startedAt);
        requireNonNull(deadline);
    }

    /** Returns the {@link Job#selector} of the job to call. */
    String selector() {
        return handler == null ? schedule : handler;
    }

    /** Returns true if it only reports the end of another firing, and so is no run of its schedule. */
    boolean isNotification() {
        return "notification".equals(kind);
    }

    String path() {
        return "/v1/leases/" + Request.escape(lease);
    }

    @Override
    public String toString() {
        return schedule + " " + firing + ", attempt " + attempt;
    }
}
