//! Triggers: run a schedule once, now, on a user's request.

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::namespace;
use super::refusal::Refusal;
use super::start::{self, NewFiring};
use crate::definition::{Overlap, ScheduleName};
use crate::firing::{FiringId, FiringKind, RunsFor};
use crate::format::Since;
use crate::id::RerunNumber;
use crate::idempotency::RequestMeta;
use crate::period::Period;
use crate::reply::{DecidedFiring, Rejection, Reply};
use crate::schedule::ScheduleVersion;
use crate::time::Timestamp;
use crate::trace::TraceContext;

/// Fires a schedule once, now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// The name of the schedule.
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
    /// The trace of the request.
    pub trace: Since<7, Option<TraceContext>>,
    /// The request.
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
    let new = NewFiring { payload, runs_for, trace, ..NewFiring::of(id, FiringKind::Manual) };
    let Some(reply) = fire_by_request(cx, new, command.overlap)? else { return Ok(Reply::Overlapped) };
    cx.state.update_unindexed(id.uid, |schedule| schedule.last_manual_time = command.scheduled_at);
    Ok(reply)
}

/// Creates a firing on a user's request, with the user's overlap rule if given. Returns `None` if the rule
/// skips it. With `deliver: every_worker`, the reply contains the first of the firings.
pub(super) fn fire_by_request(
    cx: &mut ApplyContext<'_>,
    new: NewFiring,
    overlap: Option<Overlap>,
) -> Result<Option<Reply>, Rejection> {
    let id = new.id;
    let schedule = cx.state.schedule(id.uid).ok_or(Rejection::NotFound)?;
    let decided = DecidedFiring { id, kind: new.kind, revision: schedule.revision, decided: cx.commit };
    let name = schedule.name.clone();
    let mode = overlap.unwrap_or(schedule.definition.policy.overlap);
    match start::admit_and_start(cx, new, mode) {
        Ok(()) => Ok(Some(Reply::Fired(decided))),
        Err(Refusal::NoWorker) => Err(Rejection::NoWorker),
        Err(Refusal::NamespaceLimit) => Err(namespace::limit_reached(name.namespace(), "firings")),
        Err(Refusal::Overlap) => Ok(None),
    }
}
