//! What an application and its clones have declared, for its tasks and its client for schedules.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::ScheduleName;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::{ApiRequest, Client, Error};

#[derive(Debug, Default)]
pub(super) struct Catalog {
    state: Mutex<State>,
    /// When the last successful request for missing tasks began. Locked while one is in flight.
    created_at: tokio::sync::Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct State {
    schedules: BTreeMap<ScheduleName, Value>,
    former_names: BTreeSet<ScheduleName>,
}

impl Catalog {
    pub(super) fn add(&self, name: ScheduleName, schedule: Value, former_names: Vec<ScheduleName>) {
        let mut state = self.state.lock();
        state.schedules.insert(name, schedule);
        state.former_names.extend(former_names);
    }

    /// Returns true if a job or task has this name, or has had it.
    pub(super) fn has(&self, name: &ScheduleName) -> bool {
        let state = self.state.lock();
        state.schedules.contains_key(name) || state.former_names.contains(name)
    }

    pub(super) fn schedules(&self) -> BTreeMap<ScheduleName, Value> {
        self.state.lock().schedules.clone()
    }

    /// Creates the tasks that the cluster does not have. `missed` is when the caller sent the request that did not find
    /// its task. A creation that began later is not repeated, so concurrent callers share one request.
    pub(super) async fn create_missing_tasks(
        &self,
        client: &Client,
        missed: Instant,
        until: Instant,
    ) -> Result<(), Error> {
        let created_at = timeout_at(until, self.created_at.lock()).await;
        let mut created_at =
            created_at.map_err(|_| Error::TimedOut { may_have_acted: false, tried: Vec::new() })?;
        if created_at.is_none_or(|at| at <= missed) {
            let (began, schedules) = (Instant::now(), self.schedules().into_values());
            let tasks: Vec<_> = schedules.filter(|schedule| schedule["specs"] == json!([])).collect();
            let call =
                ApiRequest::post("/v1/apply", json!({ "schedules": tasks })).query("only", "missing_tasks");
            client.send_until(&call.raw(), until.into_std()).await?;
            *created_at = Some(began);
        }
        Ok(())
    }
}
