//! Previews the scheduled times of specs without storing them.

use campanile_core::model::definition::check_times;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::Occurrence;
use campanile_core::recurrence::occurrences::{Occurrences, SearchBudget};
use campanile_core::recurrence::spec::{Exclusion as CoreExclusion, Spec as CoreSpec, Window};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hold::Hold;
use super::schedule::Warning;
use crate::rules::exclusion::{self, Exclusion};
use crate::rules::spec::{Spec, read_specs};
use crate::wire::object_reader::{FromJson, Json};
use crate::wire::time::Rfc3339;

/// The default number of scheduled times in a response.
pub const DEFAULT_COUNT: usize = 10;
/// The maximum number of scheduled times in a response.
pub const MAX_COUNT: usize = 1000;

/// Specs to preview.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PreviewRequest {
    /// The rules for the scheduled times. The result has every time that any of them produces.
    #[schema(max_items = 16)]
    pub specs: Vec<Spec>,
    /// Exclusions. Times that any of them covers are left out.
    #[serde(default)]
    pub exclude: Vec<Exclusion>,
    /// What happens to an excluded time: `drop`, or it moves to the same local time on the `next_day` or the `previous_day`
    /// that allows it, at most 31 days away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(default = "drop", pattern = "^(drop|next_day|previous_day)$")]
    pub if_excluded: Option<String>,
    /// The first possible scheduled time, inclusive.
    #[serde(default)]
    pub start_at: Option<Rfc3339>,
    /// The last possible scheduled time, inclusive.
    #[serde(default)]
    pub end_at: Option<Rfc3339>,
    /// Returns scheduled times after this time. The default is now.
    #[serde(default)]
    pub after: Option<Rfc3339>,
    /// The number of scheduled times to return.
    #[serde(default = "default_count")]
    #[schema(default = 10, minimum = 1, maximum = 1000)]
    pub count: usize,
}

const fn default_count() -> usize {
    DEFAULT_COUNT
}

/// The scheduled times of the specs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// The specs in plain English.
    pub text: String,
    /// The next scheduled times.
    pub next: Vec<UpcomingRun>,
    /// Definitions that are valid, but often a mistake.
    pub warnings: Vec<Warning>,
}

/// The next scheduled times of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpcomingRuns {
    /// The scheduled times.
    pub items: Vec<UpcomingRun>,
    /// The specs in plain English.
    pub text: String,
    /// Why the list is shorter than requested, although there can be more times.
    pub warnings: Vec<Warning>,
}

/// A future scheduled time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpcomingRun {
    /// The scheduled time.
    pub scheduled_at: Rfc3339,
    /// The local time in the time zone of the spec, with its UTC offset.
    pub local: String,
    /// The effect of daylight saving time: `normal`, `moved_from_gap`, `first_pass` or `second_pass`.
    #[schema(pattern = "^(normal|moved_from_gap|first_pass|second_pass)$")]
    pub note: String,
    /// What holds this time of a stored schedule, as far as is planned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

impl UpcomingRun {
    /// Returns the next scheduled times, each in the time zone of the first spec that produces it. The second value is true
    /// if the search budget ended before `count` were found.
    pub fn list(
        series: &Occurrences,
        specs: &[CoreSpec],
        mut after: Timestamp,
        count: usize,
        budget: &SearchBudget,
    ) -> (Vec<Self>, bool) {
        let mut next = Vec::with_capacity(count);
        while next.len() < count {
            if budget.is_exhausted() {
                return (next, true);
            }
            let Some((index, occurrence)) = series.next_of(after, budget) else { break };
            after = occurrence.at;
            next.push(Self::of(occurrence, specs.get(index).map_or("UTC", CoreSpec::time_zone)));
        }
        (next, false)
    }

    /// Returns a scheduled time with its local time in `time_zone`.
    #[must_use]
    pub fn of(occurrence: Occurrence, time_zone: &str) -> Self {
        let scheduled_at = Rfc3339(occurrence.at);
        Self {
            scheduled_at,
            local: campanile_core::recurrence::cron::local_text(occurrence.at, time_zone)
                .unwrap_or_else(|| scheduled_at.to_string()),
            note: occurrence.note.as_str().into(),
            hold: None,
        }
    }
}

/// A validated [`PreviewRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewParams {
    /// The rules for the scheduled times.
    pub specs: Vec<CoreSpec>,
    /// The exclusions.
    pub exclude: Box<[CoreExclusion]>,
    /// The first and the last possible time.
    pub window: Window,
    /// Only later times are returned. `None` means now.
    pub after: Option<Timestamp>,
    /// The number of scheduled times to return.
    pub count: usize,
}

impl FromJson for PreviewParams {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            let specs = read_specs(fields);
            let count = fields.read_in_range("count", 1..=MAX_COUNT as u64);
            let question = Self {
                exclude: exclusion::read_exclusions(fields, specs.as_deref().unwrap_or_default()),
                window: exclusion::read_window(fields),
                after: fields.read("after"),
                count: count.and_then(|count| count.try_into().ok()).unwrap_or(DEFAULT_COUNT),
                specs: specs?,
            };
            let Self { specs, exclude, window, .. } = &question;
            check_times(specs, exclude, *window, &mut |pointer: &str, detail: String, hint: &str| {
                json.add_error_inside(pointer, detail, hint);
            });
            Some(question)
        })
    }
}
