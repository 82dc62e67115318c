//! The requests of workers: lease firings, send heartbeats, settle attempts.
//!
//! Server and client share these types. The server rejects unknown fields in requests. The client ignores unknown
//! fields in responses, so that an older worker can use a newer cluster. The state machine checks whether a lease is
//! still valid.

use std::collections::BTreeMap;

use campanile_core::model::attempt::{self, MAX_OUTPUT};
use campanile_core::model::definition::MAX_WORKER_LABELS;
use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::rules::after::Period;
use crate::rules::policy::RetryOnCodes;
use crate::targets::command::Command;
use crate::wire::label::check_label;
use crate::wire::object_reader::{self, FromJson, Json, ObjectReader, from_json};
use crate::wire::payload::{JsonBody, Payload, compact, raw_payload};
use crate::wire::problem::{Code, FieldError, Problem};
use crate::wire::suggest::check_printable;
use crate::wire::time::{DurationText, Rfc3339};

pub use campanile_core::model::firing::MAX_CHECKPOINT_BYTES;
pub use campanile_core::model::retry::MAX_RETRY_AFTER;

/// The maximum length of a worker name, in characters.
pub const MAX_WORKER: usize = 200;
/// The maximum number of leases in one response.
pub const MAX_LEASES: u32 = 100;
/// The maximum number of handlers that a worker names in the query. [`WithHandlers`] has room for more.
pub const MAX_HANDLERS: usize = 100;
/// The shortest lease. A shorter one could end before the worker receives it.
pub const MIN_TTL: Span = Span::from_secs(1);
/// The longest lease. It limits how long a dead worker blocks a firing. Heartbeats extend a lease.
pub const MAX_TTL: Span = Span::from_secs(3600);
/// The default duration of a lease.
pub const DEFAULT_TTL: Span = Span::from_secs(60);
/// The maximum time that a lease request waits for work.
pub const MAX_WAIT: Span = Span::from_secs(60);
/// The value of `Prefer` with which a worker offers to repeat a lease request, and of `Preference-Applied` in a response that
/// asks it to.
pub const ASK_AGAIN: &str = "ask-again";
/// The preference of a worker that fails [`untrusted`](LeasedFiring::untrusted) firings.
pub const PRIVILEGED: &str = "privileged";
/// The header of a response to a worker whose name another process uses too.
pub const SHARED_NAME: &str = "campanile-shared-name";
/// The header with the session id of a request for leases. The response has it too, if the cluster records sessions.
pub const SESSION: &str = "campanile-session";
/// The value of `Prefer` in a heartbeat for a job that has not started yet.
pub const STARTING: &str = "starting";

/// The leases that were granted to a session, and have no report yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SessionLeases {
    /// The leases, also those that have ended without a report.
    pub leases: Vec<SessionLease>,
    /// A fencing token. A lease with this token or a lower one that is not in the list will not be in any later list.
    pub complete_through: u64,
}

/// A lease in the list of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SessionLease {
    /// The id of the lease.
    pub lease: String,
}

/// Leases firings from a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct LeaseRequest {
    /// The name of the worker, shown with each firing. With `deliver: every_worker`, each name gets its own
    /// firing, so it must stay the same after a restart.
    #[schema(min_length = 1, max_length = 200, examples("host-1/4711"))]
    pub worker: String,
    /// The maximum number of firings to lease. With 0, the worker only says that it is present, and full or draining.
    #[schema(required = false, default = 1, minimum = 0, maximum = 100)]
    pub max: u32,
    /// The duration of each lease, from `1s` to `1h`. The default is `1m`.
    #[schema(required = false)]
    pub ttl: DurationText,
    /// How long to wait for work if the queue is empty, at most `60s`. By default, the response is immediate.
    #[schema(required = false)]
    pub wait: DurationText,
    /// The labels of the worker, at most 16. It gets only firings whose `worker_labels` it has.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    pub labels: BTreeMap<String, String>,
}

/// A request of a worker that has too many handlers for the query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct WithHandlers<T> {
    /// The request.
    #[serde(flatten)]
    pub request: T,
    /// Like the query parameter `handler`, for up to 5,000 names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub handlers: Vec<String>,
}

impl<T: FromJson> WithHandlers<T> {
    /// Reads the body of a request.
    ///
    /// # Errors
    /// `unknown_field` or `invalid_schedule`, with every error.
    pub fn read(bytes: &[u8]) -> Result<Self, Problem> {
        let mut body = JsonBody::parse(bytes)?;
        let handlers =
            body.value.as_object_mut().and_then(|fields| fields.remove("handlers")).unwrap_or_default();
        let handlers: Option<Vec<String>> = serde_json::from_value(handlers)
            .map_err(|_| Problem::bad_request("\"handlers\" must be a list of names"))?;
        Ok(Self { request: object_reader::read(&body)?, handlers: handlers.unwrap_or_default() })
    }
}

/// A leased firing: the right to work on one attempt, and the data for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeasedFiring {
    /// The id of the lease. Use it in the heartbeat and settle requests.
    pub lease: String,
    /// The id of the firing. It is the same in each attempt, so you can use it as an idempotency key.
    pub firing: String,
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The uid of the schedule.
    pub uid: String,
    /// The revision of the definition that decided the firing.
    pub revision: u32,
    /// The name of the queue.
    pub queue: String,
    /// The scheduled time of the firing.
    pub scheduled_at: Rfc3339,
    /// 0 for the first run of a scheduled time. Each requested rerun adds one.
    pub run: u32,
    /// Why the firing was created: `scheduled`, `catch_up`, `manual`, `backfill`, `rerun`, `timer`, `follow_up` or
    /// `notification`.
    pub kind: String,
    /// The firing whose end caused this one.
    #[serde(default)]
    pub cause: Option<String>,
    /// The number of the attempt, starting at 1.
    pub attempt: u32,
    /// A number below 2^53 that only grows for each schedule name. Systems that the work writes to can reject older
    /// tokens.
    pub fencing_token: u64,
    /// When the attempt got its lease.
    pub started_at: Rfc3339,
    /// When the lease ends, unless a heartbeat extends it.
    pub until: Rfc3339,
    /// The latest possible end of the lease. Heartbeats cannot extend it further.
    pub deadline: Rfc3339,
    /// The W3C trace context of the attempt.
    #[serde(default)]
    pub traceparent: String,
    /// True if `traceparent` is that of the request that has set the timer or triggered the firing. Otherwise it is made
    /// from the ids of the firing and the attempt, and is not the parent of any span.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherits_trace: bool,
    /// The last checkpoint that an earlier attempt has stored with a heartbeat. Left out if there is none.
    #[serde(default, deserialize_with = "raw_payload", skip_serializing_if = "Payload::is_empty")]
    pub checkpoint: Payload,
    /// The labels of the schedule.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The payload of the schedule.
    #[serde(default, deserialize_with = "raw_payload")]
    pub payload: Payload,
    /// The command to run. `null` if the schedule has only a queue, and the worker decides what to do.
    #[serde(default)]
    pub command: Option<Command>,
    /// Which failed commands to report as `retry` instead of `failed`: `any`, or a list of exit codes.
    #[serde(default)]
    pub retry_on: Option<RetryOnCodes>,
    /// If true, continue while no node responds, and report the result later. If false, stop before the lease ends,
    /// because the next attempt must not overlap with this one.
    #[serde(default)]
    pub may_outlive_lease: bool,
    /// If true, do not start the job while this process is still running another exclusive lease of the schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// True if a user with access to only some namespaces has written the schedule, and the worker has named no
    /// namespaces. A worker with privileges must not run its command.
    #[serde(default)]
    pub untrusted: bool,
    /// The function that runs the firing. Left out if the name of the schedule selects it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handler: Option<String>,
    /// The key of the timer that caused the firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<String>,
    /// The period that it runs for, if its schedule has `after` or follows one that has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The latest scheduled time for which the schedule has succeeded, but not after `scheduled_at`. Left out if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<Rfc3339>,
    /// The IANA time zone of the schedule. Left out if it is UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// Extends a lease.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, ToSchema)]
pub struct HeartbeatRequest {
    /// The new duration of the lease, counted from now. The default is the duration from the lease request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<DurationText>,
}

/// A heartbeat that can also record the progress of the work.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, ToSchema)]
#[non_exhaustive]
pub struct HeartbeatWithCheckpoint {
    /// The heartbeat.
    #[serde(flatten)]
    pub heartbeat: HeartbeatRequest,
    /// Any JSON value of up to 2,048 bytes. Later attempts of the firing receive it. Without one, the stored one stays.
    #[serde(skip_serializing_if = "Payload::is_empty")]
    #[schema(required = false)]
    pub checkpoint: Payload,
}

impl HeartbeatWithCheckpoint {
    /// Reads the body of a request. The numbers of the checkpoint keep all their digits.
    ///
    /// # Errors
    /// `unknown_field` or `invalid_schedule`, with every error.
    pub fn read(bytes: &[u8]) -> Result<Self, Problem> {
        let mut body = JsonBody::parse(bytes)?;
        let value = body.value.as_object_mut().and_then(|fields| fields.remove("checkpoint"));
        let heartbeat = object_reader::read(&body)?;
        if value.is_none_or(|value| value.is_null()) {
            return Ok(Self { heartbeat, checkpoint: Payload::default() });
        }
        let fields: BTreeMap<String, &RawValue> =
            serde_json::from_slice(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).unwrap_or_default();
        let text = fields.get("checkpoint").map(|raw| compact(raw.get())).unwrap_or_default();
        if text.len() > MAX_CHECKPOINT_BYTES {
            let error = FieldError {
                pointer: "/checkpoint".into(),
                detail: format!("has {} bytes, more than {MAX_CHECKPOINT_BYTES}", text.len()),
                hint: "store the data elsewhere, and send its address".into(),
                column: None,
            };
            return Err(Problem::validation(Code::InvalidSchedule, vec![error]));
        }
        Ok(Self { heartbeat, checkpoint: Payload(text) })
    }
}

/// The state of a lease after a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeartbeatResponse {
    /// When the lease ends now.
    pub until: Rfc3339,
    /// The latest possible end of the lease. Heartbeats cannot extend it further.
    pub deadline: Rfc3339,
    /// If true, stop the work and settle the lease as `cancelled`.
    #[serde(default)]
    pub stop: bool,
}

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettleOutcome {
    /// The work succeeded.
    Succeeded,
    /// The work failed permanently. There are no further attempts.
    Failed,
    /// The work failed. It is retried while attempts are left.
    Retry,
    /// The worker stopped, as it was asked to.
    Cancelled,
    /// The worker stopped because its lease or deadline ended. The work is retried while attempts and time are
    /// left.
    TimedOut,
    /// The worker does not know how the work ended, for example after a restart of its machine. With `at_most_once`,
    /// the firing ends as `unknown`. Otherwise it is retried.
    Unknown,
}

/// Reports the result of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct SettleRequest {
    /// The result.
    pub outcome: SettleOutcome,
    /// The output of the work, or its last lines if the worker has uploaded it. The last 2 KiB are kept with the attempt.
    #[schema(required = false)]
    pub output: String,
    /// The error message. The last 2 KiB are kept.
    #[schema(required = false)]
    pub error: String,
    /// Only with `retry`: the minimum delay before the next attempt. Values above `1h` count as `1h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<DurationText>,
}

/// The result of an attempt, with the time at which its work started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SettleWithStart {
    /// The result.
    #[serde(flatten)]
    pub result: SettleRequest,
    /// When the work started, by the clock of the worker. It becomes `sent_at` of the attempt, limited to the time between
    /// the lease and this report. The default is the start of the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Rfc3339>,
    /// How long the work has taken, limited to the time since the lease. It becomes `duration_ms` of the attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<DurationText>,
    /// True if this worker could not start the work, so that nothing has run. If another matching worker is present, that
    /// one gets the firing, even with `at_most_once`, and this attempt does not count. Otherwise `outcome` applies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub refused: bool,
}

/// The state of a firing after its attempt was settled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SettleResponse {
    /// The id of the firing.
    pub firing: String,
    /// The number of the settled attempt.
    pub attempt: u32,
    /// The new state of the firing, such as `succeeded`, `failed`, `cancelled`, or `waiting` for the next attempt.
    pub state: String,
    /// The earliest start of the next attempt.
    #[serde(default)]
    pub retry_at: Option<Rfc3339>,
}

from_json!(LeaseRequest {
    worker: "a host and a process, such as \"host-1/4711\"",
    max in (0..=MAX_LEASES) = 1,
    ttl in (DurationText(MIN_TTL)..=DurationText(MAX_TTL)) = DurationText(DEFAULT_TTL),
    wait in (DurationText(Span::ZERO)..=DurationText(MAX_WAIT)) = DurationText(Span::ZERO),
    labels,
} => |request, fields| {
    if request.labels.len() > MAX_WORKER_LABELS {
        fields.add_error("labels", format!("more than {MAX_WORKER_LABELS} labels"), "leave some out");
    }
    request.labels.iter().for_each(|(key, value)| check_label(fields, "labels", key, value));
    if request.worker.trim().is_empty() {
        fields.add_error("worker", "is empty", "a host and a process");
    } else if matches!(&*request.worker, "." | "..") {
        fields.add_error("worker", "cannot be part of a URL", "a host and a process");
    } else if let Err(why) = check_printable(&request.worker, MAX_WORKER, false) {
        fields.add_error("worker", why, "a host and a process");
    }
});
from_json!(HeartbeatRequest { ttl in (DurationText(MIN_TTL)..=DurationText(MAX_TTL)) });

impl SettleRequest {
    /// Reads its fields from an object that can have others.
    pub(crate) fn read(fields: &mut ObjectReader<'_>) -> Option<Self> {
        let outcome = fields.required(
            "outcome",
            "is missing",
            "succeeded, failed, retry, cancelled, timed_out or unknown",
        );
        let (output, error) =
            (fields.read("output").unwrap_or_default(), fields.read("error").unwrap_or_default());
        let retry_after = fields.read("retry_after");
        let request = Self { outcome: outcome?, output, error, retry_after };
        if request.retry_after.is_some() && request.outcome != SettleOutcome::Retry {
            fields.add_error("retry_after", "is only allowed with the outcome \"retry\"", "leave it out");
        }
        Some(request)
    }
}

impl FromJson for SettleRequest {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(Self::read)
    }
}

impl FromJson for SettleWithStart {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            let (result, started_at) = (SettleRequest::read(fields), fields.read("started_at"));
            let refused = fields.read("refused").unwrap_or_default();
            let duration = fields.read("duration");
            let result = result?;
            if refused && !matches!(result.outcome, SettleOutcome::Failed | SettleOutcome::Retry) {
                fields.add_error(
                    "refused",
                    "is only allowed with the outcomes \"failed\" and \"retry\"",
                    "leave it out",
                );
            }
            Some(Self { result, started_at, duration, refused })
        })
    }
}

impl FromJson for SettleOutcome {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.enum_value(&[
            ("succeeded", Self::Succeeded),
            ("failed", Self::Failed),
            ("retry", Self::Retry),
            ("cancelled", Self::Cancelled),
            ("timed_out", Self::TimedOut),
            ("unknown", Self::Unknown),
        ])
    }
}

/// Returns the last [`MAX_OUTPUT`] bytes of a text, cut at a character boundary.
#[must_use]
pub fn tail(text: &str) -> &str {
    attempt::tail(text, MAX_OUTPUT)
}

#[cfg(test)]
mod tests;
