//! Watches consensus, and stops the node if it is stuck. That is the case if a majority of the voters is
//! running, but no quorum answers this leader, or elects this candidate.
//!
//! Without a running majority, this node is isolated or the other nodes are down, and a restart would not
//! help. To tell the cases apart, the watchdog sends `hello`, which peers answer even if their openraft
//! hangs. If this node's own disk hangs, the disk watchdog handles it.
//!
//! Consensus is never restarted inside the process. A hanging instance may not stop, and two instances on one
//! log could vote twice.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_storage::log::Log;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;

use super::disk::WriteTimer;
use super::{HeldFor, SAMPLE_INTERVAL, WatchdogState};
use crate::fatal::Fatal;
use crate::peer_service::PeerService;
use crate::runtime::{Pace, poll_interval};
use crate::settings::Options;
use crate::state_machine::Node;
use crate::transport::client::PeerClient;
use crate::transport::hello;
use crate::types::TypeConfig;

/// The factor for the timeout while consensus has not worked since the start. The last restart did not help then, so
/// the next one can wait longer.
const UNPROVEN_FACTOR: u32 = 10;

/// The state of consensus in one sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumHealth {
    /// A quorum answers this leader, or this node has contact with a leader.
    Works,
    /// Unknown. This node does not vote or is a follower without a leader, no majority is running, or the
    /// disk hangs.
    Unknown,
    Stuck,
}

/// The role of this node, as far as it matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Candidate,
    Other,
}

/// The state of consensus that a node knows without sending requests.
#[derive(Debug, Clone)]
struct QuorumView {
    own: u64,
    voters: Vec<u64>,
    role: Role,
    /// The time since a quorum answered this leader, or since the last contact with a leader. `None` if
    /// neither has happened.
    silence: Option<Duration>,
    /// The duration of the current write to the log.
    writing: Duration,
}

/// The response of another node: its id, and the leader that it knows.
type Response = (u64, Option<u64>);

impl QuorumView {
    /// Returns the state from local data only. `None` if the other nodes must be asked.
    fn evaluate_locally(&self, lease: Duration) -> Option<QuorumHealth> {
        if !self.voters.contains(&self.own) {
            return Some(QuorumHealth::Unknown);
        }
        if self.voters == [self.own] || self.silence.is_some_and(|silence| silence < lease) {
            return Some(QuorumHealth::Works);
        }
        (self.role == Role::Other || self.writing >= lease).then_some(QuorumHealth::Unknown)
    }

    /// Returns the state from local data and the responses of other nodes.
    fn evaluate(&self, responses: &[Response]) -> QuorumHealth {
        let running = 1 + responses.iter().filter(|(node, _)| self.voters.contains(node)).count();
        if 2 * running <= self.voters.len() {
            return QuorumHealth::Unknown;
        }
        // An isolated candidate is rightly rejected by nodes that have contact with a leader.
        let others_lead = responses.iter().any(|(_, leader)| leader.is_some_and(|leader| leader != self.own));
        match self.role == Role::Candidate && others_lead {
            true => QuorumHealth::Unknown,
            false => QuorumHealth::Stuck,
        }
    }
}

/// Evaluates consensus from samples.
#[derive(Debug)]
pub struct QuorumMonitor {
    timeout: Duration,
    is_proven: bool,
    standstill: HeldFor,
}

impl QuorumMonitor {
    /// Returns a monitor without samples. Stuck consensus is reported after `timeout`.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, is_proven: false, standstill: HeldFor::default() }
    }

    /// Adds a sample. Returns how long consensus has been stuck, if that exceeds the limit.
    pub fn sample(&mut self, health: QuorumHealth, now: Instant) -> Option<Duration> {
        self.is_proven |= health == QuorumHealth::Works;
        let lasted = self.standstill.sample(health == QuorumHealth::Stuck, now);
        let timeout = if self.is_proven { self.timeout } else { self.timeout * UNPROVEN_FACTOR };
        Some(lasted).filter(|lasted| *lasted >= timeout)
    }
}

pub(crate) struct Watched {
    pub(crate) raft: Node,
    pub(crate) log: Log,
    pub(crate) peer_service: Arc<PeerService>,
    pub(crate) client: Arc<PeerClient>,
    pub(crate) options: Options,
    pub(crate) pace: Pace,
    pub(crate) watchdogs: Arc<WatchdogState>,
    pub(crate) fatal: Fatal,
}

impl Watched {
    /// Watches consensus until it is stuck for too long.
    pub(crate) async fn serve(self) {
        let Some(leases) = self.options.watchdog.quorum_leases else { return };
        let (mut quorum, mut writes) =
            (QuorumMonitor::new(self.options.election_max * leases), WriteTimer::default());
        loop {
            tokio::time::sleep(poll_interval(SAMPLE_INTERVAL)).await;
            let health = self.check(&mut writes).await;
            quorum.timeout = self.pace.lease() * leases;
            if let Some(lasted) = quorum.sample(health, Instant::now()) {
                self.watchdogs.note_stop();
                let seconds = lasted.as_secs_f64();
                return self.fatal.stop(format!(
                    "consensus is stuck: no quorum has answered this node for {seconds} s, although a majority is running"
                ));
            }
        }
    }

    async fn check(&self, writes: &mut WriteTimer) -> QuorumHealth {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let view = self.view(&metrics, writes);
        if let Some(health) = view.evaluate_locally(self.pace.lease()) {
            return health;
        }
        let (members, within) =
            (metrics.membership_config.membership(), self.pace.stretch(self.options.append_timeout()));
        let hellos = hello::request_from_others(&self.client, view.own, members, within).await;
        let responses: Vec<Response> =
            hellos.into_iter().filter_map(|hello| Some((hello.node?, hello.leader))).collect();
        let health = view.evaluate(&responses);
        tracing::debug!(node = view.own, ?view, ?responses, ?health, "no quorum answers");
        health
    }

    fn view(&self, metrics: &RaftMetrics<TypeConfig>, writes: &mut WriteTimer) -> QuorumView {
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            _ => Role::Other,
        };
        QuorumView {
            own: metrics.id,
            voters: metrics.membership_config.membership().voter_ids().collect(),
            role,
            silence: match role {
                Role::Leader => metrics.last_quorum_acked.map(|at| at.age()),
                _ => self.peer_service.time_since_leader(),
            },
            writing: writes.sample(&self.log.stats(), Instant::now()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(300);

    fn view(role: Role, silence: Option<u64>) -> QuorumView {
        let silence = silence.map(Duration::from_millis);
        QuorumView { own: 1, voters: vec![1, 2, 3], role, silence, writing: Duration::ZERO }
    }

    /// Returns the state that a node determines. Uses the responses only if it must.
    fn health(view: &QuorumView, responses: &[Response]) -> QuorumHealth {
        view.evaluate_locally(LEASE).unwrap_or_else(|| view.evaluate(responses))
    }

    #[test]
    fn consensus_counts_as_stalled_only_while_a_majority_is_reachable() {
        use QuorumHealth::{Stuck, Unknown, Works};
        use Role::{Candidate, Leader, Other};
        for (what, role, silence, responses, expected) in [
            ("a leader with a quorum", Leader, Some(299), vec![], Works),
            ("a follower with a leader", Other, Some(299), vec![], Works),
            ("an isolated leader", Leader, Some(300), vec![], Unknown),
            ("a leader that only a learner answers", Leader, Some(300), vec![(4, Some(1))], Unknown),
            ("a leader that a voter answers", Leader, Some(300), vec![(2, Some(1))], Stuck),
            ("a leader that was never answered", Leader, None, vec![(2, None), (3, None)], Stuck),
            ("a deposed leader", Leader, Some(300), vec![(2, Some(3))], Stuck),
            ("an isolated candidate", Candidate, None, vec![], Unknown),
            ("a candidate that is not elected", Candidate, Some(9_000), vec![(2, None)], Stuck),
            ("a candidate beside a leader", Candidate, Some(9_000), vec![(2, None), (3, Some(2))], Unknown),
            ("a follower without contact", Other, Some(9_000), vec![(2, None)], Unknown),
        ] {
            assert_eq!(health(&view(role, silence), &responses), expected, "{what}");
        }
    }

    #[test]
    fn learners_single_voters_and_nodes_that_wait_for_their_disk_are_never_stuck() {
        let silent = view(Role::Leader, None);
        let (learner, single) = (vec![2, 3], vec![1]);
        let all = [(2, Some(1)), (3, Some(1))];
        assert_eq!(health(&QuorumView { voters: learner, ..silent.clone() }, &all), QuorumHealth::Unknown);
        assert_eq!(health(&QuorumView { voters: single, ..silent.clone() }, &[]), QuorumHealth::Works);
        assert_eq!(health(&QuorumView { writing: LEASE, ..silent.clone() }, &all), QuorumHealth::Unknown);
        let half = QuorumView { voters: vec![1, 2, 3, 4], ..silent };
        assert_eq!(health(&half, &all[..1]), QuorumHealth::Unknown, "two of four are not a majority");
    }

    /// Returns the second at which a node stops, if it takes one of these samples each second.
    fn stops(samples: impl IntoIterator<Item = QuorumHealth>) -> Option<usize> {
        let (mut quorum, start) = (QuorumMonitor::new(Duration::from_secs(3)), Instant::now());
        let mut moments = (0..).map(|second| start + Duration::from_secs(second));
        samples
            .into_iter()
            .position(|health| moments.next().is_some_and(|now| quorum.sample(health, now).is_some()))
    }

    #[test]
    fn a_node_stops_after_a_continuous_standstill_and_later_if_consensus_never_worked() {
        use QuorumHealth::{Stuck, Unknown, Works};
        let still = || std::iter::repeat_n(Stuck, 100);
        assert_eq!(stops([Works].into_iter().chain(still())), Some(4));
        assert_eq!(stops(still()), Some(30), "the restart did not help");
        assert_eq!(stops([Unknown].into_iter().chain(still())), Some(31));
        let broken = [Works, Stuck, Stuck, Stuck, Unknown];
        assert_eq!(stops(broken.into_iter().chain(still())), Some(8), "it counts from zero again");
        let flickers = [Works, Stuck, Stuck].into_iter().cycle().take(100);
        assert_eq!(stops(flickers), None);
    }
}
