//! Tests that the dispatcher follows the egress policy: what it refuses, what it retries, and where it connects. A listener
//! counts connections.
//!
//! Every address here is on loopback, and every name is in a table, so a broken policy cannot reach another machine. The
//! tests of the policy itself, in the server crate, have the other addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_server::egress::{DnsLookup, EgressPolicy, EgressRules};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, in_time, on_demand, with_policy};

fn rules(allow: &[&str], deny: &[&str]) -> EgressRules {
    let entries = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    EgressRules { allow: entries(allow), deny: entries(deny), ..EgressRules::default() }
}

fn no_members() -> Arc<dyn Fn() -> Vec<String> + Send + Sync> {
    Arc::new(Vec::new)
}

/// Triggers one firing with two attempts for each URL, and returns the reported result of every attempt.
async fn reported(egress: EgressPolicy, urls: &[String]) -> Vec<Vec<(AttemptResult, String)>> {
    let cluster = TestCluster::with_egress(egress);
    let mut fired = Vec::new();
    for (n, url) in urls.iter().enumerate() {
        let definition = with_policy(on_demand(url), |policy| policy.retry.max_attempts = 2);
        cluster.put(&format!("a/n{n}"), &definition).await;
        fired.push(cluster.trigger(&format!("a/n{n}")).await);
    }
    let ended =
        |event: &&Event| matches!(event, Event::AttemptEnded { outcome: AfterAttempt::End { .. }, .. });
    let events = cluster.events(|events| events.iter().filter(ended).count() == urls.len()).await;
    cluster.close().await;
    let reports_of = |id| {
        let report = |event: &Event| match event {
            Event::AttemptEnded { firing, report: Some(report), .. } if *firing == id => {
                Some((report.result, report.error.to_string()))
            }
            _ => None,
        };
        events.iter().filter_map(report).collect()
    };
    fired.into_iter().map(reports_of).collect()
}

const ADD_LOOPBACK: &str = "add \"127.0.0.0/8\" or the host to egress.allow of every node";

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_address_is_neither_called_nor_retried() {
    let trap = Trap::at("127.0.0.1").await;
    let loopback = format!("127.0.0.1 is a loopback address: {ADD_LOOPBACK}");
    let table = [
        ("127.0.0.1", loopback.clone()),
        ("2130706433", loopback.clone()),
        ("0x7f.1", loopback),
        ("[::ffff:127.0.0.1]", format!("::ffff:127.0.0.1 contains 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}")),
        ("localhost", "localhost is a loopback name: add \"127.0.0.0/8\" or \"localhost\" to egress.allow of every node".into()),
    ];
    let urls: Vec<String> = table.iter().map(|(host, _)| format!("http://{host}:{}/", trap.port)).collect();
    let egress = EgressPolicy::with_lookup(EgressRules::default(), no_members(), names(&[]));
    for ((host, why), reports) in table.into_iter().zip(reported(egress, &urls).await) {
        assert_eq!(reports, [(AttemptResult::Failed, why)], "{host}");
    }
    assert_eq!(trap.connections().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_a_private_address_is_retried_but_never_called() {
    let trap = Trap::at("127.0.0.1").await;
    let loopback =
        |name: &str| format!("{name} resolves to 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}");
    let table: [(&str, &[&str], String); 4] = [
        ("loop.example", &["127.0.0.1"], loopback("loop.example")),
        ("two.example", &["127.0.0.1", "127.0.0.2"], loopback("two.example")),
        ("empty.example", &[], "the host empty.example has no address".into()),
        ("unknown.example", &["127.0.0.1"], "the host unknown.example was not found: no such name".into()),
    ];
    let lookups: Vec<[&[&str]; 1]> = table.iter().map(|(_, found, _)| [*found]).collect();
    let known: Vec<(&str, &[&[&str]])> =
        table.iter().zip(&lookups).map(|((name, ..), lookup)| (*name, &lookup[..])).take(3).collect();
    let urls: Vec<String> = table.iter().map(|(name, ..)| format!("http://{name}:{}/", trap.port)).collect();
    let egress = EgressPolicy::with_lookup(EgressRules::default(), no_members(), names(&known));
    for ((name, _, why), reports) in table.into_iter().zip(reported(egress, &urls).await) {
        let expected = (AttemptResult::NotSent, why);
        assert_eq!(reports, [expected.clone(), expected], "{name}");
    }
    assert_eq!(trap.connections().await, 0);
}

/// A receiver at 127.0.0.2 that represents the internet. It closes after each response, so the next attempt connects
/// again.
async fn outside(port: u16) -> Receiver {
    fn once(_: u32) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, [("connection", "close")]).into_response()
    }
    Receiver::at(&format!("127.0.0.2:{port}"), once).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_connects_only_to_the_checked_address() {
    let inside = Receiver::start(ok).await;
    let port = inside.port();
    let outside = outside(port).await;
    let url = format!("http://rebind.example:{port}/");
    let mixed = format!("http://mixed.example:{port}/");
    let lookup = names(&[
        ("rebind.example", &[&["127.0.0.2"], &["127.0.0.1"]]),
        ("mixed.example", &[&["127.0.0.1", "127.0.0.2"]]),
    ]);
    let egress = EgressPolicy::with_lookup(rules(&["127.0.0.2"], &[]), no_members(), lookup);
    let reports = reported(egress, &[url, mixed]).await;
    let retry = (AttemptResult::Retry { not_before: None }, String::new());
    let why = format!("rebind.example resolves to 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}");
    assert_eq!(reports, [vec![retry.clone(), (AttemptResult::NotSent, why)], vec![retry.clone(), retry]]);
    assert_eq!((outside.requests().len(), inside.requests().len()), (3, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn allowed_hosts_are_called_unless_they_are_denied_too() {
    let receiver = Receiver::start(ok).await;
    let port = receiver.port();
    let lookup = names(&[
        ("jobs.internal", &[&["127.0.0.1"]]),
        ("a.corp.example", &[&["127.0.0.1"]]),
        ("evil.corp.example", &[&["127.0.0.1"]]),
        ("other.example", &[&["127.0.0.1"]]),
    ]);
    let allow = ["jobs.internal", "*.corp.example"];
    let egress =
        EgressPolicy::with_lookup(rules(&allow, &["evil.corp.example", "127.0.0.9"]), no_members(), lookup);
    let hosts = [
        "jobs.internal",
        "JOBS.internal.",
        "a.corp.example",
        "evil.corp.example",
        "other.example",
        "127.0.0.9",
    ];
    let urls: Vec<String> = hosts.iter().map(|host| format!("http://{host}:{port}/")).collect();
    let results: Vec<AttemptResult> =
        reported(egress, &urls).await.iter().map(|reports| reports[0].0).collect();
    let [done, later, refused] = [AttemptResult::Succeeded, AttemptResult::NotSent, AttemptResult::Failed];
    assert_eq!(results, [done, done, done, refused, later, refused]);
    let nets = EgressPolicy::new(rules(&["127.0.0.0/8"], &["127.0.0.1"]), no_members());
    let reports = reported(nets, &[format!("http://127.0.0.1:{port}/")]).await;
    let denied = "127.0.0.1 is denied by \"127.0.0.1\" in egress.deny: use another host, or remove the entry on every node";
    assert_eq!(reports, [[(AttemptResult::Failed, denied.to_owned())]]);
    assert_eq!(receiver.requests().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ports_of_the_cluster_are_never_called_even_if_they_are_allowed() {
    let (api, peer) = (Trap::at("127.0.0.1").await, Trap::at("127.0.0.7").await);
    let addresses = [format!("http://127.0.0.1:{}", api.port), format!("node1.example:{}", peer.port)];
    let (members, lookup) = (
        Arc::new(move || addresses.to_vec()),
        names(&[("node1.example", &[&["127.0.0.7"]]), ("alias.example", &[&["127.0.0.7"]])]),
    );
    let egress = EgressPolicy::with_lookup(
        rules(&["127.0.0.0/8", "::1", "alias.example", "node1.example"], &[]),
        members,
        lookup,
    );
    let own = |port: u16, host: &str| {
        format!(
            "{host}:{port} is a port of this cluster and is never called: use the address and port of the receiver"
        )
    };
    let (a, p) = (api.port, peer.port);
    let alias = "alias.example resolves to 127.0.0.7, where a node of this cluster uses that port; it is never called: use the address and port of the receiver";
    let table = [
        (format!("http://127.0.0.1:{a}/"), AttemptResult::Failed, own(a, "127.0.0.1")),
        (format!("http://localhost:{a}/"), AttemptResult::Failed, own(a, "localhost")),
        (format!("http://[::ffff:127.0.0.1]:{a}/"), AttemptResult::Failed, own(a, "[::ffff:7f00:1]")),
        (format!("http://127.0.0.7:{p}/"), AttemptResult::Failed, own(p, "127.0.0.7")),
        (format!("http://node1.example:{p}/"), AttemptResult::Failed, own(p, "node1.example")),
        (format!("http://alias.example:{p}/"), AttemptResult::NotSent, alias.to_owned()),
    ];
    let urls: Vec<String> = table.iter().map(|(url, ..)| url.clone()).collect();
    for ((url, result, why), reports) in table.into_iter().zip(reported(egress, &urls).await) {
        assert_eq!(reports[0], (result, why), "{url}");
    }
    assert_eq!((api.connections().await, peer.connections().await), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_has_only_the_headers_of_its_definition_and_of_campanile() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    let request = receiver.wait_for(1).await.remove(0);
    let mut names: Vec<&str> = request.headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    // There must be no `authorization` and no `cookie`: the node's own credentials never reach a user's URL.
    let expected = [
        "accept",
        "campanile-attempt",
        "campanile-fencing-token",
        "campanile-firing",
        "campanile-kind",
        "campanile-node",
        "campanile-run",
        "campanile-schedule",
        "campanile-scheduled-at",
        "campanile-time-zone",
        "content-length",
        "content-type",
        "host",
        "idempotency-key",
        "traceparent",
        "user-agent",
        "webhook-id",
        "webhook-timestamp",
        "x-env",
    ];
    assert_eq!(names, expected);
    cluster.close().await;
}

/// A port of a loopback address that must not receive connections. Records the source port of each connection, and
/// closes it.
struct Trap {
    host: &'static str,
    port: u16,
    connections: watch::Sender<Vec<u16>>,
}

impl Trap {
    async fn at(host: &'static str) -> Self {
        let listener = TcpListener::bind((host, 0)).await.unwrap();
        let (port, connections) = (listener.local_addr().unwrap().port(), watch::Sender::new(Vec::new()));
        let recorded = connections.clone();
        tokio::spawn(async move {
            while let Ok((_, from)) = listener.accept().await {
                recorded.send_modify(|all| all.push(from.port()));
            }
        });
        Self { host, port, connections }
    }

    /// Returns the number of connections. Connections are accepted in order, so the one that this opens is the last.
    async fn connections(&self) -> usize {
        let own = tokio::net::TcpStream::connect((self.host, self.port)).await.unwrap();
        let own = own.local_addr().unwrap().port();
        let mut connections = self.connections.subscribe();
        in_time(connections.wait_for(|all| all.contains(&own))).await.unwrap().len() - 1
    }
}

/// Creates a DNS that knows only the names in the table. Each list of addresses is returned once, the last one
/// repeatedly.
fn names(table: &[(&str, &[&[&str]])]) -> DnsLookup {
    let lookups = |all: &&[&[&str]]| -> Vec<Vec<IpAddr>> {
        all.iter().map(|lookup| lookup.iter().map(|ip| ip.parse().unwrap()).collect()).collect()
    };
    let table: BTreeMap<String, Vec<Vec<IpAddr>>> =
        table.iter().map(|(name, all)| ((*name).to_owned(), lookups(all))).collect();
    let table = Mutex::new(table);
    Arc::new(move |host| {
        let mut table = table.lock().unwrap();
        let lookups = table.get_mut(host.trim_end_matches('.'));
        let found = lookups.map(|all| if all.len() > 1 { all.remove(0) } else { all[0].clone() });
        Box::pin(async move { found.ok_or_else(|| io::Error::other("no such name")) })
    })
}
