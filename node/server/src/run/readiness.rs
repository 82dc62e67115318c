//! Determines whether this node is ready, and why not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_raft::{ClusterStatus, Consensus, REMOVED};

use crate::http::ReadyFor;
use crate::service::Service;

/// Set when the node begins to stop.
#[derive(Debug, Clone, Default)]
pub(super) struct ShutdownFlag(Arc<AtomicBool>);

impl ShutdownFlag {
    pub(super) fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns every reason why the node is not ready for a purpose. Empty if it is.
pub(super) fn reasons(
    consensus: &Consensus,
    service: &Service,
    stopping: &ShutdownFlag,
    purpose: ReadyFor,
) -> Vec<String> {
    if consensus.is_removed() {
        return vec![REMOVED.to_owned()];
    }
    let status = consensus.status();
    let mut reasons = Vec::new();
    if stopping.has_begun() {
        reasons.push("the node is stopping".to_owned());
    }
    if let Some(why) = consensus.fatal().borrow().as_ref() {
        reasons.push(format!("the node must stop: {why}"));
    }
    if status.leader_with_quorum.is_none() {
        reasons.push(no_quorum(&status));
    }
    if status.watchdogs.disk_hangs_now {
        reasons.push("the disk hangs: a write to the log has not completed".to_owned());
    }
    let fitness = service.cluster_handle().fitness();
    let unfit = match purpose {
        ReadyFor::Everything => fitness.own.unfit(),
        ReadyFor::Clients => fitness.unfit_for_clients(),
    };
    reasons.extend(unfit.map(|unfit| format!("this node is not fit: {}", unfit.detail)));
    if purpose == ReadyFor::Everything {
        reasons.extend(
            service.cluster_handle().overdue_ticks().into_iter().chain(service.disk_guard().reason()),
        );
    }
    reasons
}

/// Returns why there is no leader with a majority.
fn no_quorum(status: &ClusterStatus) -> String {
    let leads = status.leader == Some(status.node);
    match (leads, if leads { status.quorum_age } else { status.leader_age }) {
        _ if status.leader.is_none() => "no leader is known".into(),
        (true, Some(age)) => format!("no majority has answered this leader for {} ms", age.as_millis()),
        (true, None) => "no majority has answered this leader yet".into(),
        (false, Some(age)) => {
            format!("this node has received nothing from a leader for {} ms", age.as_millis())
        }
        (false, None) => "this node has received nothing from a leader since it started".into(),
    }
}
