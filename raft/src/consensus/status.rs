//! The state of the cluster as one node sees it, for users, health checks and metrics. It may be outdated.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::identities::RandomId;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId, Term};
use campanile_core::primitives::time::Timestamp;
use campanile_storage::log::LogStats;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;

use super::{Consensus, Inner};
use crate::catch_up::AwaitedSnapshot;
use crate::transport::peer_info::{Absence, TransferProgress};
use crate::types::{Peer, TypeConfig};
use crate::watchdog::WatchdogStats;

/// A peer counts as unreachable if it has not answered the leader for this long: 20 heartbeats with the default
/// settings.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);
/// A leader counts as having no quorum if no majority has answered it for this long, and for at least four heartbeats.
/// With the default settings, an election on a healthy network takes a third of it.
const NO_QUORUM: Duration = Duration::from_secs(2);
/// A node has caught up if it has all that the leader had committed this long ago, or 40 heartbeats ago if that is
/// longer.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(10);

/// The cluster as one node sees it.
#[derive(Debug, Clone)]
pub struct ClusterStatus {
    /// The node that reports this status.
    pub node: NodeId,
    /// The id of its cluster, once it has one.
    pub cluster: Option<RandomId>,
    /// The longest network round trip that this node supports. The Raft timeouts grow with the measured round trip,
    /// but only up to a maximum.
    pub max_round_trip: Duration,
    /// The leader that it knows of, perhaps one without a quorum.
    pub leader: Option<NodeId>,
    /// The same leader, if it has a quorum: a majority answers it, or this node follows it and receives its messages.
    pub leader_with_quorum: Option<NodeId>,
    pub term: Term,
    /// The last entry that this node has applied.
    pub applied: LogIndex,
    /// The last entry of its log.
    pub last_log: LogIndex,
    /// The last entry that it knows to be committed. A node that lags may not have it yet.
    pub committed: LogIndex,
    /// True if it has applied everything that a leader with a quorum had committed 10 seconds ago. False until it has
    /// reached such a commit index once since its own start.
    pub is_caught_up: bool,
    /// The snapshot from the leader that is arriving or was refused, if there is one.
    pub awaited_snapshot: Option<AwaitedSnapshot>,
    /// How long ago a majority last answered. Only known on the leader.
    pub quorum_age: Option<Duration>,
    /// How long ago this node last received a message from a leader. `None` on the leader.
    pub leader_age: Option<Duration>,
    pub members: Vec<Member>,
    /// The sets of voters. A decision needs a majority of each. There are two during a membership change.
    pub voters: Vec<Vec<NodeId>>,
    pub log: LogStatus,
    /// The counters of the watchdogs, which detect parts of this node that hang without an error.
    pub watchdogs: WatchdogStats,
    /// Says that the other nodes know this one at an address at which it no longer responds, and what to do.
    pub address_change: Option<String>,
}

impl ClusterStatus {
    /// Returns true if a leader is known and this node has applied everything that it knows to be committed.
    pub fn is_current(&self) -> bool {
        self.leader.is_some() && self.applied >= self.committed
    }

    /// Returns the best voter to transfer the leadership to: the one that lags least, of those that answer and that
    /// `predicate` accepts.
    pub fn successor(&self, predicate: impl Fn(&Member) -> bool) -> Option<NodeId> {
        let others = self.members.iter().filter(|member| member.voter && member.node != self.node);
        let able = others.filter(|member| member.answers() != Some(false) && predicate(member));
        able.min_by_key(|member| member.lag.unwrap_or(u64::MAX)).map(|member| member.node)
    }

    /// Returns true if a majority of the voters without `node` answers the leader. Only valid on the leader.
    pub(crate) fn has_quorum_without(&self, node: NodeId) -> bool {
        let others = self.members.iter().filter(|member| member.voter && member.node != node);
        let (answering, total) = others.fold((0, 0), |(answering, total), member| {
            (answering + usize::from(member.answers() == Some(true)), total + 1)
        });
        2 * answering > total
    }
}

/// One member as this node sees it. Only the leader knows everything. Other nodes know the membership and what peers
/// report.
#[derive(Debug, Clone)]
pub struct Member {
    pub node: NodeId,
    pub peer: Peer,
    /// True for a voter, false for a learner.
    pub voter: bool,
    /// How long ago it last answered the leader.
    pub ack_age: Option<Duration>,
    /// How many entries it is behind the leader.
    pub lag: Option<u64>,
    /// Its wall clock minus that of this node, in milliseconds.
    pub clock_offset_millis: Option<i64>,
    /// The version of its time zone data.
    pub tzdb_version: Option<Arc<str>>,
    /// The newest format version that it reads, as last reported.
    pub max_format_version: Option<FormatVersion>,
    /// When its certificate expires. `None` without TLS.
    pub certificate_expires_at: Option<Timestamp>,
    /// The round trip from this node to it, as last measured.
    pub round_trip: Option<Duration>,
    /// See [`crate::Progress::write_latency`].
    pub write_latency: Duration,
    /// Why it failed the last probe from this node, and for how long it has been absent.
    pub absence: Option<(Absence, Duration)>,
    /// The snapshot that this node is sending to it.
    pub snapshot_transfer: Option<TransferProgress>,
}

impl Member {
    /// Returns true if it answered the leader within the last second. `None` if this node is not the leader.
    pub fn answers(&self) -> Option<bool> {
        self.ack_age.map(|age| age < UNREACHABLE_AFTER)
    }
}

#[derive(Debug, Clone)]
pub struct LogStatus {
    /// The snapshot that a restart would begin with.
    pub snapshot: Option<LogIndex>,
    /// The last purged entry.
    pub purged: Option<LogIndex>,
    /// The statistics of the log storage: queue, batches and the last sync.
    pub stats: LogStats,
}

impl Consensus {
    /// Returns the time after which the renewal of this node's certificate is overdue. `None` without TLS.
    pub fn renew_certificate_by(&self) -> Option<Timestamp> {
        self.0.options.tls.as_ref().map(|tls| tls.certificates.renew_by())
    }

    /// Returns true if the CA of this node's certificate expires before the certificate does.
    pub fn expires_with_ca(&self) -> bool {
        self.0.options.tls.as_ref().is_some_and(|tls| tls.certificates.expires_with_ca())
    }

    /// Returns the state of the cluster as this node sees it.
    pub fn status(&self) -> ClusterStatus {
        collect(&self.0)
    }

    /// Returns the leader that a majority answers, if there is one. Cheaper than the whole status.
    pub fn leader_with_quorum(&self) -> Option<NodeId> {
        leader_with_quorum(&self.0)
    }

    /// Returns true if this node had a leader with a quorum, and has been without one for longer than an election takes.
    pub fn has_lost_quorum(&self) -> bool {
        let limit = NO_QUORUM.max(self.0.quorum_timeout());
        self.0.leader_contact.elapsed().is_some_and(|age| age >= limit) && self.leader_with_quorum().is_none()
    }
}

/// The leader, and when its leadership was last confirmed.
struct Leadership {
    leader: Option<NodeId>,
    leader_with_quorum: Option<NodeId>,
    quorum_age: Option<Duration>,
    leader_age: Option<Duration>,
}

impl Leadership {
    fn from_metrics(inner: &Inner, metrics: &RaftMetrics<TypeConfig>) -> Self {
        let leads = metrics.replication.is_some();
        let mut voters = metrics.membership_config.membership().voter_ids();
        // A lone voter is its own majority, and openraft does not measure that.
        let quorum_age = match leads && voters.all(|voter| voter == inner.node.0) {
            true => Some(Duration::ZERO),
            false => metrics.last_quorum_acked.map(|at| at.age()),
        };
        let leader_age = if leads { None } else { inner.peer_service.time_since_leader() };
        let leader = metrics.current_leader.map(NodeId);
        let age = if leader == Some(inner.node) { quorum_age } else { leader_age };
        let has_quorum = age.is_some_and(|age| age < NO_QUORUM.max(4 * inner.options.heartbeat));
        Self { leader, leader_with_quorum: leader.filter(|_| has_quorum), quorum_age, leader_age }
    }
}

pub(super) fn leader_with_quorum(inner: &Inner) -> Option<NodeId> {
    Leadership::from_metrics(inner, &inner.raft.metrics().borrow_watched()).leader_with_quorum
}

pub(super) fn collect(inner: &Inner) -> ClusterStatus {
    // Cloned, because openraft publishes through the same lock.
    let metrics = inner.raft.metrics().borrow_watched().clone();
    let (wall, moment) = ((inner.options.clock)(), tokio::time::Instant::now());
    let last_log = metrics.last_log_index.unwrap_or_default();
    let membership = metrics.membership_config.membership();
    let voters: Vec<u64> = membership.voter_ids().collect();
    let sets = membership.get_joint_config().iter().map(|set| set.iter().copied().map(NodeId).collect());
    let leads = metrics.replication.is_some();
    let progress = inner.progress();
    let member = |(id, peer): (&u64, &Peer)| {
        let itself = leads && *id == inner.node.0;
        let acked = metrics.heartbeat.as_ref().and_then(|acks| acks.get(id).copied().flatten());
        let reported = inner.peers.get(NodeId(*id));
        let matched = metrics.replication.as_ref().and_then(|matches| matches.get(id));
        let absence = reported.contact.absence.clone().map(|(why, since)| (why, since.elapsed()));
        Member {
            round_trip: reported.contact.round_trip(),
            write_latency: if *id == inner.node.0 { progress.write_latency } else { reported.write_latency },
            // A peer that has lost log entries that it acknowledged counts as absent even if it answers probes.
            absence: match reported.contact.lost.is_some() {
                true => Some((Absence::Reverted, absence.map(|(_, age)| age).unwrap_or_default())),
                false => absence,
            },
            snapshot_transfer: reported.contact.transfer.upgrade().and_then(|transfer| transfer.progress()),
            node: NodeId(*id),
            peer: peer.clone(),
            voter: voters.contains(id),
            ack_age: if itself { Some(Duration::ZERO) } else { acked.map(|at| at.age()) },
            lag: match itself {
                true => Some(0),
                false => matched.map(|id| last_log.saturating_sub(id.as_ref().map_or(0, |id| id.index))),
            },
            clock_offset_millis: reported.clock.map(|clock| clock.offset_millis(wall, moment)),
            tzdb_version: match *id == inner.node.0 {
                true => inner.options.tzdb_version.as_deref().map(Arc::from),
                false => reported.tzdb_version,
            },
            max_format_version: match *id == inner.node.0 {
                true => Some(inner.options.max_format),
                false => reported.max_format.map(|(level, _)| level),
            },
            certificate_expires_at: match *id == inner.node.0 {
                true => inner.options.tls.as_ref().map(|tls| tls.certificates.expires_at()),
                false => reported.certificate_expires_at,
            },
        }
    };
    let Leadership { leader, leader_with_quorum, quorum_age, leader_age } =
        Leadership::from_metrics(inner, &metrics);
    let (catch_up, applied) = (&inner.peer_service.catch_up, inner.view.applied());
    // A follower learns the commit index from the messages of the leader. The leader receives none, so it records its
    // own here: once it has applied its `LeaderEpoch` command, it has all committed entries while a quorum follows it.
    let has_epoch = leads && inner.view.machine().current_leader().term == Term(metrics.current_term);
    if let Some(at) = quorum_age.filter(|_| has_epoch).and_then(|age| moment.checked_sub(age)) {
        catch_up.record_commit(applied, at, applied);
    }
    let max_age = CAUGHT_UP_WITHIN.max(40 * inner.options.heartbeat) + progress.allowance();
    ClusterStatus {
        node: inner.node,
        cluster: inner.client.ids().cluster(),
        max_round_trip: inner.pace.max_round_trip(),
        leader,
        leader_with_quorum,
        term: Term(metrics.current_term),
        applied,
        is_caught_up: catch_up.age(applied).is_some_and(|age| age < max_age),
        awaited_snapshot: catch_up.snapshot(),
        last_log: LogIndex(last_log),
        committed: LogIndex(metrics.cluster_committed.max(metrics.local_committed).map_or(0, |id| id.index)),
        quorum_age,
        leader_age,
        members: membership.nodes().map(member).collect(),
        voters: sets.collect(),
        log: LogStatus {
            snapshot: metrics.snapshot.map(|id| LogIndex(id.index)),
            purged: metrics.purged.map(|id| LogIndex(id.index)),
            stats: inner.log.stats(),
        },
        watchdogs: inner.watchdogs.stats(),
        address_change: inner.address_change.borrow().clone(),
    }
}
