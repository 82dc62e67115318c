//! Measures the remaining time of a lease with the monotonic clock of this process.
//!
//! The local wall clock is not used, only differences between timestamps of the node. The time until the next
//! heartbeat counts from before the request, so the timer never ends after the real lease. The deadline counts
//! from the response: no other attempt follows it, and a long poll can last longer than the time until it.
//!
//! An automatic ttl is the age of the job, within [`AUTO_TTL`]. The timer always uses the ttl of the last heartbeat that
//! has succeeded, because only that one is known to have extended the lease.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::primitives::time::Timestamp;
use tokio::time::Instant;

use super::StopReason;
use super::suspension::earlier;
use campanile_api::lease::{HeartbeatResponse, LeasedFiring};

/// A lease as the worker got it.
#[derive(Debug, Clone)]
pub struct Grant {
    /// The leased firing.
    pub leased: Arc<LeasedFiring>,
    /// The duration that the worker asked for.
    pub ttl: Duration,
    /// True if heartbeats ask for more as the job gets older.
    pub has_auto_ttl: bool,
    /// The time of the request.
    pub sent: Instant,
    /// The time of the response.
    pub received: Instant,
}

/// The range of an automatic ttl. Exclusive work survives 7/12 of it without a heartbeat, and the minimum makes that longer
/// than the time in which a worker leaves a failed node.
pub(super) const AUTO_TTL: RangeInclusive<Duration> = Duration::from_secs(6)..=Duration::from_secs(60);
/// Longer than any lease or deadline, and small enough to add to any `Instant`.
const FAR_FUTURE: Duration = Duration::from_secs(366 * 86_400);
/// Maximum time by which work ends before its limit, so that its report still arrives in time.
const MARGIN: Duration = Duration::from_secs(1);

/// Tracks the end of a lease, and when its work must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeaseTimer {
    ttl: Duration,
    /// The start of the job, if its ttl is automatic.
    grows_since: Option<Instant>,
    end: Instant,
    deadline: Instant,
    /// Time from the start to the deadline.
    time_limit: Duration,
    /// The time that the work needs to stop.
    grace: Duration,
    /// Whether the work must have stopped before its lease ends. Other work must only have stopped before its deadline.
    is_exclusive: bool,
    next_heartbeat: Instant,
    /// The job can start until then. Later, it could be cancelled before it has done anything.
    latest_start: Instant,
}

impl LeaseTimer {
    /// Creates the timer of a lease, for work that needs `grace` to stop.
    pub(super) fn new(grant: &Grant, grace: Duration) -> Self {
        let Grant { ref leased, ttl, has_auto_ttl, sent, received } = *grant;
        let grows_since = has_auto_ttl.then_some(received);
        let time_limit = between(leased.started_at.0, leased.deadline.0);
        let deadline = received + time_limit;
        let is_exclusive = !leased.may_outlive_lease;
        let (end, next_heartbeat, latest_start) = (deadline, sent, received);
        let mut timer = Self {
            ttl,
            grows_since,
            end,
            deadline,
            time_limit,
            grace,
            is_exclusive,
            next_heartbeat,
            latest_start,
        };
        timer.extend(leased.until.0 < leased.deadline.0, sent, received);
        timer
    }

    /// Extends the lease after a successful heartbeat, sent at the time `sent`.
    pub(super) fn renew(&mut self, response: &HeartbeatResponse, sent: Instant) {
        self.ttl = self.ttl_at(sent);
        self.extend(response.until < response.deadline, sent, sent);
    }

    /// Counts a time in which the monotonic clock has stood still.
    pub(super) fn count_suspension(&mut self, suspended: Duration) {
        for at in [&mut self.end, &mut self.deadline, &mut self.next_heartbeat, &mut self.latest_start] {
            *at = earlier(*at, suspended);
        }
    }

    /// Sets the end. If the deadline has shortened the lease, its end is the deadline.
    fn extend(&mut self, is_full: bool, sent: Instant, from: Instant) {
        self.end = if is_full { (sent + self.ttl).min(self.deadline) } else { self.deadline };
        self.next_heartbeat = sent + self.ttl / if self.grows_since.is_some() { 6 } else { 3 };
        let length = self.deadline.saturating_duration_since(from).min(self.ttl);
        self.latest_start = self.end.checked_sub(length / 4).unwrap_or(from);
    }

    /// Returns the duration that a heartbeat asks for at this time.
    pub(super) fn ttl_at(&self, now: Instant) -> Duration {
        let Some(since) = self.grows_since else { return self.ttl };
        Duration::from_secs(now.duration_since(since).as_secs()).clamp(*AUTO_TTL.start(), *AUTO_TTL.end())
    }

    /// Returns true if a heartbeat must confirm the lease before the job starts: it is due, or the timer has
    /// almost ended because the response came late.
    pub(super) fn needs_heartbeat(&self, now: Instant) -> bool {
        now >= self.next_heartbeat || !self.can_start(now)
    }

    /// Returns the time at which the lease can end without another heartbeat.
    pub(super) fn end(&self) -> Instant {
        self.end
    }

    /// Returns the time at which the work is told to stop without another heartbeat.
    pub(super) fn stop_at(&self) -> Instant {
        self.before_limit(self.notice())
    }

    /// Returns the time at which the work must have ended without another heartbeat.
    pub(super) fn kill_at(&self) -> Instant {
        self.before_limit(MARGIN.min(self.notice() / 4))
    }

    fn limit(&self) -> Instant {
        if self.is_exclusive { self.end } else { self.deadline }
    }

    /// Returns how long before its limit the work is told to stop. It takes at most a quarter of a lease, so that a lease
    /// has reached the deadline by then, and a tenth of the time to the deadline.
    fn notice(&self) -> Duration {
        let notice = self.grace.saturating_add(MARGIN).min(self.ttl / 4);
        if self.limit() == self.deadline { notice.min(self.time_limit / 10) } else { notice }
    }

    fn before_limit(&self, time: Duration) -> Instant {
        self.limit().checked_sub(time).unwrap_or(self.limit())
    }

    /// Returns the time of the next heartbeat.
    pub(super) fn next_heartbeat(&self) -> Instant {
        self.next_heartbeat
    }

    /// Returns the time limit for one node to respond to a heartbeat. At first it leaves time to try other nodes. It doubles
    /// after each round in which none has responded, because the cluster may be slow.
    pub(super) fn attempt_timeout(&self, failed_rounds: u32) -> Duration {
        let first = (self.ttl / 6).max(Duration::from_millis(500));
        first.saturating_mul(2_u32.saturating_pow(failed_rounds)).min(first.max(self.ttl / 2))
    }

    /// Returns true if at least a quarter of the lease is left.
    pub(super) fn can_start(&self, now: Instant) -> bool {
        now < self.stop_at() && now <= self.latest_start
    }

    /// Returns true if another attempt can follow the end of the lease.
    pub(super) fn ends_before_deadline(&self) -> bool {
        self.end < self.deadline
    }

    /// Returns why the work stops at [`LeaseTimer::stop_at`].
    pub(super) fn reason(&self) -> StopReason {
        if self.is_exclusive && self.ends_before_deadline() {
            StopReason::Expired
        } else {
            StopReason::Deadline
        }
    }
}

fn between(earlier: Timestamp, later: Timestamp) -> Duration {
    Duration::from_millis(later.since(earlier).as_millis()).min(FAR_FUTURE)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use campanile_api::time::{Rfc3339 as At, parse};
    use serde_json::json;

    const TTL: Duration = Duration::from_secs(60);

    fn at(time: &str) -> At {
        At(parse(&format!("2026-12-01T{time}Z")).unwrap())
    }

    fn leased(started_at: &str, until: &str, deadline: &str) -> LeasedFiring {
        serde_json::from_str(
            &json!({"lease": "lse_1", "firing": "frg_1", "schedule": "a/b", "uid": "u", "revision": 1, "queue": "q",
                "scheduled_at": at(started_at), "run": 0, "kind": "scheduled", "attempt": 1, "fencing_token": 1,
                "started_at": at(started_at), "until": at(until), "deadline": at(deadline)})
            .to_string(),
        )
        .unwrap()
    }

    fn timer(leased: &LeasedFiring, ttl: Duration, sent: Instant, received: Instant) -> LeaseTimer {
        LeaseTimer::new(
            &Grant { leased: Arc::new(leased.clone()), ttl, has_auto_ttl: false, sent, received },
            10 * SECOND,
        )
    }

    fn heartbeat(until: &str, deadline: &str) -> HeartbeatResponse {
        HeartbeatResponse { until: at(until), deadline: at(deadline), stop: false }
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_timer_starts_when_the_lease_is_requested_and_ignores_the_wall_clock() {
        let sent = Instant::now();
        let timer = timer(&leased("03:00:00", "03:01:00", "04:00:00"), TTL, sent, sent + SECOND);
        assert_eq!(
            (timer.end(), timer.next_heartbeat(), timer.reason()),
            (sent + TTL, sent + TTL / 3, StopReason::Expired)
        );
        assert!(timer.can_start(sent + TTL * 3 / 4) && !timer.can_start(sent + TTL * 3 / 4 + SECOND));
        assert!(!timer.needs_heartbeat(sent + 19 * SECOND) && timer.needs_heartbeat(sent + 20 * SECOND));
    }

    #[test]
    fn only_exclusive_work_stops_before_its_lease_ends() {
        let (sent, mut leased) = (Instant::now(), leased("03:00:00", "03:01:00", "04:00:00"));
        let times = |timer: LeaseTimer| (timer.stop_at() - sent, timer.kill_at() - sent);
        assert_eq!(times(timer(&leased, TTL, sent, sent)), (49 * SECOND, 59 * SECOND));
        assert_eq!(times(timer(&leased, 16 * SECOND, sent, sent)), (12 * SECOND, 15 * SECOND));
        leased.may_outlive_lease = true;
        let free = timer(&leased, TTL, sent, sent);
        assert_eq!((free.stop_at() - sent, free.reason()), (3589 * SECOND, StopReason::Deadline));
        assert_eq!(free.kill_at() - sent, 3599 * SECOND, "it has ended by its deadline");
    }

    #[test]
    fn heartbeats_do_not_extend_a_lease_beyond_its_deadline() {
        let sent = Instant::now();
        let mut timer = timer(&leased("03:00:00", "03:01:00", "03:01:30"), TTL, sent, sent);
        assert_eq!(timer.end(), sent + TTL);
        timer.renew(&heartbeat("03:01:20", "03:01:30"), sent + 20 * SECOND);
        assert_eq!((timer.end(), timer.reason()), (sent + 80 * SECOND, StopReason::Expired));
        timer.renew(&heartbeat("03:01:30", "03:01:30"), sent + 40 * SECOND);
        assert_eq!((timer.end(), timer.reason()), (sent + 90 * SECOND, StopReason::Deadline));
    }

    #[test]
    fn a_near_deadline_counts_from_the_response_of_a_long_poll() {
        let sent = Instant::now();
        let received = sent + 19 * SECOND;
        // A lease of 10 s, granted after a wait of 19 s.
        let timer = timer(&leased("03:00:19", "03:00:29", "03:00:29"), TTL, sent, received);
        assert_eq!((timer.end(), timer.reason()), (received + 10 * SECOND, StopReason::Deadline));
        assert!(timer.can_start(received) && !timer.needs_heartbeat(received));
        assert!(!timer.can_start(received + 8 * SECOND));
    }

    #[test]
    fn a_response_that_comes_after_the_end_of_the_lease_needs_a_heartbeat() {
        let sent = Instant::now();
        let late = sent + TTL + SECOND;
        let mut timer = timer(&leased("03:00:00", "03:01:00", "04:00:00"), TTL, sent, late);
        assert!(timer.needs_heartbeat(late) && !timer.can_start(late));
        timer.renew(&heartbeat("03:02:01", "04:00:00"), late);
        assert!(timer.can_start(late));
    }

    #[test]
    fn a_lease_can_have_no_deadline_or_end_at_once() {
        let sent = Instant::now();
        let mut endless = leased("03:00:00", "03:01:00", "03:01:00");
        endless.deadline = At(Timestamp::NEVER);
        assert_eq!(timer(&endless, TTL, sent, sent).end(), sent + TTL);
        let over = timer(&leased("03:00:00", "02:59:00", "02:59:00"), TTL, sent, sent);
        assert_eq!(over.end(), sent);
    }

    #[test]
    fn an_automatic_ttl_grows_with_the_age_of_the_job_but_only_when_a_heartbeat_succeeds() {
        let (start, leased) = (Instant::now(), Arc::new(leased("12:00:00", "12:00:06", "23:00:00")));
        let grant = Grant { leased, ttl: 6 * SECOND, has_auto_ttl: true, sent: start, received: start };
        let mut timer = LeaseTimer::new(&grant, 10 * SECOND);
        assert_eq!([1, 30, 600].map(|age| timer.ttl_at(start + age * SECOND).as_secs()), [6, 30, 60]);
        assert_eq!(timer.stop_at() - timer.next_heartbeat(), SECOND * 7 / 2);
        assert_eq!(timer.end(), start + 6 * SECOND);
        timer.renew(&heartbeat("12:01:00", "23:00:00"), start + 30 * SECOND);
        assert_eq!((timer.next_heartbeat(), timer.end()), (start + 35 * SECOND, start + 60 * SECOND));
    }
}
