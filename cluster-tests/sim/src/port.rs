//! The API port of a node: the product's accept loop over in-memory pipes instead of sockets.

use std::collections::BTreeMap;
use std::io;

use axum::Router;
use axum::http::Request;
use axum::serve::Listener;
use campanile_raft::runtime::SimProcess;
use campanile_server::http;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Maximum number of open connections of a node.
pub const LIMIT: usize = 64;
/// Maximum number of connections that wait to be accepted.
const BACKLOG: usize = 32;
/// Maximum number of buffered bytes in each direction.
const BUFFER: usize = 64 << 10;

/// The API port of a node. Clones share the same port.
#[derive(Clone)]
pub struct Port(mpsc::Sender<DuplexStream>);

/// A complete response.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Their names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Port {
    /// Serves these routes until the process ends.
    pub fn open(process: &SimProcess, router: Router) -> Self {
        let (port, connections) = mpsc::channel(BACKLOG);
        process.spawn(http::serve_on(Connections(connections), router, LIMIT, CancellationToken::new()));
        Self(port)
    }

    /// Opens a connection without waiting. Returns `None` if the process has ended or its backlog is full.
    pub fn connect(&self) -> Option<DuplexStream> {
        let (near, far) = duplex(BUFFER);
        self.0.try_send(far).ok().map(|()| near)
    }

    /// Sends a request on its own connection. Returns `None` if the connection is closed before the response is
    /// complete.
    pub async fn send(&self, request: Request<String>) -> Option<Response> {
        let (mut near, far) = duplex(BUFFER);
        self.0.send(far).await.ok()?;
        near.write_all(written(&request).as_bytes()).await.ok()?;
        let mut response = Vec::new();
        near.read_to_end(&mut response).await.ok()?;
        read(&response)
    }
}

/// Formats the request as HTTP/1.1. With HTTP/1.0, a streamed response that breaks off would look complete.
fn written(request: &Request<String>) -> String {
    let (uri, body) = (request.uri(), request.body());
    let mut text = format!("{} {uri} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n", request.method());
    for (name, value) in request.headers() {
        text +=
            &format!("{name}: {}\r\n", value.to_str().expect("the headers of a simulated client are text"));
    }
    text + &format!("content-length: {}\r\n\r\n{body}", body.len())
}

fn read(response: &[u8]) -> Option<Response> {
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    let (head, body) = (std::str::from_utf8(&response[..end]).ok()?, &response[end + 4..]);
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let fields = head.lines().filter_map(|line| line.split_once(": "));
    let mut headers: BTreeMap<_, _> =
        fields.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let is_whole = headers.get("content-length").is_none_or(|length| length.parse() == Ok(body.len()));
    let body = match headers.remove("transfer-encoding").as_deref() {
        Some("chunked") => decode_chunked(body)?,
        _ => body.to_vec(),
    };
    is_whole.then_some(Response { status, headers, body })
}

/// Joins the chunks of a body. Returns `None` if the empty chunk that ends it is missing.
fn decode_chunked(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let end = rest.windows(2).position(|bytes| bytes == b"\r\n")?;
        let size = usize::from_str_radix(std::str::from_utf8(&rest[..end]).ok()?, 16).ok()?;
        let (chunk, after) = rest[end + 2..].split_at_checked(size)?;
        rest = after.strip_prefix(b"\r\n")?;
        if size == 0 {
            return Some(body);
        }
        body.extend_from_slice(chunk);
    }
}

struct Connections(mpsc::Receiver<DuplexStream>);

impl Listener for Connections {
    type Io = DuplexStream;
    type Addr = ();

    async fn accept(&mut self) -> (DuplexStream, ()) {
        match self.0.recv().await {
            Some(connection) => (connection, ()),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streamed_response_counts_only_if_it_is_complete() {
        let whole =
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nA\r\n0123456789\r\n2\r\n\r\n\r\n0\r\n\r\n";
        assert_eq!(read(whole).map(|response| response.body), Some(b"0123456789\r\n".to_vec()));
        for length in 0..whole.len() {
            assert!(read(&whole[..length]).is_none(), "{length} bytes");
        }
    }
}
