//! A client whose requests are in flight when a fault begins. A node then does not learn the result of a write that it
//! has forwarded, and repeats it. Random times would rarely meet these few milliseconds.
//!
//! Each request has a mark of its own, which its effect shows in the ledger.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::Notify;

use super::{Phases, names, pings};
use crate::sim::history::CallResult;
use crate::sim::retrying_client::{Request, RetryingClient};

/// How long before its start a fault is announced. A forwarded write takes about that long.
pub const FAULT_ANNOUNCED: Duration = Duration::from_millis(10);
/// Longer than a node repeats a write.
const PATIENCE: Duration = Duration::from_secs(12);
/// The schedule for triggers and timers, and the one for pings. No other client changes them.
const JOB: &str = "/v1/schedules/races/job";
const WATCHED: &str = "/v1/schedules/races/watched";

pub(super) struct Racer {
    client: RetryingClient,
    phases: Phases,
    fault_nears: Arc<Notify>,
}

impl Racer {
    pub(super) const fn new(client: RetryingClient, phases: Phases, fault_nears: Arc<Notify>) -> Self {
        Self { client, phases, fault_nears }
    }

    pub(super) async fn run(mut self) {
        loop {
            let idle = self.client.rng.between(Duration::from_secs(1), Duration::from_secs(8));
            if tokio::time::timeout(idle, self.fault_nears.notified()).await.is_ok() {
                self.client.pause(0, FAULT_ANNOUNCED.as_millis() as u64).await;
            }
            if self.phases.is_quiet() {
                return;
            }
            let (request, create) = self.draw();
            let response = match self.client.rng.percent(75) {
                true => self.client.send(&request, None, PATIENCE).await,
                false => {
                    let key = self.client.key();
                    self.client.send_until_final(&request, Some(key)).await
                }
            };
            if matches!(response.0, CallResult::Fail(404, _)) {
                self.client.send(&create, None, PATIENCE).await;
            }
        }
    }

    /// Returns a request, and the one that creates its schedule.
    fn draw(&mut self) -> (Request, Request) {
        let rng = &mut self.client.rng;
        let create =
            |path: &str, target| Request::with("PUT", path.into(), json!({ "specs": [], "target": target }));
        let job = create(JOB, json!({ "webhook": { "url": "http://races.example/ok" } }));
        match rng.below(10) {
            0 => (pings::end(WATCHED, rng), create(WATCHED, json!({ "ping": { "grace": "5s" } }))),
            1 => (
                Request::with("PUT", format!("{JOB}/timers/{}", names::mark(rng)), json!({ "delay": "1s" })),
                job,
            ),
            _ => {
                (Request::with("POST", format!("{JOB}/trigger"), json!({ "payload": names::mark(rng) })), job)
            }
        }
    }
}
