//! The result of a ledger verification as JSON.

use std::collections::BTreeMap;

use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The maximum wait for decisions that are due. A scheduled time that is undecided by then counts as missing, so a
/// longer wait changes nothing.
pub const MAX_WAIT: Span = Span::from_secs(120);

/// The result of a verification: whether the ledger has a correct decision for every scheduled time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyReport {
    /// Whether the ledger has no errors: nothing is missing, doubled, phantom, early, never started or out of order,
    /// the hash chain is intact, and no other node has a ledger that contradicts it.
    pub clean: bool,
    /// The node whose ledger was verified. Left out for a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The number of schedules in the ledger, including deleted ones.
    pub schedules: u64,
    /// The number of scheduled times that were decided.
    pub decided: u64,
    /// The number of scheduled times that fired.
    pub fired: u64,
    /// The number of scheduled times that were skipped, by reason.
    pub skipped: BTreeMap<String, u64>,
    /// The number of firings without a scheduled time of their own: triggers, timers, backfills, reruns and follow-ups.
    pub unscheduled: u64,
    /// The number of timers that fired. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timers_fired: Option<u64>,
    /// The number of timers that wait. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timers_waiting: Option<u64>,
    /// The number of scheduled times that were never decided, and of timers that never fired.
    pub missing: u64,
    /// The number of scheduled times that were decided twice, and of firings that ended twice.
    pub doubled: u64,
    /// The number of decisions and attempts without a cause.
    pub phantom: u64,
    /// The number of events that happened too early.
    pub early: u64,
    /// The number of attempts that ended, but never started.
    pub never_started: u64,
    /// The number of values that decreased, although they can only grow: positions, times, epochs and fencing tokens.
    pub out_of_order: u64,
    /// The number of due scheduled times that can still be decided in time. See `retry_at`.
    pub pending: u64,
    /// The number of firings that had not ended at the end of the ledger.
    pub undelivered: u64,
    /// The number of rows that could not be checked, since retention has deleted earlier rows.
    pub unverified: u64,
    /// All scheduled times up to this time were checked. `null` if the ledger is empty. For a node, this is the time of
    /// the request, unless scheduled times are pending.
    pub until: Option<Rfc3339>,
    /// When to verify again if scheduled times are pending. By then, each of them is decided or missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<Rfc3339>,
    /// Whether a leader confirmed that this node has all committed rows. If not, `until` is at most the time of its
    /// last row. Left out for a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up_to_date: Option<bool>,
    /// The other nodes whose ledgers were compared with this one and are equal, as far as both have applied the log.
    /// Left out for a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matching_nodes: Option<Vec<u64>>,
    /// The result for the hash chain.
    pub chain: ChainReport,
    /// The errors in the order of the ledger. At most 100 of each kind.
    pub violations: Vec<VerifyFailure>,
    /// The time zone data of a leader, if it differs from the data of this program. Scheduled times can then differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones_differ: Option<String>,
}

/// The hash chain of a ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainReport {
    /// Whether the chain is intact.
    pub ok: bool,
    /// The last row. `null` if the ledger is empty.
    pub head: Option<ChainHead>,
    /// The number of rows.
    pub rows: u64,
    /// The number of recorded ledger ends that were compared with the chain.
    pub compared: u64,
    /// The number of heads from the request that match the chain. A head that does not match counts as a break.
    pub heads: u64,
    /// The first break.
    pub broken: Option<ChainBreak>,
    /// The number of breaks.
    pub breaks: u64,
}

/// The last row of a hash chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainHead {
    /// The position of the row, `index.n`.
    pub position: String,
    /// The running hash of all rows up to this one, 32 hexadecimal digits. It is the same on every node.
    pub hash: String,
}

/// A break in the hash chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainBreak {
    /// The position of the row. If a file is damaged or incomplete, the last correct row, or `null` if there is none.
    pub position: Option<String>,
    /// The reason.
    pub why: String,
}

/// An error that the verification found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyFailure {
    /// `missing`, `doubled`, `phantom`, `early`, `never_started` or `out_of_order`. `chain` for a break in the hash
    /// chain, or for a hash that differs from that of another node.
    #[schema(pattern = "^(missing|doubled|phantom|early|never_started|out_of_order|chain)$")]
    pub fault: String,
    /// The position of the row, `index.n`. `null` if the error shows only at the end of the ledger.
    pub position: Option<String>,
    /// The schedule, `namespace/name`.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: Option<String>,
    /// The scheduled time. If several are affected, the first one.
    pub scheduled_at: Option<Rfc3339>,
    /// The actual and the expected value.
    pub detail: String,
}

/// The progress of a verification, as an event of the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// The number of checked rows.
    pub rows: u64,
    /// The total number of rows.
    pub of: u64,
}
