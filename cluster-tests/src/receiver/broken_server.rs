//! A port of the receiver whose connections never return a complete response.
//!
//! It has its own port, because a sender may stop sending to a host after such failures. The server parses HTTP itself,
//! because HTTP libraries do not allow these failures. Calls are recorded like all others.

use std::io;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Record, call};

/// What happens after a request was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionFault {
    /// The connection is reset.
    Resets,
    /// No response, as long as the sender waits.
    Hangs,
    /// Status 200 and a body that arrives byte by byte and never ends.
    Trickles,
}

/// The longest request that is read.
const MAX_REQUEST: usize = 64 * 1024;
const TRICKLE_EVERY: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted.
pub(super) async fn serve(listener: TcpListener, fault: ConnectionFault, record: Record) {
    while let Ok((connection, _)) = listener.accept().await {
        let record = record.clone();
        tokio::spawn(async move {
            // The sender may disconnect at any time. Its request is recorded by then.
            let _ = one(connection, fault, &record).await;
        });
    }
}

async fn one(mut connection: TcpStream, fault: ConnectionFault, record: &Record) -> io::Result<()> {
    let Some((path, headers)) = read(&mut connection).await? else { return Ok(()) };
    let position = record.add(call(&path, &headers), false).position;
    match fault {
        ConnectionFault::Resets => connection.set_zero_linger(),
        ConnectionFault::Hangs => wait_for_end(&mut connection).await,
        ConnectionFault::Trickles => {
            connection.write_all(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n").await?;
            record.answered(position, 200, None);
            loop {
                connection.write_all(b"1\r\n.\r\n").await?;
                tokio::time::sleep(TRICKLE_EVERY).await;
            }
        }
    }
}

async fn wait_for_end(connection: &mut TcpStream) -> io::Result<()> {
    let mut rest = [0; 1024];
    while connection.read(&mut rest).await? > 0 {}
    Ok(())
}

/// Reads a complete request and returns its path and headers. Returns `None` if the sender disconnects before.
async fn read(connection: &mut TcpStream) -> io::Result<Option<(String, HeaderMap)>> {
    let mut read = Vec::new();
    loop {
        if let Some((path, headers, length)) = head(&read)
            && read.len() >= length
        {
            return Ok(Some((path, headers)));
        }
        let mut more = [0; 4096];
        let count = connection.read(&mut more).await?;
        if count == 0 || read.len() > MAX_REQUEST {
            return Ok(None);
        }
        read.extend_from_slice(&more[..count]);
    }
}

/// Parses the head of a request once it is complete. Also returns the length of the request with its body.
fn head(read: &[u8]) -> Option<(String, HeaderMap, usize)> {
    const END: &[u8] = b"\r\n\r\n";
    let end = read.windows(END.len()).position(|window| window == END)?;
    let text = std::str::from_utf8(&read[..end]).ok()?;
    let mut lines = text.split("\r\n");
    let path = lines.next()?.split(' ').nth(1)?.to_owned();
    let mut headers = HeaderMap::new();
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::from_str(value.trim())) {
            headers.insert(name, value);
        }
    }
    let body = headers.get("content-length").and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    Some((path, headers, end + END.len() + body.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_request_includes_its_body() {
        let text = b"POST /a HTTP/1.1\r\nidempotency-key: frg_1\r\nContent-Length: 2\r\n\r\n{}";
        let (path, headers, length) = head(text).expect("a head");
        assert_eq!((path.as_str(), length), ("/a", text.len()));
        assert_eq!(headers["idempotency-key"], "frg_1");
        assert!(head(&text[..40]).is_none());
    }
}
