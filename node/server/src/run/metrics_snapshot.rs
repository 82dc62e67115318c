//! Gauges of a running node. They are read at each scrape, into a registry that exists only for that scrape.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_core::primitives::id::LogIndex;
use campanile_raft::{ClusterStatus, Consensus, Step};
use campanile_storage::ledger::LedgerReader;
use campanile_storage::log::SyncTimes;
use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};

use super::raft_cluster::RaftCluster;
use crate::cluster::handle::{self, ClusterHandle};
use crate::disk::guard;
use crate::dispatch::DispatchContext;
use crate::metrics::{self, Format, epoch_seconds};
use crate::service::Service;
use crate::service::write::CLIENT_KEY_KEPT;
use campanile_api::cluster::Node;
use campanile_api::problem::Problem;

/// The parts of the node from which the gauges are read.
pub(super) struct MetricsSource {
    pub(super) consensus: Consensus,
    pub(super) cluster: Arc<RaftCluster>,
    pub(super) service: Arc<Service>,
    pub(super) dispatch_context: DispatchContext,
    /// The last entry that was committed when this node first had a leader.
    pub(super) caught_up_at: OnceLock<LogIndex>,
}

impl MetricsSource {
    /// Returns all metrics as text in `format`.
    pub(super) async fn text(self: Arc<Self>, format: Format) -> Result<String, Problem> {
        let service = Arc::clone(&self.service);
        service.run_short_read(move |_| Ok(self.dispatch_context.metrics.text(&self.read(), format))).await
    }

    #[rustfmt::skip] // One line for each gauge.
    fn read(&self) -> Registry {
        let Self { consensus, cluster, dispatch_context, .. } = self;
        let (status, view, cluster_status) = (consensus.status(), consensus.machine(), cluster.status());
        let (now, ledger) = (dispatch_context.clock.now(), consensus.ledger());
        let is_leader = cluster.is_leader() && cluster_status.leader == Some(cluster_status.node);
        let running_backfills = view.backfills().filter(|backfill| backfill.is_running()).count();
        let mut all = Registry::default();
        metrics::register_process(&mut all);
        let to = all.sub_registry_with_prefix("campanile");
        for (name, help, value) in [
            ("is_leader", "1 if this node is the leader and reaches a quorum", u64::from(is_leader)),
            ("has_quorum", "1 if this node is a leader that reaches a quorum, or receives messages from a leader", cluster_status.leader.is_some().into()),
            ("applied_index", "Index of the last log entry that this node has applied", status.applied.0),
            ("last_log_index", "Index of the last entry in this node's log", status.last_log.0),
            ("term", "Raft term", status.term.0),
            ("schedules", "Number of schedules", view.schedule_count() as u64),
            ("timers", "Timers that wait", view.timer_usage().count),
            ("live_firings", "Firings without a final result", view.live_count() as u64),
            ("blocked_firings", "Firings that wait for an earlier one to end (overlap policy)", view.due().blocked_count() as u64),
            ("unsent_firings", "Webhook firings that wait to be sent, including retries", view.due().unsent(None)),
            ("dead_letters", "Firings that failed permanently and were neither run again nor discarded; at most 10000", view.dead_letters().len() as u64),
            ("running_backfills", "Backfills that are not complete", running_backfills as u64),
            ("requests_in_flight", "Webhook requests in flight from this node", dispatch_context.limiter.in_flight() as u64),
            ("circuits_open", "Webhook hosts that do not respond to this node and get fewer requests", dispatch_context.limiter.open_circuits() as u64),
            ("clock_ahead", "1 if clock_offset is more than max_clock_ahead; no schedules run while this node leads", cluster_status.clock_skew.is_too_far_ahead.into()),
            ("clock_jumps", "1 if the clock is ahead of the log's time by more than max_clock_jump; no schedules run until it is right or accepted", cluster_status.jump.is_some().into()),
            ("tzdb_versions", "Number of different tz database versions in the cluster; more than 1 needs an upgrade of some nodes", cluster_status.tz_versions().len() as u64),
            ("ledger_mismatches", "Other nodes whose ledger contradicts that of this node", cluster_status.consistency.ledger_mismatches.len() as u64),
            ("state_mismatches", "Other nodes whose state differed from that of this node at the last comparison", cluster_status.consistency.states.values().filter(|it| !it.is_equal).count() as u64),
            ("format_version", "Version of the data format that the cluster writes", view.format_level().0.into()),
            ("disk_guard", "1 if the disks have less space than watchdog.min_free_disk, and users can only delete, pause and cancel; 2 below half of it, when no schedules run", self.service.disk_guard().level() as u64),
            ("disk_hanging", "1 if a write to the log hangs; this node leaves the leadership to a faster one", status.watchdogs.disk_hangs_now.into()),
        ] {
            to.register(name, help, ConstGauge::new(value));
        }
        for (name, help, value) in [
            ("disk_hangs", "Writes to the log that took longer than watchdog.disk_step_down", status.watchdogs.disk_hangs),
            ("disk_leadership_transfers", "Leadership transfers because of a hanging disk", status.watchdogs.disk_leadership_transfers),
            ("consensus_stops", "1 if this node is stopping because consensus makes no progress; the process then exits", status.watchdogs.consensus_stops),
        ] {
            to.register(name, help, ConstCounter::new(value));
        }
        for (name, help, value) in [
            ("log_sync_slowest", "Slowest write and sync of the log since the start", status.log.stats.slowest_sync.as_secs_f64()),
            ("clock_offset", "How far the clock of this node is ahead of a majority of clocks; negative if it is behind", cluster_status.clock_skew.offset_millis as f64 / 1_000.0),
            ("clock", "Clock of this node, as time since the Unix epoch", epoch_seconds(now)),
            ("log_time", "Time of the last log entry that this node has applied, since the Unix epoch", epoch_seconds(view.clock())),
        ] {
            to.register_with_unit(name, help, Unit::Seconds, ConstGauge::new(value));
        }
        to.register_with_unit("log_sync", "Duration of writes to the log, with their sync", Unit::Seconds, SyncHistogram(status.log.stats.sync_times));
        to.register_with_unit("ledger", "Size of the ledger on the disk of this node", Unit::Bytes, ConstGauge::new(ledger.size_on_disk()));
        let (timers, limits) = (view.timer_usage(), self.service.options().timer_limits);
        let (used, largest) = view.byte_quota_usage();
        let fill = (used as f64 / limits.cluster.max(1) as f64).max(largest as f64 / limits.namespace.max(1) as f64);
        to.register_with_unit("timers_size", "Size of the timers that wait", Unit::Bytes, ConstGauge::new(timers.bytes));
        to.register("timers_fill_ratio", "How close the cluster or its largest namespace is to its limit for timers; at 1, new ones are refused", ConstGauge::new(fill));
        let written = view.backup_schedules().filter_map(|schedule| schedule.last_success_at()).max();
        if let Some(at) = written.or_else(|| view.backup_schedules().map(|schedule| schedule.created_at).min()) {
            let help = "Time since a schedule last wrote a backup, or since it was created; missing without such a schedule";
            to.register_with_unit("backup_age", help, Unit::Seconds, ConstGauge::new(now.since(at).as_millis() as f64 / 1000.0));
        }
        if let Some(free) = free_bytes(&ledger) {
            to.register_with_unit("disk_free", "Free space on the disk of this node", Unit::Bytes, ConstGauge::new(free));
        }
        to.register("build", "Version of this binary", Info::new([("version", env!("CARGO_PKG_VERSION"))]));
        register_certificates(&cluster_status, to);
        if is_leader {
            register_members(&cluster_status.nodes, to);
        }
        register_steps(&consensus.steps(), to);
        metrics::register_queues(&view, now, to);
        metrics::register_schedules(&view, to);
        metrics::register_tables(&view, to);
        metrics::register_health(self.service.health_context(&view), to);
        metrics::register_requests(&view, now, CLIENT_KEY_KEPT, to);
        if self.has_caught_up(&status, is_leader) {
            metrics::register_ended_firings(&view, to);
        }
        all
    }

    /// Returns true if this node has applied everything that it can have applied before its last restart.
    fn has_caught_up(&self, status: &ClusterStatus, is_leader: bool) -> bool {
        if is_leader || status.leader_with_quorum.is_some_and(|leader| leader != status.node) {
            self.caught_up_at.get_or_init(|| status.committed);
        }
        self.caught_up_at.get().is_some_and(|at| status.applied >= *at)
    }
}

/// A histogram that the log has counted.
#[derive(Debug)]
struct SyncHistogram(SyncTimes);

impl EncodeMetric for SyncHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let seconds = |bound: Option<Duration>| bound.map_or(f64::INFINITY, |bound| bound.as_secs_f64());
        let buckets: Vec<(f64, u64)> =
            self.0.buckets().map(|(bound, count)| (seconds(bound), count)).collect();
        let count: u64 = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.0.total.as_secs_f64(), count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// Returns the free space on the disk of the ledger that a process without privileges can use.
fn free_bytes(ledger: &LedgerReader) -> Option<u64> {
    guard::free_space(&ledger.segments().pop()?.path)
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByState {
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByMember {
    member: u64,
}

/// Registers which members respond to this leader, and how far they are behind it.
fn register_members(nodes: &[Node], to: &mut Registry) {
    let (members, lag) = <(Family<ByState, Gauge>, Family<ByMember, Gauge>)>::default();
    for state in ["reachable", "unreachable"] {
        drop(members.get_or_create(&ByState { state }));
    }
    for node in nodes {
        let state = if node.reachable == Some(true) { "reachable" } else { "unreachable" };
        members.get_or_create(&ByState { state }).inc();
        if let Some(entries) = node.lag {
            let entries = i64::try_from(entries).unwrap_or(i64::MAX);
            lag.get_or_create(&ByMember { member: node.id }).set(entries);
        }
    }
    to.register(
        "members",
        "Members of the cluster, by whether they respond to the leader; only the leader exports it",
        members,
    );
    to.register("member_lag_entries", "Log entries that a member is behind; only the leader exports it", lag);
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByCertificate {
    certificate: &'static str,
}

/// Registers when the certificates of this node expire, and when their renewal is overdue. Without TLS, there is no series.
fn register_certificates(status: &handle::ClusterStatus, to: &mut Registry) {
    let mut register = |name: &str, help: &str, times: [Option<_>; 2]| {
        let family = Family::<ByCertificate, Gauge<f64, AtomicU64>>::default();
        for (certificate, at) in ["peer", "api"].into_iter().zip(times) {
            if let Some(at) = at {
                family.get_or_create(&ByCertificate { certificate }).set(epoch_seconds(at));
            }
        }
        to.register_with_unit(name, help, Unit::Seconds, family);
    };
    let own = status.nodes.iter().find(|node| node.id == status.node.0);
    let peer = own.and_then(|node| node.certificate_expires_at).map(|at| at.0);
    let help = "When a certificate of this node expires, as time since the Unix epoch";
    register("certificate_expiry_timestamp", help, [peer, status.api_certificate_expires_at]);
    let help = "When the renewal of a certificate of this node is overdue, as time since the Unix epoch";
    register(
        "certificate_renewal_timestamp",
        help,
        [status.renew_certificate_by, status.renew_api_certificate_by],
    );
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByStep {
    step: &'static str,
    statistic: &'static str,
}

fn register_steps(steps: &[Step], to: &mut Registry) {
    let family = Family::<ByStep, Gauge<f64, AtomicU64>>::default();
    for Step { name, median, p99 } in steps {
        for (statistic, took) in [("median", median), ("p99", p99)] {
            family.get_or_create(&ByStep { step: name, statistic }).set(took.as_secs_f64());
        }
    }
    let help = "Time that the latest log entries took for each step, from proposal to reply";
    to.register_with_unit("log_step", help, Unit::Seconds, family);
}

#[cfg(test)]
mod tests {
    use campanile_api::time::Rfc3339;
    use campanile_core::primitives::id::NodeId;
    use campanile_core::primitives::time::{Span, Timestamp};

    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn each_step_of_the_log_has_its_median_and_p99() {
        let step = Step { name: "sync", median: Duration::from_millis(1), p99: Duration::from_millis(250) };
        let mut now = metrics::registry();
        register_steps(&[step], &mut now);
        let page = Metrics::new().text(&now, Format::Classic);
        for (statistic, value) in [("median", "0.001"), ("p99", "0.25")] {
            let line =
                format!("campanile_log_step_seconds{{step=\"sync\",statistic=\"{statistic}\"}} {value}");
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn each_certificate_has_the_time_at_which_it_expires() {
        let at = Timestamp::from_millis(1_800_000_000_000);
        let status = handle::ClusterStatus {
            node: NodeId(2),
            nodes: vec![Node { id: 2, certificate_expires_at: Some(Rfc3339(at)), ..Node::default() }],
            api_certificate_expires_at: Some(at + Span::from_secs(60)),
            renew_certificate_by: Some(at - Span::from_secs(60)),
            ..handle::ClusterStatus::default()
        };
        let mut now = metrics::registry();
        register_certificates(&status, &mut now);
        let page = Metrics::new().text(&now, Format::Classic);
        for line in [
            "campanile_certificate_expiry_timestamp_seconds{certificate=\"peer\"} 1800000000.0",
            "campanile_certificate_expiry_timestamp_seconds{certificate=\"api\"} 1800000060.0",
            "campanile_certificate_renewal_timestamp_seconds{certificate=\"peer\"} 1799999940.0",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn members_that_do_not_answer_the_leader_are_unreachable() {
        let member = |id, reachable, lag| Node { id, reachable, lag, ..Node::default() };
        let nodes =
            [member(1, Some(true), Some(0)), member(2, Some(false), Some(70)), member(1001, None, None)];
        let mut now = metrics::registry();
        register_members(&nodes, &mut now);
        let page = Metrics::new().text(&now, Format::Classic);
        for line in [
            "campanile_members{state=\"reachable\"} 1",
            "campanile_members{state=\"unreachable\"} 2",
            "campanile_member_lag_entries{member=\"2\"} 70",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn the_log_has_a_histogram_in_both_formats() {
        let mut now = metrics::registry();
        now.register_with_unit("log_sync", "Writes", Unit::Seconds, SyncHistogram(SyncTimes::default()));
        for format in [Format::Classic, Format::OpenMetrics] {
            let page = Metrics::new().text(&now, format);
            for line in [
                "campanile_log_sync_seconds_bucket{le=\"0.0001\"} 0",
                "campanile_log_sync_seconds_bucket{le=\"+Inf\"} 0",
                "campanile_log_sync_seconds_count 0",
            ] {
                assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
            }
        }
    }
}
