//! Refuses a write by which a working job would lose the admission of all its workers.
//!
//! A job that a team has written needs a worker that admits its namespace (`campanile_core::query::worker`). No file shows who
//! has written a job, so without this check a merge could stop it, and every step of the pipeline would pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::problem::{Code, FieldError, Problem};
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::query::worker::admits;

use super::Service;
use crate::cluster::worker_registry::Announcement;

/// The maximum number of jobs that a refusal names.
const MAX_ERRORS: usize = 50;

/// A schedule and what a write makes of it.
pub(super) struct JobChange<'a> {
    /// Where the request has the new definition.
    pub(super) pointer: String,
    pub(super) name: &'a ScheduleName,
    pub(super) old: Option<&'a Definition>,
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
    /// Fails if a write leaves a job in a queue that has workers, of which none admits it. A queue without workers is no reason, and
    /// neither is a job that has never run, because their workers may start later.
    pub(super) async fn check_admission(
        &self,
        (before, after): (&Machine, &Machine),
        jobs: Vec<JobChange<'_>>,
    ) -> Result<(), Problem> {
        let mut workers = BTreeMap::<Arc<str>, Vec<Announcement>>::new();
        let mut errors = Vec::new();
        for JobChange { pointer, name, old, new } in jobs {
            if old.is_none() && !before.has_succeeded_before_deletion(name) {
                continue;
            }
            let namespace = name.namespace();
            for (field, queue) in queues_of(new) {
                let needs = Admission::of(after, new, queue, namespace);
                let needed = old
                    .filter(|old| {
                        queues_of(old)
                            .any(|(old_field, old_queue)| (&old_field, old_queue) == (&field, queue))
                    })
                    .map_or(Admission::NotNeeded, |old| Admission::of(before, old, queue, namespace));
                if needs <= needed {
                    continue;
                }
                if !workers.contains_key(queue) {
                    workers.insert(queue.clone(), self.known_workers(queue).await);
                }
                let runs = |admission: Admission| {
                    workers[queue].iter().any(|said| admission.is_met(said, namespace))
                };
                if !workers[queue].is_empty() && !runs(needs) && errors.len() < MAX_ERRORS {
                    errors.push(refusal(
                        format!("{pointer}{field}"),
                        namespace,
                        queue,
                        runs(Admission::ByQueue),
                    ));
                }
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(Problem::validation(Code::InvalidSchedule, errors)) }
    }
}

/// Returns the pointer and the queue of each target that goes to workers.
fn queues_of(definition: &Definition) -> impl Iterator<Item = (String, &Arc<str>)> {
    definition.targets_with_pointers().filter_map(|(pointer, target)| Some((pointer, target.queue()?)))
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
        "the job would not run after this change: what a team has written needs a worker that admits {namespace}, and no worker of the \
         queue {queue} does"
    );
    FieldError { pointer, detail, hint, column: None }
}
