//! Dead letters as JSON, and the requests that rerun or discard them.

use std::sync::Arc;

use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::model::firing::FiringResult;
use campanile_core::model::firing::dead_letter::DeadLetterRecord;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schedules::schedule::end_state_name;
use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::payload::Payload;
use crate::wire::time::Rfc3339;

/// The default number of dead letters that one request reruns.
const DEFAULT_MAX: u32 = 100;
/// The maximum number of dead letters that one request reruns.
pub const MAX_RERUNS: u32 = 1_000;
/// The possible states of a dead letter.
pub const DEAD_LETTER_STATES: [(&str, FiringResult); 3] = [
    ("failed", FiringResult::Failed),
    ("timed_out", FiringResult::TimedOut),
    ("unknown", FiringResult::Unknown),
];

/// A dead letter: a firing that failed permanently. It is kept until it is run again or discarded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetter {
    /// The id of the firing.
    pub firing: String,
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The queue of the firing. `null` for a webhook.
    pub queue: Option<String>,
    /// Why the firing was created, such as `scheduled` or `manual`.
    pub kind: String,
    /// The scheduled time of the firing.
    pub scheduled_at: Rfc3339,
    /// 0 for the first run, then the number of the rerun.
    pub run: u32,
    /// `failed`, `timed_out` or `unknown`.
    pub state: String,
    /// When the firing ended.
    pub ended_at: Rfc3339,
    /// The number of attempts.
    pub attempts: u32,
    /// The HTTP status of the last response, if there was one.
    pub status: Option<u16>,
    /// The error of the last attempt.
    pub error: Option<String>,
    /// The `error` of the firing, which also has the most telling line of its output. Left out if retention has deleted it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_line: Option<String>,
    /// Whether its schedule has recovered since. Left out if not, and for a timer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub succeeded_since: bool,
    /// The key of its timer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<String>,
    /// The payload of its timer. Left out if it had none, or if retention has deleted it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
}

/// Selects dead letters. All given fields must match. A body without any field needs `"all": true`.
#[derive(Debug, Clone, Default, ToSchema)]
#[schema(min_properties = 1)]
pub struct DeadLetterFilter {
    /// The schedule, `namespace/name`.
    #[schema(
        value_type = Option<String>,
        pattern = "^([A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*/)?[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$"
    )]
    pub schedule: Option<ScheduleName>,
    /// The namespace of the schedule.
    pub namespace: Option<String>,
    /// The queue of the firing.
    pub queue: Option<String>,
    /// The state: `failed`, `timed_out` or `unknown`.
    #[schema(value_type = Option<String>, pattern = "^(failed|timed_out|unknown)$")]
    pub state: Option<FiringResult>,
    /// Only firings that ended after this time.
    pub after: Option<Rfc3339>,
    /// Only firings that ended before this time.
    pub before: Option<Rfc3339>,
    /// Only the failures of the open incident with this id. A re-run takes only the latest one of each schedule, as with
    /// `failing`.
    pub incident: Option<String>,
    /// Only the latest failure of each schedule that still fails. Leaves out those that are paused or only expect pings.
    #[schema(required = false)]
    pub failing: bool,
    /// Selects all dead letters if no other field is given.
    #[schema(required = false)]
    pub all: bool,
}

/// Runs dead letters again.
#[derive(Debug, ToSchema)]
pub struct RerunDeadLettersRequest {
    /// Selects the dead letters.
    #[serde(flatten)]
    pub filter: DeadLetterFilter,
    /// The maximum number of firings, oldest end first. The default is 100.
    #[schema(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    pub max: u32,
    /// Replaces the overlap policy of the definition.
    #[schema(value_type = Option<String>, pattern = "^(allow|skip|queue_one|queue_all|replace|terminate)$")]
    pub overlap: Option<Overlap>,
}

/// The result of running dead letters again.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct RerunDeadLettersResponse {
    /// The firings that run again.
    pub rerun: Vec<RerunFiring>,
    /// The firings that cannot run again. They stay dead letters.
    pub refused: Vec<RerunFailure>,
    /// The number of selected dead letters that are notifications about the end of another firing. Notifications cannot
    /// run again. They stay until they are discarded.
    #[serde(default)]
    pub notifications: u32,
    /// The number of selected dead letters whose schedule starts by itself when those in its `after` have succeeded.
    #[serde(default)]
    pub waiting: u32,
    /// The number of selected dead letters that this request did not process.
    pub remaining: u32,
    /// The `before` that selects them, and none of the re-runs that fail again. Left out if none remains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_before: Option<Rfc3339>,
}

/// A dead letter that runs again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RerunFiring {
    /// The id of the failed firing.
    pub firing: String,
    /// The id of the new firing.
    #[serde(rename = "as")]
    pub as_firing: String,
}

/// A dead letter that cannot run again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RerunFailure {
    /// The id of the firing.
    pub firing: String,
    /// The reason.
    pub why: String,
}

/// The result of discarding dead letters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiscardDeadLettersResponse {
    /// The number of discarded dead letters.
    pub discarded: u32,
    /// The number of matching dead letters that are left. They were added during the request.
    pub remaining: u32,
}

impl DeadLetter {
    /// Returns the dead letter as a response.
    #[must_use]
    pub fn of(letter: &DeadLetterRecord) -> Self {
        Self {
            firing: letter.firing.to_string(),
            schedule: letter.schedule.to_string(),
            queue: letter.queue.as_ref().map(|queue| queue.to_string()),
            kind: letter.kind.as_str().into(),
            scheduled_at: Rfc3339(letter.firing.scheduled_at),
            run: letter.firing.run.shown(),
            state: end_state_name(letter.state).into(),
            ended_at: Rfc3339(letter.ended_at),
            attempts: letter.attempts.0,
            status: letter.status,
            error: (!letter.error.is_empty()).then(|| letter.error.to_string()),
            error_line: None,
            succeeded_since: false,
            timer: letter.timer.0.as_deref().map(str::to_owned),
            payload: None,
        }
    }
}

impl DeadLetterFilter {
    fn read(fields: &mut ObjectReader<'_>) -> Self {
        const CRITERIA: [&str; 7] =
            ["schedule", "namespace", "queue", "state", "after", "before", "incident"];
        let [all, failing] = ["all", "failing"].map(|name| fields.read(name).unwrap_or(false));
        if !all && !failing && CRITERIA.iter().all(|name| fields.get(name).is_none()) {
            fields.add_error(
                "all",
                "no dead letters are selected",
                "give a schedule, namespace, queue, state or time, or write \"all\": true",
            );
        }
        Self {
            schedule: fields.read("schedule"),
            namespace: fields.read("namespace"),
            queue: fields.read("queue"),
            state: fields.enum_value("state", &DEAD_LETTER_STATES),
            after: fields.read("after"),
            before: fields.read("before"),
            incident: fields.read("incident"),
            failing,
            all,
        }
    }

    /// Returns true if the dead letter matches all given fields but `failing` and `incident`, which depend on its schedule.
    #[must_use]
    pub fn matches(&self, letter: &DeadLetterRecord) -> bool {
        let queue = letter.queue.as_deref();
        self.schedule.as_ref().is_none_or(|name| letter.schedule == *name)
            && self.namespace.as_deref().is_none_or(|namespace| letter.schedule.namespace() == namespace)
            && self.queue.as_deref().is_none_or(|wanted| queue == Some(wanted))
            && self.state.is_none_or(|state| letter.state == state)
            && self.after.is_none_or(|after| letter.ended_at > after.0)
            && self.before.is_none_or(|before| letter.ended_at < before.0)
    }

    /// Returns the matching dead letters, newest first.
    pub fn select<'a>(
        &'a self,
        newest: impl Iterator<Item = &'a Arc<DeadLetterRecord>> + 'a,
    ) -> impl Iterator<Item = &'a Arc<DeadLetterRecord>> + 'a {
        newest.filter(|letter| self.matches(letter))
    }
}

impl FromJson for DeadLetterFilter {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| Some(Self::read(fields)))
    }
}

impl FromJson for RerunDeadLettersRequest {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            Some(Self {
                filter: DeadLetterFilter::read(fields),
                max: fields.read_in_range("max", 1..=MAX_RERUNS).unwrap_or(DEFAULT_MAX),
                overlap: fields.read("overlap"),
            })
        })
    }
}
