//! Blocks and releases firings, as [`blocking`] decides.
//!
//! Whatever makes a firing stop blocking others calls [`after`] or [`step_aside`]. So every blocked firing waits for one
//! that can make progress, which [`super::invariant`] checks. A firing that was released can be overtaken while it waits for
//! a worker, so [`hold`] checks it again before each lease.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ApplyContext, phase, replay_lock};
use crate::model::definition::Overlap;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, Line, Lock, Phase, Work};
use crate::primitives::format::Gate;
use crate::primitives::id::ScheduleUid;
use crate::query::blocking;

/// How many firings of a line are released.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    /// The first that nothing blocks. The others wait for it.
    First,
    /// All that nothing blocks. A reservation has expired, and further ones would add up.
    All,
}

/// Blocks a firing that is about to start, if it has to wait for another one. Returns true if it does.
pub(super) fn hold(cx: &mut ApplyContext<'_>, firing: &Firing) -> bool {
    if !cx.has(Gate::ExclusiveRuns) {
        return replay_lock::hold(cx, firing);
    }
    if let Some((first, until)) = blocking::just_released(cx.state, firing, cx.commit.at) {
        phase::reserve(cx, first, Some(until));
    }
    let must_wait = blocking::blocker(cx.state, firing, cx.commit.at).is_some();
    if must_wait {
        phase::block(cx, firing.id);
        after(cx, firing);
    }
    must_wait
}

/// Releases the firings that have waited for one that has ended.
pub(super) fn after(cx: &mut ApplyContext<'_>, previous: &Firing) {
    match cx.has(Gate::ExclusiveRuns) {
        true => release_behind(cx, previous, Release::First),
        false => replay_lock::release_after(cx, previous),
    }
}

/// Releases the firings that have waited for one that now waits for a retry or for the end of a hold.
pub(super) fn step_aside(cx: &mut ApplyContext<'_>, firing: &Firing) {
    if cx.has(Gate::ExclusiveRuns) {
        release_behind(cx, firing, Release::First);
    }
}

/// Ends the reservation of a firing that nobody has started in time. Returns false if it has none that is over.
pub(super) fn end_reservation(cx: &mut ApplyContext<'_>, id: FiringId) -> bool {
    let now = cx.commit.at;
    let is_over = |firing: &&Arc<Firing>| firing.reserved_until().is_some_and(|until| until <= now);
    let Some(firing) = cx.state.firing(id).filter(is_over).cloned() else { return false };
    // Nothing can start without a leader, so a new one grants the whole time again.
    let until = Some(cx.state.current_leader.since + blocking::reservation(cx.state)).filter(|it| *it > now);
    phase::reserve(cx, id, until);
    if until.is_none() {
        release_behind(cx, &firing, Release::All);
    }
    true
}

/// Excuses the wait of the firings behind one whose node has failed, so that none of them is merged.
pub(super) fn excuse_waiters(cx: &mut ApplyContext<'_>, orphan: &Firing) {
    let now = cx.commit.at;
    let waiting: Vec<_> = cx.state.due().blocked_in(&orphan.concurrency_group()).collect();
    for id in waiting {
        cx.state.change_firing(id, |firing| {
            firing.claim.0.iter_mut().for_each(|claim| claim.excused_until = now)
        });
    }
}

/// Releases all blocked firings of a schedule, because its firings may now run at the same time. A firing
/// that needs all others to end could otherwise wait forever.
pub(super) fn release_all_of(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let firings: Vec<_> = cx.state.live_firings_of(uid).cloned().collect();
    for firing in &firings {
        cx.state.change_firing(firing.id, |firing| (firing.claim.0, firing.lock.0) = (None, Lock::Ignored));
        if firing.phase == Phase::Blocked {
            phase::unblock(cx, firing.id);
        }
    }
    if cx.has(Gate::ExclusiveRuns) {
        review(cx, &firings);
    }
}

/// Gives the unfinished firings of format version 11 their claims, in place of its lock.
pub(super) fn adopt_firings(cx: &mut ApplyContext<'_>) {
    let firings: Vec<_> = cx.state.live_firings().cloned().collect();
    for firing in &firings {
        let is_serial = firing.definition.policy.overlap != Overlap::Allow && firing.phase != Phase::Blocked;
        let claim = firing.new_claim().filter(|_| is_serial || firing.lock.0 != Lock::Ignored);
        cx.state.change_firing(firing.id, |firing| (firing.claim.0, firing.lock.0) = (claim, Lock::Ignored));
    }
    review(cx, &firings);
}

/// Releases what nothing blocks in the groups of these firings, after a change to many of them.
pub(super) fn review(cx: &mut ApplyContext<'_>, firings: &[Arc<Firing>]) {
    let uids: BTreeSet<_> = firings.iter().map(|firing| firing.id.uid).collect();
    let of_schedules = uids.into_iter().flat_map(|uid| cx.state.due().blocked_groups_of(uid)).cloned();
    let groups: BTreeSet<_> =
        firings.iter().map(|firing| firing.concurrency_group()).chain(of_schedules).collect();
    for group in groups {
        release(cx, &group, [Line::Live, Line::Past], Release::First);
    }
}

/// Releases in the group of a firing, and in all groups of its schedule, because an edit can have changed its key.
fn release_behind(cx: &mut ApplyContext<'_>, previous: &Firing, how_many: Release) {
    let has_key = previous.definition.concurrency_key.is_some();
    let has_waiters = cx.state.schedule(previous.id.uid).is_some_and(|schedule| schedule.held > 0);
    if !has_key && !has_waiters {
        return;
    }
    let own = previous.concurrency_group();
    let of_schedule = cx.state.due().blocked_groups_of(previous.id.uid);
    let others =
        of_schedule.take_while(|it| !matches!(it, ConcurrencyGroup::Machine(..))).filter(|it| **it != own);
    let machine = previous.worker.is_some().then(|| previous.waits_in());
    let groups: Vec<_> = [own.clone()].into_iter().chain(others.cloned()).chain(machine).collect();
    for group in &groups {
        match previous.work() {
            Work::Past => release(cx, group, [Line::Live, Line::Past], how_many),
            // Only a strict rule waits for an item without a key.
            Work::Item if !has_key && !previous.shares_job() => release_strict(cx, group),
            Work::Live | Work::Item | Work::Notification => {
                release(cx, group, [Line::Past, Line::Live], how_many)
            }
        }
    }
}

/// Releases from the lines of a group in this order. Of the strict and the live line, the one with the older head goes first.
fn release(cx: &mut ApplyContext<'_>, group: &ConcurrencyGroup, lines: [Line; 2], how_many: Release) {
    let first_of = |line| cx.state.due().next_blocked(group, line, None);
    let is_strict_older =
        first_of(Line::Strict).is_some_and(|it| first_of(Line::Live).is_none_or(|live| it < live));
    if is_strict_older {
        release_strict(cx, group);
    }
    for line in lines {
        release_claims(cx, group, line, how_many);
    }
    if !is_strict_older {
        release_strict(cx, group);
    }
}

/// Releases the first firing that a strict rule has blocked, unless another one is still active.
fn release_strict(cx: &mut ApplyContext<'_>, group: &ConcurrencyGroup) {
    let first = blocking::waiting_in(cx.state, group).next().filter(|firing| firing.line() == Line::Strict);
    let Some((id, has_window)) = first.map(|it| (it.id, it.has_window(cx.state.start_rules()))) else {
        return;
    };
    if cx.state.schedule(id.uid).is_some_and(|schedule| blocking::is_busy(cx.state, schedule, group, &[])) {
        return;
    }
    cx.state.change_firing(id, |firing| firing.claim.0 = firing.new_claim());
    if !has_window {
        phase::excuse(cx, id, cx.commit.at);
    }
    phase::unblock(cx, id);
    reserve_if_awaited(cx, group, id);
}

fn release_claims(cx: &mut ApplyContext<'_>, group: &ConcurrencyGroup, line: Line, how_many: Release) {
    let mut position = None;
    while let Some(next @ (.., id)) = cx.state.due().next_blocked(group, line, position) {
        position = Some(next);
        let waiter = cx.state.firing(id).expect("the index has only unfinished firings");
        assert!(waiter.claim.0.is_some(), "{id:?} waits in {line:?} without a claim");
        match blocking::blocker(cx.state, waiter, cx.commit.at) {
            Some(other) if holds_group(other, group) => return,
            // It waits for a reason of its own, so later ones can pass it.
            Some(_) => {}
            None => {
                phase::unblock(cx, id);
                if how_many == Release::First {
                    reserve_if_awaited(cx, group, id);
                }
            }
        }
    }
}

/// Returns true if a firing that blocks one of a group blocks all later ones too.
fn holds_group(firing: &Firing, group: &ConcurrencyGroup) -> bool {
    let is_active = firing.lease().is_some() || firing.reserved_until().is_some();
    is_active && (!matches!(group, ConcurrencyGroup::Key(_)) || firing.concurrency_group() == *group)
}

/// Gives a released firing time to start before those behind it do.
fn reserve_if_awaited(cx: &mut ApplyContext<'_>, group: &ConcurrencyGroup, id: FiringId) {
    let is_awaited =
        [Line::Live, Line::Past].into_iter().any(|it| cx.state.due().next_blocked(group, it, None).is_some());
    let firing = cx.state.firing(id).expect("it was just released");
    // A firing of another job of its key can come at any time.
    let has_key = firing.shared_key().is_some() && firing.definition.policy.overlap == Overlap::AUTO;
    if (is_awaited || has_key) && !firing.is_on_hold.0 {
        phase::reserve(cx, id, Some(cx.commit.at + blocking::reservation(cx.state)));
    }
}
