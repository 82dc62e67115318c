//! Script commands for tasks, and the rules that keep their work.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::machine::command::{Precondition, PutSchedule, RenameSchedule, RenameTask};
use campanile_core::model::attempt::{AttemptEnd, Holder};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{DropReason, Event};
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{BulkWrite, WriteTarget};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::ScheduleUid;

use super::audit::Entry;
use super::verbs::request;
use super::{Runner, Words};

/// Plans the operation of a line. Returns nothing if the verb is not one of this file.
pub fn plan(runner: &mut Runner, words: &Words) -> Option<Operation> {
    match words.verb() {
        // `rename FROM TO`: the commands with which a cluster below format 10 has renamed.
        "rename" => {
            let (from, to, request) = (words.name(1), words.name(2), request(words));
            let Some(schedule) = runner.machine.named(&from).filter(|it| !it.is_task()) else {
                return Some(Operation::RenameTask(RenameTask { from, to, request, needs: Needs }));
            };
            let target = WriteTarget { name: from, condition: Precondition::None, request };
            let put = runner.planner.put(&runner.machine, runner.now(), target, schedule.definition.clone());
            // A schedule can have a spec that cannot be evaluated.
            let Ok(Operation::PutSchedule(put)) = put else {
                return Some(Operation::Tick(Default::default()));
            };
            let PutSchedule { name: from, seen, before, next_at, rules_at, request, .. } = put;
            let rename = RenameSchedule { from, to, seen, before, next_at, rules_at, request, needs: Needs };
            Some(Operation::RenameSchedule(rename))
        }
        // `update-callers`: what the leader does after a task has changed.
        "update-callers" => {
            let outdated = runner.machine.outdated_callers();
            let puts =
                outdated.map(|(caller, definition)| (caller.name.clone(), Arc::new(definition))).collect();
            let (at, set) = (
                runner.now(),
                BulkWrite {
                    pruned_resources: Vec::new(),
                    puts,
                    prunes: Vec::new(),
                    renamed_from: BTreeMap::new(),
                    request: request(words),
                },
            );
            // A caller can have a spec that cannot be evaluated.
            let planned = runner.planner.apply(&runner.machine, at, set);
            Some(planned.unwrap_or_else(|_| Operation::Tick(Default::default())))
        }
        _ => None,
    }
}

/// The schedules that `on_success` and `on_failure` of each firing named when it was created.
#[derive(Default, Clone)]
pub struct FollowUpTargets(BTreeMap<FiringId, Vec<(ScheduleName, ScheduleUid)>>);

impl FollowUpTargets {
    /// A follow-up reaches such a schedule for as long as it exists, whatever its name has become.
    pub fn check(&mut self, entry: &Entry<'_>) {
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, .. } => {
                    let live = entry.after.firing(*firing);
                    let names =
                        live.iter().flat_map(|it| it.definition.actions()).filter_map(|it| it.schedule());
                    let named = names.filter_map(|name| Some((name.clone(), entry.before.named(name)?.uid)));
                    self.0.insert(*firing, named.collect());
                }
                // A late report creates the follow-ups of the present definition.
                Event::ReportedLate { firing, .. } => _ = self.0.remove(firing),
                Event::FollowUpDropped { cause, to: Some(to), reason: DropReason::NoSchedule } => {
                    let exists = |uid| entry.after.schedule(uid).is_some();
                    let mut targets = self.0.get(cause).into_iter().flatten();
                    let is_lost = exists(cause.uid) && targets.any(|(name, uid)| name == to && exists(*uid));
                    assert!(!is_lost, "a rename has lost a follow-up");
                }
                _ => {}
            }
        }
    }
}

/// Checks one log entry of format version 6 or later.
pub fn check(entry: &Entry<'_>) {
    a_prune_loses_no_work_of_a_task(entry);
    a_rename_keeps_everything(entry);
    a_renamed_schedule_keeps_its_work_and_its_holds(entry);
    references_follow_the_renames_of_a_set(entry);
    an_open_problem_keeps_its_incident(entry);
    no_worker_gets_a_second_suspect(entry);
    an_application_gets_only_its_own_work(entry);
    if entry.has_format_11() {
        a_restricted_job_runs_only_where_it_is_admitted(entry);
    }
}

/// "A job that a restricted token has written runs only where its namespace is admitted by name." Format version 11 promised that
/// only for commands.
fn a_restricted_job_runs_only_where_it_is_admitted(entry: &Entry<'_>) {
    let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) = (&entry.command.body, entry.reply)
    else {
        return;
    };
    for (take, leased) in batch.takes.iter().zip(&result.taken) {
        for row in entry.rows {
            let Event::AttemptStarted { firing, lease } = &row.event else { continue };
            let (Some(live), Some(schedule)) =
                (entry.after.firing(*firing), entry.after.schedule(firing.uid))
            else {
                continue;
            };
            // The author of the revision that runs counts, whatever the firing says.
            let used =
                if live.revision == schedule.revision { &schedule.definition } else { &live.definition };
            let is_restricted = used.has_limited_author.0
                && (entry.before.format_level().0 >= 12 || used.target.command().is_some());
            if is_restricted && leased.iter().flatten().any(|it| it.lease == *lease) {
                let (team, queue) = (schedule.name.namespace(), entry.after.queue_settings(&take.queue));
                let mut named = take.namespaces.0.0.iter().chain(&queue.namespaces.0.0);
                let is_admitted =
                    named.any(|it| **it == *team) || take.queue.starts_with(&format!("{team}."));
                assert!(
                    is_admitted,
                    "a restricted job has gone to a worker that does not name its namespace"
                );
            }
        }
    }
}

/// Outside its namespace, an application gets only schedules that name it as their owner, or call a task that it has.
fn an_application_gets_only_its_own_work(entry: &Entry<'_>) {
    let Operation::LeaseOps(batch) = &entry.command.body else { return };
    let ([take], []) = (&batch.takes[..], &batch.begins[..]) else { return };
    let [home] = &take.owners.0.0[..] else { return };
    for row in entry.rows {
        let Event::AttemptStarted { firing, lease, .. } = &row.event else { continue };
        let Some(schedule) = entry.before.schedule(firing.uid) else { continue };
        if schedule.name.namespace() == &**home || lease.holder != Holder::Worker(take.worker.clone()) {
            continue;
        }
        let task = schedule.definition.handler().map(|handler| ScheduleName::new(home, handler).unwrap());
        let is_own = match schedule.definition.about.labels.get("campanile.owner") {
            Some(owner) => owner == home,
            None => task.is_some_and(|task| entry.before.named_now_or_before(&task).is_some()),
        };
        assert!(is_own && !schedule.is_task(), "an application has got the work of another environment");
    }
}

fn a_prune_loses_no_work_of_a_task(entry: &Entry<'_>) {
    if !matches!(entry.command.body, Operation::BulkApply(_) | Operation::ApplyStaged(_)) {
        return;
    }
    for row in entry.rows {
        let Event::Deleted { uid, by } = &row.event else { continue };
        let has_fired_timer = entry.before.live_firings_of(*uid).any(|firing| firing.timer.0.is_some());
        let is_spared = entry.has_format_11() && &**by != "campanile";
        assert!(!(has_fired_timer && is_spared), "a prune has deleted a timer that has fired");
        if entry.before.schedule(*uid).is_some_and(|it| it.is_task()) && &**by != "campanile" {
            let has_work = entry.before.timers_of(*uid).is_some()
                || entry.after.live_firings_of(*uid).next().is_some()
                || entry.before.dead_letters().of(*uid).next().is_some() && entry.rows.len() <= 2;
            assert!(!has_work, "a prune has deleted a task with work");
        }
    }
}

fn a_rename_keeps_everything(entry: &Entry<'_>) {
    let (Operation::RenameTask(rename), Reply::Schedule(written)) = (&entry.command.body, entry.reply) else {
        return;
    };
    let Some(task) = entry.after.schedule(written.uid).filter(|_| !entry.rows.is_empty()) else { return };
    assert!(task.name == rename.to && task.is_task(), "a renamed task is none");
    assert_eq!(
        entry.after.named_now_or_before(&rename.from).map(|it| it.uid),
        Some(task.uid),
        "a former name is lost"
    );
    assert!(
        entry.before.timers_of(task.uid) == entry.after.timers_of(task.uid),
        "a rename has changed timers"
    );
    assert_eq!(entry.before.live_count(), entry.after.live_count(), "a rename has ended a firing");
    assert_eq!(
        entry.before.dead_letters().len(),
        entry.after.dead_letters().len(),
        "a rename has lost a dead letter"
    );
}

fn a_renamed_schedule_keeps_its_work_and_its_holds(entry: &Entry<'_>) {
    let (Operation::RenameSchedule(rename), Reply::Schedule(written)) = (&entry.command.body, entry.reply)
    else {
        return;
    };
    let (uid, now) = (written.uid, entry.after.clock());
    let both = entry.before.schedule(uid).zip(entry.after.schedule(uid));
    let Some((old, new)) = both.filter(|_| !entry.rows.is_empty()) else { return };
    assert!(old.name == rename.from && new.name == rename.to && old.definition == new.definition);
    assert!(entry.before.timers_of(uid) == entry.after.timers_of(uid), "a rename has changed timers");
    assert!(!old.is_paused() || old.state == new.state, "a rename has changed a pause");
    for kind in [MaintenanceKind::Freeze, MaintenanceKind::Silence] {
        let is_kept = entry.before.windows().of(kind, old, now).is_none()
            || entry.after.windows().of(kind, new, now).is_some();
        assert!(is_kept, "a rename has ended a freeze or a silence");
    }
    // A time that was due can replace a firing, as it does in a tick.
    let has_fired = entry.rows.iter().any(|row| matches!(row.event, Event::Fired { .. }));
    let is_live = |firing: &Arc<Firing>| entry.after.firing(firing.id).is_some();
    assert!(has_fired || entry.before.live_firings_of(uid).all(is_live), "a rename has ended a firing");
}

/// "`after`, `on_success` and `on_failure` of other schedules get the new name. Nothing else of those schedules changes."
fn references_follow_the_renames_of_a_set(entry: &Entry<'_>) {
    let (Operation::BulkApply(set), Reply::Applied(_)) = (&entry.command.body, entry.reply) else { return };
    for (from, to) in set.renames.0.iter().filter(|_| !entry.rows.is_empty()) {
        let uid = entry.before.named(from).unwrap().uid;
        assert!(
            entry.after.schedule(uid).is_none_or(|it| it.name == *to),
            "a set has not renamed a schedule"
        );
        for new in entry.after.by_name(Bound::Unbounded) {
            let triggered = new.definition.actions().filter_map(|action| action.schedule());
            let has_old_name = triggered.chain(new.definition.upstream()).any(|name| name == from);
            assert!(!has_old_name, "{} still refers to {from}", new.name);
            let Some(old) = entry.before.schedule(new.uid) else { continue };
            if set.puts.iter().all(|put| put.name != new.name) {
                assert_eq!(
                    (&old.state, old.next_at, &old.updated_by),
                    (&new.state, new.next_at, &new.updated_by)
                );
            }
            for (before, after) in entry.before.joins().of(new.uid).zip(entry.after.joins().of(new.uid)) {
                let is_lost = before.succeeded.contains(from) && !after.succeeded.contains(to);
                assert!(before.period != after.period || !is_lost, "a rename has lost a success");
            }
        }
    }
}

/// A pager knows an incident by its name, so that stays the same until the end of the problem has been sent.
fn an_open_problem_keeps_its_incident(entry: &Entry<'_>) {
    let name = |machine: &Machine, uid| {
        let present = machine.schedule(uid).map(|it| it.name.clone());
        machine.problems().incident_name(uid).cloned().or(present)
    };
    for uid in entry.before.problems().schedules() {
        let is_open =
            entry.after.problems().of(uid).is_some() || entry.after.notices().iter().any(|it| it.uid == uid);
        let (before, after) = (name(entry.before, uid), name(entry.after, uid));
        assert!(!is_open || after.is_none() || after == before, "an open incident has changed its name");
    }
}

fn no_worker_gets_a_second_suspect(entry: &Entry<'_>) {
    let is_suspect = |it: &&Arc<Firing>| {
        // "What a worker refuses before anything has started is no attempt."
        let attempt = it.attempt.0 - it.placement.0.as_ref().map_or(0, |placement| placement.refusals);
        attempt > 2 && it.last_end == Some(AttemptEnd::LeaseEnded) && it.definition.handler().is_some()
    };
    // After a restore, a worker of the lost cluster can claim any attempt.
    let leases = entry.after.live_firings().filter(is_suspect).filter_map(|it| it.lease());
    let new = leases.filter(|lease| lease.fencing_token.index() == entry.after.applied());
    let mut workers = BTreeSet::new();
    for lease in new {
        if let Holder::Worker(name) = &lease.holder {
            assert!(name.contains("restore") || workers.insert(name), "a worker has got two suspects");
        }
    }
}
