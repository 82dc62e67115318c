//! New schedules, as the command line and the importers build them.

use campanile_core::model::definition::ScheduleName;
use serde_json::{Map, Value, json};

use campanile_api::definition::ScheduleDefinition;

/// A schedule to create or replace. The node validates it.
#[derive(Debug, Clone, PartialEq)]
pub struct NewSchedule {
    /// Name of the schedule.
    pub name: ScheduleName,
    /// The given fields. The others get the defaults of the cluster.
    pub definition: ScheduleDefinition,
}

impl NewSchedule {
    /// Returns the URL path of the schedule. The name is validated, so it needs no escaping.
    #[must_use]
    pub fn path(&self) -> String {
        format!("/v1/schedules/{}", self.name)
    }

    /// Returns the request body, without fields that are not set.
    ///
    /// # Panics
    /// Never panics: strings, maps and JSON values always serialize.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let definition =
            serde_json::to_value(&self.definition).expect("strings, maps and JSON values serialize");
        let mut body = json!({ "namespace": self.name.namespace(), "name": self.name.name() });
        if let (Value::Object(body), Value::Object(mut fields)) = (&mut body, definition) {
            remove_defaults(&mut fields);
            body.append(&mut fields);
        }
        body
    }
}

/// Removes the fields that have their default value. The API reads them as if they were left out.
fn remove_defaults(fields: &mut Map<String, Value>) {
    fields.retain(|name, value| match value {
        // The payload belongs to the user: keep its empty values.
        _ if name == "payload" => !value.is_null(),
        Value::Object(map) if ["labels", "headers", "env", "worker_labels"].contains(&name.as_str()) => {
            !map.is_empty()
        }
        Value::Object(fields) => {
            remove_defaults(fields);
            // An empty object disables alerts.
            !fields.is_empty() || name == "notify"
        }
        Value::Array(items) => {
            items.iter_mut().filter_map(Value::as_object_mut).for_each(remove_defaults);
            // A schedule without specs runs only when triggered. The API rejects one that leaves them out.
            !items.is_empty() || name == "specs"
        }
        Value::Null => false,
        Value::Bool(flag) if name == "shell" => !*flag,
        // Its default depends on other fields.
        Value::Bool(_) if name == "until_next" => true,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_u64() != Some(0),
        Value::String(text) => !text.is_empty(),
    });
}
