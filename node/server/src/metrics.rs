//! Counters and histograms of a node, in the formats of Prometheus.
//!
//! Each [`Metrics`] has its own registry, so that several nodes in one process do not mix. The leader counts decisions,
//! and each node counts the attempts that it sends. No code depends on these values.

mod delays;
mod process;
mod state;
mod visibility;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::command::{Fire, Tick};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::event::SkipReason;
use campanile_core::model::firing::FiringKind;
use campanile_core::model::reply::TickResult;
use campanile_core::primitives::time::{Span, Timestamp};
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

pub use process::register_process;
pub use state::{
    register_ended_firings, register_health, register_queues, register_requests, register_schedules,
    register_tables,
};
pub use visibility::visible_to;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByDuty {
    duty: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByKind {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByOutcome {
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByRoute {
    method: &'static str,
    route: String,
    status: u16,
}

/// The metrics of one node.
pub struct Metrics {
    /// For the status of the cluster. It is not exported.
    pub delays: delays::Delays,
    registry: Registry,
    fired: Family<ByKind, Counter>,
    skipped: Family<ByReason, Counter>,
    stale: Counter,
    attempts: Family<ByOutcome, Counter>,
    lateness_commit: Histogram,
    lateness_send: Histogram,
    start_delay: Histogram,
    duration: Histogram,
    tick_instants: Histogram,
    tick_plan: Histogram,
    begin_items: Histogram,
    settle_dropped: Counter,
    proposals: Family<ByDuty, Gauge>,
    leader_changes: Counter,
    notifications: Family<ByOutcome, Counter>,
    http: Family<ByRoute, Counter>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Metrics")
    }
}

impl Metrics {
    /// Creates a registry in which every metric is zero.
    pub fn new() -> Arc<Self> {
        // 46 buckets from 0.5 ms to 67 s (0.5 ms × 1.3^45). Each is 30 % larger than the last, so that a p99 is
        // accurate.
        let lateness = || Histogram::new(exponential_buckets(0.0005, 1.3, 46));
        let batch = || Histogram::new(exponential_buckets(1.0, 2.0, 13));
        let mut metrics = Self {
            delays: delays::Delays::default(),
            registry: registry(),
            fired: Family::default(),
            skipped: Family::default(),
            stale: Counter::default(),
            attempts: Family::default(),
            lateness_commit: lateness(),
            lateness_send: lateness(),
            // 24 buckets from 5 ms to 11.6 hours.
            start_delay: Histogram::new(exponential_buckets(0.005, 2.0, 24)),
            duration: Histogram::new(exponential_buckets(0.005, 2.0, 24)),
            tick_instants: batch(),
            // 16 buckets from 50 µs to 1.6 s (50 µs × 2^15). Plans that delay heartbeats are visible.
            tick_plan: Histogram::new(exponential_buckets(0.00005, 2.0, 16)),
            begin_items: batch(),
            settle_dropped: Counter::default(),
            proposals: Family::default(),
            leader_changes: Counter::default(),
            notifications: Family::default(),
            http: Family::default(),
        };
        metrics.register();
        metrics.notifications = register_notifications(&mut metrics.registry);
        metrics.create_series();
        Arc::new(metrics)
    }

    /// Creates all series with known labels at 0. A series that appears with its first event hides this event from
    /// `rate()`.
    fn create_series(&self) {
        for kind in ["scheduled", "catch_up", "manual", "backfill", "rerun", "follow_up", "notification"] {
            drop(self.fired.get_or_create(&ByKind { kind }));
        }
        for reason in
            ["paused_gap", "overlap", "too_late", "coalesced", "superseded", "limit", "backlog", "no_worker"]
        {
            drop(self.skipped.get_or_create(&ByReason { reason }));
        }
        let outcomes = [
            "succeeded",
            "retry",
            "timed_out",
            "refused",
            "gone",
            "not_sent",
            "stopped",
            "broken",
            "aborted",
        ];
        for outcome in outcomes {
            drop(self.attempts.get_or_create(&ByOutcome { outcome }));
        }
        for duty in ["begin", "settle", "tick"] {
            drop(self.proposals.get_or_create(&ByDuty { duty }));
        }
    }

    fn register(&mut self) {
        let to = &mut self.registry;
        to.register("firings", "Firings that this node decided as leader, by kind", self.fired.clone());
        to.register("skipped", "Scheduled times that were skipped, by reason", self.skipped.clone());
        to.register("tick_stale", "Decisions that were outdated when they were applied", self.stale.clone());
        to.register(
            "attempts",
            "Attempts of webhooks and workers whose result this node received, by outcome",
            self.attempts.clone(),
        );
        let seconds = || Unit::Seconds;
        to.register_with_unit(
            "lateness_commit",
            "Time from the scheduled time of a firing to its commit",
            seconds(),
            self.lateness_commit.clone(),
        );
        to.register_with_unit(
            "lateness_send",
            "Time from the scheduled time of a firing to its first webhook request",
            seconds(),
            self.lateness_send.clone(),
        );
        to.register_with_unit(
            "firing_start_delay",
            "Time from the scheduled time of a firing to its first lease, for workers that asked this node",
            seconds(),
            self.start_delay.clone(),
        );
        to.register_with_unit(
            "attempt_duration",
            "Duration of the successful attempts whose result this node received",
            seconds(),
            self.duration.clone(),
        );
        to.register(
            "tick_instants",
            "Scheduled times that were decided in one log entry",
            self.tick_instants.clone(),
        );
        to.register_with_unit(
            "tick_plan",
            "Time to plan one log entry with decisions",
            seconds(),
            self.tick_plan.clone(),
        );
        to.register("begin_items", "Leases that this node requested at once", self.begin_items.clone());
        to.register(
            "settle_dropped",
            "Results that were not committed before their lease expired",
            self.settle_dropped.clone(),
        );
        to.register(
            "proposals_in_flight",
            "Proposals and requests to the leader that are in flight, by type",
            self.proposals.clone(),
        );
        to.register("leader_changes", "How often this node became leader", self.leader_changes.clone());
        to.register("http_requests", "API requests, by method, route and status", self.http.clone());
    }

    /// Records how long it took to plan a tick.
    pub fn record_plan_time(&self, took: Duration) {
        self.tick_plan.observe(took.as_secs_f64());
    }

    /// Records the decisions of a committed tick, and how late they are.
    pub fn record_tick(&self, tick: &Tick, ticked: TickResult, committed_at: Timestamp) {
        let late =
            |scheduled_at: Timestamp| self.lateness_commit.observe(seconds(committed_at.since(scheduled_at)));
        let mut planned = tick.on_time.len() as u64;
        let mut missed = 0;
        tick.on_time.iter().for_each(|item| late(item.scheduled_at));
        let decisions = || tick.decisions.iter().chain(tick.pause_ends.iter().map(|end| &end.decision));
        for decision in decisions() {
            for Fire { scheduled_at, kind, .. } in &decision.fire {
                late(*scheduled_at);
                planned += 1;
                missed += u64::from(*kind == FiringKind::CatchUp);
            }
        }
        self.tick_instants.observe(planned as f64);
        self.stale.inc_by(u64::from(ticked.stale));
        let fired = u64::from(ticked.fired);
        let caught_up = missed.min(fired);
        self.fired.get_or_create(&ByKind { kind: "scheduled" }).inc_by(fired - caught_up);
        self.fired.get_or_create(&ByKind { kind: "catch_up" }).inc_by(caught_up);
        self.fired.get_or_create(&ByKind { kind: "timer" }).inc_by(ticked.timers.0.into());
        if ticked.skipped > 0 {
            for (reason, count) in SkipReason::ALL.into_iter().zip(ticked.skipped_by_reason.0) {
                self.skipped.get_or_create(&ByReason { reason: reason.as_str() }).inc_by(count);
            }
        }
    }

    /// Counts firings that a user or a backfill requested. `record_tick` counts all others.
    pub fn record_firings(&self, kind: FiringKind, count: u64) {
        self.fired.get_or_create(&ByKind { kind: kind.as_str() }).inc_by(count);
    }

    /// Records how late the first request of a firing was sent.
    pub fn record_first_send(&self, lateness: Span) {
        self.lateness_send.observe(seconds(lateness));
    }

    /// Records how late a worker got the first lease of a firing.
    pub fn record_start(&self, delay: Span) {
        self.start_delay.observe(seconds(delay));
    }

    /// Records how long an attempt has taken, if it has succeeded. Failures often end early.
    pub fn record_duration(&self, report: &AttemptReport, now: Timestamp) {
        if report.result == AttemptResult::Succeeded {
            self.duration.observe(seconds(report.took(now)));
        }
    }

    /// Counts an attempt of this node that has ended.
    pub fn record_attempt(&self, verdict: AttemptResult) {
        let outcome = match verdict {
            AttemptResult::Succeeded => "succeeded",
            AttemptResult::Retry { .. } => "retry",
            AttemptResult::TimedOut => "timed_out",
            AttemptResult::Failed => "refused",
            AttemptResult::Gone => "gone",
            AttemptResult::NotSent => "not_sent",
            AttemptResult::Stopped => "stopped",
            AttemptResult::Broken => "broken",
        };
        self.attempts.get_or_create(&ByOutcome { outcome }).inc();
    }

    /// Counts a request that was aborted because its firing was cancelled. Its result is not reported.
    pub fn record_aborted_attempt(&self) {
        self.attempts.get_or_create(&ByOutcome { outcome: "aborted" }).inc();
    }

    /// Counts a request for `items` leases as in flight until the guard is dropped.
    pub fn begin_in_flight(&self, items: usize) -> InFlightGauge {
        self.begin_items.observe(items as f64);
        self.in_flight("begin")
    }

    /// Counts a result as in flight until the guard is dropped.
    pub fn settle_in_flight(&self) -> InFlightGauge {
        self.in_flight("settle")
    }

    /// Counts a tick as in flight until the guard is dropped.
    pub fn tick_in_flight(&self) -> InFlightGauge {
        self.in_flight("tick")
    }

    /// Counts a result that was not committed before its lease expired.
    pub fn record_dropped_result(&self) {
        self.settle_dropped.inc();
    }

    /// Counts that this node became leader.
    pub fn record_leader_change(&self) {
        self.leader_changes.inc();
    }

    /// Counts an API request. `route` must be the route's pattern and not the path, because each value creates a time
    /// series.
    pub fn record_http_request(&self, method: &'static str, route: &str, status: u16) {
        let labels = ByRoute { method, route: route.to_owned(), status };
        self.http.get_or_create(&labels).inc();
    }

    /// Returns all metrics as text, including those in `now`, which were read for this scrape.
    pub fn text(&self, now: &Registry, format: Format) -> String {
        let mut page = String::new();
        // Writing into a `String` cannot fail.
        let _ = format.write(&mut page, [&self.registry, now]);
        page
    }

    fn in_flight(&self, duty: &'static str) -> InFlightGauge {
        let gauge = self.proposals.get_or_create(&ByDuty { duty }).clone();
        gauge.inc();
        InFlightGauge(gauge)
    }

    /// Counts a message to one recipient.
    pub fn record_notification(&self, result: NotificationResult) {
        self.notifications.get_or_create(&result.label()).inc();
    }
}

/// Returns an empty registry with the prefix `campanile`.
pub fn registry() -> Registry {
    Registry::with_prefix("campanile")
}

/// Counts an operation as in flight until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct InFlightGauge(Gauge);

impl Drop for InFlightGauge {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn seconds(span: Span) -> f64 {
    span.as_millis() as f64 / 1_000.0
}

/// Returns the seconds since the Unix epoch.
pub(crate) fn epoch_seconds(at: Timestamp) -> f64 {
    at.as_millis() as f64 / 1_000.0
}

/// The result of sending an alert to one recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotificationResult {
    /// The recipient accepted it.
    Sent,
    /// It is sent again later.
    Failed,
    /// It is not sent again.
    GivenUp,
}

impl NotificationResult {
    const ALL: [Self; 3] = [Self::Sent, Self::Failed, Self::GivenUp];

    const fn label(self) -> ByOutcome {
        let outcome = match self {
            Self::Sent => "sent",
            Self::Failed => "failed",
            Self::GivenUp => "given_up",
        };
        ByOutcome { outcome }
    }
}

/// Creates and registers the counters.
fn register_notifications(to: &mut Registry) -> Family<ByOutcome, Counter> {
    let counters: Family<ByOutcome, Counter> = Family::default();
    for result in NotificationResult::ALL {
        drop(counters.get_or_create(&result.label()));
    }
    to.register("notifications", "Alerts that this node sent as leader, by outcome", counters.clone());
    counters
}

/// The format of a metrics response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The text format 0.0.4, which every scraper supports.
    Classic,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Format {
    /// Returns the value of `Content-Type`.
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Classic => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    fn write(self, page: &mut String, registries: [&Registry; 2]) -> fmt::Result {
        for registry in registries {
            match self {
                Self::Classic => prometheus_text::encode(page, registry)?,
                Self::OpenMetrics => text::encode_registry(page, registry)?,
            }
        }
        if self == Self::OpenMetrics { text::encode_eof(page) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::primitives::format::Since;

    use campanile_core::machine::command::OnTime;
    use campanile_core::primitives::id::{Revision, ScheduleUid};

    use super::*;

    #[test]
    fn a_late_tick_is_counted_and_measured_in_fine_buckets() {
        let metrics = Metrics::new();
        let scheduled_at = Timestamp::from_millis(10_000);
        let item =
            OnTime { uid: ScheduleUid(1), revision: Revision(1), scheduled_at, next_at: Timestamp::NEVER };
        let tick = Tick { on_time: vec![item; 5], ..Tick::default() };
        let ticked = TickResult {
            fired: 1,
            skipped: 4,
            skipped_by_reason: Since(SkipReason::ALL.map(|reason| match reason {
                SkipReason::Backlog => 2,
                SkipReason::Overlap | SkipReason::NoWorker => 1,
                _ => 0,
            })),
            stale: 0,
            timers: Default::default(),
            ..TickResult::default()
        };
        metrics.record_tick(&tick, ticked, Timestamp::from_millis(10_040));
        metrics.record_http_request("GET", "/v1/schedules", 200);
        let page = metrics.text(&registry(), Format::OpenMetrics);
        for line in [
            "campanile_firings_total{kind=\"scheduled\"} 1",
            "campanile_skipped_total{reason=\"overlap\"} 1",
            "campanile_skipped_total{reason=\"backlog\"} 2",
            "campanile_skipped_total{reason=\"no_worker\"} 1",
            "campanile_lateness_commit_seconds_count 5",
            "campanile_lateness_commit_seconds_sum 0.2",
            "campanile_http_requests_total{method=\"GET\",route=\"/v1/schedules\",status=\"200\"} 1",
            "# EOF",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
        let buckets =
            page.lines().filter(|line| line.starts_with("campanile_lateness_commit_seconds_bucket")).count();
        assert!(buckets >= 40, "{buckets} buckets");
    }

    #[test]
    fn requested_firings_are_counted_by_kind() {
        let metrics = Metrics::new();
        metrics.record_firings(FiringKind::Manual, 1);
        metrics.record_firings(FiringKind::Rerun, 2);
        metrics.record_firings(FiringKind::Backfill(campanile_core::primitives::id::BackfillId(7)), 100);
        let page = metrics.text(&registry(), Format::Classic);
        for line in [
            "campanile_firings_total{kind=\"manual\"} 1",
            "campanile_firings_total{kind=\"rerun\"} 2",
            "campanile_firings_total{kind=\"backfill\"} 100",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn a_proposal_is_in_flight_until_its_guard_is_dropped() {
        let metrics = Metrics::new();
        let line = |metrics: &Metrics, count| {
            let page = metrics.text(&registry(), Format::Classic);
            page.contains(&format!("campanile_proposals_in_flight{{duty=\"begin\"}} {count}"))
        };
        let guard = metrics.begin_in_flight(5);
        assert!(line(&metrics, 1));
        drop(guard);
        assert!(line(&metrics, 0));
    }

    #[test]
    fn each_format_has_its_own_counter_names() {
        let metrics = Metrics::new();
        let head = |format| {
            let page = metrics.text(&registry(), format);
            let of_counter = page.lines().filter(|line| line.contains("campanile_leader_changes"));
            of_counter.map(str::to_owned).collect::<Vec<_>>()
        };
        let help = "How often this node became leader";
        let classic = "campanile_leader_changes_total";
        assert_eq!(
            head(Format::Classic),
            [
                format!("# HELP {classic} {help}."),
                format!("# TYPE {classic} counter"),
                format!("{classic} 0")
            ]
        );
        let open = "campanile_leader_changes";
        assert_eq!(
            head(Format::OpenMetrics),
            [format!("# HELP {open} {help}."), format!("# TYPE {open} counter"), format!("{open}_total 0")]
        );
    }
}
