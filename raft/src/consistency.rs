//! Compares this replica with each other member, and keeps a ledger that may be wrong from spreading.
//!
//! ```text
//!   every few seconds, and before a snapshot is sent, a backup is taken or the ledger is verified:
//!     ledgers differ -> ask the voters -> a majority has another ledger: this node stops, and is rebuilt
//!                                      -> a majority has this one:       report it until the other node is rebuilt
//!                                      -> no majority:                   report it, and send no snapshot
//!     states differ  -> warn
//! ```
//! A node that has applied the log by itself is an independent witness, but one that has installed a snapshot only
//! repeats its sender. So a disputed ledger must not be copied, not even to an empty node: the copy would outvote the
//! node that may be right.
//!
//! A mismatch of ledgers is stored in the data directory. It ends only when the two agree at that entry, or when the
//! other node is no longer a member.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_storage::files;
use campanile_storage::ledger::LedgerReader;
use futures_util::future::{BoxFuture, join_all};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;

use crate::fatal::Fatal;
use crate::ledger_check::{LedgerCheckError, LedgerChecker};
use crate::settings::Options;
use crate::state_hash::{StateHash, StateHasher};
use crate::transport::client::PeerClient;
use crate::transport::digest::{self, ReplicaSummary};
use crate::transport::snapshot_stream::SnapshotPrecondition;
use crate::types::{Membership, Peer, TypeConfig};
use crate::view::AppliedState;
use crate::{quarantine, runtime};

/// The file with a line for each member whose ledger differs.
const MISMATCHES: &str = "ledger-mismatches";

/// What this node has found about the other members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsistencyReport {
    pub ledger_mismatches: BTreeMap<NodeId, LedgerMismatch>,
    /// The nodes whose ledger was equal in the last comparison, as far as both had applied the log.
    pub equal_ledgers: BTreeSet<NodeId>,
    /// The last comparison of the state with each node.
    pub states: BTreeMap<NodeId, StateComparison>,
}

/// The ledger of another node differs from that of this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LedgerMismatch {
    /// The first entry at which they are known to differ.
    pub index: LogIndex,
    /// True if a majority of the voters has the ledger of this node.
    pub is_own_confirmed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateComparison {
    pub index: LogIndex,
    pub is_equal: bool,
}

/// Why the ledger of this node must not be copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ledger of this node differs from that of node {other} at entry {index}, and no quorum confirms it"
)]
pub struct DisputedLedger {
    other: NodeId,
    index: LogIndex,
}

impl ConsistencyReport {
    /// Fails if the ledger of this node may be the wrong one.
    pub fn check_undisputed(&self) -> Result<(), DisputedLedger> {
        match self.ledger_mismatches.iter().find(|(_, mismatch)| !mismatch.is_own_confirmed) {
            Some((other, mismatch)) => Err(DisputedLedger { other: *other, index: mismatch.index }),
            None => Ok(()),
        }
    }
}

type Metrics = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

pub(crate) struct ConsistencyChecker {
    node: u64,
    file: PathBuf,
    reader: LedgerReader,
    view: Arc<AppliedState>,
    client: Arc<PeerClient>,
    fatal: Fatal,
    ledgers: LedgerChecker,
    pub(crate) hasher: Arc<StateHasher>,
    /// The source of the membership. It is set once openraft runs, whose network needs this checker first.
    pub(crate) metrics: OnceLock<Metrics>,
    report: Mutex<ConsistencyReport>,
}

impl ConsistencyChecker {
    pub(crate) fn new(
        node: u64,
        options: &Options,
        reader: LedgerReader,
        view: Arc<AppliedState>,
        client: Arc<PeerClient>,
        fatal: Fatal,
    ) -> Self {
        let file = options.data.join(MISMATCHES);
        let report = ConsistencyReport { ledger_mismatches: load(&file), ..ConsistencyReport::default() };
        let fetch = digest::fetcher(Arc::clone(&client));
        Self {
            node,
            file,
            ledgers: LedgerChecker::new(node, options.data.clone(), reader.clone(), fetch),
            reader,
            view,
            client,
            fatal,
            hasher: Arc::new(StateHasher::new(options.hash_state_every)),
            metrics: OnceLock::new(),
            report: Mutex::new(report),
        }
    }

    pub(crate) async fn run(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(runtime::poll_interval(interval)).await;
            self.hasher.hash_pending().await;
            self.compare().await;
        }
    }

    /// Returns the result of the comparisons so far.
    pub(crate) fn report(&self) -> ConsistencyReport {
        self.report.lock().clone()
    }

    pub(crate) fn summary(&self) -> ReplicaSummary {
        ReplicaSummary { applied: digest::applied(&self.reader, &self.view), states: self.hasher.recent() }
    }

    /// Compares this node with all members now. It stops soon afterwards if a majority has another ledger.
    pub(crate) async fn compare(&self) -> ConsistencyReport {
        let Some(metrics) = self.metrics.get() else { return self.report() };
        let stored = Arc::clone(&metrics.borrow_watched().membership_config);
        let members = stored.membership();
        let others = members.nodes().filter(|(node, _)| **node != self.node);
        let equal = join_all(others.map(|(node, peer)| async move {
            (self.compare_with(&(*node, peer.clone())).await?).then_some(NodeId(*node))
        }))
        .await;
        self.update(|report| {
            report.ledger_mismatches.retain(|node, _| members.get_node(&node.0).is_some());
            report.states.retain(|node, _| members.get_node(&node.0).is_some());
            report.equal_ledgers = equal.into_iter().flatten().collect();
        });
        for (other, mismatch) in self.report().ledger_mismatches {
            if !mismatch.is_own_confirmed && self.ask_majority(mismatch.index.0, members).await {
                self.report
                    .lock()
                    .ledger_mismatches
                    .entry(other)
                    .and_modify(|known| known.is_own_confirmed = true);
            }
        }
        self.report()
    }

    /// Returns true if a majority of the voters has the ledger of this node up to the entry `index`. If a majority has
    /// another one, this node stops, and its next start moves its data aside.
    pub(crate) async fn ask_majority(&self, index: u64, members: &Membership) -> bool {
        match self.ledgers.is_confirmed(index, members).await {
            Ok(is_confirmed) => return is_confirmed,
            Err(LedgerCheckError::Storage(error)) => self.fatal.stop(error.to_string()),
            Err(LedgerCheckError::Differs(divergence)) => {
                runtime::spawn(quarantine::stop_soon(self.fatal.clone(), divergence.to_string()));
            }
        }
        false
    }

    /// Compares this node with one member, and returns whether their ledgers are equal. `None` if that is unknown.
    async fn compare_with(&self, member: &(u64, Peer)) -> Option<bool> {
        let other = NodeId(member.0);
        let own = self.summary();
        let theirs = digest::fetch_summary(&self.client, member).await?;
        self.compare_states(other, &own.states, &theirs.states);
        let index = own.applied.min(theirs.applied);
        let is_equal = self.ledgers.digests_match(member, index).await?;
        let known = self.report.lock().ledger_mismatches.get(&other).map(|known| known.index.0);
        match known {
            Some(known) if is_equal && known <= index => {
                tracing::info!(node = other.0, "the ledgers of this node and another agree again");
                self.update(|report| _ = report.ledger_mismatches.remove(&other));
            }
            // The voters are asked about the known entry, so it must be one that retention has left.
            Some(known) if known >= self.reader.floor() => {}
            _ if is_equal => {}
            _ => {
                let (_, index) = self.ledgers.bisect(member, self.reader.floor().min(index), index).await;
                tracing::error!(node = other.0, index, "the ledgers of this node and another differ");
                let mismatch = LedgerMismatch { index: LogIndex(index), is_own_confirmed: false };
                self.update(|report| _ = report.ledger_mismatches.insert(other, mismatch));
            }
        }
        Some(is_equal)
    }

    /// Compares the newest state that both nodes have hashed.
    fn compare_states(&self, other: NodeId, own: &[StateHash], theirs: &[StateHash]) {
        let Some(newest) = own.iter().find(|own| theirs.iter().any(|it| it.index == own.index)) else {
            return;
        };
        let is_equal = theirs.contains(newest);
        let before = self
            .report
            .lock()
            .states
            .insert(other, StateComparison { index: LogIndex(newest.index), is_equal });
        if !is_equal && before.is_none_or(|before| before.is_equal) {
            tracing::warn!(
                node = other.0,
                index = newest.index,
                "the states of this node and another differ"
            );
        }
    }

    /// Changes the report, and stores its mismatches if they have changed.
    fn update(&self, change: impl FnOnce(&mut ConsistencyReport)) {
        let mut report = self.report.lock();
        let before = report.ledger_mismatches.clone();
        change(&mut report);
        if report.ledger_mismatches != before
            && let Err(error) = store(&self.file, &report.ledger_mismatches)
        {
            tracing::warn!(%error, "cannot record which ledgers differ, so a restart has to compare them again");
        }
    }
}

impl SnapshotPrecondition for ConsistencyChecker {
    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.compare().await.check_undisputed().map_err(|disputed| disputed.to_string()) })
    }
}

impl std::fmt::Debug for ConsistencyChecker {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("ConsistencyChecker").field("report", &self.report).finish_non_exhaustive()
    }
}

fn store(file: &Path, mismatches: &BTreeMap<NodeId, LedgerMismatch>) -> std::io::Result<()> {
    if mismatches.is_empty() {
        return files::remove_if_exists(file);
    }
    files::write_atomically(file, |out| {
        mismatches.iter().try_for_each(|(node, it)| writeln!(out, "node {node} at entry {}", it.index))
    })
}

fn load(file: &Path) -> BTreeMap<NodeId, LedgerMismatch> {
    let parse = |line: &str| {
        let (node, index) = line.strip_prefix("node ")?.split_once(" at entry ")?;
        let mismatch = LedgerMismatch { index: LogIndex(index.parse().ok()?), is_own_confirmed: false };
        Some((NodeId(node.parse().ok()?), mismatch))
    };
    std::fs::read_to_string(file).unwrap_or_default().lines().filter_map(parse).collect()
}
