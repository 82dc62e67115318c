//! Sends requests over sockets. Uses one HTTP/2 connection per address and purpose, which is opened when it
//! is first needed, and again when this node has a new certificate.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::service::Service;
use hyper::{Request, Response};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::handshake::{Credentials, HandshakeError};
use super::network::{Body, Network, RequestFailed};
use super::tls::{self, PeerStream};
use super::{KEEP_ALIVE, Purpose, SNAPSHOT_PING_TIMEOUT, WINDOW};
use crate::runtime;

/// The connections of a node to its peers.
pub struct HttpPool {
    credentials: Credentials,
    connections: Mutex<HashMap<(String, Purpose), Arc<PeerConnection>>>,
}

/// A connection that is opened again after it has ended.
struct PeerConnection {
    credentials: Credentials,
    address: String,
    purpose: Purpose,
    open: Arc<tokio::sync::Mutex<Option<OpenConnection>>>,
}

struct OpenConnection {
    sender: SendRequest<Body>,
    /// The certificate of this node with which it was opened.
    generation: u64,
}

impl HttpPool {
    /// Returns a pool for a node with these credentials.
    pub fn new(credentials: Credentials) -> Self {
        Self { credentials, connections: Mutex::default() }
    }

    fn connection(&self, address: &str, purpose: Purpose) -> Arc<PeerConnection> {
        let mut connections = self.connections.lock();
        let connection = connections.entry((address.to_owned(), purpose)).or_insert_with(|| {
            let (credentials, address) = (self.credentials.clone(), address.to_owned());
            Arc::new(PeerConnection { credentials, address, purpose, open: Arc::default() })
        });
        Arc::clone(connection)
    }
}

impl Network for HttpPool {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        let connection = self.connection(address, purpose);
        Box::pin(async move { connection.send(request).await })
    }
}

impl std::fmt::Debug for HttpPool {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("HttpPool").finish_non_exhaustive()
    }
}

impl PeerConnection {
    async fn send(self: Arc<Self>, mut request: Request<Body>) -> Result<Response<Body>, RequestFailed> {
        // A connection may end before a request is written to it. The request is then sent once more, on a
        // new connection.
        for _ in 0..2 {
            let mut open = self.sender().await.map_err(|why| RequestFailed { sent: false, why })?;
            match open.try_send_request(request).await {
                Ok(response) => {
                    return Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()));
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(RequestFailed { sent: true, why: error_chain(error.error()) }),
                },
            }
        }
        Err(RequestFailed { sent: false, why: "the peer closes each new connection".into() })
    }

    /// Returns the open connection, or opens one. A separate task opens it, so that it is kept if the caller
    /// gives up meanwhile. On a slow network, connecting takes longer than the timeout of a heartbeat.
    async fn sender(self: &Arc<Self>) -> Result<SendRequest<Body>, String> {
        let mut open = Arc::clone(&self.open).lock_owned().await;
        let generation = self.credentials.generation();
        let is_usable = |open: &&OpenConnection| open.generation == generation && !open.sender.is_closed();
        if let Some(open) = open.as_ref().filter(is_usable) {
            return Ok(open.sender.clone());
        }
        let this = Arc::clone(self);
        let connecting = runtime::spawn(async move {
            let sender = this.connect().await?;
            *open = Some(OpenConnection { sender: sender.clone(), generation });
            Ok(sender)
        });
        connecting.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn dial(&self) -> Result<TcpStream, String> {
        let mut connector = HttpConnector::new();
        // Appends and heartbeats are small, and the sender waits for each response.
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(KEEP_ALIVE));
        let address = format!("http://{}", self.address).parse().map_err(|error| error_chain(&error))?;
        let stream = TowerToHyperService::new(connector).call(address).await;
        Ok(stream.map_err(|error| error_chain(&error))?.into_inner())
    }

    /// Opens a socket, and authenticates both sides.
    async fn authenticate(&self) -> Result<PeerStream, String> {
        let (own, address) = (&self.credentials, self.address.as_str());
        let mut connected = tls::connect(self.dial().await?, own, address).await;
        let allows_plain = own.tls().is_some_and(|tls| tls.allow_plain);
        if allows_plain && matches!(connected, Err(HandshakeError::ServerWithoutTls)) {
            connected = tls::connect_plain(self.dial().await?, own, address).await;
        }
        connected.map_err(|error| error.to_string())
    }

    async fn connect(&self) -> Result<SendRequest<Body>, String> {
        let stream = TokioIo::new(self.authenticate().await?);
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(2 << 20)
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(if self.purpose == Purpose::Snapshot {
                SNAPSHOT_PING_TIMEOUT
            } else {
                KEEP_ALIVE
            })
            .keep_alive_while_idle(true)
            .handshake(stream)
            .await
            .map_err(|error| error_chain(&error))?;
        runtime::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "the connection to a peer ended");
            }
        });
        Ok(sender)
    }
}

/// Returns an error with its causes, because hyper's outermost message contains little information.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
