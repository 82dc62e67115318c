//! An HTTP server that records every request and responds as a script says. It receives webhooks and alerts.

use std::future::ready;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use tokio::sync::{oneshot, watch};

#[derive(Debug, Clone)]
pub struct ReceivedRequest {
    pub method: String,
    pub path: String,
    pub query: String,
    pub headers: HeaderMap,
    /// The body as JSON, or `null` if it is something else.
    pub body: Value,
    pub text: String,
    /// The number of requests without a response when it arrived, including itself.
    pub in_flight: usize,
}

impl ReceivedRequest {
    /// Returns `GET /path` or `GET /path?query`.
    pub fn line(&self) -> String {
        let query = if self.query.is_empty() { String::new() } else { format!("?{}", self.query) };
        format!("{} {}{query}", self.method, self.path)
    }

    pub fn header(&self, name: &str) -> Option<String> {
        self.headers.get(name).map(|value| value.to_str().unwrap().to_owned())
    }

    /// Returns a header, or an empty text if it is missing.
    pub fn header_text(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub fn attempt(&self) -> u32 {
        self.header_text("campanile-attempt").parse().unwrap()
    }
}

/// What a [`recording_router`] has received so far.
#[derive(Debug, Default)]
pub struct Record {
    pub requests: Vec<ReceivedRequest>,
    responded: usize,
}

/// Returns the routes of a receiver and their record, for a test that has its own network or delays responses.
pub fn recording_router<F: Future<Output = Response> + Send + 'static>(
    script: impl Fn(&ReceivedRequest) -> F + Send + Sync + 'static,
) -> (Router, watch::Receiver<Record>) {
    let (record, watched) = watch::channel(Record::default());
    let script = Arc::new(script);
    let receive = move |request: Request| async move {
        let (parts, body) = request.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.unwrap();
        let mut received = ReceivedRequest {
            method: parts.method.to_string(),
            path: parts.uri.path().to_owned(),
            query: parts.uri.query().unwrap_or_default().to_owned(),
            headers: parts.headers,
            body: serde_json::from_slice(&bytes).unwrap_or(Value::Null),
            text: String::from_utf8_lossy(&bytes).into_owned(),
            in_flight: 0,
        };
        record.send_modify(|record| {
            received.in_flight = record.requests.len() + 1 - record.responded;
            record.requests.push(received.clone());
        });
        let response = script(&received).await;
        record.send_modify(|record| record.responded += 1);
        response
    };
    (Router::new().fallback(receive), watched)
}

/// A receiver on a free port of loopback, until it is dropped. It has its own thread, so it responds while a test blocks.
pub struct Receiver {
    pub address: SocketAddr,
    record: watch::Receiver<Record>,
    server: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Receiver {
    pub fn start<R: IntoResponse>(script: impl Fn(&ReceivedRequest) -> R + Send + Sync + 'static) -> Self {
        let (router, record) = recording_router(move |request| ready(script(request).into_response()));
        let (end, ended) = oneshot::channel();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async move {
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                tokio::select! {
                    served = axum::serve(listener, router) => served.unwrap(),
                    _ = ended => {}
                }
            });
        });
        Self { address, record, server: Some((end, thread)) }
    }

    /// Returns the URL without a path.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns all requests so far, in the order of arrival.
    pub fn requests(&self) -> Vec<ReceivedRequest> {
        self.record.borrow().requests.clone()
    }

    /// Returns the body of each request to `path`.
    pub fn bodies(&self, path: &str) -> Vec<String> {
        self.requests().into_iter().filter(|it| it.path == path).map(|it| it.text).collect()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.server.take() {
            drop(end);
            let _ = thread.join();
        }
    }
}
