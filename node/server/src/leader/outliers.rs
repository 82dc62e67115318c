//! Finds the [outliers](campanile_core::state::outliers) among the machines of each queue and namespace.
//!
//! It starts from the verdict of the alerts. An alert can name a worker after a single failure, because a person then
//! decides. Here, it must also be clear that the jobs have not just begun to fail everywhere: one of them has succeeded
//! elsewhere since, or many have failed on this machine and none on another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, UpdateRoster};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::model::schedule::{RecentFiring, Schedule};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::outliers::{OutlierKey, host};
use campanile_raft::runtime::run_blocking;
use tokio::time::sleep;

use super::LeaderTask;
use crate::alerting::faulty_worker::{self, MAX_SCHEDULES_READ};
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::history::HistoryStore;

const INTERVAL: Duration = Duration::from_secs(5);
/// A machine must have failed this many runs, and this many times as many as one on which a job has succeeded since.
const MIN_FAILURES: usize = 3;
/// This many jobs do not fail on the same machine by chance.
const MIN_JOBS: usize = 5;
/// The failures of other machines count from this long before the first one of a blamed machine.
const SAME_PERIOD: Span = Span::from_secs(60);
/// Maximum number of runs that are read of each failing schedule, and of schedules whose last success is read.
const MAX_RUNS_READ: usize = 10;
/// Maximum number of machines in one log entry.
const MAX_PER_ENTRY: usize = 50;
/// An older failure does not count.
const MAX_AGE: Span = Span::from_secs(86_400);
/// A new leader counts the failures of this time before its term. The machine of older ones may have recovered since.
const BEFORE_TERM: Span = Span::from_secs(600);

/// A queue and a namespace.
type Group<'a> = (&'a Arc<str>, &'a str);

/// Marks outliers while this node leads.
#[derive(Debug)]
pub(crate) struct OutlierTask<O> {
    leader_handle: O,
    clock: Clock,
    detector: OutlierDetector,
}

impl<O: LeaderHandle> OutlierTask<O> {
    pub(crate) fn new(leader_handle: O, clock: Clock, records: HistoryStore) -> Self {
        Self { leader_handle, clock, detector: OutlierDetector::new(records, clock.now()) }
    }
}

impl<O: LeaderHandle> LeaderTask for OutlierTask<O> {
    async fn step(&mut self) {
        sleep(INTERVAL).await;
        let (machine, now) = (self.leader_handle.state(), self.clock.now());
        if let Some(update) = run_blocking(|| self.detector.plan(&machine, now)) {
            // The next step repeats a proposal that has failed.
            let _ = self.leader_handle.propose(now, move |_, _| Some(update)).await;
        }
    }
}

/// Reads the recent runs in the ledger.
#[derive(Debug)]
pub struct OutlierDetector {
    records: HistoryStore,
    counts_from: Timestamp,
    /// When each machine was last seen to be marked. Its failures until then have had their effect.
    marked_at: BTreeMap<OutlierKey, Timestamp>,
    /// The last failures of the groups in which no machine is to blame, so that they are not read again.
    cleared: BTreeSet<Vec<FiringId>>,
}

/// A run that has ended on a worker.
struct Run {
    host: String,
    ended_at: Timestamp,
    has_failed: bool,
}

/// The failures that are confined to one machine.
struct Evidence {
    /// When they ended, in order. There are at least [`MIN_FAILURES`].
    times: Vec<Timestamp>,
    jobs: usize,
    /// True if a job has succeeded on another machine after it has failed on this one.
    has_succeeded_since: bool,
}

/// The failing schedules of a group, each with its last runs, the newest first.
type Histories<'a> = [(&'a Schedule, Vec<Run>)];

impl OutlierDetector {
    /// Creates the detector for a term that starts at `now`.
    pub fn new(records: HistoryStore, now: Timestamp) -> Self {
        Self { records, counts_from: now - BEFORE_TERM, marked_at: BTreeMap::new(), cleared: BTreeSet::new() }
    }

    /// Returns the command that marks new outliers. Slow.
    pub fn plan(&mut self, machine: &Machine, now: Timestamp) -> Option<Operation> {
        self.counts_from = self.counts_from.max(now - MAX_AGE);
        self.marked_at.retain(|_, at| *at > self.counts_from);
        for outlier in machine.roster().outliers().iter() {
            let OutlierKey { queue, host, .. } = &outlier.key;
            if machine.roster().outliers().of(queue, host, now).any(|current| current == outlier) {
                self.marked_at.insert(outlier.key.clone(), now);
            }
        }
        let (was_cleared, mut found) = (std::mem::take(&mut self.cleared), Vec::new());
        for (group, failing) in failing_schedules(machine) {
            let last_failures: Vec<FiringId> =
                failing.iter().filter_map(|it| Some(it.newest_outcomes().next()?.id(it.uid))).collect();
            if was_cleared.contains(&last_failures) {
                self.cleared.insert(last_failures);
                continue;
            }
            let histories: Vec<_> =
                failing.iter().map(|it| (*it, self.runs(machine, it).collect::<Vec<_>>())).collect();
            let hosts: BTreeSet<&str> =
                histories.iter().filter_map(|(_, runs)| Some(&*runs.first()?.host)).collect();
            let blame = |host: &str| {
                let key = OutlierKey { queue: group.0.clone(), host: host.into(), namespace: group.1.into() };
                Some((self.evidence(machine, &key, &histories)?, key))
            };
            let blamed: Vec<_> = hosts.into_iter().filter_map(blame).collect();
            if blamed.is_empty() {
                self.cleared.insert(last_failures);
                continue;
            }
            let successes = self.last_successes(machine, group);
            let confirmed =
                blamed.into_iter().filter(|(it, key)| it.is_conclusive(&key.host, &histories, &successes));
            found.extend(confirmed.map(|(_, key)| key));
        }
        found.truncate(MAX_PER_ENTRY);
        for OutlierKey { queue, host, namespace } in &found {
            tracing::warn!(%queue, %host, %namespace, "a worker fails jobs that succeed elsewhere, serving it last");
        }
        let update = UpdateRoster { outliers: Since(found), ..UpdateRoster::default() };
        (!update.outliers.0.is_empty()).then_some(Operation::UpdateRoster(update))
    }

    /// Returns the failures of the jobs that fail only on one machine, if there are enough, and the alerts would blame it.
    fn evidence(&self, machine: &Machine, key: &OutlierKey, histories: &Histories<'_>) -> Option<Evidence> {
        let from = self.marked_at.get(key).copied().unwrap_or(self.counts_from);
        let is_here = |run: &Run| *run.host == *key.host;
        let mut evidence = Evidence { times: Vec::new(), jobs: 0, has_succeeded_since: false };
        let mut confined = Vec::new();
        for (schedule, runs) in histories {
            if !runs.iter().take_while(|run| run.has_failed).all(is_here) {
                continue;
            }
            // Back to a failure on another machine, or a success on this one.
            let alike =
                || runs.iter().take_while(|run| run.has_failed == is_here(run) && run.ended_at > from);
            evidence.times.extend(alike().filter(|run| run.has_failed).map(|run| run.ended_at));
            evidence.jobs += usize::from(alike().next().is_some());
            evidence.has_succeeded_since |=
                alike().skip_while(|run| run.has_failed).any(|run| run.has_failed);
            confined.push(*schedule);
        }
        evidence.times.sort_unstable();
        let is_enough = evidence.times.len() >= MIN_FAILURES;
        (is_enough && faulty_worker::confined_to(&self.records, machine, &confined).is_some())
            .then_some(evidence)
    }

    /// Returns the last successes of the schedules of a group that have succeeded last.
    fn last_successes(&self, machine: &Machine, group: Group<'_>) -> Vec<Run> {
        let mut all: Vec<_> =
            machine.schedules_in(group.0).filter(|it| group_of(it) == Some(group)).collect();
        all.sort_by_key(|schedule| Reverse(schedule.last_success_at()));
        all.into_iter()
            .take(MAX_RUNS_READ)
            .filter_map(|it| self.run(machine, it, last_success(it)?))
            .collect()
    }

    /// Returns the last runs of a schedule, the newest first.
    fn runs(&self, machine: &Machine, schedule: &Schedule) -> impl Iterator<Item = Run> {
        let ended = schedule.newest_outcomes().filter(|past| past.state != FiringResult::Cancelled);
        ended.take(MAX_RUNS_READ).filter_map(move |past| self.run(machine, schedule, past))
    }

    fn run(&self, machine: &Machine, schedule: &Schedule, past: &RecentFiring) -> Option<Run> {
        let firing = self.records.firing(machine, past.id(schedule.uid)).ok()??;
        let host = host(faulty_worker::workers(&firing).last()?).to_owned();
        Some(Run {
            host,
            ended_at: firing.attempts.last()?.settled_at?.0,
            has_failed: past.state.is_failure(),
        })
    }
}

impl Evidence {
    /// Returns true if the machine is to blame, and not the jobs.
    fn is_conclusive(&self, host: &str, histories: &Histories<'_>, successes: &[Run]) -> bool {
        // A job that has failed on several machines, and has never succeeded, says nothing about any of them.
        let fails_everywhere = |(schedule, runs): &&(&Schedule, Vec<Run>)| {
            last_success(schedule).is_none() && runs.iter().any(|run| run.host != runs[0].host)
        };
        let runs = histories.iter().filter(|history| !fails_everywhere(history)).flat_map(|(_, runs)| runs);
        let elsewhere: Vec<&Run> = runs
            .filter(|run| run.has_failed && run.host != host && run.ended_at > self.times[0] - SAME_PERIOD)
            .collect();
        let is_much_better = |other: &str| {
            elsewhere.iter().filter(|run| run.host == other).count() * MIN_FAILURES <= self.times.len()
        };
        let mut since =
            successes.iter().filter(|run| run.ended_at > self.times[MIN_FAILURES - 1] && run.host != host);
        (self.has_succeeded_since || self.jobs >= MIN_JOBS && elsewhere.is_empty())
            && since.any(|run| is_much_better(&run.host))
    }
}

/// Returns the schedules that have failed last in each group, unless the state alone shows that no machine is to blame.
fn failing_schedules(machine: &Machine) -> BTreeMap<Group<'_>, Vec<&Schedule>> {
    let mut groups = BTreeMap::<_, Vec<&Schedule>>::new();
    for schedule in machine.schedules_after(None).filter(|it| faulty_worker::is_failing(it)) {
        group_of(schedule).into_iter().for_each(|group| groups.entry(group).or_default().push(schedule));
    }
    groups.retain(|_, failing| failing.iter().any(|schedule| last_success(schedule).is_some()));
    for failing in groups.values_mut() {
        // Only a job that has succeeded can show that a machine is to blame.
        let rank = |it: &&Schedule| {
            (last_success(it).is_some(), it.newest_outcomes().next().map(|past| past.scheduled_at))
        };
        failing.sort_by_cached_key(|schedule| Reverse(rank(schedule)));
        failing.truncate(MAX_SCHEDULES_READ);
    }
    groups
}

/// Returns `None` unless any of several workers can run the schedule.
fn group_of(schedule: &Schedule) -> Option<Group<'_>> {
    let target = &schedule.definition.target;
    Some((target.queue().filter(|_| !target.is_for_every_worker())?, schedule.name.namespace()))
}

fn last_success(schedule: &Schedule) -> Option<&RecentFiring> {
    schedule.newest_outcomes().find(|past| past.state == FiringResult::Succeeded)
}
