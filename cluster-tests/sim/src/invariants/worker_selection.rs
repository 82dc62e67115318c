//! A worker gets only firings whose labels, handler and namespace it has asked for, and none while it is paused. With `deliver: every_worker`, a
//! time has one firing for each worker, and with `overlap: allow` no live worker is left out.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::command::{LeaseFromQueue, Operation};
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

#[derive(Debug)]
pub(super) struct WorkerSelection;

impl Invariant for WorkerSelection {
    fn name(&self) -> &'static str {
        "firings go to the selected workers"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let mut add =
            |violation: String| found.add(self.name(), || format!("entry {}: {violation}", step.index));
        if let (Operation::LeaseOps(work), Reply::LeaseOpsResult(worked)) = (&step.command.body, step.reply) {
            for (take, taken) in work.takes.iter().zip(&worked.taken) {
                // A repeated request gets the leases of an earlier entry.
                let new = taken.iter().flatten().filter(|it| it.lease.fencing_token.index().0 == step.index);
                for firing in new.map(|it| it.firing) {
                    if let Some(what) = unwanted(step, take, firing) {
                        add(format!("{} got {firing:?}, and lacks its {what}", take.worker));
                    }
                }
            }
        }
        let mut assigned: BTreeMap<(ScheduleUid, Timestamp), BTreeSet<&str>> = BTreeMap::new();
        for row in step.rows {
            if let Event::WorkerAssigned { firing, worker } = &row.event
                && !assigned.entry((firing.uid, firing.scheduled_at)).or_default().insert(worker)
            {
                add(format!("{firing:?} is the second firing of its time for {worker}"));
            }
        }
        for (firing, ..) in step.rows.iter().filter_map(scheduled_firing) {
            let workers = assigned.remove(&(firing.uid, firing.scheduled_at)).unwrap_or_default();
            if let Some(worker) = left_out(step, firing.uid, &workers) {
                add(format!("{firing:?} leaves out {worker}"));
            }
        }
    }
}

/// Returns what a firing requires that the request of a worker does not offer.
fn unwanted(step: &CommittedEntry<'_>, take: &LeaseFromQueue, id: FiringId) -> Option<&'static str> {
    let target = step.after.firing(id)?.definition.target.queue_target()?;
    let name = step.before.schedule(id.uid).map(|schedule| &schedule.name);
    let function = target.handler().or(name.map(|name| name.as_str()));
    let mut labels = target.workers.iter().flat_map(|selection| &selection.labels);
    if target.queue != take.queue {
        Some("queue")
    } else if step.before.roster().paused().contains_key(&(take.queue.clone(), take.worker.clone())) {
        Some("resume")
    } else if labels.any(|(key, value)| take.labels.get(key) != Some(value)) {
        Some("labels")
    } else if !take.handlers.0.is_empty() && !take.handlers.0.iter().any(|own| Some(&**own) == function) {
        Some("handler")
    } else {
        name.filter(|name| !take.namespaces.0.includes(name.namespace())).map(|_| "namespace")
    }
}

/// Returns a live worker that must get a firing of a scheduled time, and is not among `workers`.
fn left_out<'a>(step: &CommittedEntry<'a>, uid: ScheduleUid, workers: &BTreeSet<&str>) -> Option<&'a str> {
    let schedule = step.before.schedule(uid).filter(|it| it.definition.policy.overlap == Overlap::Allow)?;
    let target = schedule
        .definition
        .target
        .queue_target()
        .filter(|_| schedule.definition.target.is_for_every_worker())?;
    let group = (target.queue.clone(), target.workers.clone()?);
    let live = step.before.live_workers(&group)?;
    let serves = |name: &&std::sync::Arc<str>| {
        let known = step.before.roster().workers().get(&(target.queue.clone(), (*name).clone()));
        let mut served = known
            .map(|it| &it.profile.namespaces)
            .into_iter()
            .chain(step.before.live_namespaces(&group, name));
        // "Schedules with `deliver: every_worker` leave it out" (docs/reference/workers.md).
        let is_paused = step.before.roster().paused().contains_key(&(target.queue.clone(), (*name).clone()));
        !is_paused && served.all(|served| served.includes(schedule.name.namespace()))
    };
    live.iter().filter(serves).map(|name| &**name).find(|name| !workers.contains(name))
}
