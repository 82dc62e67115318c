//! A schedule has no more running and waiting firings than its overlap policy allows. Times are skipped as `overlap`
//! only if a firing is running, and as `backlog` only if the queue limit is reached.
//!
//! Only ticks are checked, because manual firings and backfills may have another policy. Schedules that share a
//! concurrency key are checked separately. With `deliver: every_worker`, the policy counts for each worker.

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Definition, Overlap, Target};
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::firing::{ConcurrencyGroup, Firing, FiringId, FiringKind, Phase, Work};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_testkit::step::missed_run;

use super::{Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

#[derive(Debug)]
pub(super) struct OverlapPolicy;

impl Invariant for OverlapPolicy {
    fn name(&self) -> &'static str {
        "overlap rule"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        if !matches!(step.command.body, Operation::Tick(_)) {
            return;
        }
        for row in step.rows {
            let violation = match row.event {
                Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                    firing_violation(step, firing)
                }
                Event::Skipped { uid, reason: SkipReason::Overlap, .. } => skip_violation(step, uid),
                Event::Skipped { uid, reason: SkipReason::Backlog, .. } => backlog_violation(step, uid),
                _ => None,
            };
            if let Some(violation) = violation {
                found.add(self.name(), || format!("entry {}: {violation}", step.index));
            }
        }
    }
}

/// Returns what is wrong with a firing after its entry. A firing that ended in the same entry is ignored.
fn firing_violation(step: &CommittedEntry<'_>, id: FiringId) -> Option<String> {
    let firing = step.after.firing(id)?;
    let mode = firing.definition.policy.overlap;
    if mode == Overlap::Allow {
        return too_many_unsent(step, firing);
    }
    if firing.phase == Phase::Blocked {
        return too_many_wait(step, firing);
    }
    // `exclusive_runs` checks this mode.
    if mode == Overlap::AUTO {
        return None;
    }
    // The counters of the schedule are usually enough to decide without reading all firings.
    let schedule = step.after.schedule(id.uid)?;
    if schedule.unfinished <= schedule.held + schedule.live_notifications + 1 {
        return None;
    }
    let is_other = |other: &Firing| other.id != id && other.worker == firing.worker && runs(other);
    let other = step.after.live_firings_of(id.uid).find(|other| is_other(other))?;
    Some(format!("{id:?} ({mode:?}) runs beside {:?}", other.id))
}

/// A firing counts from when it fires until it is settled. Notifications do not count.
fn runs(firing: &Firing) -> bool {
    firing.phase != Phase::Blocked && !firing.is_notification()
}

fn too_many_wait(step: &CommittedEntry<'_>, firing: &Firing) -> Option<String> {
    let policy = &firing.definition.policy;
    let max = match policy.overlap {
        Overlap::QueueOne => 1,
        Overlap::QueueAll => policy.max_blocked() as usize,
        Overlap::Auto(_) => return too_many_in_line(step, firing),
        Overlap::Allow | Overlap::Skip | Overlap::Replace | Overlap::Terminate => return None,
    };
    let uid = firing.id.uid;
    let lane = firing.concurrency_group();
    let may_be_too_many = lane == ConcurrencyGroup::Own(uid)
        && step.after.schedule(uid).is_some_and(|schedule| schedule.held as usize > max);
    // A timer is never skipped, so any number of them can wait.
    let of_times = || step.after.due().blocked_in(&lane).filter(|id| !id.run.has_place()).count();
    let on_machine = || {
        step.after
            .live_firings_of(uid)
            .filter(|it| it.worker == firing.worker && it.phase == Phase::Blocked)
            .count()
    };
    let waiting = match firing.worker {
        Some(_) => on_machine(),
        None if may_be_too_many => of_times(),
        None => 0,
    };
    (waiting > max).then(|| format!("{waiting} firings of {uid} wait, at most {max} may"))
}

/// With `auto`, only scheduled runs and requests of users are refused, and past runs have their own line. The other kinds wait
/// and are never dropped, and a run that replaces others adds nothing.
fn too_many_in_line(step: &CommittedEntry<'_>, new: &Firing) -> Option<String> {
    let can_be_refused =
        |it: &Firing| it.kind.is_scheduled() || matches!(it.kind, FiringKind::Manual | FiringKind::Rerun);
    let (uid, max) = (new.id.uid, new.definition.policy.max_blocked() as usize);
    let replaces = step.rows.iter().any(|row| missed_run(&row.event).is_some_and(|id| id.uid == uid));
    if !can_be_refused(new) || replaces || step.after.schedule(uid)?.held as usize <= max {
        return None;
    }
    let is_ahead = |it: &Firing| {
        it.phase == Phase::Blocked
            && it.worker == new.worker
            && can_be_refused(it)
            && (it.work() == Work::Past) == (new.work() == Work::Past)
    };
    let waiting = step.after.live_firings_of(uid).filter(|it| is_ahead(it)).count();
    (waiting > max).then(|| format!("{waiting} firings of {uid} wait, at most {max} may"))
}

fn skip_violation(step: &CommittedEntry<'_>, uid: ScheduleUid) -> Option<String> {
    let schedule = step.before.schedule(uid)?;
    let Definition { policy, concurrency_key, .. } = &*schedule.definition;
    if policy.overlap == Overlap::Allow {
        return Some(format!("{} was skipped, and lets its firings overlap", schedule.name));
    }
    let fired_now =
        step.rows.iter().any(|row| matches!(row.event, Event::Fired { firing, .. } if firing.uid == uid));
    let is_idle =
        schedule.unfinished == schedule.live_notifications && !fired_now && concurrency_key.is_none();
    is_idle.then(|| format!("{} was skipped, and nothing of it ran", schedule.name))
}

/// Returns how many on-time firings of a schedule wait to be sent, and how many may.
fn unsent(machine: &Machine, schedule: &Schedule) -> Option<(u32, u32)> {
    let Target::Webhook(webhook) = &schedule.definition.target else { return None };
    let length = machine.due().unsent_of(schedule, webhook);
    Some((length.scheduled, schedule.definition.policy.max_unsent()))
}

/// The times of one decision are not counted: after a failover there can be more of them than may wait.
fn too_many_unsent(step: &CommittedEntry<'_>, firing: &Firing) -> Option<String> {
    let uid = firing.id.uid;
    let (waiting, max) = unsent(step.after, step.after.schedule(uid)?)?;
    if waiting <= max {
        return None;
    }
    let of_this_entry = step.rows.iter().filter(
        |row| matches!(scheduled_firing(row), Some((fired, _, FiringKind::Scheduled)) if fired.uid == uid),
    );
    let before = waiting - of_this_entry.count() as u32;
    (before >= max).then(|| format!("{uid} fired, and {before} of it waited to be sent, at most {max} may"))
}

/// No firing of the schedule begins or ends between the decision and the end of its entry, unless another schedule
/// shares the concurrency key.
fn backlog_violation(step: &CommittedEntry<'_>, uid: ScheduleUid) -> Option<String> {
    let schedule = step.after.schedule(uid)?;
    let name = &schedule.name;
    let Some((waiting, max)) = unsent(step.after, schedule) else {
        return Some(format!("{name} was skipped for its backlog, and no node sends it"));
    };
    let is_short = waiting < max && schedule.definition.concurrency_key.is_none();
    is_short.then(|| format!("{name} was skipped, and {waiting} of it waited to be sent, {max} may"))
}
