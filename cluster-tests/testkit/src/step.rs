//! What the oracles see of one log entry.

use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::model::event::{AfterAttempt, BY_CATCH_UP, Event, EventRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::model::reply::Reply;

/// One applied log entry.
#[derive(Debug, Clone, Copy)]
pub struct Step<'a> {
    pub before: &'a Machine,
    pub command: &'a Command,
    pub reply: &'a Reply,
    pub rows: &'a [EventRow],
    pub after: &'a Machine,
}

impl Step<'_> {
    /// Returns true if the promises apply that the changelog of format 11 marks with "(all nodes)".
    pub fn has_format_11(&self) -> bool {
        self.before.format_level().0 >= 11
    }

    /// Like [`Step::has_format_11`], for the next format.
    pub fn has_format_12(&self) -> bool {
        self.before.format_level().0 >= 12
    }
}

/// Returns the waiting run that `catch_up` ends with this event. Before format version 12, it was cancelled.
pub fn missed_run(event: &Event) -> Option<FiringId> {
    match event {
        Event::Cancelled { firing, by } if &**by == BY_CATCH_UP => Some(*firing),
        Event::AttemptEnded {
            firing,
            outcome: AfterAttempt::End { state: FiringResult::Skipped(reason, _), .. },
            ..
        } if *reason != SkipReason::PausedGap => Some(*firing),
        _ => None,
    }
}
