//! Backfills as JSON: the request, the dry run and the status.

use campanile_core::model::backfill::{Backfill as CoreBackfill, BackfillState};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::primitives::id::BackfillId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;
use crate::wire::time::{DurationText, Rfc3339};

/// The prefix of a backfill id.
const PREFIX: &str = "bkf_";

/// A backfill: runs the scheduled times of a past range.
#[derive(Debug, Clone, ToSchema)]
pub struct BackfillRequest {
    /// The schedule, `namespace/name`.
    #[schema(
        value_type = String,
        pattern = "^([A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*/)?[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$"
    )]
    pub schedule: ScheduleName,
    /// The start of the range, exclusive.
    pub after: Rfc3339,
    /// The end of the range, inclusive. At most, and by default, the time up to which the schedule is decided.
    pub until: Option<Rfc3339>,
    /// Whether scheduled times that already fired run again.
    #[schema(required = false)]
    pub refire: bool,
    /// What happens if another firing of the schedule is active. The default is the schedule's policy if that is
    /// `auto` or `allow`, else `queue_all`. With `auto` and `queue_all`, the firings run one after another, and none is
    /// skipped.
    #[schema(value_type = Option<String>, pattern = "^(auto|allow|skip|queue_one|queue_all|replace|terminate)$")]
    pub overlap: Option<Overlap>,
    /// The minimum time between two firings.
    #[schema(required = false)]
    pub pace: DurationText,
    /// The maximum number of unfinished firings of the backfill.
    #[schema(required = false, default = 10, minimum = 1, maximum = 10000)]
    pub max_in_flight: u32,
    /// Returns the counts without creating the backfill.
    #[schema(required = false)]
    pub dry_run: bool,
}

from_json!(BackfillRequest {
    schedule: "the schedule as namespace/name",
    after: "the start of the range (exclusive), such as \"2026-12-01T00:00:00Z\"",
    until,
    refire,
    overlap,
    pace,
    max_in_flight in (1..=10_000) = 10,
    dry_run,
});

/// The result of a backfill request with `dry_run`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackfillDryRun {
    /// Always true. Nothing was created.
    pub dry_run: bool,
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The start of the range, exclusive.
    pub after: Rfc3339,
    /// The end of the range, inclusive. It is not later than the time up to which the schedule is decided.
    pub until: Rfc3339,
    /// The number of scheduled times in the range.
    pub instants: u64,
    /// The number of scheduled times that would fire, before the overlap policy applies.
    pub would_fire: u64,
    /// The number of scheduled times that would be left out, since they already fired.
    pub already_fired: u64,
}

/// A backfill and its progress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Backfill {
    /// The id of the backfill: `bkf_` and a number.
    pub id: String,
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The uid of the schedule.
    pub uid: String,
    /// The start of the range, exclusive.
    pub after: Rfc3339,
    /// The end of the range, inclusive.
    pub until: Rfc3339,
    /// Whether scheduled times that already fired run again.
    pub refire: bool,
    /// What happens if another firing of the schedule is active.
    pub overlap: String,
    /// The minimum time between two firings.
    pub pace: DurationText,
    /// The maximum number of unfinished firings of the backfill.
    pub max_in_flight: u32,
    /// `running`, `completed`, `cancelled` or `failed`.
    #[schema(pattern = "^(running|completed|cancelled|failed)$")]
    pub state: String,
    /// Why it failed.
    pub reason: Option<String>,
    /// The number of scheduled times in the range when the backfill was created.
    pub instants: u64,
    /// The backfill has processed all scheduled times up to this one.
    pub position: Rfc3339,
    /// The number of firings that it created.
    pub fired: u64,
    /// The number of scheduled times that were left out, since they already fired.
    pub already_fired: u64,
    /// The number of scheduled times that the overlap policy skipped.
    pub skipped: u64,
    /// The number of its firings that have not ended.
    pub in_flight: u32,
    /// The number of its firings that succeeded.
    pub succeeded: u64,
    /// The number of its firings that ended in any other way.
    pub failed: u64,
    /// The processed share of the range, from 0 to 1. It is 1 when the backfill is completed.
    pub progress: f64,
    /// When the backfill was created.
    pub created_at: Rfc3339,
    /// When the backfill ended.
    pub ended_at: Option<Rfc3339>,
    /// The user who created the backfill.
    pub created_by: String,
}

impl From<&CoreBackfill> for Backfill {
    fn from(backfill: &CoreBackfill) -> Self {
        let plan = &backfill.plan;
        Self {
            id: backfill_id(backfill.id),
            schedule: backfill.name.to_string(),
            uid: backfill.uid.to_string(),
            after: Rfc3339(plan.after),
            until: Rfc3339(plan.until),
            refire: plan.refire,
            overlap: plan.overlap.as_str().into(),
            pace: DurationText(plan.pace),
            max_in_flight: plan.max_in_flight,
            state: backfill_state_name(&backfill.state).into(),
            reason: match &backfill.state {
                BackfillState::Failed(reason) => Some(reason.to_string()),
                _ => None,
            },
            instants: backfill.instants,
            position: Rfc3339(backfill.position),
            fired: backfill.fired,
            already_fired: backfill.already_fired,
            skipped: backfill.skipped,
            in_flight: backfill.unfinished,
            succeeded: backfill.succeeded,
            failed: backfill.failed,
            progress: progress(backfill),
            created_at: Rfc3339(backfill.created_at),
            ended_at: backfill.ended_at.map(Rfc3339),
            created_by: backfill.by.to_string(),
        }
    }
}

/// Returns the processed share of the range, at most 1: an edit of the schedule can add scheduled times that `instants`
/// does not count.
fn progress(backfill: &CoreBackfill) -> f64 {
    let gone_through = backfill.fired + backfill.already_fired + backfill.skipped;
    match backfill.state {
        BackfillState::Completed => 1.0,
        _ if backfill.instants == 0 => 0.0,
        _ => (gone_through as f64 / backfill.instants as f64).min(1.0),
    }
}

/// Returns the public id of a backfill: `bkf_` and its number.
#[must_use]
pub fn backfill_id(id: BackfillId) -> String {
    format!("{PREFIX}{id}")
}

/// Parses a public id. Returns `None` if the text is not one.
#[must_use]
pub fn parse_backfill_id(text: &str) -> Option<BackfillId> {
    let digits = text.strip_prefix(PREFIX)?;
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number).map(BackfillId)
}

/// The names of the backfill states.
pub const STATES: [&str; 4] = ["running", "completed", "cancelled", "failed"];

/// Returns the name of a backfill state.
#[must_use]
pub const fn backfill_state_name(state: &BackfillState) -> &'static str {
    match state {
        BackfillState::Running => STATES[0],
        BackfillState::Completed => STATES[1],
        BackfillState::Cancelled => STATES[2],
        BackfillState::Failed(_) => STATES[3],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backfill_ids_are_parsed_and_other_texts_are_rejected() {
        assert_eq!(parse_backfill_id(&backfill_id(BackfillId(42))), Some(BackfillId(42)));
        for bad in ["", "42", "bkf_", "bkf_+1", "bkf_x", "frg_1", "bkf_99999999999999999999"] {
            assert_eq!(parse_backfill_id(bad), None, "{bad}");
        }
    }
}
