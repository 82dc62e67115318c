//! Renames the schedules of a set before an apply request stores it, so that they keep their history and their work.
//!
//! Each rename is a log entry of its own. Afterwards timers and follow-ups work with both names, because replicas of an
//! application with the old code can still be running.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_core::command::{Command, Operation, RequestMeta};
use campanile_core::definition::{Definition, ScheduleName};
use campanile_core::format::{Gate, NeedsUpgrade};
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::plan::Planner;
use campanile_core::reply::{Rejection, Reply};
use campanile_core::schedule::Schedule;
use campanile_core::task::{APPLICATION, is_task};
use campanile_core::time::Timestamp;

use super::prune::referenced_schedules;
use crate::service::Service;
use crate::service::lint::warning;
use crate::service::schedules::propose;
use crate::service::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};

/// The old and the new name of a schedule.
type Names = (ScheduleName, ScheduleName);

/// The renames that a set needs.
pub(super) struct Renames {
    pub(super) names: Vec<Names>,
    /// The state after them.
    pub(super) machine: Arc<Machine>,
    pub(super) warnings: Vec<Warning>,
}

/// Finds the schedules of a set that are stored under another name. It can read all schedules, so it is slow.
pub(super) fn plan(
    planner: &mut Planner,
    before: &Arc<Machine>,
    params: &ApplyParams,
    now: Timestamp,
) -> Result<Renames, Problem> {
    let mut renames = Renames { names: Vec::new(), machine: before.clone(), warnings: Vec::new() };
    let wanted: BTreeSet<&ScheduleName> = params.schedules.iter().map(|(name, _)| name).collect();
    for (to, definition) in &params.schedules {
        let machine = &renames.machine;
        if machine.named(to).is_some() || params.only.is_some() && machine.named_now_or_before(to).is_some() {
            continue;
        }
        let owner = definition.about.labels.get(APPLICATION);
        let stored = candidates(machine, params, to, definition).find(|stored| {
            !wanted.contains(&stored.name) && stored.definition.about.labels.get(APPLICATION) == owner
        });
        if let Some(stored) = stored {
            check_version(machine, stored)?;
            check_unreferenced(machine, &wanted, &stored.name)?;
            let names = (stored.name.clone(), to.clone());
            renames.machine = Arc::new(renamed(planner, machine, &names, now)?);
            renames.names.push(names);
        } else if !is_task(to, definition) {
            renames.warnings.extend(unknown_former_name(machine, params, to));
        }
    }
    for (old, new) in params.formerly.iter().filter(|(old, _)| renames.machine.named(old).is_some()) {
        let why = match before.named(new) {
            Some(_) => format!("{new} exists already; to rename it, remove {new} and apply again"),
            None => format!("its label `application` differs from that of {new}"),
        };
        let message = format!("{old} is not renamed, and keeps its work, because {why}");
        renames.warnings.push(warning("not_renamed", "", message));
    }
    Ok(renames)
}

/// Returns the stored schedules that can become `to`: those that `formerly` lists. A task is also found by its earlier
/// names, so that it is renamed back if its application is rolled back.
fn candidates<'a>(
    machine: &'a Machine,
    params: &'a ApplyParams,
    to: &'a ScheduleName,
    definition: &Definition,
) -> impl Iterator<Item = &'a Arc<Schedule>> {
    let former = params.formerly.iter().filter(move |(_, new)| *new == to).map(|(old, _)| old);
    let wants_task = is_task(to, definition);
    std::iter::once(to).chain(former).filter_map(move |name| {
        machine
            .named_now_or_before(name)
            .filter(|stored| stored.name == *name || wants_task && stored.is_task())
    })
}

/// Warns that a misspelt name in `formerly` makes a job run twice. On a new cluster, no former name exists either.
fn unknown_former_name(machine: &Machine, params: &ApplyParams, to: &ScheduleName) -> Option<Warning> {
    let mut former = params.formerly.iter().filter(|(_, new)| *new == to).map(|(old, _)| old);
    let first = former.clone().next().filter(|_| former.all(|old| machine.named(old).is_none()))?;
    let message = format!("there is no schedule {first}, so {to} is a new one; check the name in `formerly`");
    Some(warning("not_renamed", "", message))
}

fn check_version(machine: &Machine, schedule: &Schedule) -> Result<(), Problem> {
    let gate = if schedule.is_task() { Gate::TaskRenames } else { Gate::ScheduleRenames };
    let (needed, current) = (gate.version(), machine.format_level());
    if current < needed {
        return Err(Problem::new(Code::UpgradeRequired, NeedsUpgrade { needed, current }.to_string()));
    }
    Ok(())
}

/// Refuses a rename while another schedule runs after the old name, or one outside of the set triggers it.
fn check_unreferenced(
    machine: &Machine,
    set: &BTreeSet<&ScheduleName>,
    name: &ScheduleName,
) -> Result<(), Problem> {
    for other in machine.by_name(Bound::Unbounded) {
        let (other, definition) = (&other.name, &other.definition);
        let why = if definition.upstream().contains(name) {
            format!("{other} runs after it: remove it from that `after`, rename it, and add the new name")
        } else if !set.contains(other) && referenced_schedules(definition).any(|next| next == name) {
            format!("{other} triggers it: add that schedule to the set, with the new name")
        } else {
            continue;
        };
        return Err(Problem::new(Code::Conflict, format!("{name} is not renamed, because {why}")));
    }
    Ok(())
}

/// Returns a copy of the state with one rename.
fn renamed(
    planner: &mut Planner,
    machine: &Machine,
    names: &Names,
    at: Timestamp,
) -> Result<Machine, Problem> {
    let (mut copy, request) = (machine.clone(), RequestMeta { origin: None, by: "".into(), key: None });
    let command =
        Command { at, epoch: machine.epoch(), body: operation(planner, machine, at, names, request)? };
    match copy.apply(LogIndex(machine.applied().0 + 1), &command).0 {
        Reply::Rejected(rejection) => Err(match rejection_error(rejection) {
            WriteError::Problem(problem) => *problem,
            WriteError::NotCommitted(error) => Problem::new(Code::NotReady, error.to_string()),
        }),
        _ => Ok(copy),
    }
}

fn operation(
    planner: &mut Planner,
    machine: &Machine,
    at: Timestamp,
    names: &Names,
    request: RequestMeta,
) -> Result<Operation, Problem> {
    planner.rename(machine, at, names.clone(), request).map_err(|error| {
        Problem::new(Code::Conflict, format!("{} is not renamed: {error}; correct its times first", names.0))
    })
}

impl Service {
    /// Commits one rename. It is no error if another replica of an application has already made it.
    pub(super) async fn rename(self: &Arc<Self>, caller: &Caller, names: &Names) -> Result<(), WriteError> {
        // The idempotency key of the request is for the write of the whole set, so the rename does not use it.
        let (names, request) = (names.clone(), caller.request_without_key());
        let plan: PlanWrite = Arc::new(move |planner, at, machine| {
            operation(planner, machine, at, &names, request.clone()).map_or_else(PlanOutcome::Refuse, propose)
        });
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
