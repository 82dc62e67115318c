//! Tests the functions of an application without a node. Timers are kept in memory, and the test moves the clock.
//!
//! ```
//! use std::time::{Duration, UNIX_EPOCH};
//!
//! use campanile_client::app::Definition;
//! use campanile_client::app::testing::TestApp;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), campanile_client::Error> {
//! let mut test = TestApp::new("shop", UNIX_EPOCH);
//! let remind = test.app().task("remind", Definition::new(), async |_job, customer: u64| {
//!     Ok(format!("reminded {customer}"))
//! })?;
//!
//! remind.later(Duration::from_secs(1200), &42).await?;
//! assert_eq!(remind.timers("").all().await?.len(), 1);
//! let runs = test.advance(Duration::from_secs(1200)).await?;
//! assert_eq!(runs[0].output, "reminded 42\n");
//! # Ok(())
//! # }
//! ```
//!
//! Each firing has one attempt, and a panic reaches the test. Jobs and schedules run only with [`TestApp::run_job`].
//!
//! The client for schedules can create, put, get, list and delete. Its schedules have only the given fields, and no
//! scheduled times. Declared ones cannot be deleted. Its other methods need a node, and return errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::Span;
use serde::Serialize;
use serde_json::{Value, json};

use super::App;
use super::link::{Backend, encode_payload, schedule_name, system_time, time_text};
use super::memory::Memory;
use super::task::Task;
use crate::Error;
use crate::lease::parse;
use crate::worker::Job;
use campanile_api::lease::{LeasedFiring, SettleOutcome, SettleRequest};
use campanile_api::merge_patch::merge;
use campanile_api::parse_definition;
use campanile_api::payload::{JsonBody, Payload};
use campanile_api::time::Rfc3339;

/// Maximum number of firings in one call of [`TestApp::advance`].
const MAX_RUNS: usize = 100_000;

/// An application without a cluster.
#[derive(Debug)]
#[non_exhaustive]
pub struct TestApp {
    app: App,
    firings: AtomicU64,
}

/// The result of one function.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The job, task or schedule, `namespace/name`.
    pub schedule: String,
    /// The key of the timer that has fired.
    pub timer: Option<String>,
    /// What a worker would report.
    pub outcome: SettleOutcome,
    /// The error, or an empty text.
    pub error: String,
    /// What the function has logged and returned.
    pub output: String,
}

impl TestApp {
    /// Creates an application whose clock shows `now`.
    #[must_use]
    pub fn new(name: impl Into<String>, now: SystemTime) -> Self {
        let app = App::with_backend(name.into(), Backend::Memory(Memory::new(time_text(now).0)));
        Self { app, firings: AtomicU64::new(0) }
    }

    /// See [`App::with_namespace`].
    #[must_use]
    pub fn with_namespace(self, namespace: impl Into<String>) -> Self {
        Self { app: self.app.with_namespace(namespace), ..self }
    }

    /// Returns the application, for its declarations.
    pub fn app(&mut self) -> &mut App {
        &mut self.app
    }

    /// Returns the time of the clock.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        system_time(Rfc3339(self.memory().now()))
    }

    /// Returns the schedules of the jobs and tasks as JSON, in the order of their names.
    ///
    /// # Errors
    /// Fails if a definition is invalid, for example its cron pattern.
    pub fn declared(&self) -> Result<Vec<Value>, Error> {
        let check = |(name, declared): (&ScheduleName, &super::Declared)| {
            let definition = merge(declared.schedule.clone(), &json!({ "formerly": null }));
            parse_definition::read(&JsonBody::from_value(definition), name)
                .map(|_| declared.schedule.clone())
                .map_err(|problem| Error::InvalidConfig(format!("{name}: {}", problem.detail)))
        };
        self.app.declared.iter().map(check).collect()
    }

    /// Moves the clock, and runs the timers that become due, in the order of their times.
    ///
    /// # Errors
    /// Fails if a task has no function, or after 100,000 firings.
    pub async fn advance(&self, by: Duration) -> Result<Vec<Run>, Error> {
        let (until, mut runs) = (self.memory().now() + Span::from(by), Vec::new());
        while let Some((schedule, timer)) = self.memory().take_due(until) {
            if runs.len() == MAX_RUNS {
                return Err(Error::InvalidConfig(format!(
                    "more than {MAX_RUNS} timers are due: advance less, or give repeated timers a delay"
                )));
            }
            runs.push(self.fire(&schedule, "timer", Some(timer.key), timer.payload).await?);
        }
        Ok(runs)
    }

    /// Runs the function of a task once.
    ///
    /// # Errors
    /// Fails if the task has no function, or the payload is invalid.
    pub async fn run<P: Serialize>(&self, task: &Task<P>, payload: &P) -> Result<Run, Error> {
        self.fire(task.schedule(), "manual", None, encode_payload(payload)?).await
    }

    /// Runs a job or a created schedule once, with the payload of its definition.
    ///
    /// # Errors
    /// Fails if there is no such job or schedule.
    pub async fn run_job(&self, name: &str) -> Result<Run, Error> {
        self.fire(&schedule_name(&self.app.namespace, name)?, "scheduled", None, Payload::default()).await
    }

    async fn fire(
        &self,
        name: &ScheduleName,
        kind: &str,
        timer: Option<String>,
        payload: Payload,
    ) -> Result<Run, Error> {
        let created = self.memory().created_schedule(name);
        let handler = created.as_ref().and_then(|created| created["target"]["queue"]["handler"].as_str());
        let declared =
            self.app.declared.get(handler.and_then(|task| self.app.taken.get(task)).unwrap_or(name));
        let found = declared
            .and_then(|one| Some((created.as_ref().unwrap_or(&one.schedule), one.function.as_ref()?)));
        let (schedule, function) =
            found.ok_or_else(|| Error::InvalidConfig(format!("{name} has no function: declare one")))?;
        let (number, now) = (self.firings.fetch_add(1, Ordering::Relaxed) + 1, self.memory().now());
        let (now, end, queue) =
            (Rfc3339(now), Rfc3339(now + Span::from(self.app.worker.ttl)), &schedule["target"]["queue"]);
        let labels = schedule.get("labels").cloned().unwrap_or_else(|| json!({}));
        let lease = json!({
            "lease": format!("lse_{number:032}_1"), "firing": format!("frg_{number:032}"), "schedule": name.as_str(),
            "uid": "", "revision": 1, "run": 0, "attempt": 1, "fencing_token": number, "kind": kind, "timer": timer,
            "scheduled_at": now, "started_at": now, "until": end, "deadline": end, "labels": labels,
            "queue": queue["name"], "handler": queue["handler"], "payload": schedule["payload"],
        });
        let mut leased: LeasedFiring = parse(&lease.to_string())?;
        if !payload.0.is_empty() {
            leased.payload = payload;
        }
        let job = Job::new(Arc::new(leased), Default::default(), None);
        let outcome = job.scope(function.call(job.clone())).await.with_last_lines(job.output());
        let SettleRequest { outcome, error, .. } = outcome.request().clone();
        Ok(Run { schedule: name.to_string(), timer, outcome, error, output: job.output().text() })
    }

    fn memory(&self) -> &Memory {
        match &self.app.link.backend {
            Backend::Memory(memory) => memory,
            Backend::Cluster(_) => panic!("the application of a test was replaced by one with a cluster"),
        }
    }
}
