package campanile.spring;

import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Map;

/** Translates the time zones of Java into the IANA names that the cluster knows. */
final class TimeZones {
    /** Zones without clock changes, for the offsets that are no whole hours. */
    private static final Map<String, String> FIXED = Map.of(
            "-09:30", "Pacific/Marquesas",
            "+03:30", "Asia/Tehran",
            "+04:30", "Asia/Kabul",
            "+05:30", "Asia/Kolkata",
            "+05:45", "Asia/Kathmandu",
            "+06:30", "Asia/Yangon",
            "+08:45", "Australia/Eucla",
            "+09:30", "Australia/Darwin");

    private TimeZones() {}

    static String ianaName(ZoneId zone) {
        if (!(zone.normalized() instanceof ZoneOffset offset)) {
            return zone.getId();
        }
        Duration ahead = Duration.ofSeconds(offset.getTotalSeconds());
        long hours = ahead.toHours();
        if (ahead.isZero()) {
            return "UTC";
        }
        if (ahead.equals(Duration.ofHours(hours)) && hours >= -12 && hours <= 14) {
            // These names have the opposite sign.
            return "Etc/GMT" + (hours > 0 ? "-" : "+") + Math.abs(hours);
        }
        if (!FIXED.containsKey(offset.getId())) {
            throw new IllegalArgumentException(
                    "no time zone always has the offset " + offset + "; set a zone such as Europe/Berlin");
        }
        return FIXED.get(offset.getId());
    }
}
