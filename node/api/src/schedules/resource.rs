//! The documents of a set that are not schedules: the calendars, queues, quotas and notification channels that those use.
//!
//! Each has the fields of its own request, and is read by the same code.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    Operation, Precondition, PutCalendar, PutQueue, RequestMeta, SetLimits, SetRecipients,
};
use campanile_core::model::definition::NotifySettings;
use campanile_core::model::namespace::Limits;
pub use campanile_core::model::resource::{ResourceId, ResourceKind as Kind};
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::Calendar as CoreCalendar;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::calendar::{Calendar, CalendarNotes, ScheduleTimeChange, read_calendar};
use super::diff::{Credentials, FieldChange, changes_of};
use super::notify::{Notify, RecipientsRequest};
use super::schedule::Warning;
use crate::namespace::NamespaceLimits;
use crate::targets::queue::{Queue, QueueUpdate, check_name};
use crate::wire::object_reader::{Json, ValidationErrors, read};
use crate::wire::payload::JsonBody;
use crate::wire::problem::Problem;

/// The maximum number of resources in a set. Each that changes takes a log entry.
pub const MAX_RESOURCES: usize = 10_000;

/// Returns the field that names a resource of this kind.
#[must_use]
pub const fn name_field(kind: Kind) -> &'static str {
    match kind {
        Kind::Calendar | Kind::Queue => "name",
        Kind::Quota | Kind::Notify => "namespace",
    }
}

/// Returns the fields that a document can set.
#[must_use]
pub const fn settable_fields(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Calendar => &["description", "time_zone", "fallback_zone", "dates", "spans"],
        Kind::Queue => &["max_in_flight", "max_in_flight_per_key", "rate", "burst", "order", "namespaces"],
        Kind::Quota => &["schedules", "timers", "firings"],
        Kind::Notify => &[
            "on",
            "email",
            "slack",
            "pagerduty",
            "webhook",
            "webhook_secret_ref",
            "webhook_secret_headers",
            "secrets",
            "after_failures",
            "weekly_report",
        ],
    }
}

/// Returns the fields of a response that a document of this kind can set, without those that are empty.
#[must_use]
pub fn settings_in(kind: Kind, response: &Value) -> Map<String, Value> {
    let is_empty =
        |value: &Value| value.is_null() || *value == "" || value.as_array().is_some_and(Vec::is_empty);
    // Without `on`, a channel gets the default events, and not none.
    let kept = settable_fields(kind).iter().filter(|name| !is_empty(&response[**name]) || **name == "on");
    kept.filter_map(|name| Some(((*name).to_owned(), response.get(*name)?.clone()))).collect()
}

/// What a document sets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is that of its `Kind`")]
pub enum Settings {
    Calendar(Arc<CoreCalendar>),
    Queue(QueueUpdate),
    Quota(Limits),
    Notify(Arc<NotifySettings>),
}

/// A document that has been checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    /// Its kind and name.
    pub id: ResourceId,
    /// Its other fields.
    pub settings: Settings,
    /// What is valid in it, but often a mistake.
    pub warnings: Vec<Warning>,
}

/// What an apply does to a calendar, a queue, a quota or notification channels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResourceChange {
    /// Its kind and name, such as `calendar holidays`.
    pub resource: String,
    /// `created`, `changed`, `unchanged` or `pruned`.
    #[schema(pattern = "^(created|changed|unchanged|pruned)$")]
    pub change: String,
    /// The fields that change.
    pub fields: Vec<FieldChange>,
    /// In the dry run of a calendar: the stored schedules whose times would change, out of the first 100 that use it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleTimeChange>,
}

impl Resource {
    /// Reads a document.
    ///
    /// # Errors
    /// Like the request of its kind.
    pub fn read(mut body: JsonBody, now: Timestamp) -> Result<Self, Problem> {
        let errors = ValidationErrors::default();
        let id = read_id(Json::new(&body, "", &errors));
        let id = errors.finish(id)?;
        if let Value::Object(fields) = &mut body.value {
            fields.retain(|name, _| name != "kind" && name != name_field(id.kind));
        }
        let mut warnings = Vec::new();
        let settings = match id.kind {
            Kind::Calendar => {
                let (calendar, notes) = read_calendar(body.value.to_string().as_bytes(), false, now)?;
                let of_import = notes.import_warnings.iter().map(|it| Warning {
                    code: "ical".into(),
                    pointer: "/ical".into(),
                    message: format!("line {}: {}", it.line, it.message),
                });
                warnings.extend(of_import.chain(notes.warnings));
                Settings::Calendar(Arc::new(calendar))
            }
            Kind::Queue => Settings::Queue(read::<QueueUpdate>(&body)?.complete()),
            Kind::Quota => Settings::Quota(read(&body)?),
            Kind::Notify => Settings::Notify(Arc::new(read::<RecipientsRequest>(&body)?.0)),
        };
        Ok(Self { id, settings, warnings })
    }

    /// Returns a copy of the state that has this resource.
    ///
    /// # Errors
    /// The problem that its own request would get from the log.
    pub fn put_into(&self, machine: &Machine, now: Timestamp) -> Result<Machine, Problem> {
        let (name, condition) = (self.id.name.clone().unwrap_or_default(), Precondition::None);
        let request = RequestMeta { origin: None, by: "campanile".into(), key: None };
        let operation = match self.settings.clone() {
            Settings::Calendar(calendar) => {
                Operation::PutCalendar(PutCalendar { name: (*name).into(), calendar, condition, request })
            }
            Settings::Queue(update) => {
                let settings = update.onto(machine.queue_settings(&name));
                Operation::PutQueue(PutQueue { name, settings, condition, request })
            }
            Settings::Quota(limits) => Operation::SetLimits(SetLimits {
                namespace: name,
                limits,
                seen: Since(None),
                request,
                needs: Needs,
            }),
            Settings::Notify(settings) => {
                let (namespace, settings) = (self.id.name.clone(), Some(settings));
                Operation::SetRecipients(SetRecipients {
                    namespace,
                    settings,
                    condition,
                    request,
                    needs: Needs,
                })
            }
        };
        Ok(machine.with_operation(now, operation)?)
    }
}

fn read_id(json: Json<'_>) -> Option<ResourceId> {
    let mut fields = json.fields()?;
    if fields.get("kind").is_none() {
        fields.add_error("kind", "is missing", "calendar, queue, quota or notify");
    }
    let kind = fields.enum_value("kind", &Kind::ALL)?;
    let name: Option<String> = match kind {
        Kind::Notify => fields.read(name_field(kind)),
        _ => fields.required(name_field(kind), "is missing", "such as \"shop\""),
    };
    // The request of a queue ignores its pause, because a response has it.
    if kind == Kind::Queue && fields.get("paused").is_some_and(|paused| *paused != false) {
        fields.add_error(
            "paused",
            "a file cannot pause a queue",
            "leave it out, and use `campanile queue pause`",
        );
    }
    let noun = if name_field(kind) == "name" { kind.as_str() } else { "namespace" };
    for error in name.iter().filter_map(|name| check_name(noun, name).err()).flat_map(|it| it.errors) {
        fields.add_error(name_field(kind), error.detail, error.hint);
    }
    Some(ResourceId { kind, name: name.map(Arc::from) })
}

/// Returns the settings of a resource, or `None` if the state has none.
#[must_use]
pub fn settings_of(
    machine: &Machine,
    id: &ResourceId,
    credentials: Credentials,
) -> Option<Map<String, Value>> {
    let name = id.name.clone().unwrap_or_default();
    let response = match id.kind {
        Kind::Calendar => {
            serde_json::to_value(Calendar::of(&name, machine.calendar(&name)?, 0, CalendarNotes::default()))
        }
        Kind::Queue => {
            machine.queue(&name)?;
            serde_json::to_value(Queue::of(machine, &name, machine.clock(), |_| false, false))
        }
        Kind::Quota => serde_json::to_value(NamespaceLimits::from(&machine.quotas().get(&name)?.limits)),
        Kind::Notify => {
            let stored = machine.recipients().get(&id.name)?;
            serde_json::to_value(credentials.apply_to(Notify::from(&*stored.settings)))
        }
    };
    Some(settings_in(id.kind, &response.expect("a response is JSON")))
}

impl ResourceChange {
    /// Returns how a resource differs between two states.
    #[must_use]
    pub fn between(id: &ResourceId, before: &Machine, after: &Machine, credentials: Credentials) -> Self {
        let [old, new] = [before, after].map(|machine| settings_of(machine, id, credentials));
        let change = match &old {
            _ if old == new => "unchanged",
            None => "created",
            Some(_) => "changed",
        };
        let fields = changes_of(&old.unwrap_or_default(), &new.unwrap_or_default());
        Self { resource: id.to_string(), change: change.into(), fields, schedules: Vec::new() }
    }

    /// Returns the change that deletes a resource.
    #[must_use]
    pub fn pruned(id: &ResourceId) -> Self {
        Self { resource: id.to_string(), change: "pruned".into(), fields: Vec::new(), schedules: Vec::new() }
    }
}
