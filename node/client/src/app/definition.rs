//! The time and the options of a job, a task or a schedule. The cluster checks their values.

use std::time::{Duration, SystemTime};

use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::model::task::{APPLICATION, FOLLOWS, KEPT_FORMER_NAMES};
use campanile_core::primitives::time::Span;
use serde::Serialize;
use serde_json::{Value, json};

use super::link::time_text;
use crate::Error;
use campanile_api::merge_patch::merge;

/// The fields that the cluster copies from a task to the schedules that follow it.
const FOLLOWED: [&str; 9] = [
    "target",
    "overlap",
    "queue_limit",
    "catch_up",
    "delivery",
    "retry",
    "deadline",
    "pause_after_failures",
    "expect_duration",
];

/// When a function runs, and what happens if it fails. Options that are not set have the defaults of the cluster.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use]
pub struct Definition {
    /// Merge patches, in the order of the calls.
    patches: Vec<Value>,
    time_zone: Option<String>,
    /// Kept apart from the patches, because a merge patch would remove its `null` values.
    payload: Option<Result<Value, String>>,
    former_names: Vec<String>,
    follows_task: bool,
}

impl Definition {
    /// Returns a definition without a time, for a task.
    pub fn new() -> Self {
        Self::default()
    }

    /// Runs at the times of a cron pattern, such as `0 3 * * *`.
    pub fn cron(pattern: &str) -> Self {
        Self::new().with_fields(json!({ "specs": [{ "cron": pattern }] }))
    }

    /// Runs at an interval of at least one second.
    pub fn every(interval: Duration) -> Self {
        Self::new().with_fields(json!({ "specs": [{ "every": Span::from(interval).to_string() }] }))
    }

    /// Runs at once, and then this long after the end of each run. The delay is at least one second.
    pub fn fixed_delay(delay: Duration) -> Self {
        Self::new().with_fields(json!({ "specs": [{ "fixed_delay": Span::from(delay).to_string() }] }))
    }

    /// Runs once.
    pub fn at(time: SystemTime) -> Self {
        Self::new().with_fields(json!({ "specs": [{ "at": time_text(time) }] }))
    }

    /// Sets the IANA time zone of the cron pattern. The default is UTC.
    pub fn with_time_zone(mut self, zone: impl Into<String>) -> Self {
        self.time_zone = Some(zone.into());
        self
    }

    /// Sets the payload of firings that have none of their own, at most 64 KiB of JSON.
    pub fn with_payload(mut self, payload: &impl Serialize) -> Self {
        self.payload = Some(serde_json::to_value(payload).map_err(|error| error.to_string()));
        self
    }

    /// Sets the description for people.
    pub fn with_description(self, description: &str) -> Self {
        self.with_fields(json!({ "description": description }))
    }

    /// Adds a label. The label `application` is reserved.
    pub fn with_label(self, key: &str, value: &str) -> Self {
        self.with_fields(json!({ "labels": { key: value } }))
    }

    /// Sets what happens while another firing of the schedule is active. By default, the next run waits.
    pub fn with_overlap(self, overlap: Overlap) -> Self {
        self.with_fields(json!({ "overlap": overlap.as_str() }))
    }

    /// Sets the number of attempts, including the first one. The default is 20, which take about an hour.
    pub fn with_max_attempts(self, attempts: u32) -> Self {
        self.with_fields(json!({ "retry": { "max_attempts": attempts } }))
    }

    /// Retries for about 7 hours: 25 attempts, with random waits whose limit doubles from 2 s to 1 h.
    pub fn with_retry_for_hours(self) -> Self {
        self.with_fields(
            json!({ "retry": { "max_attempts": 25, "initial": "2s", "factor": 2, "max": "1h" } }),
        )
    }

    /// Limits the time of a firing with all its attempts.
    pub fn with_deadline(self, deadline: Duration) -> Self {
        self.with_fields(json!({ "deadline": Span::from(deadline).to_string() }))
    }

    /// Sets the queue. The default is the name of the application.
    pub fn with_queue(self, queue: &str) -> Self {
        self.with_fields(json!({ "target": { "queue": { "name": queue } } }))
    }

    /// Sets the priority in the queue, -100 to 100. Higher ones start first.
    pub fn with_priority(self, priority: i8) -> Self {
        self.with_fields(json!({ "target": { "queue": { "priority": priority } } }))
    }

    /// Sets up to 8 names that a job or a task has had, without the namespace.
    ///
    /// The cluster renames the stored one. Its history, pause, timers, firings and schedules stay with it.
    pub fn with_former_names(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.former_names = names.into_iter().map(Into::into).collect();
        self
    }

    /// Gives a schedule the options of its task also after later deployments. Only for [`Schedules`](super::Schedules).
    ///
    /// The schedule must be in the namespace of the task. It cannot have its own `target`, `overlap`, `queue_limit`,
    /// `catch_up`, `delivery`, `retry`, `deadline`, `pause_after_failures` or `expect_duration`.
    pub fn follow_task(mut self) -> Self {
        self.follows_task = true;
        self
    }

    /// Sets any fields of a schedule in the HTTP API, as a merge patch, such as `{"pause_after_failures": 3}`.
    pub fn with_fields(mut self, fields: Value) -> Self {
        self.patches.push(fields);
        self
    }

    /// Returns the schedule of a job, and its former names.
    pub(super) fn into_job(
        mut self,
        name: &ScheduleName,
        queue: &str,
    ) -> Result<(Value, Vec<ScheduleName>), Error> {
        let former_names = self.take_former_names(name)?;
        let fields = self.merge_into(json!({ "target": { "queue": { "name": queue } } }), name, None)?;
        match fields.get("specs") {
            Some(_) => Ok((fields, former_names)),
            None => Err(invalid(name, "has no time: use Definition::cron, every or at, or declare a task")),
        }
    }

    fn take_former_names(&mut self, name: &ScheduleName) -> Result<Vec<ScheduleName>, Error> {
        if self.former_names.len() > KEPT_FORMER_NAMES {
            let why = format!("has more than {KEPT_FORMER_NAMES} former names: leave out the oldest");
            return Err(invalid(name, &why));
        }
        let parse = |former: String| {
            ScheduleName::new(name.namespace(), &former)
                .map_err(|bad| invalid(name, &format!("has the former name {former:?}, which {}", bad.why)))
        };
        self.former_names.drain(..).map(parse).collect()
    }

    /// Returns the schedule of a task, and its former names.
    pub(super) fn into_task(
        mut self,
        name: &ScheduleName,
        queue: &str,
    ) -> Result<(Value, Vec<ScheduleName>), Error> {
        let former_names = self.take_former_names(name)?;
        let base = json!({ "specs": [], "target": { "queue": { "name": queue } } });
        let fields = self.merge_into(base, name, Some(name.name()))?;
        match fields["specs"] == json!([]) {
            true => Ok((fields, former_names)),
            false => Err(invalid(name, "is a task with a time: use Definition::new, or declare a job")),
        }
    }

    /// Returns a schedule that runs `task`, whose own schedule is `inherited`.
    pub(super) fn into_schedule(
        mut self,
        name: &ScheduleName,
        task: &ScheduleName,
        inherited: Value,
    ) -> Result<Value, Error> {
        let sets = |field: &str| self.patches.iter().any(|patch| patch.get(field).is_some());
        if !sets("specs") && !sets("after") {
            return Err(invalid(name, "has no time: use Definition::cron, every or at"));
        }
        if self.follows_task {
            if let Some(field) = FOLLOWED.into_iter().find(|field| sets(field)) {
                return Err(invalid(name, &format!("follows its task, but sets `{field}`: leave one out")));
            }
            if name.namespace() != task.namespace() {
                return Err(invalid(name, &format!("cannot follow {task}: use the namespace of the task")));
            }
            self = Self { follows_task: false, ..self }.with_label(FOLLOWS.0, FOLLOWS.1);
        }
        self.merge_into(inherited, name, Some(task.name()))
    }

    /// Returns `fields` with these options, and with `handler` in the target.
    fn merge_into(self, fields: Value, name: &ScheduleName, handler: Option<&str>) -> Result<Value, Error> {
        if !self.former_names.is_empty() {
            return Err(invalid(name, "has former names, but is not a task or a job: leave them out"));
        }
        if self.follows_task {
            return Err(invalid(
                name,
                "has no task to follow: use follow_task only for Schedules::put and create",
            ));
        }
        if !self.patches.iter().all(Value::is_object) {
            return Err(invalid(name, "has fields that are not a JSON object: give with_fields an object"));
        }
        let mut fields = self.patches.iter().fold(fields, merge);
        if fields.get("labels").is_some_and(|labels| !labels.is_object() || labels.get(APPLICATION).is_some())
        {
            return Err(invalid(name, "has invalid labels: use with_label, and not the key `application`"));
        }
        if !fields["target"]["queue"]["name"].is_string() {
            return Err(invalid(name, "has no queue: leave the target out, or use with_queue"));
        }
        if let Some(zone) = self.time_zone {
            let spec = fields.pointer_mut("/specs/0").filter(|spec| spec.get("cron").is_some());
            let spec =
                spec.ok_or_else(|| invalid(name, "has a time zone, but no cron pattern: leave it out"))?;
            spec["time_zone"] = zone.into();
        }
        if let Some(payload) = self.payload {
            fields["payload"] =
                payload.map_err(|why| invalid(name, &format!("has a payload that is not JSON: {why}")))?;
        }
        Ok(merge(fields, &json!({ "target": { "queue": { "handler": handler } } })))
    }
}

fn invalid(name: &ScheduleName, why: &str) -> Error {
    Error::InvalidConfig(format!("{name} {why}"))
}
