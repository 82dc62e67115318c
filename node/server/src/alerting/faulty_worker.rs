//! Finds out whether the failures of an incident are confined to one machine. Alerts then advise to pause its worker, and
//! the leader can mark it as an outlier.

use std::collections::BTreeSet;

use campanile_api::firing::{Firing, LeaseHolder};
use campanile_core::machine::Machine;
use campanile_core::model::definition::NoticeKind;
use campanile_core::model::firing::FiringResult;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::schedule::{RecentFiring, Schedule};
use campanile_core::state::incident::Subject;
use campanile_core::state::outliers::host;

use crate::history::HistoryStore;

/// Maximum number of schedules of an incident that are read, and of the failures and the successes of each.
pub(crate) const MAX_SCHEDULES_READ: usize = 20;
const MAX_RUNS_READ: usize = 5;

/// Returns the worker to which the failures of a schedule and of its incident are [confined](confined_to). Reads the ledger.
pub(super) fn find(records: &HistoryStore, machine: &Machine, schedule: &Schedule) -> Option<String> {
    if !can_move(schedule) || failures(machine, schedule) == 0 {
        return None;
    }
    let all = std::iter::once(schedule).chain(others_of_incident(machine, schedule)).take(MAX_SCHEDULES_READ);
    let mut names = confined_to(records, machine, &Vec::from_iter(all))?;
    names.pop_first().filter(|_| names.is_empty())
}

/// Returns true if the last run of a schedule has failed, and could have gone to another worker.
pub(crate) fn is_failing(schedule: &Schedule) -> bool {
    schedule.consecutive_failures > 0 && can_move(schedule)
}

/// Returns true if another worker could take a run of the schedule.
pub(super) fn can_move(schedule: &Schedule) -> bool {
    let target = &schedule.definition.target;
    target.queue().is_some() && !target.is_for_every_worker()
}

/// Returns the number of failures in a row. The last one counts until its alert is resolved.
fn failures(machine: &Machine, schedule: &Schedule) -> usize {
    let is_open =
        machine.problems().of(schedule.uid).is_some_and(|it| it.events.contains(&NoticeKind::Failed));
    schedule.consecutive_failures.max(is_open.into()) as usize
}

/// Returns true if a pause keeps the jobs of a schedule away from a worker.
pub(super) fn is_paused(machine: &Machine, schedule: &Schedule, worker: &str) -> bool {
    let namespaces = Namespaces(vec![schedule.name.namespace().into()]);
    let queue = schedule.definition.target.queue();
    queue.is_some_and(|queue| machine.roster().pause_for(queue, &worker.into(), &namespaces).is_some())
}

/// Returns the workers of the one machine on which all the latest failures of some schedules have happened, if one of these
/// jobs has lately succeeded on another machine. Without that, nothing says that the machine is to blame. Reads the ledger.
pub(crate) fn confined_to(
    records: &HistoryStore,
    machine: &Machine,
    all: &[&Schedule],
) -> Option<BTreeSet<String>> {
    let read = |schedule: &Schedule, past: &RecentFiring| {
        records.firing(machine, past.id(schedule.uid)).ok().flatten()
    };
    let mut names = BTreeSet::<String>::new();
    for schedule in all {
        let failed = schedule.newest_outcomes().filter(|past| past.state.is_failure());
        let in_a_row = failed.take(MAX_RUNS_READ.min(failures(machine, schedule)));
        for firing in in_a_row.filter_map(|past| read(schedule, past)) {
            for name in workers(&firing) {
                if names.first().is_some_and(|first| host(first) != host(name)) {
                    return None;
                }
                names.insert(name.to_owned());
            }
        }
    }
    let only = host(names.first()?);
    let has_succeeded_elsewhere = |schedule: &&Schedule| {
        let successes = schedule.newest_outcomes().filter(|past| past.state == FiringResult::Succeeded);
        let mut firings = successes.take(MAX_RUNS_READ).filter_map(|past| read(schedule, past));
        firings.any(|firing| workers(&firing).last().is_some_and(|other| host(other) != only))
    };
    all.iter().any(has_succeeded_elsewhere).then_some(names)
}

fn others_of_incident<'a>(machine: &'a Machine, schedule: &Schedule) -> impl Iterator<Item = &'a Schedule> {
    let members = &machine.problems().incidents().members;
    let own = members.get(&Subject::Schedule(schedule.uid)).filter(|member| member.status.is_open());
    let others = members.iter().filter(move |(_, other)| {
        other.status.is_open() && own.is_some_and(|own| own.incident == other.incident)
    });
    others.filter_map(|(subject, _)| match subject {
        Subject::Schedule(uid) if *uid != schedule.uid => machine.schedule(*uid).map(|other| &**other),
        _ => None,
    })
}

/// Returns the workers of the attempts of a firing, the last one last.
pub(crate) fn workers(firing: &Firing) -> impl Iterator<Item = &str> {
    firing.attempts.iter().filter_map(|attempt| match &attempt.holder {
        LeaseHolder::Worker(name) => Some(name.as_str()),
        LeaseHolder::Node(_) => None,
    })
}
