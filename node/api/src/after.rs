//! The fields `after` and `period`, and the progress of a schedule that has them.

use campanile_core::definition::{After, Definition, ScheduleName};
use campanile_core::join::{Join, JoinState};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::action::read_schedule;
use super::object_reader::ObjectReader;
use super::time::Rfc3339;

/// A period of a schedule that runs after others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeriodStatus {
    /// The start of the period.
    pub from: Rfc3339,
    /// Its end, exclusive.
    pub until: Rfc3339,
    /// `waiting`, `started`, or `reported` after a failed firing has named the schedules that did not succeed.
    pub state: String,
    /// The schedules that have not succeeded for it.
    pub missing: Vec<String>,
}

impl PeriodStatus {
    /// Returns a period of a schedule with this definition.
    #[must_use]
    pub fn of(join: &Join, definition: &Definition) -> Self {
        let state = match join.state {
            JoinState::Waiting { .. } => "waiting",
            JoinState::Reported => "reported",
            JoinState::Started => "started",
        };
        let missing = if join.state == JoinState::Started { Vec::new() } else { join.missing(definition) };
        let missing = missing.iter().map(ToString::to_string).collect();
        Self {
            from: Rfc3339(join.period.from),
            until: Rfc3339(join.period.until),
            state: state.into(),
            missing,
        }
    }
}

/// Reads `after` and `period` of `schedule`. An empty list is the same as none.
pub(super) fn read_after(fields: &mut ObjectReader<'_>, schedule: &ScheduleName) -> Option<After> {
    let names = fields.read_with("after", |json| json.items(|json| read_schedule(json, schedule)));
    let (names, period) = (names.unwrap_or_default(), fields.read("period"));
    if let Some(twice) =
        names.iter().enumerate().take(100).find(|(place, name)| names[..*place].contains(name))
    {
        fields.add_error("after", format!("{} is in the list twice", twice.1), "keep one");
    }
    if period.is_some() && fields.get("after").is_none_or(|after| after.as_array().is_some_and(Vec::is_empty))
    {
        fields.add_error("period", "has no effect without after", "set after, or leave out period");
    }
    (!names.is_empty()).then(|| After { schedules: names.into(), period })
}
