//! Describes to users why a firing, or its next attempt, has not started.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, QueueTarget, Target};
use campanile_core::model::firing::{Firing, Phase};
use campanile_core::model::maintenance::Maintenance;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::Reason;
use campanile_core::query::hold::{self, Hold};
use campanile_core::query::worker::{Job, Obstacle};
use campanile_core::query::{self, QueueLimit};
use campanile_core::recurrence::cron::timestamp_text;

use campanile_api::webhook_host::WebhookHost;

use super::NamespaceFilter;
use crate::cluster::presence::{Fleet, KnownWorker};
use crate::cluster::worker_directory::WorkerDirectory;

/// A wait in a queue is shown only after this time, because a shorter one is normal.
const SHOWN_AFTER: Span = Span::from_secs(5);
/// The maximum number of schedules that are named for a busy worker.
const MAX_NAMED_JOBS: usize = 3;
/// The maximum number of firings of a queue for which a worker is searched.
const MAX_FIRINGS_CHECKED: usize = 10;

/// Describes a firing that a pause holds.
const ON_HOLD: &str = "is held until its schedule is resumed";

/// Explains the waits in a state.
#[derive(Clone, Copy)]
pub(crate) struct Waits<'a> {
    pub(crate) machine: &'a Machine,
    pub(crate) now: Timestamp,
    pub(super) workers: Option<&'a WorkerDirectory>,
}

/// Why work waits.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) text: String,
    /// The worker or the host that must be resumed.
    pub(crate) paused_worker: Option<String>,
}

impl From<String> for Wait {
    fn from(text: String) -> Self {
        Self { text, paused_worker: None }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Summary,
    /// The caller has looked up the workers of the queue, so the reason can say that there is none.
    Full,
}

impl<'a> Waits<'a> {
    /// Explains waits with the replicated state alone.
    pub(crate) fn new(machine: &'a Machine) -> Self {
        Self { machine, now: machine.clock(), workers: None }
    }

    /// Describes what a firing is waiting for. `hosts` are the webhook hosts as this node sees them.
    pub(crate) fn of_firing(self, firing: &Firing, hosts: &[WebhookHost], detail: Detail) -> Wait {
        let Self { machine, now, .. } = self;
        let next = firing.attempt.0 + 1;
        if let Some(hold) = lasting_hold(machine, firing, now) {
            return describe_hold(machine, &firing.definition, hold).into();
        }
        if let Some((wait, until)) = exclusion(firing, now).zip(firing.excluded_until()) {
            return format!("it {wait}, until {}", timestamp_text(until)).into();
        }
        Wait::from(match (&firing.phase, &firing.definition.target) {
            (Phase::Running(_), _) => format!("attempt {} is running", firing.attempt),
            (_, Target::Ping(..)) => format!("it waits for a ping until {}", timestamp_text(firing.begin_by)),
            (Phase::Waiting { until }, _) if *until > now => {
                format!("attempt {next} starts at {}", timestamp_text(*until))
            }
            (_, Target::Queue(target)) => return self.in_queue(firing, target, detail),
            (_, Target::Command(command)) => return self.in_queue(firing, &command.queue, detail),
            (_, Target::Backup(..)) => "no node has started it yet".to_owned(),
            (_, Target::Webhook(webhook)) => {
                let closed = hosts.iter().find(|host| host.host == webhook.host() && host.state == "open");
                match closed {
                    Some(WebhookHost { host, failures, open_until: Some(until), .. }) => format!(
                        "this node sends nothing to {host} until {until}, after {failures} requests without an answer"
                    ),
                    _ => limit_reached(machine, Job::of_firing(machine, firing), now)
                        .or_else(|| behind_key(machine, firing, now))
                        .unwrap_or_else(|| "no node has sent it yet".to_owned()),
                }
            }
        })
    }

    fn in_queue(self, firing: &Firing, target: &QueueTarget, detail: Detail) -> Wait {
        let (name, with) = (&target.queue, with_labels(target));
        let candidates = self.candidates(Job::of_firing(self.machine, firing), name);
        let has_waited = firing.ready_at().is_some_and(|at| self.now.since(at) >= SHOWN_AFTER);
        candidates.reason(has_waited, detail).unwrap_or_else(|| {
            Wait::from(match &firing.worker {
                Some(worker) => format!("worker {worker:?} has not taken it from queue {name:?}"),
                None if detail == Detail::Full && candidates.matches.is_empty() => {
                    format!("no worker{with} has asked for work from queue {name:?}")
                }
                None => format!("no worker{with} has taken it from queue {name:?}"),
            })
        })
    }

    /// Describes why no worker takes the firings of a schedule.
    pub(crate) fn of_schedule(self, schedule: &Schedule) -> Option<Wait> {
        let firing = query::longest_waiting(self.machine, schedule, self.now).map(|(_, firing)| &**firing);
        let job = firing.map_or(Job::of_schedule(schedule), |firing| Job::of_firing(self.machine, firing));
        let target = job.definition.target.queue_target()?;
        let candidates = self.candidates(job, &target.queue);
        let is_served = candidates.available().any(|worker| worker.is_present);
        // The leader ends the wait when a worker is back, which this node may not know.
        if firing.is_none() && (is_served || self.machine.roster().missed_since(schedule.uid).is_none()) {
            return Some(Wait::from("a run was lost, because no worker took it in time".to_owned()));
        }
        Some(candidates.reason(true, Detail::Full).unwrap_or_else(|| {
            Wait::from(match firing.and_then(|firing| firing.worker.as_ref()) {
                Some(worker) => format!("worker {worker} does not take it"),
                None if is_served => format!("no worker has taken it from queue {} yet", target.queue),
                None => format!("no worker{} for queue {}", with_labels(target), target.queue),
            })
        }))
    }

    /// Returns true if a firing has waited in a queue for some time, and all workers that match it are paused or absent.
    pub(crate) fn lacks_worker(self, queue: &Arc<str>) -> bool {
        let mut firsts = self.machine.due().queued().firsts_for_workers(queue);
        firsts.retain(|(ready_at, _)| self.now.since(*ready_at) >= SHOWN_AFTER);
        firsts.sort_unstable();
        firsts.iter().take(MAX_FIRINGS_CHECKED).filter_map(|(_, id)| self.machine.firing(*id)).any(|firing| {
            let candidates = self.candidates(Job::of_firing(self.machine, firing), queue);
            !candidates.workers().any(|(found, it)| it.is_present && found.obstacle != Some(Obstacle::Paused))
        })
    }

    /// Returns true if a user can pause and resume a worker, or `HOST/*`.
    pub(crate) fn may_manage(self, user: &NamespaceFilter, queue: &str, name: &str) -> bool {
        let key = (queue.into(), name.into());
        let fleet = self.fleet(&key.0);
        let served =
            fleet.workers.iter().find(|worker| worker.name == key.1).map(|it| &it.profile.namespaces);
        user.may_manage_worker(self.machine, &key, served.unwrap_or(&Namespaces::default()))
    }

    fn fleet(self, queue: &Arc<str>) -> Arc<Fleet> {
        match self.workers {
            Some(directory) => directory.known(self.machine, queue),
            None => Arc::new(Fleet::new(self.machine, queue, KnownWorker::all(self.machine, queue, &[]))),
        }
    }

    /// Returns the paused worker for which a schedule waits, if that is why it is not healthy.
    pub(crate) fn to_resume(self, schedule: &Schedule, reason: Reason) -> Option<String> {
        match reason {
            Reason::NoWorker => self.paused_worker(schedule)?.paused_worker,
            Reason::Waiting | Reason::WorkerAway | Reason::Stuck => self.of_schedule(schedule)?.paused_worker,
            _ => None,
        }
    }

    /// Describes a paused worker that could run a schedule.
    pub(crate) fn paused_worker(self, schedule: &Schedule) -> Option<Wait> {
        self.candidates(Job::of_schedule(schedule), schedule.definition.target.queue()?).paused()
    }

    fn candidates<'b>(self, job: Job<'b>, queue: &'b Arc<str>) -> Candidates<'b>
    where
        'a: 'b,
    {
        let Self { machine, now, .. } = self;
        let fleet = self.fleet(queue);
        let samples = fleet.samples(job);
        // A job avoids a worker only while it can wait for another one.
        let holds = |reason: &Obstacle| match reason {
            Obstacle::Refused | Obstacle::Failed | Obstacle::Outlier(_) => samples
                .iter()
                .any(|(other, _)| fleet.workers[*other].is_alternative(machine, job, *reason, now)),
            _ => true,
        };
        let check = |&(position, count): &(usize, usize)| {
            let obstacle = fleet.workers[position].can_run(machine, job, now).err().filter(holds);
            obstacle.is_none_or(Obstacle::is_temporary).then_some(MatchingWorker {
                obstacle,
                position,
                count,
            })
        };
        let matches = samples.iter().filter_map(check).collect();
        Candidates { waits: self, job, queue, fleet, matches }
    }
}

/// Returns the hold of a firing, except for pauses and limits of its queue, which matter only once the firing is ready.
pub(crate) fn lasting_hold<'a>(machine: &'a Machine, firing: &'a Firing, now: Timestamp) -> Option<Hold<'a>> {
    hold::for_firing(machine, firing, now)
        .filter(|hold| !matches!(hold, Hold::QueuePause(..) | Hold::QueueLimit(_)))
}

/// Describes the wait of a late run that must not start inside an exclusion.
pub(crate) fn exclusion(firing: &Firing, now: Timestamp) -> Option<&'static str> {
    firing.excluded_until().filter(|until| *until > now).map(|_| "waits for the end of an exclusion")
}

/// Describes a hold on the work of a definition.
pub(crate) fn describe_hold(machine: &Machine, definition: &Definition, hold: Hold<'_>) -> String {
    describe_hold_of("it ", machine, definition, hold)
}

/// Like [`describe_hold`], with this text for what is held.
pub(super) fn describe_hold_of(
    it: &str,
    machine: &Machine,
    definition: &Definition,
    hold: Hold<'_>,
) -> String {
    match hold {
        Hold::Pause(_) => format!("{it}{ON_HOLD}"),
        Hold::QueuePause(queue, _) => describe_limit(machine, definition, queue, QueueLimit::Paused),
        Hold::Freeze(freeze) => format!("{it}waits for the end of {}", describe_window(freeze)),
        Hold::Overlap(Some(other)) | Hold::Key(other) => format!("{it}waits for {other} to settle"),
        Hold::Overlap(None) => format!("{it}waits for the firings before it to settle"),
        Hold::QueueLimit(limit) => definition
            .target
            .limiting_queue()
            .map(|queue| describe_limit(machine, definition, queue, limit))
            .unwrap_or_default(),
        Hold::NamespaceLimit => "its namespace has reached its limit of firings".to_owned(),
        Hold::Upstream(name) => format!("{it}waits for {name}"),
    }
}

/// Says what a job that [needs admission](Job::needs_admission) waits for.
pub(crate) fn describe_admission(namespace: &str, queue: &str) -> String {
    format!(
        "a token for some namespaces has written this job, and no worker of queue {queue} admits {namespace}: start one with \
         `campanile worker --queue {queue} --namespace {namespace}`"
    )
}

/// Describes a freeze: `the freeze db-move ("new disks"), from 2026-… until 2026-…`.
pub(crate) fn describe_window(window: &Maintenance) -> String {
    let note = if window.note.is_empty() { String::new() } else { format!(" (\"{}\")", window.note) };
    let (from, until) = (timestamp_text(window.from), timestamp_text(window.until));
    format!("the {} {}{note}, from {from} until {until}", window.kind.as_str(), window.name)
}

/// Returns since when a schedule has waited for a worker, if that is long enough to be shown.
pub(crate) fn waiting_since(machine: &Machine, schedule: &Schedule, now: Timestamp) -> Option<Timestamp> {
    query::waiting_since(machine, schedule, now).filter(|since| now.since(*since) >= SHOWN_AFTER)
}

/// Describes a pause or a limit of a queue that holds a job.
pub(crate) fn limit_reached(machine: &Machine, job: Job<'_>, now: Timestamp) -> Option<String> {
    let queue = job.definition.target.limiting_queue()?;
    Some(describe_limit(machine, job.definition, queue, query::queue_limit(machine, job, now)?))
}

/// Describes the wait of a webhook for an earlier one of its concurrency key, which cannot be sent yet.
fn behind_key(machine: &Machine, firing: &Firing, now: Timestamp) -> Option<String> {
    let (queue, key) =
        (firing.definition.target.limiting_queue()?, firing.definition.concurrency_key.as_ref()?);
    let first = machine.due().queued().first_webhook_of(queue, key).filter(|first| *first != firing.id)?;
    let why = limit_reached(machine, Job::of_firing(machine, machine.firing(first)?), now);
    let why = why.map(|why| format!(": {why}")).unwrap_or_default();
    Some(format!("it waits for {first}, which has the same key {key:?}{why}"))
}

fn describe_limit(machine: &Machine, definition: &Definition, name: &Arc<str>, limit: QueueLimit) -> String {
    match limit {
        QueueLimit::Paused => format!("queue {name:?} is paused"),
        QueueLimit::InFlight(limit) => {
            let leased = machine.due().queued().counts(name).leased;
            format!("queue {name:?} runs {leased} firings, and its limit is {limit}")
        }
        QueueLimit::Rate(at) => {
            format!("the rate of queue {name:?} allows the next one at {}", timestamp_text(at))
        }
        QueueLimit::Key => {
            let key = definition.concurrency_key.as_deref().unwrap_or_default();
            format!("queue {name:?} runs as many firings with the key {key:?} as it allows")
        }
        QueueLimit::Throttled(until) => {
            let host = definition.target.host().map_or("", |(host, _)| host);
            format!("{host} has asked queue {name:?} to wait until {} (Retry-After)", timestamp_text(until))
        }
        QueueLimit::Namespace => format!("queue {name:?} is not for its namespace"),
    }
}

/// The workers that match a job, each with what holds it back.
struct Candidates<'a> {
    waits: Waits<'a>,
    job: Job<'a>,
    queue: &'a Arc<str>,
    fleet: Arc<Fleet>,
    matches: Vec<MatchingWorker>,
}

/// A worker of the fleet, which stands for `count` that are like it.
struct MatchingWorker {
    obstacle: Option<Obstacle>,
    position: usize,
    count: usize,
}

impl Candidates<'_> {
    fn workers(&self) -> impl Iterator<Item = (&MatchingWorker, &KnownWorker)> {
        self.matches.iter().map(|found| (found, &self.fleet.workers[found.position]))
    }

    /// Returns the workers that nothing holds back.
    fn available(&self) -> impl Iterator<Item = &KnownWorker> {
        self.workers().filter(|(found, _)| found.obstacle.is_none()).map(|(_, worker)| worker)
    }

    /// Describes why none of them has leased the job. Until it `has_waited`, that is normal, and workers of other nodes can
    /// be unknown.
    fn reason(&self, has_waited: bool, detail: Detail) -> Option<Wait> {
        let Waits { machine, now, .. } = self.waits;
        if !self.job.may_use_queue(machine) {
            let namespace = self.job.schedule?.name.namespace();
            return Some(format!("queue {:?} is not for the namespace {namespace}", self.queue).into());
        }
        if let Some(limit) = limit_reached(machine, self.job, now) {
            return Some(limit.into());
        }
        let knows_all = has_waited || detail == Detail::Full;
        if knows_all && self.matches.is_empty() && self.job.needs_admission(machine) {
            return Some(describe_admission(self.job.schedule?.name.namespace(), self.queue).into());
        }
        if !self.available().any(|worker| worker.is_present || !knows_all && !worker.is_away) {
            let away =
                || self.available().find(|it| it.is_away).map(|it| format!("worker {} is away", it.name));
            return self.paused().or_else(|| self.avoided().or_else(away).map(Wait::from));
        }
        if !has_waited {
            return self.avoided().map(Wait::from);
        }
        self.avoided().or_else(|| self.busy()).map(Wait::from).or_else(|| self.paused())
    }

    fn paused(&self) -> Option<Wait> {
        let roster = self.waits.machine.roster();
        let paused = self.workers().filter(|(found, _)| found.obstacle == Some(Obstacle::Paused));
        // The processes of a host share its pause.
        let pauses: BTreeMap<_, _> = paused
            .filter_map(|(_, it)| roster.pause_for(self.queue, &it.name, &it.profile.namespaces))
            .collect();
        let (name, pause) = pauses.first_key_value()?;
        let others = match pauses.len() - 1 {
            0 => String::new(),
            1 => ", and so is another one".to_owned(),
            count => format!(", and so are {count} others"),
        };
        let text = format!("worker {name} is paused by {}{others}", pause.by);
        Some(Wait { text, paused_worker: Some(name.to_string()) })
    }

    /// Describes the wait of a firing for another worker than one that is present.
    fn avoided(&self) -> Option<String> {
        let retry_until = self.job.firing?.placement.0.as_ref().map(|placement| placement.until);
        self.workers().filter(|(_, worker)| worker.is_present).find_map(
            |(found, KnownWorker { name, .. })| {
                let (why, until) = match found.obstacle? {
                    Obstacle::Failed => (format!("it has failed on worker {name}, and"), retry_until?),
                    Obstacle::Refused => (format!("it was refused by worker {name}, and"), retry_until?),
                    Obstacle::Outlier(until) => {
                        (format!("worker {name} fails jobs that succeed elsewhere, so it"), until)
                    }
                    _ => return None,
                };
                Some(format!("{why} waits for another one until {}", timestamp_text(until)))
            },
        )
    }

    /// Describes a worker that runs other firings instead. Whether it is full or draining is not known here.
    fn busy(&self) -> Option<String> {
        let busy = || {
            self.workers()
                .filter(|(found, it)| found.obstacle.is_none() && it.is_present && !it.running.is_empty())
        };
        let (_, worker) = busy().next()?;
        let namespace = self.job.schedule?.name.namespace();
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        for other in &worker.running {
            // The reader may have no access to other namespaces.
            let own = self.waits.machine.schedule(other.id.uid).filter(|it| it.name.namespace() == namespace);
            *counts.entry(own.map_or("other schedules", |other| other.name.as_str())).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let names: Vec<String> =
            counts.iter().take(MAX_NAMED_JOBS).map(|(name, count)| format!("{count} of {name}")).collect();
        let more = if counts.len() > MAX_NAMED_JOBS { " and more" } else { "" };
        let who = match busy().map(|(found, _)| found.count).sum::<usize>() {
            1 => format!("worker {} is busy: it", worker.name),
            count => format!("{count} workers are busy: {}", worker.name),
        };
        Some(format!("{who} runs {}{more}", names.join(", ")))
    }
}

/// Returns ` with gpu=yes and the handler report`, or nothing if the target needs neither.
fn with_labels(target: &QueueTarget) -> String {
    let labels =
        target.workers.as_ref().filter(|selection| !selection.labels.is_empty()).map(ToString::to_string);
    let needs: Vec<String> =
        labels.into_iter().chain(target.handler().map(|name| format!("the handler {name}"))).collect();
    if needs.is_empty() { String::new() } else { format!(" with {}", needs.join(" and ")) }
}
