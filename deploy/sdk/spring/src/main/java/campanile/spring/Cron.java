package campanile.spring;

import static java.util.stream.Collectors.joining;

import java.time.Instant;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.temporal.ChronoField;
import java.time.zone.ZoneOffsetTransition;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.stream.IntStream;
import org.springframework.scheduling.support.CronExpression;

/**
 * Translates a cron expression of Spring into the cluster's dialect.
 *
 * <p>The dialects differ in details: for example, a step over the weekdays starts on Monday in Spring, and on Sunday in
 * the cluster. So Spring itself says which values a field matches, and those are written down again.
 */
final class Cron {
    private enum Field {
        SECOND(0, ChronoField.SECOND_OF_MINUTE),
        MINUTE(1, ChronoField.MINUTE_OF_HOUR),
        HOUR(2, ChronoField.HOUR_OF_DAY),
        DAY(3, ChronoField.DAY_OF_MONTH),
        MONTH(4, ChronoField.MONTH_OF_YEAR),
        WEEKDAY(5, ChronoField.DAY_OF_WEEK);

        private final int position;
        private final ChronoField unit;

        Field(int position, ChronoField unit) {
            this.position = position;
            this.unit = unit;
        }

        int min() {
            return (int) unit.range().getMinimum();
        }

        int max() {
            return (int) unit.range().getMaximum();
        }
    }

    /** A Monday in a month of 31 days, so each field can take all its values from here. */
    private static final LocalDateTime SAMPLE = LocalDateTime.of(2024, 1, 1, 0, 0);

    private static final List<String> WEEKDAYS = List.of("MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN");
    private static final int MAX_LENGTH = 256;
    /** From this day on, the nearest weekday can be in the next month, where Spring and the cluster differ. */
    private static final int FIRST_AMBIGUOUS_DAY = 28;

    private final String source;
    private final String[] fields;

    Cron(String expression) {
        CronExpression parsed = CronExpression.parse(expression);
        if (parsed.next(SAMPLE) == null) {
            throw new IllegalArgumentException(
                    "the cron expression \"" + expression + "\" never matches; to turn the method off, write \"-\"");
        }
        source = expression;
        // Spring has replaced a macro such as @daily.
        fields = parsed.toString().toUpperCase(Locale.ROOT).strip().split("\\s+");
    }

    /** Returns the expression for the cluster, which must also be told that both day fields have to match. */
    String translate() {
        String translated = Arrays.stream(Field.values()).map(this::translate).collect(joining(" "));
        if (translated.length() > MAX_LENGTH) {
            throw unsupported("it is longer than " + MAX_LENGTH + " characters; divide it among several @Scheduled");
        }
        return translated;
    }

    /**
     * Fails if the expression has times near an unusual clock change, such as one by half an hour. Spring then skips or
     * repeats runs depending on when it computes them, and can even stop the job permanently.
     */
    void checkClockChanges(ZoneId zone) {
        List<Integer> hours = values(Field.HOUR, fields[Field.HOUR.position]);
        ZoneOffsetTransition change = zone.getRules().nextTransition(Instant.now());
        for (int count = 0; count < 2 && change != null; count++) {
            int before = change.getDateTimeBefore().getHour();
            int after = change.getDateTimeAfter().getHour();
            boolean isNear = hours.stream()
                    .anyMatch(hour -> hour >= Math.min(before, after) - 1 && hour <= Math.max(before, after));
            if (isNear && !isUsual(change)) {
                throw unsupported("Spring has no definite times for it when the clocks of " + zone
                        + " change; choose other hours, or the zone UTC");
            }
            change = zone.getRules().nextTransition(change.getInstant());
        }
    }

    int runsPerMinute() {
        return values(Field.SECOND, fields[0]).size();
    }

    private String translate(Field field) {
        var plain = new ArrayList<String>();
        var special = new ArrayList<String>();
        for (String item : fields[field.position].split(",", -1)) {
            if (field == Field.DAY && item.matches(".*[LW].*")) {
                special.add(specialDay(item));
            } else if (field == Field.WEEKDAY && item.matches(".*[L#].*")) {
                special.add(specialWeekday(item));
            } else {
                plain.add(item.equals("?") ? "*" : item);
            }
        }
        String values = plain.isEmpty() ? "" : write(field, values(field, String.join(",", plain)));
        if (special.isEmpty() || values.equals("*")) {
            return values;
        }
        return (values.isEmpty() ? "" : values + ",") + String.join(",", special);
    }

    private String specialDay(String item) {
        if (item.matches("LW?")) {
            return item;
        }
        if (item.matches("\\d+W")) {
            int day = Integer.parseInt(item.replace("W", ""));
            if (day < FIRST_AMBIGUOUS_DAY) {
                return day + "W";
            }
        }
        throw unsupported("the cluster has no equivalent of " + item + "; use L, LW or a day of the month");
    }

    private String specialWeekday(String item) {
        int mark = Math.max(item.indexOf('L'), item.indexOf('#'));
        int weekday = values(Field.WEEKDAY, item.substring(0, mark)).get(0) % 7;
        if (!item.substring(mark).matches("L|#[1-5]")) {
            throw unsupported("no month has the day " + item + "; after #, write a number from 1 to 5");
        }
        return weekday + item.substring(mark);
    }

    /** Asks Spring which values a field matches. */
    private static List<Integer> values(Field field, String text) {
        String[] alone = {"*", "*", "*", "*", "*", "*"};
        alone[field.position] = text;
        CronExpression expression = CronExpression.parse(String.join(" ", alone));
        return IntStream.rangeClosed(field.min(), field.max())
                .filter(value -> matches(expression, SAMPLE.with(field.unit, value)))
                .boxed()
                .toList();
    }

    /** Returns true for a change by one hour, on the hour, that does not repeat the start of a day. */
    private static boolean isUsual(ZoneOffsetTransition change) {
        LocalTime after = change.getDateTimeAfter().toLocalTime();
        boolean repeatsMidnight = change.isOverlap() && after.equals(LocalTime.MIDNIGHT);
        return change.getDuration().abs().toMinutes() == 60 && after.getMinute() == 0 && !repeatsMidnight;
    }

    private static boolean matches(CronExpression expression, LocalDateTime time) {
        return time.equals(expression.next(time.minusNanos(1)));
    }

    /** Writes values as a person would: as a star, a step, or a list of ranges. */
    private static String write(Field field, List<Integer> values) {
        int first = values.get(0);
        int last = values.get(values.size() - 1);
        int step = values.size() > 1 ? values.get(1) - first : 0;
        boolean isRegular = IntStream.range(0, values.size()).allMatch(i -> values.get(i) == first + i * step);
        boolean fillsField = isRegular && first == field.min() && last + step > field.max();
        if (fillsField && step == 1) {
            return "*";
        }
        if (isRegular && step > 1 && values.size() > 2 && field != Field.WEEKDAY) {
            return (fillsField ? "*" : first + "-" + last) + "/" + step;
        }
        var ranges = new ArrayList<String>();
        for (int start :
                values.stream().filter(value -> !values.contains(value - 1)).toList()) {
            int end = start;
            while (values.contains(end + 1)) {
                end++;
            }
            ranges.add(end == start ? name(field, start) : name(field, start) + "-" + name(field, end));
        }
        return String.join(",", ranges);
    }

    private static String name(Field field, int value) {
        return field == Field.WEEKDAY ? WEEKDAYS.get(value - 1) : Integer.toString(value);
    }

    private IllegalArgumentException unsupported(String reason) {
        return new IllegalArgumentException("cannot translate the cron expression \"" + source + "\": " + reason);
    }
}
