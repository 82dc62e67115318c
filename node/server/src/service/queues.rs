//! Reads and changes queues: limits, pauses, and the number of waiting runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::{Code, Problem};
use campanile_api::queue::{Queue, QueueUpdate};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    DeleteQueue, Operation, PauseQueue, Precondition, PutQueue, ResumeQueue,
};
use futures_util::future::Either;

use super::Service;
use super::named_resource::WrittenResource;
use super::schedules::MAX_PATCH_ATTEMPTS;
use super::write::{Caller, WriteError};
use crate::history::NamespaceFilter;

impl Service {
    /// Returns a page of queues. A queue is listed if it has settings or runs, or if a schedule uses it. A user who is
    /// restricted to some namespaces sees the queues that name one of them, and the open ones that their schedules use.
    pub fn queues(
        &self,
        machine: &Machine,
        namespaces: &NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Queue>, Problem> {
        let after = decode_name_token(page_token)?;
        let used: BTreeSet<_> = namespaces.used_queues(machine).collect();
        let names = machine
            .queue_names_after(after.as_deref(), if namespaces.is_all() { limit + 1 } else { usize::MAX });
        let is_listed = |name: &Arc<str>| used.contains(name) || namespaces.owns_queue(machine, name);
        let queues = names.into_iter().filter(is_listed).map(|name| self.queue(machine, &name, namespaces));
        Ok(Page::by_name(limit, queues, |queue| &queue.name))
    }

    /// Returns a queue as a user of these namespaces sees it.
    pub fn queue(&self, machine: &Machine, name: &Arc<str>, namespaces: &NamespaceFilter) -> Queue {
        let now = self.now().max(machine.clock());
        let lacks_worker = self.history.waits(machine, now).lacks_worker(name);
        Queue::of(machine, name, now, |it| namespaces.has(it), lacks_worker)
    }

    pub async fn put_queue(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Arc<str>,
        condition: Precondition,
        update: QueueUpdate,
    ) -> Result<WrittenResource<Queue>, WriteError> {
        // The update keeps some of the current settings, so it must not replace newer ones.
        for attempt in 0..MAX_PATCH_ATTEMPTS {
            let _lock = match attempt {
                0 => Either::Left(self.queue_writes.read().await),
                _ => Either::Right(self.queue_writes.write().await),
            };
            let machine = self.cluster.state();
            let settings = update.onto(machine.queue_settings(name));
            let seen = machine
                .queue(name)
                .map_or(Precondition::Absent, |it| Precondition::Unchanged(it.updated_index));
            let is_given = condition != Precondition::None;
            let condition = if is_given { condition } else { seen };
            let command = PutQueue { name: name.clone(), settings, condition, request: caller.request() };
            match self.change_queue(caller, name, Operation::PutQueue(command)).await {
                Err(WriteError::Problem(problem))
                    if !is_given && matches!(problem.code, Code::VersionConflict | Code::AlreadyExists) => {}
                result => return result,
            }
        }
        Err(Problem::new(
            Code::VersionConflict,
            "the queue was changed by other requests in every attempt; try again",
        )
        .into())
    }

    /// Pauses a queue. Workers get no leases from it.
    pub async fn pause_queue(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Arc<str>,
        note: Box<str>,
    ) -> Result<WrittenResource<Queue>, WriteError> {
        let command = PauseQueue { name: name.clone(), note, request: caller.request() };
        self.change_queue(caller, name, Operation::PauseQueue(command)).await
    }

    pub async fn resume_queue(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Arc<str>,
    ) -> Result<WrittenResource<Queue>, WriteError> {
        let command = ResumeQueue { name: name.clone(), request: caller.request() };
        self.change_queue(caller, name, Operation::ResumeQueue(command)).await
    }

    /// Deletes the limits and the pause of a queue. Its runs stay.
    pub async fn delete_queue(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Arc<str>,
        condition: Precondition,
    ) -> Result<(), WriteError> {
        let command = DeleteQueue { name: name.clone(), condition, request: caller.request() };
        self.delete_named(
            caller,
            ("queue", name),
            Operation::DeleteQueue(command),
            NamespaceFilter::default(),
            |_| false,
        )
        .await
    }

    async fn change_queue(
        self: &Arc<Self>,
        caller: &Caller,
        name: &Arc<str>,
        body: Operation,
    ) -> Result<WrittenResource<Queue>, WriteError> {
        let show = |machine: &Machine| {
            let updated_index = machine.queue(name).map(|queue| queue.updated_index).unwrap_or_default();
            Some((self.queue(machine, name, &caller.namespaces), updated_index))
        };
        self.write_named(caller, ("queue", name), body, show).await
    }
}
