//! Explains what became of a timer.

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::timer::MAX_UNFINISHED;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{self, Hold, Timers};

use super::unknown_schedule;
use crate::history::timers::TimerRecord;
use crate::history::{NamespaceFilter, pending};
use crate::reports::Reports;
use campanile_api::firing::Firing;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::timer::{FoundTimers, Timer, TimerExplanation};

/// Maximum number of schedules whose history is searched for a key.
const MAX_SEARCHED: usize = 5_000;
/// Maximum number of timers that a search returns.
const MAX_FOUND: usize = 100;

impl Reports<'_> {
    /// Explains what happened last to the timer with a key.
    ///
    /// Fails with `not_found` if the ledger has no schedule of that name.
    pub fn explain_timer(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        key: &str,
    ) -> Result<TimerExplanation, Problem> {
        let record = self.history.timer_record(machine, name, key)?.ok_or_else(|| unknown_schedule(name))?;
        let TimerRecord { uid, firings, cancelled } = record;
        let schedule = machine.schedule(uid);
        let waiting = machine.timers_of(uid).and_then(|set| set.get(key));
        let (verdict, what) = match (waiting.zip(schedule), cancelled, firings.first()) {
            (Some((timer, schedule)), ..) => ("waiting", waits(machine, timer.at, schedule, self.now())),
            (None, Some((at, by)), _) => ("cancelled", format!("was cancelled by {by} at {}.", Rfc3339(at))),
            (None, None, Some(firing)) => ("fired", fired(firing)),
            (None, None, None) if schedule.is_none() => (
                "unknown",
                "has not fired. The schedule was deleted, which cancels all of its timers.".to_owned(),
            ),
            (None, None, None) => (
                "unknown",
                "does not wait, and the ledger has neither its firing nor its cancellation.".to_owned(),
            ),
        };
        Ok(TimerExplanation {
            schedule: name.to_string(),
            key: key.to_owned(),
            verdict: verdict.into(),
            text: format!("The timer {key:?} of {name} {what}"),
            timer: waiting.map(Timer::from),
            firings,
        })
    }

    /// Explains the timers with a key, in all schedules of these namespaces.
    pub fn find_timers(
        &self,
        machine: &Machine,
        key: &str,
        namespaces: &NamespaceFilter,
    ) -> Result<FoundTimers, Problem> {
        let mut all: Vec<_> =
            machine.schedules_after(None).filter(|it| namespaces.includes(&it.name)).collect();
        all.sort_by_cached_key(|schedule| {
            let timers = machine.timers_of(schedule.uid);
            let has_had_timers =
                timers.is_some() || schedule.newest_outcomes().any(|past| past.run.has_place());
            (
                timers.and_then(|set| set.get(key)).is_none(),
                !has_had_timers,
                !schedule.definition.specs.is_empty(),
            )
        });
        let mut found = FoundTimers { items: Vec::new(), complete: all.len() <= MAX_SEARCHED };
        for schedule in all.into_iter().take(MAX_SEARCHED) {
            let waits = machine.timers_of(schedule.uid).is_some_and(|set| set.get(key).is_some());
            if waits || self.history.may_know_timer(schedule.uid, key)? {
                let explanation = self.explain_timer(machine, &schedule.name, key)?;
                found.items.extend(Some(explanation).filter(|it| it.verdict != "unknown"));
            }
            if found.items.len() == MAX_FOUND {
                return Ok(FoundTimers { complete: false, ..found });
            }
        }
        Ok(found)
    }
}

fn waits(machine: &Machine, at: Timestamp, schedule: &Schedule, now: Timestamp) -> String {
    let keeps = |hold: &Hold<'_>| hold.covers(at.max(now)) && hold.kind().effects().timers == Timers::Stay;
    let why = if schedule.is_paused() {
        " It cannot fire before the schedule is resumed.".to_owned()
    } else if let Some(hold) = hold::planned(machine, schedule).find(keeps) {
        let why = pending::describe_hold(machine, &schedule.definition, hold);
        format!(" It cannot fire then, and can still be moved or cancelled: {why}.")
    } else if at <= now && schedule.unfinished >= MAX_UNFINISHED {
        format!(
            " It fires when fewer than {MAX_UNFINISHED} firings of the schedule are unfinished; check its workers."
        )
    } else {
        String::new()
    };
    format!("is set for {}.{why}", Rfc3339(at))
}

fn fired(Firing { id, scheduled_at, run, lateness_ms, state, reason, .. }: &Firing) -> String {
    let how = match run {
        0 => format!("fired {} later", Span::from_millis(*lateness_ms)),
        _ => "was run again".to_owned(),
    };
    let reason = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    format!("was set for {scheduled_at}, and {how}. The state of {id} is {state}{reason}.")
}
