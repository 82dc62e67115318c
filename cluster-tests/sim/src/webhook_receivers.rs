//! Simulated receivers of webhooks and of alerts. They answer with success, with errors, late or never.
//!
//! The URL decides the behavior: `http://receiver-3.example/flaky`. Every request that a node sends is recorded in the
//! history, with its result.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_server::alerting::PostJson;
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
};
use campanile_testkit::seed::Rng;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::history::{History, Message, WebhookRequest};
use super::trace::{Trace, digest};

/// How long a node waits for the response to a message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// All receivers of a run. Clones share the same state.
#[derive(Clone)]
pub struct Receivers {
    inner: Arc<Mutex<Rng>>,
    history: Arc<Mutex<History>>,
    trace: Trace,
}

/// What a receiver does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reaction {
    /// Returns this status after this delay.
    Respond(u16, Duration),
    /// Accepts the request, but does not answer in time.
    Hang,
    /// Accepts the request, then closes the connection.
    Break(Duration),
    /// Refuses the connection.
    Refuse,
}

impl Receivers {
    /// Creates the receivers with their own random numbers.
    pub fn new(rng: Rng, history: Arc<Mutex<History>>, trace: Trace) -> Self {
        Self { inner: Arc::new(Mutex::new(rng)), history, trace }
    }

    /// Returns the connection from a node to the receivers.
    pub fn webhook_transport(&self) -> Arc<dyn WebhookTransport> {
        Arc::new(Way(self.clone()))
    }

    /// Returns the connection from a node to the notification channels.
    pub fn messages(&self) -> PostJson {
        let receivers = self.clone();
        Arc::new(move |url, body, _| {
            let receivers = receivers.clone();
            async move { receivers.serve_message(url.as_str(), url.path(), &body).await }.boxed()
        })
    }

    fn reaction(&self, path: &str) -> Reaction {
        let mut rng = self.inner.lock();
        let soon = rng.between(Duration::from_millis(1), Duration::from_millis(40));
        let later = rng.between(Duration::from_millis(200), Duration::from_secs(4));
        match (path, rng.below(100)) {
            ("/ok", _) => Reaction::Respond(200, soon),
            ("/slow", _) => Reaction::Respond(200, later),
            // Longer than the first lease of a request.
            ("/long", _) => Reaction::Respond(200, later + Duration::from_secs(45)),
            ("/bad", 0..60) => Reaction::Respond(500, soon),
            ("/gone", _) => Reaction::Refuse,
            ("/flaky", 0..25) => Reaction::Respond(503, soon),
            ("/flaky", 25..35) => Reaction::Hang,
            ("/flaky", 35..45) => Reaction::Break(soon),
            ("/flaky", 45..55) => Reaction::Refuse,
            ("/flaky", 55..65) => Reaction::Respond(429, soon),
            ("/flaky", 65..70) => Reaction::Respond(400, soon),
            _ => Reaction::Respond(200, soon),
        }
    }

    fn begin(&self, request: &OutgoingRequest) -> usize {
        let text = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok());
        let number = |name: &str| text(name).and_then(|text| text.parse().ok());
        let mut history = self.history.lock();
        let firing = text("campanile-firing").and_then(|text| text.parse().ok());
        history.sends.push(WebhookRequest {
            node: number("campanile-node").unwrap_or_default(),
            firing: firing.expect("every webhook names its firing"),
            attempt: number("campanile-attempt").unwrap_or_default() as u32,
            token: number("campanile-fencing-token").unwrap_or_default(),
            url: request.url.to_string(),
            sent: self.trace.moment(),
            arrived: None,
            answered: None,
            answered_at: None,
        });
        let position = history.sends.len() - 1;
        let send = &history.sends[position];
        let numbers = [send.node, u64::from(send.attempt), send.token];
        self.trace.note("webhook", &numbers, || {
            format!("node {} {} attempt {} token {}", send.node, send.firing, send.attempt, send.token)
        });
        position
    }

    async fn serve(self, request: OutgoingRequest) -> Result<WebhookResponse, TransportError> {
        let position = self.begin(&request);
        let record = |history: &mut History, arrived, answered: Option<u16>| {
            let send = &mut history.sends[position];
            send.answered_at = answered.map(|_| self.trace.moment());
            (send.arrived, send.answered) = (Some(arrived), answered);
        };
        let (status, retry_after) = self.react(request.url.path(), request.timeout, record).await?;
        Ok(WebhookResponse::from_bytes(status, retry_after, Bytes::from_static(b"seen")))
    }

    async fn serve_message(
        &self,
        url: &str,
        path: &str,
        body: &[u8],
    ) -> Result<(u16, Option<String>, String), String> {
        self.trace.note("message", &[digest(body)], || format!("{url}: {}", String::from_utf8_lossy(body)));
        let body = serde_json::from_slice(body).expect("a message is JSON");
        let position = self.history.lock().messages.len();
        let message =
            Message { url: url.to_owned(), body, sent: self.trace.moment(), arrived: None, answered: None };
        self.history.lock().messages.push(message);
        let record = |history: &mut History, arrived, answered| {
            let message = &mut history.messages[position];
            (message.arrived, message.answered) = (Some(arrived), answered);
        };
        let response = self.react(path, MESSAGE_TIMEOUT, record).await;
        let (status, retry_after) = response.map_err(|error| format!("{error:?}"))?;
        Ok((status, retry_after, "seen".to_owned()))
    }

    /// Returns the status and `Retry-After` for a request. Calls `record` with its arrival, and again with the status.
    async fn react(
        &self,
        path: &str,
        timeout: Duration,
        record: impl Fn(&mut History, u64, Option<u16>),
    ) -> Result<(u16, Option<String>), TransportError> {
        let reaction = self.reaction(path);
        if reaction == Reaction::Refuse {
            tokio::time::sleep(Duration::from_millis(1)).await;
            return Err(TransportError::new(RequestFailure::NotConnected, "connection refused"));
        }
        tokio::time::sleep(Duration::from_micros(500)).await;
        let arrived = self.trace.moment();
        record(&mut self.history.lock(), arrived, None);
        match reaction {
            Reaction::Respond(status, after) if after < timeout => {
                tokio::time::sleep(after).await;
                record(&mut self.history.lock(), arrived, Some(status));
                Ok((status, (status == 429).then(|| "2".to_owned())))
            }
            Reaction::Break(after) => {
                tokio::time::sleep(after).await;
                Err(TransportError::new(RequestFailure::Broken, "connection reset by peer"))
            }
            Reaction::Respond(..) | Reaction::Hang | Reaction::Refuse => {
                tokio::time::sleep(timeout).await;
                Err(TransportError::new(RequestFailure::TimedOut, "no answer in time"))
            }
        }
    }
}

struct Way(Receivers);

impl std::fmt::Debug for Way {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Way")
    }
}

impl WebhookTransport for Way {
    fn send(&self, request: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        self.0.clone().serve(request).boxed()
    }
}
