//! `drain`: shows that no work is stuck. Ends every hold, and lets every attempt succeed. `work-until` ends no hold.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::definition::WorkerSelection;
use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringKind};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::schedule::ScheduleState::{Finished, Paused};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;

use super::verbs::firing_words;
use super::{Runner, shown};

/// Rounds in which all work must end. They cover over an hour, which is the longest wait before a retry.
const ROUNDS: u64 = 400;

/// Asserts that every firing, timer, follow-up and backfill that exists now comes to an end.
pub fn drain(runner: &mut Runner) -> Vec<String> {
    let had_output = std::mem::replace(&mut runner.has_output, false);
    let mut left = work(&runner.machine);
    for round in 0..ROUNDS {
        end_holds(&runner.machine).iter().for_each(|line| drop(runner.execute(line)));
        work_until_idle(runner);
        let before = left.len();
        left = &left & &work(&runner.machine);
        if left.is_empty() {
            runner.has_output = had_output;
            return vec!["drained".into()];
        }
        let pause = if left.len() < before { 1 } else { round.min(30) + 1 };
        runner.clock = runner.now() + Span::from_secs(pause);
    }
    panic!("work is stuck: {left:?}");
}

/// `work-until TIME`: runs the cluster without a request of a user, and lets every attempt succeed.
pub fn work_until(runner: &mut Runner, end: Timestamp) -> Vec<String> {
    let had_output = std::mem::replace(&mut runner.has_output, false);
    let step = Span::from_millis(end.since(runner.now()).as_millis() / 3);
    for _ in 0..3 {
        runner.clock = runner.now() + step;
        for _ in 0..2 {
            runner.execute("tick");
            runner.execute("steps");
            let attempts = runner.machine.clone();
            let has_worker = |firing: &&Arc<Firing>| firing.definition.target.ping().is_none();
            attempts.live_firings().filter(has_worker).for_each(|firing| succeed(runner, firing));
        }
    }
    (runner.clock, runner.has_output) = (runner.now().max(end), had_output);
    vec![]
}

fn work(machine: &Machine) -> BTreeSet<String> {
    let firings = machine.live_firings().map(|firing| format!("firing {:?}", firing.id));
    let follow_ups = machine.follow_ups().map(|follow_up| format!("follow-up {:?}", follow_up.id));
    let running = machine.backfills().filter(|backfill| backfill.is_running());
    let timers = machine.by_name(Bound::Unbounded).flat_map(|schedule| {
        let timers =
            machine.timers_of(schedule.uid).into_iter().flat_map(|set| set.by_time(Timestamp::EPOCH, ""));
        timers.map(|timer| format!("timer {} of {} at {}", timer.key, schedule.name, shown(timer.at)))
    });
    firings.chain(follow_ups).chain(running.map(|it| format!("backfill {}", it.id))).chain(timers).collect()
}

fn end_holds(machine: &Machine) -> Vec<String> {
    let freezes = machine.windows().iter().filter(|window| window.kind == MaintenanceKind::Freeze);
    let mut lines: Vec<String> = freezes.map(|freeze| format!("delete-freeze {}", freeze.name)).collect();
    lines.extend(machine.queues().map(|(name, _)| format!("delete-queue {name}")));
    lines.extend(
        machine.roster().paused().keys().map(|(queue, name)| format!("resume-worker {queue} {name}")),
    );
    // An excluded date lasts longer than all rounds.
    let has_today = machine.calendars_after(None).filter(|(_, it)| {
        it.calendar
            .dates
            .first()
            .is_some_and(|date| i64::from(*date) * 86_400_000 <= machine.clock().as_millis())
    });
    lines.extend(has_today.map(|(name, _)| format!("calendar {name}")));
    lines.extend(machine.quotas().keys().map(|name| format!("limit {name}")));
    let unknown = machine.every_worker_groups().filter(|group| machine.live_workers(group).is_none());
    lines.extend(
        unknown.map(|(queue, workers)| format!("workers {queue}{}", selection(workers, "needs", "handler"))),
    );
    // "A timer or a one-off run that the release skips becomes a dead letter, or stays pending and held if those are full."
    let lacks_room =
        |it: &Arc<Schedule>| matches!(&it.state, Paused { note, .. } if note.contains("restore"));
    if machine.by_name(Bound::Unbounded).any(lacks_room) {
        lines.extend(
            machine.dead_letters().iter().map(|it| format!("discard {}", firing_words(machine, it.firing))),
        );
    }
    let stopped = machine.by_name(Bound::Unbounded).filter(|it| !it.is_active() && it.state != Finished);
    lines.extend(stopped.map(|schedule| format!("resume {}", schedule.name)));
    lines
}

/// A leader that always finds something due would write its log without end. Rounds in which a backfill fires do not count:
/// it can need one for each of its times, and the verifier checks that it advances.
fn work_until_idle(runner: &mut Runner) {
    let mut rounds = 0;
    while rounds < 1_000 {
        let (applied, first_row) = (runner.machine.applied(), runner.rows.len());
        runner.execute("refresh");
        runner.execute("tick");
        runner.execute("steps");
        let is_idle = runner.machine.applied() == applied;
        let rows = runner.rows.len();
        runner.machine.clone().live_firings().for_each(|firing| succeed(runner, firing));
        if is_idle && runner.rows.len() == rows {
            return;
        }
        let is_of_backfill =
            |event: &Event| matches!(event, Event::Fired { kind: FiringKind::Backfill(_), .. });
        rounds += u32::from(!runner.rows[first_row..].iter().any(|(_, row)| is_of_backfill(&row.event)));
    }
    panic!("ticks do not end; the next is due at {:?}", query::next_due(&runner.machine));
}

/// Starts the next attempt of a firing as its node, worker or job would, and reports a success.
fn succeed(runner: &mut Runner, firing: &Firing) {
    let (which, target) = (firing_words(&runner.machine, firing.id), &firing.definition.target);
    if firing.ready_at().is_some_and(|at| at <= runner.now()) {
        if let Some(queue) = target.queue_target() {
            let worker = firing.worker.as_deref().map_or("w", |name| name);
            let can = queue
                .workers
                .as_ref()
                .map(|workers| selection(workers, "has", "handlers"))
                .unwrap_or_default();
            let schedule =
                runner.machine.schedule(firing.id.uid).filter(|_| firing.definition.has_limited_author.0);
            let team = schedule.map(|it| format!(" namespace={}", it.name.namespace())).unwrap_or_default();
            runner.execute(&format!("take {} worker={worker} max=100{can}{team}", queue.queue));
        } else if target.host().is_some() {
            runner.execute(&format!("begin {which} attempt={}", firing.attempt.0 + 1));
        } else if let Some(schedule) = runner.machine.schedule(firing.id.uid) {
            runner.execute(&format!("ping {} ok", schedule.name));
            // No ping goes to a time before one that has had a ping.
            if runner.machine.firing(firing.id).is_some() {
                runner.execute(&format!("cancel {which}"));
            }
        }
    }
    if let Some(lease) = runner.machine.firing(firing.id).and_then(|firing| firing.lease()) {
        runner.execute(&format!("settle {which} attempt={} ok", lease.attempt));
    }
}

/// Returns the words for the label and the handler of a selection, with these keys.
fn selection(workers: &WorkerSelection, label_key: &str, handler_key: &str) -> String {
    let labels = workers.labels.keys().map(|label| format!(" {label_key}={label}"));
    labels.chain(workers.handler.0.iter().map(|handler| format!(" {handler_key}={handler}"))).collect()
}
