//! Opens and closes the problems (open alerts) of schedules and of the cluster. Each start and each end adds one
//! notice.
//!
//! The leader compares [`crate::query::health`] with the open problems, and commits the differences. A condition
//! without a grace period, such as a failure, also opens its problem in the log entry that causes it. So it is reported
//! even if a success follows before the leader looks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collections::fair_share::TableQuota;
use crate::machine::ApplyContext;
use crate::model::definition::NoticeKind;
use crate::model::event::Event;
use crate::model::firing::{FiringId, FiringResult};
use crate::model::maintenance::MaintenanceKind;
use crate::model::reply::Reply;
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::state::incident::{MemberStatus, Subject};
use crate::state::notice::{About, Notice};
use crate::state::problem::{ClusterProblem, Reason, ScheduleProblem};

/// The shortest outage that causes an alert. A failover or a restart takes less.
const REPORTED_OUTAGE: Span = Span::from_secs(60);

/// The changes of health that the leader has found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateProblems {
    /// Problems that are new, have a new event, or are still open after a silence.
    pub opened: Vec<OpenProblem>,
    /// Schedules that are healthy again, each with [`ScheduleProblem::confirmed`] at planning. If it differs, the problem
    /// stays.
    pub closed: Vec<(ScheduleUid, LogIndex)>,
    /// Schedules with a problem that a silence has begun to select.
    pub muted: Vec<ScheduleUid>,
    /// All problems of the cluster, if one has begun or ended.
    pub cluster: Option<Vec<ClusterProblem>>,
    /// Since when no job could start, if that has just ended.
    pub outage_from: Option<Timestamp>,
    pub needs: Needs<6>,
}

/// A schedule that is unhealthy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenProblem {
    pub uid: ScheduleUid,
    pub reason: Reason,
    pub since: Timestamp,
    /// The firing to look at.
    pub firing: Option<FiringId>,
    /// A human-readable description of what is wrong.
    pub text: Box<str>,
}

pub(in crate::machine) fn update(cx: &mut ApplyContext<'_>, command: &UpdateProblems) -> Reply {
    for OpenProblem { uid, reason, since, firing, text } in &command.opened {
        // A user can have dismissed the problem since the leader looked.
        let member = cx.state.problems.incidents().members.get(&Subject::Schedule(*uid));
        if member.is_some_and(|it| it.status == MemberStatus::Dismissed && it.reasons.contains(reason)) {
            continue;
        }
        let Some(notice) = notice_of(cx, *uid, reason.event()) else { continue };
        let failures = cx.state.schedule(*uid).map_or(0, |schedule| schedule.consecutive_failures);
        // Other items can have succeeded since the one that has failed.
        let failures = failures.max(cx.has(Gate::FailuresNeedRepair).into());
        let in_a_row = if *reason == Reason::Failed { failures } else { 0 };
        // Failures in a silence have their notice already.
        let count =
            if cx.state.notices.get(*uid, notice.kind).is_some() { 1 } else { in_a_row.max(1).into() };
        let about = Since(About { texts: vec![text.clone()], ..About::default() });
        open(
            cx,
            Notice { firing: *firing, count, in_a_row: Since(in_a_row), about, ..notice },
            *reason,
            *since,
        );
    }
    for (uid, confirmed) in &command.closed {
        if cx.state.problems.of(*uid).is_some_and(|problem| problem.confirmed == *confirmed) {
            close(cx, *uid, None);
        }
    }
    for uid in &command.muted {
        cx.state.problems.reported.get_mut(uid).into_iter().for_each(|problem| problem.is_muted = true);
    }
    if let Some(problems) = &command.cluster {
        update_cluster(cx, problems);
    }
    if let Some(from) = command.outage_from.filter(|from| *from < cx.commit.at) {
        cx.emit(Event::Outage { from, to: cx.commit.at });
    }
    Reply::Changed(true)
}

/// Returns a notice with one event of a schedule.
pub(super) fn notice_of(cx: &ApplyContext<'_>, uid: ScheduleUid, kind: NoticeKind) -> Option<Notice> {
    let schedule = cx.state.schedule(uid)?;
    let is_silenced = cx.state.windows.of(MaintenanceKind::Silence, schedule, cx.commit.at).is_some();
    let notify = schedule.definition.policy.notify.clone();
    Some(Notice {
        notify,
        is_silenced: Since(is_silenced),
        ..Notice::new(uid, schedule.name.clone(), kind, cx.commit.index, cx.commit.at)
    })
}

/// Adds a notice unless the settings of its schedule exclude it. Which recipients want it is not known here.
pub(super) fn add(cx: &mut ApplyContext<'_>, notice: Notice) {
    let is_end =
        matches!(notice.kind, NoticeKind::Recovered | NoticeKind::Served(_) | NoticeKind::CaughtUp(_));
    let is_wanted = match notice.notify.as_deref() {
        // The end of a problem is always kept, because it also resolves incidents. Settings that list no events inherit
        // them, so they cannot be filtered here.
        Some(own) if cx.has(ReplayGate::Problems) => {
            !own.is_off() && (is_end || own.inherit.0 || !own.names_events() || own.selects(notice.kind))
        }
        own => own.is_none_or(|own| own.includes(notice.kind)),
    };
    if is_wanted {
        let quota = cx.quota(|sizes| sizes.notices);
        cx.state.notices.add(notice, quota);
    }
}

fn can_store(cx: &ApplyContext<'_>, notice: &Notice) -> bool {
    cx.state.notices.can_store(notice, cx.quota(|sizes| sizes.notices))
}

/// Reports that a schedule is unhealthy, unless its problem already has this event. Failures are counted in any case.
///
/// In a silence, and while its namespace is at its quota of notices, the problem does not open. The leader finds it
/// afterwards.
pub(super) fn open(cx: &mut ApplyContext<'_>, mut notice: Notice, reason: Reason, since: Timestamp) {
    let (uid, kind, index) = (notice.uid, notice.kind, cx.commit.index);
    let can_report = !notice.is_silenced.0 && can_store(cx, &notice);
    let known = cx.state.problems.of(uid).cloned();
    let is_new = known.as_ref().is_none_or(|problem| problem.is_muted || !problem.events.contains(&kind));
    let reported_in_a_row = known.as_ref().filter(|_| !is_new).map_or(0, |problem| problem.in_a_row);
    let has_more = can_report && notice.in_a_row.0 > reported_in_a_row;
    notice.about.0.news_from = if has_more { reported_in_a_row + 1 } else { u32::MAX };
    notice.about.0.reason = (is_new && can_report).then_some(reason);
    let new = ScheduleProblem { since, events: Vec::new(), in_a_row: 0, is_muted: false, confirmed: index };
    if let Some(mut problem) = known.or(can_report.then_some(new)) {
        if can_report {
            problem.events.retain(|other| *other != kind);
            problem.events.push(kind);
            (problem.in_a_row, problem.is_muted) = (problem.in_a_row.max(notice.in_a_row.0), false);
        }
        cx.state.problems.reported.insert(uid, ScheduleProblem { confirmed: index, ..problem });
    }
    if is_new && can_report || kind == NoticeKind::Failed {
        add(cx, notice);
    }
}

/// Reports the end of the problem of a schedule. `text` says why, if it was no success. If the notice cannot be stored,
/// the problem stays open.
pub(super) fn close(cx: &mut ApplyContext<'_>, uid: ScheduleUid, text: Option<&str>) {
    let Some(problem) = cx.state.problems.of(uid).cloned() else { return };
    let only_waited = problem.events == [NoticeKind::Waiting(Needs)];
    let kind = if only_waited { NoticeKind::Served(Needs) } else { NoticeKind::Recovered };
    let notice = notice_of(cx, uid, kind);
    if text.is_none() && notice.as_ref().is_some_and(|notice| !can_store(cx, notice)) {
        return;
    }
    cx.state.problems.reported.remove(&uid);
    let (Some(notice), Some(schedule)) = (notice, cx.state.schedule(uid)) else { return };
    let has_succeeded =
        text.is_none() && !only_waited && schedule.last_success_at().is_some_and(|at| at >= problem.since);
    let success =
        schedule.newest_outcomes().find(|past| has_succeeded && past.state == FiringResult::Succeeded);
    let about =
        About { texts: text.map(Box::from).into_iter().collect(), ended: problem.events, ..About::default() };
    // The start of the problem was sent, so its end is sent even during a silence.
    let (firing, in_a_row, is_silenced) =
        (success.map(|past| past.id(uid)), Since(problem.in_a_row), Since(false));
    add(cx, Notice { firing, in_a_row, is_silenced, about: Since(about), ..notice });
}

/// Opens a problem for each alert that format version 5 has sent, so that its end is reported too. Reads all schedules.
pub(in crate::machine) fn adopt_reported(cx: &mut ApplyContext<'_>) {
    for schedule in cx.state.schedules.clone().values() {
        let (uid, in_a_row) = (schedule.uid, schedule.consecutive_failures);
        let reported = [
            (in_a_row > 0).then_some(NoticeKind::Failed),
            cx.state.is_missing(uid).then_some(NoticeKind::Missing),
            cx.state.roster.set_reported(uid, false).then_some(NoticeKind::Waiting(Needs)),
        ];
        let events: Vec<NoticeKind> = reported.into_iter().flatten().collect();
        if !events.is_empty() {
            let problem = ScheduleProblem {
                since: cx.commit.at,
                events,
                in_a_row,
                is_muted: false,
                confirmed: cx.commit.index,
            };
            cx.state.problems.reported.insert(uid, problem);
        }
    }
}

fn update_cluster(cx: &mut ApplyContext<'_>, problems: &[ClusterProblem]) {
    let before = std::mem::replace(&mut cx.state.problems.of_cluster, problems.to_vec());
    let changes = [
        (NoticeKind::ClusterProblem(Needs), problems, &*before),
        (NoticeKind::ClusterRecovered(Needs), &*before, problems),
    ];
    for (kind, these, those) in changes {
        for problem in these.iter().filter(|problem| those.iter().all(|other| other.key != problem.key)) {
            add_for_cluster(cx, kind, problem);
            cx.state.problems.incidents.0.members.remove(&Subject::Cluster(problem.key.clone()));
        }
    }
}

/// Records that the cluster has had no working leader since `from`. Nobody could commit that at the time, so a long
/// outage gets the notices of its start and of its end at once.
pub(in crate::machine) fn outage_ended(cx: &mut ApplyContext<'_>, from: Timestamp) {
    let to = cx.commit.at;
    cx.emit(Event::Outage { from, to });
    if cx.has(ReplayGate::OutageAlerts) && to.since(from) >= REPORTED_OUTAGE {
        let length = Span::from_secs(to.since(from).as_millis() / 1_000);
        let text: Box<str> = format!("no jobs ran for {length}, because the cluster had no leader").into();
        let outage = ClusterProblem {
            key: ClusterProblem::OUTAGE.into(),
            since: from,
            summary: Since(text.clone()),
            text,
        };
        add_for_cluster(cx, NoticeKind::ClusterProblem(Needs), &outage);
        add_for_cluster(cx, NoticeKind::ClusterRecovered(Needs), &outage);
    }
}

pub(super) fn add_for_cluster(cx: &mut ApplyContext<'_>, kind: NoticeKind, problem: &ClusterProblem) {
    let notice = match cx.has(ReplayGate::ProblemsInNotices) {
        true => Notice::about_problem(kind, problem, cx.commit.index, cx.commit.at),
        false => Notice::about_cluster(kind, &problem.text, cx.commit.index, cx.commit.at),
    };
    // The notices of the cluster are stored even if the table is full.
    cx.state.notices.add(notice, TableQuota::UNLIMITED);
}

/// Returns the names of workers for a notice.
pub(super) fn workers(cx: &ApplyContext<'_>, worker: Option<&Arc<str>>) -> Since<5, Vec<Arc<str>>> {
    Since(worker.filter(|_| cx.has(ReplayGate::FailuresPerWorker)).cloned().into_iter().collect())
}
