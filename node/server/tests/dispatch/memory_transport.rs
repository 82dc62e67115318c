//! Sends webhooks without sockets. Paused time would jump ahead while a task waits for one.

use std::cell::RefCell;
use std::collections::BTreeMap;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
};
use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, RuntimeFlavor};
use tower::ServiceExt;

thread_local! {
    /// The receivers of the test on this thread, by address.
    static RECEIVERS: RefCell<BTreeMap<String, Router>> = RefCell::default();
}

/// Returns true in a test with `start_paused`, which has only one thread.
pub(super) fn is_time_paused() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

pub(super) fn listen(address: &str, receiver: Router) {
    RECEIVERS.with_borrow_mut(|receivers| receivers.insert(address.to_owned(), receiver));
}

#[derive(Debug)]
pub(super) struct MemoryTransport;

impl WebhookTransport for MemoryTransport {
    fn send(&self, outgoing: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        let OutgoingRequest { method, url, headers, body, timeout, .. } = outgoing;
        let mut request = Request::builder().method(method).uri(url.as_str()).body(Body::from(body)).unwrap();
        *request.headers_mut() = headers;
        Box::pin(async move {
            let Some(receiver) = RECEIVERS.with_borrow(|receivers| receivers.get(url.authority()).cloned())
            else {
                return Err(TransportError::new(RequestFailure::NotConnected, "connection refused"));
            };
            let Ok(Ok(response)) = tokio::time::timeout(timeout, receiver.oneshot(request)).await else {
                return Err(TransportError::new(RequestFailure::TimedOut, "the request timed out"));
            };
            let (head, body) = response.into_parts();
            let retry_after = head.headers.get("retry-after").map(|value| value.to_str().unwrap().to_owned());
            let body = to_bytes(body, usize::MAX).await.unwrap();
            Ok(WebhookResponse::from_bytes(head.status.as_u16(), retry_after, body))
        })
    }
}
