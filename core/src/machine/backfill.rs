//! Backfills: create firings for past scheduled times, in bounded steps.
//!
//! Each step contains the state that it was planned for: position, revision, calendars and the number of
//! re-fired times. If any of them has changed, the step has no effect and is planned again. Backfills only
//! fire up to the watermark; later times belong to ticks. Times that the overlap rule skips get no ledger
//! row, because they were decided before.

use serde::{Deserialize, Serialize};

use super::dropped::Canceller;
use super::start::{self, NewFiring};
use super::{ApplyContext, finish, lifecycle, schedule};
use crate::collections::fair_share::ADMIN;
use crate::model::backfill::{Backfill, BackfillPlan, BackfillState, FIRES_PER_STEP};
use crate::model::definition::ScheduleName;
use crate::model::event::Event;
use crate::model::firing::{FiringId, FiringKind};
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::ScheduleVersion;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::{BackfillId, LogIndex, RerunNumber, Revision, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// Creates a backfill for the scheduled times in `(after, until]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateBackfill {
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    pub plan: BackfillPlan,
    /// The number of scheduled times in the range.
    pub instants: u64,
    pub request: RequestMeta,
}

/// The next step of a backfill, planned from the definition and the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepBackfill {
    pub id: BackfillId,
    /// The position of the backfill at planning. If it differs, the step is stale.
    pub after: Timestamp,
    /// The revision of the schedule at planning.
    pub revision: Revision,
    /// The log index of the last calendar change at planning.
    pub rules_at: LogIndex,
    /// The number of re-fired times of the schedule when the proposer read the ledger.
    pub refired: u64,
    /// The scheduled times to fire, in order, each with an unused run number.
    pub fire: Vec<(Timestamp, RerunNumber)>,
    /// The number of scheduled times up to `to` that are left out because they have fired.
    pub passed: u64,
    /// The new position.
    pub to: Timestamp,
    /// True if nothing is left after `to`.
    pub done: bool,
    /// Set if the backfill cannot continue.
    pub failure: Option<Box<str>>,
}

/// Cancels a backfill, and those of its firings that have not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelBackfill {
    pub id: BackfillId,
    pub request: RequestMeta,
}

pub(super) fn create(cx: &mut ApplyContext<'_>, command: &CreateBackfill) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    schedule::check(Some(&schedule), Precondition::None, command.seen)?;
    check_plan(&command.plan, schedule.watermark.min(cx.commit.at))?;
    check_limit(cx, schedule.uid)?;
    let id = BackfillId(cx.commit.index.0);
    cx.state.insert_backfill(Backfill {
        id,
        uid: schedule.uid,
        name: command.name.clone(),
        plan: command.plan,
        instants: command.instants,
        state: BackfillState::Running,
        position: command.plan.after,
        next_at: cx.commit.at,
        fired: 0,
        already_fired: 0,
        skipped: 0,
        succeeded: 0,
        failed: 0,
        unfinished: 0,
        created_at: cx.commit.at,
        ended_at: None,
        by: command.request.by.clone(),
        is_on_hold: Since(false),
    });
    cx.emit(Event::BackfillCreated {
        id,
        uid: schedule.uid,
        plan: command.plan,
        instants: command.instants,
        by: command.request.by.clone(),
    });
    Ok(Reply::Backfill(id))
}

fn check_plan(plan: &BackfillPlan, decided: Timestamp) -> Result<(), Rejection> {
    if plan.after >= plan.until {
        return Err(Rejection::Invalid("the end of a backfill must be after its start".into()));
    }
    if plan.until > decided {
        return Err(Rejection::Invalid("a backfill must not end after the watermark".into()));
    }
    if plan.max_in_flight == 0 {
        return Err(Rejection::Invalid("max_in_flight of a backfill must be at least 1".into()));
    }
    Ok(())
}

/// Checks that no other backfill of the schedule runs, and that its namespace is within its quota.
fn check_limit(cx: &ApplyContext<'_>, uid: ScheduleUid) -> Result<(), Rejection> {
    let running = || cx.state.backfills().filter(|backfill| backfill.is_running());
    if let Some(other) = running().find(|backfill| backfill.uid == uid) {
        let id = other.id;
        return Err(Rejection::Limit(
            format!("backfill {id} of this schedule runs: wait until it has ended, or cancel it").into(),
        ));
    }
    let namespace_of = |uid| cx.state.schedule(uid).map_or(ADMIN, |schedule| schedule.name.namespace());
    let (quota, namespace) = (cx.quota(|sizes| sizes.running_backfills), namespace_of(uid));
    let held = running().filter(|other| !quota.has_shares || namespace_of(other.uid) == namespace).count();
    if !quota.admits(namespace, held, running().count()) {
        return Err(Rejection::Limit(
            format!("{held} backfills run: wait until one has ended, or cancel one").into(),
        ));
    }
    Ok(())
}

pub(super) fn step(cx: &mut ApplyContext<'_>, command: &StepBackfill) -> Reply {
    let Some(uid) = current(cx, command).map(|backfill| backfill.uid) else {
        return Reply::Stepped(false);
    };
    if let Some(reason) = &command.failure {
        lifecycle::end_backfill(cx, command.id, BackfillState::Failed(reason.clone()));
    } else {
        apply_step(cx, command);
    }
    lifecycle::remove_if_done(cx, uid);
    Reply::Stepped(true)
}

/// Returns the backfill if the step was planned for its current state and that of its schedule.
fn current<'a>(cx: &'a ApplyContext<'_>, command: &StepBackfill) -> Option<&'a Backfill> {
    let backfill = cx.state.backfill(command.id).filter(|backfill| backfill.is_running())?;
    let schedule = cx.state.schedule(backfill.uid)?;
    let is_current = backfill.position == command.after
        && schedule.revision == command.revision
        && schedule.refire_count == command.refired
        && cx.state.rules_at() == command.rules_at;
    (is_current && (command.failure.is_some() || is_valid_step(cx, backfill, command))).then_some(backfill)
}

/// Checks that a step respects the range, the pace and the limit of its backfill.
fn is_valid_step(cx: &ApplyContext<'_>, backfill: &Backfill, command: &StepBackfill) -> bool {
    let plan = &backfill.plan;
    let free = (plan.max_in_flight.saturating_sub(backfill.unfinished) as usize).min(FIRES_PER_STEP);
    let max = if plan.pace == Span::ZERO { free } else { free.min(1) };
    let in_range = command.to <= plan.until
        && if command.done { command.to == plan.until } else { command.to > command.after };
    let in_order = command.fire.windows(2).all(|pair| pair[0].0 < pair[1].0);
    let is_new = |(scheduled_at, run): &(Timestamp, RerunNumber)| {
        let id = FiringId { uid: backfill.uid, scheduled_at: *scheduled_at, run: *run };
        *scheduled_at > command.after
            && *scheduled_at <= command.to
            && (plan.refire || run.0 == 0)
            && cx.state.firing(id).is_none()
    };
    cx.commit.at >= backfill.next_at
        && !backfill.is_on_hold.0
        && command.fire.len() <= max
        && in_range
        && in_order
        && command.fire.iter().all(is_new)
}

fn apply_step(cx: &mut ApplyContext<'_>, command: &StepBackfill) {
    for (scheduled_at, run) in &command.fire {
        fire(cx, command.id, *scheduled_at, *run);
    }
    let at = cx.commit.at;
    cx.state.change_backfill(command.id, |backfill| {
        backfill.position = command.to;
        backfill.already_fired = backfill.already_fired.saturating_add(command.passed);
        // The pace also applies to skipped times. Otherwise a backfill whose times are all skipped would
        // finish at once.
        backfill.next_at = if command.fire.is_empty() { at } else { at + backfill.plan.pace };
    });
    if command.done {
        lifecycle::end_backfill(cx, command.id, BackfillState::Completed);
    }
}

/// Fires one scheduled time, with the backfill's own overlap mode.
fn fire(cx: &mut ApplyContext<'_>, id: BackfillId, scheduled_at: Timestamp, run: RerunNumber) {
    let Some(backfill) = cx.state.backfill(id).filter(|backfill| backfill.is_running()) else { return };
    let (uid, mode) = (backfill.uid, backfill.plan.overlap);
    let firing = FiringId { uid, scheduled_at, run };
    // A schedule with `deliver: every_worker` has no backfills, so this is one firing.
    if start::admit_and_start(cx, &NewFiring::new(firing, FiringKind::Backfill(id)), mode).is_err() {
        cx.state.change_backfill(id, |backfill| backfill.skipped += 1);
        return;
    }
    cx.state.update_unindexed(uid, |schedule| schedule.refire_count += 1);
    cx.state.change_backfill(id, |backfill| backfill.fired += 1);
}

/// Cancels a backfill. One that has created all its firings keeps its state, but they can still be waiting.
pub(super) fn cancel(cx: &mut ApplyContext<'_>, command: &CancelBackfill) -> Result<Reply, Rejection> {
    let uid = cx.state.backfill(command.id).ok_or(Rejection::NotFound)?.uid;
    if cx.has(ReplayGate::CancellationUndoes) {
        let own = cx.state.live_firings_of(uid).filter(|it| it.kind == FiringKind::Backfill(command.id));
        let waiting: Vec<FiringId> = own.filter(|it| it.counted_attempts() == 0).map(|it| it.id).collect();
        // The newest first, so that no cancellation unblocks a firing that is cancelled next.
        for id in waiting.into_iter().rev() {
            if let Some(firing) = cx.state.firing(id).cloned() {
                finish::cancel(cx, &firing, Canceller::User(&command.request.by));
            }
        }
    }
    lifecycle::end_backfill(cx, command.id, BackfillState::Cancelled);
    lifecycle::remove_if_done(cx, uid);
    Ok(Reply::Cancelled)
}
