//! The interface to the network: sends requests to an address, and receives requests with a listener.
//!
//! There are two implementations: HTTP over sockets ([`super::pool`], [`super::server`]), and a simulated
//! network that loses, delays and repeats messages. Neither depends on the content of the requests.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
pub use hyper::{Request, Response};
use tokio_util::sync::CancellationToken;

use super::Purpose;
use super::handshake::Credentials;

/// The body of a request or response, as a stream.
pub type Body = UnsyncBoxBody<Bytes, io::Error>;
/// A response with its whole body.
pub type FullResponse = Response<Full<Bytes>>;
pub type Handler = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, FullResponse> + Send + Sync>;

/// The error of a request without a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestFailed {
    /// True if the request may have reached the peer.
    pub sent: bool,
    pub why: String,
}

/// Sends requests to peers. Each purpose has its own connection, so that large requests never delay a
/// heartbeat.
pub trait Network: Send + Sync + 'static {
    /// Sends a request and waits for the headers of the response. Has no timeout: the caller drops the future
    /// instead.
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>>;
}

/// Receives the requests of peers.
pub trait Listener: Send + 'static {
    /// Passes the requests of authenticated peers to `handler` until `stop` is cancelled. Then drops the
    /// running requests.
    fn serve(
        self: Box<Self>,
        credentials: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()>;
}

pub fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Returns the bytes of a response, and the same response with a streaming body.
pub async fn buffer_response(response: FullResponse) -> (Bytes, Response<Body>) {
    let (head, body) = response.into_parts();
    let bytes = body.collect().await.unwrap_or_else(|never| match never {}).to_bytes();
    (bytes.clone(), Response::from_parts(head, full_body(bytes)))
}

pub async fn read_body(body: Body) -> io::Result<Bytes> {
    Ok(body.collect().await?.to_bytes())
}
