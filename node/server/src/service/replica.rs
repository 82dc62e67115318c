//! This node's copy of the state, as requests read it and wait for it. All parts of the service share it.

use std::sync::Arc;

use campanile_api::cluster::Node;
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{Consistency, RETRY_PAUSE, ServiceOptions};
use crate::clock::Now;
use crate::cluster::handle::{ClusterHandle, NotCommitted};

/// The cluster as this node sees it, with the clock and the timeouts of requests.
pub struct Replica {
    pub(super) cluster: Arc<dyn ClusterHandle>,
    pub(super) clock: Now,
    pub(super) options: ServiceOptions,
    pub(super) stopping: CancellationToken,
}

impl Replica {
    /// Returns the time of this node's wall clock.
    pub(super) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// Returns when a write that starts now times out.
    pub(super) fn write_deadline(&self) -> Instant {
        Instant::now() + self.options.write_timeout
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
        let detail =
            format!("{why}; {named}; try again when a majority is available, or read with consistency=stale");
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
        let deadline = Instant::now() + self.options.read_timeout;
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

/// Returns the error for a request that would have to wait on a node that is shutting down.
pub(super) fn stopping() -> Problem {
    Problem::new(Code::NotReady, "this node is stopping; use another node")
}
