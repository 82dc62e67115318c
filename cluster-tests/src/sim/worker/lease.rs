//! Processes one lease until the worker is finished with it.

mod supervised;

use std::time::Duration;

use campanile_core::cron::parse_timestamp;
use serde_json::{Value, json};

use crate::seed::Rng;
use crate::sim::history::{CallResult, LeaseHistory, LeaseResult, SettleCall, SimMillis};
use crate::sim::retrying_client::{Request, RetryingClient, is_final};
use crate::sim::workload::Phases;

/// How a worker treats a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerBehavior {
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
    /// Follows the rules of a supervisor, until its machine is lost.
    Killed,
    /// Follows these rules, and its machine stands still for longer than the lease.
    Frozen,
    /// Follows these rules, and reaches no node for longer than the lease.
    CutOff,
}

impl WorkerBehavior {
    /// Returns its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Prompt => "prompt",
            Self::Beating => "beating",
            Self::Late => "late",
            Self::Twice => "twice",
            Self::Racing => "racing",
            Self::Silent => "silent",
            Self::Returning => "returning",
            Self::Killed => "killed",
            Self::Frozen => "frozen",
            Self::CutOff => "cut off",
        }
    }

    pub(super) fn any(rng: &mut Rng) -> Self {
        match rng.below(100) {
            0..8 => Self::Late,
            8..16 => Self::Twice,
            16..22 => Self::Racing,
            22..28 => Self::Silent,
            28..33 => Self::Returning,
            33..36 => Self::Killed,
            36..40 => Self::Frozen,
            40..48 => Self::CutOff,
            _ => Self::well(rng),
        }
    }

    pub(super) fn well(rng: &mut Rng) -> Self {
        if rng.percent(20) { Self::Beating } else { Self::Prompt }
    }
}

/// See the module documentation.
pub(super) struct LeaseTask {
    pub(super) client: RetryingClient,
    /// The position of its [`LeaseHistory`] in the history.
    pub(super) place: usize,
    pub(super) lease: String,
    pub(super) behavior: WorkerBehavior,
    pub(super) ttl: Duration,
    /// When the lease was first requested.
    pub(super) asked_at: SimMillis,
    pub(super) may_outlive_lease: bool,
    pub(super) phases: Phases,
}

/// Maximum number of attempts to report a result.
const TRIES: u32 = 6;

impl LeaseTask {
    pub(super) async fn run(mut self) {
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
            WorkerBehavior::Killed | WorkerBehavior::Frozen | WorkerBehavior::CutOff => {
                let Some(outcome) = supervised::work(&mut self).await else {
                    return self.end(LeaseResult::Silent);
                };
                return self.report(outcome, outcome).await;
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
                let mut beside = self.client.beside();
                let (reported, other) = tokio::join!(biased; settle(&mut self.client, &lease, first), settle(&mut beside, &lease, second));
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

    /// Sends heartbeats while it works. Returns whether the lease is still valid.
    async fn beats(&mut self) -> bool {
        let body = match self.client.rng.below(2) {
            0 => json!({}),
            _ => json!({ "ttl": format!("{}s", self.ttl.as_secs()) }),
        };
        let request = Request::with("POST", format!("/v1/leases/{}/heartbeat", self.lease), body);
        let within = self.client.patience().min(self.ttl);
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
        change(&mut self.client.api_network().history().leases[self.place]);
    }
}

/// Reports a result until the response is final.
async fn settle(client: &mut RetryingClient, lease: &str, outcome: &'static str) -> SettleCall {
    let sent_at = client.api_network().moment();
    let request =
        Request::with("POST", format!("/v1/leases/{lease}/settle"), body_of(outcome, &mut client.rng));
    let mut tries = 1;
    loop {
        let within = client.patience();
        let response = client.send(&request, None, within).await.0;
        if is_final(&response) || tries == TRIES {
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
