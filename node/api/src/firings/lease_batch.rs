//! One request of a worker that settles many leases and takes new ones.

use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::lease::{LeaseRequest, LeasedFiring, MAX_LEASES, SettleRequest, SettleResponse};
use super::lease_id::LeaseId;
use crate::wire::object_reader::{FromJson, Json, from_json};

/// Reports the results of several attempts, and leases further firings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SettleBatch {
    /// The results, at most 100.
    #[schema(required = false, max_items = 100)]
    pub reports: Vec<LeaseReport>,
    /// The firings to lease. It cannot have `wait`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<LeaseRequest>,
}

/// The result of the attempt of one lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct LeaseReport {
    /// The id of the lease.
    #[serde(serialize_with = "as_text")]
    #[schema(value_type = String)]
    pub lease: LeaseId,
    /// The result.
    #[serde(flatten)]
    pub result: SettleRequest,
}

/// The result of a [`SettleBatch`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SettleBatchResult {
    /// The attempts that were settled, in the order of the reports.
    pub settled: Vec<SettleResponse>,
    /// The reports that do not count, because their leases are lost.
    pub lost: Vec<LostLease>,
    /// The new leases.
    pub leases: Vec<LeasedFiring>,
}

/// A lease that had ended before its report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LostLease {
    /// The id of the lease.
    pub lease: String,
    /// Why it has ended.
    pub detail: String,
}

from_json!(SettleBatch { reports, lease } => |batch, fields| {
    if batch.reports.len() > MAX_LEASES as usize {
        fields.add_error("reports", format!("more than {MAX_LEASES} reports"), "send several requests");
    }
    if batch.lease.as_ref().is_some_and(|lease| lease.wait.0 > Span::ZERO) {
        fields.add_error_at_key("lease", "wait", "would delay the response to the reports", "leave it out");
    }
});

impl FromJson for LeaseReport {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            let (lease, result) =
                (fields.required("lease", "is missing", LEASE_HINT), SettleRequest::read(fields));
            Some(Self { lease: lease?, result: result? })
        })
    }
}

const LEASE_HINT: &str = "the field `lease` of a lease, which starts with lse_";

impl FromJson for LeaseId {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.text()?.parse().map_err(|_| json.add_error("is not a lease id", LEASE_HINT)).ok()
    }
}

fn as_text<S: serde::Serializer>(lease: &LeaseId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(lease)
}
