//! Tests backups of a running node: only one at a time, and a stalled reader blocks the next one only while it is
//! connected.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options};
use campanile_testkit::ports::free_port;
use serde_json::json;
use tempfile::TempDir;

use crate::serve_support::{Running, config};

/// More than the buffers of the sockets and the node. Each payload is in the state and in the ledger.
const SCHEDULES: usize = 160;
const PAYLOAD: usize = 60_000;

fn is_refused(error: &Error) -> bool {
    matches!(error, Error::Problem(problem) if (problem.status, &*problem.code) == (429, "rate_limited"))
}

#[tokio::test]
async fn a_second_backup_is_rejected_until_the_first_one_ends_or_disconnects() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let _node = Running::start(&config(dir.path(), &dir.path().join("data"), api, peer), api);
    let endpoints = vec![Endpoint::parse(&format!("http://127.0.0.1:{api}")).unwrap()];
    let (timeout, tls) = (Duration::from_secs(30), ClientTls::default());
    let client = Client::new(Options { endpoints, token: None, timeout, tls }).unwrap();
    let body = json!({
        "specs": [{"cron": "0 0 1 1 *"}],
        "target": {"webhook": {"url": "https://jobs.internal/run"}},
        "payload": "x".repeat(PAYLOAD),
    });
    for number in 0..SCHEDULES {
        client.send(&ApiRequest::put(format!("/v1/schedules/a/s{number}"), body.clone())).await.unwrap();
    }

    let unread = client.download(&ApiRequest::get("/v1/backup")).await.unwrap();
    // The test reads nothing of this backup, so it cannot end.
    let refused = client.download(&ApiRequest::get("/v1/backup")).await.map(drop).unwrap_err();
    assert!(is_refused(&refused), "{refused:?}");

    drop(unread);
    let deadline = Instant::now() + Duration::from_secs(30);
    let bytes = loop {
        match client.download_into("/v1/backup", |_| Ok(())).await {
            Ok(bytes) => break bytes,
            Err(error) => assert!(is_refused(&error), "{error:?}"),
        }
        assert!(Instant::now() < deadline, "a disconnected reader still blocks the next backup");
        tokio::task::yield_now().await;
    };
    assert!(bytes > (SCHEDULES * PAYLOAD) as u64, "the backup is incomplete: {bytes} bytes");
}

#[tokio::test]
async fn a_write_whose_body_arrives_after_a_restore_is_refused() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let _node = Running::start(&config(dir.path(), &dir.path().join("data"), api, peer), api);
    let host = format!("127.0.0.1:{api}");
    let endpoints = vec![Endpoint::parse(&format!("http://{host}")).unwrap()];
    let (timeout, tls) = (Duration::from_secs(30), ClientTls::default());
    let client = Client::new(Options { endpoints, token: None, timeout, tls }).unwrap();
    let mut backup = Vec::new();
    let keep = |chunk: &[u8]| {
        backup.extend_from_slice(chunk);
        Ok(())
    };
    client.download_into("/v1/backup", keep).await.unwrap();

    let body = json!({"specs": [{"every": "1h"}], "target": {"queue": {"name": "q"}}}).to_string();
    let (start, rest) = body.split_at(10);
    let mut slow = TcpStream::connect(&host).unwrap();
    let head = "content-type: application/json\r\nconnection: close\r\ncontent-length";
    let length = body.len();
    write!(slow, "PUT /v1/schedules/a/late HTTP/1.1\r\nhost: {host}\r\n{head}: {length}\r\n\r\n{start}")
        .unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only(std::iter::empty()).build().unwrap();
    let restore = client
        .post(format!("http://{host}/v1/restore"))
        .header("content-type", "application/octet-stream")
        .body(backup)
        .send();
    assert_eq!(restore.await.unwrap().status(), 202);
    slow.write_all(rest.as_bytes()).unwrap();
    let mut response = String::new();
    slow.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    assert!(response.contains("restart it"), "{response}");
}
