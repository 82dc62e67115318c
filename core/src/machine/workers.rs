//! What the leader observes about workers, and which of them get a firing.
//!
//! There are two lists: the live workers, for schedules with `deliver: every_worker`, and the roster of permanent
//! workers, whose absence and return are reported. Users can also pause a worker, which takes it out of service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::notice;
use super::{ApplyContext, finish, lifecycle, release};
use crate::model::attempt::{AttemptEnd, AttemptResult};
use crate::model::definition::{Definition, NoticeKind, WorkerSelection};
use crate::model::event::Event;
use crate::model::firing::Firing;
use crate::model::idempotency::RequestMeta;
use crate::model::queue::Namespaces;
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::Schedule;
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::ScheduleUid;
use crate::query;
use crate::query::worker::Job;
use crate::state::notice::MAX_NAMED_WORKERS;
use crate::state::outliers::OutlierKey;
use crate::state::roster::{PausedWorker, PermanentWorker, WorkerKey, WorkerProfile};
use crate::state::{WorkerGroup, group_of};

/// Changes the list of live workers that schedules with `deliver: every_worker` use. The leader knows from all
/// nodes which workers ask for work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateWorkers {
    pub queue: Arc<str>,
    pub selection: Arc<WorkerSelection>,
    /// The names of workers that ask for work now.
    pub added: Vec<Arc<str>>,
    /// The names of workers that do so no longer.
    pub removed: Vec<Arc<str>>,
    /// Listed workers that serve other namespaces than before. A new one serves all.
    pub namespaces: Since<6, Vec<(Arc<str>, Namespaces)>>,
}

/// Changes of permanent workers, and of the schedules that wait for a worker.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct UpdateRoster {
    /// Permanent workers that are new or back, or have another profile.
    pub present: Vec<(WorkerKey, WorkerProfile)>,
    /// Permanent workers that have stopped asking for work.
    pub away: Vec<WorkerKey>,
    /// Workers that no longer count as permanent.
    pub forgotten: Vec<WorkerKey>,
    /// Schedules that have waited for a worker for too long.
    pub waiting: Vec<ScheduleUid>,
    /// Schedules that no longer wait.
    pub served: Vec<ScheduleUid>,
    /// Machines that fail jobs which succeed elsewhere.
    pub outliers: Since<10, Vec<OutlierKey>>,
    pub needs: Needs<5>,
}

/// Forgets a permanent or paused worker. It is known again if it asks for work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetWorker {
    pub worker: WorkerKey,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

/// Takes a worker out of service. Its running attempts continue, but it gets no new ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseWorker {
    pub worker: WorkerKey,
    /// See [`PausedWorker::profile`].
    pub profile: WorkerProfile,
    /// See [`PausedWorker::scope`]. A pause without one replaces a pause with one.
    pub scope: Since<10, Namespaces>,
    pub request: RequestMeta,
    pub needs: Needs<9>,
}

/// Ends the pause of a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeWorker {
    pub worker: WorkerKey,
    pub request: RequestMeta,
    pub needs: Needs<9>,
}

/// The workers that get a firing of one scheduled time.
pub(super) struct Recipients {
    pub(super) present: Vec<Arc<str>>,
    /// Permanent workers that are away.
    pub(super) away: Vec<Arc<str>>,
}

pub(super) fn update(cx: &mut ApplyContext<'_>, command: &UpdateWorkers) -> Reply {
    let group = (command.queue.clone(), command.selection.clone());
    let has_other_names = cx.state.update_live_workers(&group, &command.added, &command.removed);
    if cx.has(ReplayGate::DepartedWorkers) && has_other_names && !command.removed.is_empty() {
        end_firings_of(cx, &group, command.removed.iter().collect());
    }
    Reply::Changed(cx.state.update_live_namespaces(&group, &command.namespaces.0) || has_other_names)
}

/// Ends the firings that wait for ephemeral workers that have left. Such a worker is not expected back.
fn end_firings_of(cx: &mut ApplyContext<'_>, group: &WorkerGroup, mut left: BTreeSet<&Arc<str>>) {
    left.retain(|name| !cx.state.roster.workers().contains_key(&(group.0.clone(), Arc::clone(name))));
    let is_orphan = |firing: &&Arc<Firing>| {
        firing.lease().is_none()
            && !firing.is_notification()
            && firing.worker.as_deref().is_some_and(|worker| left.contains(worker))
            && group_of(&firing.definition).as_ref() == Some(group)
    };
    let of_queue = cx.state.by_queue.get(&group.0).into_iter().flatten();
    let of_group = of_queue
        .filter_map(|uid| cx.state.schedule(*uid))
        .filter(|schedule| schedule.unfinished > 0 && schedule.definition.target.is_for_every_worker());
    let orphans = of_group.flat_map(|schedule| cx.state.live_firings_of(schedule.uid)).filter(is_orphan);
    for firing in orphans.cloned().collect::<Vec<_>>() {
        finish::end_for_absence(cx, &firing);
        release::after(cx, &firing);
        lifecycle::remove_if_done(cx, firing.id.uid);
    }
}

/// Checks that a queue does not get too many selections of workers if the definition replaces that of `before`.
pub(super) fn check_selections(
    cx: &ApplyContext<'_>,
    before: Option<&Schedule>,
    definition: &Definition,
) -> Result<(), Rejection> {
    let before = before.map(|schedule| &*schedule.definition);
    let Some((queue, is_of_handlers)) = cx.state.queue_with_too_many_selections(before, definition) else {
        return Ok(());
    };
    let has_handler = definition.worker_selections().any(|(_, selection)| selection.handler.0.is_some());
    let (max, what) = match (is_of_handlers, has_handler && !cx.has(ReplayGate::HandlerLimit)) {
        (true, _) => (cx.capacities().handlers, "handlers: use another queue"),
        (false, true) => (cx.capacities().worker_selections, "handlers and worker_labels: use another queue"),
        (false, false) => (cx.capacities().worker_selections, "worker_labels: use one of them"),
    };
    let why = format!("the schedules of queue {queue} use {max} different {what}");
    Err(Rejection::Limit(why.into()))
}

/// Returns the workers that get a firing of a schedule with `deliver: every_worker`: the listed ones that serve it, or the
/// `only` one of a re-run.
pub(super) fn listed(cx: &ApplyContext<'_>, schedule: &Schedule, only: Option<&Arc<str>>) -> Recipients {
    if let Some(worker) = only {
        return Recipients { present: vec![worker.clone()], away: Vec::new() };
    }
    let listed = cx.state.workers_of(&schedule.definition).into_iter().flat_map(|names| names.iter());
    let serving = listed.filter(|name| serves(cx, schedule, name)).cloned();
    let (present, away) =
        serving.partition(|name| permanent(cx, schedule, name).is_none_or(|worker| !worker.is_away));
    Recipients { present, away }
}

/// Returns true if a firing is only for one worker, which is expected to take it however long it is away.
pub(super) fn is_awaited(cx: &ApplyContext<'_>, firing: &Firing) -> bool {
    let Some((name, schedule)) = firing.worker.as_deref().zip(cx.state.schedule(firing.id.uid)) else {
        return false;
    };
    cx.has(Gate::MachinesWait)
        && cx.state.workers_of(&schedule.definition).is_some_and(|names| names.binary_search(name).is_ok())
        && permanent(cx, schedule, name).is_some()
        && serves(cx, schedule, name)
}

fn permanent<'a>(
    cx: &'a ApplyContext<'_>,
    schedule: &Schedule,
    name: &Arc<str>,
) -> Option<&'a Arc<PermanentWorker>> {
    cx.state.roster.workers().get(&(schedule.definition.target.queue()?.clone(), name.clone()))
}

/// Returns true if a listed worker serves the namespace of a schedule, and is not paused.
fn serves(cx: &ApplyContext<'_>, schedule: &Schedule, name: &Arc<str>) -> bool {
    let is_admitted =
        match group_of(&schedule.definition).and_then(|group| cx.state.live_namespaces(&group, name)) {
            Some(served) => served.includes(schedule.name.namespace()),
            None => !Job::of_schedule(schedule).needs_admission(cx.state),
        };
    is_admitted
        && permanent(cx, schedule, name).is_none_or(|worker| worker.profile.serves(schedule))
        && !cx.state.is_paused_for(&schedule.definition, name)
}

/// Permanent workers, each with what it could run.
type Profiles = Vec<(WorkerKey, WorkerProfile)>;

pub(super) fn update_roster(cx: &mut ApplyContext<'_>, command: &UpdateRoster) -> Reply {
    let (now, quota) = (cx.commit.at, cx.quota(|sizes| sizes.permanent_workers));
    let mut returned = Profiles::new();
    for (key, profile) in &command.present {
        let known = cx.state.roster.workers().get(key).cloned();
        let since = known.as_ref().filter(|known| !known.is_away).map_or(now, |known| known.since);
        cx.state.roster.put(
            key.clone(),
            PermanentWorker { profile: profile.clone(), is_away: false, since },
            quota,
        );
        returned
            .extend(known.filter(|known| known.is_away).map(|known| (key.clone(), known.profile.clone())));
    }
    notify(cx, &returned, NoticeKind::Served(Needs));
    let mut left = Profiles::new();
    for key in &command.away {
        let Some(known) = cx.state.roster.workers().get(key).filter(|known| !known.is_away).cloned() else {
            continue;
        };
        cx.state.roster.put(
            key.clone(),
            PermanentWorker { profile: known.profile.clone(), is_away: true, since: now },
            quota,
        );
        left.push((key.clone(), known.profile.clone()));
    }
    notify(cx, &left, NoticeKind::WorkerAway(Needs));
    forget_workers(cx, &command.forgotten);
    for uid in &command.waiting {
        let Some(schedule) = cx.state.schedule(*uid) else { continue };
        let firing = query::longest_waiting(cx.state, schedule, now).map(|(_, firing)| firing.id);
        if cx.state.roster.set_reported(*uid, true) {
            notice::add(cx, *uid, NoticeKind::Waiting(Needs), firing, None, 1);
        }
    }
    for uid in &command.served {
        cx.state.roster.clear_missed(*uid);
        if cx.state.roster.set_reported(*uid, false) {
            notice::add(cx, *uid, NoticeKind::Served(Needs), None, None, 1);
        }
    }
    command.outliers.0.iter().for_each(|key| cx.state.roster.outliers.mark(key, now));
    Reply::Changed(true)
}

/// Tells the table of outliers that a worker has started an attempt, or how it has ended.
pub(super) fn track_attempt(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    worker: &str,
    end: Option<AttemptEnd>,
) {
    let (Some(queue), now) = (firing.definition.target.queue(), cx.commit.at) else { return };
    let is_marked = cx.state.roster.outliers.of(queue, worker, now).next().is_some();
    if !is_marked || firing.worker.is_some() {
        return;
    }
    let Some(schedule) = cx.state.schedule(firing.id.uid).cloned() else { return };
    let (outliers, namespace) = (&mut cx.state.roster.outliers, schedule.name.namespace());
    match end {
        None => outliers.started(queue, worker, namespace, now),
        Some(AttemptEnd::Reported(AttemptResult::Succeeded)) => {
            outliers.succeeded(queue, worker, namespace, now)
        }
        Some(AttemptEnd::Reported(AttemptResult::NotSent | AttemptResult::Stopped)) => {}
        Some(_) => outliers.failed(queue, worker, namespace),
    }
}

/// An absence that was reported ends with it.
fn forget_workers(cx: &mut ApplyContext<'_>, keys: &[WorkerKey]) {
    let mut away = Profiles::new();
    for key in keys {
        let known =
            cx.state.roster.workers().get(key).filter(|known| known.is_away && cx.has(ReplayGate::Problems));
        away.extend(known.map(|known| (key.clone(), known.profile.clone())));
        cx.state.roster.forget(key);
    }
    notify(cx, &away, NoticeKind::CaughtUp(Needs));
}

/// Adds a notice about workers to each schedule that needs one of them.
fn notify(cx: &mut ApplyContext<'_>, workers: &[(WorkerKey, WorkerProfile)], kind: NoticeKind) {
    let is_batched = cx.has(ReplayGate::WorkerChangesBatched);
    for batch in workers.chunk_by(|((one, _), _), ((next, _), _)| is_batched && one == next) {
        let ((queue, _), _) = &batch[0];
        let mut affected = BTreeMap::<ScheduleUid, Arc<[Arc<str>]>>::new();
        for group in cx.state.schedules_by_requirement(queue) {
            let serving = batch.iter().filter(|(_, profile)| profile.serves(group[0]));
            let names: Arc<[_]> =
                serving.take(MAX_NAMED_WORKERS).map(|((_, name), _)| Arc::clone(name)).collect();
            if !names.is_empty() {
                affected.extend(group.iter().map(|schedule| (schedule.uid, Arc::clone(&names))));
            }
        }
        for (uid, names) in affected {
            notice::workers_changed(cx, uid, kind, &names);
        }
    }
}

pub(super) fn forget(cx: &mut ApplyContext<'_>, command: &ForgetWorker) -> Result<Reply, Rejection> {
    let permanent = cx.state.roster.workers().get(&command.worker).map(|known| known.profile.clone());
    let paused = cx.state.roster.resume(&command.worker).map(|pause| pause.profile.clone());
    let profile = permanent.or(paused).ok_or(Rejection::NotFound)?;
    forget_workers(cx, std::slice::from_ref(&command.worker));
    record(cx, "forget_worker", (&command.worker, &profile), &command.request);
    Ok(Reply::Deleted(true))
}

pub(super) fn pause(cx: &mut ApplyContext<'_>, command: &PauseWorker) -> Result<Reply, Rejection> {
    let earlier = cx.state.roster.paused().get(&command.worker);
    if earlier.is_some_and(|earlier| earlier.scope.0.is_all() || !command.scope.0.is_all()) {
        return Ok(Reply::Changed(false));
    }
    let pause = PausedWorker {
        profile: command.profile.clone(),
        by: command.request.by.clone(),
        since: cx.commit.at,
        scope: command.scope.clone(),
    };
    let quota = cx.quota(|sizes| sizes.permanent_workers);
    if !cx.state.roster.pause(command.worker.clone(), pause, quota) {
        return Err(Rejection::Limit(
            "too many workers are paused; resume those that no longer exist".into(),
        ));
    }
    record(cx, "pause_worker", (&command.worker, &command.profile), &command.request);
    Ok(Reply::Changed(true))
}

pub(super) fn resume(cx: &mut ApplyContext<'_>, command: &ResumeWorker) -> Reply {
    let Some(pause) = cx.state.roster.resume(&command.worker) else { return Reply::Changed(false) };
    record(cx, "resume_worker", (&command.worker, &pause.profile), &command.request);
    Reply::Changed(true)
}

fn record(
    cx: &mut ApplyContext<'_>,
    action: &str,
    ((queue, name), profile): (&WorkerKey, &WorkerProfile),
    request: &RequestMeta,
) {
    let target = format!("{queue}/{name}").into();
    let namespaces =
        if cx.has(ReplayGate::WorkerProfiles) { profile.namespaces.clone() } else { Namespaces::default() };
    let namespaces = Since(namespaces);
    cx.emit(Event::ActionRecorded { action: action.into(), target, by: request.by.clone(), namespaces });
}
