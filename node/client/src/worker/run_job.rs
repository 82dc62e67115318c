//! Runs the handler for one lease.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::Outcome;
use super::attempts::Entry;
use super::batch::{Ended, Reporter};
use super::holder::Holder;
use super::report::JobResult;
use campanile_api::lease::LeasedFiring;

/// Minimum time for a report while the worker shuts down, even past the end of the lease.
const LAST_REPORT: Duration = Duration::from_secs(10);

/// How long a handler can go on after its cancellation before later runs of its job go to other workers.
const HUNG_AFTER: Duration = Duration::from_secs(30);

/// Says whether the worker shuts down, and why.
#[derive(Debug, Clone)]
pub(crate) struct Shutdown {
    /// The program has stopped the worker.
    pub(crate) requested: CancellationToken,
    /// The program has stopped the worker, or the cluster has refused it.
    pub(crate) ending: CancellationToken,
}

/// Runs `handling` while renewing the lease, then reports the outcome.
pub(super) async fn run(
    holder: Holder,
    entry: Entry,
    handling: impl Future<Output = Outcome> + Send + 'static,
    reporter: Reporter,
    shutdown: Shutdown,
) -> Ended {
    tokio::select! {
        biased;
        result = Box::pin(attempt(&holder, &entry, handling, &reporter, &shutdown)) => result,
        never = holder.track_overdue(|is_overdue| entry.set_overdue(is_overdue)) => match never {},
        never = Box::pin(track_hang(&holder, &entry)), if holder.job().leased().exclusive => match never {},
    }
}

async fn track_hang(holder: &Holder, entry: &Entry) -> Infallible {
    holder.job().cancelled().await;
    sleep(HUNG_AFTER).await;
    entry.set_hung();
    std::future::pending().await
}

async fn attempt(
    holder: &Holder,
    entry: &Entry,
    handling: impl Future<Output = Outcome> + Send + 'static,
    reporter: &Reporter,
    shutdown: &Shutdown,
) -> Ended {
    let earlier = tokio::select! {
        biased;
        earlier = holder.after_earlier(entry) => earlier,
        () = shutdown.gives_up(holder) => Some(JobResult::Lost),
    };
    if let Some(result) = earlier {
        return result.into();
    }
    let is_started = tokio::select! {
        biased;
        is_started = holder.start() => is_started,
        () = shutdown.gives_up(holder) => false,
    };
    if !is_started {
        return JobResult::Lost.into();
    }
    // Use a separate task, so that a handler that blocks or panics does not stop the heartbeats.
    let outcome = holder.hold(AbortOnDropHandle::new(tokio::spawn(holder.job().scope(handling)))).await;
    let outcome = outcome.unwrap_or_else(|_| Outcome::failed("the handler panicked"));
    let outcome = holder.conclude(outcome, holder.job().known_stop());
    entry.set_outcome(&outcome);
    let gives_up = async {
        shutdown.gives_up(holder).await;
        // After a requested shutdown, a success is reported however long that takes. It is dropped only if the cluster
        // has refused the worker.
        if outcome.is_success() && shutdown.requested.is_cancelled() {
            std::future::pending::<()>().await;
        }
    };
    let ended = tokio::select! {
        biased;
        ended = reporter.report(holder, &outcome) => ended,
        () = gives_up => {
            let (LeasedFiring { firing, schedule, attempt, .. }, report) = (holder.job().leased(), outcome.request());
            tracing::warn!(firing, schedule, attempt, outcome = ?report.outcome, error = report.error, "outcome dropped");
            JobResult::Lost.into()
        }
    };
    if ended.result == JobResult::Settled {
        entry.set_accepted();
    }
    ended
}

impl Shutdown {
    /// Waits until the worker shuts down and has waited long enough for the cluster.
    async fn gives_up(&self, holder: &Holder) {
        self.ending.cancelled().await;
        tokio::join!(sleep(LAST_REPORT), holder.lease_end());
    }
}
