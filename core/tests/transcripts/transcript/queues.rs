//! Script commands for queues, secrets, dead letters and follow-ups, and their output.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    BeginAttempt, DeleteQueue, DeleteSecret, DiscardDeadLetters, ExtendLease, ForgetWorker, LeaseFromQueue,
    LeaseOps, Operation, PauseQueue, PauseWorker, PutQueue, PutSecret, ReencryptSecrets, ReencryptedSecret,
    ResumeQueue, ResumeWorker, UpdateRoster, UpdateWorkers,
};
use campanile_core::model::attempt::Holder;
use campanile_core::model::definition::{
    Action, Backup, Command, DeliverTo, Ping, QueueTarget, ScheduleName, Target, Webhook, WorkerLabels,
    WorkerSelection,
};
use campanile_core::model::firing::dead_letter::DeadLetterRecord;
use campanile_core::model::follow_up::FollowUpAction;
use campanile_core::model::queue::{Namespaces, QueueOrder, QueueSettings, Rate};
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, LogIndex, SessionId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::webhooks::WebhookBatch;
use campanile_core::state::due::{Consumer, HostKey, RouteFilter, Served, WorkerRef};
use campanile_core::state::outliers::OutlierKey;
use campanile_core::state::roster::WorkerProfile;

use super::show::id;
use super::verbs::{self, attempt, condition, firing, request, span};
use super::{Runner, Words, shown};

/// Plans the operation of a line. Returns nothing if the verb is not one of this file.
pub fn plan(runner: &mut Runner, words: &Words) -> Option<Operation> {
    let name = || Arc::from(words.word(1));
    let request = || request(words);
    let note = words.value("note").unwrap_or("").into();
    Some(match words.verb() {
        "take" => Operation::LeaseOps(LeaseOps { takes: vec![take(runner, words)], ..LeaseOps::default() }),
        "send" => send(runner, words),
        "extend" => {
            Operation::LeaseOps(LeaseOps { extends: vec![extend(runner, words)], ..LeaseOps::default() })
        }
        "together" => together(runner, words),
        "workers" => Operation::UpdateWorkers(workers(words)),
        "roster" => Operation::UpdateRoster(roster(runner, words)),
        "forget-worker" => Operation::ForgetWorker(ForgetWorker {
            worker: (name(), words.word(2).into()),
            request: request(),
            needs: Needs,
        }),
        "pause-worker" => Operation::PauseWorker(PauseWorker {
            worker: (name(), words.word(2).into()),
            profile: WorkerProfile::new(WorkerLabels::new(), namespaces(words)),
            scope: Since(namespaces(words)),
            request: request(),
            needs: Needs,
        }),
        "resume-worker" => Operation::ResumeWorker(ResumeWorker {
            worker: (name(), words.word(2).into()),
            request: request(),
            needs: Needs,
        }),
        "put-queue" => Operation::PutQueue(PutQueue {
            name: name(),
            settings: settings(words),
            condition: condition(words),
            request: request(),
        }),
        "delete-queue" => Operation::DeleteQueue(DeleteQueue {
            name: name(),
            condition: condition(words),
            request: request(),
        }),
        "pause-queue" => Operation::PauseQueue(PauseQueue { name: name(), note, request: request() }),
        "resume-queue" => Operation::ResumeQueue(ResumeQueue { name: name(), request: request() }),
        "put-secret" => Operation::PutSecret(PutSecret {
            name: name(),
            text: SecretText::new(words.value("text").unwrap_or("")),
            keep_previous: words.value("keep").map_or(Span::ZERO, span),
            condition: condition(words),
            request: request(),
        }),
        "delete-secret" => Operation::DeleteSecret(DeleteSecret {
            name: name(),
            condition: condition(words),
            request: request(),
        }),
        "reencrypt" => Operation::ReencryptSecrets(ReencryptSecrets {
            secrets: vec![ReencryptedSecret {
                name: name(),
                seen: LogIndex(words.number("seen").expect("seen=")),
                current: SecretText::new(words.value("text").expect("text=")),
                previous: words.value("previous").map(SecretText::new),
            }],
        }),
        "discard" => Operation::DiscardDeadLetters(DiscardDeadLetters {
            firings: vec![firing(runner, words)],
            request: request(),
        }),
        _ => return None,
    })
}

/// `take Q worker=W [has=LABEL] [namespace=N] [owner=N] [handlers=A,B] [alone] [exempt=SCHEDULE] [session=N] [final] [max=N] [ttl=30s] [key=K]`.
fn take(runner: &Runner, words: &Words) -> LeaseFromQueue {
    let name = words.value("exempt").map(|name| ScheduleName::parse(name).expect("a name"));
    let schedule = name.and_then(|name| runner.machine.named(&name));
    let exempt =
        schedule.iter().flat_map(|it| runner.machine.live_firings_of(it.uid)).map(|it| it.id).collect();
    LeaseFromQueue {
        queue: words.word(1).into(),
        worker: words.value("worker").unwrap_or("w").into(),
        labels: labels(words, "has"),
        namespaces: Since(namespaces(words)),
        handlers: Since(
            words.value("handlers").into_iter().flat_map(|names| names.split(',')).map(Into::into).collect(),
        ),
        is_alone: Since(words.flag("alone")),
        exempt: Since(exempt),
        session: Since(words.number("session").map(SessionId)),
        is_final: Since(words.flag("final")),
        owners: Since(Namespaces(words.value("owner").map(Into::into).into_iter().collect())),
        most: words.number("max").unwrap_or(1) as u32,
        ttl: words.value("ttl").map_or(Span::from_secs(30), span),
        request: request(words),
    }
}

/// `send Q [max=N] [down=HOST] [lease=40s]`: a node leases the next webhooks of a queue.
fn send(runner: &Runner, words: &Words) -> Operation {
    let queue = Arc::from(words.word(1));
    let mut batch = WebhookBatch::new(&runner.machine, &queue, runner.now());
    let can_send = |key: &HostKey| words.value("down") != Some(&*key.host);
    let chosen = std::iter::from_fn(|| {
        batch.next(RouteFilter { host: &can_send, ..RouteFilter::ALL }, &|_| true, &|_| false)
    });
    let items = chosen.take(words.number("max").unwrap_or(1) as usize).map(|(_, firing)| BeginAttempt {
        revision: Default::default(),
        firing,
        attempt: AttemptNumber(runner.machine.firing(firing).expect("a waiting firing").attempt.0 + 1),
        ttl: span(words.value("lease").unwrap_or("40s")),
    });
    Operation::LeaseOps(LeaseOps::begin(Holder::Node(runner.leader.node), items.collect()))
}

fn namespaces(words: &Words) -> Namespaces {
    Namespaces(words.value("namespace").map(Into::into).into_iter().collect())
}

/// `roster Q [present=A,B] [away=C] [forgotten=D] [namespace=N] [waiting=SCHEDULE] [served=SCHEDULE] [outlier=HOST of=N]`:
/// what the leader has observed.
fn roster(runner: &Runner, words: &Words) -> UpdateRoster {
    let keys = |key: &str| {
        let names = words.value(key).into_iter().flat_map(|names| names.split(','));
        names.map(|name| (Arc::from(words.word(1)), Arc::from(name))).collect::<Vec<_>>()
    };
    let uids = |key: &str| {
        let name = words.value(key).map(|name| ScheduleName::parse(name).expect("a name"));
        name.iter().map(|name| runner.machine.named(name).expect("a schedule").uid).collect()
    };
    let outlier =
        |(queue, host)| OutlierKey { queue, host, namespace: words.value("of").unwrap_or("default").into() };
    let profile = WorkerProfile::new(labels(words, "has"), namespaces(words));
    UpdateRoster {
        present: keys("present").into_iter().map(|key| (key, profile.clone())).collect(),
        away: keys("away"),
        forgotten: keys("forgotten"),
        waiting: uids("waiting"),
        served: uids("served"),
        outliers: Since(keys("outlier").into_iter().map(outlier).collect()),
        ..UpdateRoster::default()
    }
}

fn labels(words: &Words, key: &str) -> WorkerLabels {
    words.value(key).map(verbs::label).into_iter().collect()
}

/// `workers Q [needs=LABEL] [handler=H] [added=A,B] [removed=C]`: the live workers for `every-worker` schedules.
fn workers(words: &Words) -> UpdateWorkers {
    let names = |key: &str| -> Vec<Arc<str>> {
        words.value(key).map(|names| names.split(',').map(Arc::from).collect()).unwrap_or_default()
    };
    let selection = WorkerSelection {
        labels: labels(words, "needs"),
        deliver: DeliverTo::EveryWorker,
        handler: Since(words.value("handler").map(Into::into)),
    };
    let served = words.value("namespace").map(|_| namespaces(words));
    UpdateWorkers {
        queue: words.word(1).into(),
        selection: Arc::new(selection),
        namespaces: Since(
            served.iter().flat_map(|it| names("added").into_iter().map(|name| (name, it.clone()))).collect(),
        ),
        added: names("added"),
        removed: names("removed"),
    }
}

/// `extend NAME scheduled_at=… [attempt=N] ttl=30s [checkpoint=C [sequence=N]] [starting]`.
fn extend(runner: &Runner, words: &Words) -> ExtendLease {
    let ttl = words.value("ttl").map_or(Span::from_secs(30), span);
    ExtendLease {
        firing: firing(runner, words),
        attempt: attempt(words),
        ttl,
        checkpoint: Since(words.value("checkpoint").map(Into::into)),
        sequence: Since(words.number("sequence").unwrap_or(0) as u32),
        is_starting: Since(words.flag("starting")),
    }
}

/// `together take a … ; settle b …`: several lease operations in one log entry.
fn together(runner: &mut Runner, words: &Words) -> Operation {
    let mut together = LeaseOps::default();
    for part in words.0[1..].split(|word| word == ";") {
        let Some(Operation::LeaseOps(work)) = verbs::plan(runner, &Words(part.to_vec())) else {
            panic!("only lease operations can be combined: {part:?}")
        };
        together.settles.extend(work.settles);
        together.extends.extend(work.extends);
        together.takes.extend(work.takes);
        together.begins.extend(work.begins);
        together.timers.0.extend(work.timers.0);
    }
    Operation::LeaseOps(together)
}

/// `[max=N] [per-key=N] [rate=3/1s [burst=N|strict]] [order=fifo|fair] [namespace=N]`.
fn settings(words: &Words) -> QueueSettings {
    let rate = |text: &str| {
        let (count, per) = text.split_once('/').expect("a rate is COUNT/SPAN");
        Rate { count: count.parse().expect("a count"), per: span(per) }
    };
    QueueSettings {
        max_in_flight: words.number("max").map(|most| most as u32),
        max_in_flight_per_key: words.number("per-key").unwrap_or(1) as u32,
        rate: words.value("rate").map(rate),
        burst: Since(words.number("burst").map(|burst| burst as u32)),
        has_sliding_window: Since(words.flag("strict")),
        order: Since(
            [QueueOrder::Fifo, QueueOrder::Fair]
                .into_iter()
                .find(|it| words.value("order") == Some(it.as_str())),
        ),
        namespaces: Since(namespaces(words)),
    }
}

/// `queue=Q [priority=N] [needs=LABEL] [handler=H] [every-worker] [command [secret=N]]`, `ping=GRACE`, `backup`, or `[url=U] [secret=N] [via=QUEUE [priority=N]]`.
pub fn target(words: &Words) -> Target {
    if let Some(grace) = words.value("ping") {
        return Target::Ping(Ping { grace: span(grace) }, Needs);
    }
    if words.flag("backup") {
        let backup = Backup { to: "/backups".into(), keep: 2, timeout: Span::from_secs(30) };
        return Target::Backup(Box::new(backup), Needs);
    }
    match words.value("queue") {
        Some(queue) => {
            let deliver =
                if words.flag("every-worker") { DeliverTo::EveryWorker } else { DeliverTo::OneWorker };
            let workers =
                WorkerSelection::of(labels(words, "needs"), deliver, words.value("handler").map(Into::into));
            let queue = QueueTarget { workers, ..QueueTarget::new(queue, priority(words)) };
            if !words.flag("command") {
                return Target::Queue(Arc::new(queue));
            }
            let secret_env =
                Since(words.value("secret").map(|name| ("S".into(), name.into())).into_iter().collect());
            Target::Command(Box::new(Command { queue, secret_env, ..Command::new("true", "") }))
        }
        None => webhook(
            words.value("url").unwrap_or("http://receiver"),
            words.value("secret"),
            words.value("via"),
            priority(words),
        ),
    }
}

fn priority(words: &Words) -> i8 {
    words.value("priority").map_or(0, |text| text.parse().expect("a priority"))
}

fn webhook(url: &str, secret: Option<&str>, queue: Option<&str>, priority: i8) -> Target {
    let (secret, queue) = (secret.map(Into::into), Since(queue.map(Into::into)));
    Target::Webhook(Box::new(Webhook { secret, queue, priority: Since(priority), ..Webhook::new(url) }))
}

/// `on-failure=A[,B]` triggers schedules, `tell-failure=URL` (or `queue:NAME`) sends a notification. `on-success` and
/// `tell-success` do the same.
pub fn action(words: &Words, end: &str) -> Option<Box<Action>> {
    let trigger = words.value(&format!("on-{end}"));
    let notify = words.value(&format!("tell-{end}"));
    let one = |name: &str| Action::Trigger(ScheduleName::parse(name).expect("a name"));
    let all = |names: &str| Action::All(names.split(',').map(one).collect(), Needs);
    let trigger = trigger.map(|names| if names.contains(',') { all(names) } else { one(names) });
    let notify = notify.map(|to| match to.strip_prefix("queue:") {
        Some(queue) => Target::Queue(Arc::new(QueueTarget::new(queue, 0))),
        None => webhook(to, words.value("tell-secret"), words.value("tell-via"), 0),
    });
    match (trigger, notify.map(Action::Notify)) {
        (Some(trigger), Some(notify)) => {
            Some(Box::new(Action::All(trigger.items().iter().cloned().chain([notify]).collect(), Needs)))
        }
        (trigger, notify) => trigger.or(notify).map(Box::new),
    }
}

/// `queue Q`: the number of waiting and leased firings, the first one for a worker without labels, and when the next lease
/// is possible.
pub fn queue(machine: &Machine, now: Timestamp, words: &Words) -> Vec<String> {
    let name = Arc::from(words.word(1));
    let queued = machine.due().queued();
    let counts = queued.counts(&name);
    let worker = WorkerRef {
        name: &"w".into(),
        labels: &WorkerLabels::new(),
        handlers: &[],
        owners: &[],
        is_alone: false,
        exempt: &[],
    };
    let paused = machine.queue(&name).is_some_and(|queue| queue.paused.is_some());
    vec![format!(
        "queue {name} waiting={} leased={} first={} opens={}{}",
        counts.waiting,
        counts.leased,
        queued
            .next_ready(&name, Consumer::Worker(worker), now, usize::MAX, Served::ALL)
            .map_or("none".into(), id),
        query::queue_opens_at(machine, &name, None, now).map_or("never".into(), shown),
        if paused { " paused" } else { "" },
    )]
}

/// `signing NAME`: the texts that sign requests now.
pub fn signing(machine: &Machine, now: Timestamp, words: &Words) -> Vec<String> {
    vec![machine.secret(words.word(1)).map_or("no such secret".into(), |secret| {
        let texts: Vec<&str> = secret.signing(now).map(SecretText::expose).collect();
        format!("signs with {}", texts.join(" and "))
    })]
}

/// `removed-secrets`: where deleted secrets may still be stored.
pub fn removed_secrets(machine: &Machine) -> Vec<String> {
    let removed = machine.removed_secrets();
    vec![format!("in images before {}, in the log up to {}", removed.snapshots_before(), removed.log_up_to())]
}

/// `dead_letters`: the dead letters, newest first.
pub fn letters(machine: &Machine) -> Vec<String> {
    let output: Vec<String> = machine.dead_letters().newest(None).map(|it| letter(it)).collect();
    if output.is_empty() { vec!["no dead letters".into()] } else { output }
}

fn letter(letter: &DeadLetterRecord) -> String {
    format!(
        "dead letter {} of {} {} {:?} queue={} attempts={} status={} {:?}",
        id(letter.firing),
        letter.schedule,
        letter.kind.as_str(),
        letter.state,
        letter.queue.as_deref().unwrap_or("none"),
        letter.attempts,
        letter.status.map_or("none".into(), |status| status.to_string()),
        letter.error,
    )
}

/// `chains`: the pending follow-ups of firings that have ended.
pub fn chains(machine: &Machine) -> Vec<String> {
    let next = |next: &FollowUpAction| match next {
        FollowUpAction::Trigger(name) => format!("trigger {name}"),
        FollowUpAction::Notify { revision, .. } => format!("notify r{revision}"),
        FollowUpAction::Join { uid, is_check, .. } => {
            format!("{} {uid}", if *is_check { "check" } else { "join" })
        }
    };
    let chain = |it: &Arc<campanile_core::model::follow_up::FollowUp>| {
        format!("after {} {:?}: {}", id(it.cause.firing), it.cause.state, next(&it.next))
    };
    let output: Vec<String> = machine.follow_ups().map(chain).collect();
    if output.is_empty() { vec!["nothing follows".into()] } else { output }
}

/// `cause NAME scheduled_at=…`: the cause that a follow-up firing receives.
pub fn cause(runner: &Runner, words: &Words) -> Vec<String> {
    let firing = runner.machine.firing(firing(runner, words)).expect("a firing in flight");
    vec![firing.cause.as_ref().map_or("no cause".into(), |it| {
        let status = it.status.map_or("none".into(), |status| status.to_string());
        format!(
            "{} of {} {:?} attempts={} status={status} {:?}",
            id(it.firing),
            it.schedule,
            it.state,
            it.attempts,
            it.error
        )
    })]
}
