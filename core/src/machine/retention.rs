//! Ledger retention: writes checkpoints and deletes older rows.
//!
//! A checkpoint repeats all current definitions, so that the ledger can start there. This module also
//! distributes the ends of ledgers; the nodes compare them with their own rows.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyContext, defer};
use crate::model::event::{Event, LedgerDigest};
use crate::model::reply::Reply;
use crate::model::schedule::Schedule;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::state::{Checkpoint, CheckpointProgress};

/// Writes the next part of a ledger checkpoint: all calendars, then schedules by uid. A checkpoint spans
/// several commands so that no log entry gets large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteCheckpoint {
    /// The position of the checkpoint at planning; `None` starts a new one. If it differs, the command has no
    /// effect.
    pub after: Option<Option<ScheduleUid>>,
    /// The maximum number of schedules in this part.
    pub most: u32,
}

/// Deletes the rows before a completed checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TruncateLedger {
    /// The first log entry whose rows are kept. Without a checkpoint there, the command has no effect.
    pub before: LogIndex,
}

/// The approximate size of the definitions in one part of a checkpoint: 1 MiB.
const DEFINITIONS: usize = 1 << 20;

/// Records the end of the leader's ledger, with which every replica compares its own.
pub(super) fn compare_ledger(cx: &mut ApplyContext<'_>, end: &LedgerDigest) -> Reply {
    cx.state.retention.last_digest = Some(*end);
    cx.emit(Event::LedgerCompared { end: *end });
    Reply::Changed(true)
}

/// Writes the next part of a checkpoint, or starts one. Has no effect if the command is stale.
pub(super) fn write_checkpoint(cx: &mut ApplyContext<'_>, command: &WriteCheckpoint) -> Reply {
    let progress = match (cx.state.retention.restating, command.after) {
        (None, None) => begin(cx),
        (Some(progress), Some(after)) if progress.after == after => progress,
        _ => return Reply::Changed(false),
    };
    let part = part_of(cx, progress, command.most.max(1) as usize);
    let last = part.last().map(|schedule| schedule.uid);
    for schedule in &part {
        cx.emit(schedule_checkpoint(schedule));
        defer::restate(cx, schedule.uid);
    }
    let more = last.is_some_and(|last| cx.state.schedules_after(Some(last)).next().is_some());
    if more {
        cx.state.retention.restating = Some(CheckpointProgress { after: last, ..progress });
    } else {
        end(cx, progress);
    }
    Reply::Changed(true)
}

fn begin(cx: &mut ApplyContext<'_>) -> CheckpointProgress {
    let (epoch, zones) = (cx.state.current_leader.epoch, cx.state.rules.tzdb_version.clone());
    let level = Since(cx.has(ReplayGate::EditRecordsPausedTimes).then_some(cx.state.format_level()));
    cx.emit(Event::CheckpointStarted { epoch, zones, level });
    let calendars: Vec<Event> = cx
        .state
        .calendars
        .iter()
        .map(|(name, known)| Event::CalendarCheckpoint {
            name: (**name).into(),
            calendar: known.calendar.clone(),
            before: known.before.clone(),
        })
        .collect();
    cx.events.extend(calendars);
    CheckpointProgress { from: cx.commit.index, at: cx.commit.at, after: None }
}

fn part_of(cx: &ApplyContext<'_>, progress: CheckpointProgress, max: usize) -> Vec<Arc<Schedule>> {
    let mut bytes = 0;
    let fits = |schedule: &&Arc<Schedule>| {
        let before = bytes;
        bytes += schedule.definition.encoded_size();
        before < DEFINITIONS
    };
    cx.state.schedules_after(progress.after).take(max).take_while(fits).cloned().collect()
}

fn schedule_checkpoint(schedule: &Schedule) -> Event {
    Event::ScheduleCheckpoint {
        uid: schedule.uid,
        name: schedule.name.clone(),
        revision: schedule.revision,
        definition: schedule.definition.clone(),
        watermark: schedule.watermark,
        state: schedule.state.clone(),
        fired: schedule.fired,
        by: (*schedule.updated_by).into(),
    }
}

fn end(cx: &mut ApplyContext<'_>, progress: CheckpointProgress) {
    let CheckpointProgress { from, at, .. } = progress;
    let retention = &mut cx.state.retention;
    retention.restating = None;
    retention.restated.push(Checkpoint { from, at });
    let surplus = retention.restated.len().saturating_sub(cx.state.capacities.checkpoints);
    retention.restated.drain(..surplus);
    cx.emit(Event::CheckpointCompleted { from });
}

/// Deletes all rows before a completed checkpoint.
pub(super) fn drop_rows(cx: &mut ApplyContext<'_>, command: &TruncateLedger) -> Reply {
    let retention = &mut cx.state.retention;
    let before: LogIndex = command.before;
    let is_checkpoint = before > retention.first_index
        && retention.restated.iter().any(|checkpoint| checkpoint.from == before);
    if !is_checkpoint {
        return Reply::Changed(false);
    }
    retention.first_index = before;
    retention.restated.retain(|checkpoint| checkpoint.from >= before);
    cx.state.deleted.forget_before(before);
    cx.emit(Event::LedgerTruncated { before });
    Reply::Changed(true)
}
