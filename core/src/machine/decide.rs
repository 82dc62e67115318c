//! Applies decisions about scheduled times. Only this module moves watermarks and finishes schedules.

use std::sync::Arc;

use super::alerts::missed_work;
use super::dropped::{self, Skip};
use super::start::{NewFiring, admit_and_start};
use super::{ApplyContext, fixed_delay, maintenance};
pub use crate::model::decision::{Decision, Fire};
use crate::model::event::{Event, SkipReason};
use crate::model::firing::{FiringId, FiringKind};
use crate::model::reply::TickResult;
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::{Gate, Needs, ReplayGate};
use crate::primitives::id::{RerunNumber, Revision, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::query::admission::excess_unsent;

/// Returns true if the decision was planned for the current revision, watermark and calendars of the
/// schedule. It must not contain times in the future.
pub(super) fn is_current(cx: &ApplyContext<'_>, decision: &Decision) -> bool {
    cx.state.schedule(decision.uid).is_some_and(|schedule| {
        schedule.revision == decision.revision
            && schedule.watermark == decision.after
            && decision.rules_at == cx.state.rules_at()
            && decision.mark >= decision.after
            && decision.mark <= cx.commit.at.max(decision.after)
            && decision.fire.iter().all(|fire| is_within(decision, fire.scheduled_at))
            && decision.skips.iter().all(|skip| skip.from > decision.after && skip.to <= decision.mark)
            && !passes_over_delay(cx, schedule, decision)
            && !(decision.fire.iter().map(|fire| fire.scheduled_at))
                .chain(decision.skips.iter().map(|skip| skip.from))
                .any(|at| fixed_delay::is_withdrawn(cx, schedule, at))
    })
}

/// Returns true if a run has ended since the plan, and its fixed delay is over too.
fn passes_over_delay(cx: &ApplyContext<'_>, schedule: &Schedule, decision: &Decision) -> bool {
    let is_empty = decision.fire.is_empty() && decision.skips.is_empty() && decision.error.is_none();
    is_empty
        && schedule.is_active()
        && cx.state.fixed_delay_due(schedule).is_some_and(|due| due <= cx.commit.at)
}

fn is_within(decision: &Decision, scheduled_at: Timestamp) -> bool {
    scheduled_at > decision.after && scheduled_at <= decision.mark
}

/// Applies a current decision: first the skips, then the firings, in order. The state of the schedule does
/// not matter.
pub(super) fn apply_decision(cx: &mut ApplyContext<'_>, decision: &Decision, ticked: &mut TickResult) {
    if let Some(reason) = &decision.error {
        return error(cx, decision.uid, reason);
    }
    for skip in &decision.skips {
        ticked.skipped += skip.count;
        dropped::times(cx, (decision.uid, decision.revision), skip, None);
    }
    if !skip_for_backlog(cx, decision.uid, &decision.fire, &decision.skips, ticked) {
        for (index, fire) in decision.fire.iter().enumerate() {
            let overtaken_at = match decision.fire.get(index + 1) {
                Some(next) => Some(next.scheduled_at),
                None => decision.next_at,
            };
            fire_time(cx, decision.uid, fire, overtaken_at, &decision.skips, ticked);
        }
    }
    move_watermark(cx, decision.uid, decision.mark, decision.next_at);
}

/// Fires one scheduled time, unless a freeze, the overlap rule or a limit prevents it. These are checked here
/// because they depend on the current state. `skips` are those of the same decision.
pub(super) fn fire_time(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    fire: &Fire,
    overtaken_at: Option<Timestamp>,
    skips: &[Skip],
    ticked: &mut TickResult,
) {
    let Some(schedule) = cx.state.schedule(uid) else { return };
    let id = FiringId { uid, scheduled_at: fire.scheduled_at, run: RerunNumber(0) };
    if cx.state.firing(id).is_some() {
        // A trigger in the same millisecond fired it. Later, a change of calendars or time zones made it a
        // scheduled time.
        return;
    }
    if schedule.definition.max_firings.is_some_and(|max| schedule.fired >= max) {
        return;
    }
    let (revision, overlap) = (schedule.revision, schedule.definition.policy.overlap);
    if let Some((freeze, until)) = maintenance::skips(cx, schedule, fire.scheduled_at) {
        missed_work::time_frozen(cx, id, until, overtaken_at);
        ticked.skipped += 1;
        return skip_one(
            cx,
            uid,
            revision,
            (SkipReason::Frozen(Needs), Some(freeze)),
            fire.scheduled_at,
            skips,
        );
    }
    let is_last = schedule.definition.max_firings.is_some_and(|max| schedule.fired + 1 >= max);
    let overtaken_at = if is_last && cx.has(Gate::LastRunKeepsRetries) { None } else { overtaken_at };
    // A time that fires together with this one does not stand in for it, because `catch_up` has asked for both.
    let overtaken_at = overtaken_at.filter(|next| {
        fire.kind == FiringKind::Scheduled
            || (cx.has(ReplayGate::RetriesBesideNextRun) && *next > cx.commit.at)
    });
    let new = NewFiring { overtaken_at, delay: fire.delay, ..NewFiring::new(id, fire.kind) };
    match admit_and_start(cx, &new, overlap) {
        Ok(()) => ticked.fired += 1,
        Err(not_admitted) => {
            let reason = SkipReason::from(not_admitted);
            ticked.skipped += 1;
            ticked.no_worker += u64::from(reason == SkipReason::NoWorker);
            ticked.backlog += u64::from(reason == SkipReason::Backlog);
            skip_one(cx, uid, revision, (reason, None), fire.scheduled_at, skips);
        }
    }
}

/// Skips one scheduled time. Extends the previous ledger row if it has the same reason and nothing in between
/// was skipped for another one.
fn skip_one(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    revision: Revision,
    (reason, freeze): (SkipReason, Option<Arc<str>>),
    scheduled_at: Timestamp,
    skips: &[Skip],
) {
    let skip = Skip { reason, from: scheduled_at, to: scheduled_at, count: 1 };
    dropped::times(cx, (uid, revision), &skip, freeze.clone());
    if let [.., Event::Skipped { uid: last_uid, reason: last_reason, to, count, freeze: last_freeze, .. }, _] =
        &mut cx.events[..]
        && (*last_uid, *last_reason, &last_freeze.0) == (uid, reason, &freeze)
        && !skips.iter().any(|skip| skip.from > *to && skip.to < scheduled_at)
    {
        *to = scheduled_at;
        *count += 1;
        cx.events.pop();
    }
}

/// Moves the watermark. Finishes the schedule if no scheduled times are left or `max_firings` is reached. A
/// schedule without specs never finishes: it runs only when triggered.
pub(super) fn move_watermark(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    mark: Timestamp,
    next_at: Option<Timestamp>,
) {
    if !cx.state.deferred.times.is_empty() {
        cx.state.deferred.times.remove(&uid);
    }
    let mut has_fixed_delay = false;
    let finished = cx.state.update(uid, |schedule| {
        assert!(mark >= schedule.watermark, "a watermark moved backwards");
        schedule.watermark = mark;
        has_fixed_delay = schedule.definition.fixed_delay().is_some();
        if has_fixed_delay {
            schedule.next_at = None;
            return false;
        }
        schedule.next_at = next_at;
        let used_up = schedule.definition.max_firings.is_some_and(|max| schedule.fired >= max);
        let has_times = !schedule.definition.specs.is_empty();
        let finished = schedule.is_active() && has_times && (next_at.is_none() || used_up);
        if finished {
            schedule.state = ScheduleState::Finished;
            schedule.next_at = None;
        }
        finished
    });
    if finished == Some(true) {
        cx.emit(Event::Finished { uid });
    } else if has_fixed_delay {
        fixed_delay::set_next(cx, uid);
    }
}

fn error(cx: &mut ApplyContext<'_>, uid: ScheduleUid, reason: &str) {
    cx.state.update(uid, |schedule| {
        schedule.state = ScheduleState::Errored { reason: reason.into() };
        schedule.next_at = None;
        schedule.updated_at = cx.commit.at;
        schedule.updated_index = cx.commit.index;
    });
    cx.emit(Event::Errored { uid, reason: reason.into() });
}

/// Up to format version 11: skips all times of a decision if `queue_limit` on-time firings of the schedule already wait for its host.
/// Returns true if it did. The decision's own times do not count: after a failover, it can contain more of
/// them than `queue_limit`.
pub(super) fn skip_for_backlog(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    fires: &[Fire],
    skips: &[Skip],
    ticked: &mut TickResult,
) -> bool {
    let Some(schedule) = cx.state.schedule(uid) else { return false };
    let (revision, is_full) =
        (schedule.revision, !cx.has(Gate::ExclusiveRuns) && excess_unsent(cx.state, schedule).is_some());
    if is_full {
        ticked.skipped += fires.len() as u64;
        ticked.backlog += fires.len() as u64;
        for fire in fires {
            skip_one(cx, uid, revision, (SkipReason::Backlog, None), fire.scheduled_at, skips);
        }
    }
    is_full
}
