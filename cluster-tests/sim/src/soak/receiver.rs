//! Receivers that respond immediately and compare each request with the true time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Span;
use campanile_server::dispatch::transport::{
    OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::clock::SimTime;

/// All receivers. Clones share the same state.
#[derive(Debug, Clone)]
pub(super) struct Receiver {
    time: SimTime,
    seen: Arc<Mutex<Seen>>,
}

/// Figures of the receivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Seen {
    pub(super) requests: u64,
    /// Number of requests before their scheduled time, or without a valid header.
    pub(super) early: u64,
    /// Maximum lateness of a request.
    pub(super) latest: Span,
}

impl Receiver {
    /// Creates receivers that use this clock.
    pub(super) fn new(time: SimTime) -> Self {
        Self { time, seen: Arc::default() }
    }

    pub(super) fn seen(&self) -> Seen {
        *self.seen.lock()
    }

    fn take(&self, request: &OutgoingRequest) {
        let text = request.headers.get("campanile-firing").and_then(|value| value.to_str().ok());
        let firing: Option<FiringId> = text.and_then(|text| text.parse().ok());
        let (now, mut seen) = (self.time.now(), self.seen.lock());
        seen.requests += 1;
        match firing {
            Some(firing) if firing.scheduled_at <= now => {
                seen.latest = seen.latest.max(now.since(firing.scheduled_at));
            }
            _ => seen.early += 1,
        }
    }
}

impl WebhookTransport for Receiver {
    fn send(&self, request: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        async move {
            self.take(&request);
            tokio::time::sleep(Duration::from_millis(5)).await;
            Ok(WebhookResponse::from_bytes(200, None, Bytes::from_static(b"seen")))
        }
        .boxed()
    }
}
