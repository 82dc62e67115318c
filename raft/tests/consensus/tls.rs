//! TLS between nodes: which peers are refused, which certificate files, and how a running cluster changes both.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use super::short_logs;
use crate::cluster::proxy::Proxy;
use crate::cluster::tls::{Authority, HOSTS};
use crate::cluster::{Cluster, dialer, hello, poll, request, short_lease, within};
use bytes::Bytes;
use campanile_core::machine::command::{AdmitNode, Operation};
use campanile_core::primitives::id::NodeId;
use campanile_raft::tls::{CertificateFiles, CertificateStore, PeerTls};
use campanile_raft::transport::auth::{ANY_NODE, PeerAuth};
use campanile_raft::transport::client::{PeerClient, Target};
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::network::{Handler, Listener, Network, Request, Response, full_body};
use campanile_raft::transport::pool::HttpPool;
use campanile_raft::transport::{Purpose, path};
use campanile_raft::view::AppliedState;
use http_body_util::Full;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

/// Returns the credentials of a node without a cluster secret.
fn credentials(tls: Option<PeerTls>, address: &str) -> Credentials {
    let own = Credentials::new("test", None);
    match tls {
        Some(tls) => own.with_tls(tls, address),
        None => own,
    }
}

/// Returns a client that sends requests as the node `from`.
fn client(tls: PeerTls, address: &str, from: u64) -> PeerClient {
    let guard = PeerAuth::new("test".into());
    guard.become_node(from);
    PeerClient::new(Arc::new(HttpPool::new(credentials(Some(tls), address))), Arc::new(guard), Arc::default())
}

/// Sends a request from a node on the first host to one on the second. Returns the error, or an empty text.
async fn exchange(from: Option<PeerTls>, to: Option<PeerTls>) -> String {
    let listener = TcpListener::bind((HOSTS[1], 0)).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let known = address.clone();
    let server = credentials(to, &address).known_at(Arc::new(move || vec![known.clone()]));
    let handler: Handler = Arc::new(|_| Box::pin(async { Response::new(Full::new(Bytes::new())) }));
    let stop = CancellationToken::new();
    let serving = tokio::spawn(Listener::serve(Box::new(listener), server, handler, stop.clone()));
    let pool = HttpPool::new(credentials(from, &format!("{}:1", HOSTS[0])));
    let request = Request::post(format!("http://{address}/")).body(full_body(Bytes::new())).unwrap();
    let response = within(pool.send(&address, Purpose::Forward, request)).await;
    stop.cancel();
    within(serving).await.unwrap();
    response.map_or_else(|failed| failed.why, |_| String::new())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn nodes_need_a_certificate_of_the_same_ca_for_their_own_host_in_both_directions() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, foreign] = ["ours", "foreign"].map(Authority::new);
    let tls = |authority: &Authority, host: &str| {
        let dir = tempfile::tempdir_in(dir.path()).unwrap().keep();
        Some(authority.tls(&dir, host, &[&ours]))
    };
    let (from, to) = (|| tls(&ours, HOSTS[0]), || tls(&ours, HOSTS[1]));
    for (from, to, expected) in [
        (from(), to(), ""),
        (None, to(), "one node connects without TLS, and the other requires it"),
        (from(), None, "one node connects with TLS, and the other does not have it"),
        (tls(&foreign, HOSTS[0]), to(), "the peer does not trust the CA of this node"),
        (from(), tls(&foreign, HOSTS[1]), "the certificate of the peer is not from a CA in tls.ca_file"),
        (
            tls(&ours, HOSTS[2]),
            to(),
            "the peer rejects the certificate of this node, because it is not for 127.0.0.2",
        ),
        (from(), tls(&ours, HOSTS[2]), "the certificate is for 127.0.0.4, not for 127.0.0.3"),
    ] {
        let error = exchange(from, to).await;
        assert!(
            error.starts_with(expected) && error.is_empty() == expected.is_empty(),
            "{expected}: {error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_cluster_with_tls_refuses_clients_without_a_certificate_and_requests_in_the_name_of_other_nodes() {
    let authority = Authority::new("ca");
    let mut cluster = Cluster::with_tls(&authority).await;
    cluster.bootstrap(|_, _| ()).await;
    let ticked = cluster.ticks(20).await;
    cluster.agreed(ticked).await;
    let (leader, _) = cluster.leader().await;
    let expiries = || {
        let members = cluster.nodes[&leader].status().members;
        members.iter().map(|member| member.certificate_expires_at).collect::<Option<Vec<_>>>()
    };
    let expires_at = cluster.tls[&0].certificates.expires_at();
    assert_eq!(poll(async || expiries()).await, [expires_at; 3]);

    // Disks are checked before certificates, so each client names the right one.
    let all_recorded = || cluster.nodes.values().all(|node| node.machine().identities().disks.len() == 3);
    let machine = poll(async || all_recorded().then(|| cluster.nodes[&leader].machine())).await;
    // The second node has the id 2.
    let (address, second) = (cluster.address(0), &cluster.tls[&1]);
    let second_as = |from: u64| {
        let guard = PeerAuth::new("test".into());
        guard.become_node(from);
        let disk = machine.identities().disks[&NodeId(from)];
        guard.ids().set(disk, None, Arc::new(AppliedState::new((*machine).clone())));
        let pool = HttpPool::new(credentials(Some(second.clone()), cluster.address(1)));
        PeerClient::new(Arc::new(pool), Arc::new(guard), Arc::default())
    };
    hello(&client(second.clone(), cluster.address(1), ANY_NODE), address, 1).await.unwrap();
    hello(&second_as(2), address, 1).await.unwrap();
    let refused = hello(&second_as(3), address, 1).await.unwrap_err();
    let refused = refused.to_string();
    assert!(refused.contains("403"), "{refused}");
    assert!(refused.contains("the certificate is for 127.0.0.3, not for 127.0.0.4"), "{refused}");

    // A stranger with a certificate of the CA can join, but cannot act for users.
    let files = tempfile::tempdir().unwrap();
    let stranger = authority.tls(files.path(), "stranger", &[&authority]);
    for from in [ANY_NODE, 99] {
        let dialer = client(stranger.clone(), "stranger:1", from);
        let target = Target { address: address.into(), node: 1 };
        let frame = Bytes::from_static(b"request");
        let refused =
            dialer.request(&target, Purpose::Forward, path::FORWARD, frame, Duration::from_secs(5)).await;
        assert!(refused.unwrap_err().to_string().contains("is not a member"));
    }

    let roots = second.certificates.roots().unwrap();
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
    let stream = TcpStream::connect(address).await.unwrap();
    let mut stream = connector.connect(ServerName::try_from(HOSTS[0]).unwrap(), stream).await.unwrap();
    // The server may have closed the connection already.
    let _ = stream.write_all(&[0]).await;
    let closed = within(stream.read(&mut [0; 64])).await.unwrap_err();
    assert!(closed.to_string().contains("CertificateRequired"), "{closed}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn certificates_are_replaced_by_those_of_a_new_ca_while_the_cluster_works() {
    let [old, new] = ["old", "new"].map(Authority::new);
    let mut cluster = Cluster::with_tls(&old).await;
    cluster.start_all().await;
    for (issuer, trusted) in [(&old, &[&old, &new][..]), (&new, &[&old, &new][..]), (&new, &[&new][..])] {
        for (node, host) in HOSTS.into_iter().enumerate() {
            let certificates = &cluster.tls[&node].certificates;
            let before = certificates.generation();
            issuer.write(&cluster.certificates(node), host, trusted);
            // The node itself may have read some of the files already.
            while certificates.reload().unwrap() {}
            assert!(certificates.generation() > before);
            cluster.ticks(3).await;
        }
    }
    let ticked = cluster.ticks(3).await;
    cluster.agreed(ticked).await;
    let dir = tempfile::tempdir().unwrap();
    let outdated = old.tls(dir.path(), HOSTS[1], &[&old, &new]);
    let refused = hello(&client(outdated, cluster.address(1), 2), cluster.address(0), 1).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("the peer does not trust the CA of this node"), "{refused}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn nodes_change_to_tls_one_after_the_other_while_the_others_commit() {
    let mut cluster = Cluster::with_tls(&Authority::new("ca")).await;
    let certificates = std::mem::take(&mut cluster.tls);
    cluster.tune = short_lease;
    cluster.start_all().await;
    cluster.ticks(3).await;
    for allow_plain in [true, false] {
        for node in 0..HOSTS.len() {
            cluster.stop(node).await;
            cluster.ticks(3).await;
            cluster.tls.insert(node, PeerTls { allow_plain, ..certificates[&node].clone() });
            cluster.start(node).await;
            let ticked = cluster.ticks(3).await;
            cluster.agreed(ticked).await;
        }
    }
    let refused = hello(&dialer("test", "not told"), cluster.address(0), ANY_NODE).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("one node connects without TLS, and the other requires it"), "{refused}");
    cluster.stop_all().await;
}

/// Commits a command with this text, which every node writes to its ledger.
async fn commit(cluster: &Cluster, text: &str) {
    let (_, proposer) = cluster.leader().await;
    let admit = AdmitNode { peer_address: text.into(), api_address: "".into(), request: request() };
    // The leader may have changed. The text is committed more than once.
    let _ = within(proposer.propose(cluster.now(), |_, _| Some(Operation::AdmitNode(admit)))).await;
}

/// Records the traffic between the nodes of a cluster. Returns whether it contains the payload of an append, of a
/// forwarded request and of a snapshot.
async fn payloads_in_traffic(uses_tls: bool) -> [bool; 3] {
    let mut cluster = Cluster::with_tls(&Authority::new("ca")).await;
    if !uses_tls {
        cluster.tls.clear();
    }
    cluster.tune = short_logs;
    let proxies = cluster.record_traffic().await;
    let has_recorded = |text: &str| proxies.iter().any(|proxy| proxy.has_recorded(text));
    cluster.start_all().await;

    let (leader, _) = cluster.leader().await;
    let away = (leader + 1) % 3;
    let last = cluster.nodes[&away].status().last_log;
    cluster.stop(away).await;
    while cluster.nodes[&cluster.leader().await.0].status().log.purged.is_none_or(|purged| purged <= last) {
        commit(&cluster, "appended-payload").await;
    }
    for node in cluster.nodes.values() {
        node.set_forward_handler(Arc::new(|request| Box::pin(async move { request })));
    }
    poll(async || {
        let (leader, _) = cluster.leader().await;
        let follower = cluster.nodes.iter().find(|(node, _)| **node != leader)?.1;
        follower.forward(Bytes::from("forwarded-payload"), Duration::from_secs(5)).await.ok()
    })
    .await;
    let (appended, forwarded) = (has_recorded("appended-payload"), has_recorded("forwarded-payload"));

    proxies.iter().for_each(Proxy::clear);
    cluster.start(away).await;
    let ticked = cluster.ticks(3).await;
    cluster.agreed(ticked).await;
    // It has caught up by a snapshot, which the status shows a moment after the state has it.
    poll(async || (cluster.nodes[&away].status().log.snapshot > Some(last)).then_some(())).await;
    let in_snapshot = has_recorded("appended-payload");
    cluster.stop_all().await;
    [appended, forwarded, in_snapshot]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn the_traffic_contains_no_payload_with_tls() {
    assert_eq!(payloads_in_traffic(false).await, [true; 3], "the proxies record everything");
    assert_eq!(payloads_in_traffic(true).await, [false; 3]);
}

#[test]
#[ignore = "real clock"]
fn certificate_files_that_cannot_work_are_refused_with_the_reason() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let (cert, key) = authority.issue(&["node-1"], 2100);
    let (expired, expired_key) = authority.issue(&["node-1"], 2020);
    let (_, other_key) = authority.issue(&["node-1"], 2100);
    let unknown_key = "-----BEGIN PRIVATE KEY-----\nMAMCAQA=\n-----END PRIVATE KEY-----\n".to_owned();
    for (cert, key, ca, expected) in [
        (&cert, &key, &authority.pem, ""),
        (&cert, &other_key, &authority.pem, "key.pem does not belong to the certificate in"),
        (&cert, &unknown_key, &authority.pem, "P-256, P-384 or Ed25519"),
        (&expired, &expired_key, &authority.pem, "cert.pem has expired on"),
        (&key, &key, &authority.pem, "cert.pem has no certificate in PEM format"),
        (&cert, &cert, &authority.pem, "key.pem has no private key in PEM format"),
        (&cert, &key, &key, "ca.pem has no certificate in PEM format"),
    ] {
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let (cert, key, ca) = (write("cert.pem", cert), write("key.pem", key), write("ca.pem", ca));
        let error = CertificateStore::load(CertificateFiles { cert, key, ca: Some(ca) }).err();
        let error = error.unwrap_or_default();
        assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{expected}: {error}");
    }
}

#[test]
#[ignore = "real clock"]
fn a_new_certificate_is_used_only_when_its_key_has_followed() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let files = authority.write(dir.path(), "node-1", &[&authority]);
    let store = CertificateStore::load(files.clone()).unwrap();
    let (cert, key) = authority.issue(&["node-1"], 2099);
    let expires_at = store.expires_at();
    fs::write(&files.cert, cert).unwrap();
    assert_eq!(store.reload(), Ok(false), "the key may follow");
    assert!(store.reload().is_err_and(|error| error.contains("replace both files together")));
    assert_eq!((store.generation(), store.expires_at()), (1, expires_at));
    fs::write(&files.key, key).unwrap();
    assert_eq!(store.reload(), Ok(true));
    assert!(store.expires_at() < expires_at);
    assert_eq!((store.reload(), store.generation()), (Ok(false), 2));

    store.require_host("node-1").unwrap();
    let (cert, key) = authority.issue(&["node-2"], 2099);
    fs::write(&files.cert, cert).unwrap();
    fs::write(&files.key, key).unwrap();
    assert_eq!(store.reload(), Ok(false));
    assert!(store.reload().is_err_and(|error| error.contains("for node-2, not for node-1")));
    assert_eq!(store.generation(), 2);
}
