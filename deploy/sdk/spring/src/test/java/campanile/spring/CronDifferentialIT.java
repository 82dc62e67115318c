package campanile.spring;

import static java.util.stream.Collectors.joining;
import static org.assertj.core.api.Assertions.assertThat;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.nio.file.Path;
import java.time.DayOfWeek;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.time.zone.ZoneOffsetTransition;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.scheduling.support.CronExpression;

/** Compares Spring's {@link CronExpression} with a node's preview of the translation. SEED repeats a run. */
class CronDifferentialIT {
    private static final int EXPRESSIONS = Integer.getInteger("expressions", 1_000);
    private static final int TIMES = 40;
    /** Some have offsets that are no whole hours, and some change their clocks at midnight. */
    private static final List<String> ZONES = List.of(
            "Europe/Berlin",
            "Europe/London",
            "America/New_York",
            "America/St_Johns",
            "Australia/Adelaide",
            "Pacific/Auckland",
            "America/Santiago",
            "Asia/Beirut",
            "Africa/Casablanca");
    /** These repeat midnight, change at 02:45, by half an hour, and by two hours. */
    private static final List<String> UNUSUAL_ZONES =
            List.of("America/Havana", "Atlantic/Azores", "Pacific/Chatham", "Australia/Lord_Howe", "Antarctica/Troll");

    private static final List<String> MONTHS =
            List.of("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC");
    private static final List<String> WEEKDAYS = List.of("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN");
    private static final List<String> MACROS =
            List.of("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly");
    /** The JDK and the node can have different forecasts of clock changes, but they agree about the past. */
    private static final Instant FROM = Instant.parse("2023-01-01T00:00:00Z");

    private static final Instant UNTIL = Instant.parse("2025-03-01T00:00:00Z");

    private final long seed = Long.parseLong(Objects.toString(System.getenv("SEED"), "1"));
    private final Random random = new Random(seed);

    @Test
    void eachExpressionHasTheTimesOfSpringOrIsRefused(@TempDir Path folder) throws IOException {
        var differences = new ArrayList<String>();
        int refused = 0;
        try (DevNode node = new DevNode(folder).start()) {
            for (int count = 0; count < EXPRESSIONS; count++) {
                String expression = Stream.generate(this::expression)
                        .filter(CronExpression::isValidExpression)
                        .findFirst()
                        .orElseThrow();
                ZoneId zone = ZoneId.of(either(90, pick(ZONES), pick(UNUSUAL_ZONES)));
                List<Instant> starts = starts(zone);
                Timing timing;
                try {
                    timing = Timing.cron(expression, zone);
                } catch (IllegalArgumentException e) {
                    refused++;
                    continue;
                }
                starts.stream()
                        .filter(start -> !isForgottenBySpring(expression, start.atZone(zone)))
                        .flatMap(start -> compare(node, expression, zone, timing, start))
                        .findFirst()
                        .ifPresent(differences::add);
            }
        }
        String summary = "SEED=%d: %d expressions, %d the same, %d refused, %d different"
                .formatted(seed, EXPRESSIONS, EXPRESSIONS - refused - differences.size(), refused, differences.size());
        System.out.println(summary);
        assertThat(differences).as(summary).isEmpty();
        assertThat(refused).as("refusing is no way to pass").isLessThan(EXPRESSIONS / 5);
    }

    /** Returns a random time, and times shortly and longer before a clock change in each direction. */
    private List<Instant> starts(ZoneId zone) {
        var starts = new ArrayList<>(List.of(FROM.plusSeconds(random.nextInt(365 * 86_400))));
        ZoneOffsetTransition first = zone.getRules().nextTransition(starts.get(0));
        for (var change : List.of(first, zone.getRules().nextTransition(first.getInstant()))) {
            for (int seconds : List.of(30, 2 * 3_600, 3 * 86_400)) {
                starts.add(change.getInstant().minusSeconds(1 + random.nextInt(seconds)));
            }
        }
        return starts;
    }

    /** If a month begins on a Saturday, Spring runs 1W on Monday, unless the application starts on the Sunday. */
    private static boolean isForgottenBySpring(String expression, ZonedDateTime start) {
        return expression.contains(" 1W") && start.getDayOfMonth() == 2 && start.getDayOfWeek() == DayOfWeek.SUNDAY;
    }

    private static Stream<String> compare(DevNode node, String expression, ZoneId zone, Timing timing, Instant start) {
        CronExpression spring = CronExpression.parse(expression);
        List<Instant> expected = Stream.iterate(spring.next(start.atZone(zone)), Objects::nonNull, spring::next)
                .map(ZonedDateTime::toInstant)
                .limit(TIMES)
                .takeWhile(UNTIL::isAfter)
                .toList();
        JsonObject preview = node.post(
                "/v1/preview", Map.of("specs", List.of(timing.spec()), "after", start.toString(), "count", TIMES));
        String context = "\"%s\" in %s after %s, as %s: "
                .formatted(expression, zone, start, timing.spec().get("cron"));
        if (!preview.has("next")) {
            return Stream.of(context + preview);
        }
        List<Instant> actual = preview.getAsJsonArray("next").asList().stream()
                .map(run ->
                        Instant.parse(run.getAsJsonObject().get("scheduled_at").getAsString()))
                .takeWhile(UNTIL::isAfter)
                .toList();
        if (actual.equals(expected)) {
            return Stream.empty();
        }
        return Stream.of(context + "only Spring " + firstMissing(expected, actual, zone) + ", only the node "
                + firstMissing(actual, expected, zone));
    }

    private static List<String> firstMissing(List<Instant> times, List<Instant> others, ZoneId zone) {
        return times.stream()
                .filter(time -> !others.contains(time))
                .limit(2)
                .map(time -> time.atZone(zone).toOffsetDateTime().toString())
                .toList();
    }

    private String expression() {
        if (random.nextInt(50) == 0) {
            return pick(MACROS);
        }
        return String.join(
                " ",
                either(60, "0", field(0, 59, List.of())),
                either(40, pick(List.of("0", "30")), field(0, 59, List.of())),
                // Clocks change in the small hours.
                either(40, Integer.toString(random.nextInt(4)), field(0, 23, List.of())),
                either(55, pick(List.of("*", "?")), either(30, specialDay(), field(1, 31, List.of()))),
                either(70, "*", field(1, 12, MONTHS)),
                either(55, pick(List.of("*", "?")), either(30, specialWeekday(), field(0, 7, WEEKDAYS))));
    }

    private String specialDay() {
        String day =
                pick(List.of("L", "L", "LW", "LW", between(1, 31) + "W", between(1, 31) + "W", "L-" + between(1, 9)));
        return either(80, day, day + "," + between(1, 31));
    }

    private String specialWeekday() {
        String weekday = value(between(0, 7), 0, WEEKDAYS) + either(40, "L", "#" + between(1, 5));
        return either(80, weekday, weekday + "," + between(0, 7));
    }

    private String field(int min, int max, List<String> names) {
        int items = random.nextInt(4) == 0 ? between(2, 3) : 1;
        return Stream.generate(() -> item(min, max, names)).limit(items).collect(joining(","));
    }

    private String item(int min, int max, List<String> names) {
        int from = between(min, max);
        String start = value(from, min, names);
        String range = start + "-" + value(between(from, max), min, names);
        String step = "/" + between(1, max / 2 + 1);
        return pick(List.of("*", start, start, range, "*" + step, start + step, range + step));
    }

    private String value(int number, int min, List<String> names) {
        return names.isEmpty() || random.nextBoolean() ? Integer.toString(number) : names.get(number - min);
    }

    private String either(int percent, String first, String second) {
        return random.nextInt(100) < percent ? first : second;
    }

    private int between(int min, int max) {
        return random.nextInt(min, max + 1);
    }

    private String pick(List<String> choices) {
        return choices.get(random.nextInt(choices.size()));
    }
}
