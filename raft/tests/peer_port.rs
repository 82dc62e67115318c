//! The peer port under attack, and behind a slow or forwarding network.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::cluster::proxy::Proxy;
use crate::cluster::{Cluster, Disk, dialer, hello, poll, short_lease, within};
use bytes::Bytes;
use campanile_raft::transport::auth::ANY_NODE;
use campanile_raft::transport::client::{CallError, Target};
use campanile_raft::transport::{KEEP_ALIVE, Purpose, path};
use campanile_raft::{Consensus, Peer};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Number of silent connections that the attacker opens to each port.
const SILENT: usize = 1_200;

/// Starts a single node behind a proxy. Its advertised address is that of the proxy.
async fn behind_proxy(delay: Duration) -> (Cluster, Proxy) {
    let mut cluster = Cluster::new(1, Disk::Memory).await;
    let proxy = Proxy::to(cluster.address(0), delay).await;
    let mut options = cluster.options(0);
    options.peer_address.clone_from(&proxy.address);
    options.peers = vec![proxy.address.clone()];
    let listener = cluster.listener(0).await;
    cluster.nodes.insert(0, within(Consensus::start(options, listener)).await.unwrap());
    (cluster, proxy)
}

/// Returns the headers of the first request in a recorded HTTP/2 stream. They are compressed, so a search in the raw
/// bytes would miss them.
async fn headers_in(stream: &[u8]) -> Vec<u8> {
    let (mut near, far) = tokio::io::duplex(stream.len());
    near.write_all(stream).await.unwrap();
    let (decoded, mut headers) = mpsc::channel(1);
    let service = service_fn(|request: Request<Incoming>| {
        let all = request.headers().iter();
        let all = all.flat_map(|(name, value)| [name.as_str().as_bytes(), value.as_bytes()]);
        decoded.try_send(all.flatten().copied().collect()).unwrap();
        std::future::pending::<Result<Response<Empty<Bytes>>, Infallible>>()
    });
    let served = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(far), service);
    tokio::select! {
        headers = headers.recv() => headers.unwrap(),
        ended = served => panic!("no request was recorded: {ended:?}"),
    }
}

/// Opens silent connections to a port. Reopens each one three seconds after the node has closed it.
async fn flood(address: String, opened: Arc<AtomicUsize>) {
    let mut silent = JoinSet::new();
    for _ in 0..SILENT {
        let (address, opened) = (address.clone(), Arc::clone(&opened));
        silent.spawn(async move {
            loop {
                if let Ok(mut stream) = TcpStream::connect(&address).await {
                    opened.fetch_add(1, Ordering::Relaxed);
                    while let Ok(1..) = stream.read(&mut [0; 64]).await {}
                }
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
        });
    }
    silent.join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn silent_connections_do_not_prevent_an_election() {
    // This process has both ends of all connections.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let mut cluster = Cluster::started_with(3, Disk::Memory, short_lease).await;
    let (opened, mut attack): ([Arc<AtomicUsize>; 3], _) = (Default::default(), JoinSet::new());
    for (node, opened) in opened.iter().enumerate() {
        attack.spawn(flood(cluster.address(node).to_owned(), Arc::clone(opened)));
    }
    let flooded = || opened.iter().all(|opened| opened.load(Ordering::Relaxed) >= SILENT).then_some(());
    // Stop the leader twice. The second time, one remaining node has just restarted, so the two have no connection yet.
    for _ in 0..2 {
        poll(async || flooded()).await;
        let (leader, proposer) = cluster.leader().await;
        cluster.stop(leader).await;
        cluster.next_leader(&proposer).await;
        opened[leader].store(0, Ordering::Relaxed);
        cluster.start(leader).await;
    }
    let ticked = cluster.ticks(3).await;
    cluster.agreed(ticked).await;
    attack.shutdown().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn recorded_traffic_contains_no_secret_and_cannot_be_replayed() {
    let (mut cluster, proxy) = behind_proxy(Duration::ZERO).await;
    let known = hello(&dialer("test", "not told"), &proxy.address, ANY_NODE).await.unwrap();
    assert_eq!(Peer::from(known.peer).peer_address, proxy.address);
    let (sent, received) =
        (proxy.from_clients.lock().unwrap().clone(), proxy.from_server.lock().unwrap().clone());
    let holds = |bytes: &[u8], text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
    let (_handshake, requests) = sent.split_at(385);
    let headers = headers_in(requests).await;
    assert!(holds(&headers, b"campanile-cluster") && !received.is_empty());
    for bytes in [&sent, &received, &headers] {
        assert!(!holds(bytes, b"not told"));
    }

    let mut replayed = TcpStream::connect(cluster.address(0)).await.unwrap();
    replayed.write_all(&sent).await.unwrap();
    let mut response = Vec::new();
    // The node closes the connection with unread bytes, so reading may end with an error.
    let _ = within(replayed.read_to_end(&mut response)).await;
    // The response is a challenge, and a rejection without details.
    assert!(response.len() <= 66 && response.iter().skip(33).all(|byte| *byte == 0), "{response:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_connection_is_kept_if_its_first_request_is_dropped_during_the_handshake() {
    let (mut cluster, proxy) = behind_proxy(Duration::from_millis(100)).await;
    let dialer = dialer("test", "not told");
    let handshake_started = poll(async || (!proxy.from_server.lock().unwrap().is_empty()).then_some(()));
    tokio::select! {
        biased;
        () = handshake_started => {}
        response = hello(&dialer, &proxy.address, ANY_NODE) => panic!("too early: {response:?}"),
    }
    hello(&dialer, &proxy.address, ANY_NODE).await.unwrap();
    assert_eq!(proxy.connections.load(Ordering::Relaxed), 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_request_on_a_cut_link_fails_before_its_timeout() {
    let (mut cluster, proxy) = behind_proxy(Duration::ZERO).await;
    let (dialer, target) =
        (dialer("test", "not told"), Target { address: proxy.address.clone(), node: ANY_NODE });
    let request = |purpose| dialer.request(&target, purpose, path::HELLO, Bytes::new(), 10 * KEEP_ALIVE);
    // Forwarded requests have long timeouts.
    poll(async || request(Purpose::Forward).await.ok()).await;
    proxy.cut();
    let response = request(Purpose::Forward).await;
    assert!(matches!(response, Err(CallError::Broken { .. })), "{response:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_node_accepts_its_configured_address_and_its_address_in_the_membership() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    cluster.leader().await;
    cluster.stop(0).await;
    let address = cluster.address(0).to_owned();
    let named = |host: &str| address.replace("127.0.0.1", host);
    let mut options = cluster.options(0);
    options.peer_address = named("localhost");
    options.peers = vec![named("localhost")];
    let listener = cluster.listener(0).await;
    cluster.nodes.insert(0, within(Consensus::start(options, listener)).await.unwrap());
    let dialer = dialer("test", "not told");
    for known in [named("localhost"), address.clone()] {
        poll(|| async { hello(&dialer, &known, ANY_NODE).await.ok() }).await;
    }
    let refused = hello(&dialer, &named("LOCALHOST"), ANY_NODE).await.unwrap_err().to_string();
    assert!(refused.contains("another node answers at the dialed address"), "{refused}");
    cluster.stop_all().await;
}
