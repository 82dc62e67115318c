package campanile.spring;

import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.bind.Name;

/**
 * The policies of one schedule, with the names and values of a schedule file. All are optional. Durations
 * are written as {@code 90s} or {@code 1h30m}, and timestamps as {@code 2026-12-01T01:30:00Z}.
 *
 * @param formerly Earlier names of the schedule, whose history it keeps.
 * @param displayName Name that the dashboard shows.
 * @param description Free-form description.
 * @param labels Labels by which you can filter schedules.
 * @param overlap What happens to a run that is due while the previous one is still active. By default it waits.
 * @param queueLimit Number of runs that can wait for the previous one.
 * @param concurrencyKey Key that schedules share if they must not run at the same time.
 * @param delivery Whether a run is repeated after an error or a crash. By default it is not.
 * @param retry Backoff between attempts. Setting it turns retries on.
 * @param catchUp What happens to runs that were missed in an outage. By default the latest one starts.
 * @param deadline Time after which an unfinished run is interrupted.
 * @param jitter Longest random delay of each run.
 * @param priority Priority among the runs that wait for a replica, from -100 to 100.
 * @param paused Whether the schedule is paused.
 * @param pauseAfterFailures Number of consecutive failed runs that pauses the schedule.
 * @param startAt First possible scheduled time.
 * @param endAt Last possible scheduled time.
 * @param maxFirings Number of runs after which the schedule is finished.
 * @param exclude Times at which the method does not run, such as holidays.
 * @param ifExcluded What happens to an excluded run: drop, next_day or previous_day.
 * @param expectDuration Longest normal duration of a run. A longer one causes an alert.
 * @param expectSuccessWithin Longest time between two successes. A longer one causes an alert.
 * @param notifications Notification channels for alerts. The default is those of the namespace or the cluster.
 * @param onSuccess Follow-up job of a run that has succeeded, such as schedule=report.
 * @param onFailure Follow-up job of a run that has failed.
 */
public record Policies(
        List<String> formerly,
        String displayName,
        String description,
        Map<String, String> labels,
        Overlap overlap,
        Integer queueLimit,
        String concurrencyKey,
        Delivery delivery,
        Retry retry,
        CatchUp catchUp,
        String deadline,
        String jitter,
        Integer priority,
        Boolean paused,
        Integer pauseAfterFailures,
        String startAt,
        String endAt,
        Long maxFirings,
        List<Exclusion> exclude,
        String ifExcluded,
        String expectDuration,
        String expectSuccessWithin,
        @Name("notify") Notify notifications,
        Map<String, Object> onSuccess,
        Map<String, Object> onFailure) {

    public enum Overlap {
        AUTO,
        ALLOW,
        SKIP,
        QUEUE_ONE,
        QUEUE_ALL,
        REPLACE,
        TERMINATE
    }

    public enum Delivery {
        AT_MOST_ONCE,
        AT_LEAST_ONCE
    }

    public record Retry(
            Integer maxAttempts, String initial, Integer factor, String max, Boolean jitter, Boolean untilNext) {}

    public record CatchUp(String mode, String window, Boolean inQueue) {}

    public record Exclusion(String cron, String dayMatch, List<String> dates, String calendar, String timeZone) {}

    public record Notify(
            List<String> on,
            Integer afterFailures,
            Boolean inherit,
            List<String> email,
            String slack,
            String pagerduty,
            String webhook,
            Map<String, String> secrets,
            String webhookSecretRef,
            Map<String, String> webhookSecretHeaders) {}
}
