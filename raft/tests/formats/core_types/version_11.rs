//! Commands with everything that format version 11 adds.

use std::sync::Arc;

use campanile_core::machine::command::{Command, Operation, Tick, UpdateContact};
use campanile_core::model::definition::Overlap;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch};
use campanile_core::primitives::time::Span;

use super::values::{at, firing};

pub(super) fn commands() -> Vec<Command> {
    let put = super::commands::commands().into_iter().find_map(|command| match command.body {
        Operation::PutSchedule(mut put) => {
            let policy = Arc::make_mut(&mut Arc::make_mut(&mut put.definition).policy);
            (policy.overlap, policy.retry.is_auto) = (Overlap::AUTO, Since(true));
            Some(Operation::PutSchedule(put))
        }
        _ => None,
    });
    let [lost, regained] = [1, 2].map(|attempt| vec![(firing(), AttemptNumber(attempt))]);
    let bodies = [
        put.unwrap(),
        Operation::Tick(Tick { failover_grace: Since(Some(Span::from_secs(45))), ..Tick::default() }),
        Operation::UpdateContact(UpdateContact { lost, regained, needs: Needs }),
    ];
    bodies.map(|body| Command { at: at(70), epoch: Epoch(1), body }).into()
}
