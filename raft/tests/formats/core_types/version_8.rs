//! A command for everything that format version 8 adds.

use campanile_core::command::{Command, Operation};
use campanile_core::queue::Namespaces;
use campanile_core::time::Span;

pub(super) fn commands() -> Vec<Command> {
    let heartbeats = super::version_7::commands().into_iter().filter_map(with_sequence);
    super::version_5::commands().into_iter().filter_map(with_new_fields).chain(heartbeats).collect()
}

fn with_sequence(mut command: Command) -> Option<Command> {
    let Operation::LeaseOps(batch) = &mut command.body else { return None };
    batch.extends.first_mut()?.sequence.0 = 3;
    Some(command)
}

fn with_new_fields(mut command: Command) -> Option<Command> {
    match &mut command.body {
        Operation::ClaimDeployment(claim) => claim.ttl.0 = Some(Span::from_secs(20)),
        Operation::LeaseOps(batch) => batch.takes.first_mut()?.owners.0 = Namespaces(vec!["a".into()]),
        _ => return None,
    }
    Some(command)
}
