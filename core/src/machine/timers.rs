//! Sets, cancels and fires timers.
//!
//! A timer is removed by the log entry that creates its firing. So it fires once or is cancelled, and no rule skips it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::start::{self, NewFiring};
use super::{ApplyContext, defer, lifecycle, namespace};
use crate::model::definition::ScheduleName;
use crate::model::event::Event;
use crate::model::firing::{FiringId, FiringKind};
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply, TimersChanged};
use crate::model::schedule::Schedule;
use crate::model::timer::{
    Change, DueTimer, MAX_CHANGES, MAX_KEY, SetTimer, Timer, TimerChange, TimerLimits, TimerSet,
};
use crate::primitives::format::Needs;
use crate::primitives::id::{LogIndex, MAX_TIMERS_PER_SCHEDULE, RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::state::staged_sets::StagedSet;

/// The maximum number of keys in one row of the ledger.
const KEYS_PER_ROW: usize = 256;
/// A tick fires no further timers after this many bytes of payloads.
const BYTES_PER_TICK: usize = 1 << 20;

/// Sets and cancels timers of one schedule, all or none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeTimers {
    pub name: ScheduleName,
    /// The staged set with the first changes, if they do not fit into one log entry.
    pub staged: Option<LogIndex>,
    /// The changes. The request has each key only once.
    pub changes: Arc<[TimerChange]>,
    /// The limits of the leader. A request that adds bytes beyond them is rejected.
    pub limits: TimerLimits,
    pub request: RequestMeta,
}

/// Applies a request. A retry with the same key gets the first reply, and does not set a timer again that has fired
/// since.
pub(super) fn change(cx: &mut ApplyContext<'_>, command: &ChangeTimers) -> Result<TimersChanged, Rejection> {
    let staged = command.staged.map(|set| cx.state.staged.take(set).ok_or(Rejection::StalePlan));
    if let Some(reply) = cx.state.earlier_reply(&command.request)? {
        let Reply::Timers(changed) = reply else { return Err(Rejection::KeyReused) };
        return Ok(changed);
    }
    let staged: Option<Arc<StagedSet>> = staged.transpose()?;
    let parts = staged.iter().flat_map(|set| &set.parts).map(|(_, part)| &part.timers.0[..]);
    let changes: Vec<&TimerChange> = parts.chain([&*command.changes]).flatten().collect();
    let schedule = cx.state.named_now_or_before(&command.name).ok_or(Rejection::NotFound)?;
    let uid = schedule.uid;
    check(schedule, &changes)?;
    check_limits(cx, schedule, &changes, command.limits)?;
    check_quota(cx, schedule, &changes)?;

    let (now, by) = (cx.commit.at, &command.request.by);
    let existed = cx.state.change_timers(uid, |set| apply_to(set, &changes, now));
    for (changes, existed) in changes.chunks(KEYS_PER_ROW).zip(existed.chunks(KEYS_PER_ROW)) {
        record(cx, uid, changes, existed, by);
    }
    lifecycle::remove_if_done(cx, uid);
    let changed = TimersChanged::new(now, &existed);
    cx.state.remember_reply(&command.request, &Reply::Timers(changed.clone()));
    Ok(changed)
}

fn check(schedule: &Schedule, changes: &[&TimerChange]) -> Result<(), Rejection> {
    let why = if changes.len() > MAX_CHANGES || changes.iter().any(|change| change.key.len() > MAX_KEY) {
        "too many timers, or a key that is too long"
    } else if schedule.definition.target.is_for_every_worker()
        && changes.iter().any(|change| change.set.is_some())
    {
        "a timer goes to one worker: use a schedule without deliver: every_worker"
    } else {
        return Ok(());
    };
    Err(Rejection::Invalid(why.into()))
}

/// Rejects changes that add bytes beyond a limit. Those that move or cancel timers always succeed.
fn check_limits(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    changes: &[&TimerChange],
    limits: TimerLimits,
) -> Result<(), Rejection> {
    let current = cx.state.timers_of(schedule.uid);
    let exceeded = |count: usize, added: u64| {
        cx.state.exceeded_byte_quota(schedule.name.namespace(), added, limits).or_else(|| {
            (count > MAX_TIMERS_PER_SCHEDULE)
                .then(|| format!("a schedule has at most {MAX_TIMERS_PER_SCHEDULE} timers"))
        })
    };
    let sizes = changes
        .iter()
        .filter_map(|change| Some(change.set.as_ref()?.timer(&change.key, cx.commit.at).size()));
    let at_most: u64 = sizes.sum();
    if current.is_some_and(|set| exceeded(set.len() + changes.len(), at_most).is_none()) {
        return Ok(());
    }
    // Near a limit, and for the first timer of a schedule, a copy shows the exact size.
    let mut copy = current.cloned().unwrap_or_default();
    let before = copy.bytes();
    apply_to(&mut copy, changes, cx.commit.at);
    let added = copy.bytes().saturating_sub(before);
    match exceeded(copy.len(), added).filter(|_| added > 0 || copy.len() > MAX_TIMERS_PER_SCHEDULE) {
        Some(why) => Err(Rejection::Limit(why.into())),
        None => Ok(()),
    }
}

/// Rejects further timers of a namespace that is at its limit of timers or firings. A timer that is already set is
/// never held back by these limits.
fn check_quota(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    changes: &[&TimerChange],
) -> Result<(), Rejection> {
    let Some(quota) = cx.state.quota_of(schedule.uid) else { return Ok(()) };
    let exists = |key: &str| cx.state.timers_of(schedule.uid).is_some_and(|set| set.get(key).is_some());
    let count = |is_set| {
        changes
            .iter()
            .filter(|change| change.set.is_some() == is_set && exists(&change.key) != is_set)
            .count()
    };
    let added = count(true).saturating_sub(count(false)) as u64;
    let what = match quota.limits.timers {
        _ if added == 0 => return Ok(()),
        Some(max) if quota.usage.timers + added > max => "timers",
        _ if quota.has_all_firings() => "firings",
        _ => return Ok(()),
    };
    Err(namespace::limit_reached(schedule.name.namespace(), what))
}

/// Returns for each change whether its key had a timer.
fn apply_to(timers: &mut TimerSet, changes: &[&TimerChange], now: Timestamp) -> Vec<bool> {
    let keys: Vec<&str> = changes.iter().map(|change| &*change.key).collect();
    let mut existed = vec![false; changes.len()];
    timers.change(&keys, |index, exists| {
        existed[index] = exists;
        match &changes[index].set {
            Some(SetTimer { if_absent: true, .. }) if exists => Change::Keep,
            Some(set) => Change::Set(set.timer(keys[index], now)),
            None => Change::Cancel,
        }
    });
    existed
}

/// Records the changes that had an effect. Payloads reach the ledger only with their firing.
fn record(cx: &mut ApplyContext<'_>, uid: ScheduleUid, changes: &[&TimerChange], existed: &[bool], by: &str) {
    let (mut set, mut cancelled) = (Vec::new(), Vec::new());
    for (change, existed) in changes.iter().zip(existed) {
        match &change.set {
            Some(new) if !(new.if_absent && *existed) => {
                set.push((change.key.clone(), new.when.resolve(cx.commit.at)))
            }
            None if *existed => cancelled.push(change.key.clone()),
            Some(_) | None => {}
        }
    }
    if !set.is_empty() || !cancelled.is_empty() {
        cx.emit(Event::TimersChanged { uid, set, cancelled, by: by.into(), needs: Needs });
    }
}

/// Fires up to `max` timers that are due, and returns their number. Begins with the schedule of the oldest one.
pub(super) fn fire_due(cx: &mut ApplyContext<'_>, max: u32) -> u32 {
    let (now, mut fired, mut deferred, mut bytes) = (cx.commit.at, 0, 0, 0);
    while fired.max(deferred) < max
        && bytes < BYTES_PER_TICK
        && let Some((_, uid)) = cx.state.due().next_timer().filter(|(at, _)| *at <= now)
        && let Some(room) = cx.state.schedule(uid).map(|schedule| cx.state.room_for_timers(schedule))
    {
        if defer::timers(cx, uid) {
            deferred += 1;
            continue;
        }
        assert!(room > 0, "the timers of a full schedule are due");
        let mut slots = 0..(max - fired).min(room);
        let is_due = |timer: &Timer<'_>| {
            let is_due = timer.at <= now && bytes < BYTES_PER_TICK && slots.next().is_some();
            bytes += if is_due { timer.payload.len() } else { 0 };
            is_due
        };
        let due = cx.state.change_timers(uid, |set| set.take_while(is_due));
        for timer in due {
            fire(cx, uid, timer);
            fired += 1;
        }
    }
    fired
}

fn fire(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    DueTimer { key, at, ordinal, payload, trace }: DueTimer,
) {
    let id_of = |ordinal| FiringId { uid, scheduled_at: at, run: RerunNumber::of_timer(ordinal) };
    let id = match &cx.state.gap {
        // An earlier restore can have chosen the same ordinal.
        Some(gap) => {
            (0..=gap.timer_ordinal(at, ordinal)).rev().map(id_of).find(|id| cx.state.firing(*id).is_none())
        }
        None => None,
    };
    let mode = cx.state.schedule(uid).map(|schedule| schedule.definition.policy.overlap).unwrap_or_default();
    let new = NewFiring::new(id.unwrap_or(id_of(ordinal)), FiringKind::Timer(Needs));
    let new = NewFiring { payload, timer: Some(key), trace, ..new };
    start::admit_and_start(cx, &new, mode).expect("no rule skips a timer");
}
