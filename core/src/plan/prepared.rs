//! Commands that are planned before their log time is known.
//!
//! Planning can be slow, and proposals are serialized by a lock. So a command is first planned without the
//! lock, for the current time. With the lock, it is only adjusted to its log time, or planned again if that
//! is not possible.

use super::Planner;
use crate::machine::command::{Decision, DeleteSchedule, Operation, PutSchedule};
use crate::primitives::time::Timestamp;
use crate::state::MachineState;

/// A planned command, with the time until which it is valid.
#[derive(Debug, Clone)]
pub struct Prepared {
    body: Operation,
    planned_at: Timestamp,
    /// From this time on, the command must be planned again. A scheduled time has come, or an end time in the
    /// command.
    valid_until: Timestamp,
}

impl Planner {
    /// Wraps a command that was planned for `at`.
    pub fn prepare(&mut self, state: &MachineState, at: Timestamp, body: Operation) -> Prepared {
        let valid_until = match &body {
            Operation::Trigger(trigger) => state
                .named(&trigger.name)
                .and_then(|schedule| self.evaluated(state, schedule).ok()?.next(at))
                .map(|occurrence| occurrence.at),
            body => changes_of(body).into_iter().flatten().filter(|change| *change > at).min(),
        };
        Prepared { body, planned_at: at, valid_until: valid_until.unwrap_or(Timestamp::NEVER) }
    }
}

impl Prepared {
    /// Returns the command adjusted to the time `at`, without evaluating specs. Returns `None` if it must be
    /// planned again.
    pub fn at(self, at: Timestamp, state: &MachineState) -> Option<Operation> {
        let Self { mut body, planned_at, valid_until } = self;
        if at < planned_at || at >= valid_until {
            return None;
        }
        match &mut body {
            Operation::PutSchedule(put) => move_put(put, planned_at, at),
            Operation::DeleteSchedule(delete) => move_decision(&mut delete.before, at),
            Operation::PauseSchedule(pause) => move_decision(&mut pause.before, at),
            Operation::ResumeSchedule(resume) => move_decision(&mut resume.decision, at),
            Operation::SetWatermark(mark) => move_decision(&mut mark.before, at),
            Operation::BulkApply(apply) => {
                apply.puts.iter_mut().for_each(|put| move_put(put, planned_at, at));
                apply.prunes.iter_mut().for_each(|prune| move_decision(&mut prune.before, at));
            }
            Operation::Trigger(trigger) => {
                let schedule = state.named(&trigger.name);
                if schedule.is_some_and(|schedule| at <= schedule.manual_time_after(at)) {
                    return None;
                }
                if trigger.period.0.is_some_and(|period| !period.covers(at)) {
                    return None;
                }
                trigger.scheduled_at = at;
            }
            _ => {}
        }
        Some(body)
    }
}

fn move_put(put: &mut PutSchedule, planned_at: Timestamp, at: Timestamp) {
    move_decision(&mut put.before, at);
    // An earlier `since` refers to a past `at` spec and stays.
    if put.since >= planned_at {
        put.since = put.since.max(at);
    }
}

/// Moves the watermark of the decision to `at`. No scheduled time is between the old and the new value.
fn move_decision(decision: &mut Option<Decision>, at: Timestamp) {
    if let Some(decision) = decision.as_mut().filter(|decision| decision.error.is_none()) {
        decision.mark = decision.mark.max(at);
    }
}

/// Returns the times at which a new plan of this command would give another result.
fn changes_of(body: &Operation) -> Vec<Option<Timestamp>> {
    let next = |decision: &Option<Decision>| decision.as_ref().and_then(|decision| decision.next_at);
    let of_put = |put: &PutSchedule| [next(&put.before), put.next_at];
    let of_delete = |delete: &DeleteSchedule| next(&delete.before);
    match body {
        Operation::PutSchedule(put) => of_put(put).into(),
        Operation::DeleteSchedule(delete) => vec![of_delete(delete)],
        Operation::PauseSchedule(pause) => vec![next(&pause.before), pause.until],
        Operation::ResumeSchedule(resume) => vec![next(&resume.decision)],
        Operation::SetWatermark(mark) => vec![next(&mark.before), Some(mark.to)],
        Operation::BulkApply(apply) => {
            apply.puts.iter().flat_map(of_put).chain(apply.prunes.iter().map(of_delete)).collect()
        }
        _ => Vec::new(),
    }
}
