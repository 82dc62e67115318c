//! Re-runs, and triggers with a given scheduled time: run a past scheduled time again on a user's request.
//!
//! Earlier runs are only in the ledger, so the proposer chooses the run number. It is unused if nothing else
//! has fired below the watermark since then (`refired`). Run zero of a time after the watermark belongs to
//! ticks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::start::NewFiring;
use super::trigger;
use crate::definition::Overlap;
use crate::firing::{FiringId, FiringKind, RunsFor};
use crate::format::Since;
use crate::id::RerunNumber;
use crate::idempotency::RequestMeta;
use crate::reply::{Rejection, Reply};
use crate::schedule::Schedule;
use crate::time::Timestamp;
use crate::trace::TraceContext;

/// Runs a scheduled time again. With run zero, runs one that has not fired yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rerun {
    /// The id of the new firing. The proposer has read in the ledger that its run number is unused.
    pub firing: FiringId,
    /// The reason: [`FiringKind::Rerun`], or [`FiringKind::Manual`] for a trigger with a given scheduled
    /// time.
    pub kind: FiringKind,
    /// The number of re-fired times of the schedule when the proposer read the ledger. If it differs, the
    /// command is stale.
    pub refired: u64,
    /// Replaces the payload of the definition.
    pub payload: Option<Box<str>>,
    /// Replaces the overlap rule of the definition.
    pub overlap: Option<Overlap>,
    /// The worker whose firing is repeated (`deliver: every_worker`). `None` runs the scheduled time on all of
    /// them.
    pub worker: Option<Arc<str>>,
    /// The key of the timer whose firing is repeated.
    pub timer: Since<5, Option<Box<str>>>,
    /// What the repeated firing ran for.
    pub runs_for: Since<6, RunsFor>,
    /// The trace of the request.
    pub trace: Since<7, Option<TraceContext>>,
    /// The request.
    pub request: RequestMeta,
}

pub(super) fn rerun(cx: &mut ApplyContext<'_>, command: &Rerun) -> Result<Reply, Rejection> {
    let id = command.firing;
    let schedule = cx.state.schedule(id.uid).ok_or(Rejection::NotFound)?;
    check(schedule, command, cx.commit.at)?;
    if is_notification(cx, id) {
        return Err(Rejection::Invalid(
            "a notification cannot be run again: run the firing again that it reports".into(),
        ));
    }
    if cx.state.firing(id).is_some() {
        return Err(Rejection::StalePlan);
    }
    let (payload, worker) = (command.payload.clone(), command.worker.clone());
    let new = NewFiring {
        payload,
        worker,
        timer: command.timer.0.clone(),
        runs_for: command.runs_for.0,
        trace: command.trace.0,
        ..NewFiring::of(id, command.kind)
    };
    let Some(reply) = trigger::fire_by_request(cx, new, command.overlap)? else {
        return Ok(Reply::Overlapped);
    };
    // Removes the dead letters of this scheduled time, because it runs again.
    cx.state.dead_letters.remove_runs(id, command.worker.as_ref());
    cx.state.update_unindexed(id.uid, |schedule| {
        schedule.refire_count += 1;
        if command.kind == FiringKind::Manual {
            // Makes a concurrent trigger for the same scheduled time stale.
            schedule.last_manual_time = schedule.last_manual_time.max(id.scheduled_at);
        }
    });
    Ok(reply)
}

/// Returns true if the first run of this scheduled time was a notification. Running it again would fire the
/// schedule instead. Only known while it is unfinished or a dead letter.
fn is_notification(cx: &ApplyContext<'_>, id: FiringId) -> bool {
    let first = FiringId { run: RerunNumber(*id.run.all_runs().start()), ..id };
    cx.state.firing(first).is_some_and(|firing| firing.is_notification())
        || cx
            .state
            .dead_letters()
            .get(first)
            .is_some_and(|letter| matches!(letter.kind, FiringKind::Notification(_)))
}

fn check(schedule: &Schedule, command: &Rerun, now: Timestamp) -> Result<(), Rejection> {
    let id = command.firing;
    let first = id.run.shown() == 0;
    match command.kind {
        FiringKind::Rerun if first => {
            return Err(Rejection::Invalid("a re-run needs a run number above 0".into()));
        }
        FiringKind::Rerun | FiringKind::Manual => {}
        FiringKind::Scheduled
        | FiringKind::CatchUp
        | FiringKind::Backfill(_)
        | FiringKind::FollowUp(_)
        | FiringKind::Notification(_)
        | FiringKind::Timer(_) => {
            return Err(Rejection::Invalid("the kind must be a re-run or a trigger".into()));
        }
    }
    let is_current = schedule.refire_count == command.refired && id.scheduled_at <= now;
    // The first run of a time after the watermark belongs to ticks.
    let is_free = !first || id.scheduled_at <= schedule.watermark;
    if is_current && is_free { Ok(()) } else { Err(Rejection::StalePlan) }
}
