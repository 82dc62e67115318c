package campanile.spring;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Map;
import org.springframework.scheduling.config.CronTask;
import org.springframework.scheduling.config.FixedDelayTask;
import org.springframework.scheduling.config.FixedRateTask;
import org.springframework.scheduling.config.Task;

/**
 * The times of one {@code @Scheduled} annotation.
 *
 * @param spec the spec of the cluster that has the same times
 * @param runsPerMinute the most runs that can be due within a minute
 */
record Timing(JsonObject spec, int runsPerMinute, Duration initialDelay) {
    private static final Duration SECOND = Duration.ofSeconds(1);

    /** Reads a task, in which Spring has already resolved placeholders and time units. */
    static Timing of(Task task) {
        if (task instanceof CronTask cron) {
            return cron(cron.getExpression(), SpringInternals.zoneOf(cron));
        }
        if (task instanceof FixedRateTask rate) {
            return fixedRate(rate.getIntervalDuration(), rate.getInitialDelayDuration());
        }
        if (task instanceof FixedDelayTask delay) {
            return fixedDelay(delay.getIntervalDuration(), delay.getInitialDelayDuration());
        }
        throw new IllegalArgumentException(
                "it runs once after the start of a replica; give it cron, fixedRate or fixedDelay");
    }

    static Timing cron(String expression, ZoneId zone) {
        var cron = new Cron(expression);
        cron.checkClockChanges(zone);
        // Spring needs both day fields to match, skips a time that the clocks skip, and runs a repeated one twice.
        var spec = Map.of(
                "cron", cron.translate(),
                "time_zone", TimeZones.ianaName(zone),
                "day_match", "all",
                "dst_gap", "skip",
                "dst_overlap", "both");
        return new Timing(Json.object(spec), cron.runsPerMinute(), Duration.ZERO);
    }

    static Timing fixedRate(Duration rate, Duration initialDelay) {
        if (rate.compareTo(SECOND) < 0 || rate.toNanosPart() != 0) {
            throw new IllegalArgumentException(
                    "its fixedRate is " + rate.toMillis() + " ms; use a whole number of seconds");
        }
        int runsPerMinute = (int) Math.ceil(60.0 / rate.toSeconds());
        return new Timing(Json.object(Map.of("every", rate)), runsPerMinute, initialDelay);
    }

    static Timing fixedDelay(Duration delay, Duration initialDelay) {
        if (delay.compareTo(SECOND) < 0) {
            throw new IllegalArgumentException("its fixedDelay is " + delay.toMillis() + " ms; use at least a second");
        }
        return new Timing(Json.object(Map.of("fixed_delay", delay)), 1, initialDelay);
    }

    boolean isFixedDelay() {
        return spec.has("fixed_delay");
    }
}
