//! The admission of a new firing up to format version 11, which cancels waiting runs before it knows the result.
//!
//! A log of those versions must give the same ledger in every release, so nothing here may change. Today's rules are in
//! [`crate::query::admission`].

use std::sync::Arc;

use super::replay_lock::{holder, is_idle};
use super::start::{self, NewFiring};
use super::waiting::{end_missed, idle};
use super::workers::{self, Recipients};
use super::{ApplyContext, dropped, finish};
use crate::model::definition::Overlap;
use crate::model::event::SkipReason;
use crate::model::firing::{ConcurrencyGroup, Firing, FiringId, FiringKind, Lock, Phase};
use crate::model::schedule::Schedule;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;
use crate::query::admission::{NotAdmitted, replaced_by};
use crate::state::MachineState;

/// Creates a firing if the quota and the overlap rule allow it.
pub(super) fn admit_and_start(
    cx: &mut ApplyContext<'_>,
    new: &NewFiring,
    mode: Overlap,
) -> Result<(), NotAdmitted> {
    let (id, is_scheduled) = (new.id, new.kind.is_scheduled());
    let has_unfinished = cx.state.schedule(id.uid).is_some_and(|schedule| schedule.unfinished > 0);
    let replaced_since = if is_scheduled && has_unfinished { keep_only_latest(cx, id.uid) } else { None };
    create(cx, new, mode)?;
    if is_scheduled {
        keep_position(cx, id, replaced_since);
    }
    Ok(())
}

fn create(cx: &mut ApplyContext<'_>, new: &NewFiring, mode: Overlap) -> Result<(), NotAdmitted> {
    let (uid, is_timer) = (new.id.uid, matches!(new.kind, FiringKind::Timer(_)));
    let Some(schedule) = cx.state.schedule(uid) else { return Err(NotAdmitted::Overlap) };
    let needs_quota = !is_timer && !matches!(new.kind, FiringKind::Backfill(_));
    if needs_quota && cx.state.is_at_firing_limit(schedule, cx.commit.at) {
        return Err(NotAdmitted::NamespaceLimit);
    }
    if schedule.definition.target.is_for_every_worker() && new.timer.is_none() {
        let recipients = recipients(cx, schedule, new.worker.as_ref(), mode)?;
        start_on_each(cx, new, recipients);
        return Ok(());
    }
    let mut lock = Lock::Ignored;
    let verdict = apply_overlap(cx, new, &mut lock, mode);
    if verdict == Verdict::Skip && !is_timer {
        return Err(NotAdmitted::Overlap);
    }
    if let Some(firing) = start::draft(cx, new) {
        start::insert(cx, Firing { lock: Since(lock), ..firing }, new.delay, verdict != Verdict::Start);
    }
    Ok(())
}

/// Returns the workers that get a firing. All modes except `allow` leave out those that have an unfinished one.
fn recipients(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    only: Option<&Arc<str>>,
    mode: Overlap,
) -> Result<Recipients, NotAdmitted> {
    let mut all = workers::listed(cx, schedule, only);
    if all.present.is_empty() {
        return Err(NotAdmitted::NoWorker);
    }
    all.present.retain(|worker| {
        mode == Overlap::Allow || cx.state.firings_on(schedule.uid, worker.clone()).next().is_none()
    });
    if all.present.is_empty() { Err(NotAdmitted::Overlap) } else { Ok(all) }
}

/// Creates a firing for each worker, with consecutive run numbers. Those of the workers that are away only record that.
fn start_on_each(cx: &mut ApplyContext<'_>, new: &NewFiring, Recipients { present, away }: Recipients) {
    let mut id = new.id;
    let mut start_for = |worker| {
        id = start::free_id(cx, id);
        start::start(cx, &NewFiring { id, worker: Some(worker), ..new.clone() });
        cx.state.firing(id).cloned()
    };
    for worker in present {
        start_for(worker);
    }
    for firing in away.into_iter().filter_map(start_for).collect::<Vec<_>>() {
        finish::end_for_absence(cx, &firing);
    }
}

/// What happens to a new firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It can start.
    Start,
    /// It is blocked until earlier firings end.
    Hold,
    /// It is skipped with the reason `overlap`.
    Skip,
}

/// Applies the overlap rule to a new firing. `Replace` and `Terminate` end or cancel earlier firings. They
/// never delete the schedule itself, because it is about to get another firing.
fn apply_overlap(cx: &mut ApplyContext<'_>, new: &NewFiring, lock: &mut Lock, mode: Overlap) -> Verdict {
    let uid = new.id.uid;
    let Some(schedule) = cx.state.schedule(uid) else { return Verdict::Skip };
    // A backfill runs one time after another. With the lock, it would hold up the present ones.
    if mode == Overlap::AUTO && !matches!(new.kind, FiringKind::Backfill(_)) {
        return claim_lock(cx.state, schedule, new, lock);
    }
    let definition = schedule.definition.clone();
    let group = ConcurrencyGroup::of(uid, &definition);
    if mode == Overlap::Allow || is_idle(cx, uid, &group) {
        return Verdict::Start;
    }
    match mode {
        Overlap::Allow => Verdict::Start,
        Overlap::Skip => Verdict::Skip,
        Overlap::QueueOne => hold_up_to(cx, &group, 1),
        Overlap::QueueAll | Overlap::Auto(_) => hold_up_to(cx, &group, definition.policy.max_blocked()),
        Overlap::Replace => {
            replace(cx, new.id, &group);
            if is_idle(cx, uid, &group) { Verdict::Start } else { Verdict::Hold }
        }
        Overlap::Terminate => {
            terminate(cx, new.id, &group);
            Verdict::Start
        }
    }
}

fn hold_up_to(cx: &ApplyContext<'_>, group: &ConcurrencyGroup, max: u32) -> Verdict {
    let full = cx.state.due().blocked_in(group).nth(max.saturating_sub(1) as usize).is_some();
    if full { Verdict::Skip } else { Verdict::Hold }
}

/// Cancels blocked firings and those that have not started. Asks the holders of the others to stop.
fn replace(cx: &mut ApplyContext<'_>, new: FiringId, group: &ConcurrencyGroup) {
    for firing in replaced_by(cx.state, new, group) {
        match firing.phase {
            Phase::Running(_) => dropped::request_stop(cx, &firing),
            Phase::Blocked | Phase::Ready | Phase::Waiting { .. } => start::cancel_for(cx, new.uid, &firing),
        }
    }
}

fn terminate(cx: &mut ApplyContext<'_>, new: FiringId, group: &ConcurrencyGroup) {
    for firing in replaced_by(cx.state, new, group) {
        start::cancel_for(cx, new.uid, &firing);
    }
}

/// Applies [`Overlap::Auto`] to a new firing.
fn claim_lock(state: &MachineState, schedule: &Schedule, new: &NewFiring, lock: &mut Lock) -> Verdict {
    let key = schedule.definition.concurrency_key.as_ref();
    if key.is_none() && !new.kind.is_scheduled() {
        return Verdict::Start;
    }
    *lock = Lock::Claimed;
    let has_waiters =
        key.is_some_and(|key| state.due().blocked_in(&ConcurrencyGroup::Key(key.clone())).next().is_some());
    if !has_waiters && holder(state, new.id, new.kind, key).is_none() {
        Verdict::Start
    } else if schedule.held < schedule.definition.policy.max_blocked() {
        Verdict::Hold
    } else {
        Verdict::Skip
    }
}

/// Cancels the runs that wait to start, if only the latest one is to run and the schedule has waited for longer than a
/// failover takes. Call it before a new one is created. Returns since when the cancelled ones had waited.
fn keep_only_latest(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> Option<Timestamp> {
    if !cx.state.schedule(uid)?.definition.catch_up_at(cx.state.format_level()).replaces_waiting() {
        return None;
    }
    let (now, inherits) = (cx.commit.at, cx.has(ReplayGate::OneGrace));
    // A firing of this log entry has not waited yet.
    let has_waited =
        |firing: &Firing| firing.can_be_missed() && waits_from(firing).is_some_and(|at| at < now);
    let waiting = cx.state.live_firings_of(uid).filter(|firing| firing.is_idle() && has_waited(firing));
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
        end_missed(cx, &firing, SkipReason::Coalesced);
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
fn keep_position(cx: &mut ApplyContext<'_>, id: FiringId, replaced_since: Option<Timestamp>) {
    let Some(since) = replaced_since.or(cx.state.roster.missed_since(id.uid)) else { return };
    let is_in_line = cx.state.firing(id).is_some_and(|firing| {
        firing.can_be_missed()
            && !matches!(firing.phase, Phase::Waiting { .. })
            && waits_from(firing).is_some()
    });
    // Only one run stands for the missed ones. Another would still look overdue after that one has started, and be replaced.
    let has_heir = || cx.state.live_firings_of(id.uid).any(|it| it.queued_since.0.is_some() && it.is_idle());
    if replaced_since.is_none() && cx.has(ReplayGate::OneGrace) && has_heir() {
        return;
    }
    if is_in_line && cx.has(ReplayGate::ReplacementKeepsPosition) {
        let since = since.min(cx.commit.at);
        cx.state.change_firing(id, |firing| firing.queued_since = Since(Some(Box::new(since))));
    }
}
