//! A simulated worker. It leases firings from a queue, works in different ways, and reports a result or not.
//!
//! ```text
//!   lease (long poll, with a key) ──> LeaseHistory ──> one task for each ──> heartbeats, result, silence
//! ```
//! Workers behave as badly as real programs: they report late, twice or in parallel, and disappear and return. Others
//! follow the rules of a supervisor while they are killed, frozen or cut off. At the
//! end of a run they behave well, so that the queues are drained.
//!
//! Every second worker is permanent, and has a label. A queue has one worker that takes all namespaces and handlers; its
//! second one may take only some.

mod lease;

use std::time::Duration;

use campanile_core::cron::parse_timestamp;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::history::{CallResult, LeaseHistory, SimMillis};
use super::retrying_client::{Request, RetryingClient, is_final};
use super::workload::{Phases, names};
use lease::LeaseTask;
pub use lease::WorkerBehavior;

/// A worker of one queue.
pub struct Worker {
    client: RetryingClient,
    queue: &'static str,
    phases: Phases,
}

/// Maximum number of attempts to lease with one key.
const TRIES: u32 = 3;

impl Worker {
    /// Creates a worker of this queue.
    #[must_use]
    pub fn new(client: RetryingClient, queue: &'static str, phases: Phases) -> Self {
        Self { client, queue, phases }
    }

    /// Works until the run ends.
    pub async fn run(mut self) {
        self.client.pause(1_000, 5_000).await;
        while !self.phases.is_over() {
            if self.client.rng.below(120) == 0 {
                self.stay_away().await;
            }
            let jobs = self.lease().await;
            if jobs.is_empty() {
                self.client.pause(20, 600).await;
            }
            join_all(jobs.into_iter().map(LeaseTask::run)).await;
        }
    }

    /// Stops asking for work for a while, with or without signing off. It is back before the run becomes quiet.
    async fn stay_away(&mut self) {
        let lasts = 5_000 + self.client.rng.below(40_000);
        if self.phases.time.moment() + lasts >= self.phases.quiet_from {
            return;
        }
        if self.client.rng.percent(50) {
            let path = format!("/v1/queues/{}/workers/{}", self.queue, names::worker(self.client.number));
            self.client.send(&Request::bare("DELETE", path), None, Duration::from_secs(1)).await;
        }
        tokio::time::sleep(Duration::from_millis(lasts)).await;
    }

    /// Returns a request for leases, and how long it waits for them in seconds. The route that settles does not wait.
    fn lease_request(&mut self, ttl: u64) -> (Request, u64) {
        let (number, rng) = (self.client.number, &mut self.client.rng);
        let mut body =
            json!({ "worker": names::worker(number), "max": 1 + rng.below(5), "ttl": format!("{ttl}s") });
        let mut query = Vec::new();
        if number.is_multiple_of(2) {
            body["labels"] = json!({ "size": "large" });
            query.push("permanent=true".to_owned());
        }
        match number {
            7 => query.extend([names::HANDLERS[0], "sim/job-1"].map(|name| format!("handler={name}"))),
            9 => query.push("namespace=sim".to_owned()),
            _ => {}
        }
        let path = |route: &str| format!("/v1/queues/{}/{route}?{}", self.queue, query.join("&"));
        if rng.percent(10) {
            return (Request::with("POST", path("settle"), json!({ "lease": body })), 0);
        }
        let wait = rng.below(3);
        body["wait"] = format!("{wait}s").into();
        (Request::with("POST", path("lease"), body), wait)
    }

    /// Requests leases, and retries with the same key if the result is unknown.
    async fn lease(&mut self) -> Vec<LeaseTask> {
        let ttl = 1 + self.client.rng.below(6);
        let (request, wait) = self.lease_request(ttl);
        let asked_at = self.client.api_network().moment();
        let key = self.client.key();
        let ttl = Duration::from_secs(ttl);
        let mut jobs = Vec::new();
        for _ in 0..TRIES {
            let patience = self.client.patience().max(Duration::from_millis(100));
            let within = Duration::from_secs(wait) + patience / 4;
            // Simulates two processes that were started with the same name.
            let mut twin = self.client.rng.percent(4).then(|| self.client.beside());
            let beside = async {
                match &mut twin {
                    Some(twin) => Some(twin.send(&request, Some(key.clone()), within).await.0),
                    None => None,
                }
            };
            let (response, beside) =
                tokio::join!(biased; self.client.send(&request, Some(key.clone()), within), beside);
            let response = response.0;
            jobs.extend(self.take(&response, ttl, asked_at));
            if let Some(beside) = beside {
                jobs.extend(self.take(&beside, ttl, asked_at));
            }
            if is_final(&response) || self.phases.is_over() {
                break;
            }
            self.client.pause(50, 800).await;
        }
        jobs
    }

    /// Records new leases and chooses how to treat them. Leases that the worker already has are skipped.
    fn take(&mut self, response: &CallResult, ttl: Duration, asked_at: SimMillis) -> Vec<LeaseTask> {
        let CallResult::Ok(_, body) = response else { return Vec::new() };
        let leases = body.as_array().or(body["leases"].as_array()).into_iter().flatten();
        leases.filter_map(|lease| self.hold(lease, ttl, asked_at)).collect()
    }

    fn hold(&mut self, lease: &Value, ttl: Duration, asked_at: SimMillis) -> Option<LeaseTask> {
        let behavior = match self.phases.is_quiet() {
            true => WorkerBehavior::well(&mut self.client.rng),
            false => WorkerBehavior::any(&mut self.client.rng),
        };
        let client = self.client.beside();
        let text = |name: &str| lease[name].as_str().unwrap_or_default().to_owned();
        let instant = |name: &str| parse_timestamp(&text(name));
        let api_network = self.client.api_network();
        let held = LeaseHistory {
            worker: self.client.number,
            queue: self.queue.to_owned(),
            lease: text("lease"),
            firing: text("firing").parse().ok()?,
            schedule: text("schedule"),
            attempt: u32::try_from(lease["attempt"].as_u64()?).ok()?,
            token: lease["fencing_token"].as_u64()?,
            started_at: instant("started_at")?,
            until: instant("until")?,
            got: api_network.moment(),
            behavior: behavior.as_str(),
            beats: Vec::new(),
            settles: Vec::new(),
            worked_until: None,
            ended: None,
        };
        let mut history = api_network.history();
        let known = history.leases.iter().rev().take_while(|known| known.got + 60_000 > held.got);
        if known.into_iter().any(|known| known.worker == held.worker && known.lease == held.lease) {
            return None;
        }
        let place = history.leases.len();
        let may_outlive_lease = lease["may_outlive_lease"] == true;
        let lease = held.lease.clone();
        history.leases.push(held);
        drop(history);
        Some(LeaseTask {
            client,
            place,
            lease,
            behavior,
            ttl,
            asked_at,
            may_outlive_lease,
            phases: self.phases.clone(),
        })
    }
}
