//! Script commands for the health of schedules, and for the problems that the leader reports.

use std::ops::Bound;

use campanile_core::machine::command::{OpenProblem, Operation, UpdateProblems};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Since;
use campanile_core::query::health::{self, Condition, GRACE_PERIOD, HealthContext, State};
use campanile_core::state::problem::ClusterProblem;

use super::show::id;
use super::{Runner, Words, instant, shown};

pub fn evaluate(runner: &Runner, schedule: &Schedule) -> Option<Condition> {
    health::evaluate(
        HealthContext { state: &runner.machine, now: runner.now(), grace_period: GRACE_PERIOD },
        schedule,
    )
}

/// `health`: one line for each schedule.
pub fn all(runner: &Runner) -> Vec<String> {
    let line = |schedule: &Schedule| {
        let condition = evaluate(runner, schedule);
        let state = State::of(condition.as_ref()).as_str();
        let Some(Condition { reason, since, firing, cause }) = condition else {
            return format!("{} {state}", schedule.name);
        };
        let firing = firing.map(|firing| format!(" firing={}", id(firing))).unwrap_or_default();
        let cause = cause.map(|name| format!(" cause={name}")).unwrap_or_default();
        format!("{} {state} {} since {}{firing}{cause}", schedule.name, reason.as_str(), shown(since))
    };
    runner.machine.by_name(Bound::Unbounded).map(|schedule| line(schedule)).collect()
}

/// `problems [cluster=A,B] [outage=TIME]`: opens, mutes and closes problems by the present health, as a leader does.
pub fn update(runner: &Runner, words: &Words) -> Operation {
    let (machine, now, mut update) = (&runner.machine, runner.now(), UpdateProblems::default());
    for schedule in machine.by_name(Bound::Unbounded) {
        let uid = schedule.uid;
        let condition = evaluate(runner, schedule);
        if let Some(ended) = machine
            .problems()
            .of(uid)
            .filter(|it| health::is_resolved(machine, it, schedule, condition.as_ref()))
        {
            update.closed.push((uid, ended.confirmed));
            continue;
        }
        match condition {
            None => {}
            Some(_) if machine.windows().of(MaintenanceKind::Silence, schedule, now).is_some() => {
                update.muted.push(uid)
            }
            Some(Condition { reason, .. }) if reason.is_intended() => {}
            Some(Condition { reason, since, firing, .. }) => {
                let is_reported = machine
                    .problems()
                    .of(uid)
                    .is_some_and(|it| !it.is_muted && it.events.contains(&reason.event()));
                update.opened.extend((!is_reported).then(|| OpenProblem {
                    uid,
                    reason,
                    since,
                    firing,
                    text: "".into(),
                }));
            }
        }
    }
    let problem = |key: &str| ClusterProblem {
        key: key.into(),
        since: now,
        text: key.into(),
        summary: Since(key.into()),
    };
    update.cluster = words.value("cluster").map(|keys| keys.split_terminator(',').map(problem).collect());
    update.outage_from = words.value("outage").map(instant);
    Operation::UpdateProblems(update)
}
