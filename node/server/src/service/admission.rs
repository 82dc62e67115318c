//! Refuses a write by which a working job would lose the admission of all its workers.
//!
//! A job that a team has written needs a worker that admits its namespace (`campanile_core::query::worker`). No file shows who
//! has written a job, so without this check a merge could stop it, and every step of the pipeline would pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::definition::Definition;
use campanile_core::query::worker::admits;

use super::Service;
use crate::cluster::worker_registry::Announcement;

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

/// What lets a worker run a job, from the least to the most demanding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Admission {
    /// No team has written the job.
    NotNeeded,
    /// Its queue admits the namespace, which is enough unless the worker is privileged.
    ByQueue,
    /// The worker or its token must name the namespace.
    ByWorker,
}

impl Admission {
    fn of(machine: &Machine, definition: &Definition, queue: &str, namespace: &str) -> Self {
        match definition.has_limited_author.0 {
            false => Self::NotNeeded,
            true if admits(machine, queue, namespace) => Self::ByQueue,
            true => Self::ByWorker,
        }
    }

    fn is_met(self, worker: &Announcement, namespace: &str) -> bool {
        match self {
            _ if !worker.namespaces.is_all() => worker.namespaces.includes(namespace),
            Self::NotNeeded => true,
            Self::ByQueue => !worker.is_privileged,
            Self::ByWorker => false,
        }
    }
}

impl Service {
    /// Fails if the queue of a job has workers, of which none admits it in the state `after`, although one did `before`. A
    /// queue without workers is no reason, because they may start later.
    pub(super) async fn check_admission(
        &self,
        (before, after): (&Machine, &Machine),
        jobs: Vec<JobChange<'_>>,
    ) -> Result<(), Problem> {
        let mut workers = BTreeMap::<Arc<str>, Vec<Announcement>>::new();
        let mut errors = Vec::new();
        for JobChange { pointer, namespace, old, new } in jobs {
            for (field, old_queue, queue) in queue_changes(old, new) {
                let needed = Admission::of(before, old, &old_queue, namespace);
                let needs = Admission::of(after, new, &queue, namespace);
                if needs == Admission::NotNeeded || needs <= needed && old_queue == queue {
                    continue;
                }
                for name in [&old_queue, &queue] {
                    if !workers.contains_key(name) {
                        workers.insert(name.clone(), self.known_workers(name).await);
                    }
                }
                let runs =
                    |queue, it: Admission| workers[queue].iter().any(|said| it.is_met(said, namespace));
                let is_stopped =
                    runs(&old_queue, needed) && !workers[&queue].is_empty() && !runs(&queue, needs);
                if is_stopped && errors.len() < MAX_ERRORS {
                    let has_plain_worker = runs(&queue, Admission::ByQueue);
                    errors.push(refusal(format!("{pointer}{field}"), namespace, &queue, has_plain_worker));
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

fn refusal(pointer: String, namespace: &str, queue: &str, can_queue_admit: bool) -> FieldError {
    let mut hint = format!("start one with `campanile worker --queue {queue} --namespace {namespace}`");
    if can_queue_admit {
        hint = format!(
            "{hint}, or let an admin list the namespace with `campanile queue put {queue} --namespace {namespace}`, beside the others \
             that use the queue"
        );
    }
    let detail = format!(
        "this change would stop the job: what a team has written needs a worker that admits {namespace}, and no worker of the \
         queue {queue} does"
    );
    FieldError { pointer, detail, hint, column: None }
}
