//! The target of a firing as JSON: a webhook, a queue, a command, a ping or a backup.
//!
//! A target is checked only by its syntax. Whether it responds is known when the first firing is sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::{
    DeliverTo, MAX_PRIORITY, QueueTarget as CoreQueueTarget, Target as CoreTarget,
};
use campanile_core::primitives::format::Needs;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::backup::Backup;
use super::command::Command;
use super::ping::Ping;
use super::webhook::Webhook;
use super::worker::{is_one_worker, read_selection, selection_of};
use crate::wire::object_reader::{FromJson, Json};

pub(crate) const TARGET_HINT: &str = "such as {\"webhook\": {\"url\": \"https://jobs.internal/invoice\"}} or {\"command\": {\"run\": \"/srv/backup.sh\"}}";

/// The receiver of the firings. Set exactly one field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(min_properties = 1, max_properties = 1)]
pub struct Target {
    /// Sends an HTTP request for each firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Webhook>,
    /// Puts each firing into a queue, from which workers lease it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueTarget>,
    /// Runs a command for each firing, on a machine with a worker (`campanile worker`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
    /// Runs nothing, and expects a request for each firing from a job that runs elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ping: Option<Ping>,
    /// Writes a backup of the cluster for each firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
}

impl From<Webhook> for Target {
    fn from(webhook: Webhook) -> Self {
        Self { webhook: Some(webhook), ..Self::default() }
    }
}

impl From<QueueTarget> for Target {
    fn from(queue: QueueTarget) -> Self {
        Self { queue: Some(queue), ..Self::default() }
    }
}

impl From<Command> for Target {
    fn from(command: Command) -> Self {
        Self { command: Some(command), ..Self::default() }
    }
}

impl Target {
    /// Returns the target with the concurrency key of its schedule.
    #[must_use]
    pub fn of(target: &CoreTarget, key: Option<&str>) -> Self {
        match target {
            CoreTarget::Webhook(webhook) => Webhook::from(&**webhook).into(),
            CoreTarget::Queue(target) => QueueTarget::from_core(target, key).into(),
            CoreTarget::Command(command) => Command::from(&**command).into(),
            CoreTarget::Ping(ping, _) => Self { ping: Some(ping.into()), ..Self::default() },
            CoreTarget::Backup(backup, _) => Self { backup: Some((&**backup).into()), ..Self::default() },
        }
    }
}

/// A queue that receives each firing. Workers lease the firings from it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueTarget {
    /// The name of the queue: 1-200 letters, digits, `.`, `_` or `-`. A queue exists as soon as a schedule uses it.
    #[schema(max_length = 200, pattern = "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$", examples("batch"))]
    pub name: String,
    /// The priority. Firings with a higher priority are leased first.
    #[serde(default)]
    #[schema(default = 0, minimum = -100, maximum = 100)]
    pub priority: i8,
    /// The `concurrency_key` of the schedule. The queue leases at most `max_in_flight_per_key` firings with the same
    /// key at once.
    #[serde(default)]
    pub concurrency_key: Option<String>,
    /// The labels that a worker must have to get a firing, such as `{"gpu": "yes"}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub worker_labels: BTreeMap<String, String>,
    /// `one_worker` gives each firing to one worker. `every_worker` creates a firing for each live worker.
    #[serde(default, skip_serializing_if = "is_one_worker")]
    #[schema(value_type = String, default = "one_worker", pattern = "^(one_worker|every_worker)$")]
    pub deliver: DeliverTo,
    /// The function of the worker that runs the firings. Without it, the name of the schedule selects the function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(
        max_length = 200,
        pattern = "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$",
        examples("send_report")
    )]
    pub handler: Option<String>,
}

impl QueueTarget {
    /// Returns the queue target with the concurrency key of its schedule.
    pub(super) fn from_core(target: &CoreQueueTarget, key: Option<&str>) -> Self {
        let (worker_labels, deliver) = selection_of(target);
        Self {
            name: target.queue.to_string(),
            priority: target.priority,
            concurrency_key: key.map(str::to_owned),
            worker_labels,
            deliver,
            handler: target.handler().map(str::to_owned),
        }
    }
}

/// A target and the concurrency key that it contains.
pub(crate) struct KeyedTarget {
    pub(crate) target: CoreTarget,
    pub(crate) concurrency_key: Option<String>,
}

impl FromJson for KeyedTarget {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let without_key = |target| Self { target, concurrency_key: None };
        match json.one_of(&["webhook", "queue", "command", "ping", "backup"], TARGET_HINT)? {
            "ping" => Some(without_key(CoreTarget::Ping(json.object(|fields| fields.read("ping"))?, Needs))),
            "backup" => {
                let backup = json.object(|fields| fields.read("backup"))?;
                Some(without_key(CoreTarget::Backup(Box::new(backup), Needs)))
            }
            "webhook" => {
                let webhook = json.object(|fields| fields.read("webhook"))?;
                Some(without_key(CoreTarget::Webhook(Box::new(webhook))))
            }
            "command" => {
                let command = json.object(|fields| fields.read("command"))?;
                Some(without_key(CoreTarget::Command(Box::new(command))))
            }
            _ => json.object(|fields| fields.read_with("queue", read_queue)),
        }
    }
}

fn read_queue(json: Json<'_>) -> Option<KeyedTarget> {
    json.object(|fields| {
        let queue = fields.required("name", "is missing", "the name of a queue, such as \"batch\"");
        let priority = fields.read_in_range("priority", -MAX_PRIORITY..=MAX_PRIORITY).unwrap_or(0);
        let (concurrency_key, handler) = (fields.read("concurrency_key"), fields.read("handler"));
        let workers = read_selection(fields, handler);
        let target = CoreTarget::Queue(Arc::new(CoreQueueTarget { queue: queue?, priority, workers }));
        Some(KeyedTarget { target, concurrency_key })
    })
}
