//! The fields `after` and `period`, and the progress of a schedule that has them.

use campanile_core::model::definition::{After, Definition, ScheduleName};
use campanile_core::primitives::format::Since;
use campanile_core::recurrence::period::Period as CorePeriod;
use campanile_core::state::join::{Join, JoinState};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::targets::action::read_schedule;
use crate::wire::object_reader::ObjectReader;
use crate::wire::time::Rfc3339;

/// The day, or another period, that a firing runs for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Period {
    /// Its start.
    pub from: Rfc3339,
    /// Its end, exclusive.
    pub until: Rfc3339,
}

impl From<CorePeriod> for Period {
    fn from(period: CorePeriod) -> Self {
        Self { from: Rfc3339(period.from), until: Rfc3339(period.until) }
    }
}

/// A period of a schedule that runs after others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeriodStatus {
    /// The start of the period.
    pub from: Rfc3339,
    /// Its end, exclusive.
    pub until: Rfc3339,
    /// `waiting`, `started`, or `reported` after a failed firing has named the schedules that did not succeed.
    /// It is `skipped` if all have succeeded, and the schedule could not run.
    pub state: String,
    /// Why it was skipped: `paused`, `errored`, `overlap`, `no_worker` or `namespace_limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The schedules that have not succeeded for it.
    pub missing: Vec<String>,
}

impl PeriodStatus {
    /// Returns a period of a schedule with this definition.
    #[must_use]
    pub fn of(join: &Join, definition: &Definition) -> Self {
        let (state, reason) = match join.state {
            JoinState::Waiting { .. } => ("waiting", None),
            JoinState::Reported => ("reported", None),
            JoinState::Started => ("started", None),
            JoinState::Skipped(reason, _) => ("skipped", Some(reason.as_str().into())),
        };
        let missing = if join.state == JoinState::Started { Vec::new() } else { join.missing(definition) };
        let missing = missing.iter().map(ToString::to_string).collect();
        Self {
            from: Rfc3339(join.period.from),
            until: Rfc3339(join.period.until),
            state: state.into(),
            reason,
            missing,
        }
    }
}

/// Reads `after`, `period` and `wait_for` of `schedule`. An empty list is the same as none.
pub(crate) fn read_after(fields: &mut ObjectReader<'_>, schedule: &ScheduleName) -> Option<After> {
    let names = fields.read_with("after", |json| json.items(|json| read_schedule(json, schedule)));
    let (names, period) = (names.unwrap_or_default(), fields.read("period"));
    if let Some(twice) =
        names.iter().enumerate().take(100).find(|(index, name)| names[..*index].contains(name))
    {
        fields.add_error("after", format!("{} is in the list twice", twice.1), "keep one");
    }
    let waits_for_last = fields.enum_value("wait_for", &[("first", false), ("last", true)]).unwrap_or(false);
    if fields.get("after").is_none_or(|after| after.as_array().is_some_and(Vec::is_empty)) {
        for (field, _) in
            [("period", period.is_some()), ("wait_for", waits_for_last)].into_iter().filter(|it| it.1)
        {
            fields.add_error(
                field,
                "has no effect without after",
                format!("set after, or leave out {field}"),
            );
        }
    }
    (!names.is_empty()).then(|| After {
        schedules: names.into(),
        period,
        waits_for_last: Since(waits_for_last),
    })
}
