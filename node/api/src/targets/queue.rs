//! Queues as JSON: limits and state.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::definition::check_segment;
use campanile_core::model::queue::{Namespaces, QueueOrder, QueueSettings, Rate as CoreRate};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::label::check_note;
use crate::wire::object_reader::{FromJson, Json, from_json};
use crate::wire::problem::{Code, FieldError, Problem};
use crate::wire::time::{DurationText, Rfc3339};

/// Read-only fields of responses.
const READ_ONLY: [&str; 10] = [
    "name",
    "state",
    "paused",
    "depth",
    "leased",
    "oldest_waiting_since",
    "next_available_at",
    "updated_at",
    "updated_by",
    "throttled",
];

/// The maximum number of throttled hosts that a queue lists.
const MAX_THROTTLED: usize = 100;

const ORDERS: [(&str, Option<QueueOrder>); 3] =
    [("default", None), ("fifo", Some(QueueOrder::Fifo)), ("fair", Some(QueueOrder::Fair))];

/// The limits of a queue. Omitted limits are reset to their defaults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueRequest {
    /// The maximum number of leased firings. By default, there is no limit.
    #[serde(default)]
    #[schema(minimum = 1)]
    pub max_in_flight: Option<u32>,
    /// The maximum number of leased firings with the same concurrency key. The default is 1.
    #[serde(default)]
    #[schema(minimum = 1)]
    pub max_in_flight_per_key: Option<u32>,
    /// The maximum rate of leases. By default, there is no limit.
    #[serde(default)]
    pub rate: Option<Rate>,
    /// How many leases can come at once after an idle period, on top of `rate`. With 1, they are evenly spaced. Without it, no
    /// period has more than the `count` of the rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub burst: Option<u32>,
    /// The order among firings of the same priority. `fifo` is the oldest first. `fair` serves the namespaces round robin, and
    /// the schedules of each. `default` is `fifo` for workers, and serves the namespaces of webhooks round robin. If it is left
    /// out, the queue keeps its order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^(default|fifo|fair)$")]
    pub order: Option<String>,
    /// The namespaces whose schedules can use the queue. An empty list allows all. If it is left out, the queue keeps
    /// its namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 32)]
    pub namespaces: Option<Vec<String>>,
}

/// A [`QueueRequest`] that has been checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueUpdate {
    settings: QueueSettings,
    keeps_namespaces: bool,
    keeps_order: bool,
}

impl QueueUpdate {
    /// Returns an update that also resets the order and the namespaces if it leaves them out, as a file does.
    #[must_use]
    pub fn complete(self) -> Self {
        Self { keeps_namespaces: false, keeps_order: false, ..self }
    }

    /// Returns the settings that replace `current`. A program that does not know namespaces cannot open a queue.
    #[must_use]
    pub fn onto(&self, current: QueueSettings) -> QueueSettings {
        let mut settings = self.settings.clone();
        if settings.rate == current.rate
            && settings.burst.0.is_some()
            && settings.burst.0 == current.effective_burst()
        {
            // A response spells out the burst of an older rate, and writing it back is no change.
            settings.burst = current.burst;
        } else if settings.rate.is_some() && settings.burst.0.is_none() {
            settings.has_sliding_window = Since(true);
        }
        if self.keeps_namespaces {
            settings.namespaces = current.namespaces;
        }
        if self.keeps_order {
            settings.order = current.order;
        }
        settings
    }
}

/// A rate limit for leases. They can come at once, but no period has more than `count`, unless the queue has a `burst`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rate {
    /// The number of leases per period.
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub count: u32,
    /// The length of the period, from `1s` to `1d`.
    pub per: DurationText,
}

/// A queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// The name of the queue.
    pub name: String,
    /// What holds its firings back: `paused`, `limited` (by its rate or `max_in_flight`), `throttled`, or `no_worker` if a firing
    /// has waited for some seconds, and every worker that could run it is paused or absent. Otherwise `open`.
    #[serde(default)]
    pub state: String,
    /// The maximum number of leased firings. `null` for no limit.
    pub max_in_flight: Option<u32>,
    /// The maximum number of leased firings with the same concurrency key.
    pub max_in_flight_per_key: u32,
    /// The maximum rate of leases. `null` for no limit.
    pub rate: Option<Rate>,
    /// How many leases can come at once, on top of the rate. Left out if no period has more than its `count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<u32>,
    /// `fifo` or `fair`. Left out if the queue has the default order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// The namespaces whose schedules can use the queue. Left out if all can.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Why the queue is paused. `null` if it is not paused.
    pub paused: Option<QueuePauseInfo>,
    /// The hosts that have asked the queue to wait, with `Retry-After`. At most 100 are listed. Left out if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub throttled: Vec<ThrottledHost>,
    /// The number of waiting firings, including those that wait for a retry.
    pub depth: u32,
    /// The number of leased firings.
    pub leased: u32,
    /// Since when the oldest available firing has waited.
    pub oldest_waiting_since: Option<Rfc3339>,
    /// When the next firing can be leased. A time in the past means now. `null` if nothing waits, or if a pause or a
    /// limit blocks all firings.
    #[serde(default)]
    pub next_available_at: Option<Rfc3339>,
    /// When the queue was last changed. `null` if it was never configured and has the default limits.
    pub updated_at: Option<Rfc3339>,
    /// The user who last changed the queue.
    pub updated_by: Option<String>,
}

/// A host to which a queue sends no webhooks of one namespace for a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ThrottledHost {
    /// The namespace whose request got the `Retry-After`.
    pub namespace: String,
    /// The host and port, as in the URL.
    pub host: String,
    /// When the queue continues.
    pub until: Rfc3339,
}

/// The pause of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueuePauseInfo {
    /// The reason, for people.
    pub note: String,
    /// When the queue was paused.
    pub at: Rfc3339,
    /// The user who paused the queue.
    pub by: String,
}

/// Pauses a queue: workers get no more leases from it.
#[derive(Debug, ToSchema)]
pub struct PauseQueueRequest {
    /// The reason, for people.
    #[serde(default)]
    pub note: String,
}

impl Queue {
    /// Returns a queue for a user who may see the hosts of some namespaces. `lacks_worker` is known only to the nodes.
    #[must_use]
    pub fn of(
        machine: &Machine,
        name: &Arc<str>,
        now: Timestamp,
        is_visible: impl Fn(&str) -> bool,
        lacks_worker: bool,
    ) -> Self {
        let throttles = machine.throttles().of_queue(name, now).filter(|(key, _)| is_visible(&key.namespace));
        let throttled = throttles.take(MAX_THROTTLED).map(|(key, until)| ThrottledHost {
            namespace: key.namespace.to_string(),
            host: key.host.to_string(),
            until: Rfc3339(until),
        });
        let known = machine.queue(name);
        let settings = machine.queue_settings(name);
        let burst = settings.effective_burst();
        let QueueSettings { max_in_flight, max_in_flight_per_key, rate, order, namespaces, .. } = settings;
        let counts = machine.due().queued().counts(name);
        let throttled: Vec<ThrottledHost> = throttled.collect();
        let oldest_waiting_since = query::queue_ready_at(machine, name).filter(|at| *at <= now);
        let state = if known.is_some_and(|queue| queue.paused.is_some()) {
            "paused"
        } else if lacks_worker {
            "no_worker"
        } else if !throttled.is_empty() {
            "throttled"
        } else if oldest_waiting_since.is_some() && query::available_leases(machine, name, now) == 0 {
            "limited"
        } else {
            "open"
        };
        Self {
            name: name.to_string(),
            state: state.into(),
            max_in_flight,
            max_in_flight_per_key,
            rate: rate.map(|CoreRate { count, per }| Rate { count, per: DurationText(per) }),
            burst,
            order: order.0.map(|order| order.as_str().to_owned()),
            namespaces: names_of(&namespaces.0),
            throttled,
            paused: known.and_then(|queue| queue.paused.as_ref()).map(|paused| QueuePauseInfo {
                note: paused.note.to_string(),
                at: Rfc3339(paused.at),
                by: paused.by.to_string(),
            }),
            depth: counts.waiting,
            leased: counts.leased,
            oldest_waiting_since: oldest_waiting_since.map(Rfc3339),
            next_available_at: query::queue_opens_at(machine, name, None, now).map(Rfc3339),
            updated_at: known.map(|queue| Rfc3339(queue.updated_at)),
            updated_by: known.map(|queue| queue.updated_by.to_string()),
        }
    }
}

/// Returns namespaces for a response.
#[must_use]
pub fn names_of(namespaces: &Namespaces) -> Vec<String> {
    namespaces.0.iter().map(ToString::to_string).collect()
}

/// Checks the name of a queue.
///
/// # Errors
/// `invalid_schedule` with the rules for names.
pub fn check_queue_name(name: &str) -> Result<(), Problem> {
    check_name("queue", name)
}

/// Checks the name of a resource of this kind.
pub fn check_name(kind: &str, name: &str) -> Result<(), Problem> {
    check_segment(name).map_err(|why| {
        let error = FieldError {
            pointer: "/name".into(),
            detail: format!("the name of a {kind} {why}"),
            hint: "1-200 letters, digits, '.', '_' and '-'".into(),
            column: None,
        };
        Problem::validation(Code::InvalidSchedule, vec![error])
    })
}

impl FromJson for QueueUpdate {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            fields.ignore(&READ_ONLY);
            let namespaces: Option<Vec<Box<str>>> = fields.read("namespaces");
            let keeps_namespaces = namespaces.is_none();
            let order = fields.enum_value("order", &ORDERS);
            let settings = QueueSettings {
                namespaces: Since(Namespaces(namespaces.unwrap_or_default())),
                max_in_flight: fields.read("max_in_flight"),
                max_in_flight_per_key: fields.read("max_in_flight_per_key").unwrap_or(1),
                rate: fields.read("rate"),
                burst: Since(fields.read("burst")),
                has_sliding_window: Since(false),
                order: Since(order.flatten()),
            };
            if let Err((pointer, detail, hint)) = settings.check() {
                json.add_error_inside(pointer, detail, hint);
            }
            Some(Self { settings, keeps_namespaces, keeps_order: order.is_none() })
        })
    }
}

from_json!(CoreRate {
    count: "how many leases, such as 10",
    per: "the length of the period, such as \"1s\""
});
from_json!(PauseQueueRequest { note } => |pause, fields| check_note(&pause.note, fields));
