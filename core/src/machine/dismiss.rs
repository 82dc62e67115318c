//! Dismisses the failure of a schedule, for example after someone has done its work by hand. The ledger keeps the
//! results.

use serde::{Deserialize, Serialize};

use super::{ApplyContext, missed_work, notice, problem};
use crate::model::definition::ScheduleName;
use crate::model::event::{DISMISS_FAILURE, Event};
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply};
use crate::primitives::format::Needs;
use crate::primitives::id::ScheduleUid;

/// Forgets the failures and the lost work of a schedule, so that it is healthy until the next of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DismissFailure {
    pub name: ScheduleName,
    pub request: RequestMeta,
    pub needs: Needs<7>,
}

pub(super) fn dismiss(cx: &mut ApplyContext<'_>, command: &DismissFailure) -> Result<Reply, Rejection> {
    let uid = cx.state.named(&command.name).ok_or(Rejection::NotFound)?.uid;
    Ok(Reply::Changed(forget_failures(cx, uid, &command.request.by)))
}

/// Dismisses the failure of a schedule if the discarded dead letter was its last one.
pub(super) fn dead_letter_discarded(cx: &mut ApplyContext<'_>, uid: ScheduleUid, by: &str) {
    let is_failing = cx.state.schedule(uid).is_some_and(|schedule| schedule.consecutive_failures > 0);
    if cx.since(7) && is_failing && !cx.state.dead_letters.has_schedule(uid) {
        forget_failures(cx, uid, by);
    }
}

/// Returns false if there was nothing to forget.
fn forget_failures(cx: &mut ApplyContext<'_>, uid: ScheduleUid, by: &str) -> bool {
    let Some(schedule) = cx.state.schedule(uid).cloned() else { return false };
    let (has_lost_work, is_missing) = (missed_work::clear_loss(cx, uid), cx.state.is_missing(uid));
    if schedule.consecutive_failures == 0 && !has_lost_work && !is_missing {
        return false;
    }
    cx.state.roster.retain_failures(uid, |_| false);
    cx.state.update_unindexed(uid, |schedule| schedule.consecutive_failures = 0);
    if is_missing {
        notice::expect_success(cx, uid);
    }
    // If something else is wrong, the leader opens a new problem. Only a resume ends a pause.
    if !schedule.is_paused_by_rule() {
        problem::close(cx, uid, Some(&format!("{by} has dismissed it")));
    }
    let (action, target) = (DISMISS_FAILURE.into(), schedule.name.as_str().into());
    cx.emit(Event::ActionRecorded { action, target, by: by.into() });
    true
}
