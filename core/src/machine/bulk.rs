//! Applies a set of renames, puts and deletions atomically.
//!
//! The state is persistent, so keeping a copy from before the entry is cheap. If a part is rejected, the copy is
//! restored. A set that is too large for one log entry is staged first:
//!
//! ```text
//!   StageSchedules, StageSchedules, …   store the definitions, without any effect
//!   ApplyStaged                         applies all of them: one log entry, all or nothing
//! ```
//!
//! That last entry is too small to carry a decision about each schedule. So a staged schedule can only be changed or
//! deleted while nothing is due for it. Otherwise the entry is stale, and the leader proposes it again after its next
//! tick.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cycle::CycleCheck;
use super::decide::Decision;
use super::schedule::{self, DeleteSchedule, PutSchedule};
use super::{ApplyContext, resource};
use crate::model::definition::{Definition, ScheduleName};
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::reply::{Change, Rejection, Reply, WriteResult};
use crate::model::resource::{ResourceId, ResourceKind};
use crate::model::schedule::Schedule;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::{LogIndex, MAX_CREATES_PER_ENTRY, Revision, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::query;
use crate::recurrence::spec::RECENT;
use crate::state::join::NewNames;
use crate::state::staged_sets::{StagedPart, StagedSchedule, StagedSet};

/// Puts and deletes a set of schedules. If one part is rejected, the whole set is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkApply {
    /// The schedules to put, each name once, at most [`MAX_CREATES_PER_ENTRY`].
    pub puts: Vec<PutSchedule>,
    /// The schedules to delete. They must not be in `puts`.
    pub prunes: Vec<DeleteSchedule>,
    /// The present and the new name of each schedule that is renamed first. `puts` must have the new one.
    pub renames: Since<10, Vec<(ScheduleName, ScheduleName)>>,
    /// The resources to delete.
    pub pruned_resources: Since<12, Vec<ResourceId>>,
    pub request: RequestMeta,
}

/// Stores one part of a set of schedules or timers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSchedules {
    /// The log index of the first part of the set. `None` starts a new set.
    pub set: Option<LogIndex>,
    pub part: Arc<StagedPart>,
}

/// Applies a staged set. If one schedule is rejected, the whole set is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyStaged {
    /// The log index of the first part of the set.
    pub set: LogIndex,
    /// Deletes only schedules that have this label. `None` deletes none.
    pub prune_label: Option<(Box<str>, Box<str>)>,
    /// The resources to delete.
    pub pruned_resources: Since<12, Vec<ResourceId>>,
    pub request: RequestMeta,
}

impl ApplyStaged {
    fn prunes(&self, schedule: &Schedule) -> bool {
        let label = self.prune_label.as_ref();
        label.is_some_and(|(key, value)| schedule.definition.about.labels.get(key) == Some(value))
    }
}

pub(super) fn apply(cx: &mut ApplyContext<'_>, command: &BulkApply) -> Result<Reply, Rejection> {
    if command.puts.len() > MAX_CREATES_PER_ENTRY {
        return Err(Rejection::Limit(
            format!("more than {MAX_CREATES_PER_ENTRY} schedules in one set").into(),
        ));
    }
    let index = cx.commit.index;
    apply_set(cx, command, |position| ScheduleUid::of(index, position))
}

/// Applies a set of any size to a state that is thrown away, so its uids need not be those of a real entry.
pub(super) fn simulate(cx: &mut ApplyContext<'_>, command: &BulkApply) -> Result<Reply, Rejection> {
    let first = cx.commit.index.0;
    apply_set(cx, command, |position| ScheduleUid::of(LogIndex(first + position as u64), 0))
}

/// Applies a set of any size. `new_uid` returns the uid for a schedule that is created at this position.
fn apply_set(
    cx: &mut ApplyContext<'_>,
    command: &BulkApply,
    new_uid: impl Fn(usize) -> ScheduleUid,
) -> Result<Reply, Rejection> {
    check_names(command)?;
    let (before, event_count) = (cx.state.clone(), cx.events.len());
    let result = apply_parts(cx, command, new_uid);
    if result.is_err() {
        *cx.state = before;
        cx.events.truncate(event_count);
    }
    result.map(Reply::Applied)
}

fn check_names(command: &BulkApply) -> Result<(), Rejection> {
    let mut names: BTreeSet<&ScheduleName> = BTreeSet::new();
    let puts = command.puts.iter().map(|put| &put.name);
    let old_names = command.renames.0.iter().map(|(from, _)| from);
    let mut all = puts.chain(command.prunes.iter().map(|prune| &prune.name)).chain(old_names);
    if let Some(name) = all.find(|name| !names.insert(name)) {
        return Err(Rejection::Invalid(format!("{name} is in the set twice").into()));
    }
    if command.renames.0.is_empty() {
        return Ok(());
    }
    let mut written: BTreeSet<_> = command.puts.iter().map(|put| &put.name).collect();
    match command.renames.0.iter().find(|(_, to)| !written.remove(to)) {
        Some((_, to)) => Err(Rejection::Invalid(format!("the set has no definition for {to}").into())),
        None => Ok(()),
    }
}

fn apply_parts(
    cx: &mut ApplyContext<'_>,
    command: &BulkApply,
    new_uid: impl Fn(usize) -> ScheduleUid,
) -> Result<Vec<WriteResult>, Rejection> {
    let mut written = Vec::with_capacity(command.puts.len() + command.prunes.len());
    // A limit that goes must not refuse the schedules, whereas a calendar can go only after its last schedule.
    let (calendars, other_resources): (Vec<_>, Vec<_>) =
        command.pruned_resources.0.iter().partition(|id| id.kind == ResourceKind::Calendar);
    other_resources.into_iter().try_for_each(|id| resource::prune(cx, id, &command.request.by))?;
    let renames = &command.renames.0;
    let new_names = rename_all(cx, renames)?;
    let renamed: BTreeSet<&ScheduleName> = renames.iter().map(|(_, to)| to).collect();
    for (position, put) in command.puts.iter().enumerate() {
        let result = match renamed.contains(&put.name) {
            true => schedule::revise_in_set(cx, put),
            false => schedule::put_in_set(cx, put, new_uid(position)),
        };
        written.push(result.map_err(|why| with_position(position, why))?);
    }
    for prune in &command.prunes {
        let uid = prune.seen.map(|seen| seen.uid).unwrap_or_default();
        // It has got this work after the plan.
        if cx.state.is_spared(uid) {
            return Err(Rejection::StalePlan);
        }
        let reply = schedule::delete(cx, prune).map_err(|why| with_position(written.len(), why))?;
        let change = if reply == Reply::Deleted(true) { Change::Changed } else { Change::Unchanged };
        written.push(WriteResult { uid, revision: Revision(0), updated_index: cx.commit.index, change });
    }
    calendars.into_iter().try_for_each(|id| resource::prune(cx, id, &command.request.by))?;
    update_references(cx, &new_names, &command.request.by)?;
    let mut cycles = CycleCheck::default();
    for (position, put) in command.puts.iter().enumerate() {
        // A reference to an old name has just become one to the new name.
        let stored = cx.state.named(&put.name).filter(|_| !renames.is_empty());
        cycles
            .check(cx, &put.name, stored.map_or(&put.definition, |it| &it.definition))
            .map_err(|why| with_position(position, why))?;
    }
    Ok(written)
}

/// Changes the names. The puts of the set then write the new revisions.
fn rename_all<'a>(
    cx: &mut ApplyContext<'_>,
    renames: &'a [(ScheduleName, ScheduleName)],
) -> Result<NewNames<'a>, Rejection> {
    for (from, to) in renames {
        let uid =
            cx.state.named(from).filter(|_| cx.state.named(to).is_none()).ok_or(Rejection::StalePlan)?.uid;
        let obstacle = match query::running_backfill(cx.state, uid) {
            Some(_) => Some("a backfill of it runs; wait for its end, or cancel it"),
            None => (from.namespace() != to.namespace())
                .then_some("a schedule can be renamed only within its namespace"),
        };
        if let Some(why) = obstacle {
            return Err(Rejection::Invalid(format!("{from} cannot become {to}: {why}").into()));
        }
        cx.state.rename(uid, to);
    }
    let new_names = renames.iter().map(|(from, to)| (from, to)).collect();
    cx.state.rename_upstream_results(&new_names);
    Ok(new_names)
}

/// Gives the new names to the schedules that run after a renamed one, or trigger it. Reads all schedules.
fn update_references(cx: &mut ApplyContext<'_>, new_names: &NewNames<'_>, by: &str) -> Result<(), Rejection> {
    if new_names.is_empty() {
        return Ok(());
    }
    for schedule in cx.state.schedules.clone().values() {
        if let Some(definition) = schedule.definition.with_references(|name| new_names.get(name).copied()) {
            schedule::change_references(cx, schedule, &Arc::new(definition), by)?;
        }
    }
    Ok(())
}

/// Adds the position of the part. A stale part makes the whole set stale, so that it is planned again.
fn with_position(position: usize, rejection: Rejection) -> Rejection {
    if rejection == Rejection::StalePlan {
        rejection
    } else {
        Rejection::Part(u32::try_from(position).unwrap_or(u32::MAX), Box::new(rejection))
    }
}

pub(super) fn stage(cx: &mut ApplyContext<'_>, command: &StageSchedules) -> Result<Reply, Rejection> {
    cx.state
        .staged
        .add(command.set, cx.commit, &command.part, cx.state.capacities.staged_sets)
        .map(Reply::Staged)
}

pub(super) fn apply_staged(cx: &mut ApplyContext<'_>, command: &ApplyStaged) -> Result<Reply, Rejection> {
    let set = cx.state.staged.get(command.set)?.clone();
    let result = match resolve(cx, command, &set) {
        Ok((uids, planned)) => apply_set(cx, &planned, |position| uids[position]),
        Err(rejection) => Err(rejection),
    };
    // The leader proposes a stale set again.
    if !matches!(result, Err(Rejection::StalePlan)) {
        cx.state.staged.remove(command.set);
    }
    result
}

/// Returns the set as a command for the current state, and the uid for each new schedule.
fn resolve(
    cx: &ApplyContext<'_>,
    command: &ApplyStaged,
    set: &StagedSet,
) -> Result<(Vec<ScheduleUid>, BulkApply), Rejection> {
    // Only the set has an idempotency key.
    let request = RequestMeta { origin: None, by: command.request.by.clone(), key: None };
    let mut uids = Vec::new();
    let mut planned = BulkApply {
        puts: Vec::new(),
        prunes: Vec::new(),
        renames: Since::default(),
        pruned_resources: command.pruned_resources.clone(),
        request,
    };
    for (index, part) in &set.parts {
        for (position, staged) in part.puts.iter().enumerate() {
            uids.push(ScheduleUid::of(*index, position));
            planned.puts.push(resolve_put(cx, staged, part.rules_at, &planned.request)?);
            planned
                .renames
                .0
                .extend(renamed_from(cx, staged).map(|from| (from.clone(), staged.name.clone())));
        }
        for schedule in part.prunes.iter().filter_map(|uid| cx.state.schedule(*uid)) {
            if command.prunes(schedule) && !cx.state.is_spared(schedule.uid) {
                planned.prunes.push(DeleteSchedule {
                    name: schedule.name.clone(),
                    condition: Precondition::None,
                    seen: Some(schedule.seen()),
                    before: decide_nothing(cx, schedule)?,
                    request: planned.request.clone(),
                });
            }
        }
    }
    Ok((uids, planned))
}

/// Returns the present name of a schedule that the set renames, unless it was renamed or deleted since it was staged.
fn renamed_from<'a>(cx: &ApplyContext<'_>, staged: &'a StagedSchedule) -> Option<&'a ScheduleName> {
    let from = staged.renamed_from.0.as_ref()?;
    (cx.state.named(from).is_some() && cx.state.named(&staged.name).is_none()).then_some(from)
}

/// `rules_at` is the log index of the last calendar change when the next time was computed.
pub(super) fn resolve_put(
    cx: &ApplyContext<'_>,
    staged: &StagedSchedule,
    rules_at: LogIndex,
    request: &RequestMeta,
) -> Result<PutSchedule, Rejection> {
    let renamed_from = renamed_from(cx, staged);
    let current = cx.state.named(renamed_from.unwrap_or(&staged.name));
    let before = match current {
        Some(schedule) if super::defer::outlasts_edit(cx, schedule, &staged.definition) => None,
        Some(schedule) if schedule.is_paused() => staged.paused_times.0.as_deref().cloned(),
        Some(schedule) if renamed_from.is_some() || !schedule.is_as_defined_by(&staged.definition) => {
            decide_nothing(cx, schedule)?
        }
        _ => None,
    };
    let since = first_watermark(cx, &staged.definition);
    // Calendars do not change the times of a schedule without specs: it has none.
    let is_current = rules_at == cx.state.rules_at() || staged.definition.specs.is_empty();
    let next_at = if is_current { staged.next_at } else { Some(since) };
    // The definition of a paused schedule applies from where its times were recorded.
    let earliest =
        before.as_ref().filter(|_| current.is_some_and(|it| it.is_paused())).map_or(since, |it| it.mark);
    Ok(PutSchedule {
        name: staged.name.clone(),
        definition: staged.definition.clone(),
        condition: Precondition::None,
        seen: current.map(|schedule| schedule.seen()),
        before,
        since,
        // If the next time has passed or is unknown, the next tick processes the schedule and computes it.
        next_at: next_at.map(|next_at| next_at.max(earliest.next_millis())),
        rules_at: cx.state.rules_at(),
        request: request.clone(),
    })
}

/// Returns the first watermark of a new schedule: now, or just before its only time or a recent one. That time may have come
/// while the set was staged, and must still fire.
fn first_watermark(cx: &ApplyContext<'_>, definition: &Definition) -> Timestamp {
    let now = cx.commit.at;
    let is_recent = |at: &Timestamp| *at + RECENT >= now && cx.has(ReplayGate::RecentTimesBesideSpecs);
    let first = definition.single_times().filter(|at| definition.specs.len() == 1 || is_recent(at)).min();
    first.map_or(now, |first| now.min(first - Span::from_millis(1)))
}

/// Returns the decision for everything that is due before a change: nothing. A schedule that is not active
/// needs none. Rejects the set as stale if something is due.
fn decide_nothing(cx: &ApplyContext<'_>, schedule: &Schedule) -> Result<Option<Decision>, Rejection> {
    if !schedule.is_active() {
        return Ok(None);
    }
    // Only the planner can decide them, and no tick will before the end of the freeze.
    if cx.state.deferred.times.contains_key(&schedule.uid) && schedule.next_at > Some(cx.commit.at) {
        let text = format!(
            "{} has times that wait in a freeze; change it in a smaller request, or after the freeze",
            schedule.name
        );
        return Err(Rejection::Limit(text.into()));
    }
    let is_due = schedule.next_at.is_some_and(|next_at| next_at <= cx.commit.at);
    // While next times are recomputed, a schedule can be due earlier than its next time.
    if is_due || cx.state.rules.recompute.is_some() {
        return Err(Rejection::StalePlan);
    }
    Ok(Some(Decision::nothing_due(schedule, cx.state.rules_at())))
}
