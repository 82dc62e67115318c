//! The client for schedules that an application creates while it runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use campanile_core::model::definition::ScheduleName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::definition::Definition;
use super::link::{Backend, Link, schedule_name, system_time, time_text};
use super::listing::Listing;
use super::task::Task;
use crate::lease::{parse, read};
use crate::{ApiRequest, Error, Precondition};
use campanile_api::backfill::Backfill;
use campanile_api::firing::Firing;
use campanile_api::time::Rfc3339;

/// Creates, reads and changes schedules. A name without a namespace is in that of the application.
///
/// A method fails with [`Error::InvalidConfig`] for an invalid name. Unless it says otherwise, it fails with the code
/// `not_found` if the schedule does not exist. See [`Error::has_code`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Schedules {
    link: Arc<Link>,
    namespace: String,
}

/// A schedule in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// Its namespace.
    pub namespace: String,
    /// Its name in the namespace.
    pub name: String,
    /// `active`, `paused`, `errored` or `finished`.
    pub state: String,
    /// The next scheduled times. A list has only the first one.
    pub next: Vec<SystemTime>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The number of timers that wait.
    pub timers: u64,
    /// All fields, as the node has sent them.
    pub raw: Value,
}

/// Selects schedules for [`Schedules::list`]. The default selects all that the token can read.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use]
pub struct ScheduleFilter {
    namespace: Option<String>,
    labels: Vec<(String, String)>,
    state: Option<String>,
}

impl ScheduleFilter {
    /// Selects only this namespace.
    pub fn with_namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// Selects only schedules with this label. They must have each label of several calls.
    pub fn with_label(mut self, key: &str, value: &str) -> Self {
        self.labels.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Selects only this state: `active`, `paused`, `errored` or `finished`.
    pub fn with_state(mut self, state: impl Into<String>) -> Self {
        self.state = Some(state.into());
        self
    }

    fn selects(&self, schedule: &Value) -> bool {
        self.namespace.as_ref().is_none_or(|namespace| schedule["namespace"] == *namespace)
            && self.labels.iter().all(|(key, value)| schedule["labels"][key] == *value)
            && self.state.as_ref().is_none_or(|state| schedule["status"]["state"] == *state)
    }
}

impl Schedules {
    pub(super) fn new(link: Arc<Link>, namespace: String) -> Self {
        Self { link, namespace }
    }

    /// Creates a schedule that runs `task`. It has the options of the task, unless `definition` sets them.
    ///
    /// The options are copies; [`Definition::follow_task`] keeps them up to date. The schedule does not get the label of
    /// the application, so no apply deletes it. A payload that is `null` in JSON means that of the definition or the task.
    ///
    /// # Errors
    /// Fails with the code `already_exists` if the name is taken. See also [`Schedules::put`].
    pub async fn create<P: Serialize>(
        &self,
        name: &str,
        task: &Task<P>,
        definition: Definition,
        payload: &P,
    ) -> Result<Schedule, Error> {
        self.store(self.prepare(name, task, definition, payload)?, Precondition::Absent).await
    }

    /// Like [`Schedules::create`], but replaces a schedule with this name.
    ///
    /// # Errors
    /// Fails with [`Error::InvalidConfig`] if a declared job or task has the name, or if the definition has no time.
    /// `with_fields(json!({"specs": []}))` asks for a schedule that only a trigger runs. An invalid option has the code
    /// `invalid_schedule`.
    pub async fn put<P: Serialize>(
        &self,
        name: &str,
        task: &Task<P>,
        definition: Definition,
        payload: &P,
    ) -> Result<Schedule, Error> {
        self.store(self.prepare(name, task, definition, payload)?, Precondition::None).await
    }

    fn prepare<P: Serialize>(
        &self,
        name: &str,
        task: &Task<P>,
        definition: Definition,
        payload: &P,
    ) -> Result<(ScheduleName, Value), Error> {
        let name = schedule_name(&self.namespace, name)?;
        if name == *task.schedule() || self.link.catalog.has(&name) {
            return Err(Error::InvalidConfig(format!(
                "{name} is a name of a declared job or task: choose another one"
            )));
        }
        let is_null = serde_json::to_value(payload).is_ok_and(|payload| payload.is_null());
        let mut definition = if is_null { definition } else { definition.with_payload(payload) };
        let owner = task.schedule().namespace();
        if ![owner, &*self.namespace].contains(&name.namespace()) {
            definition = definition.with_label(campanile_core::model::task::OWNER, owner);
        }
        let fields = definition.into_schedule(&name, task.schedule(), task.fields().clone())?;
        Ok((name, fields))
    }

    async fn store(
        &self,
        (name, fields): (ScheduleName, Value),
        condition: Precondition,
    ) -> Result<Schedule, Error> {
        if let Backend::Memory(memory) = &self.link.backend {
            let stored = memory.put_schedule(&name, fields, condition == Precondition::Absent)?;
            return Schedule::parse(&stored.to_string());
        }
        self.send(ApiRequest::put(format!("/v1/schedules/{name}"), fields).precondition(condition)).await
    }

    /// Returns a schedule, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn get(&self, name: &str) -> Result<Option<Schedule>, Error> {
        if let Backend::Memory(memory) = &self.link.backend {
            let found = memory.schedules(&self.link.catalog).remove(&schedule_name(&self.namespace, name)?);
            return found.map(|schedule| Schedule::parse(&schedule.to_string())).transpose();
        }
        match self.send(ApiRequest::get(self.path(name)?)).await {
            Err(error) if error.has_code("not_found") => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns schedules in the order of their names.
    pub fn list(&self, filter: ScheduleFilter) -> Listing<Schedule> {
        if let Backend::Memory(memory) = &self.link.backend {
            let all = memory.schedules(&self.link.catalog);
            let found =
                all.values().filter(|one| filter.selects(one)).filter_map(|one| to_raw_value(one).ok());
            return Listing::new(self.link.clone(), found.collect(), None, Schedule::parse);
        }
        let call = ApiRequest::get("/v1/schedules").query_if("namespace", filter.namespace);
        let call = filter
            .labels
            .iter()
            .fold(call, |call, (key, value)| call.query("label", &format!("{key}={value}")));
        Listing::new(
            self.link.clone(),
            Vec::new(),
            Some(call.query_if("state", filter.state)),
            Schedule::parse,
        )
    }

    /// Changes the fields in `patch`, a JSON merge patch. `null` restores the default of a field.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn update(&self, name: &str, patch: Value) -> Result<Schedule, Error> {
        self.send(ApiRequest::merge_patch(self.path(name)?, patch)).await
    }

    /// Pauses a schedule. `note` is the reason for people, and can be empty.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn pause(&self, name: &str, note: &str) -> Result<Schedule, Error> {
        self.send(ApiRequest::post(self.path(name)? + "/pause", json!({ "note": note }))).await
    }

    /// Resumes a paused schedule.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn resume(&self, name: &str) -> Result<Schedule, Error> {
        self.send(ApiRequest::post(self.path(name)? + "/resume", json!({}))).await
    }

    /// Runs a schedule once, now. `payload` replaces that of the schedule.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn trigger(&self, name: &str, payload: Option<Value>) -> Result<Firing, Error> {
        let call = ApiRequest::post(self.path(name)? + "/trigger", json!({ "payload": payload }));
        read(&self.link.send(call).await?)
    }

    /// Runs the scheduled times after `after` and up to `until` that have not fired. Does not wait for them.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn backfill(
        &self,
        name: &str,
        after: SystemTime,
        until: SystemTime,
    ) -> Result<Backfill, Error> {
        let schedule = schedule_name(&self.namespace, name)?.to_string();
        let body = json!({ "schedule": schedule, "after": time_text(after), "until": time_text(until) });
        read(&self.link.send(ApiRequest::post("/v1/backfills", body)).await?)
    }

    /// Deletes a schedule and cancels its timers. It is no error if the schedule does not exist.
    ///
    /// # Errors
    /// See [`Schedules`].
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        if let Backend::Memory(memory) = &self.link.backend {
            memory.delete_schedule(&schedule_name(&self.namespace, name)?);
            return Ok(());
        }
        self.link.send(ApiRequest::delete(self.path(name)?)).await.map(drop)
    }

    fn path(&self, name: &str) -> Result<String, Error> {
        Ok(format!("/v1/schedules/{}", schedule_name(&self.namespace, name)?))
    }

    async fn send(&self, call: ApiRequest) -> Result<Schedule, Error> {
        Schedule::parse(self.link.send(call).await?.body.as_str().unwrap_or_default())
    }
}

/// The typed fields of a response. Other fields can have values of newer releases.
#[derive(Deserialize)]
struct Fields {
    namespace: String,
    name: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    status: Status,
}

#[derive(Deserialize)]
struct Status {
    state: String,
    next: Vec<Rfc3339>,
    timers: Option<u64>,
}

impl Schedule {
    /// Reads the payload. A schedule without one has `null`.
    ///
    /// # Errors
    /// Fails if the payload is not a `P`.
    pub fn payload<P: DeserializeOwned>(&self) -> Result<P, serde_json::Error> {
        P::deserialize(&self.raw["payload"])
    }

    fn parse(text: &str) -> Result<Self, Error> {
        let Fields { namespace, name, labels, status: Status { state, next, timers } } = parse(text)?;
        let next = next.into_iter().map(system_time).collect();
        Ok(Self { namespace, name, state, next, labels, timers: timers.unwrap_or(0), raw: parse(text)? })
    }
}
