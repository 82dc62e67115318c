//! Dismisses the failure of a schedule or a whole incident, for example after someone has done the work by hand. The
//! ledger keeps the results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{missed_work, notice, problem};
use crate::machine::ApplyContext;
use crate::model::definition::{NoticeKind, ScheduleName};
use crate::model::event::{DISMISS_FAILURE, DISMISS_INCIDENT, Event};
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::Schedule;
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::ScheduleUid;
use crate::state::MachineState;
use crate::state::incident::{IncidentId, Member, MemberStatus, Subject};
use crate::state::problem::Reason;
use crate::state::roster::WorkerProfile;

/// Forgets the failures and the lost work of a schedule, so that it is healthy until the next of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DismissFailure {
    pub name: ScheduleName,
    pub request: RequestMeta,
    pub needs: Needs<7>,
}

/// Closes an incident. Failures are forgotten, and a problem that lasts is not alerted again while it has the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DismissIncident {
    pub incident: IncidentId,
    /// The members that the user can see, each with its present reason.
    pub members: Vec<(Subject, Option<Reason>)>,
    pub request: RequestMeta,
    pub needs: Needs<8>,
}

pub(in crate::machine) fn dismiss_incident(cx: &mut ApplyContext<'_>, command: &DismissIncident) -> Reply {
    let by = &command.request.by;
    let id = format!("{:012x}", command.incident.0);
    let mut targets = BTreeSet::<String>::new();
    // One schedule for each namespace and selection of a queue, because an incident can have a thousand workers.
    let mut samples = BTreeMap::<Arc<str>, Vec<Arc<Schedule>>>::new();
    for (subject, reason) in &command.members {
        let sampled = affected(cx.state, subject, |queue, profile| {
            let of_queue = samples.entry(Arc::clone(queue)).or_insert_with(|| {
                cx.state.schedules_by_requirement(queue).iter().map(|group| Arc::clone(group[0])).collect()
            });
            of_queue.iter().filter(|schedule| profile.serves(schedule)).cloned().collect()
        });
        targets.extend(sampled.iter().map(|it| format!("{}/{id}", it.name.namespace())));
        if let Subject::Channel((Some(namespace), _)) = subject {
            targets.insert(format!("{namespace}/{id}"));
        }
        if dismiss_member(cx, subject, by) {
            let member = Member {
                incident: command.incident,
                status: MemberStatus::Dismissed,
                since: cx.commit.at,
                reasons: reason.iter().copied().collect(),
                ..Member::default()
            };
            cx.state.problems.incidents.0.members.insert(subject.clone(), member);
        }
    }
    if targets.is_empty() {
        targets.insert(id);
    }
    for target in targets {
        cx.emit(Event::ActionRecorded {
            action: DISMISS_INCIDENT.into(),
            target: target.into(),
            by: by.clone(),
            namespaces: Since::default(),
        });
    }
    Reply::Changed(true)
}

/// Returns the schedules that the problem of a subject affects. `served_by` returns those of a worker in a queue.
fn affected(
    state: &MachineState,
    subject: &Subject,
    mut served_by: impl FnMut(&Arc<str>, &WorkerProfile) -> Vec<Arc<Schedule>>,
) -> Vec<Arc<Schedule>> {
    match subject {
        Subject::Schedule(uid) | Subject::LateRuns(uid) => {
            state.schedule(*uid).cloned().into_iter().collect()
        }
        Subject::Worker(name) => {
            let mut away = Vec::new();
            let mut present = Vec::new();
            for ((queue, _), worker) in state.roster.workers().iter().filter(|((_, it), _)| it == name) {
                let served = if worker.is_away { &mut away } else { &mut present };
                served.extend(served_by(queue, &worker.profile));
            }
            // A worker that flaps can be present in all its queues.
            if away.is_empty() { present } else { away }
        }
        Subject::Cluster(_) | Subject::Channel(_) => Vec::new(),
    }
}

/// Ends the alert of a subject. Returns true if its problem can last.
fn dismiss_member(cx: &mut ApplyContext<'_>, subject: &Subject, by: &str) -> bool {
    match subject {
        Subject::Schedule(uid) => {
            forget_failures(cx, *uid, by);
            problem::close(cx, *uid, Some(&format!("{by} has dismissed it")));
        }
        Subject::Cluster(key) => {
            let open = cx.state.problems.of_cluster.iter().find(|problem| problem.key == *key);
            let Some(open) = open.cloned() else { return false };
            problem::add_for_cluster(cx, NoticeKind::CaughtUp(Needs), &open);
        }
        Subject::Channel(channel) => {
            cx.state.problems.incidents.0.refusals.remove(channel);
            return false;
        }
        Subject::Worker(name) => resolve_unrecorded(cx, subject, Some(name)),
        Subject::LateRuns(_) => resolve_unrecorded(cx, subject, None),
    }
    true
}

/// Resolves pages from before format version 8. The leader does not know them, so only a notice can end them.
fn resolve_unrecorded(cx: &mut ApplyContext<'_>, subject: &Subject, worker: Option<&Arc<str>>) {
    if cx.state.problems.incidents().unrecorded.is_empty() {
        return;
    }
    for schedule in
        affected(cx.state, subject, |queue, profile| cx.state.served_by(queue, profile).cloned().collect())
    {
        if cx.state.problems.incidents().unrecorded.contains(&schedule.uid) {
            notice::add(cx, schedule.uid, NoticeKind::CaughtUp(Needs), None, worker, 1);
        }
    }
}

pub(in crate::machine) fn dismiss(
    cx: &mut ApplyContext<'_>,
    command: &DismissFailure,
) -> Result<Reply, Rejection> {
    let uid = cx.state.named(&command.name).ok_or(Rejection::NotFound)?.uid;
    Ok(Reply::Changed(forget_failures(cx, uid, &command.request.by)))
}

/// Dismisses the failure of a schedule if the discarded dead letter was the last one that kept it unhealthy.
pub(in crate::machine) fn dead_letter_discarded(
    cx: &mut ApplyContext<'_>,
    letter: &DeadLetterRecord,
    by: &str,
) {
    let uid = letter.firing.uid;
    let was_last = match cx.state.schedule(uid).is_some_and(|schedule| schedule.consecutive_failures > 0) {
        true => !cx.state.dead_letters.has_schedule(uid),
        false => letter.needs_repair.0 && cx.state.unrepaired(uid).next().is_none(),
    };
    if cx.has(ReplayGate::DiscardDismissesFailure) && was_last {
        forget_failures(cx, uid, by);
    }
}

/// Returns false if there was nothing to forget.
fn forget_failures(cx: &mut ApplyContext<'_>, uid: ScheduleUid, by: &str) -> bool {
    let Some(schedule) = cx.state.schedule(uid).cloned() else { return false };
    let (has_lost_work, is_missing) = (missed_work::clear_loss(cx, uid), cx.state.is_missing(uid));
    let subject = Subject::Schedule(uid);
    let is_flapping = cx.state.problems.incidents().members.get(&subject).is_some_and(|it| it.is_flapping);
    let has_failed = schedule.consecutive_failures > 0
        || cx.state.dead_letters.unrepaired(uid).next().is_some()
        || cx.has(Gate::FailuresNeedRepair) && cx.state.has_failure_alert(uid);
    if !has_failed && !has_lost_work && !is_missing && !is_flapping {
        return false;
    }
    cx.state.dead_letters.dismiss(uid);
    cx.state.roster.retain_failures(uid, |_| false);
    cx.state.update_unindexed(uid, |schedule| schedule.consecutive_failures = 0);
    if is_missing {
        notice::expect_success(cx, uid);
    }
    // If something else is wrong, the leader opens a new problem. Only a resume ends a pause.
    if !schedule.is_paused_by_rule() {
        problem::close(cx, uid, Some(&format!("{by} has dismissed it")));
        cx.state.problems.incidents.0.members.remove(&subject);
    }
    let (action, target) = (DISMISS_FAILURE.into(), schedule.name.as_str().into());
    cx.emit(Event::ActionRecorded { action, target, by: by.into(), namespaces: Since::default() });
    true
}
