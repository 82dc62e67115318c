//! Refuses a write by which a working job would lose the admission of all its workers.
//!
//! A job that a team has written needs a worker that admits its namespace (`campanile_core::query::worker`). No file shows who
//! has written a job, so without this check a merge could stop it, and every step of the pipeline would pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::definition::Definition;
use campanile_core::model::queue::Namespaces;
use campanile_core::query::worker::admits;

use super::Service;

/// The maximum number of jobs that a refusal names.
const MAX_ERRORS: usize = 50;

/// A stored schedule and what a write makes of it.
pub(super) struct JobChange<'a> {
    /// Where the request has the new definition.
    pub(super) pointer: String,
    pub(super) namespace: &'a str,
    pub(super) old: &'a Definition,
    pub(super) new: &'a Definition,
}

impl Service {
    /// Fails if the queue of a job has workers, of which none admits it in the state `after`, although one did `before`. A
    /// queue without workers is no reason, because they may start later.
    pub(super) async fn check_admission(
        &self,
        (before, after): (&Machine, &Machine),
        jobs: Vec<JobChange<'_>>,
    ) -> Result<(), Problem> {
        let mut workers = BTreeMap::<Arc<str>, Vec<Namespaces>>::new();
        let mut errors = Vec::new();
        for JobChange { pointer, namespace, old, new } in jobs {
            let needs_admission = |machine: &Machine, definition: &Definition, queue: &str| {
                definition.has_limited_author.0 && !admits(machine, queue, namespace)
            };
            for (field, old_queue, queue) in queue_changes(old, new) {
                let needed_it = needs_admission(before, old, &old_queue);
                if !needs_admission(after, new, &queue) || needed_it && old_queue == queue {
                    continue;
                }
                for name in [&old_queue, &queue] {
                    if !workers.contains_key(name) {
                        workers.insert(name.clone(), self.served_namespaces(name).await);
                    }
                }
                let takes = |served: &Namespaces, must_name: bool| {
                    served.includes(namespace) && !(must_name && served.is_all())
                };
                let was_working = workers[&old_queue].iter().any(|served| takes(served, needed_it));
                let is_stopped =
                    !workers[&queue].is_empty() && !workers[&queue].iter().any(|served| takes(served, true));
                if was_working && is_stopped && errors.len() < MAX_ERRORS {
                    errors.push(refusal(format!("{pointer}{field}"), namespace, &queue));
                }
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(Problem::validation(Code::InvalidSchedule, errors)) }
    }
}

/// Returns the pointer, the old queue and the new one of each target that goes to workers in both definitions.
fn queue_changes(old: &Definition, new: &Definition) -> Vec<(String, Arc<str>, Arc<str>)> {
    let queues = |definition: &Definition| -> BTreeMap<String, Arc<str>> {
        let targets = definition.targets_with_pointers();
        targets.filter_map(|(pointer, target)| Some((pointer, target.queue()?.clone()))).collect()
    };
    let mut old = queues(old);
    queues(new)
        .into_iter()
        .filter_map(|(pointer, queue)| Some((pointer.clone(), old.remove(&pointer)?, queue)))
        .collect()
}

fn refusal(pointer: String, namespace: &str, queue: &str) -> FieldError {
    FieldError {
        pointer,
        detail: format!(
            "this change would stop the job: what a team has written needs a worker that admits {namespace}, and no worker of \
             the queue {queue} does"
        ),
        hint: format!(
            "start one with `campanile worker --queue {queue} --namespace {namespace}`, or let an admin list the namespace with \
             `campanile queue put {queue} --namespace {namespace}`, beside the others that use the queue"
        ),
        column: None,
    }
}
