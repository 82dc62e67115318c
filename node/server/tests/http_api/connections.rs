//! Tests the limits for API connections, with pipes instead of sockets and in virtual time.

use std::io;
use std::time::Duration;

use axum::serve::Listener;
use campanile_server::http::serve_on;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::fake_api::Api;
use crate::http_api::access::authenticator;

const REQUEST: &str = "GET /v1/whoami HTTP/1.1\r\nHost: localhost\r\n\r\n";
const WITH_TOKEN: &str = "GET /v1/whoami HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer right\r\n\r\n";
/// A request that waits a minute for work. There is none.
const LONG_POLL: &str = "POST /v1/queues/q/lease HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer right\r\n\
    Content-Type: application/json\r\nContent-Length: 27\r\n\r\n{\"worker\":\"w\",\"wait\":\"60s\"}";

/// Accepts pipes like a listener accepts sockets.
struct Pipes(mpsc::Receiver<DuplexStream>);

impl Listener for Pipes {
    type Io = DuplexStream;
    type Addr = ();

    async fn accept(&mut self) -> (DuplexStream, ()) {
        match self.0.recv().await {
            Some(pipe) => (pipe, ()),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A node that accepts a limited number of pipes.
struct Server {
    pipes: mpsc::Sender<DuplexStream>,
    _stop: DropGuard,
}

impl Server {
    fn start(limit: usize) -> Self {
        let (pipes, accepted) = mpsc::channel(16);
        let stop = CancellationToken::new();
        tokio::spawn(serve_on(
            Pipes(accepted),
            Api::with_authenticator(authenticator()).router,
            limit,
            stop.clone(),
        ));
        Self { pipes, _stop: stop.drop_guard() }
    }

    fn connect(&self) -> Client {
        let (near, far) = duplex(64 << 10);
        self.pipes.try_send(far).unwrap();
        Client(near)
    }

    async fn connect_and_send(&self, text: &str) -> Client {
        let mut client = self.connect();
        client.send(text).await;
        client
    }
}

struct Client(DuplexStream);

impl Client {
    async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }

    /// Returns the status of the next response, or `None` if the connection is closed instead.
    async fn status(&mut self) -> Option<u16> {
        let mut response = vec![0; 16 << 10];
        let length = self.0.read(&mut response).await.unwrap_or(0);
        let response = String::from_utf8_lossy(&response[..length]).into_owned();
        response.split(' ').nth(1).map(|status| status.parse().unwrap())
    }

    /// Returns true if the node closes the connection within 100 ms.
    async fn is_closed(&mut self) -> bool {
        timeout(Duration::from_millis(100), self.0.read(&mut [0]))
            .await
            .is_ok_and(|read| read.unwrap_or(0) == 0)
    }

    /// Returns how many seconds the connection stays open.
    async fn seconds(mut self) -> u64 {
        let started = Instant::now();
        assert_eq!(self.status().await, None);
        started.elapsed().as_secs()
    }
}

#[tokio::test(start_paused = true)]
async fn connections_close_after_10_seconds_without_a_request_and_120_seconds_idle() {
    let server = Server::start(10);
    assert_eq!(server.connect().seconds().await, 10);
    assert_eq!(server.connect_and_send("GET /livez HTTP/1.1\r\nHo").await.seconds().await, 10);
    assert_eq!(server.connect_and_send("PRI * HTTP/").await.seconds().await, 10);
    let mut client = server.connect_and_send(REQUEST).await;
    assert_eq!(client.status().await, Some(401));
    assert_eq!(client.seconds().await, 120);
}

#[tokio::test(start_paused = true)]
async fn a_request_in_progress_is_not_idle() {
    let server = Server::start(10);
    let mut client = server.connect_and_send(LONG_POLL).await;
    let started = Instant::now();
    assert_eq!(client.status().await, Some(200));
    assert_eq!(started.elapsed().as_secs(), 60);
    sleep(Duration::from_secs(119)).await;
    client.send(WITH_TOKEN).await;
    assert_eq!(client.status().await, Some(200));
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_replaces_the_oldest_silent_one_and_never_a_busy_one() {
    let server = Server::start(8);
    let mut busy = server.connect_and_send(LONG_POLL).await;
    let mut idle = server.connect_and_send(WITH_TOKEN).await;
    assert_eq!(idle.status().await, Some(200));
    let mut silent: Vec<Client> = (0..6).map(|_| server.connect()).collect();
    sleep(Duration::from_millis(1)).await;
    // Connections without a token use up the limit, then a user connects.
    for index in 0..6 {
        let mut user = server.connect_and_send(WITH_TOKEN).await;
        assert_eq!(user.status().await, Some(200));
        assert!(silent[index].is_closed().await, "{index}");
        drop(user);
        sleep(Duration::from_millis(1)).await;
        silent.push(server.connect());
    }
    assert!(!idle.is_closed().await && !busy.is_closed().await);
}

#[tokio::test(start_paused = true)]
async fn an_eighth_of_the_connections_is_reserved_for_new_clients() {
    let server = Server::start(8);
    let mut busy = Vec::new();
    for _ in 0..7 {
        busy.push(server.connect_and_send(LONG_POLL).await);
        sleep(Duration::from_millis(1)).await;
    }
    for _ in 0..3 {
        let mut refused = server.connect_and_send(WITH_TOKEN).await;
        assert_eq!(refused.status().await, Some(429));
    }
    busy.pop();
    sleep(Duration::from_millis(1)).await;
    assert_eq!(server.connect_and_send(WITH_TOKEN).await.status().await, Some(200));
}
