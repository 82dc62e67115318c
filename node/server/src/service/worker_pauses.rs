//! Pauses, resumes and forgets workers.
//!
//! A team can do so with any worker of a queue that it has alone. In other queues, nothing that it does affects a worker that
//! serves another namespace: its pauses have a [scope](PausedWorker::scope), and it ends only pauses of its own workers.

use std::sync::Arc;

use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{ForgetWorker, Operation, PauseWorker, ResumeWorker};
use campanile_core::model::queue::Namespaces;
use campanile_core::model::token::Access;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::state::roster::{PausedWorker, WorkerKey, WorkerProfile, all_of_host};

use super::Service;
use super::workers::{may_act_for, qualified};
use super::write::{Caller, WriteError};
use crate::cluster::presence::KnownWorker;
use crate::cluster::worker_registry::{MAX_WORKERS, WorkerQuery};
use crate::history::NamespaceFilter;

/// A pause stores at most this many functions of its worker, so that it fits into a log entry.
const MAX_STORED_FUNCTIONS: usize = 1_000;

/// A request about a worker, or about all processes of a host.
struct Selection<'a> {
    machine: Arc<Machine>,
    key: WorkerKey,
    token: &'a Access,
    /// True if the user may act for every worker of the queue.
    has_queue_alone: bool,
    /// The workers that the name stands for.
    workers: Vec<KnownWorker>,
    is_polling: bool,
}

impl Service {
    /// Pauses a worker that the cluster knows.
    pub async fn pause_worker(
        self: &Arc<Self>,
        caller: &Caller,
        worker: WorkerKey,
        token: &Access,
    ) -> Result<(), WriteError> {
        let selection = self.known_selection(caller, worker, token).await?;
        let (worker, scope) = selection.new_pause()?;
        let profile = selection.profile_within(&scope);
        let earlier = selection.machine.roster().paused().get(&worker);
        if !scope.is_all() && earlier.is_some_and(|earlier| !earlier.scope.0.covers(&profile.namespaces)) {
            let detail = "another team has paused a worker of this name; ask an administrator to resume it";
            return Err(Problem::new(Code::Conflict, detail).into());
        }
        let command =
            PauseWorker { worker, profile, scope: Since(scope), request: caller.request(), needs: Needs };
        self.propose_named(caller, ("worker", &selection.key.1), Operation::PauseWorker(command)).await?;
        Ok(())
    }

    /// Ends the pause of a worker, or that of its host.
    pub async fn resume_worker(
        self: &Arc<Self>,
        caller: &Caller,
        worker: WorkerKey,
        token: &Access,
    ) -> Result<(), WriteError> {
        let selection = self.known_selection(caller, worker, token).await?;
        let worker = match selection.pause() {
            Some((name, pause)) => {
                selection.check_end_of(name, pause)?;
                (selection.key.0.clone(), name.clone())
            }
            None => selection.new_pause()?.0,
        };
        let command = ResumeWorker { worker, request: caller.request(), needs: Needs };
        self.propose_named(caller, ("worker", &selection.key.1), Operation::ResumeWorker(command)).await?;
        Ok(())
    }

    /// Forgets a permanent or paused worker.
    pub async fn forget_worker(
        self: &Arc<Self>,
        caller: &Caller,
        worker: WorkerKey,
        token: &Access,
    ) -> Result<(), WriteError> {
        let selection = self.find_selection(worker.clone(), token).await;
        let name = &selection.key.1;
        match selection.machine.roster().paused().get(&worker) {
            Some(pause) => {
                selection.check_end_of(name, pause)?;
                if selection.is_polling {
                    let detail =
                        format!("worker {name:?} is paused and still runs; stop it first, or resume it");
                    return Err(Problem::new(Code::Conflict, detail).into());
                }
            }
            None => selection.check_own()?,
        }
        let command =
            Operation::ForgetWorker(ForgetWorker { worker, request: caller.request(), needs: Needs });
        self.delete_named(caller, ("permanent worker", name), command, NamespaceFilter::default(), |_| false)
            .await
    }

    /// Fails with `not_found` if the name stands for no worker, unless the request repeats one that was committed.
    async fn known_selection<'a>(
        &self,
        caller: &Caller,
        key: WorkerKey,
        token: &'a Access,
    ) -> Result<Selection<'a>, Problem> {
        let selection = self.find_selection(key, token).await;
        if selection.workers.is_empty()
            && matches!(selection.machine.requests().lookup(&caller.request()), Ok(None))
        {
            let (queue, name) = &selection.key;
            let detail =
                format!("queue {queue} has no worker {name:?}; `campanile worker ls` lists the workers");
            return Err(Problem::not_found(detail));
        }
        Ok(selection)
    }

    async fn find_selection<'a>(&self, key: WorkerKey, token: &'a Access) -> Selection<'a> {
        let (queue, name) = &key;
        let query = WorkerQuery {
            queue: Some(queue.clone()),
            limit: MAX_WORKERS,
            with_functions: true,
            ..WorkerQuery::default()
        };
        let (seen, machine) = (self.workers.find(&query).await, self.cluster.state());
        let is_meant = |other: &Arc<str>| other == name || all_of_host(other).as_ref() == Some(name);
        let mut workers = KnownWorker::all(&machine, queue, &seen);
        workers.retain(|worker| is_meant(&worker.name));
        let is_polling = seen.iter().any(|it| is_meant(&it.name) && it.is_polling && !it.said.has_left);
        let has_queue_alone = NamespaceFilter::from(token).has_queue_alone(&machine, queue);
        Selection { machine, key, token, has_queue_alone, workers, is_polling }
    }
}

impl Selection<'_> {
    fn is_host(&self) -> bool {
        all_of_host(&self.key.1).as_ref() == Some(&self.key.1)
    }

    /// Returns the name under which the user's team pauses a host that it may share.
    fn own_host(&self) -> Option<Arc<str>> {
        let namespace = self.token.namespaces.first().filter(|_| self.is_host() && !self.has_queue_alone)?;
        Some(qualified(&self.key.1, namespace).into())
    }

    /// Returns the key and the scope of the user's pause. Fails with `forbidden` if the user cannot pause it.
    fn new_pause(&self) -> Result<(WorkerKey, Namespaces), Problem> {
        let queue = &self.key.0;
        let team = Namespaces(self.token.namespaces.clone());
        let Some(host) = self.own_host() else {
            self.check_own()?;
            return Ok((self.key.clone(), if self.has_queue_alone { Namespaces::default() } else { team }));
        };
        if !NamespaceFilter::from(self.token).owns_queue(&self.machine, queue) {
            let detail = format!(
                "queue {queue} is open to other namespaces, so this token can only pause and resume single processes there; \
                 name one, or ask an administrator"
            );
            return Err(Problem::new(Code::Forbidden, detail));
        }
        self.check_own()?;
        Ok(((queue.clone(), host), team))
    }

    /// Fails with `forbidden` if the name stands only for workers of others.
    fn check_own(&self) -> Result<(), Problem> {
        let is_own = |worker: &KnownWorker| may_act_for(self.token, &worker.profile.namespaces);
        if self.has_queue_alone || self.workers.is_empty() || self.workers.iter().any(is_own) {
            return Ok(());
        }
        let detail = "the worker serves namespaces that this token has no access to; ask an administrator";
        Err(Problem::new(Code::Forbidden, detail))
    }

    /// Returns the pause that a resume ends, with its name.
    fn pause(&self) -> Option<(&Arc<str>, &PausedWorker)> {
        let ((queue, name), roster) = (&self.key, self.machine.roster());
        let named = |name: Arc<str>| roster.paused().get_key_value(&(queue.clone(), name));
        if let Some(((_, name), pause)) = self.own_host().and_then(named).or_else(|| named(name.clone())) {
            return Some((name, pause));
        }
        let mut own = self
            .workers
            .iter()
            .filter(|it| self.has_queue_alone || may_act_for(self.token, &it.profile.namespaces));
        own.find_map(|worker| roster.pause_for(queue, name, &worker.profile.namespaces))
    }

    /// Fails with `forbidden` if a pause can apply to workers of others.
    fn check_end_of(&self, name: &str, pause: &PausedWorker) -> Result<(), Problem> {
        if self.has_queue_alone || may_act_for(self.token, &pause.scope.0) {
            return Ok(());
        }
        if all_of_host(name).is_some_and(|host| name.starts_with(&*host)) {
            let detail =
                format!("{} has paused this host also for other namespaces; ask an administrator", pause.by);
            return Err(Problem::new(Code::Forbidden, detail));
        }
        self.check_own()
    }

    /// Returns the profile that a pause stores, so that waits can be explained when the worker is gone. For a host, it is that
    /// of its first process, with the namespaces of all that are like it.
    fn profile_within(&self, scope: &Namespaces) -> WorkerProfile {
        let mut profiles =
            self.workers.iter().map(|it| &it.profile).filter(|it| scope.covers(&it.namespaces));
        let mut first = profiles.next().cloned().unwrap_or_default();
        for other in profiles {
            let is_alike = (&other.labels, &other.functions) == (&first.labels, &first.functions);
            if is_alike && other.namespaces.is_all() {
                first.namespaces = Namespaces::default();
            } else if is_alike && first.namespaces.0.len() < Namespaces::MAX {
                let new: Vec<_> =
                    other.namespaces.0.iter().filter(|it| !first.namespaces.includes(it)).collect();
                first.namespaces.0.extend(new.into_iter().cloned());
            }
        }
        match first.functions.0.len() <= MAX_STORED_FUNCTIONS {
            true => first,
            false => WorkerProfile::new(first.labels, first.namespaces),
        }
    }
}
