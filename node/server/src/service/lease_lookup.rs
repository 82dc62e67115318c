//! Finds the firing of a worker's lease, for requests about the lease or its output.

use std::sync::Arc;

use campanile_api::lease_id::LeaseId;
use campanile_api::problem::{Code, Problem};
use campanile_core::model::firing::Firing;
use campanile_core::model::reply::LeaseError;

use super::Consistency;
use super::replica::Replica;

/// Returns the run of a lease, or `None` if it has ended. Before it returns `None`, it checks again after a read
/// barrier, because this node may be behind.
pub(super) async fn leased(replica: &Replica, lease: LeaseId) -> Result<Option<Arc<Firing>>, Problem> {
    let runs = |firing: &Arc<Firing>| firing.lease().is_some_and(|held| held.attempt == lease.attempt);
    let mut firing = replica.cluster.state().firing(lease.firing).cloned();
    if !firing.as_ref().is_some_and(runs) {
        firing = replica.read(Consistency::Linearizable).await?.firing(lease.firing).cloned();
    }
    match firing.as_ref().map(|firing| &firing.definition.target) {
        // Nodes hold the leases of all other targets. A worker cannot settle them.
        Some(target) if target.queue().is_none() => Err(lease_lost(LeaseError::OtherAttempt)),
        _ => Ok(firing),
    }
}

pub(super) fn lease_lost(error: LeaseError) -> Problem {
    let why = match error {
        LeaseError::NotLive => "the firing has ended: it was cancelled or settled, or reached its deadline",
        LeaseError::OtherAttempt | LeaseError::NotYet(_) | LeaseError::Held | LeaseError::InQueue => {
            "the lease has expired and its attempt has ended; another attempt may have started"
        }
    };
    Problem::new(Code::LeaseLost, format!("{why}; this result does not count, and the work must stop"))
}
