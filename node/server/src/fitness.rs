//! Decides whether a node is fit, which means ready to lead and to run jobs: it has caught up, its clock is right, and
//! it has the keys for secrets. Pure calculation, no IO.
//!
//! ```text
//!   membership, commit index, clocks, keys ─> evaluate ─> Option<Unfit> ─> report to the other nodes
//!                                                              │                      │
//!                                                              └──────> Fitness <─────┘
//!                              readiness · leadership · attempts · writes of secrets · cluster status
//! ```
//! Each node evaluates itself, so all nodes show the same reason. A node of an earlier release does not, and the others
//! evaluate it from what they can observe.
//!
//! An unfit node fails its readiness check, but it hands over the leadership and the attempts only to a node that is
//! **fitter**. So a fault that affects all nodes stops no work that they can still do, and the leadership cannot move
//! in a cycle.

mod judge;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use campanile_core::id::NodeId;
use serde::{Deserialize, Serialize};

pub(crate) use judge::{Facts, clock_jump};
pub use settings::{Difference, SharedSettings};

/// What makes a node unfit, in order of increasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It lacks a key for secrets that other nodes have.
    SecretsKey,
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

/// Why a node is not fit. Nodes send this to each other, so its JSON names never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfit {
    /// The most severe cause.
    pub cause: Cause,
    /// The number of secrets that other nodes can read, and this one cannot.
    #[serde(default)]
    pub unreadable_secrets: usize,
    /// The reason and the remedy, to follow "node 2 is not fit:".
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
    /// Its own verdict. `None` from a node of an earlier release.
    pub verdict: Option<Verdict>,
    /// The ids of its keys for secrets. The first one encrypts.
    pub secret_keys: Vec<String>,
    /// Its settings that must be the same on all nodes. Empty from a node of an earlier release.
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

impl Cause {
    /// Returns its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SecretsKey => "secrets_key",
            Self::LogTime => "log_time",
            Self::Clock => "clock",
            Self::Behind => "behind",
            Self::Learner => "learner",
            Self::Other => "other",
        }
    }

    /// Returns true if a leader with this fault cannot run jobs on time, not even those without a secret.
    pub fn stops_jobs(self) -> bool {
        self > Self::SecretsKey
    }

    /// Returns true if the state of such a node may be far from that of the leader.
    pub fn lacks_data(self) -> bool {
        self >= Self::Behind
    }
}

impl NodeFitness {
    /// Returns why it is not fit. `None` also if it is unknown or lost.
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
    pub fn of(&self, id: NodeId) -> Option<&NodeFitness> {
        self.nodes().find(|node| node.id == id)
    }

    /// Returns true if this node sends webhooks and writes backups.
    pub fn takes_attempts(&self) -> bool {
        self.own.unfit().is_none_or(|unfit| !unfit.cause.lacks_data() && !self.may_have_fitter_voter())
    }

    /// Returns why clients should use another node. A wrong clock is no reason, because the leader's time applies to
    /// their requests.
    pub fn unfit_for_clients(&self) -> Option<&Unfit> {
        self.own.unfit().filter(|unfit| unfit.cause.lacks_data()).or_else(|| self.unfit_for_secrets())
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
        self.of(id).map_or((false, None), |node| (node.verdict == Verdict::Lost, node.rank()))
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
            return Some(format!("the leader is not fit, and another node takes over: {}", unfit.detail));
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

/// Returns "node 3", or "nodes 1, 2".
fn node_names(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
