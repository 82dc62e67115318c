//! Finds the schedules that the absence of each worker affects.
//!
//! Thousands of workers can share thousands of schedules, so nothing here may take the product of the two. The schedules of a
//! queue are put into classes that need the same workers and are alerted in the same way, and the rules of incidents see
//! only one sample of each class.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::Subject;
use campanile_core::state::roster::PermanentWorker;

use super::has_pages;
use super::observation::Observer;

/// What depends on the workers that are away or belong to an incident.
#[derive(Debug, Default)]
pub(crate) struct WorkerImpact {
    workers: BTreeMap<Arc<str>, Absence>,
    /// The classes, by their samples.
    classes: BTreeMap<ScheduleUid, Class>,
}

/// What one worker means to the schedules.
#[derive(Debug, Default)]
pub(super) struct Absence {
    /// The queues from which it is missed, each with the time when it left. Empty if it is present or not needed.
    pub(super) queues: Vec<(Arc<str>, Timestamp)>,
    /// A sample of each class that it could run in these queues, or else in any. Those that lack a worker come first.
    pub(super) samples: Vec<Arc<Schedule>>,
}

#[derive(Debug)]
struct Class {
    schedules: Vec<Arc<Schedule>>,
    /// True if the absence of workers keeps runs from starting.
    lacks_worker: bool,
}

impl WorkerImpact {
    pub(super) fn new(observer: Observer<'_>) -> Self {
        let roster = observer.machine.roster();
        let members = observer.stored().members.keys().filter_map(Subject::worker);
        let names: BTreeSet<&Arc<str>> = members.chain(roster.away().map(|(_, name)| name)).collect();
        let mut impact = Self::default();
        if names.is_empty() {
            return impact;
        }
        let mut samples = BTreeMap::new();
        for ((queue, name), worker) in roster.workers().iter().filter(|((_, name), _)| names.contains(name)) {
            let of_queue = samples.entry(queue).or_insert_with(|| impact.add_classes(observer, queue));
            impact.workers.entry(Arc::clone(name)).or_default().add(queue, worker, of_queue);
        }
        for absence in impact.workers.values_mut() {
            absence.samples.sort_by_key(|sample| (!impact.classes[&sample.uid].lacks_worker, sample.uid));
        }
        impact
    }

    pub(super) fn of(&self, worker: &str) -> Option<&Absence> {
        self.workers.get(worker)
    }

    /// Returns the schedules that a sample stands for.
    pub(super) fn class_of(&self, sample: &Schedule) -> &[Arc<Schedule>] {
        self.classes.get(&sample.uid).map_or(&[], |class| &class.schedules)
    }

    /// Returns true if the absence of workers keeps the runs of the class of a sample from starting.
    pub(super) fn lacks_worker(&self, sample: &Schedule) -> bool {
        self.classes.get(&sample.uid).is_some_and(|class| class.lacks_worker)
    }

    /// Adds the classes of a queue, and returns their samples.
    fn add_classes(&mut self, observer: Observer<'_>, queue: &Arc<str>) -> Vec<Arc<Schedule>> {
        let (machine, roster) = (observer.machine, observer.machine.roster());
        let mut samples = Vec::new();
        for group in machine.schedules_by_requirement(queue) {
            let has_absence = roster.away_for(group[0]).next().is_some();
            let has_no_worker = roster.has_only_away_workers(group[0], queue);
            let mut classes = BTreeMap::<_, Vec<Arc<Schedule>>>::new();
            for schedule in group {
                let lacks_worker =
                    has_no_worker || has_absence && schedule.definition.target.is_for_every_worker();
                let alerting = (
                    &schedule.definition.policy.notify,
                    observer.is_silenced(schedule),
                    has_pages(machine, schedule.uid),
                );
                classes
                    .entry((lacks_worker, schedule.is_active(), alerting))
                    .or_default()
                    .push(Arc::clone(schedule));
            }
            for ((lacks_worker, ..), schedules) in classes {
                samples.push(Arc::clone(&schedules[0]));
                self.classes.insert(schedules[0].uid, Class { schedules, lacks_worker });
            }
        }
        samples
    }
}

impl Absence {
    fn add(&mut self, queue: &Arc<str>, worker: &PermanentWorker, samples: &[Arc<Schedule>]) {
        let served: Vec<_> = samples.iter().filter(|sample| worker.profile.serves(sample)).cloned().collect();
        if worker.is_away && !served.is_empty() {
            // Once it is away from one queue, those in which it still works do not count.
            if self.queues.is_empty() {
                self.samples.clear();
            }
            self.queues.push((Arc::clone(queue), worker.since));
        }
        if worker.is_away || self.queues.is_empty() {
            self.samples.extend(served);
        }
    }
}
