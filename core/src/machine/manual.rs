//! Firings on a user's request: triggers, re-runs and cancellations.
//!
//! A trigger runs a schedule once, now. A re-run, or a trigger with a given scheduled time, runs a past time again.
//! Earlier runs are only in the ledger, so the proposer chooses the run number, which is still unused if nothing else
//! has fired below the watermark since (`refired`). Run zero of a time after the watermark is reserved for ticks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::dropped::Canceller;
use super::start::{self, NewFiring};
use super::{ApplyContext, finish, fixed_delay, lifecycle, namespace};
use crate::model::definition::{Overlap, ScheduleName};
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::firing::{FiringId, FiringKind, RunsFor, Work};
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{DecidedFiring, Rejection, Reply};
use crate::model::schedule::{Schedule, ScheduleVersion};
use crate::model::trace::TraceContext;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::RerunNumber;
use crate::primitives::time::Timestamp;
use crate::query::admission::NotAdmitted;
use crate::recurrence::period::Period;

/// Fires a schedule once, now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The scheduled time of the new firing. It must not be a regular scheduled time. The command is stale
    /// unless it is later than the watermark and the last trigger. So two triggers in one millisecond cannot
    /// get the same id.
    pub scheduled_at: Timestamp,
    /// Replaces the payload of the definition.
    pub payload: Option<Box<str>>,
    /// Replaces the overlap rule of the definition.
    pub overlap: Option<Overlap>,
    /// For a schedule that runs after others: the period that contains the scheduled time.
    pub period: Since<6, Option<Period>>,
    pub trace: Since<7, Option<TraceContext>>,
    pub request: RequestMeta,
}

/// Runs a scheduled time again. With run zero, runs one that has not fired yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rerun {
    /// The id of the new firing. The proposer has read in the ledger that its run number is unused.
    pub firing: FiringId,
    /// The reason: [`FiringKind::Rerun`], [`FiringKind::Restart`], or [`FiringKind::Manual`] for a trigger with a given
    /// scheduled time.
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
    /// Whether the repeated firing was a follow-up of an item.
    pub follows_item: Since<12, bool>,
    pub trace: Since<7, Option<TraceContext>>,
    pub request: RequestMeta,
}

/// Cancels a firing at once. Later reports of its holder are rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelFiring {
    pub firing: FiringId,
    pub request: RequestMeta,
}

pub(super) fn trigger(cx: &mut ApplyContext<'_>, command: &Trigger) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).ok_or(Rejection::NotFound)?;
    if command.seen != Some(schedule.seen()) {
        return Err(Rejection::StalePlan);
    }
    // Between the last decided time and now, a time is free for this firing.
    let id = FiringId { uid: schedule.uid, scheduled_at: command.scheduled_at, run: RerunNumber(0) };
    if command.scheduled_at <= schedule.manual_time_after(cx.commit.at)
        || command.scheduled_at > cx.commit.at
        || cx.state.firing(id).is_some()
    {
        return Err(Rejection::StalePlan);
    }
    let runs_for = RunsFor { chain_at: None, period: command.period.0 };
    let (payload, trace) = (command.payload.clone(), command.trace.0);
    let new = NewFiring { payload, runs_for, trace, ..NewFiring::new(id, FiringKind::Manual) };
    let Some(reply) = fire_by_request(cx, &new, command.overlap)? else { return Ok(Reply::Overlapped) };
    cx.state.update_unindexed(id.uid, |schedule| schedule.last_manual_time = command.scheduled_at);
    Ok(reply)
}

/// Creates a firing on a user's request, with the user's overlap rule if given. Returns `None` if the rule
/// skips it. With `deliver: every_worker`, the reply contains the first of the firings.
pub(super) fn fire_by_request(
    cx: &mut ApplyContext<'_>,
    new: &NewFiring,
    overlap: Option<Overlap>,
) -> Result<Option<Reply>, Rejection> {
    let id = new.id;
    let schedule = cx.state.schedule(id.uid).ok_or(Rejection::NotFound)?;
    let decided = DecidedFiring { id, kind: new.kind, revision: schedule.revision, decided: cx.commit };
    let name = schedule.name.clone();
    let mode = overlap.unwrap_or(schedule.definition.policy.overlap);
    match start::admit_and_start(cx, new, mode) {
        Ok(()) => Ok(Some(Reply::Fired(decided))),
        Err(NotAdmitted::NoWorker) => Err(Rejection::NoWorker),
        Err(NotAdmitted::NamespaceLimit) => Err(namespace::limit_reached(name.namespace(), "firings")),
        Err(NotAdmitted::Overlap | NotAdmitted::Backlog) => Ok(None),
    }
}

pub(super) fn rerun(cx: &mut ApplyContext<'_>, command: &Rerun) -> Result<Reply, Rejection> {
    let id = command.firing;
    let schedule = cx.state.schedule(id.uid).ok_or(Rejection::NotFound)?;
    check_rerun(schedule, command, cx.commit.at)?;
    if is_notification(cx, id) {
        return Err(Rejection::Invalid(
            "a notification cannot be run again: run the firing again that it reports".into(),
        ));
    }
    if cx.state.firing(id).is_some() {
        return Err(Rejection::StalePlan);
    }
    let (payload, worker) = (command.payload.clone(), command.worker.clone());
    let inherited_work = match command.follows_item.0 {
        true => Work::Item,
        // The cluster repeats the present run of a fixed delay.
        false if command.kind.starts_delay() => Work::Live,
        false => Work::Past,
    };
    let new = NewFiring {
        inherited_work,
        payload,
        worker,
        timer: command.timer.0.clone(),
        runs_for: command.runs_for.0,
        trace: command.trace.0,
        ..NewFiring::new(id, command.kind)
    };
    let Some(reply) = fire_by_request(cx, &new, command.overlap)? else {
        return Ok(Reply::Overlapped);
    };
    // Removes the dead letters of this scheduled time, because it runs again.
    for letter in cx.state.dead_letters.remove_runs(id, command.worker.as_ref()) {
        keep_dead_letter(cx, letter);
    }
    if command.kind.starts_delay() {
        fixed_delay::restarted(cx, id.uid);
    }
    cx.state.update_unindexed(id.uid, |schedule| {
        schedule.refire_count += 1;
        if command.kind == FiringKind::Manual {
            // Makes a concurrent trigger for the same scheduled time stale.
            schedule.last_manual_time = schedule.last_manual_time.max(id.scheduled_at);
        }
    });
    Ok(reply)
}

/// Hands a dead letter to the firing that this entry has created in its place.
fn keep_dead_letter(cx: &mut ApplyContext<'_>, letter: Arc<DeadLetterRecord>) {
    if !cx.has(ReplayGate::CancellationUndoes) {
        return;
    }
    let mut new = cx.state.live_runs_of(letter.firing).filter(|firing| firing.decided == cx.commit);
    let rerun = new.find(|firing| firing.worker.is_none() || firing.worker == letter.worker).map(|it| it.id);
    drop(new);
    if let Some(rerun) = rerun {
        cx.state.change_firing(rerun, |firing| firing.dead_letter = Since(Some(letter)));
    }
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

fn check_rerun(schedule: &Schedule, command: &Rerun, now: Timestamp) -> Result<(), Rejection> {
    let id = command.firing;
    let first = id.run.shown() == 0;
    match command.kind {
        FiringKind::Rerun | FiringKind::Restart(_) if first => {
            return Err(Rejection::Invalid("a re-run needs a run number above 0".into()));
        }
        FiringKind::Rerun | FiringKind::Restart(_) | FiringKind::Manual => {}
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

pub(super) fn cancel(cx: &mut ApplyContext<'_>, command: &CancelFiring) -> Result<Reply, Rejection> {
    let firing = cx.state.firing(command.firing).cloned().ok_or(Rejection::NotFound)?;
    finish::cancel(cx, &firing, Canceller::User(&command.request.by));
    lifecycle::remove_if_done(cx, firing.id.uid);
    Ok(Reply::FiringCancelled((&*firing).into()))
}
