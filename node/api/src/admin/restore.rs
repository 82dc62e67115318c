//! The gap of a restore as JSON: the work that the lost cluster may have done.

use campanile_core::plan::GapWork as CoreWork;
use campanile_core::state::MachineState;
use campanile_core::state::recovery_window::Gap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::{FromJson, Json};
use crate::wire::time::Rfc3339;

/// The most schedules that a [`RestoreGap`] names.
const MAX_LISTED: usize = 10_000;

/// The time between a backup and its restore, and the work in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreGap {
    /// The time of the backup.
    pub from: Rfc3339,
    /// The time of the restore.
    pub until: Rfc3339,
    /// The number of schedules that have work in it.
    pub schedules: usize,
    /// The first 10,000 of them, by name.
    pub items: Vec<GapWork>,
    /// The API tokens that the restore has brought back as they were, even if they were revoked or rotated after the backup.
    #[serde(default)]
    pub tokens: Vec<String>,
}

/// The work of one schedule that the lost cluster may have done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GapWork {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The number of its scheduled times.
    pub times: u64,
    /// The first of them.
    pub first: Option<Rfc3339>,
    /// The last of them.
    pub last: Option<Rfc3339>,
    /// How many of them its `catch_up` would fire now.
    pub fires: u64,
    /// The number of its timers.
    pub timers: u64,
    /// The keys of the first ten.
    pub keys: Vec<String>,
    /// The number of its firings that have not ended.
    pub unfinished: u64,
    /// The number of times that its backfill has still to run.
    #[serde(default)]
    pub backfill: u64,
    /// The schedules whose runs may have started it, through `on_success`, `on_failure` or `after`.
    #[serde(default)]
    pub follows: Vec<String>,
    /// If true, none of this starts. It ends as `unknown`, unless its worker still reports it.
    pub at_most_once: bool,
}

/// Ends the hold of a restored cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ToSchema)]
pub struct ReleaseRequest {
    /// `run` lets `catch_up` decide about the times of the gap, and fires its timers. `skip` runs nothing of the gap.
    #[schema(value_type = String, pattern = "^(run|skip)$")]
    pub gap: GapChoice,
}

/// What becomes of the work in a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapChoice {
    /// It runs as after an outage.
    Run,
    /// It does not run.
    Skip,
}

impl RestoreGap {
    /// Returns a gap of this state, with its work.
    #[must_use]
    pub fn of(state: &MachineState, gap: &Gap, work: &[CoreWork]) -> Self {
        let shown = |work: &CoreWork| GapWork {
            schedule: work.name.to_string(),
            times: work.times,
            first: work.range.map(|(first, _)| Rfc3339(first)),
            last: work.range.map(|(_, last)| Rfc3339(last)),
            fires: work.fires,
            timers: work.timers,
            keys: work.keys.iter().map(ToString::to_string).collect(),
            unfinished: work.unfinished,
            backfill: work.backfill,
            follows: work.follows.iter().map(ToString::to_string).collect(),
            at_most_once: work.is_at_most_once,
        };
        let tokens =
            state.tokens().iter().filter(|(_, it)| it.rotated_at <= gap.until && !it.has_expired(gap.until));
        Self {
            from: Rfc3339(gap.from),
            until: Rfc3339(gap.until),
            schedules: work.len(),
            items: work.iter().take(MAX_LISTED).map(shown).collect(),
            tokens: tokens.map(|(name, _)| name.to_string()).collect(),
        }
    }
}

impl FromJson for GapChoice {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.enum_value(&[("run", Self::Run), ("skip", Self::Skip)])
    }
}

impl FromJson for ReleaseRequest {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| Some(Self { gap: fields.required("gap", "is missing", "\"run\" or \"skip\"")? }))
    }
}
