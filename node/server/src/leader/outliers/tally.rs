//! Decides from the latest attempts in a queue and a namespace which machines are to blame, rather than the jobs.
//!
//! The evidence against a machine is its *streaks*: the failures of each job since that job last succeeded there. A machine is an
//! outlier in two cases, and both need a success on another machine that began after the failures did:
//!
//! - **Jobs fail there while they succeed elsewhere.** It must go on failing after that success has begun, or else the job may
//!   just have recovered. And the streaks must be too long to be the bad luck of jobs that sometimes fail everywhere.
//! - **It has failed many jobs and nothing else,** while no other machine has failed any. This finds it without waiting for the
//!   next run of a daily job.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};

/// The attempts that are kept of each job on each machine.
const WINDOW: usize = 20;
/// Above this many pairs of a job and a machine, the jobs that have not failed for the longest time are forgotten.
const MAX_PAIRS: usize = 5_000;
const MIN_FAILURES: usize = 3;
/// Streaks count only if they are less likely than this at the rate at which their jobs fail elsewhere.
const MAX_CHANCE: f64 = 1e-4;
/// This many jobs do not fail on the same machine by chance.
const MIN_JOBS: usize = 5;
/// The failures of other machines count from this long before the first one of a blamed machine.
const SAME_PERIOD: Span = Span::from_secs(60);

/// An attempt that has ended on a machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) started_at: Timestamp,
    pub(super) ended_at: Timestamp,
    pub(super) has_failed: bool,
}

/// The latest attempts of one job on each machine, in the order of their ends.
type History = BTreeMap<Arc<str>, VecDeque<Attempt>>;

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Only jobs that have failed.
    jobs: BTreeMap<ScheduleUid, History>,
    /// The last success of any job on each machine.
    successes: BTreeMap<Arc<str>, Attempt>,
}

/// The failures of a job on one machine since its last success there.
struct Streak {
    job: ScheduleUid,
    length: usize,
    first: Attempt,
    last: Attempt,
    /// The start of the first success elsewhere that began after the first failure.
    succeeded_at: Option<Timestamp>,
    /// The numbers of the job's failures and of all its attempts on other machines.
    elsewhere: (usize, usize),
}

impl Tally {
    /// Attempts must be added in the order of their ends.
    pub(super) fn add(&mut self, job: ScheduleUid, host: &str, attempt: Attempt) {
        if !attempt.has_failed {
            self.successes.insert(host.into(), attempt);
            if !self.jobs.contains_key(&job) {
                return;
            }
        }
        let attempts = self.jobs.entry(job).or_default().entry(host.into()).or_default();
        if attempts.len() == WINDOW {
            attempts.pop_front();
        }
        attempts.push_back(attempt);
    }

    pub(super) fn forget(&mut self, host: &str) {
        self.jobs.values_mut().for_each(|history| drop(history.remove(host)));
    }

    /// Forgets the attempts that have ended before a time, and the jobs without a failure. Returns false if no job is left.
    pub(super) fn expire(&mut self, before: Timestamp) -> bool {
        let mut by_last_failure = Vec::new();
        for (job, history) in &mut self.jobs {
            history.retain(|_, attempts| {
                attempts.retain(|it| it.ended_at >= before);
                !attempts.is_empty()
            });
            let failures = history.values().flatten().filter(|it| it.has_failed);
            by_last_failure.extend(failures.map(|it| it.ended_at).max().map(|at| (at, *job, history.len())));
        }
        by_last_failure.sort_unstable();
        let (mut kept, mut pairs) = (BTreeSet::new(), 0);
        while pairs < MAX_PAIRS
            && let Some((_, job, machines)) = by_last_failure.pop()
        {
            kept.insert(job);
            pairs += machines;
        }
        self.jobs.retain(|job, _| kept.contains(job));
        self.successes.retain(|_, it| it.ended_at >= before);
        !self.jobs.is_empty()
    }

    /// Returns the machines that are to blame. `has_succeeded` says whether a job has ever succeeded.
    pub(super) fn outliers(&self, has_succeeded: impl Fn(ScheduleUid) -> bool) -> Vec<Arc<str>> {
        let mut by_host = BTreeMap::<&Arc<str>, Vec<Streak>>::new();
        // A job that has never succeeded says nothing about any machine.
        for (job, history) in self.jobs.iter().filter(|(job, _)| has_succeeded(**job)) {
            streaks(*job, history).for_each(|(host, streak)| by_host.entry(host).or_default().push(streak));
        }
        let is_outlier = |host: &Arc<str>, streaks: &[Streak]| {
            fails_what_succeeds_elsewhere(streaks) || self.fails_everything(host, streaks)
        };
        by_host
            .into_iter()
            .filter(|(host, streaks)| is_outlier(host, streaks))
            .map(|(host, _)| host.clone())
            .collect()
    }

    fn fails_everything(&self, host: &Arc<str>, streaks: &[Streak]) -> bool {
        let last_success = self.successes.get(host).map(|it| it.ended_at);
        let mut since: Vec<&Streak> =
            streaks.iter().filter(|it| Some(it.last.ended_at) > last_success).collect();
        // A job that has succeeded again belongs to the other case, because it may have recovered.
        since.retain(|it| it.succeeded_at.is_none());
        since.sort_unstable_by_key(|it| it.first.ended_at);
        let Some(last_needed) = since.get(MIN_JOBS - 1) else { return false };
        let from = since[0].first.ended_at - SAME_PERIOD;
        let has_failed_elsewhere = |streak: &&Streak| {
            let others = self.jobs[&streak.job].iter().filter(|(other, _)| *other != host);
            others.flat_map(|(_, attempts)| attempts).any(|it| it.has_failed && it.ended_at > from)
        };
        !since.iter().any(has_failed_elsewhere)
            && self
                .successes
                .iter()
                .any(|(other, it)| other != host && it.started_at > last_needed.first.ended_at)
    }
}

fn fails_what_succeeds_elsewhere(streaks: &[Streak]) -> bool {
    let proven: Vec<&Streak> = streaks.iter().filter(|it| it.succeeded_at.is_some()).collect();
    let length: usize = proven.iter().map(|it| it.length).sum();
    let (Some(first), Some(succeeded_at)) = (
        proven.iter().map(|it| it.first.ended_at).min(),
        proven.iter().filter_map(|it| it.succeeded_at).min(),
    ) else {
        return false;
    };
    let has_gone_on = proven.iter().any(|it| it.last.started_at >= first && it.last.ended_at > succeeded_at);
    let chance = |it: &&Streak| (it.elsewhere.0 as f64 / it.elsewhere.1 as f64).powi(it.length as i32);
    length >= MIN_FAILURES && has_gone_on && proven.iter().map(chance).product::<f64>() < MAX_CHANCE
}

/// Returns the streak of a job on each machine on which it has failed last.
fn streaks(job: ScheduleUid, history: &History) -> impl Iterator<Item = (&Arc<str>, Streak)> {
    let all = || history.values().flatten();
    let mut successes: Vec<Timestamp> = all().filter(|it| !it.has_failed).map(|it| it.started_at).collect();
    successes.sort_unstable();
    let total = all().count();
    history.iter().filter_map(move |(host, own)| {
        let length = own.iter().rev().take_while(|it| it.has_failed).count();
        let first = *own.get(own.len() - length)?;
        // Its own successes have ended before the streak, so one that began later was elsewhere.
        let later = successes.partition_point(|at| *at < first.ended_at);
        let own_failures = own.iter().filter(|it| it.has_failed).count();
        let elsewhere = (total - successes.len() - own_failures, total - own.len());
        let succeeded_at = successes.get(later).copied().filter(|_| elsewhere.0 < elsewhere.1);
        Some((host, Streak { job, length, first, last: *own.back()?, succeeded_at, elsewhere }))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_testkit::seed::Seed;

    use super::*;

    /// Returns the outliers after attempts of a second each, one after the other. `a1-` is a failure of job 1 on machine `a`.
    fn outliers(attempts: &str) -> String {
        let mut tally = Tally::default();
        for (second, word) in (0..).step_by(2).zip(attempts.split_whitespace()) {
            tally.add(
                ScheduleUid(word[1..2].parse().unwrap()),
                &word[..1],
                attempt(second, word.ends_with('-')),
            );
        }
        tally.outliers(|_| true).concat()
    }

    fn attempt(second: u64, has_failed: bool) -> Attempt {
        let started_at = Timestamp::EPOCH + Span::from_secs(second);
        Attempt { started_at, ended_at: started_at + Span::from_secs(1), has_failed }
    }

    #[test]
    fn a_machine_is_blamed_only_if_it_goes_on_failing_after_a_success_elsewhere() {
        for (attempts, blamed, why) in [
            ("b1+ a1-", "", "the first failure"),
            ("b1+ a1- a1- a1- a1-", "", "it may fail everywhere by now"),
            ("a1- a1- a1- b1+", "", "the job may have recovered"),
            ("a1- a1- b1+ a1-", "a", "it has gone on"),
            ("a1- a1- b1+ a1- b1+ b1+", "a", "a success has ended last"),
            ("a1- a1- b1+ a1- a2+", "a", "only one job lacks a program"),
            ("a1- a1- b1+ a1- a1+", "", "it is repaired"),
            ("a1- b1- a1- b1+ a1-", "", "the job is flaky"),
            ("a1- b1- a1- b1- a1- b2+ a1-", "", "the job fails everywhere"),
            ("a1- a2- a3- a4- a5- b6+", "a", "many jobs"),
            ("a1- a2- a3- a4- a5-", "", "nothing has succeeded since"),
            ("a1- a2- a3- a4- a5- b6+ a6+", "", "their database is down"),
            ("a1- a2- a3- a4- a5- b5- b6+", "", "one of them has failed elsewhere"),
        ] {
            assert_eq!(outliers(attempts), blamed, "{attempts}: {why}");
        }
    }

    #[test]
    fn two_broken_machines_of_four_are_both_found() {
        assert_eq!(outliers(&"a1- b1- c1+ d1+ ".repeat(10)), "ab");
    }

    #[test]
    fn jobs_that_fail_at_random_rarely_mark_a_machine() {
        let mut rng = Seed::from_environment().rng("flaky");
        for percent in [5, 20, 50, 80] {
            let (mut tally, mut marks) = (Tally::default(), 0);
            for second in 0..2_000 {
                let host = ["a", "b", "c"][rng.below(3) as usize];
                tally.add(ScheduleUid(rng.below(3)), host, attempt(2 * second, rng.below(100) < percent));
                for host in tally.outliers(|_| true) {
                    tally.forget(&host);
                    marks += 1;
                }
            }
            assert!(marks <= 10, "{marks} marks in 2,000 attempts of which {percent} % fail");
        }
    }
}
