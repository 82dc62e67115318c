//! Finds the firings that a re-run must start, so that a chain of `after` schedules is repaired in order.
//!
//! Suppose that `load` runs after `extract`, and Monday's `extract` fails. Monday's `load` is then recorded as failed,
//! although it never started. Running it again would load data that does not exist, so its re-run starts Monday's
//! `extract` instead. When that succeeds, `load` follows as usual.

use std::collections::BTreeSet;

use crate::model::definition::ScheduleName;
use crate::model::firing::{FiringId, FiringKind};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;
use crate::recurrence::period::Period;
use crate::state::MachineState;

/// The maximum number of schedules that one search visits.
const MAX_VISITED: usize = 1_000;

/// What it takes to run a firing again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repair {
    /// The firings to run again: the given one, or those upstream that have failed.
    pub runs: Vec<FiringId>,
    /// The upstream schedules that have not succeeded for its period.
    pub missing: Vec<ScheduleName>,
    /// An unfinished re-run of it, or an unfinished upstream firing that it waits for.
    pub running: Option<FiringId>,
}

/// Returns what a re-run of `firing` must start. For a follow-up, `chain_at` is its logical time, which selects the
/// period.
pub fn plan(state: &MachineState, firing: FiringId, chain_at: Option<Timestamp>) -> Repair {
    let Some((at, (period, missing))) =
        chain_at.and_then(|at| Some((at, missing_upstream(state, firing.uid, at)?)))
    else {
        return Repair {
            runs: vec![firing],
            missing: Vec::new(),
            running: unfinished_rerun(state, firing, chain_at, None),
        };
    };
    let mut repair = Repair { missing: missing.clone(), ..Repair::default() };
    let mut to_visit: Vec<(ScheduleName, Period)> = missing.into_iter().map(|name| (name, period)).collect();
    let mut seen = BTreeSet::new();
    while let Some((name, period)) = to_visit.pop().filter(|_| seen.len() < MAX_VISITED) {
        let Some(uid) = state.named(&name).map(|it| it.uid).filter(|uid| seen.insert(*uid)) else { continue };
        let mut live = state.live_firings_of(uid).filter(|firing| !firing.is_notification());
        repair.running = repair.running.or(live.find(|it| period.covers(it.logical_time())).map(|it| it.id));
        match missing_upstream(state, uid, at) {
            Some((period, missing)) => to_visit.extend(missing.into_iter().map(|name| (name, period))),
            None => repair.runs.extend(last_failures(state, uid, period)),
        }
    }
    repair
}

/// Returns an unfinished re-run of the same scheduled time or timer, or another firing of the same period. If `worker`
/// is given, only the firings that are bound to that worker count.
pub fn unfinished_rerun(
    state: &MachineState,
    firing: FiringId,
    chain_at: Option<Timestamp>,
    worker: Option<&str>,
) -> Option<FiringId> {
    let reruns = state.live_runs_of(firing).filter(|live| live.kind.is_rerun());
    let period = chain_at.and_then(|at| state.joins().at(firing.uid, at)).map(|join| join.period);
    let of_period = period.into_iter().flat_map(|period| {
        state
            .live_firings_of(firing.uid)
            .filter(move |live| live.period() == Some(period) && !live.is_notification())
    });
    let mut others = reruns.chain(of_period).filter(|live| live.id != firing);
    others
        .find(|live| worker.is_none() || live.worker.as_deref().map(|name| &**name) == worker)
        .map(|live| live.id)
}

/// Returns the schedules that run after one, directly or not, the nearest first.
pub fn downstream(state: &MachineState, name: &ScheduleName) -> Vec<ScheduleName> {
    let (mut found, mut seen) = (vec![name.clone()], BTreeSet::new());
    for index in 0..MAX_VISITED {
        let Some(name) = found.get(index).cloned() else { break };
        let new = state.joins().dependents(&name).filter(|uid| seen.insert(*uid));
        found.extend(new.filter_map(|uid| Some(state.schedule(uid)?.name.clone())));
    }
    found.into_iter().skip(1).take(MAX_VISITED).collect()
}

/// Returns a schedule's period that contains `at`, and the upstream schedules that have not succeeded in it. `None` if
/// the schedule has started in that period, or waits for none.
fn missing_upstream(
    state: &MachineState,
    uid: ScheduleUid,
    at: Timestamp,
) -> Option<(Period, Vec<ScheduleName>)> {
    let join = state.joins().at(uid, at).filter(|join| !join.has_started())?;
    Some((join.period, join.missing(&state.schedule(uid)?.definition)))
        .filter(|(_, missing)| !missing.is_empty())
}

/// Returns the failed firings of the latest scheduled time that has any in `period`. With `deliver: every_worker`, there
/// can be one for each worker.
fn last_failures(state: &MachineState, uid: ScheduleUid, period: Period) -> Vec<FiringId> {
    let of_period = state.dead_letters().of(uid).rev().filter(|letter| {
        !matches!(letter.kind, FiringKind::Notification(_))
            && period.covers(letter.chain_time().unwrap_or(letter.firing.scheduled_at))
    });
    let (mut last, mut workers) = (None, BTreeSet::new());
    let of_time = of_period
        .take_while(|letter| *last.get_or_insert(letter.firing.scheduled_at) == letter.firing.scheduled_at);
    of_time.filter(|letter| workers.insert(&letter.worker)).map(|letter| letter.firing).collect()
}
