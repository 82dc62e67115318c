//! Commits the start and the end of each lasting problem of the cluster itself, and each outage, in which no job could
//! start.
//!
//! The state machine turns them into notices, so a failover neither repeats nor forgets one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster as api;
use campanile_core::machine::command::{Operation, UpdateProblems};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::state::problem::ClusterProblem;
use campanile_raft::runtime::poll_interval;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until};

use super::pace::CHECKS;
use super::stalls::StallTracker;
use crate::clock::Clock;
use crate::cluster::leadership::{LeaderHandle, LeaderTask};

/// A problem has ended when this many checks in a row have not found it. One is not enough, because a node that has
/// just started may not have detected it again.
const CHECKS_TO_END: u64 = 3;
/// The precision with which the end of a stall is recorded.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// Asks all nodes what is wrong.
#[derive(Clone)]
pub struct ProblemFinder(
    pub(crate) Arc<dyn Fn() -> BoxFuture<'static, Vec<api::ClusterProblem>> + Send + Sync>,
);

impl fmt::Debug for ProblemFinder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("ProblemFinder")
    }
}

/// Watches the cluster while this node leads.
#[derive(Debug)]
pub(crate) struct ClusterProblemTask<O> {
    leader_handle: O,
    clock: Clock,
    finder: ProblemFinder,
    grace_period: Span,
    tracker: ProblemTracker,
    stalls: StallTracker,
}

impl<O: LeaderHandle> ClusterProblemTask<O> {
    /// Creates the task for one term as leader.
    pub(crate) fn new(leader_handle: O, clock: Clock, finder: ProblemFinder, grace_period: Span) -> Self {
        let tracker = ProblemTracker::resume(leader_handle.state().problems().of_cluster());
        Self { leader_handle, clock, finder, grace_period, tracker, stalls: StallTracker::new(clock.now()) }
    }

    /// Waits for the next check. Meanwhile, records each stall as soon as it has ended.
    async fn record_stalls_until(&mut self, until: Instant) {
        while Instant::now() < until {
            sleep_until(until.min(Instant::now() + poll_interval(SAMPLE_INTERVAL))).await;
            let (state, now) = (self.leader_handle.state(), self.clock.now());
            // A clock that is ahead makes everything look overdue.
            let due = query::next_due(&state).filter(|_| self.leader_handle.clock_is_trusted(now));
            let outage_from = self.stalls.sample(due, state.clock(), now);
            if outage_from.is_some() {
                let body =
                    Operation::UpdateProblems(UpdateProblems { outage_from, ..UpdateProblems::default() });
                if let Err(why) = self.leader_handle.propose(now, move |_, _| Some(body)).await {
                    tracing::warn!(%why, "cannot record an outage");
                }
            }
        }
    }
}

impl<O: LeaderHandle> LeaderTask for ClusterProblemTask<O> {
    async fn step(&mut self) {
        self.record_stalls_until(
            Instant::now() + Duration::from_millis(self.grace_period.as_millis() / CHECKS),
        )
        .await;
        let found = (self.finder.0)().await;
        let (state, now) = (self.leader_handle.state(), self.clock.now());
        // The problem may be this very clock, so use the log's time unless the clock is trusted.
        let at =
            if self.leader_handle.clock_is_trusted(now) { now.max(state.clock()) } else { state.clock() };
        let mut tracker = self.tracker.clone();
        let outage_from = tracker.check(&found, at).filter(|from| !self.stalls.covers(*from));
        let cluster = Some(tracker.lasting()).filter(|lasting| lasting != state.problems().of_cluster());
        if cluster.is_some() || outage_from.is_some() {
            let body = Operation::UpdateProblems(UpdateProblems {
                cluster,
                outage_from,
                ..UpdateProblems::default()
            });
            if let Err(why) = self.leader_handle.propose(now, move |_, _| Some(body)).await {
                return tracing::debug!(%why, "cannot record the problems of the cluster; retrying");
            }
        }
        let known = state.problems().of_cluster();
        for new in tracker.lasting().iter().filter(|it| known.iter().all(|old| old.key != it.key)) {
            let incident = super::id_text(super::cluster_incident(&new.key));
            tracing::warn!(incident, reason = kind_of(new), "a new incident; see `campanile status`");
        }
        self.tracker = tracker;
    }
}

/// The problems that the last checks have found, by key. It counts checks instead of time, so it works with a wrong
/// clock.
#[derive(Debug, Clone, Default)]
struct ProblemTracker(BTreeMap<Box<str>, TrackedProblem>);

#[derive(Debug, Clone)]
struct TrackedProblem {
    problem: ClusterProblem,
    /// `hits` counts the checks that have found the problem, and `misses` those since the last hit.
    hits: u64,
    misses: u64,
}

impl ProblemTracker {
    fn resume(reported: &[ClusterProblem]) -> Self {
        let tracked =
            |problem: &ClusterProblem| TrackedProblem { problem: problem.clone(), hits: CHECKS, misses: 0 };
        Self(reported.iter().map(|problem| (problem.key.clone(), tracked(problem))).collect())
    }

    /// Counts one check. If an outage has just ended, returns its start.
    fn check(&mut self, found: &[api::ClusterProblem], now: Timestamp) -> Option<Timestamp> {
        // A lost node cannot report its other problems, so their absence does not count as a miss.
        let lost = found.iter().filter(|problem| problem.kind == api::ClusterProblem::NODE_LOST);
        let unknown: Vec<String> = lost.map(|problem| key("", problem.node)).collect();
        for (key, tracked) in &mut self.0 {
            tracked.misses += u64::from(!unknown.iter().any(|node| key.ends_with(node)));
        }
        for one in found {
            let (key, text, summary) =
                (key_of(one), one.detail.as_str().into(), Since(one.summary.as_str().into()));
            let problem = ClusterProblem { key: key.clone(), since: now, text, summary };
            let tracked =
                self.0.entry(key).or_insert(TrackedProblem { problem: problem.clone(), hits: 0, misses: 0 });
            if tracked.hits < CHECKS {
                tracked.problem = ClusterProblem { since: tracked.problem.since, ..problem };
            }
            (tracked.hits, tracked.misses) = (tracked.hits + 1, 0);
        }
        self.0.retain(|_, tracked| tracked.misses < CHECKS_TO_END);
        // An outage ends at the first miss, when jobs start again. One that only a single check has found is ignored,
        // because that check may have fallen into a leader change.
        self.0.get(api::ClusterProblem::JOBS_STOPPED).filter(|stop| stop.misses > 0)?;
        self.0
            .remove(api::ClusterProblem::JOBS_STOPPED)
            .filter(|stop| stop.hits > 1)
            .map(|stop| stop.problem.since)
    }

    /// Returns the problems that have lasted for the whole grace period, which is longer than a restart of a node.
    fn lasting(&self) -> Vec<ClusterProblem> {
        self.0
            .values()
            .filter(|tracked| tracked.hits >= CHECKS)
            .map(|tracked| tracked.problem.clone())
            .collect()
    }
}

/// Returns the key under which the state has a problem.
pub(super) fn key_of(found: &api::ClusterProblem) -> Box<str> {
    key(&found.kind, found.node.map(|node| node.to_string()).or_else(|| found.id.clone())).into()
}

/// Returns the kind of a stored problem.
pub(super) fn kind_of(problem: &ClusterProblem) -> &str {
    problem.key.split('/').next().unwrap_or_default()
}

fn key(kind: &str, subject: Option<impl fmt::Display>) -> String {
    subject.map_or_else(|| kind.to_owned(), |subject| format!("{kind}/{subject}"))
}

#[cfg(test)]
mod tests {

    use super::*;

    const AT: Timestamp = Timestamp::from_millis(5_000);

    /// Returns the keys of the lasting problems after some checks that find these kinds on node 2.
    fn after(tracker: &mut ProblemTracker, checks: u64, kinds: &[&str]) -> Vec<String> {
        let found: Vec<api::ClusterProblem> =
            kinds.iter().map(|kind| api::ClusterProblem::of_node(kind, 2, String::new())).collect();
        (0..checks).for_each(|_| assert_eq!(tracker.check(&found, AT), None));
        tracker.lasting().into_iter().map(|problem| problem.key.into()).collect()
    }

    #[test]
    fn restarts_of_a_node_are_no_problem() {
        let mut tracker = ProblemTracker::default();
        for _ in 0..3 {
            assert!(after(&mut tracker, CHECKS - 1, &["node_lost"]).is_empty());
            assert!(after(&mut tracker, CHECKS_TO_END, &[]).is_empty());
        }
    }

    #[test]
    fn a_problem_outlasts_a_failover_and_the_loss_of_its_node() {
        let mut tracker = ProblemTracker::default();
        assert_eq!(after(&mut tracker, CHECKS, &["disk_low"]), ["disk_low/2"]);
        let mut tracker = ProblemTracker::resume(&tracker.lasting());
        assert_eq!(after(&mut tracker, 1, &[]), ["disk_low/2"]);
        assert_eq!(after(&mut tracker, CHECKS, &["node_lost"]), ["disk_low/2", "node_lost/2"]);
        assert!(after(&mut tracker, CHECKS_TO_END, &[]).is_empty());
    }

    #[test]
    fn a_stop_that_is_too_short_for_a_message_is_still_an_outage() {
        let stop = [api::ClusterProblem::of_cluster(api::ClusterProblem::JOBS_STOPPED, String::new())];
        let (mut tracker, later) = (ProblemTracker::default(), AT + Span::from_secs(5));
        assert_eq!([tracker.check(&stop, AT), tracker.check(&stop, later)], [None, None]);
        assert_eq!([tracker.check(&[], later), tracker.check(&[], later)], [Some(AT), None]);
    }
}
