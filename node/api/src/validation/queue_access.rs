//! Checks that the queues of a definition are open to its namespace.

use std::sync::Arc;

use campanile_core::model::definition::Definition;
use campanile_core::state::MachineState;

use crate::problem::FieldError;

/// Returns the new uses of queues that are for other namespaces. This limit applies to all users.
pub fn closed_queues(
    state: &MachineState,
    namespace: &str,
    old: Option<&Definition>,
    definition: &Definition,
) -> Vec<FieldError> {
    let closed = added_queues(old, definition).filter_map(|(pointer, name)| {
            let is_open = state.queue(name)?.settings.namespaces.0.includes(namespace);
            (!is_open).then(|| FieldError {
                pointer,
                detail: format!("queue {name} is for other namespaces than {namespace}"),
                hint: format!(
                    "use a queue of your own (`campanile queue ls`), or ask an admin to add {namespace} with \
                     `campanile queue put {name} --namespace …`, which must also repeat the present namespaces"
                ),
                column: None,
            })
        });
    closed.collect()
}

/// Returns the queues that `new` uses and `old` does not, each with the JSON pointer of its target.
pub fn added_queues<'a>(
    old: Option<&'a Definition>,
    new: &'a Definition,
) -> impl Iterator<Item = (String, &'a Arc<str>)> {
    new.targets_with_pointers().filter_map(move |(pointer, target)| {
        let name = target.limiting_queue()?;
        // That a webhook has shared the limits of a queue gives no access to its workers.
        let is_known = |old: &Definition| match target.queue() {
            Some(_) => old.queues().any(|used| used == name),
            None => old.limiting_queues().any(|used| used == name),
        };
        (!old.is_some_and(is_known)).then_some((pointer, name))
    })
}
