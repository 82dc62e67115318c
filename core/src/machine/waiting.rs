//! Firings that wait for their next attempt: a pause can hold or cancel them, and `catch_up` cancels missed ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::missed_work;
use super::dropped::Canceller;
use super::phase::{self, Wait};
use super::{ApplyContext, finish, release};
use crate::model::firing::{Firing, Phase};
use crate::primitives::format::Since;
use crate::primitives::id::ScheduleUid;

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
                phase::reserve(cx, firing.id, None);
                cx.state.change_firing(firing.id, |firing| firing.is_on_hold = Since(true));
            }
        }
    }
    // The firings of other jobs of their key may have waited for them.
    for firing in firings.iter().filter(|firing| firing.phase != Phase::Blocked) {
        release::step_aside(cx, firing);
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

/// Cancels a firing that has not started. If nobody took it, the schedule still counts as waiting.
pub(super) fn cancel_missed(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if !firing.waits_for_its_job() {
        cx.state.roster.add_missed(firing.id.uid, firing.ready_at().unwrap_or(cx.commit.at));
    }
    finish::cancel(cx, firing, Canceller::CatchUp);
}

/// Returns the selected firings of a schedule that have no running attempt, without notifications.
pub(super) fn idle(
    cx: &ApplyContext<'_>,
    uid: ScheduleUid,
    selects: impl Fn(&Firing) -> bool,
) -> Vec<Arc<Firing>> {
    cx.state.live_firings_of(uid).filter(|firing| firing.is_idle() && selects(firing)).cloned().collect()
}
