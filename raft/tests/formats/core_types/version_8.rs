//! A command for everything that format version 8 adds.

use campanile_core::command::{Command, Operation};
use campanile_core::queue::Namespaces;
use campanile_core::time::Span;

pub(super) fn commands() -> Vec<Command> {
    super::version_5::commands().into_iter().filter_map(with_new_fields).collect()
}

fn with_new_fields(mut command: Command) -> Option<Command> {
    match &mut command.body {
        Operation::ClaimDeployment(claim) => claim.ttl.0 = Some(Span::from_secs(20)),
        Operation::LeaseOps(batch) => batch.takes.first_mut()?.owners.0 = Namespaces(vec!["a".into()]),
        _ => return None,
    }
    Some(command)
}
