//! Records and lists workers, and decides under which name the cluster knows one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::LeaseRequest;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::queue::names_of;
use campanile_api::schedule::Warning;
use campanile_api::time::Rfc3339;
use campanile_api::worker::{Worker, WorkerFailures, WorkerPause};
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::definition::{Target, WorkerLabels};
use campanile_core::model::queue::Namespaces;
use campanile_core::model::token::Access;
use campanile_core::primitives::id::SessionId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::worker::admits;
use campanile_core::state::roster::{WorkerKey, WorkerProfile, function_hash};
use tokio::time::timeout;

use super::Service;
use crate::cluster::presence;
use crate::cluster::worker_registry::{Announcement, MAX_WORKERS, SeenWorker, WorkerQuery};
use crate::history::NamespaceFilter;
use crate::history::pending::describe_admission;
use campanile_api::lint;

/// The maximum length of the name of a worker's program, in characters.
const MAX_CLIENT_LENGTH: usize = 100;
/// The maximum number of queues that one write checks for workers.
const MAX_CHECKED_QUEUES: usize = 10;
/// The maximum time for the check of one queue.
const QUEUE_CHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// What a worker says about itself beside the body of its lease request.
#[derive(Debug, Clone, Default)]
pub struct WorkerOptions {
    /// The namespaces that it serves, and that its token allows.
    pub namespaces: Namespaces,
    /// For the worker of an application: the namespaces in which it also takes the schedules that belong to its own.
    pub owned_in: Option<Namespaces>,
    /// Whether its absence is reported.
    pub is_permanent: bool,
    /// Whether it fails the jobs of a team unless it names their namespace.
    pub is_privileged: bool,
    /// Its functions, sorted. Empty if it takes all firings.
    pub handlers: Vec<Box<str>>,
    /// Whether it repeats a request immediately when it is told that there is work.
    pub asks_again: bool,
    /// The random id of its process.
    pub process: Option<String>,
    /// The session under which it [lists](super::leases::Leases::of_session) its leases.
    pub session: Option<SessionId>,
}

impl WorkerOptions {
    /// Returns what a request with these options says about its worker.
    pub(super) fn announcement(&self, request: &LeaseRequest) -> Announcement {
        let mut functions: Vec<u32> = self.handlers.iter().map(|name| function_hash(name)).collect();
        functions.sort_unstable();
        Announcement {
            labels: worker_labels(request),
            namespaces: self.namespaces.clone(),
            is_permanent: self.is_permanent,
            is_privileged: self.is_privileged,
            is_application: self.owned_in.is_some(),
            owned_in: self.owned_in.clone().unwrap_or_default(),
            functions,
            asks_again: self.asks_again,
            is_busy: request.max == 0,
            ..Announcement::default()
        }
    }
}

impl Service {
    /// Records a lease request. `client` is the program that sent it. Returns true if another process has the same name.
    pub(crate) fn record_worker(
        &self,
        queue: &Arc<str>,
        request: &LeaseRequest,
        options: &WorkerOptions,
        client: Option<&str>,
    ) -> bool {
        let client = client.map(|client| client.chars().take(MAX_CLIENT_LENGTH).collect());
        let said = Announcement { client, ..options.announcement(request) };
        let key = (queue.clone(), request.worker.as_str().into());
        self.workers.local.record_request(key, said, options.process.as_deref())
    }

    /// Removes a worker from the list, until it asks for work again.
    pub(crate) fn sign_off(&self, worker: WorkerKey) {
        self.workers.local.record(worker, Announcement { has_left: true, ..Announcement::default() });
    }

    /// Returns the workers of a queue that have not signed off, with the namespaces that they serve.
    async fn listed_workers(&self, queue: &Arc<str>) -> BTreeMap<Arc<str>, Namespaces> {
        let query = WorkerQuery { queue: Some(queue.clone()), limit: MAX_WORKERS, ..WorkerQuery::default() };
        let present = self.workers.find(&query).await.into_iter().filter(|seen| !seen.said.has_left);
        present.map(|seen| (seen.name, seen.said.namespaces)).collect()
    }

    /// Returns a page of the workers that asked any node for work in the last 10 minutes, and of those that are away or
    /// paused. A user who is restricted to some namespaces sees the workers that name one of them, and those in its queues
    /// that serve all. It never sees the names of other namespaces.
    pub async fn list_workers(
        self: &Arc<Self>,
        queue: Option<String>,
        is_wanted: impl Fn(&Worker) -> bool + Send + 'static,
        namespaces: NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Worker>, Problem> {
        let after = page_token.map(decode_page_token::<2>).transpose()?;
        let after = after.map(|[queue, name]| (queue.into(), name.into()));
        let query =
            WorkerQuery { queue: queue.map(Arc::from), after, limit: MAX_WORKERS, ..WorkerQuery::default() };
        let (seen, machine) = (self.workers.find(&query).await, self.cluster.state());
        self.run_short_read(move |service| {
            let (now, running) = (service.now(), count_leases(&machine));
            let is_visible = |worker: &SeenWorker| {
                let served = &worker.said.namespaces;
                namespaces.is_named_in(served)
                    || (served.is_all() && namespaces.owns_queue(&machine, &worker.queue))
            };
            // A permanent worker that has signed off is expected back, so it stays in the list.
            let expected = |worker: SeenWorker| {
                if !worker.said.has_left {
                    return Some(worker);
                }
                let said = last_known(&machine, &worker.key(), now).filter(|it| it.said.is_permanent)?.said;
                Some(SeenWorker { said: Announcement { has_left: true, ..said }, ..worker })
            };
            let listed = seen.into_iter().filter_map(expected).filter(is_visible);
            let mut all: BTreeMap<WorkerKey, SeenWorker> =
                listed.map(|worker| (worker.key(), worker)).collect();
            let is_asked_for = |key: &&WorkerKey| {
                query.queue.as_ref().is_none_or(|queue| *queue == key.0)
                    && query.after.as_ref().is_none_or(|after| *key > after)
            };
            for key in machine.roster().away().chain(machine.roster().paused().keys()).filter(is_asked_for) {
                if !all.contains_key(key) {
                    all.extend(
                        last_known(&machine, key, now).filter(is_visible).map(|worker| (key.clone(), worker)),
                    );
                }
            }
            let view = |worker: SeenWorker| {
                let running = running.get(&worker.key()).copied().unwrap_or(0);
                let may_manage =
                    namespaces.may_manage_worker(&machine, &worker.key(), &worker.said.namespaces);
                let mut shown = Worker { may_manage, ..view(&machine, worker, running, now) };
                shown.namespaces.retain(|name| namespaces.has(name));
                shown.failing = failures(&machine, &shown, &namespaces, now);
                shown
            };
            let mut items: Vec<Worker> =
                all.into_values().map(view).filter(is_wanted).take(limit + 1).collect();
            let has_more = items.len() > limit;
            items.truncate(limit);
            let last = items.last().filter(|_| has_more);
            let next_page_token = last.map(|last| encode_page_token(&[&*last.queue, &*last.name]));
            Ok(Page { items, next_page_token })
        })
        .await
    }

    /// Warns about the jobs of these schedules that no known worker would take.
    pub(crate) async fn worker_warnings(&self, schedules: Vec<(&ScheduleName, &Definition)>) -> Vec<Warning> {
        let machine = self.cluster.state();
        let (mut unadmitted, mut others) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (name, definition) in schedules {
            for target in definition.targets() {
                let is_restricted = definition.has_limited_author.0;
                match target
                    .queue()
                    .filter(|queue| is_restricted && !admits(&machine, queue, name.namespace()))
                {
                    Some(queue) => unadmitted.entry((queue, name.namespace())).or_default().push(name),
                    None => others.push(target),
                }
            }
        }
        let mut warnings = self.unserved_queues(others).await;
        for ((queue, namespace), mut names) in unadmitted.into_iter().take(MAX_CHECKED_QUEUES) {
            let known = self.known_workers(queue).await;
            if !known.iter().any(|said| !said.namespaces.is_all() && said.namespaces.includes(namespace)) {
                names.dedup();
                let others =
                    if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
                let message = format!("{}{others}: {}", names[0], describe_admission(namespace, queue));
                warnings.push(lint::warning("not_admitted", "", message));
            }
        }
        warnings
    }

    /// Returns what each known worker of a queue has said. A node that hangs must not delay a write, so its ephemeral workers can
    /// be missing.
    pub(super) async fn known_workers(&self, queue: &Arc<str>) -> Vec<Announcement> {
        let query = WorkerQuery { queue: Some(queue.clone()), limit: MAX_WORKERS, ..WorkerQuery::default() };
        let seen = self.workers.find_within(&query, QUEUE_CHECK_TIMEOUT).await;
        let mut known: BTreeMap<WorkerKey, Announcement> =
            seen.into_iter().filter(|seen| !seen.said.has_left).map(|seen| (seen.key(), seen.said)).collect();
        for (name, worker) in self.cluster.state().roster().workers_in(queue) {
            let namespaces = worker.profile.namespaces.clone();
            known
                .entry((queue.clone(), name.clone()))
                .or_insert(Announcement { namespaces, ..Announcement::default() });
        }
        known.into_values().collect()
    }

    /// Warns about queues of which the cluster knows no worker. Most often, the name is wrong.
    async fn unserved_queues(&self, targets: Vec<&Target>) -> Vec<Warning> {
        // `campanile worker` would take the jobs of an application too, and fail them.
        let mut has_only_commands = BTreeMap::<&Arc<str>, bool>::new();
        for (queue, target) in targets.into_iter().filter_map(|target| Some((target.queue()?, target))) {
            *has_only_commands.entry(queue).or_insert(true) &= target.command().is_some();
        }
        let mut warnings = Vec::new();
        for (queue, has_only_commands) in has_only_commands.into_iter().take(MAX_CHECKED_QUEUES) {
            let query = WorkerQuery { queue: Some(queue.clone()), limit: 1, ..WorkerQuery::default() };
            let is_known = self.cluster.state().roster().workers_in(queue).next().is_some()
                || !self.workers.local.find(&query).is_empty();
            // A node that hangs must not delay the response to a write.
            if !is_known
                && timeout(QUEUE_CHECK_TIMEOUT, self.workers.find(&query))
                    .await
                    .is_ok_and(|found| found.is_empty())
            {
                let remedy = match has_only_commands {
                    true => format!("run `campanile worker --queue {queue}`"),
                    false => "start the application that runs its jobs".to_owned(),
                };
                let message =
                    format!("no worker has asked for work from queue {queue}: check the name, or {remedy}");
                warnings.push(lint::warning("no_worker", "", message));
            }
        }
        warnings
    }

    /// Returns the name under which the cluster knows a worker. The state identifies workers by queue and name, so if
    /// two teams use the same name in a shared queue, the second worker becomes `name@namespace`.
    pub(crate) fn identify_worker(
        &self,
        queue: &Arc<str>,
        name: String,
        served: &Namespaces,
        token: &Access,
    ) -> String {
        let Some(first) = served.0.first() else { return name };
        let qualified = qualified(&name, first);
        let known = |name: &str| self.known_namespaces(&(queue.clone(), name.into()));
        let is_other = |other: Namespaces| {
            let is_apart = !other.is_all() && !other.0.iter().any(|namespace| served.includes(namespace));
            is_apart || !may_act_for(token, &other)
        };
        if known(&qualified).is_some() || known(&name).is_some_and(is_other) { qualified } else { name }
    }

    /// Returns the worker that a user with this token means by a name. `None` if that is the worker of another team.
    pub(crate) async fn own_worker(&self, (queue, name): WorkerKey, token: &Access) -> Option<WorkerKey> {
        if token.covers_all() {
            return Some((queue, name));
        }
        let listed = self.listed_workers(&queue).await;
        let mut own = token.namespaces.iter().map(|namespace| Arc::from(qualified(&name, namespace)));
        let name = own.find(|name| listed.contains_key(name)).unwrap_or_else(|| name.clone());
        listed.get(&name).is_none_or(|served| may_act_for(token, served)).then_some((queue, name))
    }

    /// Returns the namespaces of a worker. The state comes first, because it is the same on all nodes.
    fn known_namespaces(&self, worker: &WorkerKey) -> Option<Namespaces> {
        let machine = self.cluster.state();
        let stored = stored_profile(&machine, worker).map(|(profile, _)| profile.namespaces.clone());
        let live = || {
            let mut groups = machine.every_worker_groups().filter(|(queue, _)| *queue == worker.0);
            groups.find_map(|group| machine.live_namespaces(group, &worker.1).cloned())
        };
        stored.or_else(live).or_else(|| self.workers.local.namespaces_of(worker))
    }
}

/// Returns what the state knows about a permanent or paused worker: its profile, and the time of its last change.
fn stored_profile<'a>(machine: &'a Machine, worker: &WorkerKey) -> Option<(&'a WorkerProfile, Timestamp)> {
    let permanent = machine.roster().workers().get(worker).map(|known| (&known.profile, known.since));
    permanent.or_else(|| machine.roster().paused().get(worker).map(|pause| (&pause.profile, pause.since)))
}

/// Returns a worker that is away or paused, and that no node remembers.
fn last_known(machine: &Machine, key: &WorkerKey, now: Timestamp) -> Option<SeenWorker> {
    let (profile, since) = stored_profile(machine, key)?;
    let WorkerProfile { labels, namespaces, .. } = profile.clone();
    let is_permanent = machine.roster().workers().contains_key(key);
    let idle_ms = now.since(since).as_millis();
    Some(SeenWorker {
        queue: key.0.clone(),
        name: key.1.clone(),
        said: Announcement { labels, namespaces, is_permanent, ..Announcement::default() },
        idle_ms,
        asked_ms: idle_ms,
        is_polling: false,
        processes: Vec::new(),
    })
}

fn view(machine: &Machine, worker: SeenWorker, running: u32, now: Timestamp) -> Worker {
    let is_away = machine.roster().workers().get(&worker.key()).is_some_and(|known| known.is_away);
    let is_busy = worker.said.is_busy || (running > 0 && !worker.is_polling);
    let pause = machine.roster().pause_for(&worker.queue, &worker.name, &worker.said.namespaces);
    let state = match (is_away, pause, is_busy) {
        (true, ..) => "away",
        (false, Some(_), _) => "paused",
        (false, None, _) if worker.said.has_left => "stopped",
        (false, None, true) => "busy",
        (false, None, false) => "ready",
    };
    let shared_name = worker.shares_name();
    Worker {
        name: worker.name.to_string(),
        queue: worker.queue.to_string(),
        labels: worker.said.labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        client: worker.said.client,
        running,
        last_seen_at: Rfc3339(now - Span::from_millis(worker.idle_ms)),
        state: state.into(),
        permanent: worker.said.is_permanent,
        namespaces: names_of(&worker.said.namespaces),
        paused: pause.map(|(_, pause)| WorkerPause { by: pause.by.to_string(), since: Rfc3339(pause.since) }),
        shared_name,
        failing: None,
        may_manage: false,
    }
}

/// Returns why a worker is served last, as far as a user can see that.
fn failures(
    machine: &Machine,
    worker: &Worker,
    visible: &NamespaceFilter,
    now: Timestamp,
) -> Option<WorkerFailures> {
    let serves = |name: &str| worker.namespaces.is_empty() || worker.namespaces.iter().any(|own| own == name);
    let all = machine.roster().outliers().of(&worker.queue, &worker.name, now);
    let shown: Vec<_> =
        all.filter(|it| visible.has(&it.key.namespace) && serves(&it.key.namespace)).collect();
    Some(WorkerFailures {
        since: Rfc3339(shown.iter().map(|outlier| outlier.since).min()?),
        next_trial_at: Rfc3339(shown.iter().map(|outlier| outlier.next_trial_at).min()?),
        namespaces: shown.iter().map(|outlier| outlier.key.namespace.to_string()).collect(),
    })
}

pub(super) fn worker_labels(request: &LeaseRequest) -> WorkerLabels {
    request.labels.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect()
}

/// Returns the number of leased firings by queue and worker.
fn count_leases(machine: &Machine) -> BTreeMap<WorkerKey, u32> {
    let mut running = BTreeMap::new();
    for (worker, _) in presence::leases(machine) {
        *running.entry(worker).or_default() += 1;
    }
    running
}

pub(super) fn qualified(name: &str, namespace: &str) -> String {
    format!("{name}@{namespace}")
}

/// Returns true if a worker serves only namespaces of a token.
pub(super) fn may_act_for(token: &Access, served: &Namespaces) -> bool {
    Namespaces(token.namespaces.clone()).covers(served)
}
