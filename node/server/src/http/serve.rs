//! Serves the API: HTTP/1.1 and HTTP/2 over any listener, with time limits for slow clients.
//!
//! | a client that | is disconnected after |
//! |---|---|
//! | sends no complete request on a new connection | [`FIRST_REQUEST_TIMEOUT`] |
//! | sends no further request | [`KEEP_ALIVE_TIMEOUT`] |
//! | reads nothing of a response | [`write_timeout::WRITE_TIMEOUT`] |
//! | does not respond an HTTP/2 ping | [`PING_INTERVAL`], twice |
//!
//! The first limit includes the TLS handshake. A request in progress has no time limit here, so long polls and streams
//! are not idle. `super::body` limits the time to receive a body.

mod api_server;
mod connections;
mod tls;
mod write_timeout;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::serve::Listener;
use campanile_api::problem::{Code, Problem};
use campanile_raft::runtime;
use hyper::Request;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use self::connections::{Connection, Connections};
use self::write_timeout::{WriteTimeoutListener, WriteTimeoutStream};
use super::response::problem_response;
use super::{ClientAddress, browser};
use crate::local_user::ClientSocket;

pub use self::api_server::ApiServer;
pub(crate) use self::connections::{InProgress, begin, busy_until_sent};
pub use self::tls::ApiTls;

/// The maximum time until the first request of a new connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum idle time after a request. Clients and load balancers close idle connections after 60 to 90 s. This
/// limit is longer, so that they never send a request into a closed connection.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(120);
/// The idle time after which an HTTP/2 connection is pinged, and the time limit for the response.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// The maximum size of the request headers in bytes.
const HEAD_LIMIT: usize = 32 << 10;
/// The maximum number of active requests on one HTTP/2 connection.
const MAX_CONCURRENT_STREAMS: u32 = 100;
/// The maximum number of HTTP/2 streams that the client cancels before they are accepted, or that are reset because of
/// errors. At the limit, the connection is closed.
const MAX_RESET_STREAMS: usize = 20;

/// Serves requests over any listener until `stop`, without TLS. Then it accepts no new connections, and returns when
/// all active requests are complete. At most `limit` connections are open. A new connection above the limit replaces an
/// idle one.
pub async fn serve_on(listener: impl Listener, router: Router, limit: usize, stop: CancellationToken) {
    let server = Server::new(router, stop);
    accept(server, listener, limit, |server, io, _, connection| {
        let client = Client { io: Box::new(io), socket: None, must_use_tls: false };
        server.serve_client(client, connection)
    })
    .await;
}

/// Accepts connections until the server stops, and runs `serve` for each of them.
async fn accept<L: Listener, F: Future<Output = ()> + Send + 'static>(
    server: Arc<Server>,
    listener: L,
    limit: usize,
    serve: impl Fn(Arc<Server>, WriteTimeoutStream<L::Io>, L::Addr, Arc<Connection>) -> F,
) {
    let (connections, tasks) = (Connections::new(limit), TaskTracker::new());
    let mut listener = WriteTimeoutListener(listener);
    while let Some((io, address)) = server.stop.run_until_cancelled(listener.accept()).await {
        let connection = connections.add().await;
        runtime::spawn_on(&tasks, serve(Arc::clone(&server), io, address, connection));
    }
    drop(listener);
    tasks.close();
    tasks.wait().await;
}

/// A stream to a client, with or without TLS.
trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<C: AsyncRead + AsyncWrite + Unpin + Send> ClientStream for C {}

/// A client whose requests can be read.
struct Client {
    io: Box<dyn ClientStream>,
    /// `None` if the connection is not a socket.
    socket: Option<Arc<ClientSocket>>,
    /// True if the client uses no TLS on a port that requires it.
    must_use_tls: bool,
}

struct Server {
    http: auto::Builder<Tasks>,
    router: RwLock<Router>,
    /// Answers clients without TLS on a port that requires it.
    use_https: Router,
    stop: CancellationToken,
}

impl Server {
    fn new(router: Router, stop: CancellationToken) -> Arc<Self> {
        let detail = "this port accepts only TLS: use https:// instead of http://";
        let use_https = refuse_all(Problem::new(Code::BadRequest, detail));
        Arc::new(Self { http: http(), router: RwLock::new(router), use_https, stop })
    }

    fn router(&self) -> Router {
        self.router.read().clone()
    }

    /// Serves the requests of one connection until either side closes it.
    async fn serve_client(self: Arc<Self>, client: Client, connection: Arc<Connection>) {
        let Client { io, socket, must_use_tls } = client;
        let service = service_fn(|mut request: Request<Incoming>| {
            connection.received_request();
            request.extensions_mut().insert(Arc::clone(&connection));
            if let Some(socket) = &socket {
                request.extensions_mut().insert(ClientAddress(socket.remote.ip()));
                request.extensions_mut().insert(Arc::clone(socket));
            }
            let router = if must_use_tls { self.use_https.clone() } else { self.router() };
            router.oneshot(request.map(Body::new))
        });
        let mut served = pin!(self.http.serve_connection(TokioIo::new(io), service));
        let mut is_stopping = false;
        loop {
            tokio::select! {
                biased;
                result = served.as_mut() => {
                    if let Err(error) = result {
                        tracing::debug!(%error, "a client connection failed");
                    }
                    return;
                }
                () = connection.expired() => return,
                () = self.stop.cancelled(), if !is_stopping => {
                    is_stopping = true;
                    served.as_mut().graceful_shutdown();
                }
            }
        }
    }
}

/// Returns a router that answers every request with `problem`.
fn refuse_all(problem: Problem) -> Router {
    Router::new().fallback(move || async move {
        let mut response = problem_response(&problem);
        browser::add_security_headers(response.headers_mut());
        response
    })
}

fn http() -> auto::Builder<Tasks> {
    let mut http = auto::Builder::new(Tasks);
    http.http1().max_buf_size(HEAD_LIMIT);
    http.http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .max_header_list_size(HEAD_LIMIT as u32)
        .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
        .max_pending_accept_reset_streams(MAX_RESET_STREAMS)
        .max_local_error_reset_streams(MAX_RESET_STREAMS);
    http
}

/// Runs the requests of HTTP/2 connections as tasks.
#[derive(Clone)]
struct Tasks;

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, request: F) {
        drop(runtime::spawn(request));
    }
}
