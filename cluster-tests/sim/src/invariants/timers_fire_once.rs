//! Each timer fires once, with its last time and payload, or is cancelled. A repeated request, which gets the reply of
//! the first one, sets nothing.
//!
//! The expected timers are derived from the accepted commands, not from the rows or the state.

use std::collections::BTreeMap;

use campanile_core::machine::command::{ChangeTimers, Operation, TimerChange};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringKind;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::Timestamp;

use super::freezes_hold::freezes_of;
use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState};

/// The schedule and the key of a timer.
type TimerId = (ScheduleUid, Box<str>);

/// The timers that must wait.
#[derive(Debug)]
pub(super) struct TimersFireOnce {
    bounds: Bounds,
    /// The time and the payload of each.
    waiting: BTreeMap<TimerId, (Timestamp, Box<str>)>,
    staged: BTreeMap<LogIndex, Vec<TimerChange>>,
    /// The time in the last reply for each idempotency key. The same time again means that the reply was repeated.
    answered: BTreeMap<Box<str>, Timestamp>,
}

impl TimersFireOnce {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, waiting: BTreeMap::new(), staged: BTreeMap::new(), answered: BTreeMap::new() }
    }

    fn accept(&mut self, step: &CommittedEntry<'_>, command: &ChangeTimers, at: Timestamp) {
        let is_repeated = command
            .request
            .key
            .as_ref()
            .is_some_and(|key| self.answered.insert(key.text.clone(), at) == Some(at));
        let staged = command.staged.and_then(|set| self.staged.remove(&set)).unwrap_or_default();
        let Some(schedule) = step.before.named(&command.name).filter(|_| !is_repeated) else { return };
        for TimerChange { key, set } in staged.iter().chain(&*command.changes) {
            let id = (schedule.uid, key.clone());
            match set {
                Some(set) if set.if_absent && self.waiting.contains_key(&id) => {}
                Some(set) => {
                    drop(self.waiting.insert(id, (set.when.resolve(step.command.at), set.payload.clone())))
                }
                None => drop(self.waiting.remove(&id)),
            }
        }
    }
}

impl Invariant for TimersFireOnce {
    fn name(&self) -> &'static str {
        "each timer fires once or is cancelled"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        match (&step.command.body, step.reply) {
            (Operation::StageSchedules(stage), Reply::Staged(set)) => {
                self.staged.entry(*set).or_default().extend_from_slice(&stage.part.timers.0);
            }
            (Operation::LeaseOps(work), Reply::LeaseOpsResult(worked)) => {
                for (command, reply) in work.timers.0.iter().zip(&worked.timers.0) {
                    reply.iter().for_each(|changed| self.accept(step, command, changed.at));
                }
            }
            _ => {}
        }
        for row in step.rows {
            match &row.event {
                Event::Fired { firing, kind: FiringKind::Timer(_), payload, timer, .. } => {
                    let id = (firing.uid, timer.0.clone().unwrap_or_default());
                    let fired = (firing.scheduled_at, payload.0.clone().unwrap_or_default());
                    if self.waiting.remove(&id) != Some(fired) || firing.scheduled_at > row.at {
                        found.add(self.name(), || {
                            format!("entry {} fired {id:?}, which did not wait like that", step.index)
                        });
                    }
                }
                // Only a user's deletion cancels timers.
                Event::Deleted { uid, .. } if matches!(step.command.body, Operation::DeleteSchedule(_)) => {
                    self.waiting.retain(|(of, _), _| of != uid);
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let machine = end.machine;
        for ((uid, key), (at, _)) in &self.waiting {
            let stored = machine.timers_of(*uid).and_then(|set| set.get(key)).filter(|timer| timer.at == *at);
            let Some(schedule) = stored.and(machine.schedule(*uid)) else {
                found.add(self.name(), || format!("the timer {key} of {uid} is lost"));
                continue;
            };
            let can_fire_from = (*at).max(schedule.updated_at).max(machine.current_leader().since);
            let has_capacity = schedule.unfinished < machine.capacities().unfinished;
            let queue = schedule.definition.target.queue().and_then(|name| machine.queue(name));
            let is_held = schedule.is_paused()
                || queue.is_some_and(|queue| queue.paused.is_some())
                || freezes_of(machine, schedule).any(|it| it.until + self.bounds.lateness >= machine.clock());
            if !is_held && has_capacity && can_fire_from + self.bounds.lateness < machine.clock() {
                found.add(self.name(), || format!("the timer {key} of {uid} has not fired at {at:?}"));
            }
        }
        if machine.timer_usage().count > self.waiting.len() as u64 {
            found.add(self.name(), || "timers wait that have fired, were cancelled or were never set".into());
        }
    }
}
