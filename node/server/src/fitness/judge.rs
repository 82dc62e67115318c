//! The rules that make a node unfit. The gravest cause that applies is the answer.

use campanile_api::time::Rfc3339;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::AwaitedSnapshot;

use super::{Cause, Fitness, NodeFitness, Unfit, Verdict};
use crate::clock::skew::{ClockJump, ClockSkew, ClockSkewPolicy};

/// The number of committed entries that a node may lack.
const MAX_LAG: u64 = 10_000;

/// What is known about a node, apart from its role and its keys.
#[derive(Debug, Clone)]
pub(crate) struct Facts {
    /// False if it lacks what the leader had committed some seconds ago.
    pub(crate) is_caught_up: bool,
    /// The number of committed entries that it lacks.
    pub(crate) lag: u64,
    /// The snapshot that it waits for.
    pub(crate) snapshot: Option<AwaitedSnapshot>,
    /// The time of its clock.
    pub(crate) now: Timestamp,
    /// How far its clock is from the clocks of a quorum.
    pub(crate) skew: ClockSkew,
    /// The log's time.
    pub(crate) log_time: Timestamp,
}

impl Fitness {
    /// Returns the verdict about one of the nodes: the most severe cause that applies. It does not depend on the
    /// verdicts about the nodes that have responded.
    pub(crate) fn evaluate(&self, node: &NodeFitness, facts: &Facts, policy: ClockSkewPolicy) -> Verdict {
        let unfit = check_data(node, facts).or_else(|| check_clock(facts, policy)).or_else(|| self.check_keys(node));
        unfit.map_or(Verdict::Fit, Verdict::Unfit)
    }

    /// Checks that a node has the keys of the cluster, which are those of the stored secrets. If no node has any of
    /// these, it needs the key with which a majority would encrypt the next secret.
    fn check_keys(&self, node: &NodeFitness) -> Option<Unfit> {
        let usable = self.stored_keys.iter().filter(|(key, _)| self.may_be_held(key));
        let (key, unreadable_secrets) = match usable.clone().next() {
            Some(_) => {
                let missing = usable.filter(|(key, _)| !node.has_key(key));
                (missing.clone().next()?.0, missing.map(|(_, count)| count).sum())
            }
            None => (self.key_of_majority().filter(|key| !node.has_key(key))?, 0),
        };
        let detail = format!(
            "it lacks the key {key} for secrets: use the same secrets.key_file on all nodes, with every key that is in \
             use, and restart the node"
        );
        Some(Unfit { cause: Cause::SecretsKey, unreadable_secrets, detail })
    }

    fn key_of_majority(&self) -> Option<&String> {
        let first_keys = self.nodes().filter(|node| node.is_voter).map(|node| node.keys().first());
        let has_majority = |key: &&String| {
            2 * first_keys.clone().filter(|other| *other == Some(*key)).count() > first_keys.clone().count()
        };
        first_keys.clone().flatten().find(has_majority)
    }
}

fn check_data(node: &NodeFitness, facts: &Facts) -> Option<Unfit> {
    let (cause, state) = match node.is_voter {
        false => (Cause::Learner, "it does not vote yet"),
        true if !facts.is_caught_up || facts.lag > MAX_LAG => {
            (Cause::Behind, "it has not caught up with a leader")
        }
        true => return None,
    };
    let wait = match (&facts.snapshot, facts.lag) {
        (Some(AwaitedSnapshot::Arriving), _) => ", and is receiving a snapshot".to_owned(),
        (Some(AwaitedSnapshot::Refused(why)), _) => format!(", and has refused its last snapshot: {why}"),
        (None, 0) => String::new(),
        (None, lag) => format!(", and waits for {lag} entries of the log or a snapshot"),
    };
    Some(unfit(cause, format!("{state}{wait}")))
}

fn check_clock(&Facts { now, skew, log_time, .. }: &Facts, policy: ClockSkewPolicy) -> Option<Unfit> {
    let differs = |side: &str| {
        let (by, max) = (Span::from_millis(skew.offset_millis.unsigned_abs()), policy.max_ahead);
        let detail = format!(
            "its clock is {side} a majority of clocks by {by}, more than cluster.max_clock_ahead ({max}); check NTP on \
             its machine"
        );
        Some(unfit(Cause::Clock, detail))
    };
    if skew.is_too_far_ahead {
        return differs("ahead of");
    }
    // If the majority's time is so far ahead that the log rejects it, those nodes could run no job. Being behind them
    // is no fault then.
    let majority_time = Timestamp::from_millis(now.as_millis().saturating_sub(skew.offset_millis));
    if skew.is_too_far_behind && policy.jump(majority_time, log_time).is_none() {
        return differs("behind");
    }
    if let Some(jump) = policy.jump(now, log_time) {
        return Some(unfit(Cause::LogTime, clock_jump(&jump)));
    }
    let ahead = log_time.since(now);
    (ahead > policy.tolerance()).then(|| {
        let detail = format!(
            "the log's time is {ahead} ahead of its clock and never goes back, so it runs no jobs before {}; correct the \
             clock, or, if it is right and you cannot wait, start a new cluster from a backup with `campanile restore \
             --definitions-only`",
            Rfc3339(log_time)
        );
        unfit(Cause::LogTime, detail)
    })
}

/// Describes a clock that would move the log's time too far ahead.
pub(crate) fn clock_jump(&ClockJump { now, log, max }: &ClockJump) -> String {
    format!(
        "its clock shows {}, but the log's time is {}, more than cluster.max_clock_jump ({max}) earlier, so it runs no \
         jobs; correct the clock, or, if it is right, run `campanile cluster accept-clock`",
        Rfc3339(now),
        Rfc3339(log)
    )
}

const fn unfit(cause: Cause, detail: String) -> Unfit {
    Unfit { cause, unreadable_secrets: 0, detail }
}
