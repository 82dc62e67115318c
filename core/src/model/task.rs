//! Tasks: schedules without times that stand for a function of an application.
//!
//! A task has timers, and other schedules call it by naming its handler. Both outlive a deployment. So a task stays
//! while it has [`Work`], and a rename keeps its uid. For that reason, anything that outlives a request, such as a
//! follow-up, refers to a schedule by its uid and not by its name.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use smol_str::SmolStr;

use super::definition::CatchUp;
use super::definition::{Definition, Policy, QueueTarget, ScheduleName, Target, WorkerSelection};
use crate::primitives::format::Since;
use crate::primitives::id::ScheduleUid;

/// The label with the name of the application that declares a schedule.
pub const APPLICATION: &str = "application";
/// The label with the namespace of the application that has created a schedule in another namespace. A schedule that
/// several environments declare has all their namespaces, separated by commas.
pub const OWNER: &str = "campanile.owner";
/// The label with the configured namespaces of the applications that have declared a schedule, separated by
/// commas. Unlike [`OWNER`], it does not depend on the names of their jobs.
pub const ENVIRONMENT: &str = "campanile.environment";
/// The label of a schedule that follows the settings of the task that it calls.
pub const FOLLOWS: (&str, &str) = ("campanile.settings", "task");
/// The maximum number of former names of one task. A further rename forgets the oldest.
pub const KEPT_FORMER_NAMES: usize = 8;

/// What the deletion of a schedule would lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Timers that wait for their time, or that have fired and not ended.
    Timers,
    /// Unfinished firings, or their follow-ups.
    Firings,
    /// Dead letters.
    DeadLetters,
}

/// Returns true if a schedule with this name and definition is a task.
pub fn is_task(name: &ScheduleName, definition: &Definition) -> bool {
    definition.specs.is_empty()
        && definition.upstream().is_empty()
        && definition.handler() == Some(name.name())
}

/// Returns the definition with another handler.
pub fn with_handler(definition: &Definition, handler: &str) -> Definition {
    let mut definition = definition.clone();
    if let Some(workers) = definition.target.queue_target_mut().and_then(|target| target.workers.as_mut()) {
        *workers = Arc::new(WorkerSelection {
            handler: Since(Some(handler.into())),
            ..WorkerSelection::clone(workers)
        });
    }
    definition
}

/// What a schedule with the label [`FOLLOWS`] takes from its task. Nothing in it can name a secret or another schedule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Settings {
    target: QueueTarget,
    policy: Policy,
    /// Whether the schedule has a fixed delay, with which it cannot take `catch_up` and `until_next`.
    pub(crate) has_fixed_delay: bool,
}

impl Settings {
    pub(crate) fn from_definition(definition: &Definition, has_fixed_delay: bool) -> Option<Self> {
        let target = definition.target.queue_target()?.clone();
        let mut policy = followed(&definition.policy, &Policy::default());
        if has_fixed_delay {
            (policy.catch_up, policy.retry.until_next) = (CatchUp::default(), false);
        }
        Some(Self { target, policy, has_fixed_delay })
    }

    /// Returns the definition with these settings.
    pub(crate) fn given_to(&self, definition: &Definition) -> Definition {
        Definition {
            target: Target::Queue(Arc::new(self.target.clone())),
            policy: Arc::new(followed(&self.policy, &definition.policy)),
            ..definition.clone()
        }
    }
}

/// Returns `own` with the parts of `task` that a schedule follows.
fn followed(task: &Policy, own: &Policy) -> Policy {
    Policy {
        overlap: task.overlap,
        queue_limit: task.queue_limit,
        catch_up: task.catch_up,
        delivery: task.delivery,
        retry: task.retry,
        pause_after_failures: task.pause_after_failures,
        deadline: task.deadline,
        expect_duration: task.expect_duration,
        ..own.clone()
    }
}

/// The name of the task that schedules call, and their copy of its settings if they follow them.
type Call = (ScheduleName, Option<Settings>);

/// The schedules that call a task of their own namespace. Few calls differ, so the outdated ones are found without a
/// scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Callers(OrdMap<Arc<Call>, OrdSet<ScheduleUid>>);

impl Callers {
    pub(crate) fn insert(&mut self, uid: ScheduleUid, name: &ScheduleName, definition: &Definition) {
        if let Some(call) = call_of(name, definition) {
            self.0.entry(Arc::new(call)).or_default().insert(uid);
        }
    }

    pub(crate) fn remove(&mut self, uid: ScheduleUid, name: &ScheduleName, definition: &Definition) {
        if let Some(call) = call_of(name, definition)
            && self.0.get_mut(&call).is_some_and(|uids| uids.remove(&uid).is_some() && uids.is_empty())
        {
            self.0.remove(&call);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Call, &OrdSet<ScheduleUid>)> {
        self.0.iter().map(|(call, uids)| (&**call, uids))
    }
}

/// The tasks by their handler.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TaskIndex(OrdSet<(SmolStr, ScheduleUid)>);

impl TaskIndex {
    pub(crate) fn update(
        &mut self,
        uid: ScheduleUid,
        name: &ScheduleName,
        old: Option<&Definition>,
        new: Option<&Definition>,
    ) {
        // During a rename, the old definition no longer matches the name.
        if let Some(handler) = old.and_then(Definition::handler) {
            self.0.remove(&(handler.into(), uid));
        }
        if new.is_some_and(|new| is_task(name, new)) {
            self.0.insert((name.name().into(), uid));
        }
    }

    pub(crate) fn with_handler(&self, handler: &str) -> impl Iterator<Item = ScheduleUid> {
        let key = |uid| (SmolStr::from(handler), ScheduleUid(uid));
        self.0.range(key(0)..=key(u64::MAX)).map(|(_, uid)| *uid)
    }
}

fn call_of(name: &ScheduleName, definition: &Definition) -> Option<Call> {
    let handler = definition.handler().filter(|_| !is_task(name, definition))?;
    let follows = definition.about.labels.get(FOLLOWS.0).is_some_and(|value| &**value == FOLLOWS.1);
    Some((
        ScheduleName::new(name.namespace(), handler).ok()?,
        follows.then(|| Settings::from_definition(definition, definition.fixed_delay().is_some())).flatten(),
    ))
}

/// The names of each task that was renamed, the present one last.
pub(crate) type NamesOfTasks = OrdMap<ScheduleUid, Arc<[ScheduleName]>>;

/// The names that tasks have had. No name belongs to two schedules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FormerNames {
    pub(crate) of_tasks: NamesOfTasks,
    /// Derived: the same names as handler and namespace.
    by_handler: OrdMap<(SmolStr, SmolStr), ScheduleUid>,
}

impl FormerNames {
    pub(crate) fn restore(of_tasks: NamesOfTasks) -> Self {
        let mut all = Self::default();
        of_tasks.into_iter().for_each(|(uid, names)| all.set(uid, &names));
        all
    }

    /// Returns the renamed task that has or had a name.
    pub(crate) fn get(&self, name: &ScheduleName) -> Option<ScheduleUid> {
        (!self.of_tasks.is_empty()).then(|| self.by_handler.get(&key(name)).copied())?
    }

    /// Returns the renamed tasks of all namespaces that have or had a handler, each with its names.
    pub(crate) fn with_handler(&self, handler: &str) -> impl Iterator<Item = (ScheduleUid, &[ScheduleName])> {
        let found = self.by_handler.range((SmolStr::from(handler), SmolStr::default())..);
        found.take_while(move |((other, _), _)| other == handler).map(|(_, uid)| (*uid, self.names_of(*uid)))
    }

    pub(crate) fn rename(&mut self, uid: ScheduleUid, from: &ScheduleName, to: &ScheduleName) {
        self.forget(to);
        let mut names: Vec<ScheduleName> =
            self.names_of(uid).iter().filter(|name| *name != from).cloned().collect();
        names.extend([from.clone(), to.clone()]);
        self.set(uid, &names[names.len().saturating_sub(KEPT_FORMER_NAMES + 1)..]);
    }

    /// Takes a former name from its task, because a schedule gets it.
    pub(crate) fn forget(&mut self, name: &ScheduleName) {
        if let Some(uid) = self.get(name) {
            let names: Vec<ScheduleName> =
                self.names_of(uid).iter().filter(|other| *other != name).cloned().collect();
            self.set(uid, &names);
        }
    }

    pub(crate) fn set(&mut self, uid: ScheduleUid, names: &[ScheduleName]) {
        for name in self.of_tasks.remove(&uid).iter().flat_map(|names| names.iter()) {
            self.by_handler.remove(&key(name));
        }
        if names.len() > 1 {
            self.by_handler.extend(names.iter().map(|name| (key(name), uid)));
            self.of_tasks.insert(uid, names.into());
        }
    }

    fn names_of(&self, uid: ScheduleUid) -> &[ScheduleName] {
        self.of_tasks.get(&uid).map_or(&[], |names| names)
    }
}

fn key(name: &ScheduleName) -> (SmolStr, SmolStr) {
    (name.name().into(), name.namespace().into())
}
