//! A worker that breaks the rules, as one that somebody has written against the HTTP API can. [`crate::worker`] runs the
//! real one.
//!
//! ```text
//!   lease (long poll, with a key) ──> LeaseHistory ──> one task for each ──> heartbeats, result, silence
//! ```
//! It reports late, twice, in parallel or never, and disappears and returns. At the end of a run it behaves well, so that
//! the queues are drained.
//!
//! Every second worker is permanent, and has a label. A queue has one worker that takes all namespaces and handlers;
//! its second one may take only some.

use std::time::Duration;

use campanile_core::recurrence::cron::parse_timestamp;
use campanile_testkit::seed::Rng;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{Phases, names};
use crate::history::{CallResult, LeaseHistory, LeaseResult, SettleCall};
use crate::retrying_client::{Request, RetryingClient, is_final};

pub(super) struct BadWorker {
    client: RetryingClient,
    queue: &'static str,
    phases: Phases,
}

/// Maximum number of attempts to lease with one key.
const LEASE_TRIES: u32 = 3;

impl BadWorker {
    pub(super) fn new(client: RetryingClient, queue: &'static str, phases: Phases) -> Self {
        Self { client, queue, phases }
    }

    /// Works until the run ends.
    pub(super) async fn run(mut self) {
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
        let key = self.client.key();
        let ttl = Duration::from_secs(ttl);
        let mut jobs = Vec::new();
        for _ in 0..LEASE_TRIES {
            let timeout = self.client.draw_timeout().max(Duration::from_millis(100));
            let within = Duration::from_secs(wait) + timeout / 4;
            // Simulates two processes that were started with the same name.
            let mut twin = self.client.rng.percent(4).then(|| self.client.sibling());
            let sibling = async {
                match &mut twin {
                    Some(twin) => Some(twin.send(&request, Some(key.clone()), within).await.0),
                    None => None,
                }
            };
            let (response, sibling) =
                tokio::join!(biased; self.client.send(&request, Some(key.clone()), within), sibling);
            let response = response.0;
            jobs.extend(self.take(&response, ttl));
            if let Some(sibling) = sibling {
                jobs.extend(self.take(&sibling, ttl));
            }
            if is_final(&response) || self.phases.is_over() {
                break;
            }
            self.client.pause(50, 800).await;
        }
        jobs
    }

    /// Records new leases and chooses how to treat them. Leases that the worker already has are skipped.
    fn take(&mut self, response: &CallResult, ttl: Duration) -> Vec<LeaseTask> {
        let CallResult::Ok(_, body) = response else { return Vec::new() };
        let leases = body.as_array().or(body["leases"].as_array()).into_iter().flatten();
        leases.filter_map(|lease| self.hold(lease, ttl)).collect()
    }

    fn hold(&mut self, lease: &Value, ttl: Duration) -> Option<LeaseTask> {
        let behavior = match self.phases.is_quiet() {
            true => WorkerBehavior::well_behaved(&mut self.client.rng),
            false => WorkerBehavior::any(&mut self.client.rng),
        };
        let client = self.client.sibling();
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
            ended: None,
        };
        let mut history = api_network.history();
        let known = history.leases.iter().rev().take_while(|known| known.got + 60_000 > held.got);
        if known.into_iter().any(|known| known.worker == held.worker && known.lease == held.lease) {
            return None;
        }
        let position = history.leases.len();
        let lease = held.lease.clone();
        history.leases.push(held);
        drop(history);
        Some(LeaseTask { client, position, lease, behavior, ttl, phases: self.phases.clone() })
    }
}

/// How a worker treats a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WorkerBehavior {
    /// Reports the result before the lease ends.
    Prompt,
    /// Works longer than the lease and sends heartbeats.
    Beating,
    /// Reports the result after the lease has ended.
    Late,
    /// Reports the result twice.
    Twice,
    /// Two threads report different results at once.
    Racing,
    /// Reports nothing.
    Silent,
    /// Does nothing until the lease has ended, then sends heartbeats and a result.
    Returning,
}

impl WorkerBehavior {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Prompt => "prompt",
            Self::Beating => "beating",
            Self::Late => "late",
            Self::Twice => "twice",
            Self::Racing => "racing",
            Self::Silent => "silent",
            Self::Returning => "returning",
        }
    }

    fn any(rng: &mut Rng) -> Self {
        match rng.below(100) {
            0..8 => Self::Late,
            8..16 => Self::Twice,
            16..22 => Self::Racing,
            22..28 => Self::Silent,
            28..33 => Self::Returning,
            _ => Self::well_behaved(rng),
        }
    }

    fn well_behaved(rng: &mut Rng) -> Self {
        if rng.percent(20) { Self::Beating } else { Self::Prompt }
    }
}

/// Processes one lease until the worker is finished with it.
struct LeaseTask {
    client: RetryingClient,
    /// The position of its [`LeaseHistory`] in the history.
    position: usize,
    lease: String,
    behavior: WorkerBehavior,
    ttl: Duration,
    phases: Phases,
}

/// Maximum number of attempts to report a result.
const SETTLE_TRIES: u32 = 6;

impl LeaseTask {
    async fn run(mut self) {
        let ttl = self.ttl.as_millis() as u64;
        match self.behavior {
            WorkerBehavior::Prompt => self.client.pause(5, 800).await,
            WorkerBehavior::Beating => {
                for _ in 0..2 + self.client.rng.below(3) {
                    self.client.pause(ttl / 3, ttl * 2 / 3).await;
                    if self.phases.is_over() || !self.beats().await {
                        break;
                    }
                }
            }
            WorkerBehavior::Late => self.client.pause(ttl + 100, ttl + 4_000).await,
            WorkerBehavior::Returning => {
                self.client.pause(ttl + 500, ttl + 6_000).await;
                self.beats().await;
            }
            WorkerBehavior::Silent => return self.end(LeaseResult::Silent),
            WorkerBehavior::Twice | WorkerBehavior::Racing => self.client.pause(5, 600).await,
        }
        let (first, second) = (self.outcome(), self.outcome());
        self.report(first, second).await;
    }

    /// Reports the result once, twice or in parallel, depending on the behavior.
    async fn report(mut self, first: &'static str, second: &'static str) {
        let lease = self.lease.clone();
        let reported = match self.behavior {
            WorkerBehavior::Racing => {
                let mut sibling = self.client.sibling();
                let (reported, other) = tokio::join!(biased; settle(&mut self.client, &lease, first), settle(&mut sibling, &lease, second));
                self.note(other.clone());
                self.note(reported.clone());
                if matches!(other.response, CallResult::Ok(..)) { other } else { reported }
            }
            _ => {
                let reported = settle(&mut self.client, &lease, first).await;
                self.note(reported.clone());
                reported
            }
        };
        if self.behavior == WorkerBehavior::Twice {
            self.client.pause(1, 1_500).await;
            let again = if self.client.rng.percent(50) { first } else { second };
            let again = settle(&mut self.client, &lease, again).await;
            self.note(again);
        }
        self.end(match reported.response {
            CallResult::Ok(..) => LeaseResult::Settled,
            CallResult::Fail(_, code) if code == "lease_lost" => LeaseResult::Lost,
            _ => LeaseResult::Unknown,
        });
    }

    /// Sends one heartbeat. Returns false if the lease is lost or the job must stop.
    async fn beats(&mut self) -> bool {
        let body = match self.client.rng.below(2) {
            0 => json!({}),
            _ => json!({ "ttl": format!("{}s", self.ttl.as_secs()) }),
        };
        let request = Request::with("POST", format!("/v1/leases/{}/heartbeat", self.lease), body);
        let within = self.client.draw_timeout().min(self.ttl);
        match self.client.send(&request, None, within).await.0 {
            CallResult::Ok(_, response) => {
                let moment = self.client.api_network().moment();
                let until = response["until"].as_str().and_then(parse_timestamp);
                self.held(|held| held.beats.extend(until.map(|until| (moment, until))));
                response["stop"] != json!(true)
            }
            CallResult::Fail(_, code) => code != "lease_lost",
            CallResult::Unknown => true,
        }
    }

    fn outcome(&mut self) -> &'static str {
        match self.client.rng.below(100) {
            0..12 => "retry",
            12..22 => "failed",
            22..25 => "cancelled",
            _ => "succeeded",
        }
    }

    fn note(&self, settle: SettleCall) {
        self.held(|held| held.settles.push(settle));
    }

    fn end(&self, ended: LeaseResult) {
        let moment = self.client.api_network().moment();
        self.held(|held| held.ended = Some((moment, ended)));
    }

    fn held(&self, change: impl FnOnce(&mut LeaseHistory)) {
        change(&mut self.client.api_network().history().leases[self.position]);
    }
}

/// Reports a result until the response is final.
async fn settle(client: &mut RetryingClient, lease: &str, outcome: &'static str) -> SettleCall {
    let sent_at = client.api_network().moment();
    let request =
        Request::with("POST", format!("/v1/leases/{lease}/settle"), body_of(outcome, &mut client.rng));
    let mut tries = 1;
    loop {
        let within = client.draw_timeout();
        let response = client.send(&request, None, within).await.0;
        if is_final(&response) || tries == SETTLE_TRIES {
            return SettleCall { outcome, sent_at, ended_at: client.api_network().moment(), response };
        }
        tries += 1;
        client.pause(50, 200 << tries).await;
    }
}

fn body_of(outcome: &str, rng: &mut Rng) -> Value {
    let mut body = json!({ "outcome": outcome, "output": format!("worked {}", rng.below(1_000)) });
    if outcome == "retry" && rng.percent(60) {
        body["retry_after"] = rng.pick(&["200ms", "1s", "3s"]).into();
    }
    if outcome == "failed" {
        body["error"] = "it would not".into();
    }
    body
}
