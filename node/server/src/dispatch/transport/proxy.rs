//! Sends requests through the proxy in `egress.proxy`. The caller checks the target.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use reqwest::{Body, Client, Proxy, redirect, retry};
use rustls::ClientConfig;

use super::failure_of;
use super::{ClientBuildError, TransportError, certificate_problem};
use crate::dispatch::response_verdict::RequestFailure;

/// A client that connects only to the proxy.
#[derive(Debug)]
pub(super) struct ProxyClient(Client);

impl ProxyClient {
    /// Creates a client with limits for the time to connect, and for the time that a connection is idle.
    pub(super) fn new(
        url: &str,
        tls: ClientConfig,
        connect: Duration,
        idle: Duration,
    ) -> Result<Self, ClientBuildError> {
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .connect_timeout(connect)
            .pool_idle_timeout(idle)
            .pool_max_idle_per_host(super::max_idle(idle));
        let builder = builder.redirect(redirect::Policy::none()).retry(retry::never());
        let client = Proxy::all(url).and_then(|proxy| builder.proxy(proxy).build());
        client
            .map(Self)
            .map_err(|error| ClientBuildError(format!("{}; check egress.proxy", error.without_url())))
    }

    pub(super) async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        // Inside a tunnel, the protocol is negotiated with the receiver.
        let can_cancel = request.uri().scheme_str() == Some("http") || !request.body().is_empty();
        let sent = async { self.0.execute(request.try_into()?).await };
        sent.await.map(Response::from).map_err(|error| {
            let failure = if error.is_connect() {
                RequestFailure::NotConnected
            } else {
                failure_of(&error, can_cancel)
            };
            let cause = certificate_problem(&error)
                .unwrap_or_else(|| anyhow::Error::new(error.without_url()).root_cause().to_string());
            TransportError::new(failure, format!("no response through the proxy: {cause}"))
        })
    }
}
