//! Renames the tasks of an application before an apply request stores its set of schedules, so that they keep their timers.
//!
//! Each rename is a log entry of its own. Afterwards both names work, because replicas of the application with the old
//! code can still be running.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_core::command::{Command, Operation, RenameTask, RequestMeta};
use campanile_core::definition::ScheduleName;
use campanile_core::format::{Gate, Needs, NeedsUpgrade};
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::reply::{Rejection, Reply};
use campanile_core::task::{APPLICATION, is_task};
use campanile_core::time::Timestamp;

use super::prune::referenced_schedules;
use crate::service::Service;
use crate::service::lint::warning;
use crate::service::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};

/// The renames that a set needs.
pub(super) struct Renames {
    /// The old and the new name of each task.
    pub(super) names: Vec<(ScheduleName, ScheduleName)>,
    /// The state after them.
    pub(super) machine: Arc<Machine>,
    pub(super) warnings: Vec<Warning>,
}

/// Finds the tasks of a set that are stored under another name: one that the request lists in `formerly`, or the newer name
/// if the application was rolled back to code from before a rename. It can read all schedules, so it is slow.
pub(super) fn plan(before: &Arc<Machine>, params: &ApplyParams, now: Timestamp) -> Result<Renames, Problem> {
    let mut renames = Renames { names: Vec::new(), machine: before.clone(), warnings: Vec::new() };
    let wanted: BTreeSet<&ScheduleName> = params.schedules.iter().map(|(name, _)| name).collect();
    for (to, definition) in params.schedules.iter().filter(|(name, definition)| is_task(name, definition)) {
        let machine = &renames.machine;
        if machine.named(to).is_some() || params.only.is_some() && machine.named_now_or_before(to).is_some() {
            continue;
        }
        let former = params.formerly.iter().filter(|(_, new)| *new == to).map(|(old, _)| old);
        let mut stored =
            std::iter::once(to).chain(former).filter_map(|name| machine.named_now_or_before(name));
        let owner = definition.about.labels.get(APPLICATION);
        let task = stored.find(|task| {
            task.is_task()
                && !wanted.contains(&task.name)
                && task.definition.about.labels.get(APPLICATION) == owner
        });
        if let Some(from) = task.map(|task| task.name.clone()) {
            check_unreferenced(machine, &wanted, &from)?;
            renames.machine = Arc::new(renamed(machine, &from, to, now)?);
            renames.names.push((from, to.clone()));
        }
    }
    for (old, new) in params.formerly.iter().filter(|(old, _)| renames.machine.named(old).is_some()) {
        let message = format!(
            "{old} is not renamed, and keeps its timers: it is no task of this application, or {new} exists"
        );
        renames.warnings.push(warning("not_renamed", "", message));
    }
    Ok(renames)
}

/// Refuses the rename of a task that a schedule outside of the set would no longer find.
fn check_unreferenced(
    machine: &Machine,
    set: &BTreeSet<&ScheduleName>,
    task: &ScheduleName,
) -> Result<(), Problem> {
    let mut others = machine.by_name(Bound::Unbounded).filter(|other| !set.contains(&other.name));
    if others.any(|other| referenced_schedules(&other.definition).any(|name| name == task)) {
        let detail = format!(
            "{task} is not renamed, because a schedule outside the set triggers it or runs after it: add that schedule \
             to the set, with the new name of the task"
        );
        return Err(Problem::new(Code::Conflict, detail));
    }
    Ok(())
}

/// Returns a copy of the state with one rename.
fn renamed(
    machine: &Machine,
    from: &ScheduleName,
    to: &ScheduleName,
    at: Timestamp,
) -> Result<Machine, Problem> {
    let (needed, current) = (Gate::TaskRenames.version(), machine.format_level());
    if current < needed {
        return Err(Problem::new(Code::UpgradeRequired, NeedsUpgrade { needed, current }.to_string()));
    }
    let (mut copy, request) = (machine.clone(), RequestMeta { origin: None, by: "".into(), key: None });
    let command = Command { at, epoch: machine.epoch(), body: operation(from, to, request) };
    match copy.apply(LogIndex(machine.applied().0 + 1), &command).0 {
        Reply::Rejected(rejection) => Err(match rejection_error(rejection) {
            WriteError::Problem(problem) => *problem,
            WriteError::NotCommitted(error) => Problem::new(Code::NotReady, error.to_string()),
        }),
        _ => Ok(copy),
    }
}

fn operation(from: &ScheduleName, to: &ScheduleName, request: RequestMeta) -> Operation {
    Operation::RenameTask(RenameTask { from: from.clone(), to: to.clone(), request, needs: Needs })
}

impl Service {
    /// Commits one rename. It is no error if another replica of the application has already made it.
    pub(super) async fn rename_task(
        self: &Arc<Self>,
        caller: &Caller,
        (from, to): &(ScheduleName, ScheduleName),
    ) -> Result<(), WriteError> {
        // The idempotency key of the request is for the write of the whole set, so the rename does not use it.
        let body = operation(from, to, caller.request_without_key());
        let plan: PlanWrite = Arc::new(move |_, _, _| PlanOutcome::Propose(Box::new(body.clone())));
        let refused = |why| match why {
            Rejection::NotFound | Rejection::AlreadyExists => Problem::new(Code::AlreadyExists, "").into(),
            why => rejection_error(why),
        };
        match self.write_or(caller, plan, refused).await {
            Err(WriteError::Problem(problem)) if problem.code == Code::AlreadyExists => Ok(()),
            result => result.map(drop),
        }
    }
}
