//! Sends webhooks over HTTP. Keeps connections open for the next run. Connects only to addresses that [`EgressPolicy`]
//! allows.
//!
//! This uses hyper's client. reqwest copies every request for redirects and retries, which webhooks do not use.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Chain;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use campanile_client::outgoing::{describe_redirect, error_chain};
use futures_util::future::BoxFuture;
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{Method, Request, Response, Uri};
use hyper_rustls::{HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt};
use url::Url;

use super::proxy::ProxyClient;
use super::{
    ClientBuildError, OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
    certificate_problem, tls_config,
};
use super::{failure_of, max_idle};
use crate::dispatch::response_verdict::RequestFailure;
use crate::egress::{ClientKind, EgressDenied, EgressPolicy, FilteringResolver, ResolveError};
use crate::platform;

/// Maximum time for a connection, with its TLS handshake. A running receiver accepts at once, and a longer wait would
/// block a permit.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Maximum idle time of a connection. gunicorn closes one after 2 seconds, and most servers later. A request on a connection
/// that the receiver is just closing looks like a lost response.
const IDLE_LIMIT: Duration = Duration::from_millis(1_500);

/// The same for requests that would then end as `unknown`. They share connections only in a burst, when no server closes one for
/// being idle.
const BURST_IDLE_LIMIT: Duration = Duration::from_millis(200);

/// How often a request is sent within its attempt, while the receiver says that it has not processed it.
const MAX_SENDS: usize = 5;

/// Time between two TCP probes of a silent connection. They keep it open in firewalls during a long request.
const PROBE_EVERY: Duration = Duration::from_secs(15);
/// A connection fails if the receiver does not acknowledge data or probes for this long.
const ACKNOWLEDGE_LIMIT: Duration = Duration::from_secs(30);

const AGENT: HeaderValue = HeaderValue::from_static(concat!("campanile/", env!("CARGO_PKG_VERSION")));

type Connector = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;
type Client = legacy::Client<Connector, Full<Bytes>>;

/// The HTTP clients of a node.
#[derive(Debug)]
pub struct HttpTransport {
    egress: Arc<EgressPolicy>,
    for_repeatable: Clients,
    for_unrepeatable: Clients,
    /// For unrepeatable requests whose headers are all that they have. If such a request waits for a stream of HTTP/2 while its
    /// connection closes, nobody can tell whether it was sent.
    unshared: Clients,
}

/// A client for each route.
#[derive(Debug)]
struct Clients {
    direct: Client,
    cluster_port: Client,
    proxy: Option<ProxyClient>,
}

impl HttpTransport {
    /// Creates a transport for the targets that `egress` allows. Also returns a warning if this machine has no CA
    /// certificates for `https`.
    pub fn new(egress: Arc<EgressPolicy>) -> Result<(Self, Option<String>), ClientBuildError> {
        Self::with_ca_file(egress, None)
    }

    /// Like [`Self::new`], and trusts the CA certificates in a file, in addition to those of the system.
    ///
    /// Fails with [`ClientBuildError`] if the file has no valid CA certificate.
    pub fn with_ca_file(
        egress: Arc<EgressPolicy>,
        ca_file: Option<&Path>,
    ) -> Result<(Self, Option<String>), ClientBuildError> {
        let (tls, warning) = tls_config(ca_file)?;
        let clients = |idle| {
            let proxy = egress.proxy().map(|url| ProxyClient::new(url, tls.clone(), CONNECT_LIMIT, idle));
            Ok(Clients {
                direct: client(&egress, ClientKind::Default, tls.clone(), idle),
                cluster_port: client(&egress, ClientKind::SharesClusterPort, tls.clone(), idle),
                proxy: proxy.transpose()?,
            })
        };
        let (for_repeatable, for_unrepeatable) = (clients(IDLE_LIMIT)?, clients(BURST_IDLE_LIMIT)?);
        let unshared = clients(Duration::ZERO)?;
        Ok((Self { egress, for_repeatable, for_unrepeatable, unshared }, warning))
    }

    /// Checks a URL, and returns the way to it. It is checked each time, because a client does not use its resolver for
    /// IP addresses. The check may resolve names.
    async fn route(
        &self,
        OutgoingRequest { url, body, is_repeatable, .. }: &OutgoingRequest,
    ) -> Result<Route<'_>, TransportError> {
        let clients = match is_repeatable {
            true => &self.for_repeatable,
            false if body.is_empty() && url.scheme() == "https" => &self.unshared,
            false => &self.for_unrepeatable,
        };
        let denied =
            |denied: EgressDenied| TransportError::new(RequestFailure::InvalidRequest, denied.to_string());
        let kind = self.egress.check_request(url).await.map_err(denied)?;
        match (clients.proxy.as_ref().filter(|_| self.egress.uses_proxy(url)), kind) {
            (Some(proxy), _) => {
                let checked = self.egress.check_for_proxy(url, kind).await;
                checked
                    .map_err(|error| TransportError::new(RequestFailure::NotConnected, error.to_string()))?;
                Ok(Route::Proxy(proxy))
            }
            (None, ClientKind::Default) => Ok(Route::Direct(&clients.direct)),
            (None, ClientKind::SharesClusterPort) => Ok(Route::Direct(&clients.cluster_port)),
        }
    }
}

enum Route<'a> {
    Direct(&'a Client),
    Proxy(&'a ProxyClient),
}

impl Route<'_> {
    async fn send(
        &self,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<WebhookResponse, TransportError> {
        Ok(match self {
            Self::Direct(client) => {
                let has_body = !request.body().is_empty();
                let response = client.request(request.map(Full::new)).await;
                webhook_response(response.map_err(|error| transport_error(&error, has_body))?, deadline)
            }
            Self::Proxy(proxy) => webhook_response(Box::pin(proxy.send(request)).await?, deadline),
        })
    }
}

impl WebhookTransport for HttpTransport {
    fn send(&self, outgoing: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        async move {
            let deadline = Instant::now() + outgoing.timeout;
            let late = |_| {
                TransportError::new(RequestFailure::NotConnected, "the host name was not resolved in time")
            };
            let route = timeout_at(deadline, self.route(&outgoing)).await.map_err(late)??;
            let invalid = |error| TransportError::new(RequestFailure::InvalidRequest, error_chain(&error));
            let request = request(outgoing).map_err(invalid)?;
            let response = async {
                let mut sends = 1;
                loop {
                    match route.send(request.clone(), deadline).await {
                        Err(error) if error.failure == RequestFailure::Unprocessed && sends < MAX_SENDS => {
                            sends += 1
                        }
                        result => return result,
                    }
                }
            };
            let late = |_| TransportError::new(RequestFailure::TimedOut, "the request timed out");
            timeout_at(deadline, response).await.map_err(late)?
        }
        .boxed()
    }
}

fn client(egress: &Arc<EgressPolicy>, way: ClientKind, tls: ClientConfig, idle: Duration) -> Client {
    let mut tcp = HttpConnector::new_with_resolver(FilteringResolver { egress: Arc::clone(egress), way });
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    // The addresses of a host share this time, so that the next one is tried if one does not respond.
    tcp.set_connect_timeout(Some(CONNECT_LIMIT));
    tcp.set_keepalive(Some(PROBE_EVERY));
    tcp.set_keepalive_interval(Some(PROBE_EVERY));
    platform::limit_unacknowledged_time(&mut tcp, ACKNOWLEDGE_LIMIT);
    let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_all_versions();
    let limited = https.wrap_connector(tcp).map_future(|connecting| async {
        let late = |_| format!("no connection within {} seconds", CONNECT_LIMIT.as_secs());
        timeout(CONNECT_LIMIT, connecting).await.map_err(late)?
    });
    legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(idle)
        .pool_max_idle_per_host(max_idle(idle))
        .build(Connector::new(limited))
}

fn request(outgoing: OutgoingRequest) -> Result<Request<Bytes>, hyper::http::Error> {
    let OutgoingRequest { method, mut url, mut headers, body, .. } = outgoing;
    if let Some(credentials) = take_credentials(&mut url) {
        let mut value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(credentials)))?;
        value.set_sensitive(true);
        headers.entry(AUTHORIZATION).or_insert(value);
    }
    // hyper sends no length for an empty body, and some servers then answer 411 (RFC 9110, 8.6).
    if body.is_empty() && matches!(method, Method::POST | Method::PUT | Method::PATCH) {
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
    headers.entry(USER_AGENT).or_insert(AGENT);
    let uri = Uri::try_from(String::from(url))?;
    let mut request = Request::builder().method(method).uri(uri).body(body)?;
    *request.headers_mut() = headers;
    Ok(request)
}

/// Removes the user and the password from a URL, and returns them as `user:password`. Only the URLs in secrets and
/// in the configuration can have them.
fn take_credentials(url: &mut Url) -> Option<Vec<u8>> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let credentials = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    url.set_password(None).and_then(|()| url.set_username("")).ok()?;
    Some(percent_decode_str(&credentials).collect())
}

/// Converts a response. Its body fails if it is incomplete at `deadline`.
fn webhook_response<B>(response: Response<B>, deadline: Instant) -> WebhookResponse
where
    B: Body<Data = Bytes, Error: Error + Send> + Unpin + Send + 'static,
{
    let (head, body) = response.into_parts();
    let retry_after = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok());
    let chunks = try_unfold(body.into_data_stream(), move |mut body| async move {
        let chunk = timeout_at(deadline, body.next()).await.map_err(|_| "the request timed out")?;
        Ok(chunk.transpose().map_err(|error| error_chain(&error))?.map(|chunk| (chunk, body)))
    });
    WebhookResponse {
        status: head.status.as_u16(),
        retry_after: retry_after.map(str::to_owned),
        advice: describe_redirect(head.status, &head.headers).or_else(|| describe_methods(&head)),
        body: chunks.boxed(),
    }
}

/// Returns the error for a 405, whose body rarely says what to do.
fn describe_methods(head: &hyper::http::response::Parts) -> Option<String> {
    const MAX_SHOWN: usize = 60;
    (head.status == hyper::StatusCode::METHOD_NOT_ALLOWED).then(|| {
        let allowed = head.headers.get(hyper::header::ALLOW).and_then(|value| value.to_str().ok());
        match allowed.filter(|methods| (1..=MAX_SHOWN).contains(&methods.len())) {
            Some(methods) => format!("the URL allows only {methods}; set the webhook's method (--method)"),
            None => {
                "the URL needs another method, such as GET; set the webhook's method (--method)".to_owned()
            }
        }
    })
}

/// Converts an error of the client. For a denied host, the reason is only that of the egress policy.
fn transport_error(error: &legacy::Error, has_body: bool) -> TransportError {
    if let Some(unresolved) = Chain::new(error).find_map(|cause| cause.downcast_ref::<ResolveError>()) {
        return TransportError::new(RequestFailure::NotConnected, unresolved.to_string());
    }
    // The outermost message only names the step that failed.
    let why = certificate_problem(error).unwrap_or_else(|| error_chain(error.source().unwrap_or(error)));
    if error.is_connect() {
        TransportError::new(RequestFailure::NotConnected, format!("cannot connect: {why}"))
    } else {
        let is_http1 = error.connect_info().is_some_and(|connection| !connection.is_negotiated_h2());
        TransportError::new(failure_of(error, is_http1 || has_body), why)
    }
}
