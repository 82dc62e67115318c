//! A client that runs one operation after another, retries them, and sometimes misuses the API.

use super::Phases;
use super::generators;
use super::names;
use super::operations::{self, Known, Operation};
use crate::sim::history::CallResult;
use crate::sim::retrying_client::{Request, RetryingClient};
use serde_json::json;

pub(super) struct Client {
    client: RetryingClient,
    phases: Phases,
    known: Known,
}

/// When the first client starts, in milliseconds: before there is a leader.
const BEGINS: (u64, u64) = (500, 4_000);
/// How long before the end of the writes it resumes the queues, in milliseconds.
const CLOSES: u64 = 4_000;

impl Client {
    pub(super) fn new(client: RetryingClient, phases: Phases) -> Self {
        Self { client, phases, known: Known::default() }
    }

    pub(super) async fn run(mut self) {
        self.client.pause(BEGINS.0, BEGINS.1).await;
        self.open().await;
        while self.phases.time.moment() + CLOSES < self.phases.quiet_from {
            let operations = operations::draw(&mut self.client.rng, &self.known, self.phases.time.now());
            for operation in operations {
                let request = match operation {
                    Operation::Ask(request) => Some(request),
                    Operation::CancelLatest => self.known.cancel_latest(),
                };
                if let Some(request) = request {
                    self.do_one(request).await;
                }
            }
            self.client.pause(50, 1_200).await;
        }
        self.close().await;
        while !self.phases.is_over() {
            let read = operations::read(&mut self.client.rng, &self.known);
            self.do_one(read).await;
            self.client.pause(200, 3_000).await;
        }
    }

    /// Create the resources that others refer to first.
    async fn open(&mut self) {
        let now = self.phases.time.now();
        let place = self.client.number;
        let mut puts = vec![(
            "queues",
            names::QUEUES[place % names::QUEUES.len()],
            generators::limits(&mut self.client.rng),
        )];
        if let Some(name) = names::CALENDARS.get(place) {
            puts.push(("calendars", name, generators::calendar(&mut self.client.rng, now)));
        }
        if let Some(name) = names::SECRETS.get(place) {
            puts.push(("secrets", name, operations::secret(&mut self.client.rng)));
        }
        for (kind, name, body) in puts {
            self.do_one(Request::with("PUT", format!("/v1/{kind}/{name}"), body)).await;
        }
    }

    /// Resume all queues; a paused one would never be drained.
    async fn close(&mut self) {
        for queue in names::QUEUES {
            let request = Request::with("POST", format!("/v1/queues/{queue}/resume"), json!({}));
            if !self.phases.is_quiet() {
                self.do_one(request).await;
            }
        }
    }

    async fn do_one(&mut self, request: Request) {
        if request.method == "GET" {
            let within = self.client.patience();
            let (outcome, tag) = self.client.send(&request, None, within).await;
            return self.known.learn(&request.path, &outcome, tag);
        }
        // A write without a key is allowed, but never retried. The secret URL of a ping takes no key.
        if self.client.rng.percent(5) || request.path.starts_with("/ping/") {
            let within = self.client.patience();
            let (outcome, tag) = self.client.send(&request, None, within).await;
            return self.known.learn(&request.path, &outcome, tag);
        }
        let key = self.client.key();
        let (outcome, tag) = self.client.send_until_final(&request, Some(key.clone())).await;
        self.known.learn(&request.path, &outcome, tag);
        if matches!(outcome, CallResult::Ok(..)) && self.client.rng.percent(6) {
            self.repeats(request, key).await;
        }
    }

    /// Repeats an answered request, or sends another request with the same key.
    async fn repeats(&mut self, request: Request, key: String) {
        let request = if self.client.rng.percent(40) { operations::otherwise(request) } else { request };
        self.client.pause(1, 20_000).await;
        if !self.phases.is_quiet() {
            let within = self.client.patience();
            drop(self.client.send(&request, Some(key), within).await);
        }
    }
}
