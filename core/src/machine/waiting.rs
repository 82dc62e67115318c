//! Firings that wait for their next attempt: a pause can hold or cancel them, and `catch_up` cancels missed ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::missed_work;
use super::dropped::Canceller;
use super::phase::{self, Wait};
use super::{ApplyContext, finish};
use crate::model::firing::{Firing, FiringId, Lock, Phase};
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;

/// What a pause does with the firings that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum WaitingFirings {
    /// They run.
    #[default]
    Run,
    /// They wait until the schedule is resumed.
    Hold,
    /// They are cancelled.
    Cancel,
}

/// Applies the choice of a pause. Returns true if it changes a firing. Notifications are sent in any case.
pub(super) fn pause(cx: &mut ApplyContext<'_>, uid: ScheduleUid, choice: WaitingFirings, by: &str) -> bool {
    let mut firings = match choice {
        WaitingFirings::Run => return false,
        WaitingFirings::Hold => idle(cx, uid, |firing| !firing.is_on_hold.0),
        WaitingFirings::Cancel => idle(cx, uid, |_| true),
    };
    // Blocked firings first, so that cancelling the others does not release them.
    firings.sort_by_key(|firing| firing.phase != Phase::Blocked);
    for firing in &firings {
        match choice {
            WaitingFirings::Cancel => finish::cancel(cx, firing, Canceller::User(by)),
            WaitingFirings::Hold | WaitingFirings::Run => {
                cx.state.change_firing(firing.id, |firing| firing.is_on_hold = Since(true))
            }
        }
    }
    cx.state.roster.clear_missed(uid);
    !firings.is_empty()
}

/// Releases the firings that a pause holds. The time on hold does not count as waiting.
pub(super) fn resume(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let now = cx.commit.at;
    missed_work::resumed(cx, uid);
    for held in idle(cx, uid, |firing| firing.is_on_hold.0) {
        cx.state.change_firing(held.id, |firing| firing.is_on_hold = Since(false));
        if let Some(at) = cx.state.firing(held.id).and_then(|firing| firing.ready_at()) {
            let why = if held.has_own_wait.0 { Wait::Own } else { Wait::Hold };
            phase::postpone(cx, held.id, at.max(now), why);
        }
    }
}

/// Cancels the runs that wait to start, if only the latest one is to run and the schedule has waited for longer than a
/// failover takes. Call it before a new one is created. Returns since when the cancelled ones had waited.
pub(super) fn keep_only_latest(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> Option<Timestamp> {
    if !cx.state.schedule(uid)?.definition.catch_up_at(cx.state.format_level()).replaces_waiting() {
        return None;
    }
    let (now, inherits) = (cx.commit.at, cx.has(Gate::OneGrace));
    // A firing of this log entry has not waited yet.
    let has_waited =
        |firing: &Firing| firing.can_be_missed() && waits_from(firing).is_some_and(|at| at < now);
    let waiting = cx.state.live_firings_of(uid).filter(|firing| is_idle(firing) && has_waited(firing));
    let own = waiting.flat_map(|firing| {
        waits_from(firing).into_iter().chain(firing.queued_since.0.as_deref().copied().filter(|_| inherits))
    });
    let since = own.chain(cx.state.roster.missed_since(uid)).min()?;
    if cx.has(ReplayGate::FailoverKeepsQueuedRun) && now.since(since) <= cx.state.failover_grace() {
        return None;
    }
    let mut waiting = idle(cx, uid, has_waited);
    // Blocked firings first, so that cancelling the others does not release them.
    waiting.sort_by_key(|firing| firing.phase != Phase::Blocked);
    for id in waiting.iter().map(|firing| firing.id) {
        let firing = cx.state.firing(id).cloned().expect("a cancellation ends no other firing");
        cancel_missed(cx, &firing);
    }
    Some(since).filter(|_| inherits && !waiting.is_empty())
}

/// Returns from when on a firing could start, if it did not wait for a worker, a node or the lock. A strict overlap rule
/// has its own way with the firings that it blocks.
fn waits_from(firing: &Firing) -> Option<Timestamp> {
    let waits_for_lock =
        firing.phase == Phase::Blocked && firing.lock.0 != Lock::Ignored && !firing.is_on_hold.0;
    if waits_for_lock { Some(firing.decided.at) } else { firing.ready_at() }
}

/// Gives a new firing the position of those that `catch_up` has cancelled before it. At the end of the queue, no firing of
/// the schedule would ever start while the queue is longer than its interval.
pub(super) fn keep_position(cx: &mut ApplyContext<'_>, id: FiringId, replaced_since: Option<Timestamp>) {
    let Some(since) = replaced_since.or(cx.state.roster.missed_since(id.uid)) else { return };
    let is_in_line = cx.state.firing(id).is_some_and(|firing| {
        firing.can_be_missed()
            && !matches!(firing.phase, Phase::Waiting { .. })
            && waits_from(firing).is_some()
    });
    // Only one run stands for the missed ones. Another would still look overdue after that one has started, and be replaced.
    let has_heir = || cx.state.live_firings_of(id.uid).any(|it| it.queued_since.0.is_some() && is_idle(it));
    if replaced_since.is_none() && cx.has(Gate::OneGrace) && has_heir() {
        return;
    }
    if is_in_line && cx.has(ReplayGate::ReplacementKeepsPosition) {
        let since = since.min(cx.commit.at);
        cx.state.change_firing(id, |firing| firing.queued_since = Since(Some(Box::new(since))));
    }
}

/// Cancels a firing that has not started. If nobody took it, the schedule still counts as waiting.
pub(super) fn cancel_missed(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if firing.phase != Phase::Blocked || firing.lock.0 == Lock::Ignored {
        cx.state.roster.add_missed(firing.id.uid, firing.ready_at().unwrap_or(cx.commit.at));
    }
    finish::cancel(cx, firing, Canceller::CatchUp);
}

/// Returns the selected firings of a schedule that have no running attempt, without notifications.
fn idle(cx: &ApplyContext<'_>, uid: ScheduleUid, selects: impl Fn(&Firing) -> bool) -> Vec<Arc<Firing>> {
    cx.state.live_firings_of(uid).filter(|firing| is_idle(firing) && selects(firing)).cloned().collect()
}

fn is_idle(firing: &Firing) -> bool {
    firing.lease().is_none() && !firing.is_notification()
}
