//! Operations of users on schedules: put, delete, pause, resume, and moving the watermark forward.
//!
//! Each first decides what was due, with the current definition. So no scheduled time is lost or fires twice. A
//! watermark never moves back; a backfill runs past times again.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::notice;
use super::cycle::CycleCheck;
use super::decide::{self, Decision};
use super::dropped::{self, Skip};
use super::lifecycle::{self, stamp, stop};
use super::waiting::{self, WaitingFirings};
use super::{ApplyContext, defer, finish, last_success, namespace, release, revision, workers};
use crate::model::definition::{Definition, Overlap, ScheduleName};
use crate::model::event::{Event, SkipReason};
use crate::model::firing::{FiringResult, Phase};
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::reply::{Change, Rejection, Reply, TickResult, WriteResult};
use crate::model::schedule::{PAUSED_BY_DEFINITION, Schedule, ScheduleState, ScheduleVersion};
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::{LogIndex, Revision, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::spec::Exclusion;

/// Creates or replaces a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSchedule {
    pub name: ScheduleName,
    pub definition: Arc<Definition>,
    pub condition: Precondition,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for the current revision, up to `at`.
    pub before: Option<Decision>,
    /// The first watermark of a new schedule: the command's `at`, or just before a past `at` spec that the
    /// catch-up window still covers. Ignored for edits, which start at their commit.
    pub since: Timestamp,
    /// The first scheduled time of the new definition after that.
    pub next_at: Option<Timestamp>,
    /// The log index of the last calendar change when `next_at` was computed.
    pub rules_at: LogIndex,
    pub request: RequestMeta,
}

/// Deletes a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSchedule {
    pub name: ScheduleName,
    pub condition: Precondition,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for everything that is due up to `at`.
    pub before: Option<Decision>,
    pub request: RequestMeta,
}

/// Pauses a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseSchedule {
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for everything that is due up to `at`.
    pub before: Option<Decision>,
    /// A human-readable reason. Can be empty.
    pub note: Box<str>,
    /// When it resumes automatically.
    pub until: Option<Timestamp>,
    /// Whether it replaces a pause that is open or ends later.
    pub replace: Since<5, bool>,
    /// What happens to the firings that wait.
    pub waiting: Since<5, WaitingFirings>,
    pub request: RequestMeta,
}

/// Resumes a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeSchedule {
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for the scheduled times in the pause, with the first time after `at`.
    pub decision: Option<Decision>,
    pub request: RequestMeta,
}

/// Moves the watermark to `to` and skips the undecided times before it. To run past times again, use a
/// [`super::backfill::CreateBackfill`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetWatermark {
    pub name: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for everything that is due up to `at`, if the schedule is active.
    pub before: Option<Decision>,
    /// The new watermark. Must be later than the current one.
    pub to: Timestamp,
    /// The skipped times, if there are any.
    pub skip: Option<Skip>,
    /// The first scheduled time after `to`.
    pub next_at: Option<Timestamp>,
    pub request: RequestMeta,
}

/// Creates or replaces a schedule.
pub(super) fn put(cx: &mut ApplyContext<'_>, command: &PutSchedule) -> Result<Reply, Rejection> {
    check_put(cx, command)?;
    check_cycles(cx, command)?;
    write(cx, command, ScheduleUid::of(cx.commit.index, 0)).map(Reply::Schedule)
}

/// Gives a schedule a new revision, even if its definition is the same.
pub(super) fn revise(cx: &mut ApplyContext<'_>, command: &PutSchedule) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    check_put(cx, command)?;
    check_cycles(cx, command)?;
    edit(cx, command, &schedule).map(Reply::Schedule)
}

fn check_cycles(
    cx: &ApplyContext<'_>,
    PutSchedule { name, definition, .. }: &PutSchedule,
) -> Result<(), Rejection> {
    let has_links = definition.actions().next().is_some() || !definition.upstream().is_empty();
    if has_links { CycleCheck::default().check(cx, name, definition) } else { Ok(()) }
}

/// Creates or replaces a schedule of a set. A new one gets `new_uid`. The caller checks for follow-up cycles.
pub(super) fn put_in_set(
    cx: &mut ApplyContext<'_>,
    command: &PutSchedule,
    new_uid: ScheduleUid,
) -> Result<WriteResult, Rejection> {
    check_put(cx, command)?;
    write(cx, command, new_uid)
}

/// Gives a renamed schedule of a set its new revision, even if its definition is the same.
pub(super) fn revise_in_set(
    cx: &mut ApplyContext<'_>,
    command: &PutSchedule,
) -> Result<WriteResult, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    check_put(cx, command)?;
    edit(cx, command, &schedule)
}

/// Gives a schedule a revision that differs only in the names of other schedules. It can belong to another team, so unlike an
/// edit, this leaves its pause, its alerts and its author as they are.
pub(super) fn change_references(
    cx: &mut ApplyContext<'_>,
    before: &Schedule,
    definition: &Arc<Definition>,
    by: &str,
) -> Result<(), Rejection> {
    let (uid, commit) = (before.uid, cx.commit);
    let keeps_held_times = defer::outlasts_edit(cx, before, definition);
    let mut mark = before.watermark;
    if before.is_active() && !keeps_held_times {
        // The set has no decision for it, so the next tick must come first.
        let is_due = cx.state.first_undecided(before).is_some_and(|first| first <= commit.at);
        if is_due || cx.state.rules.recompute.is_some() {
            return Err(Rejection::StalePlan);
        }
        mark = mark.max(commit.at);
    }
    let revision = Revision(before.revision.0 + 1);
    cx.state.update(uid, |schedule| {
        (schedule.revision, schedule.updated_index, schedule.watermark) = (revision, commit.index, mark)
    });
    cx.state.redefine(uid, definition);
    cx.emit(Event::Defined {
        uid,
        name: before.name.clone(),
        revision,
        definition: definition.clone(),
        mark,
        by: by.into(),
    });
    // In the ledger, a definition makes its schedule active.
    match &before.state {
        ScheduleState::Finished => cx.emit(Event::Finished { uid }),
        ScheduleState::Errored { reason } => cx.emit(Event::Errored { uid, reason: reason.clone() }),
        ScheduleState::Active | ScheduleState::Paused { .. } => {}
    }
    revision::after_edit(cx, uid);
    Ok(())
}

fn check_put(cx: &ApplyContext<'_>, command: &PutSchedule) -> Result<(), Rejection> {
    command.definition.check().map_err(|errors| Rejection::Invalid(errors[0].detail.as_str().into()))?;
    let Definition { target, policy, .. } = &*command.definition;
    let needs_line =
        target.is_for_every_worker() && !matches!(policy.overlap, Overlap::Allow | Overlap::Skip);
    if needs_line && !cx.has(Gate::MachinesWait) {
        // The replies to released logs have this wording.
        let why = format!("{} is not possible with deliver: every_worker", policy.overlap.as_str());
        return Err(Rejection::Invalid(why.into()));
    }
    let before = cx.state.named(&command.name).map(|schedule| &**schedule);
    check(before, command.condition, command.seen)?;
    workers::check_selections(cx, before, &command.definition)?;
    check_limits(cx, before, command)?;
    check_rules(cx, command)
}

/// Checks the limit of the namespace, and that of the schedules that run after one schedule.
fn check_limits(
    cx: &ApplyContext<'_>,
    before: Option<&Schedule>,
    command: &PutSchedule,
) -> Result<(), Rejection> {
    let quota = cx.state.quotas.get(command.name.namespace()).filter(|_| before.is_none());
    if quota.is_some_and(|quota| quota.limits.schedules.is_some_and(|max| quota.usage.schedules >= max)) {
        return Err(namespace::limit_reached(command.name.namespace(), "schedules"));
    }
    let others =
        |name| cx.state.joins.dependents(name).filter(|uid| before.is_none_or(|own| own.uid != *uid)).count();
    match command.definition.upstream().iter().find(|name| others(name) >= cx.capacities().dependents) {
        Some(name) => Err(Rejection::Limit(
            format!("more than {} schedules run after {name}", cx.capacities().dependents).into(),
        )),
        None => Ok(()),
    }
}

fn write(
    cx: &mut ApplyContext<'_>,
    command: &PutSchedule,
    new_uid: ScheduleUid,
) -> Result<WriteResult, Rejection> {
    match cx.state.named(&command.name).cloned() {
        None => Ok(create(cx, command, new_uid)),
        Some(schedule) if schedule.is_as_defined_by(&command.definition) => {
            Ok(write_result(&schedule, Change::Unchanged))
        }
        Some(schedule) => edit(cx, command, &schedule),
    }
}

/// Checks that the calendars and secrets exist, and that the plan used the current calendars.
fn check_rules(cx: &ApplyContext<'_>, command: &PutSchedule) -> Result<(), Rejection> {
    let mut calendars = command.definition.exclude.iter().filter_map(Exclusion::calendar);
    if let Some(unknown) = calendars.find(|name| cx.state.calendar(name).is_none()) {
        return Err(Rejection::NoCalendar(unknown.into()));
    }
    if let Some(unknown) = command.definition.secrets().find(|name| cx.state.secret(name).is_none()) {
        return Err(Rejection::NoSecret((**unknown).into()));
    }
    if command.rules_at == cx.state.rules_at() { Ok(()) } else { Err(Rejection::StalePlan) }
}

fn create(cx: &mut ApplyContext<'_>, command: &PutSchedule, uid: ScheduleUid) -> WriteResult {
    let revision = Revision(1);
    // A schedule that starts paused does not fire past times.
    let since = if command.definition.paused { cx.commit.at } else { command.since.min(cx.commit.at) };
    cx.state.ended.add_namespace(command.name.namespace(), cx.state.capacities.counted_namespaces);
    let succeeded_for = Since(cx.state.deleted.take(&command.name).unwrap_or(Timestamp::EPOCH));
    cx.state.insert(Schedule {
        uid,
        name: command.name.clone(),
        revision,
        definition: command.definition.clone(),
        created_at: cx.commit.at,
        updated_at: cx.commit.at,
        updated_index: cx.commit.index,
        updated_by: Arc::from(&*command.request.by),
        state: ScheduleState::Active,
        watermark: since,
        next_at: None, // `move_watermark` sets it below, so that the due index changes only once.
        fired: 0,
        unfinished: 0,
        held: 0,
        live_notifications: 0,
        pending_follow_ups: 0,
        refire_count: 0,
        last_manual_time: cx.commit.at - Span::from_millis(1),
        consecutive_failures: 0,
        last_success: Timestamp::EPOCH,
        succeeded_for,
        outcomes: None,
    });
    notice::expect_success(cx, uid);
    emit_defined(cx, uid, command, revision, since);
    decide::move_watermark(cx, uid, since, command.next_at);
    pause_by_definition(cx, command, uid);
    lifecycle::remove_if_done(cx, uid);
    WriteResult { uid, revision, updated_index: cx.commit.index, change: Change::Created }
}

/// Pauses a schedule that has work to do if its new definition is paused.
fn pause_by_definition(cx: &mut ApplyContext<'_>, command: &PutSchedule, uid: ScheduleUid) {
    let has_work = cx.state.schedule(uid).is_some_and(|schedule| {
        let has_last_runs = schedule.state == ScheduleState::Finished && schedule.unfinished > 0;
        schedule.is_active() || has_last_runs && cx.has(Gate::PauseStopsWaiting)
    });
    if command.definition.paused && has_work {
        let paused = ScheduleState::Paused { note: PAUSED_BY_DEFINITION.into(), until: None };
        stop(cx, uid, paused, &command.request.by);
        waiting::pause(cx, uid, WaitingFirings::AUTO, &command.request.by);
    }
}

/// Creates a new revision. It decides the scheduled times after the commit of the edit, and those that are still held.
fn edit(
    cx: &mut ApplyContext<'_>,
    command: &PutSchedule,
    before: &Schedule,
) -> Result<WriteResult, Rejection> {
    let uid = before.uid;
    let keeps_held_times = defer::outlasts_edit(cx, before, &command.definition);
    let (mut mark, mut ends_pause_later) = (cx.commit.at.max(before.watermark), false);
    if keeps_held_times {
        defer::times(cx, uid);
        mark = before.watermark;
    } else if before.is_paused() && cx.has(ReplayGate::EditRecordsPausedTimes) {
        if !mutant::is_on(Mutant::PausedTimesUnrecorded) {
            let has_unrecorded_times;
            (mark, has_unrecorded_times) = record_paused_times(cx, before, command);
            ends_pause_later = has_unrecorded_times && !before.is_paused_after(&command.definition);
        }
    } else {
        decide_before(cx, before, command.before.as_ref())?;
    }
    let revision = Revision(before.revision.0 + 1);
    let commit = cx.commit;
    let stays_paused = ends_pause_later || before.is_paused() && before.is_paused_after(&command.definition);
    cx.state.update(uid, |schedule| {
        schedule.revision = revision;
        stamp(schedule, commit.at, commit.index, &command.request.by);
        if !stays_paused {
            schedule.state = ScheduleState::Active;
        }
    });
    cx.state.redefine(uid, &command.definition);
    notice::schedule_edited(cx, before, &command.definition);
    emit_defined(cx, uid, command, revision, mark);
    if before.is_paused() && !stays_paused {
        cx.emit(Event::Resumed { uid, mark, by: command.request.by.clone() });
    }
    if !before.is_active() && !stays_paused {
        waiting::resume(cx, uid);
    }
    // A trigger or a backfill can have its own overlap rule, which an unrelated edit must not lift.
    let keeps_overlap = cx.has(ReplayGate::EditKeepsOverlap)
        && before.definition.policy.overlap == command.definition.policy.overlap;
    if command.definition.policy.overlap == Overlap::Allow && !keeps_overlap {
        release::release_all_of(cx, uid);
    }
    // A watermark that a user has set ahead of the clock stays where it is.
    let next_at = command.next_at.filter(|_| !stays_paused).map(|next_at| next_at.max(mark.next_millis()));
    if !keeps_held_times {
        decide::move_watermark(cx, uid, mark, next_at);
    }
    if ends_pause_later {
        // Only the planner can count the remaining times. The next tick does, as for any pause with an end.
        let paused = ScheduleState::Paused { note: PAUSED_BY_DEFINITION.into(), until: Some(commit.at) };
        stop(cx, uid, paused, &command.request.by);
    }
    defer::review_one(cx, uid);
    revision::after_edit(cx, uid);
    pause_by_definition(cx, command, uid);
    lifecycle::remove_if_done(cx, uid);
    Ok(WriteResult { uid, revision, updated_index: commit.index, change: Change::Changed })
}

/// Records the times of a pause as far as the proposer has counted them. Returns the watermark from which the new
/// definition applies, and whether it can have times between that and now, as in a set that was staged a while ago.
fn record_paused_times(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    command: &PutSchedule,
) -> (Timestamp, bool) {
    let now = cx.commit.at;
    match command
        .before
        .as_ref()
        .filter(|it| it.uid == schedule.uid && it.fire.is_empty() && decide::is_current(cx, it))
    {
        Some(decision) => {
            decide::apply_decision(
                cx,
                &Decision { next_at: None, ..decision.clone() },
                &mut TickResult::default(),
            );
            (decision.mark, decision.mark < now && command.next_at.is_some_and(|next_at| next_at <= now))
        }
        None => (schedule.watermark, schedule.watermark < now),
    }
}

fn emit_defined(
    cx: &mut ApplyContext<'_>,
    uid: ScheduleUid,
    command: &PutSchedule,
    revision: Revision,
    mark: Timestamp,
) {
    cx.emit(Event::Defined {
        uid,
        name: command.name.clone(),
        revision,
        definition: command.definition.clone(),
        mark,
        by: command.request.by.clone(),
    });
}

/// Deletes a schedule if it exists. Cancels firings that have not started; running ones can still report.
pub(super) fn delete(cx: &mut ApplyContext<'_>, command: &DeleteSchedule) -> Result<Reply, Rejection> {
    let Some(schedule) = cx.state.named(&command.name).cloned() else {
        return match command.condition {
            Precondition::Unchanged(_) => Err(Rejection::NotFound),
            Precondition::None | Precondition::Absent => Ok(Reply::Deleted(false)),
        };
    };
    check(Some(&schedule), command.condition, command.seen)?;
    decide_before(cx, &schedule, command.before.as_ref())?;
    let idle = |phase: &Phase| !matches!(phase, Phase::Running(_));
    let mut waiting: Vec<_> =
        cx.state.live_firings_of(schedule.uid).filter(|firing| idle(&firing.phase)).cloned().collect();
    // Blocked firings first, so that cancelling the others does not release them.
    waiting.sort_by_key(|firing| firing.phase != Phase::Blocked);
    for firing in waiting {
        finish::finish_firing(cx, &firing, None, FiringResult::Cancelled);
    }
    last_success::keep(cx, schedule.uid);
    lifecycle::remove(cx, schedule.uid, &command.request.by);
    Ok(Reply::Deleted(true))
}

pub(super) fn pause(cx: &mut ApplyContext<'_>, command: &PauseSchedule) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    check(Some(&schedule), Precondition::None, command.seen)?;
    let paused = ScheduleState::Paused { note: command.note.clone(), until: command.until };
    let keeps_longer =
        cx.has(ReplayGate::LongerPauseKept) && !command.replace.0 && schedule.is_paused_beyond(command.until);
    let pauses = schedule.state != paused && !keeps_longer;
    if pauses {
        decide_before(cx, &schedule, command.before.as_ref())?;
        stop(cx, schedule.uid, paused, &command.request.by);
    }
    let changes_firings = waiting::pause(cx, schedule.uid, command.waiting.0, &command.request.by);
    if pauses || changes_firings {
        Ok(reply_now(cx, schedule.uid))
    } else {
        Ok(Reply::Schedule(write_result(&schedule, Change::Unchanged)))
    }
}

pub(super) fn resume(cx: &mut ApplyContext<'_>, command: &ResumeSchedule) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    check(Some(&schedule), Precondition::None, command.seen)?;
    match (&schedule.state, &command.decision) {
        (ScheduleState::Active | ScheduleState::Finished, _) => {
            Ok(Reply::Schedule(write_result(&schedule, Change::Unchanged)))
        }
        (ScheduleState::Paused { .. } | ScheduleState::Errored { .. }, Some(decision))
            if decide::is_current(cx, decision) =>
        {
            end_pause(cx, decision, &command.request.by, &mut TickResult::default());
            let reply = reply_now(cx, schedule.uid);
            lifecycle::remove_if_done(cx, schedule.uid);
            Ok(reply)
        }
        (ScheduleState::Paused { .. } | ScheduleState::Errored { .. }, _) => Err(Rejection::StalePlan),
    }
}

/// Ends a pause: decides the scheduled times in it and continues from there.
pub(super) fn end_pause(cx: &mut ApplyContext<'_>, decision: &Decision, by: &str, ticked: &mut TickResult) {
    let commit = cx.commit;
    if decision.error.is_none() {
        cx.state.update(decision.uid, |schedule| {
            schedule.state = ScheduleState::Active;
            stamp(schedule, commit.at, commit.index, by);
        });
        notice::expect_success(cx, decision.uid);
        waiting::resume(cx, decision.uid);
        cx.emit(Event::Resumed { uid: decision.uid, mark: decision.mark, by: by.into() });
    }
    decide::apply_decision(cx, decision, ticked);
}

/// Checks the precondition, and that the proposer used the current version.
pub(super) fn check(
    schedule: Option<&Schedule>,
    condition: Precondition,
    seen: Option<ScheduleVersion>,
) -> Result<(), Rejection> {
    condition.check(schedule.map(|schedule| schedule.updated_index))?;
    if seen == schedule.map(Schedule::seen) { Ok(()) } else { Err(Rejection::StalePlan) }
}

/// Applies the proposer's decision for everything that an active schedule was due for.
fn decide_before(
    cx: &mut ApplyContext<'_>,
    schedule: &Schedule,
    before: Option<&Decision>,
) -> Result<(), Rejection> {
    match before {
        None if !schedule.is_active() => Ok(()),
        Some(decision)
            if schedule.is_active() && decision.uid == schedule.uid && decide::is_current(cx, decision) =>
        {
            decide::apply_decision(cx, decision, &mut TickResult::default());
            Ok(())
        }
        _ => Err(Rejection::StalePlan),
    }
}

fn write_result(schedule: &Schedule, change: Change) -> WriteResult {
    WriteResult {
        uid: schedule.uid,
        revision: schedule.revision,
        updated_index: schedule.updated_index,
        change,
    }
}

fn reply_now(cx: &ApplyContext<'_>, uid: ScheduleUid) -> Reply {
    cx.state.schedule(uid).map_or(Reply::Rejected(Rejection::NotFound), |schedule| {
        Reply::Schedule(write_result(schedule, Change::Changed))
    })
}

/// Decides everything that is due now, with the catch-up rule. Then skips the later times up to `to`. The
/// watermark can be ahead of the log's time afterwards.
pub(super) fn set_watermark(cx: &mut ApplyContext<'_>, command: &SetWatermark) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(&command.name).cloned().ok_or(Rejection::NotFound)?;
    check(Some(&schedule), Precondition::None, command.seen)?;
    if !schedule.is_active() {
        return Err(Rejection::Invalid("only an active schedule's watermark can be moved".into()));
    }
    // Checks everything before the first change, because a rejected command must have no effect.
    check_watermark(&schedule, command)?;
    decide_before(cx, &schedule, command.before.as_ref())?;
    // The schedule can have finished with its last due time.
    if cx.state.schedule(schedule.uid).is_some_and(|schedule| schedule.is_active()) {
        skip_ahead(cx, &schedule, command);
    }
    let reply = reply_now(cx, schedule.uid);
    lifecycle::remove_if_done(cx, schedule.uid);
    Ok(reply)
}

fn check_watermark(schedule: &Schedule, command: &SetWatermark) -> Result<(), Rejection> {
    let mark = command.before.as_ref().map_or(schedule.watermark, |before| before.mark);
    let is_valid = command.to > mark.max(schedule.watermark)
        && command.next_at.is_none_or(|next_at| next_at > command.to)
        && command
            .skip
            .as_ref()
            .is_none_or(|skip| skip.from > mark && skip.from <= skip.to && skip.to <= command.to);
    if is_valid { Ok(()) } else { Err(Rejection::StalePlan) }
}

fn skip_ahead(cx: &mut ApplyContext<'_>, schedule: &Schedule, command: &SetWatermark) {
    let uid = schedule.uid;
    cx.emit(Event::WatermarkSet { uid, to: command.to, by: command.request.by.clone() });
    if let Some(skip) = &command.skip {
        dropped::times(cx, (uid, schedule.revision), &Skip { reason: SkipReason::Superseded, ..*skip }, None);
    }
    decide::move_watermark(cx, uid, command.to, command.next_at);
    let commit = cx.commit;
    cx.state.update(uid, |schedule| {
        stamp(schedule, commit.at, commit.index, &command.request.by);
    });
}
