//! Decides whether a worker can run a job, and if not, why.
//!
//! A lease searches the index of a queue with the same checks as [`can_run`]. So whatever asks this module agrees with what
//! a worker really gets: the placement of retries, and every explanation of a wait.

use std::cell::RefCell;
use std::sync::Arc;

use super::{Taker, owner};
use crate::model::definition::Definition;
use crate::model::firing::{Firing, FiringId};
use crate::model::queue::Namespaces;
use crate::model::schedule::Schedule;
use crate::primitives::format::ReplayGate;
use crate::primitives::time::Timestamp;
use crate::state::MachineState;
use crate::state::due::{Served, WorkerRef};
use crate::state::roster::{WorkerProfile, function_hash};

/// A firing, or the next firing of a schedule.
#[derive(Debug, Clone, Copy)]
pub struct Job<'a> {
    /// `None` if it was deleted.
    pub schedule: Option<&'a Schedule>,
    pub definition: &'a Definition,
    pub firing: Option<&'a Firing>,
}

/// Why a worker cannot lease a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The queue is not for its namespace.
    Queue,
    /// It is only for another worker (`deliver: every_worker`).
    OtherWorker,
    Namespace,
    /// It [needs a worker which names its namespace](Job::needs_admission).
    NotAdmitted,
    Labels,
    Function,
    Paused,
    /// The worker has refused the firing, which waits for another one.
    Refused,
    /// The worker fails jobs which succeed elsewhere, so the firing waits for another one until this time.
    Outlier(Timestamp),
    /// The firing has failed on the worker, and waits for another one.
    Failed,
}

impl Obstacle {
    /// Returns true if the worker matches the job, and is only held back.
    pub const fn is_temporary(self) -> bool {
        matches!(self, Self::Paused | Self::Refused | Self::Outlier(_) | Self::Failed)
    }
}

impl<'a> Job<'a> {
    pub fn of_firing(state: &'a MachineState, firing: &'a Firing) -> Self {
        let schedule = state.schedule(firing.id.uid).map(|schedule| &**schedule);
        Self { schedule, definition: &firing.definition, firing: Some(firing) }
    }

    pub fn of_schedule(schedule: &'a Schedule) -> Self {
        Self { schedule: Some(schedule), definition: &schedule.definition, firing: None }
    }

    /// Returns its handler, or else the name of its schedule.
    pub fn function(self) -> Option<&'a str> {
        self.definition.target.queue_target()?.handler().or_else(|| Some(self.schedule?.name.as_str()))
    }

    /// Returns true if its queue is open to its namespace.
    pub fn may_use_queue(self, state: &MachineState) -> bool {
        let queue = self.definition.target.queue().and_then(|name| state.queue(name));
        queue.is_none_or(|queue| self.is_in(&queue.settings.namespaces.0))
    }

    /// Returns true if only a worker that names its namespace can run it, with a flag or with its token.
    ///
    /// A command can read all that its worker can, and a payload is the input of the worker's program. So if a team has written
    /// the job, the owner of the worker must have chosen to serve that team: with the worker itself, or with a queue that lists the
    /// namespace or belongs to it.
    pub fn needs_admission(self, state: &MachineState) -> bool {
        let namespace = self.schedule.map_or("", |schedule| schedule.name.namespace());
        self.definition.is_restricted_at(state.format_level())
            && self.definition.target.queue().is_some_and(|queue| !admits(state, queue, namespace))
    }

    fn is_in(self, namespaces: &Namespaces) -> bool {
        namespaces.is_all() || self.schedule.is_some_and(|it| namespaces.includes(it.name.namespace()))
    }
}

/// Returns true if a queue lets any of its workers run the restricted jobs of a namespace that can use it: it lists its
/// namespaces, or belongs to this one.
pub fn admits(state: &MachineState, queue: &str, namespace: &str) -> bool {
    !state.has(ReplayGate::CommandAdmission)
        || state.queue(queue).is_some_and(|queue| !queue.settings.namespaces.0.is_all())
        || queue.strip_prefix(namespace).is_some_and(|rest| rest.starts_with('.'))
}

/// Checks that a worker of the job's queue can lease it at `now`, apart from the limits of the queue.
pub fn can_run(
    state: &MachineState,
    (name, profile): (&Arc<str>, &WorkerProfile),
    job: Job<'_>,
    now: Timestamp,
) -> Result<(), Obstacle> {
    let queue = job.definition.target.queue().ok_or(Obstacle::Queue)?;
    let (owners, allowed) = match &profile.owned_in.0 {
        Some(allowed) => (&profile.namespaces.0[..], allowed),
        None => (&[][..], &profile.namespaces),
    };
    let worker =
        WorkerRef { name, labels: &profile.labels, handlers: &[], owners, is_alone: false, exempt: &[] };
    check_match(state, (worker, allowed), job)?;
    if profile.namespaces.is_all() && job.needs_admission(state) {
        return Err(Obstacle::NotAdmitted);
    }
    // A request has its namespaces and the other names of its functions filled in before it gets here.
    if !job.is_in(&profile.namespaces) && !job.schedule.is_some_and(|it| owner::is_trusted(it, allowed)) {
        return Err(Obstacle::Namespace);
    }
    if !profile.functions.0.is_empty()
        && !job.function().is_some_and(|it| has_function(state, queue, profile, it))
    {
        return Err(Obstacle::Function);
    }
    if is_paused(state, queue, (worker, allowed)) {
        return Err(Obstacle::Paused);
    }
    check_placement(state, name, job, now)
}

/// Returns true if a worker takes the firings of a handler, or of a schedule without one, under any of its names.
pub fn has_function(state: &MachineState, queue: &str, profile: &WorkerProfile, function: &str) -> bool {
    let other_names = state.names_of_handler(queue, function);
    let names = other_names.filter(|it| profile.namespaces.includes(it.namespace())).map(|it| it.name());
    let own = &profile.functions.0;
    own.is_empty() || names.chain([function]).any(|name| own.binary_search(&function_hash(name)).is_ok())
}

/// Returns true if a worker is paused in a queue.
pub fn is_paused(state: &MachineState, queue: &Arc<str>, (worker, allowed): Taker<'_>) -> bool {
    if state.roster().paused().is_empty() {
        return false;
    }
    let served = if worker.owners.is_empty() { allowed } else { &Namespaces(worker.owners.to_vec()) };
    state.roster().pause_for(queue, worker.name, served).is_some()
}

fn check_match(state: &MachineState, (worker, allowed): Taker<'_>, job: Job<'_>) -> Result<(), Obstacle> {
    let target = job.definition.target.queue_target().filter(|_| job.may_use_queue(state));
    let target = target.ok_or(Obstacle::Queue)?;
    let is_owned = |schedule| owner::belongs_to(state, schedule, worker.owners);
    if !job.is_in(allowed) || !worker.owners.is_empty() && !job.schedule.is_some_and(is_owned) {
        return Err(Obstacle::Namespace);
    }
    match job.firing.and_then(|firing| firing.worker.as_deref()) {
        Some(only) if only != worker.name => return Err(Obstacle::OtherWorker),
        None if !target.accepts_labels(worker.labels) => return Err(Obstacle::Labels),
        Some(_) | None => {}
    }
    if !worker.handlers.is_empty() && !job.function().is_some_and(|name| worker.has_handler(name)) {
        return Err(Obstacle::Function);
    }
    Ok(())
}

/// Checks that a firing does not wait for another worker.
fn check_placement(
    state: &MachineState,
    worker: &Arc<str>,
    job: Job<'_>,
    now: Timestamp,
) -> Result<(), Obstacle> {
    let Some(firing) = job.firing else { return Ok(()) };
    let placement = firing.placement.0.as_deref().filter(|_| firing.avoids(worker, now));
    if placement.is_some_and(|placement| placement.refused_by.contains(worker)) {
        return Err(Obstacle::Refused);
    }
    if let (Some(queue), Some(schedule)) = (job.definition.target.queue(), job.schedule)
        && state.roster().outliers().served_last(queue, worker, now).any(|it| it == schedule.name.namespace())
        && let Some(until) = firing.avoids_outliers_until(schedule.next_at).filter(|until| now < *until)
    {
        return Err(Obstacle::Outlier(until));
    }
    placement.map_or(Ok(()), |_| Err(Obstacle::Failed))
}

/// Returns true if a worker of a queue gets the jobs of some namespace last.
pub fn is_served_last(state: &MachineState, queue: &str, worker: &str, now: Timestamp) -> bool {
    state.roster().outliers().served_last(queue, worker, now).next().is_some()
}

/// Calls `read` with the firings that a worker is served, or that any can be. The caller checks for a pause, because the
/// search would otherwise read the whole queue in vain.
pub(super) fn with_served<T>(
    state: &MachineState,
    queue: &str,
    taker: Option<Taker<'_>>,
    now: Timestamp,
    read: impl FnOnce(Served<'_>) -> T,
) -> T {
    let job = |id| state.firing(id).map(|firing| Job::of_firing(state, firing));
    let accepts = |id| {
        job(id).is_some_and(|job| match taker {
            Some(taker) => check_match(state, taker, job).is_ok(),
            None => job.may_use_queue(state),
        })
    };
    // The index does not keep these apart. As with an outlier, the search gives up on a namespace that has a backlog of them.
    let skips_restricted = taker.is_some_and(|(_, allowed)| allowed.is_all())
        && state.has(ReplayGate::CommandAdmission)
        && state.due().queued().has_restricted_jobs(queue);
    let avoids = |id| {
        if skips_restricted && job(id).is_some_and(|job| job.needs_admission(state)) {
            return true;
        }
        let worker = taker.map(|(worker, _)| worker).filter(|it| !it.is_alone && !it.exempt.contains(&id));
        worker
            .zip(job(id))
            .is_some_and(|(worker, job)| check_placement(state, worker.name, job, now).is_err())
    };
    let of_queue = state.queue(queue).map(|queue| &queue.settings.namespaces.0);
    let namespaces = taker.map(|(_, allowed)| allowed).into_iter().chain(of_queue).find(|it| !it.is_all());
    read(Served {
        namespaces: namespaces.map_or(&[], |served| &served.0),
        accepts: &accepts,
        avoids: &avoids,
        by_namespace: skips_restricted
            || taker.is_some_and(|(worker, _)| is_served_last(state, queue, worker.name, now)),
    })
}

/// Returns true if a worker that asks a queue for work can get this firing.
pub(crate) fn is_served(
    state: &MachineState,
    queue: &Arc<str>,
    taker: Taker<'_>,
    firing: &Firing,
    now: Timestamp,
) -> bool {
    firing.definition.target.queue() == Some(queue)
        && with_served(state, queue, Some(taker), now, |served| {
            (served.accepts)(firing.id) && !(served.avoids)(firing.id)
        })
}

/// Returns the first firings that are ready for a worker and wait for another one, each with the reason.
pub fn held_back<'a>(
    state: &'a MachineState,
    queue: &Arc<str>,
    taker @ (worker, _): Taker<'_>,
    now: Timestamp,
) -> Vec<(Job<'a>, Obstacle)> {
    let found = RefCell::new(Vec::new());
    let record = |id: FiringId| {
        let Some(firing) = state.firing(id) else { return false };
        let job = Job::of_firing(state, firing);
        let Err(obstacle) = check_placement(state, worker.name, job, now) else { return false };
        found.borrow_mut().extend(firing.ready_at().filter(|at| *at <= now).map(|_| (job, obstacle)));
        true
    };
    if state.due().queued().has_placements(queue) || is_served_last(state, queue, worker.name, now) {
        with_served(state, queue, Some(taker), now, |served| {
            let avoids = |id| record(id) || (served.avoids)(id);
            state.due().queued().next_ready_at(queue, Some(worker), Served { avoids: &avoids, ..served })
        });
    }
    found.into_inner()
}
