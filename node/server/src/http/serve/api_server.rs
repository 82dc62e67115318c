//! The API server of a node. It answers from the moment the port is open, although a new cluster may have to wait for
//! its other nodes.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use axum::serve::ListenerExt;
use campanile_api::problem::{Code, Problem};
use campanile_raft::tls::watch;
use campanile_raft::{WaitListener, runtime};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::connections::Connection;
use super::tls::{self, ApiTls};
use super::write_timeout::WriteTimeoutStream;
use super::{Server, accept, refuse_all};
use crate::http::health;

/// Serves the API on a TCP port, with or without TLS.
pub struct ApiServer {
    server: Arc<Server>,
    accept_loop: JoinHandle<()>,
}

impl ApiServer {
    /// Starts the server. Until [`Self::open`], `/livez` returns 200, and all other requests get 503 with `reason`. At
    /// most `limit` connections are open. A new connection above the limit replaces an idle one. The certificate is
    /// read again when its files change.
    pub fn start(listener: TcpListener, tls: Option<ApiTls>, limit: usize, reason: &str) -> Self {
        let stop = CancellationToken::new();
        if let Some(tls) = &tls {
            runtime::spawn(watch(vec![Arc::clone(&tls.certificates)], stop.clone()));
        }
        let server = Server::new(starting(reason), stop);
        // Without `TCP_NODELAY`, a short response waits for the acknowledgement of the previous one. An error here
        // costs only milliseconds, so it is ignored.
        let listener = listener.tap_io(|connection| drop(connection.set_nodelay(true)));
        let tls = tls.map(Arc::new);
        let accept_loop = accept(
            Arc::clone(&server),
            listener,
            limit,
            move |server, io, address: SocketAddr, connection| {
                serve_socket(server, tls.clone(), io, address, connection)
            },
        );
        Self { server, accept_loop: runtime::spawn(accept_loop) }
    }

    /// Returns a function that replaces the reason of the 503. It must not be called after [`Self::open`].
    pub fn wait_listener(&self) -> WaitListener {
        let server = Arc::clone(&self.server);
        Arc::new(move |reason| *server.router.write() = starting(reason))
    }

    /// Serves `router` from now on, on open connections too.
    pub fn open(&self, router: Router) {
        *self.server.router.write() = router;
    }

    /// Waits until the server ends although [`Self::close`] was not called, which is a bug. Returns the reason.
    pub async fn failed(&mut self) -> String {
        match (&mut self.accept_loop).await {
            Ok(()) => "the API server has ended".into(),
            Err(error) => format!("the API server has ended: {error}"),
        }
    }

    /// Accepts no more connections, and closes each one after its active requests.
    pub fn close(&self) {
        self.server.stop.cancel();
    }

    /// Waits until all connections are closed.
    pub async fn closed(self) {
        // A panic is already logged.
        let _ = self.accept_loop.await;
    }
}

fn starting(reason: &str) -> Router {
    refuse_all(Problem::new(Code::NotReady, reason)).route("/livez", get(health::livez))
}

/// Serves a socket until either side closes it. The time limit for the first request includes the TLS handshake.
async fn serve_socket(
    server: Arc<Server>,
    tls: Option<Arc<ApiTls>>,
    io: WriteTimeoutStream<TcpStream>,
    address: SocketAddr,
    connection: Arc<Connection>,
) {
    let opened = tokio::select! {
        biased;
        opened = tls::open(io, address, tls.as_deref()) => opened,
        () = connection.expired() => return,
        () = server.stop.cancelled() => return,
    };
    match opened {
        Ok(client) => server.serve_client(client, connection).await,
        Err(error) => tracing::debug!(%error, %address, "a client connection failed"),
    }
}
