//! Every scheduled time of an active schedule is decided (fired, or skipped with a reason) within the lateness bound.
//! The time without a working majority and the time for failovers are added to the bound.
//!
//! The check uses the due index of the state machine. A time is due when it has come, or when its schedule was last
//! changed, because a resume, a new schedule with a past start or a calendar can add past times. In a freeze with
//! catch-up, it is due at the end.

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::model::event::{Event, EventRow, SkipReason};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::freezes_hold::freezes_of;
use super::{Bounds, Findings, Invariant, is_admitted, moment_of, resumes, scheduled_firing};
use crate::history::{CommittedEntry, FinalState, SimMillis};

/// Maximum number of late decisions that are kept until the end of the run, when the outages are known.
const KEPT: usize = 10_000;

/// Late decisions, and periods without a leader.
#[derive(Debug)]
pub(super) struct NoMissedTime {
    bounds: Bounds,
    late: Vec<Late>,
    leaderless: Vec<(SimMillis, SimMillis)>,
    observed: SimMillis,
    /// For each schedule that a freeze with catch-up has held, the last log time at which it was still held.
    frozen: BTreeMap<ScheduleUid, Timestamp>,
}

/// A time that was due for longer than the bound.
#[derive(Debug)]
struct Late {
    uid: ScheduleUid,
    scheduled_at: Timestamp,
    due: SimMillis,
    decided: Option<SimMillis>,
}

impl NoMissedTime {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, late: Vec::new(), leaderless: Vec::new(), observed: 0, frozen: BTreeMap::new() }
    }

    /// Includes the allowed clock offset, because the clock of the leader may be behind.
    fn bound(&self) -> SimMillis {
        self.bounds.lateness.as_millis() + self.bounds.clocks.as_millis()
    }
}

/// Returns the first time that a row decides, if it had to be decided in time.
fn decided(step: &CommittedEntry<'_>, row: &EventRow) -> Option<(ScheduleUid, Timestamp)> {
    let (uid, first) = match (scheduled_firing(row), &row.event) {
        (Some((firing, ..)), _) => (firing.uid, firing.scheduled_at),
        (_, Event::Skipped { reason: SkipReason::PausedGap | SkipReason::Superseded, .. }) => return None,
        (_, Event::Skipped { uid, from, .. }) => (*uid, *from),
        _ => return None,
    };
    (!resumes(step, uid)).then_some((uid, first))
}

fn due_since(machine: &Machine, uid: ScheduleUid, scheduled_at: Timestamp) -> Timestamp {
    machine.schedule(uid).map_or(scheduled_at, |schedule| scheduled_at.max(schedule.updated_at))
}

impl Invariant for NoMissedTime {
    fn name(&self) -> &'static str {
        "no scheduled time is missed"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        if !is_admitted(step) {
            return;
        }
        for (uid, last) in &mut self.frozen {
            let freezes = step.before.schedule(*uid).into_iter().flat_map(|it| freezes_of(step.before, it));
            let begun = freezes.filter(|it| it.catch_up.0 && it.from <= step.command.at);
            *last = begun.map(|it| it.until.min(step.command.at)).fold(*last, Timestamp::max);
        }
        for row in step.rows {
            if let Event::Held { uid, .. } = row.event {
                self.frozen.entry(uid).or_insert(Timestamp::EPOCH);
            }
            if matches!(row.event, Event::LeaderEpoch { .. }) {
                let from = self.observed.max(step.seen.saturating_sub(self.bounds.failover.as_millis()));
                self.leaderless.push((from, step.seen));
            }
            let Some((uid, scheduled_at)) = decided(step, row) else { continue };
            let thawed = self.frozen.get(&uid).map_or(scheduled_at, |last| scheduled_at.max(*last));
            let due = moment_of(due_since(step.before, uid, thawed), step.now, step.seen);
            if due + self.bound() < step.seen && self.late.len() < KEPT {
                self.late.push(Late { uid, scheduled_at, due, decided: Some(step.seen) });
            }
        }
        self.observed = step.seen;
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let open = end.machine.due().schedules().take_while(|(at, _)| *at < end.now).take(KEPT);
        let open = open.map(|(scheduled_at, uid)| {
            let due = moment_of(due_since(end.machine, uid, scheduled_at), end.now, end.moment);
            Late { uid, scheduled_at, due, decided: None }
        });
        let open: Vec<Late> = open.collect();
        let failover = self.bounds.failover.as_millis();
        let outages = end.history.outages.iter().map(|(from, to)| (*from, to + failover));
        let downtime = merged(outages.chain(self.leaderless.iter().copied()).collect());
        for late in self.late.iter().chain(&open) {
            let until = late.decided.unwrap_or(end.moment);
            let tolerated = covered(&downtime, late.due, until);
            if until.saturating_sub(late.due) > self.bound() + tolerated {
                found.add(self.name(), || late.describe(end.machine, until, tolerated));
            }
        }
    }
}

impl Late {
    fn describe(&self, machine: &Machine, until: SimMillis, tolerated: SimMillis) -> String {
        let name = machine.schedule(self.uid).map_or_else(|| self.uid.to_string(), |it| it.name.to_string());
        let what = if self.decided.is_some() { "was decided" } else { "was not decided" };
        let due = self.due;
        format!(
            "{:?} of {name}, due at {due}, {what} at {until}, and {tolerated} ms of that are excused",
            self.scheduled_at
        )
    }
}

/// Sorts periods and merges those that touch.
fn merged(mut periods: Vec<(SimMillis, SimMillis)>) -> Vec<(SimMillis, SimMillis)> {
    periods.sort_unstable();
    let mut merged: Vec<(SimMillis, SimMillis)> = Vec::new();
    for (from, to) in periods {
        match merged.last_mut() {
            Some(last) if from <= last.1 => last.1 = last.1.max(to),
            _ => merged.push((from, to)),
        }
    }
    merged
}

/// Returns how much of a period is covered by others.
fn covered(periods: &[(SimMillis, SimMillis)], from: SimMillis, to: SimMillis) -> SimMillis {
    periods.iter().map(|(begin, end)| to.min(*end).saturating_sub(from.max(*begin))).sum()
}
