//! The audit log: who changed something, when, from where, and what.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::ledger::LedgerRow;
use crate::wire::time::Rfc3339;

/// A request of a user that changed something.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// The position of the entry in the ledger, `index.n`.
    pub position: String,
    /// When the request was committed.
    pub at: Rfc3339,
    /// The user: the name of a token, `admin`, or a user of the identity provider.
    pub user: String,
    /// The IP address of the client, or of the proxy in front of the node.
    pub address: String,
    /// The id of the node that received the request.
    pub node: u64,
    /// The operation, such as `put_schedule` or `take_backup`.
    pub operation: String,
    /// The ledger rows that the request caused, at most 20.
    pub changes: Vec<LedgerRow>,
    /// The number of further rows that it caused.
    pub more_changes: u64,
    /// The names of the schedules in `changes`, by their uid. Left out if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: BTreeMap<String, String>,
    /// The top-level fields that it changed in those schedules, by their uid. Left out if it changed no existing one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, BTreeSet<String>>,
}
