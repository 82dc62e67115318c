//! Relates failures to the workers on which they have happened.
//!
//! Alerts blame a worker only if its machine is an [outlier](crate::leader::OutlierDetector), so that they agree with the placement
//! of jobs and with the list of workers.

use campanile_core::machine::Machine;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::schedule::Schedule;

/// Returns true if a worker fails jobs of the schedule's queue and namespace that succeed elsewhere.
pub(super) fn is_outlier(machine: &Machine, schedule: &Schedule, worker: &str) -> bool {
    let Some(queue) = schedule.definition.target.queue().filter(|_| can_move(schedule)) else { return false };
    let mut marks = machine.roster().outliers().of(queue, worker, machine.clock());
    marks.any(|it| *it.key.namespace == *schedule.name.namespace())
}

/// Returns true if another worker could take a run of the schedule.
pub(super) fn can_move(schedule: &Schedule) -> bool {
    let target = &schedule.definition.target;
    target.queue().is_some() && !target.is_for_every_worker()
}

/// Returns true if a pause keeps the jobs of a schedule away from a worker.
pub(super) fn is_paused(machine: &Machine, schedule: &Schedule, worker: &str) -> bool {
    let namespaces = Namespaces(vec![schedule.name.namespace().into()]);
    let queue = schedule.definition.target.queue();
    queue.is_some_and(|queue| machine.roster().pause_for(queue, &worker.into(), &namespaces).is_some())
}
