//! Verifies the ledger of this node in the background. One verification runs at a time. It ends if the caller drops it.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_api::verify::{VerifyFailure, VerifyReport};
use campanile_archive::verify::{LedgerSource, Progress, VerifyAborted, VerifyRequest, VerifyResult, verify};
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Timestamp;
use campanile_raft::consistency::ConsistencyReport;
use campanile_raft::runtime;
use campanile_raft::runtime::watch;
use tokio::sync::Semaphore;
use tokio_util::sync::DropGuard;

use super::cluster::problems::ledger_mismatches;
use super::{RETRY_PAUSE, Service};

/// Default time to wait for decisions that are due. A leader makes them within milliseconds.
pub const DEFAULT_WAIT: Duration = Duration::from_secs(1);

/// Permit for the only verification. Each one reads the whole ledger, so two at once would only be slower.
#[derive(Debug, Clone)]
pub(super) struct VerifyPermit(Arc<Semaphore>);

impl Default for VerifyPermit {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// A running verification. Dropping it stops the work.
#[derive(Debug)]
pub struct Verification {
    node: NodeId,
    replicas: ConsistencyReport,
    is_up_to_date: bool,
    progress: watch::Receiver<Progress>,
    pass: runtime::Blocking<Result<VerifyResult, VerifyAborted>>,
    _stop: DropGuard,
}

impl Service {
    /// Starts to verify the ledger of this node. The range ends now, or with the scope if that is earlier. First waits,
    /// at most for `wait`, until all scheduled times up to there are decided, and compares the ledger with the others.
    ///
    /// Fails with `rate_limited` if another verification is running.
    pub async fn verify(&self, mut request: VerifyRequest, wait: Duration) -> Result<Verification, Problem> {
        // Wait before taking the permit, so that other verifications can run meanwhile.
        let (until, is_up_to_date) = self.wait_for_decisions(request.scope.until, wait).await;
        request.scope.until = Some(until);
        let replicas = self.cluster.compare_replicas().await;
        let Ok(permit) = self.verify_permit.0.clone().try_acquire_owned() else {
            let why = "this node is already verifying its ledger; try again when that has ended";
            return Err(Problem::new(Code::RateLimited, why));
        };
        let ledger = self.history.ledger().clone();
        let stop = self.replica.stopping.child_token();
        let (progress_sender, progress) = watch::channel(Progress::default());
        let stopped = stop.clone();
        let pass = runtime::blocking(move || {
            // Held until the thread ends, even if the request was dropped.
            let _permit = permit;
            verify(LedgerSource::now(&ledger), request, |progress| {
                progress_sender.send_replace(progress);
                !stopped.is_cancelled()
            })
        });
        let node = self.cluster.node();
        Ok(Verification { node, replicas, is_up_to_date, progress, pass, _stop: stop.drop_guard() })
    }

    /// Waits until this node has every decision up to `until`, at most for `wait`. The default and the latest `until`
    /// is now.
    ///
    /// Returns the end of the range that can be verified. The second value is true if a leader confirmed that this node
    /// has every committed row. Without that confirmation the end is the time of the last applied entry, because other
    /// nodes may have later rows.
    async fn wait_for_decisions(&self, until: Option<Timestamp>, wait: Duration) -> (Timestamp, bool) {
        // Correct for the clock skew: a fast clock would report future times as missing.
        let offset = self.cluster.status().clock_skew.offset_millis;
        let now = Timestamp::from_millis(self.now().as_millis().saturating_sub(offset));
        let end = until.unwrap_or(Timestamp::NEVER).min(now.max(self.cluster.state().clock()));
        let mut is_up_to_date = false;
        let decided = async {
            while self.cluster.read_barrier().await.is_err() {
                self.cluster.wait_leader_change(RETRY_PAUSE).await;
            }
            is_up_to_date = true;
            loop {
                let view = self.cluster.state();
                if view.due().schedules().next().is_none_or(|(at, _)| at > end) {
                    return;
                }
                self.cluster.wait_applied(view.applied()).await;
            }
        };
        tokio::select! {
            biased;
            () = self.replica.stopping.cancelled() => {}
            _ = tokio::time::timeout(wait, decided) => {}
        }
        (if is_up_to_date { end } else { end.min(self.cluster.state().clock()) }, is_up_to_date)
    }
}

/// Events of a verification.
#[derive(Debug)]
pub enum VerifyEvent {
    Progress(Progress),
    Verdict(Box<VerifyReport>),
    Problem(Box<Problem>),
}

impl Verification {
    /// Waits for the next event: progress, or the result, which is the last event. Cancel safe.
    pub async fn next(&mut self) -> VerifyEvent {
        tokio::select! {
            biased;
            Ok(()) = self.progress.changed() => VerifyEvent::Progress(*self.progress.borrow_and_update()),
            found = &mut self.pass => match self.report(found) {
                Ok(verdict) => VerifyEvent::Verdict(Box::new(verdict)),
                Err(problem) => VerifyEvent::Problem(Box::new(problem)),
            },
        }
    }

    /// Waits for the result.
    ///
    /// Fails with `not_ready` if the node stops, and with `internal` if the work panicked.
    pub async fn verdict(mut self) -> Result<VerifyReport, Problem> {
        let found = (&mut self.pass).await;
        self.report(found)
    }

    fn report(
        &self,
        found: Result<Result<VerifyResult, VerifyAborted>, tokio::task::JoinError>,
    ) -> Result<VerifyReport, Problem> {
        match found {
            Ok(Ok(found)) => {
                let own = found.report();
                let mismatches = ledger_mismatches(self.node, &self.replicas).map(|problem| VerifyFailure {
                    fault: "chain".into(),
                    position: None,
                    schedule: None,
                    uid: None,
                    scheduled_at: None,
                    detail: problem.detail,
                });
                Ok(VerifyReport {
                    clean: own.clean && self.replicas.ledger_mismatches.is_empty(),
                    node: Some(self.node.0),
                    up_to_date: Some(self.is_up_to_date),
                    matching_nodes: Some(self.replicas.equal_ledgers.iter().map(|node| node.0).collect()),
                    violations: mismatches.chain(own.violations).collect(),
                    ..own
                })
            }
            Ok(Err(VerifyAborted)) => Err(Problem::new(Code::NotReady, "the node is stopping")),
            Err(_) => Err(Problem::new(
                Code::Internal,
                "internal error: the verification panicked; see the log of this node",
            )),
        }
    }
}
