//! Freezes and silences as JSON.

use std::collections::BTreeMap;

use campanile_core::model::definition::{MAX_LABELS, check_segment};
use campanile_core::model::maintenance::{Deferral, Maintenance as CoreMaintenance, Selector};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::page::etag;
use crate::wire::label::check_label;
use crate::wire::object_reader::{FromJson, Json};
use crate::wire::suggest::check_printable;
use crate::wire::time::Rfc3339;
use campanile_core::model::maintenance::MaintenanceKind;

/// The maximum length of a note, in characters.
const MAX_NOTE: usize = 1024;

/// The schedules and the time of a freeze or a silence. Without `namespace` and `labels`, it selects all schedules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceRequest {
    /// Selects only schedules of this namespace.
    #[serde(default)]
    pub namespace: Option<String>,
    /// Selects only the schedule with this name in `namespace`. Only a silence can have it, and not together with `labels`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// Selects only schedules that have all of these labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The reason, for people.
    #[serde(default)]
    #[schema(max_length = 1024)]
    pub note: String,
    /// The start. The default is now.
    #[serde(default)]
    pub from: Option<Rfc3339>,
    /// The end, exclusive. At most 366 days after the start.
    pub until: Rfc3339,
    /// If true, a freeze skips no time. It ends like an outage: the `catch_up` of each schedule decides what runs. Without this
    /// field and `run_once`, a freeze has both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub catch_up: Option<bool>,
    /// If true, each schedule that a freeze has held runs at least once at its end, whatever its catch-up window. Only the
    /// mode `none` does not. It implies `catch_up`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_once: bool,
}

/// A freeze or a silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Maintenance {
    /// Its name.
    pub name: String,
    /// Its schedules and its time.
    #[serde(flatten)]
    pub window: MaintenanceRequest,
    /// `planned`, `active` or `ended`.
    pub state: String,
    /// The user who made the last change.
    pub updated_by: String,
    /// The value for `If-Match`.
    #[serde(default)]
    pub etag: String,
}

impl Maintenance {
    /// Returns a window with its state at `now`.
    #[must_use]
    pub fn of(window: &CoreMaintenance, now: Timestamp) -> Self {
        let state = match now {
            _ if window.covers(now) => "active",
            _ if now < window.from => "planned",
            _ => "ended",
        };
        let (name, updated_by) = (window.name.to_string(), window.updated_by.to_string());
        Self {
            name,
            window: window.into(),
            state: state.into(),
            updated_by,
            etag: etag(window.updated_index.0),
        }
    }
}

impl From<&CoreMaintenance> for MaintenanceRequest {
    fn from(window: &CoreMaintenance) -> Self {
        let Selector { namespace, labels, schedule } = &window.selector;
        Self {
            namespace: namespace.as_deref().map(str::to_owned),
            schedule: schedule.0.as_deref().map(str::to_owned),
            labels: labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
            note: window.note.to_string(),
            from: Some(Rfc3339(window.from)),
            until: Rfc3339(window.until),
            catch_up: Some(window.catch_up.0).filter(|_| window.kind == MaintenanceKind::Freeze),
            run_once: window.run_once.0,
        }
    }
}

impl MaintenanceRequest {
    /// Returns the schedules that it selects.
    #[must_use]
    pub fn selector(&self) -> Selector {
        let labels = self.labels.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
        Selector {
            namespace: self.namespace.as_deref().map(Into::into),
            labels: labels.collect(),
            schedule: Since(self.schedule.as_deref().map(Into::into)),
        }
    }

    /// Returns the time in which it defers decisions, if it is a freeze that catches up.
    #[must_use]
    pub fn deferral(&self) -> Option<Deferral> {
        let from = self.from.map_or(Timestamp::EPOCH, |from| from.0);
        let run_once = self.run_once || self.catch_up.is_none();
        self.catch_up.unwrap_or(true).then_some(Deferral { from, until: self.until.0, run_once })
    }
}

impl FromJson for MaintenanceRequest {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            fields.ignore(&["name", "state", "updated_by", "etag"]);
            let (namespace, from): (Option<String>, _) = (fields.read("namespace"), fields.read("from"));
            let labels: BTreeMap<String, String> = fields.read("labels").unwrap_or_default();
            let note: String = fields.read("note").unwrap_or_default();
            if let Some(Err(why)) = namespace.as_deref().map(check_segment) {
                fields.add_error("namespace", format!("the namespace {why}"), "such as \"billing\"");
            }
            let schedule: Option<String> = fields.read("schedule");
            if let Some(Err(why)) = schedule.as_deref().map(check_segment) {
                fields.add_error("schedule", format!("the name {why}"), "the name without its namespace");
            }
            if schedule.is_some() && namespace.is_none() {
                fields.add_error("namespace", "is missing", "the namespace of the schedule");
            }
            if schedule.is_some() && !labels.is_empty() {
                fields.add_error("labels", "a schedule is given too", "keep one of them");
            }
            if labels.len() > MAX_LABELS {
                fields.add_error(
                    "labels",
                    format!("more than {MAX_LABELS} labels"),
                    "no schedule has so many",
                );
            }
            labels.iter().for_each(|(key, value)| check_label(fields, "labels", key, value));
            if let Err(why) = check_printable(&note, MAX_NOTE, false) {
                fields.add_error("note", why, "shorten it to one line");
            }
            let (catch_up, run_once) = (fields.read("catch_up"), fields.read("run_once"));
            if run_once == Some(true) && catch_up == Some(false) {
                fields.add_error("run_once", "needs a freeze that catches up", "leave out catch_up");
            }
            let (catch_up, run_once) = (catch_up.or(run_once), run_once.unwrap_or(false));
            let until =
                fields.required("until", "is missing", "the end, such as \"2027-01-09T06:00:00Z\"")?;
            Some(Self { namespace, schedule, labels, note, from, until, catch_up, run_once })
        })
    }
}
