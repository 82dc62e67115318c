//! The request bodies of pause, resume, trigger and rerun, whose fields are all optional, and that for the last success.

use campanile_core::machine::command::WaitingFirings;
use campanile_core::model::definition::Overlap;
use campanile_core::plan::{FiringOverrides, PauseOptions, ResumeFrom};
use serde::Serialize;
use utoipa::ToSchema;

use crate::wire::label::check_note;
use crate::wire::object_reader::{FromJson, Json, from_json};
use crate::wire::payload::Payload;
use crate::wire::time::Rfc3339;

/// Pauses a schedule.
#[derive(Debug, ToSchema)]
pub struct PauseRequest {
    /// The reason, for people.
    #[schema(required = false)]
    pub note: String,
    /// Resumes the schedule automatically at this time. A pause that is open or ends later stays as it is.
    pub until: Option<Rfc3339>,
    /// Replaces a pause that is open or ends later. The default is `false`.
    #[schema(required = false)]
    pub replace: bool,
    /// What happens to firings that wait: `run`, `hold` until the schedule is resumed, or `cancel`. By default, scheduled runs
    /// are skipped if a later one makes up for them, and all others are held.
    #[schema(required = false, value_type = String, pattern = "^(run|hold|cancel)$")]
    pub waiting: Option<WaitingFirings>,
}

/// Resumes a paused schedule.
#[derive(Debug, ToSchema)]
pub struct ResumeRequest {
    /// Whether scheduled times in the pause run under the catch-up policy. The default is `false`, or `true` if the
    /// policy is `{"mode": "all", "window": "unlimited"}` (`automatic_backfill`).
    pub catch_up: Option<bool>,
}

/// Runs a schedule once, now.
#[derive(Debug, ToSchema)]
pub struct TriggerRequest {
    /// Replaces the payload of the definition.
    #[schema(required = false)]
    pub payload: Payload,
    /// Replaces the overlap policy of the definition.
    #[schema(value_type = Option<String>, pattern = "^(allow|skip|queue_one|queue_all|replace|terminate)$")]
    pub overlap: Option<Overlap>,
    /// The scheduled time of the firing, not later than now. If it already fired, it runs again.
    pub scheduled_at: Option<Rfc3339>,
}

/// Runs a firing again.
#[derive(Debug, ToSchema)]
pub struct RerunFiringRequest {
    /// The payload to send. The default is that of the firing's trigger, or else of the definition.
    #[schema(required = false)]
    pub payload: Payload,
    /// Replaces the overlap policy of the definition.
    #[schema(value_type = Option<String>, pattern = "^(allow|skip|queue_one|queue_all|replace|terminate)$")]
    pub overlap: Option<Overlap>,
    /// Fails with `overlap` while another re-run of the same scheduled time has not ended. The default is `false`.
    #[schema(required = false)]
    pub if_idle: bool,
    /// Runs this firing, although a schedule in its `after` has not succeeded for the period. The default is `false`.
    #[schema(required = false)]
    pub ignore_upstream: bool,
}

from_json!(PauseRequest { note, until, replace, waiting } => |pause, fields| check_note(&pause.note, fields));
from_json!(ResumeRequest { catch_up });
from_json!(TriggerRequest { payload, overlap, scheduled_at });
from_json!(RerunFiringRequest { payload, overlap, if_idle, ignore_upstream });

impl FromJson for WaitingFirings {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.enum_value(&[("run", Self::Run), ("hold", Self::Hold), ("cancel", Self::Cancel)])
    }
}

impl From<PauseRequest> for PauseOptions {
    fn from(PauseRequest { note, until, replace, waiting }: PauseRequest) -> Self {
        Self {
            note: note.into(),
            until: until.map(|until| until.0),
            replace,
            waiting: waiting.unwrap_or(WaitingFirings::AUTO),
        }
    }
}

impl ResumeRequest {
    /// Returns where the schedule continues. `None` leaves it to the catch-up policy of the schedule.
    #[must_use]
    pub fn start(&self) -> Option<ResumeFrom> {
        self.catch_up.map(|catch_up| if catch_up { ResumeFrom::Mark } else { ResumeFrom::Now })
    }
}

/// Returns the values that replace those of the definition for one firing.
#[must_use]
pub fn overrides(payload: Payload, overlap: Option<Overlap>) -> FiringOverrides {
    FiringOverrides { payload: Some(payload.0).filter(|payload| !payload.is_empty()), overlap, trace: None }
}

/// The scheduled time up to which a schedule has done its work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct LastSuccess {
    /// A time in the past. With `null`, the next run is like a first one.
    #[schema(required)]
    pub at: Option<Rfc3339>,
}

impl FromJson for LastSuccess {
    fn from_json(json: Json<'_>) -> Option<Self> {
        // An empty body must not make a job process everything again.
        if json.value().get("at").is_none() {
            json.add_error_inside("/at", "is missing", "a time in the past, or null to clear it");
        }
        json.object(|fields| Some(Self { at: fields.read("at") }))
    }
}
