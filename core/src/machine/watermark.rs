//! Moves a watermark forward: an operator skips scheduled times. A watermark never moves back; a backfill
//! runs past times again.

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::decide::{self, Decision};
use super::dropped::{self, Skip};
use super::{lifecycle, schedule};
use crate::definition::ScheduleName;
use crate::event::{Event, SkipReason};
use crate::idempotency::{Precondition, RequestMeta};
use crate::reply::{Rejection, Reply};
use crate::schedule::{Schedule, ScheduleVersion};
use crate::time::Timestamp;

/// Moves the watermark to `to` and skips the undecided times before it. To run past times again, use a
/// [`super::backfill::CreateBackfill`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetWatermark {
    /// The name of the schedule.
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for everything that is due up to `at`, if the schedule is active.
    pub before: Option<Decision>,
    /// The new watermark. Must be later than the current one.
    pub to: Timestamp,
    /// The skipped times, if there are any.
    pub skip: Option<Skip>,
    /// The first scheduled time after `to`.
    pub next_at: Option<Timestamp>,
    /// The request.
    pub request: RequestMeta,
}

/// Decides everything that is due now, with the catch-up rule. Then skips the later times up to `to`. The
/// watermark can be ahead of the log's time afterwards.
pub(super) fn set_watermark(cx: &mut ApplyContext<'_>, command: &SetWatermark) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    schedule::check(Some(&schedule), Precondition::None, command.seen)?;
    if !schedule.is_active() {
        return Err(Rejection::Invalid("only an active schedule's watermark can be moved".into()));
    }
    // Checks everything before the first change, because a rejected command must have no effect.
    check(&schedule, command)?;
    schedule::decide_before(cx, &schedule, command.before.as_ref())?;
    // The schedule can have finished with its last due time.
    if cx.state.schedule(schedule.uid).is_some_and(|schedule| schedule.is_active()) {
        skip_ahead(cx, &schedule, command);
    }
    let reply = schedule::reply_now(cx, schedule.uid);
    lifecycle::remove_if_done(cx, schedule.uid);
    Ok(reply)
}

fn check(schedule: &Schedule, command: &SetWatermark) -> Result<(), Rejection> {
    let mark = command.before.as_ref().map_or(schedule.watermark, |before| before.mark);
    let is_valid = command.to > mark.max(schedule.watermark)
        && command.next_at.is_none_or(|next_at| next_at > command.to)
        && command
            .skip
            .as_ref()
            .is_none_or(|skip| skip.from > mark && skip.from <= skip.to && skip.to <= command.to);
    if is_valid { Ok(()) } else { Err(Rejection::StalePlan) }
}

fn skip_ahead(cx: &mut ApplyContext<'_>, schedule: &Schedule, command: &SetWatermark) {
    let uid = schedule.uid;
    cx.emit(Event::WatermarkSet { uid, to: command.to, by: command.request.by.clone() });
    if let Some(skip) = &command.skip {
        dropped::times(cx, (uid, schedule.revision), &Skip { reason: SkipReason::Superseded, ..*skip }, None);
    }
    decide::move_watermark(cx, uid, command.to, command.next_at);
    let moment = cx.commit;
    cx.state.update(uid, |schedule| {
        lifecycle::stamp(schedule, moment.at, moment.index, &command.request.by);
    });
}
