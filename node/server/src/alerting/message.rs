//! Turns the notices for one recipient into the events of a message, the most severe first. [`super::layout`] writes
//! its text.

use std::cmp::Reverse;
use std::sync::Arc;

use campanile_api::credential;
use campanile_api::firing::Firing;
use campanile_api::health::Health;
use campanile_api::ledger::hex;
use campanile_api::notify::{NotifyEvent, NotifyMessage};
use campanile_api::released_texts;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{NoticeKind, Target};
use campanile_core::model::firing::FiringId;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::Reason;
use campanile_core::recurrence::spec::Spec;
use campanile_core::state::incident::{Member, Subject};
use campanile_core::state::notice::{MAX_NAMED_WORKERS, Notice};
use campanile_core::state::problem::ClusterProblem;
use sha2::{Digest, Sha256};
use url::{Position, Url};

use super::layout::{self, DETAILED};
use super::{ClusterInfo, NO_LEADER, advice, cluster_incident, cluster_problems, faulty_worker, id_text};
use crate::history::pending::Waits;
use crate::history::{HistoryStore, NamespaceFilter};
use crate::reports::health;

/// Maximum number of events whose runs are read from the ledger.
const MAX_RUNS_READ: usize = 100;

/// Says whether the readers of a message can pause and resume a worker of a schedule.
type MayManage<'a> = &'a dyn Fn(&Schedule, &str) -> bool;

/// The events of a notice that a recipient has not received yet.
#[derive(Debug, Clone)]
pub(crate) struct UnsentNotice {
    pub(crate) notice: Arc<Notice>,
    pub(crate) count: u64,
}

/// Returns the events of some notices. A team is advised only what it may do. Reads the runs from the ledger, so it belongs
/// on a blocking thread.
pub(crate) fn events(
    unsent: &[UnsentNotice],
    records: &HistoryStore,
    machine: &Machine,
    is_for_team: bool,
) -> Vec<NotifyEvent> {
    let waits = records.waits(machine, machine.clock());
    let may_manage = |schedule: &Schedule, worker: &str| {
        let team = NamespaceFilter::only(schedule.name.namespace());
        !is_for_team
            || schedule.definition.target.queue().is_some_and(|queue| waits.may_manage(&team, queue, worker))
    };
    let mut events: Vec<(NotifyEvent, Option<FiringId>)> =
        unsent.iter().flat_map(|unsent| events_of(unsent, waits, &may_manage)).collect();
    events
        .sort_by_cached_key(|(event, _)| (layout::rank(event), Reverse(event.count), event.schedule.clone()));
    let with_run = |(position, (event, id)): (usize, (NotifyEvent, Option<FiringId>))| {
        // If its run cannot be read, the event is sent without it.
        match id
            .filter(|_| position < MAX_RUNS_READ)
            .and_then(|id| records.firing(machine, id).ok().flatten())
        {
            Some(firing) => {
                let is_dead_letter = id.is_some_and(|id| machine.dead_letters().get(id).is_some());
                let event = with_firing(event, firing, is_dead_letter);
                match id.and_then(|id| machine.schedule(id.uid)) {
                    Some(schedule) => with_faulty_worker(
                        with_own_target(event, records, schedule),
                        machine,
                        schedule,
                        &may_manage,
                    ),
                    None => event,
                }
            }
            None => event,
        }
    };
    layout::by_incident(events.into_iter().enumerate().map(with_run).map(with_advice).collect())
}

/// Composes the message with the first `max_events` of the events of some notices.
pub(crate) fn compose(
    cluster: &ClusterInfo,
    unsent: &[UnsentNotice],
    mut events: Vec<NotifyEvent>,
    max_events: usize,
) -> NotifyMessage {
    let (subject, more) = (layout::subject(&events), events.len().saturating_sub(max_events) as u64);
    events.truncate(max_events);
    events
        .iter_mut()
        .skip(DETAILED)
        .filter(|event| event.output.is_none())
        .for_each(|event| event.firing = None);
    let (id, url) = (id(&cluster.name, unsent), cluster.url.clone());
    let message = NotifyMessage {
        id,
        cluster: cluster.name.clone(),
        url,
        subject,
        text: String::new(),
        events,
        more,
        notes: Vec::new(),
    };
    NotifyMessage { text: layout::text(&message), ..message }
}

/// Returns a message that shows that a channel works. `at` makes its id unique.
pub(super) fn test_message(cluster: &ClusterInfo, subject: &str, at: Timestamp) -> NotifyMessage {
    let (id, subject) = (format!("test-{}", at.as_millis()), format!("Test message for {subject}"));
    with_notes(
        compose(cluster, &[], Vec::new(), 0),
        id,
        subject,
        vec!["Failed runs are reported here.".into()],
    )
}

/// Gives a message another id and subject, and lines of text after its events.
pub(super) fn with_notes(
    message: NotifyMessage,
    id: String,
    subject: String,
    notes: Vec<String>,
) -> NotifyMessage {
    let message = NotifyMessage { id, subject, notes, ..message };
    NotifyMessage { text: layout::text(&message), ..message }
}

/// Returns the events of a notice, each with its run. Each problem of the cluster and each output is an event of its
/// own.
fn events_of(
    unsent: &UnsentNotice,
    waits: Waits<'_>,
    may_manage: MayManage<'_>,
) -> Vec<(NotifyEvent, Option<FiringId>)> {
    let (machine, notice, mut event) = (waits.machine, &unsent.notice, event(unsent, waits));
    event.next.splice(..0, resume_step(waits, notice, may_manage));
    let newest = |all: usize| all.saturating_sub(usize::try_from(unsent.count).unwrap_or(all));
    let (texts, outputs) = (&notice.about.0.texts, &notice.about.0.outputs.0);
    match notice.kind {
        _ if notice.uid == Notice::CLUSTER => {
            let texts = texts[newest(texts.len())..].iter();
            texts.filter_map(|text| Some((cluster_event(machine, notice, text, &event)?, None))).collect()
        }
        NoticeKind::Output(_) => {
            let (outputs, mut left) = (&outputs[newest(outputs.len())..], unsent.count);
            let run_event = |(position, id): (usize, &FiringId)| {
                // The first event also counts the older runs that did not fit into the notice.
                let count = left.saturating_sub((outputs.len() - position - 1) as u64);
                left -= count;
                (NotifyEvent { count, output: Some(String::new()), ..event.clone() }, Some(*id))
            };
            outputs.iter().enumerate().map(run_event).collect()
        }
        _ => vec![(event, notice.firing)],
    }
}

/// Returns the event for one problem of the cluster, unless that is its end and the problem is back.
fn cluster_event(
    machine: &Machine,
    notice: &Notice,
    text: &str,
    common: &NotifyEvent,
) -> Option<NotifyEvent> {
    let open = machine.problems().of_cluster().iter().find(|problem| *problem.text == *text);
    if open.is_some() && notice.kind == NoticeKind::ClusterRecovered(Needs) {
        return None;
    }
    let stored = notice.about.0.problems.0.iter().find(|it| *it.text == *text && !it.summary.0.is_empty());
    let (kind, summary) = match stored {
        Some(problem) => (Some(cluster_problems::kind_of(problem)), &*problem.summary.0),
        None => released_texts::cluster_problem(text),
    };
    let is_outage = kind == Some(ClusterProblem::OUTAGE);
    // To a restored cluster, the time since its backup looks like an outage, although jobs may have run.
    let is_restore = is_outage && machine.last_restore().is_some_and(|it| notice.since <= it.index);
    let shown =
        |text: &str| Some(if is_restore { "the cluster was restored from a backup" } else { text }.into());
    Some(NotifyEvent {
        reason: shown(text),
        summary: shown(summary),
        // The text of a problem does not change once it is reported.
        problem: Some(if is_outage { NO_LEADER.into() } else { hex(&Sha256::digest(text)[..6]) }),
        problem_kind: kind.map(str::to_owned),
        incident: open.map(|problem| id_text(cluster_incident(&problem.key))),
        count: 1,
        ..common.clone()
    })
}

/// Returns the event of a notice, as far as the state knows it.
pub(super) fn event(unsent: &UnsentNotice, waits: Waits<'_>) -> NotifyEvent {
    let machine = waits.machine;
    let (notice, about) = (&unsent.notice, &unsent.notice.about.0);
    let definition = machine.schedule(notice.uid).map(|schedule| &schedule.definition);
    let time_zone = definition.and_then(|definition| definition.specs.first()).map_or("UTC", Spec::time_zone);
    let target = definition.map(|definition| &definition.target);
    let reported_as = machine.problems().incident_name(notice.uid).filter(|name| **name != notice.schedule);
    let member = member(machine, notice);
    let can_rerun = notice.kind == NoticeKind::Failed && target.and_then(Target::ping).is_none();
    NotifyEvent {
        schedule: notice.schedule.to_string(),
        reported_as: reported_as.map(ToString::to_string),
        kind: notice.kind.as_str().into(),
        health: about.reason.map(|reason| reason.as_str().into()),
        ends: ends(machine, notice).into_iter().map(|kind| kind.as_str().into()).collect(),
        workers: workers(machine, notice),
        count: unsent.count,
        in_a_row: Some(notice.in_a_row.0)
            .filter(|all| notice.kind == NoticeKind::Failed && u64::from(*all) > unsent.count),
        reason: reason(waits, notice, time_zone),
        error: None,
        command: target.and_then(Target::command).map(|command| credential::redact(&command.run)),
        url: target.and_then(public_url),
        earlier_revision: None,
        machine: None,
        next: next_steps(notice, can_rerun),
        flapping: about.reason.is_some() && member.is_some_and(|member| member.is_flapping),
        incident: member.map(|member| id_text(member.incident)),
        description: definition.map(|it| it.about.description.to_string()).filter(|it| !it.is_empty()),
        problem: None,
        problem_kind: None,
        summary: None,
        rerun: notice.firing.filter(|_| can_rerun).map(|id| id.to_string()),
        failing_worker: None,
        worker_queue: None,
        output: None,
        first_at: Rfc3339(notice.first_at),
        last_at: Rfc3339(notice.last_at),
        time_zone: time_zone.to_owned(),
        firing: None,
    }
}

/// Returns the member of an incident that a notice is about.
pub(super) fn member<'a>(machine: &'a Machine, notice: &Notice) -> Option<&'a Member> {
    let subject = match (notice.kind, notice.workers.0.first()) {
        (NoticeKind::WorkerAway(_) | NoticeKind::Served(_), Some(name)) => Subject::Worker(Arc::clone(name)),
        (NoticeKind::Late | NoticeKind::Skipped, _) => Subject::LateRuns(notice.uid),
        (NoticeKind::Output(_), _) => return None,
        _ => Subject::Schedule(notice.uid),
    };
    machine.problems().incidents().members.get(&subject)
}

/// Adds what only the ledger knows.
fn with_firing(mut event: NotifyEvent, firing: Firing, is_dead_letter: bool) -> NotifyEvent {
    let last = firing.attempts.last();
    // The response of a webhook can have only a status.
    let status = || Some(format!("HTTP status {}", last?.status?));
    // The cluster has re-run it by itself, or somebody has decided about it.
    let is_handled = !is_dead_letter && last.is_some_and(|attempt| attempt.requeued);
    let is_retried = event.health.as_deref() == Some(Reason::Retrying.as_str())
        && matches!(&*firing.state, "queued" | "waiting" | "running");
    // It has run after all, or may have, or still can.
    if firing.state == "succeeded" || firing.is_unreported() || is_handled || is_retried {
        event.rerun = None;
    }
    let reason = match event.kind.as_str() {
        "failed"
            if firing.state == "succeeded" && event.health.as_deref() == Some(Reason::Retrying.as_str()) =>
        {
            Some("a retry has since succeeded".into())
        }
        "failed" if firing.state == "succeeded" => {
            Some("its worker was out of contact, and has since reported a success".into())
        }
        "failed" if is_handled => {
            Some("it had not started, and has since been run again or discarded".into())
        }
        "failed" if is_retried => {
            let why = firing.error.clone().or_else(status).map(|why| format!(": {why}")).unwrap_or_default();
            Some(format!("it is still being retried{why}"))
        }
        "failed" => firing.reason.clone().or_else(status),
        "skipped" => firing.reason.clone(),
        _ => event.reason,
    };
    let machine = firing.workers().last().map(str::to_owned);
    let printed = || firing.attempts.iter().rev().find_map(|attempt| attempt.output.clone());
    let output = event.output.map(|_| printed().unwrap_or_default());
    NotifyEvent { reason, machine, output, error: firing.error.clone(), firing: Some(firing), ..event }
}

/// Shows the target that the firing of an event has run, which an edit may have replaced since.
fn with_own_target(event: NotifyEvent, records: &HistoryStore, schedule: &Schedule) -> NotifyEvent {
    let revision =
        event.firing.as_ref().map(|firing| firing.revision).filter(|it| *it != schedule.revision.0);
    let earlier = revision.and_then(|it| records.definition_by_revision(schedule.uid, it).ok().flatten());
    let Some(earlier) = earlier.filter(|it| it.definition.target != schedule.definition.target) else {
        return event;
    };
    let target = &earlier.definition.target;
    let command = target.command().map(|command| credential::redact(&command.run));
    NotifyEvent { command, url: public_url(target), earlier_revision: Some(earlier.revision), ..event }
}

/// Names the worker of a failure if it is to blame.
fn with_faulty_worker(
    mut event: NotifyEvent,
    machine: &Machine,
    schedule: &Schedule,
    may_manage: MayManage<'_>,
) -> NotifyEvent {
    if event.kind != "failed" || !event.workers.is_empty() {
        return event;
    }
    if let Some(name) =
        event.machine.clone().filter(|name| faulty_worker::is_outlier(machine, schedule, name))
    {
        let queue = schedule.definition.target.queue();
        // Otherwise a re-run can fail there again.
        if may_manage(schedule, &name) {
            (event.failing_worker, event.worker_queue) = (Some(name.clone()), queue.map(ToString::to_string));
        }
        event.workers = vec![name];
    }
    event
}

fn reason(waits: Waits<'_>, notice: &Notice, time_zone: &str) -> Option<String> {
    let machine = waits.machine;
    let (about, schedule) = (&notice.about.0, machine.schedule(notice.uid));
    let text = Some(about.texts.join("; ")).filter(|text| !text.is_empty());
    match notice.kind {
        NoticeKind::Missing | NoticeKind::Waiting(_) | NoticeKind::Recovered | NoticeKind::Served(_)
            if text.is_some() =>
        {
            text
        }
        NoticeKind::Missing if about.reason == Some(Reason::PausedByRule) => {
            let ScheduleState::Paused { note, .. } = &schedule?.state else { return None };
            Some(format!("it was paused, and stays so until it is resumed: {note}"))
        }
        NoticeKind::Missing if about.reason == Some(Reason::FollowUpMissing) => {
            Some(health::LOST_FOLLOW_UP.into())
        }
        NoticeKind::Missing => {
            let within = schedule?.definition.policy.expect_success_within?;
            let last = schedule?.last_success_at().and_then(|at| layout::local(at, time_zone));
            let last = last.map(|at| format!(", the last one was at {at}")).unwrap_or_default();
            Some(format!("no success within {within}{last}"))
        }
        NoticeKind::Waiting(_) => Some(waits.of_schedule(schedule?)?.text),
        NoticeKind::Recovered => {
            let failing = machine.roster().failures_of(notice.uid).take(MAX_NAMED_WORKERS);
            let failing: Vec<String> = failing.map(|(name, _)| name.to_string()).collect();
            (!failing.is_empty()).then(|| format!("it still fails on {}", layout::workers(&failing)))
        }
        NoticeKind::Slow(_) => {
            let expected = schedule?.definition.policy.expect_duration.0?;
            Some(format!("a run has taken more than {expected}, and was not stopped"))
        }
        _ => None,
    }
}

/// Returns the workers that a notice names. While it has waited, some of them can have come back or left again.
fn workers(machine: &Machine, notice: &Notice) -> Vec<String> {
    let is_away = |name: &Arc<str>| {
        machine.schedule(notice.uid).is_some_and(|it| machine.roster().is_away_for(it, name))
    };
    let still_holds = |name: &Arc<str>| match notice.kind {
        NoticeKind::WorkerAway(_) => is_away(name),
        NoticeKind::Served(_) => !is_away(name),
        _ => true,
    };
    let (all, holds_for_some) = (notice.workers.0.iter(), notice.workers.0.iter().any(still_holds));
    all.filter(|name| !holds_for_some || still_holds(name)).map(ToString::to_string).collect()
}

/// Returns the URL of a webhook without its query and its credentials.
fn public_url(target: &Target) -> Option<String> {
    let Target::Webhook(webhook) = target else { return None };
    let url = Url::parse(&webhook.url).ok()?;
    Some(credential::redact(&format!(
        "{}://{}",
        url.scheme(),
        &url[Position::BeforeHost..Position::AfterPath]
    )))
}

/// Returns the command that ends a wait for a paused worker.
fn resume_step(waits: Waits<'_>, notice: &Notice, may_manage: MayManage<'_>) -> Option<String> {
    let reason = match notice.kind {
        NoticeKind::Waiting(_) => notice.about.0.reason.unwrap_or(Reason::Waiting),
        NoticeKind::Missing => notice.about.0.reason?,
        _ => return None,
    };
    let schedule = waits.machine.schedule(notice.uid)?;
    Some(advice::resume_worker(
        &waits.to_resume(schedule, reason).filter(|worker| may_manage(schedule, worker))?,
        schedule.definition.target.queue().map(|it| &**it),
    ))
}

/// Adds the advice that depends on the ledger.
fn with_advice(mut event: NotifyEvent) -> NotifyEvent {
    event.next.splice(..0, advice::pause_failing_worker(&event));
    event.next.extend(event.rerun.as_deref().map(advice::rerun_firing));
    // Each of these runs has its own work, which no later success makes up for.
    let has_own_work = |firing: &Firing| matches!(&*firing.kind, "manual" | "timer" | "backfill");
    if event.rerun.is_some() && event.count > 1 && event.firing.as_ref().is_some_and(has_own_work) {
        event.next.push(format!("campanile dead-letter ls --schedule {}", event.schedule));
    }
    event
}

fn next_steps(notice: &Notice, can_rerun: bool) -> Vec<String> {
    match (notice.kind, notice.about.0.reason, notice.firing) {
        (NoticeKind::ClusterProblem(_), ..) => vec!["campanile status".into()],
        (NoticeKind::WorkerAway(_) | NoticeKind::Waiting(_), ..) => vec!["campanile worker ls".into()],
        (NoticeKind::Failed, _, Some(id)) if can_rerun => vec![advice::logs(id)],
        (_, Some(Reason::Stuck), Some(id)) => {
            vec![advice::logs(id), format!("campanile firing cancel {id}")]
        }
        (kind, ..) if is_end(kind) || kind == NoticeKind::Output(Needs) => Vec::new(),
        (_, reason, firing) => {
            let (reason, firing) = (reason.map(|it| it.as_str().into()), firing.map(|id| id.to_string()));
            vec![Health { reason, firing, ..Health::of(None, None) }.next_command(notice.schedule.as_str())]
        }
    }
}

/// Returns true if notices of a kind report the end of a problem.
pub(crate) const fn is_end(kind: NoticeKind) -> bool {
    matches!(
        kind,
        NoticeKind::Recovered
            | NoticeKind::Served(_)
            | NoticeKind::CaughtUp(_)
            | NoticeKind::ClusterRecovered(_)
    )
}

/// Returns the kinds of the earlier events that a notice ends. A wait and an absence end together.
fn ends(machine: &Machine, notice: &Notice) -> Vec<NoticeKind> {
    let mut ends = match notice.kind {
        _ if !notice.about.0.ended.is_empty() => notice.about.0.ended.clone(),
        NoticeKind::Recovered if machine.roster().failures_of(notice.uid).next().is_none() => {
            vec![NoticeKind::Failed]
        }
        NoticeKind::CaughtUp(_) => vec![NoticeKind::Late, NoticeKind::Skipped],
        NoticeKind::ClusterRecovered(_) if machine.problems().of_cluster().is_empty() => {
            vec![NoticeKind::ClusterProblem(Needs)]
        }
        NoticeKind::Served(_) if notice.workers.0.is_empty() => vec![NoticeKind::Waiting(Needs)],
        _ => Vec::new(),
    };
    if matches!(notice.kind, NoticeKind::Served(_) | NoticeKind::CaughtUp(_)) && !notice.workers.0.is_empty()
    {
        ends.push(NoticeKind::WorkerAway(Needs));
    }
    let is_away = machine
        .schedule(notice.uid)
        .is_some_and(|schedule| machine.roster().away_for(schedule).next().is_some());
    let open = machine.problems().of(notice.uid).map_or(&[][..], |problem| &problem.events);
    let lacks_workers = is_away || open.contains(&NoticeKind::Waiting(Needs));
    ends.retain(|kind| {
        !(lacks_workers && matches!(kind, NoticeKind::Waiting(_) | NoticeKind::WorkerAway(_)))
    });
    ends
}

/// Returns the same id for the same events, so that a repeated message can be recognized.
fn id(cluster: &str, unsent: &[UnsentNotice]) -> String {
    let mut hash = Sha256::new_with_prefix(cluster);
    for UnsentNotice { notice, count, .. } in unsent {
        // A notice stays while one recipient fails, so its total tells later events from earlier ones.
        hash.update(format!(
            "\n{} {} {} {count} {}",
            notice.uid,
            notice.kind.as_str(),
            notice.since,
            notice.count
        ));
    }
    hex(&hash.finalize()[..16])
}

#[cfg(test)]
pub(super) mod tests;
