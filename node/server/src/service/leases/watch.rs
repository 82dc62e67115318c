//! Tells a worker at once that its work must stop. It only reads the state of this node.

use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::reply::LeaseError;
use campanile_core::time::Span;
use tokio::time::{Instant, sleep};

use super::super::lease_lookup::{lease_lost, leased};
use super::Leases;
use super::view::shown_deadline;
use campanile_api::lease::HeartbeatResponse;
use campanile_api::lease_id::LeaseId;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;

/// The time between two checks. Unlike a check after each log entry, its cost does not grow with the load.
const INTERVAL: Duration = Duration::from_millis(200);

impl Leases {
    /// Returns the state of a lease after `wait`, or as soon as its work must stop.
    ///
    /// Fails with `lease_lost` if the work cannot continue, or `not_ready` if this node stops.
    pub async fn watch_lease(&self, lease: LeaseId, wait: Span) -> Result<HeartbeatResponse, Problem> {
        let until = Instant::now() + Duration::from_millis(wait.as_millis());
        loop {
            let state = match state_of(&self.replica.cluster.state(), lease) {
                Some(state) => state,
                None => self.confirmed_state(lease).await?,
            };
            if state.stop || self.replica.wait_until(until, sleep(INTERVAL)).await?.is_none() {
                return Ok(state);
            }
        }
    }

    /// Reads a lease again after a barrier, because this node may be behind.
    async fn confirmed_state(&self, lease: LeaseId) -> Result<HeartbeatResponse, Problem> {
        let firing = leased(&self.replica, lease).await?;
        match state_of(&self.replica.cluster.state(), lease) {
            Some(state) => Ok(state),
            None if firing.is_some() => Err(lease_lost(LeaseError::OtherAttempt)),
            None => Err(self.over(lease).await?),
        }
    }
}

/// Returns the state of a worker's lease, or `None` if its work cannot continue.
fn state_of(machine: &Machine, lease: LeaseId) -> Option<HeartbeatResponse> {
    let firing = machine.firing(lease.firing).filter(|firing| firing.definition.target.queue().is_some());
    let held = firing
        .and_then(|firing| Some((firing, firing.lease().filter(|held| held.attempt == lease.attempt)?)));
    let (until, deadline, stop) = match held {
        Some((firing, held)) => (held.until, firing.deadline(), firing.cancel_requested_at.is_some()),
        None => (machine.clock(), machine.continues_until(lease.firing, lease.attempt)?, false),
    };
    Some(HeartbeatResponse { until: Rfc3339(until), deadline: shown_deadline(deadline), stop })
}
