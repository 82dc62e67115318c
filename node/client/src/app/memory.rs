//! The timers, the schedules and the clock of an application in a test.

use std::collections::BTreeMap;

use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::Timestamp;
use parking_lot::Mutex;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::catalog::Catalog;
use crate::{Error, ProblemResponse};
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_api::problem::{self, Code};
use campanile_api::time::Rfc3339;
use campanile_api::timer::{NewTimer, Timer};
use campanile_core::model::timer::Timer as CoreTimer;

#[derive(Debug)]
pub(super) struct Memory(Mutex<State>);

#[derive(Debug)]
struct State {
    now: Timestamp,
    timers: BTreeMap<(ScheduleName, String), Timer>,
    /// The schedules that were created while the application runs.
    schedules: BTreeMap<ScheduleName, Value>,
}

impl Memory {
    pub(super) fn new(now: Timestamp) -> Self {
        Self(Mutex::new(State { now, timers: BTreeMap::new(), schedules: BTreeMap::new() }))
    }

    pub(super) fn now(&self) -> Timestamp {
        self.0.lock().now
    }

    pub(super) fn set(&self, schedule: &ScheduleName, new: &NewTimer) {
        let State { now, timers, .. } = &mut *self.0.lock();
        let at =
            new.timer.at.map_or_else(|| *now + new.timer.delay.unwrap_or_default().0, |at| at.0.max(*now));
        let id = (schedule.clone(), new.key.clone());
        if !(new.if_absent && timers.contains_key(&id)) {
            timers.insert(
                id,
                CoreTimer { key: &new.key, at, payload: &new.timer.payload.0, trace: None }.into(),
            );
        }
    }

    /// Returns true if the timer waited.
    pub(super) fn cancel(&self, schedule: &ScheduleName, key: &str) -> bool {
        self.0.lock().timers.remove(&(schedule.clone(), key.to_owned())).is_some()
    }

    /// Returns timers as a node does.
    pub(super) fn list(&self, schedule: &ScheduleName, prefix: &str) -> Vec<Box<RawValue>> {
        let state = self.0.lock();
        let found =
            state.timers.iter().filter(|((owner, key), _)| owner == schedule && key.starts_with(prefix));
        found.filter_map(|(_, timer)| to_raw_value(timer).ok()).collect()
    }

    /// Removes the first timer that is due by `until`, and moves the clock to its time. Without one, moves it to `until`.
    pub(super) fn take_due(&self, until: Timestamp) -> Option<(ScheduleName, Timer)> {
        let State { now, timers, .. } = &mut *self.0.lock();
        let first =
            timers.iter().filter(|(_, timer)| timer.at <= Rfc3339(until)).min_by_key(|(_, timer)| timer.at);
        *now = first.map_or(until, |(_, timer)| timer.at.0);
        let id = first?.0.clone();
        timers.remove(&id).map(|timer| (id.0, timer))
    }

    /// Stores a schedule. Like a node, it rejects an invalid one, and with `must_be_new` a name that is taken.
    pub(super) fn put_schedule(
        &self,
        name: &ScheduleName,
        fields: Value,
        must_be_new: bool,
    ) -> Result<Value, Error> {
        parse_definition::read(&JsonBody::from_value(fields.clone()), name).map_err(rejected)?;
        let mut state = self.0.lock();
        if must_be_new && state.schedules.contains_key(name) {
            let detail = format!("the schedule {name} already exists");
            return Err(rejected(problem::Problem::new(Code::AlreadyExists, detail)));
        }
        state.schedules.insert(name.clone(), fields.clone());
        Ok(state.with_status(name, fields))
    }

    pub(super) fn delete_schedule(&self, name: &ScheduleName) {
        self.0.lock().schedules.remove(name);
    }

    /// Returns the fields of a schedule that was created while the application runs.
    pub(super) fn created_schedule(&self, name: &ScheduleName) -> Option<Value> {
        self.0.lock().schedules.get(name).cloned()
    }

    /// Returns the declared and the created schedules, each with a status.
    pub(super) fn schedules(&self, catalog: &Catalog) -> BTreeMap<ScheduleName, Value> {
        let (declared, state) = (catalog.schedules(), self.0.lock());
        let all = state.schedules.clone().into_iter().chain(declared);
        all.map(|(name, fields)| (name.clone(), state.with_status(&name, fields))).collect()
    }
}

impl State {
    fn with_status(&self, name: &ScheduleName, mut fields: Value) -> Value {
        let timers =
            self.timers.range((name.clone(), String::new())..).take_while(|((owner, _), _)| owner == name);
        fields["namespace"] = name.namespace().into();
        fields["name"] = name.name().into();
        fields["status"] = json!({ "state": "active", "next": [], "timers": timers.count() });
        fields
    }
}

/// Returns the error that a client gets from a node with this problem.
fn rejected(problem: problem::Problem) -> Error {
    let status = problem.code.status();
    let body = serde_json::to_value(problem).unwrap_or_default();
    Error::Problem(Box::new(ProblemResponse::read(status, &body).unwrap_or_default()))
}
