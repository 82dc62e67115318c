//! Gathers the facts for [`Fitness`]: those of this node from consensus and its clock, the others from their
//! statements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::primitives::id::NodeId;
use campanile_raft::{ClusterStatus, Consensus, Member, runtime};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::clock_skew::ClockSkewMonitor;
use crate::auth::secret_cipher;
use crate::fitness::{Facts, Fitness, NodeFitness, Statement, Verdict};

/// How long a result is cached, because computing it counts the keys of up to 10,000 secrets.
const MAX_AGE: Duration = Duration::from_millis(50);
/// A node that has not responded for this long is lost. It is polled every second.
const LOST_AFTER: Duration = Duration::from_secs(5);

/// The source of the [`Fitness`] of a running node.
pub(super) struct FitnessView {
    consensus: Consensus,
    clocks: ClockSkewMonitor,
    own: Arc<Statement>,
    cache: Mutex<FitnessCache>,
}

#[derive(Default)]
struct FitnessCache {
    /// The last statement of each other node, and its time. Without one, the time at which the node was first asked.
    statements: BTreeMap<NodeId, (Instant, Option<Arc<Statement>>)>,
    result: Option<(Instant, Arc<Fitness>)>,
}

impl FitnessView {
    /// `own` has the keys and the settings of this node.
    pub(super) fn new(consensus: Consensus, clocks: ClockSkewMonitor, own: Statement) -> Self {
        Self { consensus, clocks, own: Arc::new(own), cache: Mutex::default() }
    }

    /// Records the response of a node, or that there was none.
    pub(super) fn record(&self, node: NodeId, statement: Option<Statement>) {
        let mut cache = self.cache.lock();
        let last = cache.statements.entry(node).or_insert((Instant::now(), None));
        if let Some(statement) = statement {
            *last = (Instant::now(), Some(Arc::new(statement)));
        }
        cache.result = None;
    }

    pub(super) fn get(&self) -> Arc<Fitness> {
        let mut cache = self.cache.lock();
        if let Some((_, fitness)) = cache.result.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return Arc::clone(fitness);
        }
        let status = self.consensus.status();
        cache.statements.retain(|node, _| status.members.iter().any(|member| member.node == *node));
        let fitness = Arc::new(self.evaluate(&status, &cache));
        cache.result = Some((Instant::now(), Arc::clone(&fitness)));
        fitness
    }

    fn evaluate(&self, status: &ClusterStatus, cache: &FitnessCache) -> Fitness {
        let machine = self.consensus.machine();
        let (own, others): (Vec<&Member>, Vec<&Member>) =
            status.members.iter().partition(|member| member.node == status.node);
        let mut fitness = Fitness {
            own: NodeFitness {
                id: status.node,
                is_voter: own.iter().any(|member| member.voter),
                verdict: Verdict::Fit,
                statement: Some(Arc::clone(&self.own)),
            },
            others: others.iter().map(|member| cache.stated(member)).collect(),
            stored_keys: secret_cipher::keys_in_use(&machine),
        };
        let facts = Facts {
            is_caught_up: status.is_caught_up,
            format: machine.format_level(),
            lag: status.committed.0.saturating_sub(status.applied.0),
            snapshot: status.awaited_snapshot.clone(),
            is_disk_degraded: self.consensus.progress().is_disk_degraded,
            now: self.clocks.now(),
            skew: self.clocks.skew(),
            log_time: machine.clock(),
        };
        fitness.own.verdict = fitness.evaluate(&fitness.own, &facts, self.clocks.policy());
        fitness
    }
}

impl FitnessCache {
    /// Returns a member as it has described itself.
    fn stated(&self, member: &Member) -> NodeFitness {
        let (verdict, statement) = match self.statements.get(&member.node) {
            Some((at, _)) if at.elapsed() >= runtime::poll_interval(LOST_AFTER) => (Verdict::Lost, None),
            Some((_, Some(statement))) => (statement.verdict.clone(), Some(Arc::clone(statement))),
            Some((_, None)) | None => (Verdict::Unknown, None),
        };
        NodeFitness { id: member.node, is_voter: member.voter, verdict, statement }
    }
}
