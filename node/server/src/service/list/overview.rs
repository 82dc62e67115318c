//! Counts the schedules by status. Reads only the replicated state.

use campanile_core::definition::ScheduleName;
use campanile_core::firing::Phase;
use campanile_core::health::{self, Judge, Reason, State, Trouble};
use campanile_core::machine::Machine;
use campanile_core::schedule::{Schedule, ScheduleState};
use campanile_core::time::Timestamp;

use crate::history::{NamespaceFilter, pending};
use crate::service::Service;
use crate::service::schedule_view::next_time;
use campanile_api::overview::{Condition, NextFiring, Overview, ScheduleCounts};
use campanile_api::time::Rfc3339;

/// A schedule is late if its last firing was decided later than this after its scheduled time, in milliseconds.
const LATE_AFTER_MS: u32 = 5_000;

impl Service {
    /// Returns the number of schedules by status, and the next scheduled time. Reads each schedule once.
    pub fn overview(&self, machine: &Machine, namespaces: &NamespaceFilter) -> Overview {
        let (judge, mut counts) = (self.judge(machine), ScheduleCounts::default());
        let mut next: Option<(Timestamp, &ScheduleName)> = None;
        let schedules = machine.schedules_after(None).filter(|schedule| namespaces.includes(&schedule.name));
        for schedule in schedules {
            counts.total += 1;
            *match schedule.state {
                ScheduleState::Active => &mut counts.active,
                ScheduleState::Paused { .. } => &mut counts.paused,
                ScheduleState::Errored { .. } => &mut counts.errored,
                ScheduleState::Finished => &mut counts.finished,
            } += 1;
            let has = |condition| u64::from(has_condition(machine, schedule, condition, judge));
            counts.failing += has(Condition::Failing);
            counts.late += has(Condition::Late);
            counts.running += has(Condition::Running);
            counts.waiting += has(Condition::Waiting);
            counts.missing += has(Condition::Missing);
            if let Some(Trouble { reason, .. }) = health::of(judge, schedule) {
                *if reason.is_intended() { &mut counts.held } else { &mut counts.unhealthy } += 1;
                counts.frozen += u64::from(reason == Reason::Frozen);
            }
            // A time that a freeze defers is not about to fire.
            let own = next_time(machine, schedule).filter(|at| schedule.next_at == Some(*at));
            if let Some(at) = own.filter(|at| next.is_none_or(|(first, _)| *at < first)) {
                next = Some((at, &schedule.name));
            }
        }
        let next = next.map(|(at, name)| NextFiring { schedule: name.to_string(), at: Rfc3339(at) });
        Overview { at: Rfc3339(judge.now), schedules: counts, next }
    }
}

/// Returns true if a schedule has this condition now.
pub(super) fn has_condition(
    machine: &Machine,
    schedule: &Schedule,
    condition: Condition,
    judge: Judge<'_>,
) -> bool {
    match condition {
        Condition::Failing => schedule.consecutive_failures > 0,
        Condition::Late => is_late(schedule),
        Condition::Running => {
            // Most schedules have no unfinished firing, so this rarely searches.
            schedule.unfinished > schedule.held
                && machine
                    .live_firings_of(schedule.uid)
                    .any(|firing| matches!(firing.phase, Phase::Running(_)))
        }
        Condition::Missing => machine.missing_since(schedule).is_some(),
        Condition::Health(state) => State::of(health::of(judge, schedule).as_ref()) == state,
        Condition::Paused => schedule.is_paused(),
        Condition::Waiting => {
            pending::waiting_since(machine, schedule, judge.now).is_some()
                || (schedule.needs_workers() && machine.roster().away_for(schedule).next().is_some())
        }
    }
}

/// Returns true if the last firing was late. Ignores runs of times that a user chose, such as backfills: their scheduled
/// time is older than that of the last regular firing, or than the schedule.
fn is_late(schedule: &Schedule) -> bool {
    let outcomes = schedule.newest_outcomes();
    let first_runs = outcomes.filter(|past| past.run.0 == 0 && past.scheduled_at > schedule.created_at);
    first_runs.max_by_key(|past| past.scheduled_at).is_some_and(|past| past.lateness_ms > LATE_AFTER_MS)
}
