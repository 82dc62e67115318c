//! Decides whether a node is fit, which means ready to lead and to run jobs: it has caught up, its clock is right, its
//! disk keeps up with the others, and it has the keys for secrets. Pure calculation, no IO.
//!
//! ```text
//!   membership, commit index, clocks, keys ─> evaluate ─> Option<Unfit> ─> report to the other nodes
//!                                                              │                      │
//!                                                              └──────> Fitness <─────┘
//!                              readiness · leadership · attempts · writes of secrets · cluster status
//! ```
//! Each node evaluates itself, so all nodes show the same reason.
//!
//! An unfit node fails its readiness check, but it hands over the leadership and the attempts only to a node that is
//! **fitter**. So a fault that affects all nodes stops no work that they can still do, and the leadership cannot move
//! in a cycle.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use campanile_api::ledger::hex;
use campanile_api::time::Rfc3339;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::AwaitedSnapshot;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::clock::skew::{ClockJump, ClockSkew, ClockSkewPolicy};

/// The number of committed entries that a node may lack.
const MAX_LAG: u64 = 10_000;
/// The setting whose value is the list of the ids of a node's keys. Every release reports these.
const KEY_FILE_SETTING: &str = "secrets.key_file";

/// What makes a node unfit, in order of increasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It lacks a key for secrets that other nodes have.
    SecretsKey,
    /// Its disk keeps stalling, while those of a quorum do not.
    Disk,
    /// Its clock is too far from the log's time.
    LogTime,
    /// Its clock differs from the clocks of a majority.
    Clock,
    /// It has not caught up with the leader.
    Behind,
    /// It does not vote yet.
    Learner,
    /// A cause that only a later release knows.
    #[serde(other)]
    Other,
}

/// Why a node is not ready. Nodes send this to each other, so its JSON names never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfit {
    /// The most severe cause.
    pub cause: Cause,
    /// The number of secrets that other nodes can read, and this one cannot.
    #[serde(default)]
    pub unreadable_secrets: usize,
    /// The reason and the remedy, to follow "node 2 is not ready:".
    pub detail: String,
}

/// The fitness of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Verdict {
    /// It can lead, and make every attempt.
    #[default]
    Fit,
    /// It has a fault, and leaves its work to fitter nodes.
    Unfit(Unfit),
    /// It was first polled less than 5 seconds ago, and has not responded yet.
    Unknown,
    /// It has not responded for 5 seconds.
    Lost,
}

/// What a node reports about itself when it is polled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Statement {
    /// Its own verdict.
    pub verdict: Verdict,
    /// The ids of its keys for secrets. The first one encrypts.
    pub secret_keys: Vec<String>,
    /// Its settings that must be the same on all nodes.
    pub settings: SharedSettings,
    /// The free bytes on its disk, if it watches them.
    pub free_disk: Option<u64>,
}

/// One node in a [`Fitness`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeFitness {
    pub id: NodeId,
    /// False for a learner.
    pub is_voter: bool,
    /// Whether it is fit.
    pub verdict: Verdict,
    /// Its last statement. `None` if it is unknown or lost.
    pub statement: Option<Arc<Statement>>,
}

/// The fitness of all members, as one node knows it. That of the others is about a second old.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fitness {
    /// This node.
    pub own: NodeFitness,
    /// The other members, ordered by id.
    pub others: Vec<NodeFitness>,
    /// The number of stored secrets that each key has encrypted.
    pub stored_keys: BTreeMap<String, usize>,
}

/// Returns the current [`Fitness`]. The default is that of a single node that is fit.
#[derive(Clone)]
pub struct FitnessSource(Arc<dyn Fn() -> Arc<Fitness> + Send + Sync>);

/// What is known about a node, apart from its role and its keys.
#[derive(Debug, Clone)]
pub(crate) struct Facts {
    /// False if it lacks what the leader had committed some seconds ago.
    pub(crate) is_caught_up: bool,
    /// The format version of its state.
    pub(crate) format: FormatVersion,
    /// The number of committed entries that it lacks.
    pub(crate) lag: u64,
    /// The snapshot that it waits for.
    pub(crate) snapshot: Option<AwaitedSnapshot>,
    /// See [`campanile_raft::Progress::is_disk_degraded`].
    pub(crate) is_disk_degraded: bool,
    /// The time of its clock.
    pub(crate) now: Timestamp,
    /// How far its clock is from the clocks of a quorum.
    pub(crate) skew: ClockSkew,
    /// The log's time.
    pub(crate) log_time: Timestamp,
}

/// The settings that must be the same on all nodes, as a hash for each key of the configuration. Nodes exchange only
/// these hashes, never the values. Different releases compare the keys that both know, so the hash function must never
/// change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSettings(BTreeMap<String, String>);

/// Nodes whose settings differ from those of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The nodes that do not have the most frequent value. All nodes, if there is no such value.
    pub nodes: Vec<NodeId>,
    /// The keys of the configuration.
    pub settings: Vec<String>,
}

impl Cause {
    /// Returns its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SecretsKey => "secrets_key",
            Self::Disk => "disk",
            Self::LogTime => "log_time",
            Self::Clock => "clock",
            Self::Behind => "behind",
            Self::Learner => "learner",
            Self::Other => "other",
        }
    }

    /// Returns true if a leader with this fault cannot run jobs, not even those without a secret.
    pub fn stops_jobs(self) -> bool {
        self > Self::Disk
    }

    /// Returns true if the state of such a node may be far from that of the leader.
    pub fn lacks_data(self) -> bool {
        self >= Self::Behind
    }
}

impl NodeFitness {
    /// Returns why it is not ready. `None` also if it is unknown or lost.
    pub const fn unfit(&self) -> Option<&Unfit> {
        match &self.verdict {
            Verdict::Unfit(unfit) => Some(unfit),
            Verdict::Fit | Verdict::Unknown | Verdict::Lost => None,
        }
    }

    /// Returns true if it is unfit in a way that stops the jobs while it leads.
    pub fn would_stop_jobs(&self) -> bool {
        self.unfit().is_some_and(|unfit| unfit.cause.stops_jobs())
    }

    /// Returns true if it is known to be less fit than `other`.
    pub fn is_less_fit_than(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    /// Returns a value that is lower for a fitter node.
    fn rank(&self) -> Option<(Cause, usize)> {
        self.unfit().map(|unfit| (unfit.cause, unfit.unreadable_secrets))
    }

    fn keys(&self) -> &[String] {
        self.statement.as_ref().map_or(&[], |statement| &statement.secret_keys)
    }

    fn has_key(&self, key: &str) -> bool {
        self.keys().iter().any(|own| own == key)
    }
}

impl Fitness {
    /// Returns all members, this node first.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeFitness> + Clone {
        std::iter::once(&self.own).chain(&self.others)
    }

    /// Returns one member.
    pub fn node(&self, id: NodeId) -> Option<&NodeFitness> {
        self.nodes().find(|node| node.id == id)
    }

    /// Returns true if this node sends webhooks and writes backups.
    pub fn takes_attempts(&self) -> bool {
        self.own.unfit().is_none_or(|unfit| !unfit.cause.lacks_data() && !self.may_have_fitter_voter())
    }

    /// Returns why clients should use another node. A wrong clock is no reason, because the leader's time applies to
    /// their requests.
    pub fn unfit_for_clients(&self) -> Option<&Unfit> {
        let delays_clients = |unfit: &&Unfit| unfit.cause.lacks_data() || unfit.cause == Cause::Disk;
        self.own.unfit().filter(delays_clients).or_else(|| self.unfit_for_secrets())
    }

    /// Returns why this node leaves everything that needs a secret to other nodes: leases, pings, and new secrets.
    pub fn unfit_for_secrets(&self) -> Option<&Unfit> {
        self.own.unfit().filter(|unfit| unfit.cause == Cause::SecretsKey && self.may_have_fitter_voter())
    }

    /// Returns the voters to which this node should give the leadership.
    pub fn fitter_voters(&self) -> impl Iterator<Item = &NodeFitness> {
        self.other_voters().filter(|node| node.statement.is_some() && self.own.is_less_fit_than(node))
    }

    /// Returns a sort key that is lower for a better successor of the leader. A lost node has the highest.
    pub fn order_of_succession(&self, id: NodeId) -> impl Ord + use<> {
        self.node(id).map_or((false, None), |node| (node.verdict == Verdict::Lost, node.rank()))
    }

    /// Returns true if a voter has not responded yet, but does not count as lost either.
    pub fn has_unknown_voter(&self) -> bool {
        self.other_voters().any(|node| node.verdict == Verdict::Unknown)
    }

    /// Returns true if every member has this key.
    pub fn all_have_key(&self, key: &str) -> bool {
        self.others.iter().all(|node| node.has_key(key))
    }

    /// Returns why this node must not encrypt a secret with its first key, `key`: other nodes lack that key, and would
    /// become unfit.
    pub fn refuses_to_encrypt(&self, key: Option<&str>) -> Option<String> {
        if let Some(unfit) = self.unfit_for_secrets() {
            return Some(format!("the leader is not ready, and another node takes over: {}", unfit.detail));
        }
        let key = key.filter(|key| !self.stored_keys.contains_key(*key))?;
        let without: Vec<NodeId> =
            self.other_voters().filter(|node| !node.has_key(key)).map(|node| node.id).collect();
        (2 * without.len() > self.other_voters().count()).then(|| {
            format!(
                "the leader would encrypt with the key {key}, but a majority must have that, and it is not known on {}: \
                 use the same secrets.key_file on all nodes, and restart them",
                node_names(&without)
            )
        })
    }

    /// Returns the number of secrets whose key no running node has. They make no node unfit, since none is fitter.
    pub fn secrets_without_key(&self) -> usize {
        self.stored_keys.iter().filter(|(key, _)| !self.may_be_held(key)).map(|(_, count)| count).sum()
    }

    /// Returns the settings in which the nodes differ.
    pub fn differences(&self) -> Vec<Difference> {
        let stated = self.nodes().filter_map(|node| Some((node.id, node.statement.as_deref()?)));
        find_differences(stated.map(|(id, it)| (id, &it.settings, &it.secret_keys[..])))
    }

    fn other_voters(&self) -> impl Iterator<Item = &NodeFitness> {
        self.others.iter().filter(|node| node.is_voter)
    }

    fn may_have_fitter_voter(&self) -> bool {
        self.has_unknown_voter() || self.fitter_voters().next().is_some()
    }

    fn may_be_held(&self, key: &str) -> bool {
        self.has_unknown_voter() || self.nodes().any(|node| node.has_key(key))
    }

    /// Returns the verdict about one of the nodes: the most severe cause that applies. It does not depend on the
    /// verdicts about the nodes that have responded.
    pub(crate) fn evaluate(&self, node: &NodeFitness, facts: &Facts, policy: ClockSkewPolicy) -> Verdict {
        let unfit = check_data(node, facts)
            .or_else(|| check_clock(facts, policy))
            .or_else(|| check_disk(facts))
            .or_else(|| self.check_keys(node));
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

impl FitnessSource {
    pub fn new(current: impl Fn() -> Arc<Fitness> + Send + Sync + 'static) -> Self {
        Self(Arc::new(current))
    }

    pub fn get(&self) -> Arc<Fitness> {
        (self.0)()
    }
}

impl Default for FitnessSource {
    fn default() -> Self {
        Self::new(Arc::default)
    }
}

impl fmt::Debug for FitnessSource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("FitnessSource")
    }
}

impl SharedSettings {
    /// Hashes settings. Four bytes are enough to find a mistake, and too few to identify a value.
    pub fn new<'a>(values: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        let hash = |key: &str, value: &Value| hex(&Sha256::digest(format!("{key}={value}"))[..4]);
        Self(values.into_iter().map(|(key, value)| (key.to_owned(), hash(key, &value))).collect())
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "the configuration of {} differs in {}, so results depend on which node acts: use the same values on all \
             nodes, and restart those that you change",
            node_names(&self.nodes),
            self.settings.join(", ")
        )
    }
}

/// Returns "node 3", or "nodes 1, 2".
fn node_names(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

fn check_data(node: &NodeFitness, facts: &Facts) -> Option<Unfit> {
    let (cause, state) = match node.is_voter {
        false => (Cause::Learner, "it does not vote yet"),
        true if !facts.is_caught_up || facts.format < FormatVersion::PREVIOUS || facts.lag > MAX_LAG => {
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

fn check_disk(facts: &Facts) -> Option<Unfit> {
    let detail = "its disk keeps stalling, or did so in the last 30s; look for other programs that use the disk, or replace it";
    facts.is_disk_degraded.then(|| unfit(Cause::Disk, detail.into()))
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

/// Returns the differences between nodes with these settings and ids of keys. Their order does not matter.
fn find_differences<'a>(
    nodes: impl Iterator<Item = (NodeId, &'a SharedSettings, &'a [String])>,
) -> Vec<Difference> {
    let mut nodes_by_value: BTreeMap<&str, BTreeMap<String, Vec<NodeId>>> = BTreeMap::new();
    for (node, settings, keys) in nodes {
        let values = settings.0.iter().map(|(key, hash)| (key.as_str(), hash.clone()));
        for (key, value) in values.chain([(KEY_FILE_SETTING, keys.join(" "))]) {
            nodes_by_value.entry(key).or_default().entry(value).or_default().push(node);
        }
    }
    let mut settings_by_nodes: BTreeMap<Vec<NodeId>, Vec<String>> = BTreeMap::new();
    for (key, values) in nodes_by_value.into_iter().filter(|(_, values)| values.len() > 1) {
        let mut groups: Vec<Vec<NodeId>> = values.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
        let has_most_frequent = groups[0].len() > groups[1].len();
        let mut outliers = groups[usize::from(has_most_frequent)..].concat();
        outliers.sort_unstable();
        settings_by_nodes.entry(outliers).or_default().push(key.to_owned());
    }
    settings_by_nodes.into_iter().map(|(nodes, settings)| Difference { nodes, settings }).collect()
}
