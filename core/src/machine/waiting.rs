//! Firings that wait for their next attempt: a pause stops them, and `catch_up` skips missed ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::{missed_work, notice};
use super::dropped::Canceller;
use super::phase::{self, Wait};
use super::{ApplyContext, finish, in_doubt, lifecycle, release};
use crate::model::definition::CatchUpMode;
use crate::model::event::SkipReason;
use crate::model::firing::{Firing, FiringId, Phase};
use crate::model::schedule::ScheduleState;
use crate::primitives::format::{Gate, Needs, Since};
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::query;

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
    /// Scheduled runs are skipped if a later one makes up for them, and all others are held.
    Auto(Needs<12>),
}

impl WaitingFirings {
    pub const AUTO: Self = Self::Auto(Needs);
}

/// Pauses an active schedule because of a rule. Scheduled times that are still undecided belong to the pause.
pub(super) fn pause_by_rule(cx: &mut ApplyContext<'_>, uid: ScheduleUid, note: &str) {
    if cx.state.schedule(uid).is_some_and(|schedule| schedule.is_active()) {
        lifecycle::stop(cx, uid, ScheduleState::Paused { note: note.into(), until: None }, "campanile");
        notice::paused_by_rule(cx, uid);
        pause(cx, uid, WaitingFirings::AUTO, "campanile");
    }
}

/// Applies the choice of a pause to the work that exists. Returns true if it changes any. Notifications are sent in any
/// case, and so is what users ask for later.
pub(super) fn pause(cx: &mut ApplyContext<'_>, uid: ScheduleUid, choice: WaitingFirings, by: &str) -> bool {
    let stops_all = cx.has(Gate::PauseStopsWaiting);
    let mut firings = match choice {
        WaitingFirings::Run => return stops_all && release_held(cx, uid),
        WaitingFirings::Auto(_) if !stops_all => return false,
        WaitingFirings::Hold | WaitingFirings::Auto(_) => idle(cx, uid, |firing| !firing.is_on_hold.0),
        WaitingFirings::Cancel => idle(cx, uid, |_| true),
    };
    // Blocked firings first, so that ending the others does not release them.
    firings.sort_by_key(|firing| firing.phase != Phase::Blocked);
    for firing in &firings {
        match choice {
            WaitingFirings::Cancel => finish::cancel(cx, firing, Canceller::User(by)),
            WaitingFirings::Auto(_) if is_dispensable(firing) => {
                finish::skip(cx, firing, SkipReason::PausedGap)
            }
            WaitingFirings::Auto(_) | WaitingFirings::Hold | WaitingFirings::Run => {
                put_on_hold(cx, firing.id)
            }
        }
    }
    // The firings of other jobs of their key may have waited for them.
    for firing in firings.iter().filter(|firing| firing.phase != Phase::Blocked) {
        release::step_aside(cx, firing);
    }
    cx.state.roster.clear_missed(uid);
    let holds_running = stops_all && hold_running(cx, uid);
    holds_running || !firings.is_empty()
}

/// Holds a firing of a paused schedule that the pause has left alone.
pub(super) fn hold(cx: &mut ApplyContext<'_>, id: FiringId) {
    let Some(firing) = cx.state.firing(id).filter(|firing| !firing.is_on_hold.0).cloned() else { return };
    put_on_hold(cx, id);
    if firing.phase != Phase::Blocked {
        release::step_aside(cx, &firing);
    }
}

fn put_on_hold(cx: &mut ApplyContext<'_>, id: FiringId) {
    phase::reserve(cx, id, None);
    cx.state.change_firing(id, |firing| firing.is_on_hold = Since(true));
}

/// Returns true if a firing is a scheduled run that a later one makes up for, or only expects a ping.
fn is_dispensable(firing: &Firing) -> bool {
    let definition = &firing.definition;
    let is_one_off = definition.is_one_off() && !mutant::is_on(Mutant::PauseSkipsOneOff);
    // A run has used up one of `max_firings` even if it never starts.
    let is_wanted =
        is_one_off || definition.policy.catch_up.mode == CatchUpMode::All || definition.max_firings.is_some();
    firing.is_unstarted_run() && (!is_wanted || definition.target.ping().is_some())
}

/// Holds the retries of the running attempts of a schedule, and the rest of its backfill. Returns true if there are any.
fn hold_running(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let running = cx.state.live_firings_of(uid).filter(|it| it.lease().is_some() && !it.is_notification());
    let is_new = |it: &&Arc<Firing>| !it.is_on_hold.0 && !mutant::is_on(Mutant::RetryStartsInPause);
    let ids: Vec<_> = running.filter(is_new).map(|firing| firing.id).collect();
    for id in &ids {
        cx.state.change_firing(*id, |firing| firing.is_on_hold = Since(true));
    }
    hold_backfill(cx, uid, true) || !ids.is_empty()
}

/// Returns true if that changes the running backfill of the schedule.
fn hold_backfill(cx: &mut ApplyContext<'_>, uid: ScheduleUid, is_on_hold: bool) -> bool {
    let other = query::running_backfill(cx.state, uid).filter(|backfill| backfill.is_on_hold.0 != is_on_hold);
    let Some(id) = other.map(|backfill| backfill.id) else { return false };
    cx.state.change_backfill(id, |backfill| backfill.is_on_hold = Since(is_on_hold));
    true
}

/// Ends the pause of a schedule for its firings.
pub(super) fn resume(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    missed_work::resumed(cx, uid);
    release_held(cx, uid);
}

/// Releases the work that a pause holds, and returns true if there is any. The time on hold counts only against a window.
pub(super) fn release_held(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> bool {
    let (now, rules) = (cx.commit.at, cx.state.start_rules());
    let held = cx.state.live_firings_of(uid).filter(|firing| firing.is_on_hold.0);
    let firings: Vec<_> = held.filter(|firing| !in_doubt::is_held_back(cx, firing)).cloned().collect();
    for held in &firings {
        if held.has_window(rules) && held.missed_at(now, rules).is_some_and(|at| at <= now) {
            finish::skip(cx, held, SkipReason::PausedGap);
            continue;
        }
        cx.state.change_firing(held.id, |firing| firing.is_on_hold = Since(false));
        if let Some(at) = cx.state.firing(held.id).and_then(|firing| firing.ready_at()) {
            let why = if held.has_own_wait.0 { Wait::Own } else { Wait::Hold };
            phase::postpone(cx, held.id, at.max(now), why);
        }
    }
    if cx.has(Gate::PauseStopsWaiting) {
        release::review(cx, &firings);
    }
    hold_backfill(cx, uid, false) || !firings.is_empty()
}

/// Ends a firing that has not started. If nobody took it, the schedule still counts as waiting.
pub(super) fn end_missed(cx: &mut ApplyContext<'_>, firing: &Firing, reason: SkipReason) {
    let is_skipped = cx.has(Gate::MissedRunsAreSkipped);
    let was_passed_over = match is_skipped {
        true => {
            firing.phase != Phase::Blocked && firing.worker.is_none() && firing.excluded_until().is_none()
        }
        false => !firing.waits_for_its_job(),
    };
    if was_passed_over {
        cx.state.roster.add_missed(firing.id.uid, firing.ready_at().unwrap_or(cx.commit.at));
    }
    match is_skipped {
        true => finish::skip(cx, firing, reason),
        false => finish::cancel(cx, firing, Canceller::CatchUp),
    }
}

/// Returns the selected firings of a schedule that have no running attempt, without notifications.
pub(super) fn idle(
    cx: &ApplyContext<'_>,
    uid: ScheduleUid,
    selects: impl Fn(&Firing) -> bool,
) -> Vec<Arc<Firing>> {
    cx.state.live_firings_of(uid).filter(|firing| firing.is_idle() && selects(firing)).cloned().collect()
}
