//! Finds the firing that a ping belongs to.
//!
//! A run with an id (`rid`) owns the firing of its first ping. Without one, a result belongs to the newest start, as in
//! Healthchecks. No ping goes to a scheduled time before one that has had a ping, so a later run never hides a missed
//! one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::model::firing::{Firing, FiringId, FiringResult};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::{Span, Timestamp};

/// For this long after a result, another one can be the retry of a client whose response was lost.
const REPEATS_WITHIN: Span = Span::from_secs(60);
/// A run that begins this long before a scheduled time was probably meant for it.
const NEARLY: Span = Span::from_secs(60);
/// A run that begins this long before a scheduled time counts for it, if no other comes.
const CLOCK_TOLERANCE: Span = Span::from_secs(30);
/// The largest difference between two time zones.
const ZONES_APART: Span = Span::from_secs(26 * 3_600);
/// The number of run ids that a schedule remembers.
const KEPT_RUNS: usize = 32;

/// One request of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Request {
    /// Whether it has a result. Otherwise it is a start.
    pub is_result: bool,
    /// A hash of the id that the job has given its run.
    pub run: Option<u64>,
    pub at: Timestamp,
}

/// What a ping belongs to.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// This firing.
    Firing(&'a Arc<Firing>),
    /// A run that has reported its result already.
    Ended,
    /// A run that no firing waits for.
    Unexpected,
}

/// What a schedule remembers of its pings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PingLog {
    /// The firing of the run that has begun last.
    last: Option<FiringId>,
    /// The newest scheduled time that has had a ping.
    newest: Option<Timestamp>,
    /// When the last result has come.
    result_at: Option<Timestamp>,
    /// When the last run has begun that no firing waited for.
    pub(crate) unexpected_at: Option<Timestamp>,
    /// The last runs with an id, the oldest first.
    runs: Vec<Run>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    id: u64,
    firing: FiringId,
    result_at: Option<Timestamp>,
}

impl PingLog {
    /// Records a ping for a firing, which is as it was before.
    pub(crate) fn record(&mut self, request: Request, firing: &Firing) {
        let result_at = request.is_result.then_some(request.at);
        if firing.lease().is_none() {
            self.last = Some(firing.id);
            self.newest = self.newest.max(Some(firing.id.scheduled_at));
        }
        self.result_at = result_at.or(self.result_at);
        if let Some(id) = request.run {
            self.runs.retain(|run| run.id != id);
            self.runs.push(Run { id, firing: firing.id, result_at });
            self.runs.drain(..self.runs.len().saturating_sub(KEPT_RUNS));
        }
    }
}

/// Returns what a ping for a schedule belongs to.
pub fn owner(state: &MachineState, uid: ScheduleUid, request: Request) -> Owner<'_> {
    let open = || state.live_firings_of(uid).filter(|firing| firing.definition.target.ping().is_some());
    let started = || open().filter(|firing| firing.lease().is_some());
    let waiting = || open().filter(|firing| firing.lease().is_none());
    if !state.has(ReplayGate::PingRuns) {
        let oldest = started().next().filter(|_| request.is_result);
        return oldest.or_else(|| waiting().next_back()).map_or(Owner::Unexpected, Owner::Firing);
    }
    let empty = PingLog::default();
    let log = state.pings.get(&uid).unwrap_or(&empty);
    let is_recent = |at: Option<Timestamp>| at.is_some_and(|at| request.at.since(at) < REPEATS_WITHIN);
    if let Some(run) = log.runs.iter().find(|run| Some(run.id) == request.run) {
        match state.firing(run.firing) {
            Some(firing) => return Owner::Firing(firing),
            None if request.is_result && is_recent(run.result_at) => return Owner::Ended,
            None => {}
        }
    }
    let is_missed = |firing: &Firing| firing.kind.has_own_time() && Some(firing.id.scheduled_at) < log.newest;
    let waiting = waiting().rfind(|firing| !is_missed(firing));
    let is_of_other =
        |firing: &Firing| request.run.is_some() && log.runs.iter().any(|run| run.firing == firing.id);
    let newest = || {
        started()
            .filter(|firing| !is_of_other(firing))
            .max_by_key(|firing| firing.lease().map(|it| it.fencing_token))
    };
    let current = match log.last {
        Some(last) => state.firing(last).filter(|firing| firing.lease().is_some() && !is_of_other(firing)),
        None => newest(),
    };
    let firing = if request.is_result {
        // An older start is a killed run, or one that overlaps and has no id.
        current
            .or(waiting)
            .or_else(|| (request.run.is_none() && !is_recent(log.result_at)).then(newest).flatten())
    } else {
        waiting.or(current.filter(|_| request.run.is_none()))
    };
    firing.map_or(Owner::Unexpected, Owner::Firing)
}

/// Returns true if a run began just before the time of a firing that has had no ping. A run counts for one time only.
pub(crate) fn claim_early_run(state: &mut MachineState, firing: &Firing) -> bool {
    let is_early = firing.definition.target.ping().is_some()
        && unexpected_before(state, firing).is_some_and(|early| early <= CLOCK_TOLERANCE);
    if is_early && let Some(log) = state.pings.get_mut(&firing.id.uid) {
        log.unexpected_at = None;
    }
    is_early
}

/// Returns true if the last run that no firing waited for is the latest result of the schedule, and a success.
pub(crate) fn has_early_success(state: &MachineState, firing: &Firing) -> bool {
    let began_at = state.pings.get(&firing.id.uid).and_then(|log| log.unexpected_at);
    let latest = state.schedule(firing.id.uid).and_then(|schedule| schedule.newest_outcomes().next());
    latest.is_some_and(|run| Some(run.scheduled_at) == began_at && run.state == FiringResult::Succeeded)
}

/// Returns the error of a firing that has had no ping.
pub(crate) fn absence(state: &MachineState, firing: &Firing, grace: Span) -> String {
    let error = format!("no ping within {grace}");
    let was_last = state.pings.get(&firing.id.uid).is_some_and(|log| log.newest == log.unexpected_at);
    match unexpected_before(state, firing) {
        Some(early) if early <= NEARLY => {
            format!("{error}; one came {early} before the scheduled time, so check the clock of the job")
        }
        Some(early) if early <= ZONES_APART && was_last && state.has(ReplayGate::EarlyPings) => {
            let early = Span::from_secs((early.as_millis() + 30_000) / 60_000 * 60);
            format!("{error}; the last one came {early} before the scheduled time, so check the time zone")
        }
        Some(_) | None => error,
    }
}

/// Returns how long before the time of a firing the last run began that no firing waited for.
fn unexpected_before(state: &MachineState, firing: &Firing) -> Option<Span> {
    let (at, scheduled_at) = (state.pings.get(&firing.id.uid)?.unexpected_at?, firing.id.scheduled_at);
    (at < scheduled_at && firing.kind.has_own_time()).then(|| scheduled_at.since(at))
}
