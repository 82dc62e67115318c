//! Drops work: scheduled times, follow-ups and firings that will not run.
//!
//! No other file writes the ledger rows that say so, and each function here also informs [`super::alerts::missed_work`], on
//! which health is based. So a new reason to drop work cannot go unnoticed: it needs an arm in one of the matches
//! there.

use std::sync::Arc;

use super::ApplyContext;
use super::alerts::{missed_work, notice};
pub use crate::model::decision::Skip;
use crate::model::event::{BY_CATCH_UP, BY_EARLY_PING, BY_RESTORE, DropReason, Event, SkipReason};
use crate::model::firing::Firing;
use crate::model::follow_up::{FollowUp, FollowUpAction};
use crate::primitives::format::{Needs, ReplayGate, Since};
use crate::primitives::id::{Revision, ScheduleUid};
use crate::query::admission::NotAdmitted;
use crate::state::problem::Reason;

/// Who cancels a firing.
#[derive(Debug, Clone, Copy)]
pub(super) enum Canceller<'a> {
    User(&'a str),
    /// A newer firing, with `overlap: replace` or `terminate`.
    Overlap,
    /// Up to format version 11: `catch_up`, because the firing has waited for too long.
    CatchUp,
    /// A restore, for a ping or a backup of the past.
    Restore,
    /// A job whose clock is slightly ahead has run for this time already.
    EarlyPing,
}

impl From<NotAdmitted> for SkipReason {
    fn from(reason: NotAdmitted) -> Self {
        match reason {
            NotAdmitted::Overlap => Self::Overlap,
            NotAdmitted::Backlog => Self::Backlog,
            NotAdmitted::NoWorker => Self::NoWorker,
            NotAdmitted::NamespaceLimit => Self::NamespaceLimit(Needs),
        }
    }
}

impl From<NotAdmitted> for DropReason {
    fn from(reason: NotAdmitted) -> Self {
        match reason {
            NotAdmitted::Overlap | NotAdmitted::Backlog => Self::Overlap,
            NotAdmitted::NoWorker => Self::NoWorker,
            NotAdmitted::NamespaceLimit => Self::NamespaceLimit(Needs),
        }
    }
}

/// Records that a firing is cancelled. `finish::cancel` ends it.
pub(super) fn firing(cx: &mut ApplyContext<'_>, firing: &Firing, canceller: Canceller<'_>) {
    let (by, loss) = match canceller {
        Canceller::User(name) => (name, None),
        Canceller::Overlap => ("campanile", Some(Reason::Replaced)),
        Canceller::CatchUp => (BY_CATCH_UP, Some(reason_for_wait(firing))),
        Canceller::Restore => (BY_RESTORE, None),
        Canceller::EarlyPing => (BY_EARLY_PING, None),
    };
    cx.emit(Event::Cancelled { firing: firing.id, by: by.into() });
    loss.into_iter().for_each(|reason| missed_work::firing_cancelled(cx, firing, reason));
}

/// Records that a run is skipped while it waits. `finish::skip` ends it.
pub(super) fn run(cx: &mut ApplyContext<'_>, run: &Firing, reason: SkipReason) {
    let loss = match reason {
        SkipReason::PausedGap => return,
        SkipReason::TooLate => Reason::TooLate,
        SkipReason::Overlap => Reason::Stuck,
        SkipReason::NoWorker => Reason::Waiting,
        SkipReason::Coalesced
        | SkipReason::Superseded
        | SkipReason::Limit
        | SkipReason::Backlog
        | SkipReason::Frozen(_)
        | SkipReason::NamespaceLimit(_) => reason_for_wait(run),
    };
    missed_work::firing_cancelled(cx, run, loss);
    notice::skipped(cx, run.id, reason, 1);
}

fn reason_for_wait(firing: &Firing) -> Reason {
    if firing.waits_for_its_job() {
        Reason::Stuck
    } else if !firing.is_queued_webhook.0 {
        Reason::Waiting
    } else if firing.definition.target.limiting_queue().is_some() {
        Reason::QueueLimit
    } else {
        Reason::Unsent
    }
}

/// Asks the holder of a running firing to stop, so that a newer one can start.
pub(super) fn request_stop(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if firing.cancel_requested_at.is_none() {
        let at = cx.commit.at;
        cx.state.change_firing(firing.id, |firing| firing.cancel_requested_at = Some(at));
        if firing.awaits_timeout() {
            // No node is left to stop the request.
            super::phase::end_lease_at(cx, firing.id, at);
        }
        cx.emit(Event::CancelRequested { firing: firing.id });
        missed_work::firing_cancelled(cx, firing, Reason::Replaced);
    }
}

/// Skips a range of scheduled times. `freeze` is the name of the freeze that is the reason.
pub(super) fn times(
    cx: &mut ApplyContext<'_>,
    (uid, revision): (ScheduleUid, Revision),
    &Skip { reason, from, to, count }: &Skip,
    freeze: Option<Arc<str>>,
) {
    notice::times_skipped(cx, uid, reason, to, count);
    super::fixed_delay::start_delay(cx, uid, None);
    cx.emit(Event::Skipped { uid, revision, reason, from, to, count, freeze: Since(freeze) });
}

/// Drops a follow-up.
pub(super) fn follow_up(cx: &mut ApplyContext<'_>, follow_up: &FollowUp, reason: DropReason) {
    notice::follow_up_dropped(cx, follow_up, reason);
    emit_follow_up(cx, follow_up, reason);
}

/// Drops the result of an upstream firing whose period is unusable. Health learns of that from format version 7 on.
pub(super) fn upstream_result(cx: &mut ApplyContext<'_>, result: &FollowUp, reason: DropReason) {
    if cx.has(ReplayGate::LostFollowUpAlerts) {
        follow_up(cx, result, reason)
    } else {
        emit_follow_up(cx, result, reason)
    }
}

fn emit_follow_up(cx: &mut ApplyContext<'_>, follow_up: &FollowUp, reason: DropReason) {
    let present = cx.state.follower(follow_up).map(|follower| &follower.name);
    let to = match &follow_up.next {
        FollowUpAction::Trigger(name) => present.or(Some(name)),
        FollowUpAction::Notify { .. } => None,
        FollowUpAction::Join { .. } => present,
    };
    cx.emit(Event::FollowUpDropped { cause: follow_up.cause.firing, to: to.cloned(), reason });
}
