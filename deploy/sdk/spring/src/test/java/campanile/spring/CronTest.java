package campanile.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import java.time.ZoneId;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** What users read in the dashboard. {@link CronDifferentialIT} checks the times. */
class CronTest {
    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            0 0/5 * * * ?         | 0 */5 * * * *
            0 5/20 8-18 * * *     | 0 5-45/20 8-18 * * *
            0 0 6 * * mon-fri     | 0 0 6 * * MON-FRI
            0 0 0 * * */2         | 0 0 0 * * MON,WED,FRI,SUN
            0 0 0 ? * FRIL        | 0 0 0 * * 5L
            0 0 0 ? * 7#2         | 0 0 0 * * 0#2
            0 0 0 LW JAN,FEB *    | 0 0 0 LW 1-2 *
            @weekly               | 0 0 0 * * SUN
            """)
    void aTranslationStaysReadable(String spring, String cluster) {
        assertThat(new Cron(spring).translate()).isEqualTo(cluster);
    }

    @ParameterizedTest
    @CsvSource({
        "0 0 0 L-3 * *, no equivalent of L-3",
        "0 0 0 31W * *, no equivalent of 31W",
        "0 0 0 30 2 *, never matches"
    })
    void whatTheClusterCannotExpressIsRefused(String spring, String reason) {
        assertThatIllegalArgumentException()
                .isThrownBy(() -> new Cron(spring).translate())
                .withMessageContaining(reason);
    }

    @ParameterizedTest
    @CsvSource({"Atlantic/Azores", "Pacific/Chatham", "Australia/Lord_Howe"})
    void onlyTheHoursOfAnUnusualClockChangeAreRefused(ZoneId zone) {
        assertThat(Timing.cron("0 0 6 * * *", zone).spec().get("time_zone").getAsString())
                .isEqualTo(zone.getId());
        assertThatIllegalArgumentException()
                .isThrownBy(() -> Timing.cron("@hourly", zone))
                .withMessageContaining("choose other hours");
    }

    @ParameterizedTest
    @CsvSource({
        "Europe/Berlin, Europe/Berlin",
        "GMT+8, Etc/GMT-8",
        "-03:00, Etc/GMT+3",
        "GMT+05:30, Asia/Kolkata",
        "Z, UTC"
    })
    void aZoneGetsItsIanaName(String java, String iana) {
        assertThat(TimeZones.ianaName(ZoneId.of(java))).isEqualTo(iana);
    }
}
