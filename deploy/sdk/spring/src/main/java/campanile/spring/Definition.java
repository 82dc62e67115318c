package campanile.spring;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The schedule of a method.
 *
 * @param policies those that the application has set, in the JSON of {@link Policies}
 * @param sharedLock the ShedLock lock that it shares with other methods, or null
 */
record Definition(
        Application application, String name, List<Timing> timings, JsonObject policies, SharedLock sharedLock) {
    /** Methods with one lock have never run at the same time, and must not begin to. */
    record SharedLock(String name, int methods) {}

    private static final int MAX_SPECS = 16;

    Definition {
        Application.checkName("its name", name);
        if (timings.size() > 1 && timings.stream().anyMatch(Timing::isFixedDelay)) {
            throw new IllegalArgumentException(
                    "it has a fixedDelay beside another @Scheduled; give each its own method");
        }
        if (timings.size() > MAX_SPECS) {
            throw new IllegalArgumentException(
                    "it has more than " + MAX_SPECS + " @Scheduled; divide them among methods");
        }
    }

    /** Returns the schedule as the API expects it. */
    JsonObject toJson() {
        JsonObject own = policies.deepCopy();
        var queue = new HashMap<String, Object>(Map.of("name", application.name()));
        queue.put("priority", own.remove("priority"));
        if (own.has("notifications")) {
            own.add("notify", own.remove("notifications"));
        }
        List<JsonElement> specs = timings.stream()
                .map(timing -> Json.sorted(timing.spec()))
                .sorted(Comparator.comparing(Json::write))
                .toList();
        var identity = Map.of(
                "namespace", application.namespace(),
                "name", name,
                "specs", specs,
                "target", Map.of("queue", queue),
                "labels", Map.of("application", application.name()));
        return Json.merge(Json.object(defaults()), own, Json.object(identity));
    }

    /**
     * Returns the defaults of a command, with one exception. Under {@code queue_all}, the next run waits for the whole
     * lease of the one before, which nodes of 0.5.0 do not promise for {@code overlap: auto}. That policy changes three
     * other defaults, which are restored here.
     */
    private Map<String, Object> defaults() {
        var defaults = new HashMap<String, Object>(Map.of("preset", "cron"));
        if (sharedLock != null) {
            // Keys apply to the whole cluster, but staging must not hold up production.
            defaults.put(
                    "concurrency_key",
                    String.join("/", application.namespace(), application.name(), sharedLock.name()));
        }
        if (policies.has("overlap")) {
            return defaults;
        }
        defaults.put("overlap", "queue_all");
        // Enough to lose no run during the longest lease, without a long backlog behind a method that hangs.
        int runsPerMinute = timings.stream().mapToInt(Timing::runsPerMinute).sum();
        defaults.put("queue_limit", Math.max(1, runsPerMinute) * (sharedLock == null ? 1 : sharedLock.methods()));
        if (timings.stream().anyMatch(Timing::isFixedDelay)) {
            return defaults;
        }
        if (!policies.has("catch_up")) {
            defaults.put("catch_up", Map.of("mode", "latest", "in_queue", true));
        }
        boolean isRepeated = policies.has("delivery")
                && policies.get("delivery").getAsString().equals("at_least_once");
        if (isRepeated || policies.has("retry")) {
            defaults.put("retry", Map.of("until_next", true));
        }
        return defaults;
    }
}
