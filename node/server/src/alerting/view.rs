//! Describes the open incidents to one user, for `campanile status` and the dashboard.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::cluster::ClusterProblem;
use campanile_api::health::Health;
use campanile_api::incident::{Incident, Incidents};
use campanile_api::time::Rfc3339;
use campanile_core::model::definition::NoticeKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::Reason;
use campanile_core::state::incident::{Cause, IncidentId, Member, MemberStatus, Subject};

use super::observation::{Observation, Observer};
use super::{advice, cluster_incident, cluster_problems, faulty_worker, id_text, incidents, layout};
use crate::history::NamespaceFilter;
use crate::reports::health::detail;

/// The maximum number of failures of an incident whose workers are read from the ledger.
const MAX_FAILURES_READ: usize = 20;

const MAX_INCIDENTS: usize = 1_000;
/// Maximum number of schedules that an incident names.
const MAX_NAMED: usize = 100;

/// The members of an incident that a user can see, the root cause first, and those that work at the moment last.
type Members<'a> = Vec<(Observation<'a>, Member)>;

/// Returns the incidents of some namespaces, after the problems of the cluster that were `found`. Reads all schedules.
pub(crate) fn list(observer: Observer<'_>, visible: &NamespaceFilter, found: &[ClusterProblem]) -> Incidents {
    let mut groups: Vec<Members<'_>> = groups(observer, visible).into_values().collect();
    let largest = groups.iter().map(Vec::len).max();
    groups.sort_by_cached_key(|members| {
        let (first, member) = &members[0];
        let is_worker = matches!(first.subject, Subject::Worker(_));
        (
            member.status == MemberStatus::Dismissed,
            members.iter().all(|(seen, _)| seen.is_over),
            !is_worker,
            Some(members.len()) != largest,
            Reverse(first.since()),
        )
    });
    let mut items: Vec<Incident> =
        ungrouped(observer, visible, found).into_iter().map(|(_, it)| it).collect();
    let total = items.len() + groups.len();
    items.extend(groups.iter().take(MAX_INCIDENTS).map(|members| describe(observer, visible, members)));
    items.truncate(MAX_INCIDENTS);
    Incidents { more: (total - items.len()) as u64, items }
}

/// Returns the part of an incident that is in some namespaces. Reads all schedules.
pub(crate) fn get(
    observer: Observer<'_>,
    visible: &NamespaceFilter,
    found: &[ClusterProblem],
    id: IncidentId,
) -> Option<Incident> {
    let single = ungrouped(observer, visible, found).into_iter().find(|(_, it)| it.id == id_text(id));
    single
        .map(|(_, incident)| incident)
        .or_else(|| Some(describe(observer, visible, &groups(observer, visible).remove(&id)?)))
}

/// Returns the schedules of an incident that a user can see, each with the start of its problem. Reads all schedules.
pub(crate) fn schedules(
    observer: Observer<'_>,
    visible: &NamespaceFilter,
    id: IncidentId,
) -> Option<BTreeMap<ScheduleUid, Timestamp>> {
    let start = |(seen, member): (Observation<'_>, Member)| {
        let Subject::Schedule(uid) = seen.subject else { return None };
        let starts = seen.since().into_iter().chain(seen.condition.map(|condition| condition.since));
        Some((uid, starts.fold(member.since, Timestamp::min)))
    };
    let mut of_cluster = observer.machine.problems().of_cluster().iter().filter(|_| visible.is_all());
    let is_of_channel = ungrouped(observer, visible, &[]).iter().any(|(_, it)| it.id == id_text(id));
    if is_of_channel || of_cluster.any(|problem| cluster_incident(&problem.key) == id) {
        return Some(BTreeMap::new());
    }
    Some(groups(observer, visible).remove(&id)?.into_iter().filter_map(start).collect())
}

/// Returns the members of an incident that a user can see and that are not dismissed, each with its present reason.
pub(crate) fn members(
    observer: Observer<'_>,
    visible: &NamespaceFilter,
    found: &[ClusterProblem],
    id: IncidentId,
) -> Option<Vec<(Subject, Option<Reason>)>> {
    if let Some((subject, _)) =
        ungrouped(observer, visible, found).into_iter().find(|(_, it)| it.id == id_text(id))
    {
        return Some(vec![(subject, None)]);
    }
    let open =
        groups(observer, visible).remove(&id)?.into_iter().filter(|(_, member)| member.status.is_open());
    Some(open.map(|(seen, _)| (seen.subject.clone(), seen.reason())).collect())
}

/// Returns true if a user can see every schedule that a subject affects.
pub(crate) fn is_own(observer: Observer<'_>, visible: &NamespaceFilter, subject: &Subject) -> bool {
    observer
        .observe(subject.clone())
        .is_none_or(|seen| seen.schedules.iter().all(|it| visible.includes(&it.name)))
}

fn groups<'a>(observer: Observer<'a>, visible: &NamespaceFilter) -> BTreeMap<IncidentId, Members<'a>> {
    let mut groups = BTreeMap::<_, Members<'a>>::new();
    for (mut seen, member) in incidents::group(observer) {
        seen.schedules.retain(|schedule| visible.includes(&schedule.name));
        if member.status != MemberStatus::Resolved && !seen.schedules.is_empty() {
            groups.entry(member.incident).or_default().push((seen, member));
        }
    }
    for members in groups.values_mut() {
        members.sort_by_key(|(seen, member)| {
            (seen.condition.is_none(), seen.is_over, member.status == MemberStatus::Dismissed)
        });
    }
    groups
}

/// Returns the problems of the cluster and the refusing channels, each as an incident of its own.
fn ungrouped(
    observer: Observer<'_>,
    visible: &NamespaceFilter,
    found: &[ClusterProblem],
) -> Vec<(Subject, Incident)> {
    let reported = observer.machine.problems().of_cluster();
    let of_cluster = found.iter().map(|problem| {
        let key = cluster_problems::key_of(problem);
        let since = reported.iter().find(|it| it.key == key).map(|it| Rfc3339(it.since));
        let id = id_text(cluster_incident(&key));
        let subject = Subject::Cluster(key);
        let state = match (observer.stored().status_of(&subject), since) {
            (MemberStatus::Dismissed, _) => "dismissed",
            (_, Some(_)) => "alerting",
            (_, None) => "pending",
        };
        let (kind, next) = match problem.kind.as_str() {
            ClusterProblem::NOTIFICATION_FAILED => ("channel", "notify ls"),
            ClusterProblem::RESTORE_HELD => ("cluster", "cluster release"),
            _ => ("cluster", "cluster status"),
        };
        let incident = Incident {
            id,
            state: state.into(),
            kind: kind.into(),
            subject: "cluster".into(),
            reason: problem.kind.clone(),
            detail: problem.detail.clone(),
            since,
            next: vec![format!("campanile {next}")],
            ..Incident::default()
        };
        (subject, incident)
    });
    let of_teams = observer.stored().refusals.iter().filter_map(|(channel, refusal)| {
        let namespace = channel.0.as_deref().filter(|namespace| visible.has(namespace))?;
        let subject = Subject::Channel(channel.clone());
        let incident = Incident {
            id: id_text(incidents::new_id(&subject, None, refusal.since)),
            state: "pending".into(),
            kind: "channel".into(),
            subject: format!("namespace {namespace}"),
            reason: ClusterProblem::NOTIFICATION_FAILED.into(),
            detail: refusal.text.to_string(),
            since: Some(Rfc3339(refusal.since)),
            next: vec!["campanile notify ls".into()],
            ..Incident::default()
        };
        Some((subject, incident))
    });
    of_cluster.chain(of_teams).collect()
}

fn describe<'a>(observer: Observer<'a>, visible: &NamespaceFilter, members: &Members<'a>) -> Incident {
    let (seen, member) = &members[0];
    let schedule = seen.schedules[0];
    let affected = affected(observer, members);
    let is_root = members[1..].iter().all(|(other, it)| {
        matches!(it.cause, Some(Cause::Subject(Subject::Schedule(_)))) && other.reason() != seen.reason()
    });
    let away = members.iter().filter(|(seen, _)| !seen.is_over).filter_map(|(seen, _)| seen.subject.worker());
    let away: Vec<String> = away.map(ToString::to_string).collect();
    let health = Health::of(seen.condition.as_ref(), None)
        .with_paused_worker(observer.paused_worker(seen), &schedule.definition);
    let failure = seen.failure();
    let reason = seen.reason().or(seen.main_reason()).or(member.reasons.last().copied()).map(Reason::as_str);
    let mut incident = Incident {
        id: id_text(member.incident),
        state: state(members).into(),
        kind: "schedule".into(),
        subject: if is_root { schedule.name.to_string() } else { format!("{} schedules", affected.len()) },
        reason: reason.or(seen.events.last().copied().map(NoticeKind::as_str)).unwrap_or_default().into(),
        detail: match (&seen.subject, &seen.condition) {
            (Subject::Worker(_), _) if !away.is_empty() => match &away[..] {
                [name] => format!("worker {name} is away; start it, or forget it"),
                all => format!("workers {} are away; start them, or forget them", layout::names(all.iter())),
            },
            (Subject::LateRuns(_), _) => "a run was late or skipped, and none has succeeded since".into(),
            (_, Some(condition)) => {
                detail(observer.records, observer.machine, observer.health(), schedule, condition)
            }
            (_, None) if member.status == MemberStatus::Dismissed => "a run has not ended".into(),
            (_, None) if seen.unrepaired_worker.is_some() => "runs have failed lately".into(),
            (_, None) if seen.is_over => "it works at the moment, but is not stable yet".into(),
            (_, None) => "it is held, and has not recovered".into(),
        },
        error: failure.and_then(|id| observer.records.firing(observer.machine, id).ok()??.error),
        firing: health.firing.clone().or(failure.map(|id| id.to_string())),
        description: Some(schedule.definition.about.description.to_string()).filter(|it| !it.is_empty()),
        since: members.iter().map(|(seen, member)| seen.since().unwrap_or(member.since)).min().map(Rfc3339),
        schedules: affected.iter().take(MAX_NAMED).map(|it| it.name.to_string()).collect(),
        schedule_count: affected.len() as u64,
        machines: machines(observer, members),
        failing_worker: None,
        next: vec![health.next_command(schedule.name.as_str())],
        paused_worker: health.paused_worker,
        worker_queue: health.worker_queue,
    };
    if let Subject::Worker(name) = &seen.subject {
        let next = vec!["campanile worker ls".into()];
        return Incident {
            kind: "worker".into(),
            subject: if away.len() > 1 {
                format!("{} workers", away.len())
            } else {
                format!("worker {name}")
            },
            description: None,
            next,
            ..incident
        };
    }
    let awaits_report = |id| {
        observer
            .machine
            .dead_letters()
            .get(id)
            .is_some_and(|letter| observer.machine.is_unreported(id, letter.attempts))
    };
    // A job whose worker has gone silent may have run.
    let may_have_run = members.iter().filter_map(|(seen, _)| seen.failure()).any(awaits_report);
    if !is_root && seen.reason() == Some(Reason::Failed) && !may_have_run {
        incident.next.push(advice::rerun(&incident.id, affected.iter().map(|it| it.name.as_str())));
    }
    if is_root && observer.machine.dead_letters().unrepaired(schedule.uid).next().is_some() {
        incident.next.push(format!("campanile dead-letter ls --schedule {}", schedule.name));
    }
    let may_manage = |schedule: &Schedule, name: &str| {
        let waits = observer.records.waits(observer.machine, observer.now);
        schedule.definition.target.queue().is_some_and(|queue| waits.may_manage(visible, queue, name))
    };
    if incident.paused_worker.as_ref().is_some_and(|name| !may_manage(schedule, name)) {
        incident.detail += "; only an operator of the cluster can resume it";
        (incident.paused_worker, incident.worker_queue) = (None, None);
        incident.next = vec![Health::of(seen.condition.as_ref(), None).next_command(schedule.name.as_str())];
    }
    if let Some(faulty) = failing(members).next()
        && let [name] = &incident.machines[..]
        && faulty_worker::is_outlier(observer.machine, faulty.schedules[0], name)
    {
        let name = name.clone();
        let lead = if seen.condition.is_some() { ", only" } else { "; the failures were only" };
        incident.detail += &format!("{lead} on {}", layout::workers(&incident.machines));
        let may_pause = may_manage(faulty.schedules[0], &name);
        let queue = faulty.schedules[0].definition.target.queue().map(ToString::to_string);
        if faulty_worker::is_paused(observer.machine, faulty.schedules[0], &name) {
            incident.detail += ", which is paused";
        } else if may_pause {
            incident.next.insert(0, advice::pause_worker(&name, queue.as_deref()));
        } else {
            incident.detail += ", which an operator of the cluster can pause";
        }
        if may_pause {
            (incident.failing_worker, incident.worker_queue) = (Some(name), queue);
        }
    }
    incident
}

/// Returns the first members whose problem is a failure.
fn failing<'a, 'b>(members: &'b Members<'a>) -> impl Iterator<Item = &'b Observation<'a>> {
    members.iter().map(|(seen, _)| seen).filter(|seen| seen.failure().is_some()).take(MAX_FAILURES_READ)
}

fn machines(observer: Observer<'_>, members: &Members<'_>) -> Vec<String> {
    let firings = failing(members)
        .filter_map(|seen| observer.records.firing(observer.machine, seen.failure()?).ok()?);
    let names: BTreeSet<String> =
        firings.filter_map(|firing| firing.workers().last().map(str::to_owned)).collect();
    names.into_iter().collect()
}

/// Returns the schedules of the members, each once.
fn affected<'a>(observer: Observer<'a>, members: &Members<'a>) -> Vec<&'a Arc<Schedule>> {
    let mut expanded = BTreeSet::new();
    let mut listed = BTreeSet::new();
    let samples =
        members.iter().flat_map(|(seen, _)| seen.schedules.iter().map(move |sample| (seen, *sample)));
    let all = samples
        .filter(|(_, sample)| expanded.insert(sample.uid))
        .flat_map(|(seen, sample)| observer.expand(seen, sample));
    all.filter(|schedule| listed.insert(schedule.uid)).collect()
}

fn state(members: &Members<'_>) -> &'static str {
    let states = members.iter().map(|(_, member)| match member.status {
        _ if member.is_flapping => (1, "flapping"),
        MemberStatus::Pending => (2, "pending"),
        MemberStatus::Dismissed => (3, "dismissed"),
        _ => (0, "alerting"),
    });
    states.min().unwrap_or_default().1
}
