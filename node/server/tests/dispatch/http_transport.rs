//! Tests the HTTP client for webhooks against receivers that write raw bytes, with and without TLS.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use axum::http::{HeaderMap, Method};
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    HttpTransport, OutgoingRequest, TransportError, WebhookTransport, post_json,
};
use campanile_server::egress::{DnsLookup, EgressPolicy, EgressRules};
use campanile_testkit::tls::{SelfSigned, TestCa};
use futures_util::StreamExt;
use rustls::{ServerConnection, StreamOwned};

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
    let request =
        OutgoingRequest { method: Method::GET, url, headers, body: "".into(), timeout, is_repeatable: true };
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
    let config = ca.server_config();
    receiver(OK, |socket| StreamOwned::new(ServerConnection::new(config).unwrap(), socket)).0
}

#[tokio::test]
async fn a_405_names_the_allowed_methods() {
    let (port, _) =
        receiver("HTTP/1.1 405 No\r\nallow: GET, HEAD\r\ncontent-length: 0\r\n\r\n", |socket| socket);
    let egress = EgressPolicy::new(EgressRules::allow_private(), Arc::new(Vec::new));
    let (transport, _) = HttpTransport::new(Arc::new(egress)).unwrap();
    let (url, headers) = (format!("http://127.0.0.1:{port}/").parse().unwrap(), HeaderMap::new());
    let request = OutgoingRequest {
        method: Method::POST,
        url,
        headers,
        body: "".into(),
        timeout: LONG,
        is_repeatable: true,
    };
    let advice = transport.send(request).await.unwrap().advice;
    assert_eq!(advice.as_deref(), Some("the URL allows only GET, HEAD; set the webhook's method (--method)"));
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
    let unknown = "cannot connect: the certificate is not from a trusted CA; add its CA, or the certificate \
                   itself, to dispatch.ca_file";
    for ca_file in [Some(&*ca_file), None] {
        let url = format!("https://localhost:{}/", tls_receiver(&TestCa::new("other")));
        assert_eq!(
            send(&url, ca_file, LONG).await,
            Err(TransportError::new(RequestFailure::NotConnected, unknown))
        );
    }
}

/// Sends a request to a receiver with the certificate `served`, while `dispatch.ca_file` contains `trusted`.
async fn send_to_self_signed(served: &SelfSigned, trusted: &SelfSigned) -> Result<u16, String> {
    let (file, config) = (tempfile::NamedTempFile::new().unwrap(), served.server_config());
    std::fs::write(file.path(), trusted.pem()).unwrap();
    let (port, _) = receiver(OK, |socket| StreamOwned::new(ServerConnection::new(config).unwrap(), socket));
    let sent = send(&format!("https://127.0.0.1:{port}/"), Some(file.path()), LONG).await;
    sent.map(|(status, _)| status).map_err(|error| error.why)
}

#[tokio::test]
async fn a_self_signed_certificate_is_accepted_only_if_it_is_in_the_ca_file() {
    let new = || SelfSigned::new(&["127.0.0.1"], 2000..3000);
    let own = new();
    assert_eq!(send_to_self_signed(&own, &own).await, Ok(200));
    let why = send_to_self_signed(&new(), &own).await.unwrap_err();
    assert!(why.ends_with("to dispatch.ca_file"), "{why}");
}

#[tokio::test]
async fn the_name_and_the_dates_of_a_certificate_in_the_ca_file_are_checked() {
    for (own, expected) in [
        (SelfSigned::new(&["127.0.0.1"], 2000..2001), "expired at 2001-01-01"),
        (SelfSigned::new(&["127.0.0.1"], 2999..3000), "is not valid before 2999-01-01"),
        (
            SelfSigned::new(&["a.test", "10.0.0.1"], 2000..3000),
            "not for 127.0.0.1, but for a.test, 10.0.0.1;",
        ),
        (SelfSigned::new(&[], 2000..3000), "has no subjectAltName"),
    ] {
        let why = send_to_self_signed(&own, &own).await.unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
}

#[tokio::test]
async fn a_redirected_alert_names_the_target() {
    let moved = "HTTP/1.1 301 Moved\r\nlocation: /alerts/?key=1\r\ncontent-length: 5\r\n\r\nmoved";
    let (port, _) = receiver(moved, |socket| socket);
    let egress = EgressPolicy::new(EgressRules::allow_private(), Arc::new(Vec::new));
    let (transport, _) = HttpTransport::new(Arc::new(egress)).unwrap();
    let url = format!("http://127.0.0.1:{port}/alerts").parse().unwrap();
    let (status, _, text) = post_json(&transport, url, Default::default(), Vec::new()).await.unwrap();
    assert!(status == 301 && text.starts_with("redirects to /alerts/; "), "{status} {text}");
}

#[tokio::test]
#[ignore = "real clock"]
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
#[ignore = "real clock"]
async fn the_timeout_includes_the_body() {
    let (port, _) = receiver("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ndone", |socket| socket);
    let sent = send(&format!("http://127.0.0.1:{port}/"), None, Duration::from_secs(5)).await;
    assert_eq!(sent, Ok((200, vec![Ok("done".into()), Err("the request timed out".into())])));
}

/// Posts nothing to a URL. Names resolve to `10.0.0.1` and `10.9.0.1` below `mixed.test`, and not at all elsewhere.
async fn post(url: &str, rules: EgressRules, ca_file: Option<&Path>) -> Result<u16, TransportError> {
    let lookup: DnsLookup = Arc::new(|host| {
        let found = host.ends_with("mixed.test").then(|| vec![[10, 0, 0, 1].into(), [10, 9, 0, 1].into()]);
        Box::pin(std::future::ready(found.ok_or_else(|| std::io::Error::other("no such name"))))
    });
    let egress = EgressPolicy::with_lookup(rules, Arc::new(Vec::new), lookup);
    let (transport, _) = HttpTransport::with_ca_file(Arc::new(egress), ca_file).unwrap();
    let (url, headers) = (url.parse().unwrap(), HeaderMap::new());
    let request = OutgoingRequest {
        method: Method::POST,
        url,
        headers,
        body: "".into(),
        timeout: LONG,
        is_repeatable: true,
    };
    Ok(transport.send(request).await?.status)
}

fn with_proxy(port: u16) -> EgressRules {
    let allow = ["hooks.test", "10.0.0.0/16", "127.0.0.1"].map(|entry| entry.parse().unwrap()).into();
    let (proxy, no_proxy) = (format!("http://u:p@127.0.0.1:{port}"), vec!["127.0.0.0/8".parse().unwrap()]);
    EgressRules { allow, deny: vec!["10.0.0.9".parse().unwrap()], proxy, no_proxy }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_gets_allowed_requests_with_its_password_and_no_others() {
    let (port, proxy) = receiver(OK, |socket| socket);
    for (url, why) in [
        ("http://10.0.0.9/", "egress.deny"),
        ("http://a.mixed.test/", "resolves to 10.9.0.1"),
        ("http://other.test/", "add \"other.test\" to egress.allow"),
    ] {
        let error = post(url, with_proxy(port), None).await.unwrap_err();
        assert!(error.why.contains(why), "{url}: {error:?}");
    }
    let (direct, _) = receiver(OK, |socket| socket);
    assert_eq!(post(&format!("http://127.0.0.1:{direct}/"), with_proxy(port), None).await, Ok(200));
    assert_eq!(post("http://hooks.test/a", with_proxy(port), None).await, Ok(200));
    let head = proxy.join().unwrap();
    for line in ["POST http://hooks.test/a HTTP/1.1", "proxy-authorization: Basic dTpw", "content-length: 0"]
    {
        assert!(head.iter().any(|found| found == line), "{line}: {head:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn https_goes_through_a_tunnel_and_still_checks_the_certificate() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), TestCa::new("trusted"));
    ca.write_files(dir.path());
    for ca_file in [Some(dir.path().join("ca.pem")), None] {
        let config = ca.server_config();
        let (port, _) = receiver(OK, |mut socket| {
            let head: Vec<_> = BufReader::new(&socket)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            assert_eq!(head[0], "CONNECT 127.0.0.1:1 HTTP/1.1");
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            StreamOwned::new(ServerConnection::new(config).unwrap(), socket)
        });
        let rules = EgressRules { no_proxy: Vec::new(), ..with_proxy(port) };
        let sent = post("https://127.0.0.1:1/", rules, ca_file.as_deref()).await.map_err(|error| {
            assert!(error.why.contains("dispatch.ca_file"), "{error:?}");
            error.failure
        });
        assert_eq!(sent, ca_file.map(|_| 200).ok_or(RequestFailure::NotConnected));
    }
}
