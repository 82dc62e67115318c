//! Finds out whether the failures of an incident are confined to one worker, so that pausing it may repair the jobs.

use campanile_api::firing::{Firing, LeaseHolder};
use campanile_core::firing::FiringResult;
use campanile_core::incident::Subject;
use campanile_core::machine::Machine;
use campanile_core::schedule::{RecentFiring, Schedule};

use crate::history::HistoryStore;

/// Maximum number of schedules of an incident that are read, and of the failures and the successes of each.
pub(super) const MAX_SCHEDULES_READ: usize = 20;
const MAX_RUNS_READ: usize = 5;

/// Returns the worker on which all the latest failures of a schedule and of its incident have happened, if one of these jobs
/// has lately succeeded on another machine. Without that, nothing says that the worker is to blame. Reads the ledger.
pub(super) fn find(records: &HistoryStore, machine: &Machine, schedule: &Schedule) -> Option<String> {
    let target = &schedule.definition.target;
    if target.queue().is_none() || target.is_for_every_worker() || schedule.consecutive_failures == 0 {
        return None;
    }
    let all: Vec<&Schedule> = std::iter::once(schedule)
        .chain(others_of_incident(machine, schedule))
        .take(MAX_SCHEDULES_READ)
        .collect();
    let read = |schedule: &Schedule, past: &RecentFiring| {
        records.firing(machine, past.id(schedule.uid)).ok().flatten()
    };
    let mut only: Option<String> = None;
    for schedule in &all {
        let failed = schedule.newest_outcomes().filter(|past| past.state.is_failure());
        let in_a_row = failed.take(MAX_RUNS_READ.min(schedule.consecutive_failures as usize));
        for firing in in_a_row.filter_map(|past| read(schedule, past)) {
            for name in workers(&firing) {
                let first = only.get_or_insert_with(|| name.to_owned());
                if first != name {
                    return None;
                }
            }
        }
    }
    let name = only?;
    let has_succeeded_elsewhere = |schedule: &&Schedule| {
        let successes = schedule.newest_outcomes().filter(|past| past.state == FiringResult::Succeeded);
        let mut firings = successes.take(MAX_RUNS_READ).filter_map(|past| read(schedule, past));
        firings.any(|firing| workers(&firing).last().is_some_and(|other| host(other) != host(&name)))
    };
    all.iter().any(has_succeeded_elsewhere).then_some(name)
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
pub(super) fn workers(firing: &Firing) -> impl Iterator<Item = &str> {
    firing.attempts.iter().filter_map(|attempt| match &attempt.holder {
        LeaseHolder::Worker(name) => Some(name.as_str()),
        LeaseHolder::Node(_) => None,
    })
}

/// Returns the machine in a name such as `HOST/PID`. A process that has been restarted is no alternative to itself.
fn host(name: &str) -> &str {
    name.split_once('/').map_or(name, |(host, _)| host)
}
