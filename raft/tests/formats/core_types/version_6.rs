//! A command or event for everything that format version 6 adds.

use campanile_core::command::Command;
use campanile_core::event::EventRow;

pub(super) fn commands() -> Vec<Command> {
    Vec::new()
}

pub(super) fn rows() -> Vec<EventRow> {
    Vec::new()
}
