package campanile.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import org.junit.jupiter.api.Test;

class LeaseTimerTest {
    private static final String NO_DEADLINE = "9999-12-31T23:59:59Z";

    @Test
    void aLeaseGrowsWithTheAgeOfItsRunUpToAMinute() {
        LeaseTimer timer = timer(NO_DEADLINE, true);
        assertThat(timer.ttlAt(2_000)).isEqualTo(5_000);
        assertThat(timer.ttlAt(31_000)).isEqualTo(30_000);
        assertThat(timer.ttlAt(600_000)).isEqualTo(60_000);
    }

    @Test
    void aLeaseThatArrivesLateNeedsAHeartbeatBeforeTheStart() {
        LeaseTimer timer = timer(NO_DEADLINE, true);
        assertThat(timer.allowsStart(1_000)).isTrue();
        assertThat(timer.allowsStart(2_000)).isFalse();
        timer.renew(2_000, 5_000);
        assertThat(timer.allowsStart(2_500)).isTrue();
    }

    @Test
    void aLeaseCountsFromItsRequestAndStopsOnlyAMethodThatMayBeRepeated() {
        assertThat(timer(NO_DEADLINE, false).hasExpired(4_999)).isFalse();
        assertThat(timer(NO_DEADLINE, false).hasExpired(5_000)).isTrue();
        assertThat(timer(NO_DEADLINE, true).hasExpired(3_600_000)).isFalse();
    }

    @Test
    void aMethodStopsATenthOfItsTimeBeforeTheDeadline() {
        LeaseTimer timer = timer("2026-01-01T00:00:40Z", true);
        assertThat(timer.isNearDeadline(36_999)).isFalse();
        assertThat(timer.isNearDeadline(37_000)).isTrue();
    }

    /** Returns the timer of a lease of 5 seconds that was requested at 0, and arrived a second later. */
    private static LeaseTimer timer(String deadline, boolean mayOutliveLease) {
        String json = """
                {"lease": "lse_1", "schedule": "shop/report", "started_at": "2026-01-01T00:00:00Z",
                 "deadline": "%s", "may_outlive_lease": %b}""".formatted(deadline, mayOutliveLease);
        return new LeaseTimer(Json.read(json, Lease.class), Duration.ofSeconds(5), 0, 1_000);
    }
}
