//! Specs and parts of commands that many tests need.

use campanile_core::machine::command::{LeaderEpoch, LeaseFromQueue, Operation, Precondition, RequestMeta};
use campanile_core::model::definition::ScheduleName;
use campanile_core::plan::WriteTarget;
use campanile_core::primitives::id::{NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::{CronSpec, Spec};

pub fn cron(text: &str, time_zone: &str) -> Spec {
    Spec::Cron(Box::new(CronSpec::new(text, time_zone)))
}

pub fn every(seconds: u64) -> Spec {
    Spec::Every { every: Span::from_secs(seconds), anchor: Timestamp::EPOCH }
}

/// Returns a request of the user `ann`, without an idempotency key.
pub fn request() -> RequestMeta {
    RequestMeta { origin: None, by: "ann".into(), key: None }
}

/// Returns the target of a write to this schedule, without a precondition.
pub fn write_target(name: &str) -> WriteTarget {
    WriteTarget {
        name: ScheduleName::parse(name).unwrap(),
        condition: Precondition::None,
        request: request(),
    }
}

/// Returns the request for leases of a worker without labels, handlers or a session.
pub fn lease_request(
    queue: &str,
    worker: &str,
    most: u32,
    ttl: Span,
    request: RequestMeta,
) -> LeaseFromQueue {
    LeaseFromQueue {
        queue: queue.into(),
        worker: worker.into(),
        labels: Default::default(),
        most,
        ttl,
        request,
        handlers: Default::default(),
        namespaces: Default::default(),
        owners: Default::default(),
        is_alone: Default::default(),
        exempt: Default::default(),
        session: Default::default(),
        is_final: Default::default(),
    }
}

/// Returns the operation with which a leader begins its epoch.
pub fn leader_epoch(node: NodeId, term: Term) -> Operation {
    Operation::LeaderEpoch(LeaderEpoch { node, incarnation: 1, term, ledger: None, leaderless_since: None })
}
