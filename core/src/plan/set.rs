//! Plans a set of schedules, as one command or part by part. Each schedule is planned as if it were alone.

use std::sync::Arc;

use super::{Planner, WriteTarget};
use crate::command::{BulkApply, DeleteSchedule, Operation, Precondition, RequestMeta, StageSchedules};
use crate::definition::{Definition, ScheduleName};
use crate::format::Since;
use crate::id::{LogIndex, ScheduleUid};
use crate::occurrences::SpecError;
use crate::spec::Spec;
use crate::staged::{StagedPart, StagedSchedule};
use crate::state::MachineState;
use crate::time::Timestamp;

/// A set of schedules to write.
#[derive(Debug, Clone)]
pub struct BulkWrite {
    /// The schedules to put.
    pub puts: Vec<(ScheduleName, Arc<Definition>)>,
    /// The schedules to delete.
    pub prunes: Vec<ScheduleName>,
    /// The request.
    pub request: RequestMeta,
}

impl Planner {
    /// Plans one command that puts and deletes a set of schedules.
    /// Fails with the index of the first definition that cannot be evaluated, and the reason.
    pub fn apply(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: BulkWrite,
    ) -> Result<Operation, (usize, SpecError)> {
        // Only the set has an idempotency key. Its parts are never retried alone.
        let request = RequestMeta { origin: None, by: wanted.request.by.clone(), key: None };
        let part = |name| WriteTarget { name, condition: Precondition::None, request: request.clone() };
        let mut puts = Vec::with_capacity(wanted.puts.len());
        for (place, (name, definition)) in wanted.puts.into_iter().enumerate() {
            puts.push(self.put_schedule(state, at, part(name), definition).map_err(|error| (place, error))?);
        }
        let prunes: Vec<DeleteSchedule> =
            wanted.prunes.into_iter().map(|name| self.delete_schedule(state, at, part(name))).collect();
        Ok(Operation::BulkApply(BulkApply { puts, prunes, request: wanted.request }))
    }

    /// Plans a command that stores one part of a set. `set` is the log index of the first part; `None` starts
    /// a new set.
    /// Fails as [`Planner::apply`] does.
    pub fn stage(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        set: Option<LogIndex>,
        puts: Vec<(ScheduleName, Arc<Definition>)>,
        prunes: Vec<ScheduleUid>,
    ) -> Result<Operation, (usize, SpecError)> {
        let mut staged = Vec::with_capacity(puts.len());
        for (place, (name, definition)) in puts.into_iter().enumerate() {
            let series = self.series(state, &definition).map_err(|error| (place, error))?;
            let next_at = match *definition.specs {
                // A staged schedule begins before its only time, however old. A tick then records that it is too late.
                [Spec::At(only)] if only <= at => Some(only),
                // Ignores the watermark of a stored schedule, which can be deleted or rewound before the set is applied.
                _ => series.next(at).map(|occurrence| occurrence.at),
            };
            staged.push(StagedSchedule { name, definition, next_at });
        }
        let part = StagedPart { rules_at: state.rules_at(), puts: staged, prunes, timers: Since::default() };
        Ok(Operation::StageSchedules(StageSchedules { set, part: Arc::new(part) }))
    }
}
