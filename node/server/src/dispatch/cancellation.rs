//! Cancels running webhook requests when their run no longer needs them.
//!
//! - [`StopKind::Cancel`]: a newer run replaces this one (`overlap: replace`). The attempt is reported as cancelled, so
//!   that the newer run can start.
//! - [`StopKind::Obsolete`]: the run or the lease has already ended. Nothing is reported, because a report would be
//!   rejected.
//!
//! Each check compares all running attempts with the state machine, so a missed check does no harm.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::firing::{Firing, Phase};
use campanile_core::primitives::id::AttemptNumber;
use campanile_raft::runtime::watch;
use tokio_util::sync::CancellationToken;

use super::limiter::DispatchLimiter;
use crate::cluster::handle::ClusterHandle;

/// Minimum time between two checks. A check visits all running attempts, and a busy log applies thousands of entries a
/// second.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Why an attempt must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopKind {
    /// Stop, and report the attempt as cancelled.
    Cancel,
    /// Stop without a report.
    Obsolete,
}

/// The stop signal of one attempt.
#[derive(Debug)]
pub(super) struct StopSignal {
    attempt: AttemptNumber,
    kind: watch::Sender<Option<StopKind>>,
}

impl StopSignal {
    /// Creates the signal for an attempt that is about to start.
    pub(super) fn new(attempt: AttemptNumber) -> Self {
        Self { attempt, kind: watch::Sender::new(None) }
    }

    /// Sends the signal. A later signal replaces an earlier one, because a cancelled run can end a moment later.
    fn send(&self, kind: StopKind) {
        self.kind.send_if_modified(|current| current.replace(kind) != Some(kind));
    }

    /// Waits for the signal. Also returns it if it was sent before this call.
    pub(super) async fn received(&self) -> StopKind {
        let mut receiver = self.kind.subscribe();
        loop {
            if let Some(kind) = *receiver.borrow_and_update() {
                return kind;
            }
            if receiver.changed().await.is_err() {
                // Not reachable: `self` owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Watches the attempts of one node.
pub(super) struct CancellationWatcher {
    cluster: Arc<dyn ClusterHandle>,
    limiter: Arc<DispatchLimiter>,
}

impl CancellationWatcher {
    pub(super) fn new(cluster: Arc<dyn ClusterHandle>, limiter: Arc<DispatchLimiter>) -> Self {
        Self { cluster, limiter }
    }

    /// Runs until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = self.listen() => {}
        }
    }

    async fn listen(&self) {
        loop {
            // Read the attempts first. A state that is older than an attempt may not contain its run.
            let signals = self.limiter.stop_signals();
            let view = self.cluster.state();
            for (firing, signal) in signals {
                if let Some(kind) = stop_kind(signal.attempt, view.firing(firing).map(|firing| &**firing)) {
                    signal.send(kind);
                }
            }
            let applied = view.applied();
            // Drop the state before the wait, because it is freed faster while it is still in the CPU cache.
            drop(view);
            self.cluster.wait_applied(applied).await;
            tokio::time::sleep(MIN_POLL_INTERVAL).await;
        }
    }
}

/// Returns the signal for an attempt, from the state of its run.
fn stop_kind(attempt: AttemptNumber, firing: Option<&Firing>) -> Option<StopKind> {
    let Some(firing) = firing else { return Some(StopKind::Obsolete) };
    match &firing.phase {
        Phase::Running(lease) if lease.attempt == attempt => {
            firing.cancel_requested_at.map(|_| StopKind::Cancel)
        }
        // The attempt has not started: its lease is being requested.
        _ if firing.attempt < attempt => None,
        _ => Some(StopKind::Obsolete),
    }
}
