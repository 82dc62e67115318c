//! A command or event for everything that format version 5 adds.

use campanile_core::command::{Command, Operation, PauseSchedule};
use campanile_core::event::{Event, EventRow};
use campanile_core::firing::FiringKind;
use campanile_core::format::Since;
use campanile_core::id::{Epoch, Revision};

use super::values::{at, firing, name, plain, seen};

pub(super) fn commands() -> Vec<Command> {
    let pause = PauseSchedule {
        name: name(),
        seen: seen(),
        before: None,
        note: "n".into(),
        until: Some(at(9)),
        replace: Since(true),
        request: plain(),
    };
    [Operation::PauseSchedule(pause)].map(|body| Command { at: at(1), epoch: Epoch(2), body }).into()
}

pub(super) fn rows() -> Vec<EventRow> {
    let payload = Since(Some("42".into()));
    let fired = Event::Fired { firing: firing(), revision: Revision(1), kind: FiringKind::Manual, payload };
    [fired].map(|event| EventRow { at: at(1), event }).into()
}
