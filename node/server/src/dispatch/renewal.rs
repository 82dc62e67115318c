//! Keeps the lease of a request that takes longer than one lease, as a worker does with heartbeats.

use std::time::Duration;

use campanile_core::machine::command::ExtendLease;
use campanile_core::model::attempt::{Lease, UNRENEWED_TIMEOUT};
use campanile_core::model::firing::Firing;
use campanile_core::primitives::format::Since;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{BEGIN_TIMEOUT, DispatchContext, REPORT_RESERVE, lease_duration};

/// Time between two renewals. A lease outlasts three.
const INTERVAL: Duration = Duration::from_secs(10);
/// Time until a failed renewal is tried again.
const SECOND: Duration = Duration::from_secs(1);

/// Returns true if the request can take longer than its first lease.
pub(super) fn is_needed(firing: &Firing, lease: &Lease) -> bool {
    let is_long = firing.definition.target.host().is_some_and(|(_, timeout)| timeout > UNRENEWED_TIMEOUT);
    is_long && lease.until < firing.deadline()
}

/// Renews the lease, and moves `ends_at` with it. Returns when the request must stop: its attempt has ended, or another one
/// could start and must not run beside it.
pub(super) async fn renew(firing: &Firing, lease: &Lease, ends_at: &mut Instant, context: &DispatchContext) {
    let mut next = Instant::now() + INTERVAL;
    loop {
        let renewal = async {
            sleep_until(next).await;
            let (sent, allowance) = (Instant::now(), context.cluster.allowance());
            let ttl = lease_duration(firing, allowance);
            let item = ExtendLease {
                firing: firing.id,
                attempt: lease.attempt,
                ttl,
                checkpoint: Since(None),
                sequence: Since(0),
                is_starting: Since(false),
            };
            (sent, ttl, context.lease_commands.extend(item, sent + BEGIN_TIMEOUT + allowance).await)
        };
        let result = match firing.may_outlive_lease() {
            true => Ok(renewal.await),
            false => timeout_at(*ends_at - REPORT_RESERVE, renewal).await,
        };
        match result {
            Ok((sent, ttl, Ok(Ok(_)))) => (*ends_at, next) = (sent + Duration::from(ttl), sent + INTERVAL),
            Ok((_, _, Err(_))) => next = Instant::now() + SECOND,
            Ok((_, _, Ok(Err(_)))) | Err(_) => return,
        }
    }
}
