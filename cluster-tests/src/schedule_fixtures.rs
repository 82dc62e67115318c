//! Schedules for tests: `PUT` bodies, and a crontab with 200 jobs.
//!
//! A fixture sets only what the tests need. Everything else has the product's defaults.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::{Value, json};

use crate::api::Api;

/// Timeout of a webhook. If a node is killed, its attempts are retried when their leases end, which is this timeout and
/// a margin after they began.
const TIMEOUT: &str = "5s";

/// A schedule to create.
#[derive(Debug, Clone)]
pub struct Schedule {
    /// `namespace/name`.
    pub name: String,
    /// The body of the `PUT` request.
    pub body: Value,
}

/// Returns the schedules of a typical crontab with 200 jobs.
pub fn crontab() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/crontab-200")
}

/// Returns `{"cron": text}` in UTC; six fields include seconds.
pub fn cron(name: &str, text: &str, url: &str) -> Schedule {
    schedule(name, &json!({ "cron": text }), url)
}

/// Returns `{"every": span}`, counted from the epoch.
pub fn every(name: &str, span: &str, url: &str) -> Schedule {
    schedule(name, &json!({ "every": span }), url)
}

/// Returns a spec that runs every second, with an offset in milliseconds.
pub fn every_second(offset_ms: u64) -> Value {
    let anchor = Timestamp::EPOCH + Span::from_millis(offset_ms % 1000);
    json!({ "every": "1s", "anchor": timestamp_text(anchor) })
}

/// Returns a schedule with one spec.
pub fn schedule(name: &str, spec: &Value, url: &str) -> Schedule {
    let body = json!({ "specs": [spec], "target": { "webhook": { "url": url, "timeout": TIMEOUT } } });
    Schedule { name: name.to_owned(), body }
}

impl Schedule {
    /// Merges `fields` into the body.
    #[must_use]
    pub fn with(mut self, fields: &Value) -> Self {
        merge_into(&mut self.body, fields);
        self
    }

    /// Returns its path in the API.
    pub fn path(&self) -> String {
        format!("/v1/schedules/{}", self.name)
    }

    /// Creates the schedule. Fails if the response is not 201.
    pub async fn create(&self, api: &Api) -> Result<()> {
        let reply = api.put(&self.path(), &self.body).await?;
        ensure!(reply.status == 201, "{}: {} {}", self.name, reply.status, reply.body);
        Ok(())
    }
}

/// Creates schedules one after another.
pub async fn create_all(api: &Api, schedules: &[Schedule]) -> Result<()> {
    for schedule in schedules {
        schedule.create(api).await?;
    }
    Ok(())
}

/// Merges `over` into `below`. Values of `over` win.
fn merge_into(below: &mut Value, over: &Value) {
    match (below, over) {
        (Value::Object(below), Value::Object(over)) => {
            over.iter().for_each(|(name, value)| merge_into(below.entry(name).or_insert(Value::Null), value));
        }
        (below, over) => *below = over.clone(),
    }
}
