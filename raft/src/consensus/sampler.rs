//! Samples the [progress](crate::progress) of this node, and gives elections the time that slow disks need.

use std::sync::Weak;
use std::time::Duration;

use campanile_core::primitives::id::{LogIndex, NodeId};
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::{Inner, status};
use crate::progress::{self, CommitTracker, DiskTracker, HUNG_WRITE, Progress};
use crate::runtime::poll_interval;
use crate::write_timer::WriteTimer;

const INTERVAL: Duration = Duration::from_millis(250);
/// A sample that comes later than this after its time means that the process was paused.
const MAX_LATENESS: Duration = Duration::from_millis(750);
/// An election that has not succeeded after this time may need longer timeouts. With fast disks, it takes half as long.
const SLOW_ELECTION: Duration = Duration::from_secs(1);
/// An election timeout must last this many writes: the candidate and then a voter each wait for a write in progress, and
/// store the vote.
const WRITES_PER_ELECTION: u32 = 5;
/// The longer timeouts stay for this many writes after an election, while the followers store the new leader.
const WRITES_AFTER_ELECTION: u32 = 3;

pub(crate) async fn run(inner: Weak<Inner>, writes: WriteTimer) {
    let Some(limits) = inner.upgrade().map(|inner| inner.options.watchdog) else { return };
    let mut disk = DiskTracker::new(limits.disk_step_down);
    let mut commits = CommitTracker::default();
    let mut election = Election::default();
    loop {
        let planned = poll_interval(INTERVAL);
        let before = Instant::now();
        sleep(planned).await;
        let Some(inner) = inner.upgrade() else { return };
        let gap = before.elapsed();
        let interval = gap.min(planned + MAX_LATENESS);

        let write_latency = disk.sample(writes.take_longest(gap - interval), interval);
        match own_log_end(&inner) {
            Some(last_log) => commits.sample(last_log, inner.view.applied(), interval),
            None => commits = CommitTracker::default(),
        }
        let mut progress = Progress {
            write_latency,
            quorum_latency: quorum_latency(&inner, write_latency),
            stored_by_followers: stored_by_followers(&inner),
            is_disk_degraded: false,
            commit_delay: commits.delay(),
            slowest_commit: commits.slowest(),
            stalled_for: commits.stalled_for(),
        };
        progress.is_disk_degraded = disk.is_degraded(progress.is_outlier());
        inner.peer_service.progress.send_replace(progress);

        let latency = progress.quorum_latency.map_or(Duration::ZERO, |quorum| quorum.max(write_latency));
        let needed = election.timeout(status::leader_with_quorum(&inner).is_some(), latency.min(HUNG_WRITE));
        inner.pace.set_for_disks(needed, inner.options.election_min);
    }
}

/// Returns the end of the log if this node leads.
fn own_log_end(inner: &Inner) -> Option<LogIndex> {
    let metrics = inner.raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.last_log_index.filter(|_| metrics.state.is_leader()).map(LogIndex)
}

fn stored_by_followers(inner: &Inner) -> Option<LogIndex> {
    let metrics = inner.raft.metrics();
    let metrics = metrics.borrow_watched();
    let (members, matched) = (&metrics.membership_config, metrics.replication.as_ref()?);
    let followers = members.voter_ids().filter(|voter| *voter != inner.node.0);
    let mut stored: Vec<_> = followers.filter_map(|voter| Some((*matched.get(&voter)?)?.index)).collect();
    stored.sort_unstable();
    stored.into_iter().nth_back(members.voter_ids().count() / 2).map(LogIndex)
}

fn quorum_latency(inner: &Inner, own: Duration) -> Option<Duration> {
    let members = inner.raft.server_metrics().borrow_watched().membership_config.clone();
    let latency_of = |voter| {
        if voter == inner.node.0 {
            return Some(own);
        }
        let peer = inner.peers.get(NodeId(voter));
        (peer.contact.absence.is_none() && peer.write_latency < HUNG_WRITE).then_some(peer.write_latency)
    };
    progress::quorum_latency(
        members.voter_ids().filter_map(latency_of).collect(),
        members.voter_ids().count(),
    )
}

/// Follows the search for a leader.
#[derive(Default)]
struct Election {
    leaderless_since: Option<Instant>,
    slow_until: Option<Instant>,
}

impl Election {
    /// Returns the election timeout that disks with this write latency need now.
    fn timeout(&mut self, has_leader: bool, latency: Duration) -> Duration {
        let now = Instant::now();
        self.leaderless_since = if has_leader { None } else { self.leaderless_since.or(Some(now)) };
        if self.leaderless_since.is_some_and(|since| now - since >= SLOW_ELECTION) {
            self.slow_until = Some(now + WRITES_AFTER_ELECTION * latency);
        }
        match self.slow_until {
            Some(until) if now < until => WRITES_PER_ELECTION * latency,
            _ => Duration::ZERO,
        }
    }
}
