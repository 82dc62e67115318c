//! This node's copy of the state, as requests read it and wait for it. All parts of the service share it.
//!
//! A quorum confirms each read, because a process that was suspended could believe that it is still the leader.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster::Node;
use campanile_api::problem::{Code, Problem};
use campanile_api::released_texts::STALE_READ_HINT;
use campanile_core::machine::Machine;
use campanile_core::primitives::time::Timestamp;
use campanile_raft::runtime::poll_interval;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{Consistency, RETRY_PAUSE, ServiceOptions};
use crate::clock::Now;
use crate::cluster::handle::{ClusterHandle, NotCommitted};

/// How often the quorum is checked while requests wait.
const QUORUM_POLL: Duration = Duration::from_millis(100);

/// The cluster as this node sees it, with the clock and the timeouts of requests.
pub struct Replica {
    pub(super) cluster: Arc<dyn ClusterHandle>,
    pub(super) clock: Now,
    pub(super) options: ServiceOptions,
    pub(super) stopping: CancellationToken,
    /// Held by the one waiting request that polls the quorum for all of them.
    pub(super) quorum_watch: Mutex<()>,
}

impl Replica {
    /// Returns the time of this node's wall clock.
    pub(super) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// Returns when a write that starts now times out.
    pub(super) fn write_deadline(&self) -> Instant {
        Instant::now() + self.write_timeout()
    }

    /// Returns the time that a write may take. It grows while the disks are slow.
    pub(super) fn write_timeout(&self) -> Duration {
        self.options.write_timeout + self.cluster.allowance()
    }

    /// Returns when a read that starts now times out.
    pub(super) fn read_deadline(&self) -> Instant {
        Instant::now() + self.options.read_timeout + self.cluster.allowance()
    }

    /// Returns the state for a read.
    ///
    /// Fails with `no_quorum` if a linearizable state is not available within the read timeout.
    pub async fn read(&self, consistency: Consistency) -> Result<Arc<Machine>, Problem> {
        if consistency == Consistency::Linearizable {
            self.wait_linearizable().await?;
        }
        Ok(self.cluster.state())
    }

    /// Returns the first state of this node for which `is_reached` is true, or `None` at the deadline.
    pub(super) async fn wait_for_state(
        &self,
        deadline: Instant,
        is_reached: impl Fn(&Machine) -> bool,
    ) -> Option<Arc<Machine>> {
        loop {
            let machine = self.cluster.state();
            if is_reached(&machine) {
                return Some(machine);
            }
            timeout_at(deadline, self.cluster.wait_applied(machine.applied())).await.ok()?;
        }
    }

    /// Waits for `wait`, at most until `until`. Returns `None` if the time is up.
    ///
    /// Fails with `not_ready` if this node stops. The worker should then ask another node.
    pub(super) async fn wait_until<T>(
        &self,
        until: Instant,
        wait: impl Future<Output = T>,
    ) -> Result<Option<T>, Problem> {
        tokio::select! {
            biased;
            () = self.stopping.cancelled() => Err(stopping()),
            result = timeout_at(until, wait) => Ok(result.ok()),
        }
    }

    /// Runs a request, and drops it if this node loses its quorum meanwhile, because the other nodes may still have one.
    ///
    /// A request that arrives after the loss is not dropped. Its client has probably tried the others, and is served
    /// soonest by waiting here.
    pub(crate) async fn unless_quorum_lost<T>(
        &self,
        request: impl Future<Output = T>,
    ) -> Result<T, QuorumLost> {
        let lost = async {
            while self.cluster.has_lost_quorum() {
                sleep(poll_interval(QUORUM_POLL)).await;
            }
            // Most requests end before this.
            sleep(QUORUM_POLL).await;
            let _watching = self.quorum_watch.lock().await;
            while !self.cluster.has_lost_quorum() {
                sleep(poll_interval(QUORUM_POLL)).await;
            }
        };
        tokio::select! {
            biased;
            result = request => Ok(result),
            () = lost => Err(QuorumLost),
        }
    }

    /// Returns the `no_quorum` problem with the missing nodes. Probes each node now.
    pub async fn no_quorum(&self, why: &str) -> Problem {
        let nodes = self.cluster.probed_status().await.nodes;
        let named = |node: &Node| format!("node {} ({})", node.id, node.peer_address);
        let missing: Vec<String> =
            nodes.iter().filter(|node| node.reachable == Some(false)).map(named).collect();
        let named = match missing.as_slice() {
            [] => "all nodes are reachable, so a leader should be elected soon".to_owned(),
            missing => format!("missing: {}", missing.join(", ")),
        };
        let detail = format!("{why}; {named}; try again when a majority is available{STALE_READ_HINT}");
        Problem { missing_nodes: missing, ..Problem::new(Code::NoQuorum, detail) }
    }

    /// Converts a failed command for leases or timers into a problem for its sender.
    pub(super) async fn submit_error(&self, error: NotCommitted) -> Problem {
        match error {
            NotCommitted::Unknown(why) => Problem::new(
                Code::UnknownOutcome,
                format!(
                    "{why}; the request may have been processed: repeat it with the same Idempotency-Key"
                ),
            ),
            NotCommitted::Busy => Problem::new(
                Code::RateLimited,
                "this node has too many requests in progress; try again in a moment",
            ),
            NotCommitted::Stopped(why) => Problem::new(Code::NotReady, format!("{why}; use another node")),
            NotCommitted::Closed(why) => Problem::new(Code::NotReady, why),
            NotCommitted::NeedsUpgrade(upgrade) => Problem::new(Code::UpgradeRequired, upgrade.to_string()),
            NotCommitted::NotSent(_) | NotCommitted::TooLarge { .. } => {
                self.no_quorum(&error.to_string()).await
            }
        }
    }

    /// Fails if this node lacks a key for secrets, and another node can serve the request.
    pub(super) fn refuse_without_key(&self) -> Result<(), Problem> {
        match self.cluster.fitness().unfit_for_secrets() {
            Some(unfit) => Err(Problem::new(
                Code::NotReady,
                format!("use another node; this one is not ready: {}", unfit.detail),
            )),
            None => Ok(()),
        }
    }

    /// Retries the read barrier until it succeeds or the read timeout ends, so that an election does not fail the read.
    async fn wait_linearizable(&self) -> Result<(), Problem> {
        let deadline = self.read_deadline();
        loop {
            let why = match timeout_at(deadline, self.cluster.read_barrier()).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(NotCommitted::Stopped(why))) => {
                    return Err(Problem::new(Code::NotReady, format!("stopping: {why}")));
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no majority answered in time".to_owned(),
            };
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(self.no_quorum(&why).await);
            }
            self.cluster.wait_leader_change(left.min(RETRY_PAUSE)).await;
        }
    }
}

/// This node has lost its quorum during a request.
pub(crate) struct QuorumLost;

impl QuorumLost {
    /// Returns the problem for a request that has changed nothing.
    pub(crate) fn no_quorum(self) -> Problem {
        Problem::new(Code::NoQuorum, "this node has lost its quorum; use another node")
    }

    /// Returns the problem for a request that may have been committed.
    pub(crate) fn unknown_outcome(self) -> Problem {
        Problem::new(
            Code::UnknownOutcome,
            "this node has lost its quorum; repeat the request on another node with the same Idempotency-Key",
        )
    }
}

/// Returns the error for a request that would have to wait on a node that is shutting down.
pub(super) fn stopping() -> Problem {
    Problem::new(Code::NotReady, "this node is stopping; use another node")
}
