//! Accepts connections of peers. Each connection is a task that ends with the server.
//!
//! The server does not depend on paths and messages; [`crate::peer_service`] handles them. When it stops, it
//! drops its connections at once, because a partly stopped node must not respond.
//!
//! A new connection is *pending* until TLS and the handshake are done. Pending and open connections have separate
//! limits, so unauthenticated clients cannot displace peers.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt::Display;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::certificate::PeerCertificate;
use super::handshake::{Credentials, HandshakeError};
use super::network::{Handler, Listener};
use super::tls::{self, PeerStream};
use super::{BODY_LIMIT, KEEP_ALIVE, SNAPSHOT_PING_TIMEOUT, WINDOW};
use crate::runtime;

/// The maximum number of open connections. A peer uses five. Connections beyond the limit are closed.
pub const MAX_OPEN: usize = 256;
/// The maximum number of pending connections. A new one beyond the limit replaces the oldest. A handshake
/// takes two round trips, so the oldest is rarely that of a peer.
pub const MAX_PENDING: usize = 256;
/// The maximum number of pending connections from one address. So a single flooding host cannot displace
/// other hosts.
const MAX_PENDING_PER_ADDRESS: usize = MAX_PENDING / 2;

/// The minimum interval between log messages about failed handshakes, because clients can cause any number of
/// them.
const WARN_EVERY: Duration = Duration::from_secs(5);

/// A port that closes each connection for which the function returns false.
pub struct FilteredListener(pub TcpListener, pub fn(&TcpStream) -> bool);

impl Listener for TcpListener {
    fn serve(
        self: Box<Self>,
        credentials: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::new(FilteredListener(*self, |_| true)).serve(credentials, handler, stop)
    }
}

impl Listener for FilteredListener {
    /// Drops all connections when `stop` is cancelled, and waits for their tasks.
    fn serve(
        self: Box<Self>,
        credentials: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let open = Arc::new(Semaphore::new(MAX_OPEN));
        let server =
            Server { credentials, handler, stop, tasks: TaskTracker::new(), open, warned: Mutex::default() };
        Box::pin(Arc::new(server).serve(*self))
    }
}

struct Server {
    credentials: Credentials,
    handler: Handler,
    stop: CancellationToken,
    tasks: TaskTracker,
    open: Arc<Semaphore>,
    /// The time of the last log message about a failed handshake.
    warned: Mutex<Option<Instant>>,
}

impl Server {
    async fn serve(self: Arc<Self>, FilteredListener(listener, admits): FilteredListener) {
        let mut pending = Pending::default();
        while let Some((stream, from)) = self.accept(&listener).await {
            if !admits(&stream) {
                self.warn(from, &"without peer.secret_file or [tls], all nodes must run as the same user");
                continue;
            }
            pending.evict_for(from);
            let task = runtime::spawn_on(&self.tasks, Arc::clone(&self).authenticate(stream, from));
            pending.0.push_back((from, task.abort_handle()));
        }
        self.tasks.close();
        self.tasks.wait().await;
    }

    async fn accept(&self, listener: &TcpListener) -> Option<(TcpStream, IpAddr)> {
        loop {
            match self.stop.run_until_cancelled(listener.accept()).await? {
                Ok((stream, from)) => return Some((stream, from.ip())),
                Err(error) => {
                    // Usually "too many open files". Waits, because retrying at once would be a busy loop.
                    tracing::warn!(%error, "cannot accept a connection of a peer");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    /// Opens a pending connection after its client has authenticated.
    async fn authenticate(self: Arc<Self>, stream: TcpStream, from: IpAddr) {
        // Fails if the connection is already closed, which the next line also detects.
        let _ = stream.set_nodelay(true);
        let generation = self.credentials.generation();
        let accepted = self.stop.run_until_cancelled(tls::accept(stream, &self.credentials)).await;
        let (stream, certificate) = match accepted {
            Some(Ok(accepted)) => accepted,
            Some(Err(error)) => return self.report(from, &error),
            None => return,
        };
        match Arc::clone(&self.open).try_acquire_owned() {
            Ok(permit) => {
                let (handler, stop) = (Arc::clone(&self.handler), self.stop.clone());
                let renewed = self.credentials.clone().renewed_since(generation);
                // A separate task, because the current one can still be aborted as a pending connection.
                runtime::spawn_on(&self.tasks, async move {
                    let _permit = permit;
                    let serving = serve_connection(stream, certificate, handler, renewed);
                    stop.run_until_cancelled_owned(serving).await;
                });
            }
            Err(_) => {
                tracing::warn!(%from, limit = MAX_OPEN, "closed a connection of a peer: too many are open")
            }
        }
    }

    /// Logs why a client was rejected. Silent and broken connections are normal on an open port, so they only
    /// get a debug message.
    fn report(&self, from: IpAddr, error: &HandshakeError) {
        if matches!(error, HandshakeError::Timeout | HandshakeError::Broken(_)) {
            return tracing::debug!(%from, %error, "closed a connection without a handshake");
        }
        self.warn(from, error);
    }

    fn warn(&self, from: IpAddr, error: &dyn Display) {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|warned| warned.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!(%from, %error, "refused a connection on the peer port");
        }
    }
}

/// Serves requests until the client disconnects. When `renewed` ends, this node has new certificates: the client then
/// gets the responses to its open requests, and must connect again. Otherwise a client could stay connected after its
/// CA was removed.
async fn serve_connection(
    stream: PeerStream,
    certificate: Option<Arc<PeerCertificate>>,
    handler: Handler,
    renewed: impl Future<Output = ()>,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let mut request = request.map(|body| body.map_err(std::io::Error::other).boxed_unsync());
        if let Some(certificate) = &certificate {
            request.extensions_mut().insert(Arc::clone(certificate));
        }
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(u32::try_from(2 * BODY_LIMIT).unwrap_or(u32::MAX))
        .keep_alive_interval(Some(KEEP_ALIVE))
        // The purpose is not known here. This only frees a dead connection; it is the client that must notice one
        // quickly.
        .keep_alive_timeout(SNAPSHOT_PING_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let served = tokio::select! {
        biased;
        served = connection.as_mut() => served,
        () = renewed => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "the connection of a peer ended");
    }
}

/// The tasks of pending connections with their addresses, oldest first.
#[derive(Default)]
struct Pending(VecDeque<(IpAddr, AbortHandle)>);

impl Pending {
    /// Closes the oldest connection if another one would exceed a limit.
    fn evict_for(&mut self, from: IpAddr) {
        self.0.retain(|(_, task)| !task.is_finished());
        let is_same = |(address, _): &(IpAddr, AbortHandle)| *address == from;
        let oldest = if self.0.iter().filter(|pending| is_same(pending)).count() >= MAX_PENDING_PER_ADDRESS {
            self.0.iter().position(is_same)
        } else {
            (self.0.len() >= MAX_PENDING).then_some(0)
        };
        if let Some((_, task)) = oldest.and_then(|index| self.0.remove(index)) {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_flood_replaces_its_own_pending_connections_first() {
        let mut pending = Pending::default();
        let mut add = |host: u16| {
            let from = IpAddr::from([0, 0, 0, 0, 0, 0, 0, host]);
            pending.evict_for(from);
            pending.0.push_back((from, tokio::spawn(std::future::pending::<()>()).abort_handle()));
            let has = |wanted: IpAddr| pending.0.iter().filter(|(address, _)| *address == wanted).count();
            (pending.0.len(), has(from), has([0, 0, 0, 0, 0, 0, 0, 1].into()))
        };
        assert_eq!(add(1), (1, 1, 1));
        let flooded = (0..1_000).map(|_| add(2)).last();
        assert_eq!(flooded, Some((129, 128, 1)));
        let flooded = (3..1_000).map(add).last();
        assert_eq!(flooded, Some((256, 1, 0)), "with many addresses, the oldest is closed");
    }
}
