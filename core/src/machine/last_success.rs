//! The last success of a schedule: the scheduled time up to which it has done its work. An incremental job continues from there.
//!
//! It belongs to the name, so it outlasts a deletion for as long as the ledger has that deletion.

use serde::{Deserialize, Serialize};

use super::ApplyContext;
use crate::model::definition::ScheduleName;
use crate::model::event::Event;
use crate::model::firing::{Firing, FiringId, Work};
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply};
use crate::primitives::format::{Gate, Needs, ReplayGate};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;
use crate::state::deleted::DeletedSchedule;

/// Replaces the last success of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLastSuccess {
    pub name: ScheduleName,
    /// `None` clears it, so that the next run is like a first one.
    pub to: Option<Timestamp>,
    pub request: RequestMeta,
    pub needs: Needs<12>,
}

pub(super) fn set(cx: &mut ApplyContext<'_>, command: &SetLastSuccess) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).ok_or(Rejection::NotFound)?;
    let uid = schedule.uid;
    if command.to.is_some_and(|to| to > cx.commit.at || to <= Timestamp::EPOCH) {
        return Err(Rejection::Invalid(
            "the last success must be in the past, and after the start of 1970".into(),
        ));
    }
    if schedule.succeeded_for() == command.to {
        return Ok(Reply::Changed(false));
    }
    // Such a run keeps the span that it was given, and its success would then undo this command.
    let has_span = |it: &Firing| it.work().is_whole() && (it.lease().is_some() || it.checkpoint.0.is_some());
    if cx.state.live_firings_of(uid).any(|it| has_span(it)) {
        let why = "a run is in progress, and would move the last success again; pause the schedule, and wait for that run or cancel it";
        return Err(Rejection::Invalid(why.into()));
    }
    cx.state.update_unindexed(uid, |it| it.succeeded_for.0 = command.to.unwrap_or(Timestamp::EPOCH));
    cx.emit(Event::LastSuccessSet { uid, to: command.to, by: command.request.by.clone(), needs: Needs });
    Ok(Reply::Changed(true))
}

/// Moves it forward for a firing that has succeeded.
pub(super) fn record(cx: &mut ApplyContext<'_>, id: FiringId, work: Work) {
    let counts = if cx.has(Gate::ExactSpans) { work.is_whole() } else { !id.run.has_place() };
    if cx.has(ReplayGate::LastSuccess) && counts {
        cx.state.update_unindexed(id.uid, |it| it.succeeded_for.0 = it.succeeded_for.0.max(id.scheduled_at));
        cx.state.deleted.record_success(id.uid, id.scheduled_at);
    }
}

/// Keeps it for the name of a schedule that a user is about to delete.
pub(super) fn keep(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let Some(schedule) = cx.state.schedule(uid) else { return };
    let may_have_one = schedule.succeeded_for().is_some() || schedule.unfinished > 0;
    if !may_have_one || !cx.has(Gate::LastSuccessByName) {
        return;
    }
    let deleted = DeletedSchedule {
        uid,
        name: schedule.name.clone(),
        succeeded_for: schedule.succeeded_for.0,
        index: cx.commit.index,
    };
    let quota = cx.quota(|sizes| sizes.deleted_schedules);
    cx.state.deleted.insert(deleted, quota);
}
