//! Describes to users why a firing, or its next attempt, has not started.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::attempt::Holder;
use campanile_core::cron::timestamp_text;
use campanile_core::definition::{Definition, QueueTarget, Target};
use campanile_core::firing::{Firing, Phase};
use campanile_core::hold::{self, Hold};
use campanile_core::machine::Machine;
use campanile_core::maintenance::Maintenance;
use campanile_core::query::owner::Owner;
use campanile_core::query::{self, QueueLimit};
use campanile_core::schedule::Schedule;
use campanile_core::time::{Span, Timestamp};

use campanile_api::webhook_host::WebhookHost;

/// The maximum number of running firings that are scanned to find out what occupies a worker.
const MAX_SCANNED: usize = 1_000;
/// A wait in a queue is shown only after this time, because a shorter one is normal.
const SHOWN_AFTER: Span = Span::from_secs(5);
/// The maximum number of schedules that are named for a busy worker.
const MAX_NAMED_JOBS: usize = 3;

/// Describes a firing that a pause holds.
const ON_HOLD: &str = "is held until its schedule is resumed";

/// Describes what a firing is waiting for at `now`. `hosts` are the webhook hosts as this node sees them.
/// `lacks_worker` means that no worker that can run it has asked for work.
pub(crate) fn waiting_reason(
    machine: &Machine,
    firing: &Firing,
    now: Timestamp,
    hosts: &[WebhookHost],
    lacks_worker: bool,
) -> String {
    let next = firing.attempt.0 + 1;
    if let Some(hold) = lasting_hold(machine, firing, now) {
        return describe_hold(machine, &firing.definition, hold);
    }
    match (&firing.phase, &firing.definition.target) {
        (Phase::Running(_), _) => format!("attempt {} is running", firing.attempt),
        (_, Target::Ping(..)) => format!("it waits for a ping until {}", timestamp_text(firing.begin_by)),
        (Phase::Waiting { until }, _) if *until > now => {
            format!("attempt {next} starts at {}", timestamp_text(*until))
        }
        (_, Target::Queue(target)) => queue_reason(machine, firing, target, now, lacks_worker),
        (_, Target::Command(command)) => queue_reason(machine, firing, &command.queue, now, lacks_worker),
        (_, Target::Backup(..)) => "no node has started it yet".to_owned(),
        (_, Target::Webhook(webhook)) => {
            let closed = hosts.iter().find(|host| host.host == webhook.host() && host.state == "open");
            match closed {
                Some(WebhookHost { host, failures, open_until: Some(until), .. }) => format!(
                    "this node sends nothing to {host} until {until}, after {failures} requests without an answer"
                ),
                _ => limit_reached(machine, &firing.definition, now)
                    .unwrap_or_else(|| "no node has sent it yet".to_owned()),
            }
        }
    }
}

/// Returns the hold of a firing, except for pauses and limits of its queue, which matter only once the firing is ready.
pub(crate) fn lasting_hold<'a>(machine: &'a Machine, firing: &'a Firing, now: Timestamp) -> Option<Hold<'a>> {
    hold::for_firing(machine, firing, now)
        .filter(|hold| !matches!(hold, Hold::QueuePause(..) | Hold::QueueLimit(_)))
}

/// Describes a hold on the work of a definition.
pub(crate) fn describe_hold(machine: &Machine, definition: &Definition, hold: Hold<'_>) -> String {
    match hold {
        Hold::Pause(_) => format!("it {ON_HOLD}"),
        Hold::QueuePause(queue, _) => describe_limit(machine, definition, queue, QueueLimit::Paused),
        Hold::Freeze(freeze) => format!("it waits for the end of {}", describe_window(freeze)),
        Hold::Overlap(Some(other)) | Hold::Key(other) => format!("it waits for {other} to settle"),
        Hold::Overlap(None) => "it waits for the firings before it to settle".to_owned(),
        Hold::QueueLimit(limit) => definition
            .target
            .limiting_queue()
            .map(|queue| describe_limit(machine, definition, queue, limit))
            .unwrap_or_default(),
        Hold::NamespaceLimit => "its namespace has reached its limit of firings".to_owned(),
        Hold::Upstream(name) => format!("it waits for {name}"),
    }
}

/// Describes a freeze: `the freeze db-move ("new disks"), from 2026-… until 2026-…`.
pub(crate) fn describe_window(window: &Maintenance) -> String {
    let note = if window.note.is_empty() { String::new() } else { format!(" (\"{}\")", window.note) };
    let (from, until) = (timestamp_text(window.from), timestamp_text(window.until));
    format!("the {} {}{note}, from {from} until {until}", window.kind.as_str(), window.name)
}

/// Describes why a firing in a queue has no lease. See [`waiting_reason`] for `lacks_worker`.
fn queue_reason(
    machine: &Machine,
    firing: &Firing,
    target: &QueueTarget,
    now: Timestamp,
    lacks_worker: bool,
) -> String {
    let (name, with) = (&target.queue, with_labels(target));
    let schedule = machine.schedule(firing.id.uid);
    let obstacle = schedule.and_then(|schedule| obstacle(machine, schedule, Some(firing), now));
    let has_waited = firing.ready_at().is_some_and(|at| now.since(at) >= SHOWN_AFTER);
    let busy = || busy_workers(machine, schedule.filter(|_| has_waited && !lacks_worker)?, Some(firing));
    let paused = || paused_worker(machine, schedule.filter(|_| lacks_worker || has_waited)?, Some(firing));
    obstacle.or_else(|| avoided_workers(firing, now)).or_else(busy).or_else(paused).unwrap_or_else(|| {
        match &firing.worker {
            Some(worker) => format!("worker {worker:?} has not taken it from queue {name:?}"),
            None if lacks_worker => format!("no worker{with} has asked for work from queue {name:?}"),
            None => format!("no worker{with} has taken it from queue {name:?}"),
        }
    })
}

/// Returns since when a schedule has waited for a worker, if that is long enough to be shown.
pub(crate) fn waiting_since(machine: &Machine, schedule: &Schedule, now: Timestamp) -> Option<Timestamp> {
    query::waiting_since(machine, schedule, now).filter(|since| now.since(*since) >= SHOWN_AFTER)
}

/// Describes why no worker takes the firings of a schedule.
pub(crate) fn schedule_reason(machine: &Machine, schedule: &Schedule, now: Timestamp) -> Option<String> {
    let firing = query::longest_waiting(machine, schedule, now).map(|(_, firing)| &**firing);
    let target = firing.map_or(&schedule.definition, |firing| &firing.definition).target.queue_target()?;
    let reason = obstacle(machine, schedule, firing, now)
        .or_else(|| avoided_workers(firing?, now))
        .or_else(|| busy_workers(machine, schedule, firing))
        .or_else(|| paused_worker(machine, schedule, firing));
    Some(reason.unwrap_or_else(|| match firing.and_then(|firing| firing.worker.as_ref()) {
        Some(worker) => format!("worker {worker} does not take it"),
        None => format!("no worker{} for queue {}", with_labels(target), target.queue),
    }))
}

/// Describes a pause or a limit of a queue that holds the firings of a definition.
pub(crate) fn limit_reached(machine: &Machine, definition: &Definition, now: Timestamp) -> Option<String> {
    Some(describe_limit(
        machine,
        definition,
        definition.target.limiting_queue()?,
        query::queue_limit(machine, definition, now)?,
    ))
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
    }
}

/// Describes what prevents a lease according to the replicated state: a limit, the namespaces of the queue, or workers
/// that are away or paused.
fn obstacle(
    machine: &Machine,
    schedule: &Schedule,
    firing: Option<&Firing>,
    now: Timestamp,
) -> Option<String> {
    let definition = firing.map_or(&schedule.definition, |firing| &firing.definition);
    let (name, namespace, roster) = (definition.target.queue()?, schedule.name.namespace(), machine.roster());
    if machine.queue(name).is_some_and(|queue| !queue.settings.namespaces.0.includes(namespace)) {
        return Some(format!("queue {name:?} is not for the namespace {namespace}"));
    }
    limit_reached(machine, definition, now).or_else(|| {
        let mut workers = roster
            .workers_in(name)
            .filter(|(worker, known)| is_for(firing, worker) && known.profile.serves(schedule))
            .peekable();
        let (first, _) = workers.peek()?;
        let away = format!("worker {first} is away");
        let is_out = workers.all(|(worker, known)| known.is_away || roster.pause_of(name, worker).is_some());
        is_out.then(|| paused_worker(machine, schedule, firing).unwrap_or(away))
    })
}

/// Describes a paused worker that could run a schedule.
pub(crate) fn paused_worker(
    machine: &Machine,
    schedule: &Schedule,
    firing: Option<&Firing>,
) -> Option<String> {
    let queue = firing.map_or(&schedule.definition, |firing| &firing.definition).target.queue()?;
    let paused = machine.roster().paused_in(queue);
    let mut matching = paused.filter(|(name, pause)| is_for(firing, name) && pause.profile.serves(schedule));
    let (name, pause) = matching.next()?;
    let others = match matching.count() {
        0 => String::new(),
        1 => ", and so is another one".to_owned(),
        count => format!(", and so are {count} others"),
    };
    Some(format!("worker {name} is paused by {}{others}", pause.by))
}

/// Describes the wait of a firing for a worker that has neither failed nor refused it.
fn avoided_workers(firing: &Firing, now: Timestamp) -> Option<String> {
    let placement = firing.placement.0.as_ref().filter(|placement| now < placement.until)?;
    let (name, verb) = match placement.failed_on.last() {
        Some(name) => (name, "has failed on"),
        None => (placement.refused_by.last()?, "was refused by"),
    };
    Some(format!(
        "it {verb} worker {name}, and waits for another one until {}",
        timestamp_text(placement.until)
    ))
}

/// Describes a worker that could run a schedule, and runs other firings of its queue instead. Whether it is full or
/// draining is not known here.
fn busy_workers(machine: &Machine, schedule: &Schedule, firing: Option<&Firing>) -> Option<String> {
    let target = firing.map_or(&schedule.definition, |firing| &firing.definition).target.queue_target()?;
    if machine.due().queued().counts(&target.queue).leased == 0 {
        return None;
    }
    let running = machine.due().leases().take(MAX_SCANNED).filter_map(|(_, id)| machine.firing(id));
    // Only a worker that runs the handler is known to have it.
    let is_alike = |other: &QueueTarget| {
        other.queue == target.queue && target.handler().is_none_or(|own| other.handler() == Some(own))
    };
    let mut runs: BTreeMap<&Arc<str>, Vec<Option<&Schedule>>> = BTreeMap::new();
    for other in running.filter(|other| other.definition.target.queue_target().is_some_and(is_alike)) {
        if let Some(Holder::Worker(worker)) = other.lease().map(|lease| &lease.holder) {
            runs.entry(worker).or_default().push(machine.schedule(other.id.uid).map(|other| &**other));
        }
    }
    runs.retain(|worker, schedules| {
        let serves = match machine.roster().workers().get(&(target.queue.clone(), Arc::clone(worker))) {
            Some(known) => !known.is_away && known.profile.serves(schedule),
            // The state knows about any other worker only what it runs.
            None => {
                target.workers.as_ref().is_none_or(|selection| selection.labels.is_empty())
                    && schedules
                        .iter()
                        .flatten()
                        .any(|other| owner_of(machine, other) == owner_of(machine, schedule))
            }
        };
        serves && is_for(firing, worker) && machine.roster().pause_of(&target.queue, worker).is_none()
    });
    let (worker, schedules) = runs.first_key_value()?;
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for other in schedules {
        // The reader may have no access to other namespaces.
        let own = other.filter(|other| other.name.namespace() == schedule.name.namespace());
        *counts.entry(own.map_or("other schedules", |other| other.name.as_str())).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let names: Vec<String> =
        counts.iter().take(MAX_NAMED_JOBS).map(|(name, count)| format!("{count} of {name}")).collect();
    let more = if counts.len() > MAX_NAMED_JOBS { " and more" } else { "" };
    let who = match runs.len() {
        1 => format!("worker {worker} is busy: it"),
        count => format!("{count} workers are busy: {worker}"),
    };
    Some(format!("{who} runs {}{more}", names.join(", ")))
}

/// Returns the namespace whose workers run a schedule.
fn owner_of<'a>(machine: &'a Machine, schedule: &'a Schedule) -> &'a str {
    match Owner::of(machine, schedule) {
        Owner::Recorded(namespace) | Owner::Inferred(namespace) => namespace,
        Owner::Local | Owner::Unknown => schedule.name.namespace(),
    }
}

/// Returns false if a firing is only for another worker.
fn is_for(firing: Option<&Firing>, worker: &Arc<str>) -> bool {
    firing.and_then(|firing| firing.worker.as_deref()).is_none_or(|only| only == worker)
}

/// Returns ` with gpu=yes and the handler report`, or nothing if the target needs neither.
fn with_labels(target: &QueueTarget) -> String {
    let labels =
        target.workers.as_ref().filter(|selection| !selection.labels.is_empty()).map(ToString::to_string);
    let needs: Vec<String> =
        labels.into_iter().chain(target.handler().map(|name| format!("the handler {name}"))).collect();
    if needs.is_empty() { String::new() } else { format!(" with {}", needs.join(" and ")) }
}
