//! Shared code for calendars, queues and secrets. They have names, their writes need no plan, and schedules refer to
//! them.

use std::ops::Bound;
use std::sync::Arc;

use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::{Change, Rejection, Reply};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::LogIndex;

use super::Service;
use super::schedules::unexpected;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};
use crate::history::NamespaceFilter;

/// Maximum number of schedules that an `in_use` error names.
const MAX_NAMED: usize = 10;

/// The result of a write to a calendar, a queue or a secret.
#[derive(Debug, Clone)]
pub struct WrittenResource<T> {
    pub change: Change,
    /// The current resource. `None` if it was removed since the write.
    pub now: Option<T>,
    /// Its entity tag.
    pub updated_index: LogIndex,
}

impl Service {
    /// Changes a resource. Returns it as `show` finds it afterwards, with the log index of its last change.
    pub(super) async fn write_named<T>(
        self: &Arc<Self>,
        caller: &Caller,
        (kind, name): (&'static str, &str),
        body: Operation,
        show: impl FnOnce(&Machine) -> Option<(T, LogIndex)>,
    ) -> Result<WrittenResource<T>, WriteError> {
        let reply = self.propose_named(caller, (kind, name), body).await?;
        let (Reply::Calendar(change, written)
        | Reply::Queue(change, written)
        | Reply::Secret(change, written)
        | Reply::Setting(change, written, _)) = reply
        else {
            return Err(unexpected(&reply));
        };
        let (now, updated_index) = show(&self.cluster_handle().state()).unzip();
        Ok(WrittenResource { change, now, updated_index: updated_index.unwrap_or_default().max(written) })
    }

    /// Deletes a resource that is not in use. `names` returns true for definitions that refer to it.
    pub(super) async fn delete_named(
        self: &Arc<Self>,
        caller: &Caller,
        (kind, name): (&'static str, &str),
        body: Operation,
        visible: NamespaceFilter,
        names: impl Fn(&Definition) -> bool + Send + 'static,
    ) -> Result<(), WriteError> {
        match self.propose_named(caller, (kind, name), body).await {
            Ok(Reply::Deleted(_)) => Ok(()),
            Ok(other) => Err(unexpected(&other)),
            Err(failure) => Err(self.in_use(failure, visible, names).await),
        }
    }

    /// Proposes an operation that needs no plan.
    pub(super) async fn propose_named(
        self: &Arc<Self>,
        caller: &Caller,
        (kind, name): (&'static str, &str),
        body: Operation,
    ) -> Result<Reply, WriteError> {
        let plan: PlanWrite = Arc::new(move |_, _, _| PlanOutcome::Propose(Box::new(body.clone())));
        self.write_or(caller, plan, |why| refused_named(kind, name, why)).await
    }

    /// Adds the first schedules that use the resource to an `in_use` error.
    async fn in_use(
        self: &Arc<Self>,
        failure: WriteError,
        visible: NamespaceFilter,
        names: impl Fn(&Definition) -> bool + Send + 'static,
    ) -> WriteError {
        let problem = match failure {
            WriteError::Problem(problem) if problem.code == Code::InUse => *problem,
            other => return other,
        };
        let machine = self.cluster_handle().state();
        let users = self.run_blocking_for_write(move |_| {
            let users = referencing_schedules(&machine, names)
                .filter(|user| visible.includes(&user.name))
                .take(MAX_NAMED);
            Ok(users.map(|schedule| schedule.name.to_string()).collect::<Vec<_>>())
        });
        match users.await {
            Ok(users) if !users.is_empty() => {
                let detail = format!("{}; the first are {}", problem.detail, users.join(", "));
                Problem { detail, ..problem }.into()
            }
            _ => problem.into(),
        }
    }
}

/// Returns the schedules whose definition refers to a resource, ordered by name. Slow: scans all schedules.
pub(super) fn referencing_schedules<'a>(
    machine: &'a Machine,
    names: impl Fn(&Definition) -> bool + 'a,
) -> impl Iterator<Item = &'a Arc<Schedule>> {
    machine.by_name(Bound::<ScheduleName>::Unbounded).filter(move |schedule| names(&schedule.definition))
}

pub(super) fn refused_named(kind: &str, name: &str, rejection: Rejection) -> WriteError {
    let (code, detail) = match rejection {
        // `If-Match` fails if the resource does not exist (RFC 9110 §13.1.1).
        Rejection::NotFound => {
            (Code::VersionConflict, format!("the request has If-Match, but {kind} {name} does not exist"))
        }
        Rejection::AlreadyExists => (
            Code::AlreadyExists,
            format!("{kind} {name} already exists, and the request has If-None-Match: *"),
        ),
        Rejection::VersionConflict(index) => (
            Code::VersionConflict,
            format!("{kind} {name} was changed: its ETag is now \"{index}\"; read it and repeat the change"),
        ),
        Rejection::InUse(users) => (
            Code::InUse,
            format!(
                "{users} schedules{} use {kind} {name}; change them first",
                if kind == "secret" { " or recipients" } else { "" }
            ),
        ),
        other => return rejection_error(other),
    };
    Problem::new(code, detail).into()
}
