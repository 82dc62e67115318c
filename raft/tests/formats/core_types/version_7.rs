//! A command for everything that format version 7 adds. It adds no event.

use std::sync::Arc;

use campanile_core::command::{Command, Operation, RecordRestore};
use campanile_core::format::{Needs, Since};
use campanile_core::gap::BackupAnalysis;
use campanile_core::id::{BackfillId, Epoch, ScheduleUid};
use campanile_core::period::Period;

use super::values::at;

pub(super) fn commands() -> Vec<Command> {
    let mut analysis = BackupAnalysis::default();
    analysis.paused.insert(ScheduleUid(7));
    analysis.frozen.insert(ScheduleUid(8));
    analysis.paused_queues.insert("q".into());
    analysis.backfills.insert(BackfillId(9), 3);
    analysis.periods.insert(ScheduleUid(10), Period { from: at(2), until: at(4) });
    let restore =
        RecordRestore { from: at(1), hold: true, analysis: Since(Some(Arc::new(analysis))), needs: Needs };
    vec![Command { at: at(4), epoch: Epoch(1), body: Operation::RecordRestore(restore) }]
}
