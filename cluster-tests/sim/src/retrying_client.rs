//! A client that behaves like the clients of the product: it keeps using one node, switches to another after an error,
//! and retries requests with an unknown result under the same key.

use std::time::Duration;

use campanile_testkit::seed::Rng;
use serde_json::Value;

use super::api_network::{ApiCall, ApiNetwork};
use super::history::{CallResult, Condition};

/// A client or a worker.
pub struct RetryingClient {
    /// Its number. Clients and workers are numbered together.
    pub number: usize,
    pub rng: Rng,
    api_network: ApiNetwork,
    node: usize,
    keys: u64,
}

/// A request that can be sent to any node.
#[derive(Debug, Clone)]
pub struct Request {
    pub method: &'static str,
    /// The path with its query.
    pub path: String,
    pub body: Option<Value>,
    pub condition: Option<Condition>,
    /// Whether it has `Prefer: ask-again`.
    pub asks_again: bool,
}

/// Maximum number of attempts of a request.
const TRIES: u32 = 5;
/// The other nodes run rarely, so they are called rarely.
const FOUNDERS: u64 = 3;

impl Request {
    /// Creates a request without a body.
    pub fn bare(method: &'static str, path: String) -> Self {
        Self { method, path, body: None, condition: None, asks_again: false }
    }

    pub fn with(method: &'static str, path: String, body: Value) -> Self {
        Self { method, path, body: Some(body), condition: None, asks_again: false }
    }

    pub fn asking_again(self) -> Self {
        Self { asks_again: true, ..self }
    }

    pub fn with_condition(mut self, condition: Option<Condition>) -> Self {
        self.condition = condition;
        self
    }
}

impl RetryingClient {
    /// Creates a client with its own random numbers.
    pub fn new(number: usize, rng: Rng, api_network: ApiNetwork) -> Self {
        Self { number, rng, api_network, node: number % FOUNDERS as usize, keys: 0 }
    }

    /// Creates a second client with the same name, which sends requests in parallel. Its requests do not need separate
    /// keys.
    pub fn sibling(&mut self) -> Self {
        let mut sibling = Self::new(self.number, self.rng.fork(), self.api_network.clone());
        sibling.switch_node();
        sibling
    }

    pub fn api_network(&self) -> &ApiNetwork {
        &self.api_network
    }

    /// Returns a new idempotency key.
    pub fn key(&mut self) -> String {
        self.keys += 1;
        // A restored cluster knows the keys of earlier clients with the same numbers.
        format!("party-{}-{}-{}", self.number, self.keys, self.api_network.moment())
    }

    /// Waits for a random time between `min` and `max` milliseconds.
    pub async fn pause(&mut self, min: u64, max: u64) {
        let rest = self.rng.between(Duration::from_millis(min), Duration::from_millis(max));
        tokio::time::sleep(rest).await;
    }

    /// Returns a random timeout: mostly seconds, sometimes a few milliseconds.
    pub fn draw_timeout(&mut self) -> Duration {
        if self.rng.percent(5) {
            return self.rng.between(Duration::from_millis(2), Duration::from_millis(60));
        }
        self.rng.between(Duration::from_millis(500), Duration::from_secs(8))
    }

    /// Sends a request once. Also returns the entity tag of the response.
    pub async fn send(
        &mut self,
        request: &Request,
        key: Option<String>,
        within: Duration,
    ) -> (CallResult, Option<String>) {
        if self.rng.percent(10) {
            self.switch_node();
        }
        let call = ApiCall {
            client: self.number,
            node: self.node,
            method: request.method,
            path: request.path.clone(),
            key,
            body: request.body.clone(),
            within,
            prefer: request.asks_again.then(|| "ask-again".into()),
            session: None,
        };
        let response = self.api_network.send_if(call, request.condition.clone()).await;
        if !is_final(&response.0) {
            self.switch_node();
        }
        response
    }

    /// Sends a request until the response is final, always with the same key.
    pub async fn send_until_final(
        &mut self,
        request: &Request,
        key: Option<String>,
    ) -> (CallResult, Option<String>) {
        let mut tries = 1;
        loop {
            let within = self.draw_timeout();
            let response = self.send(request, key.clone(), within).await;
            // Some clients give up early and never learn the result.
            if is_final(&response.0) || tries == TRIES || self.rng.percent(5) {
                return response;
            }
            tries += 1;
            self.pause(50, 200 << tries).await;
        }
    }

    fn switch_node(&mut self) {
        let among = if self.rng.percent(10) { self.api_network.count() as u64 } else { FOUNDERS };
        self.node = self.rng.below(among.min(self.api_network.count() as u64)) as usize;
    }
}

/// Returns whether a retry would have the same result.
pub fn is_final(outcome: &CallResult) -> bool {
    match outcome {
        CallResult::Ok(..) => true,
        CallResult::Fail(status, code) => (400..500).contains(status) && code != "rate_limited",
        CallResult::Unknown => false,
    }
}
