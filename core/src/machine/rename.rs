//! Renames a schedule or a task within its namespace.
//!
//! It keeps its uid, and with it its watermark, pause, timers, firings, dead letters and history. A rename is a new
//! revision, so the ledger has the new name.
//!
//! A [set](super::bulk) renames its schedules in its own entry. The two commands here occur only in logs below format 10.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::decide::Decision;
use super::schedule::{self, PutSchedule};
use super::{ApplyContext, bulk};
use crate::model::definition::ScheduleName;
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::{Schedule, ScheduleVersion};
use crate::model::task::{is_task, with_handler};
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::LogIndex;
use crate::primitives::time::Timestamp;
use crate::query;
use crate::state::staged_sets::StagedSchedule;

/// Changes the name and the handler of a task. The old name still selects its timers and its firings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenameTask {
    /// The present name.
    pub from: ScheduleName,
    /// The new name, in the same namespace. No schedule may have it.
    pub to: ScheduleName,
    pub request: RequestMeta,
    pub needs: Needs<6>,
}

/// Changes the name of a schedule that is no task. Like an edit, it first decides what was due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenameSchedule {
    /// The present name.
    pub from: ScheduleName,
    /// The new name, in the same namespace. No schedule may have it.
    pub to: ScheduleName,
    /// The version of the schedule that the proposer used.
    pub seen: Option<ScheduleVersion>,
    /// The decision for everything that is due up to `at`.
    pub before: Option<Decision>,
    /// The first scheduled time after that.
    pub next_at: Option<Timestamp>,
    /// The log index of the last calendar change when `next_at` was computed.
    pub rules_at: LogIndex,
    pub request: RequestMeta,
    pub needs: Needs<9>,
}

pub(super) fn task(cx: &mut ApplyContext<'_>, command: &RenameTask) -> Result<Reply, Rejection> {
    let RenameTask { from, to, request, .. } = command;
    let obstacle = |task: &Schedule| {
        (!task.is_task() || from.namespace() != to.namespace())
            .then_some("only a task can be renamed, and only within its namespace")
    };
    rename(cx, (from, to), obstacle, |cx, task| {
        let definition = Arc::new(with_handler(&task.definition, to.name()));
        let renamed = StagedSchedule {
            name: to.clone(),
            definition,
            next_at: None,
            paused_times: Since(None),
            renamed_from: Since(None),
        };
        let put = bulk::resolve_put(cx, &renamed, cx.state.rules_at(), request)?;
        schedule::put(cx, &put)
    })
}

pub(super) fn schedule(cx: &mut ApplyContext<'_>, command: &RenameSchedule) -> Result<Reply, Rejection> {
    let RenameSchedule { from, to, seen, before, next_at, rules_at, request, .. } = command;
    let obstacle = |schedule: &Schedule| {
        if from.namespace() != to.namespace() {
            return Some("a schedule can be renamed only within its namespace");
        }
        (schedule.is_task() || is_task(to, &schedule.definition))
            .then_some("a schedule without times that is named after its handler is a task; use another name")
    };
    rename(cx, (from, to), obstacle, |cx, schedule| {
        let put = PutSchedule {
            name: to.clone(),
            definition: schedule.definition.clone(),
            condition: Precondition::None,
            seen: *seen,
            before: before.clone(),
            since: cx.commit.at,
            next_at: *next_at,
            rules_at: *rules_at,
            request: request.clone(),
        };
        schedule::revise(cx, &put)
    })
}

/// Changes the name, and lets `revise` write the new revision. Both get the schedule as it was.
fn rename(
    cx: &mut ApplyContext<'_>,
    (from, to): (&ScheduleName, &ScheduleName),
    obstacle: impl FnOnce(&Schedule) -> Option<&'static str>,
    revise: impl FnOnce(&mut ApplyContext<'_>, &Schedule) -> Result<Reply, Rejection>,
) -> Result<Reply, Rejection> {
    let schedule = cx.state.named(from).cloned().ok_or(Rejection::NotFound)?;
    if cx.state.named(to).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    let has_dependents = [from, to].into_iter().any(|name| cx.state.joins.dependents(name).next().is_some());
    let obstacle = obstacle(&schedule)
        .or(has_dependents.then_some("a schedule runs after one of the two names; change its `after` first"))
        .or_else(|| {
            query::running_backfill(cx.state, schedule.uid)
                .map(|_| "a backfill of it runs; cancel that first")
        });
    if let Some(why) = obstacle {
        return Err(Rejection::Invalid(format!("{from} cannot become {to}: {why}").into()));
    }
    let before = cx.state.clone();
    cx.state.rename(schedule.uid, to);
    cx.state.rename_upstream_results(&[(from, to)].into());
    revise(cx, &schedule).inspect_err(|_| *cx.state = before)
}
