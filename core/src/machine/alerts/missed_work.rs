//! Records the work that a schedule misses ([`MissedWork`]), until its next success. [`crate::query::health`] evaluates
//! it.

use crate::machine::ApplyContext;
use crate::model::definition::{CatchUp, CatchUpMode};
use crate::model::event::{DropReason, SkipReason};
use crate::model::firing::{Firing, FiringId};
use crate::model::follow_up::{FollowUp, FollowUpAction};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::spec::Spec;
use crate::state::problem::{Loss, MissedWork, Reason};

/// A run that a freeze has skipped does not count as missed if the next one is due this soon after the freeze. It
/// decides replicated state, so it must not be one of the grace periods of [`crate::query::health`], which any release
/// can change.
const NEXT_TIME_SOON: Span = Span::from_secs(2 * 3_600);

/// Records scheduled times that were skipped.
pub(super) fn times_skipped(cx: &mut ApplyContext<'_>, uid: ScheduleUid, reason: SkipReason, count: u64) {
    let reason = match reason {
        // A newer time runs instead, or a user has decided so.
        SkipReason::Coalesced | SkipReason::Limit | SkipReason::Superseded | SkipReason::PausedGap => return,
        SkipReason::Frozen(_) => {
            held(cx, uid, cx.commit.at);
            return restart_grace_period(cx, uid);
        }
        SkipReason::Overlap => Reason::Stuck,
        SkipReason::TooLate => Reason::TooLate,
        SkipReason::Backlog => Reason::Unsent,
        SkipReason::NoWorker => Reason::NoWorker,
        SkipReason::NamespaceLimit(_) => Reason::NamespaceLimit,
    };
    record_loss(cx, uid, Loss { since: cx.commit.at, count, reason });
}

/// Records a run that a freeze has skipped, if nothing makes up for it: it was the only run of the schedule, or
/// `catch_up` would have run it at the end of the freeze and the `next` one is far off.
pub(in crate::machine) fn time_frozen(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    freeze_end: Timestamp,
    next: Option<Timestamp>,
) {
    let Some(definition) = cx.state.schedule(id.uid).map(|schedule| &schedule.definition) else { return };
    let CatchUp { mode, window, .. } = definition.catch_up_at(cx.state.format_level());
    let was_wanted = mode != CatchUpMode::None
        && window.is_none_or(|window| freeze_end.since(id.scheduled_at) <= window)
        && definition.target.ping().is_none();
    if matches!(*definition.specs, [Spec::At(_)])
        || was_wanted && next.is_none_or(|next| next > freeze_end + NEXT_TIME_SOON)
    {
        record_loss(cx, id.uid, Loss { since: cx.commit.at, count: 1, reason: Reason::Dropped });
    }
}

/// Records a dropped follow-up as missed work of the schedule that should have run. If that schedule does not exist, it
/// counts against the one that named it, and the result is true.
pub(super) fn follow_up_dropped(cx: &mut ApplyContext<'_>, follow_up: &FollowUp, reason: DropReason) -> bool {
    if mutant::is_on(Mutant::DroppedFollowUpUnnoticed) {
        return false;
    }
    let Some(uid) = cx.state.follower(follow_up).map(|follower| follower.uid) else {
        // With `after`, the dependent schedule declares the dependency, so deleting it is not a loss for the upstream
        // one.
        if cx.has(ReplayGate::LostFollowUpAlerts) && matches!(follow_up.next, FollowUpAction::Trigger(_)) {
            record_loss(
                cx,
                follow_up.from,
                Loss { since: cx.commit.at, count: 1, reason: Reason::FollowUpMissing },
            );
            return true;
        }
        return false;
    };
    let reason = match reason {
        // A user has deleted the schedule that it follows.
        DropReason::NoSchedule => return false,
        DropReason::TooOld(_) => Reason::TooLate,
        DropReason::Paused => {
            held(cx, uid, cx.commit.at);
            return false;
        }
        DropReason::Errored => Reason::Errored,
        DropReason::Overlap => Reason::Stuck,
        DropReason::NoWorker => Reason::NoWorker,
        DropReason::NamespaceLimit(_) => Reason::NamespaceLimit,
    };
    record_loss(cx, uid, Loss { since: cx.commit.at, count: 1, reason });
    false
}

/// Records a firing that a rule has cancelled or skipped, and no user.
pub(in crate::machine) fn firing_cancelled(cx: &mut ApplyContext<'_>, firing: &Firing, reason: Reason) {
    record_loss(cx, firing.id.uid, Loss { since: firing.decided.at, count: 1, reason });
}

/// Records the first scheduled time that a pause or a freeze keeps from running.
pub(in crate::machine) fn held(cx: &mut ApplyContext<'_>, uid: ScheduleUid, from: Timestamp) {
    change(cx, uid, |missed| missed.held_from = missed.held_from.or(Some(from)));
}

/// Records the end of a pause.
pub(in crate::machine) fn resumed(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    change(cx, uid, |missed| missed.held_from = None);
    restart_grace_period(cx, uid);
}

/// Records that an alert about a late or skipped run is open, so that the next success resolves it.
pub(super) fn alert_opened(cx: &mut ApplyContext<'_>, uid: ScheduleUid, is_late: bool) {
    let is_late = is_late && cx.has(ReplayGate::Incidents);
    change(cx, uid, |missed| {
        missed.has_lapse = true;
        missed.was_late.0 |= is_late;
    });
}

/// Clears the missed work of a schedule. `took` is the duration of the attempt. Returns true if an alert about a late
/// or skipped run was open.
pub(super) fn succeeded(cx: &mut ApplyContext<'_>, uid: ScheduleUid, took: Span) -> bool {
    let Some(before) = cx.state.problems.missed_work_of(uid).copied() else { return false };
    let has_lost_times = before.loss.is_some_and(|loss| loss.reason == Reason::Stuck);
    // A run that began before a pause does not end it.
    let held_from = before.held_from.filter(|_| cx.state.schedule(uid).is_some_and(|it| it.is_paused()));
    let usual = if has_lost_times { took } else { Span::ZERO };
    change(cx, uid, |missed| *missed = MissedWork { usual, held_from, ..MissedWork::default() });
    before.has_lapse
}

/// Forgets the lost work of a schedule. Returns true if it had some.
pub(super) fn clear_loss(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let loss = cx.state.problems.missed_work_of(uid).and_then(|missed| missed.loss);
    change(cx, uid, |missed| missed.loss = None);
    loss.is_some()
}

pub(super) fn forget(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    change(cx, uid, |missed| *missed = MissedWork::default());
}

fn restart_grace_period(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let now = cx.commit.at;
    change(cx, uid, |missed| missed.resumed_at = Some(now));
}

fn record_loss(cx: &mut ApplyContext<'_>, uid: ScheduleUid, new: Loss) {
    let with = |old: Loss| Loss {
        since: old.since.min(new.since),
        count: old.count.saturating_add(new.count),
        ..new
    };
    change(cx, uid, |missed| missed.loss = Some(missed.loss.map_or(new, with)));
}

fn change(cx: &mut ApplyContext<'_>, uid: ScheduleUid, change: impl FnOnce(&mut MissedWork)) {
    if cx.has(ReplayGate::Problems) && cx.state.schedule(uid).is_some() {
        cx.state.problems.change_missed_work(uid, change);
    }
}
