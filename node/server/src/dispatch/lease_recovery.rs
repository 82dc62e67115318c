//! Recovers leases whose reply was lost.
//!
//! The node waits until the applied state shows whether it holds the lease, and sends the request only if it does. The
//! request is never sent twice, for two reasons. A node keeps the [`InFlightGuard`] of a run until it has applied the
//! end of the attempt. And after a restart it starts nothing before it has caught up. So a lease of this node without a
//! running attempt was never used.
//!
//! [`InFlightGuard`]: super::limiter::InFlightGuard

use std::time::Duration;
use tokio::time::Instant;

use campanile_core::model::attempt::{Holder, Lease};
use campanile_core::model::firing::{FiringId, Phase};
use campanile_core::primitives::id::AttemptNumber;

use super::attempt::Attempt;
use super::limiter::ReadyFiring;
use super::{DispatchContext, next_attempt};

/// Maximum time to wait. Longer than a leader tries to commit a command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Finds out whether this node has the lease, and sends the request if it does. The lease was requested at
/// `requested_at` or earlier.
pub(super) async fn recover_lease(ready: ReadyFiring, requested_at: Instant, context: DispatchContext) {
    let lease = tokio::select! {
        biased;
        lease = wait_for_lease(&ready, &context) => lease,
        () = time_out(&context) => None,
    };
    if let Some(lease) = lease {
        tracing::debug!(firing = %ready.firing.id, attempt = lease.attempt.0, "recovered a lease whose reply was lost");
        let requested_at = requested_at.min(started_at(&lease, &context));
        Attempt { ready, lease, requested_at }.run(context).await;
    }
}

/// Waits for the timeout, which grows if the disks turn out to be slow meanwhile.
async fn time_out(context: &DispatchContext) {
    let started = Instant::now();
    while let Some(left) = (TIMEOUT + context.cluster.allowance()).checked_sub(started.elapsed())
        && !left.is_zero()
    {
        tokio::time::sleep(left).await;
    }
}

/// Waits until the state shows whether this node has the lease. Returns it if so.
async fn wait_for_lease(ready: &ReadyFiring, context: &DispatchContext) -> Option<Lease> {
    let (attempt, holder) = (next_attempt(&ready.firing), Holder::Node(context.cluster.node()));
    loop {
        let view = context.cluster.state();
        let firing = view.firing(ready.firing.id)?;
        if firing.attempt >= attempt {
            let lease = firing.lease()?;
            return (lease.attempt == attempt && lease.holder == holder).then(|| lease.clone());
        }
        context.cluster.wait_applied(view.applied()).await;
    }
}

/// Returns the start of the lease on the monotonic clock. The lease may come from an earlier request than the last one.
/// Also uses the log's time, because this node's clock may be behind.
fn started_at(lease: &Lease, context: &DispatchContext) -> Instant {
    let age = context.clock.now().max(context.cluster.state().clock()).since(lease.started_at);
    let now = Instant::now();
    // After a reboot, the monotonic clock may be younger than this. Then the lease is too.
    now.checked_sub(Duration::from_millis(age.as_millis())).unwrap_or(now)
}

/// Waits until this node has applied the end of an attempt. Before that, the state could show the attempt as not
/// started, or its lease as unused.
pub(super) async fn wait_attempt_ended(firing: FiringId, attempt: AttemptNumber, context: &DispatchContext) {
    loop {
        let view = context.cluster.state();
        let runs_or_will = view.firing(firing).is_some_and(|firing| match &firing.phase {
            // After the timeout of a gateway, the attempt goes on without this node.
            Phase::Running(lease) => lease.attempt <= attempt && !firing.awaits_timeout(),
            Phase::Ready | Phase::Waiting { .. } | Phase::Blocked => firing.attempt < attempt,
        });
        if !runs_or_will {
            return;
        }
        context.cluster.wait_applied(view.applied()).await;
    }
}
