//! Finds out whether the failures of a schedule are confined to one worker, so that pausing it may repair the job.

use campanile_api::firing::{Firing, LeaseHolder};
use campanile_core::firing::{FiringId, FiringResult};
use campanile_core::machine::Machine;
use campanile_core::schedule::Schedule;

use crate::history::HistoryStore;

/// Maximum number of failed runs of a schedule that are read.
const MAX_FAILURES_READ: usize = 5;

/// Returns the worker on which all the latest failures have happened, if the job has an alternative: its last success was on
/// another worker, or another permanent one can run it. Reads the ledger.
pub(super) fn find(records: &HistoryStore, machine: &Machine, schedule: &Schedule) -> Option<String> {
    let target = &schedule.definition.target;
    let queue = target.queue().filter(|_| !target.is_for_every_worker())?;
    let read = |id: FiringId| records.firing(machine, id).ok().flatten();
    let in_a_row = schedule.newest_outcomes().take_while(|past| past.state != FiringResult::Succeeded);
    let failed = in_a_row.filter(|past| past.state.is_failure());
    let failed = failed.take(MAX_FAILURES_READ.min(schedule.consecutive_failures as usize));
    let failed: Vec<Firing> = failed.filter_map(|past| read(past.id(schedule.uid))).collect();
    let mut names = failed.iter().flat_map(workers);
    let name = names.next()?;
    if names.any(|other| other != name) {
        return None;
    }
    let roster = machine.roster();
    let has_peer = roster.workers_in(queue).any(|(other, it)| {
        **other != *name
            && !it.is_away
            && it.profile.serves(schedule)
            && roster.pause_of(queue, other).is_none()
    });
    let has_succeeded_elsewhere = || {
        let success = schedule.newest_outcomes().find(|past| past.state == FiringResult::Succeeded);
        let success = success.and_then(|past| read(past.id(schedule.uid)));
        success.is_some_and(|firing| workers(&firing).last().is_some_and(|other| host(other) != host(name)))
    };
    (has_peer || has_succeeded_elsewhere()).then(|| name.to_owned())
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
