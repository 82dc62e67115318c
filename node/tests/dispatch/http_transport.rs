//! Tests the HTTP client for webhooks against receivers that write raw bytes, with and without TLS.

#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::serve_support::TestCa;
use axum::http::{HeaderMap, Method};
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    HttpTransport, OutgoingRequest, TransportError, WebhookTransport,
};
use campanile_server::egress::{EgressPolicy, EgressRules};
use futures_util::StreamExt;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone";
/// The timeout of requests that must not time out.
const LONG: Duration = Duration::from_secs(60);

/// The status of a response, and the items of its body.
type Received = (u16, Vec<Result<bytes::Bytes, String>>);

/// Sends a request with a new transport, and closes the connection.
async fn send(url: &str, ca_file: Option<&Path>, timeout: Duration) -> Result<Received, TransportError> {
    let egress = EgressPolicy::new(EgressRules::allow_private(), Arc::new(Vec::new));
    let (transport, _) = HttpTransport::with_ca_file(Arc::new(egress), ca_file).unwrap();
    let (url, headers) = (url.parse().unwrap(), HeaderMap::new());
    let request = OutgoingRequest { method: Method::GET, url, headers, body: "".into(), timeout };
    let response = transport.send(request).await?;
    Ok((response.status, response.body.collect().await))
}

/// Accepts one connection, and writes `response` after the head of the request. Keeps the connection open. Returns the
/// port, and a thread that returns the lines of the head when the client disconnects.
fn receiver<S: Read + Write>(
    response: &'static str,
    wrap: impl FnOnce(TcpStream) -> S + Send + 'static,
) -> (u16, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let thread = thread::spawn(move || {
        let mut stream = wrap(listener.accept().unwrap().0);
        let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
        let head = lines.take_while(|line| !line.is_empty()).collect();
        // The tests check the errors at the client.
        let _ = stream.write_all(response.as_bytes()).and_then(|()| stream.read_to_end(&mut Vec::new()));
        head
    });
    (port, thread)
}

/// Starts a receiver whose certificate is from `ca`, and returns its port.
fn tls_receiver(ca: &TestCa) -> u16 {
    let (certificate, key) = ca.issue();
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let builder = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(vec![certificate], key).unwrap();
    receiver(OK, |socket| StreamOwned::new(ServerConnection::new(config.into()).unwrap(), socket)).0
}

#[tokio::test]
async fn https_trusts_the_ca_file_and_no_other_ca() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), TestCa::new("trusted"));
    ca.write_files(dir.path());
    let ca_file = dir.path().join("ca.pem");
    for host in ["localhost", "127.0.0.1"] {
        let url = format!("https://{host}:{}/", tls_receiver(&ca));
        assert_eq!(send(&url, Some(&ca_file), LONG).await, Ok((200, vec![Ok("done".into())])));
    }
    let unknown = "cannot connect: invalid peer certificate: UnknownIssuer";
    for ca_file in [Some(&*ca_file), None] {
        let url = format!("https://localhost:{}/", tls_receiver(&TestCa::new("other")));
        assert_eq!(
            send(&url, ca_file, LONG).await,
            Err(TransportError::new(RequestFailure::NotConnected, unknown))
        );
    }
}

#[tokio::test]
async fn a_stalled_tls_handshake_counts_as_not_sent() {
    // The system accepts the connection, and no program reads from it.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let sent = send(&format!("https://{}/", listener.local_addr().unwrap()), None, LONG).await;
    let why = "cannot connect: no connection within 5 seconds";
    assert_eq!(sent, Err(TransportError::new(RequestFailure::NotConnected, why)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_password_of_a_url_is_sent_as_a_header_and_its_fragment_is_not_sent() {
    let (port, receiver) = receiver(OK, |socket| socket);
    send(&format!("http://ops:p%40ss@127.0.0.1:{port}/a?b=c#d"), None, LONG).await.unwrap();
    let expected = [
        "GET /a?b=c HTTP/1.1",
        "authorization: Basic b3BzOnBAc3M=",
        "accept: */*",
        concat!("user-agent: campanile/", env!("CARGO_PKG_VERSION")),
        &format!("host: 127.0.0.1:{port}"),
    ];
    assert_eq!(receiver.join().unwrap(), expected);
}

#[tokio::test]
async fn the_timeout_includes_the_body() {
    let (port, _) = receiver("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ndone", |socket| socket);
    let sent = send(&format!("http://127.0.0.1:{port}/"), None, Duration::from_secs(5)).await;
    assert_eq!(sent, Ok((200, vec![Ok("done".into()), Err("the request timed out".into())])));
}
