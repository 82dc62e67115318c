//! Changes of a schedule's watermark as JSON.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::firings::backfill::Backfill;
use crate::wire::object_reader::from_json;
use crate::wire::time::Rfc3339;

/// Runs past times again, or skips future ones.
#[derive(Debug, ToSchema)]
pub struct SetWatermarkRequest {
    /// A time before the watermark runs all scheduled times after it again, with a backfill. A time in the future skips
    /// all scheduled times up to it.
    pub to: Rfc3339,
    /// Returns the counts without changing anything.
    #[schema(required = false)]
    pub dry_run: bool,
}

/// The result of setting the watermark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SetWatermarkResponse {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The requested time.
    pub to: Rfc3339,
    /// The current watermark. It does not change if past times run again.
    pub watermark: Rfc3339,
    /// `back` for past times, `ahead` for future ones.
    pub direction: String,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// The number of scheduled times that would run, before the overlap policy applies. `null` unless this was a dry
    /// run.
    pub fires: Option<u64>,
    /// The number of scheduled times that would be skipped. `null` unless this was a dry run.
    pub skips: Option<u64>,
    /// The backfill that runs the past times.
    pub backfill: Option<Backfill>,
}

/// Returns the name of a direction.
#[must_use]
pub const fn direction_name(is_back: bool) -> &'static str {
    if is_back { "back" } else { "ahead" }
}

from_json!(SetWatermarkRequest { to: "a time before the watermark or in the future", dry_run });
