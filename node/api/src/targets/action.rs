//! Follow-ups as JSON: at the end of a firing, a notification is sent or another schedule is triggered.
//!
//! The state machine detects cycles between schedules, since it knows all of them.

use campanile_core::model::definition::{Action as CoreAction, ScheduleName, Target as CoreTarget};
use campanile_core::primitives::format::Needs;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::command::Command;
use super::target::{KeyedTarget, QueueTarget};
use super::webhook::Webhook;
use crate::wire::object_reader::{FromJson, Json};

/// The follow-up of a firing. Set exactly one field. In a request, a list is short for `all`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(min_properties = 1, max_properties = 1)]
pub struct Action {
    /// Sends an HTTP request with the result of the firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Webhook>,
    /// Puts a job with the result of the firing into a queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueTarget>,
    /// Runs a command. It gets the result of the firing on standard input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
    /// Triggers this schedule: `namespace/name`, or a name in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(
        pattern = "^([A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*/)?[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$",
        examples("billing/clean-up")
    )]
    pub schedule: Option<String>,
    /// Does each of these, at most 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(no_recursion)]
    pub all: Option<Vec<Action>>,
}

impl From<&CoreAction> for Action {
    fn from(action: &CoreAction) -> Self {
        match action {
            CoreAction::Notify(CoreTarget::Webhook(webhook)) => {
                Self { webhook: Some((&**webhook).into()), ..Self::default() }
            }
            CoreAction::Notify(CoreTarget::Queue(queue)) => {
                Self { queue: Some(QueueTarget::from_core(queue, None)), ..Self::default() }
            }
            CoreAction::Notify(CoreTarget::Command(command)) => {
                Self { command: Some((&**command).into()), ..Self::default() }
            }
            // No request can set these.
            CoreAction::Notify(CoreTarget::Ping(..) | CoreTarget::Backup(..)) => Self::default(),
            CoreAction::All(all, _) => {
                Self { all: Some(all.iter().map(Self::from).collect()), ..Self::default() }
            }
            CoreAction::Trigger(name) => Self { schedule: Some(name.to_string()), ..Self::default() },
        }
    }
}

/// Reads the field `on_failure` or `on_success` of `schedule`.
pub fn read_action(json: Json<'_>, schedule: &ScheduleName) -> Option<CoreAction> {
    let read_list = |json: Json<'_>| json.items(|json| read_one(json, schedule));
    let mut all = match json.value() {
        list if list.is_array() => read_list(json)?,
        object if object.get("all").is_some_and(|all| !all.is_null()) => {
            json.one_of(&["webhook", "queue", "command", "schedule", "all"], "")?;
            json.object(|fields| fields.read_with("all", read_list))?
        }
        _ => return read_one(json, schedule),
    };
    if all.len() > 1 { Some(CoreAction::All(all.into(), Needs)) } else { all.pop() }
}

fn read_one(json: Json<'_>, schedule: &ScheduleName) -> Option<CoreAction> {
    const HINT: &str =
        "such as {\"schedule\": \"billing/clean-up\"} or {\"webhook\": {\"url\": \"https://…\"}}";
    if json.one_of(&["webhook", "queue", "command", "schedule"], HINT)? == "schedule" {
        let name = json.object(|fields| fields.read_with("schedule", |json| read_schedule(json, schedule)));
        return name.map(CoreAction::Trigger);
    }
    let KeyedTarget { target, concurrency_key } = KeyedTarget::from_json(json)?;
    // A follow-up does not wait for other firings, so a key would have no effect.
    if concurrency_key.is_some() {
        let detail = "a follow-up cannot have a concurrency key";
        json.add_error_inside("/queue/concurrency_key", detail, "leave it out");
    }
    Some(CoreAction::Notify(target))
}

/// Reads the name of another schedule, which is in the namespace of `schedule` by default.
pub(crate) fn read_schedule(json: Json<'_>, schedule: &ScheduleName) -> Option<ScheduleName> {
    let given = json.text()?;
    let (namespace, name) = given.split_once('/').unwrap_or((schedule.namespace(), given));
    let name = ScheduleName::new(namespace, name).map_err(|bad| {
        json.add_error(
            format!("{given:?} is not a valid schedule name: its {} {}", bad.segment, bad.why),
            "\"namespace/name\", or the name of a schedule in the same namespace",
        );
    });
    name.ok()
}
