//! Tests which addresses webhooks can reach: all notations of private addresses, names that resolve to them, names
//! whose address changes, and the ports of the cluster. A listener behind each address counts connections.

mod trap;

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use campanile_core::attempt::AttemptResult;
use campanile_core::event::{AfterAttempt, Event};
use campanile_server::egress::{EgressPolicy, EgressRules};

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, on_demand, with_policy};
use trap::{Trap, names};

fn rules(allow: &[&str], deny: &[&str]) -> EgressRules {
    let entries = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    EgressRules { allow: entries(allow), deny: entries(deny) }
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
async fn no_notation_of_a_private_address_is_called_or_retried() {
    let trap = Trap::set().await;
    let never = |ip: &str| {
        format!("is never called: to allow it, add exactly \"{ip}\" to egress.allow of every node")
    };
    let link =
        format!("169.254.169.254 is a link-local address (cloud metadata) and {}", never("169.254.169.254"));
    let loopback = format!("127.0.0.1 is a loopback address: {ADD_LOOPBACK}");
    let carried =
        |outer: &str| format!("{outer} contains 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}");
    let table = [
        ("127.0.0.1", loopback.clone()),
        ("2130706433", loopback.clone()),
        ("0x7f000001", loopback.clone()),
        ("0x7f.1", loopback.clone()),
        ("017700000001", loopback.clone()),
        ("127.1", loopback.clone()),
        ("127.0.0.1.", loopback.clone()),
        ("%31%32%37.0.0.1", loopback.clone()),
        ("１２７.0.0.1", loopback),
        ("0.0.0.0", format!("0.0.0.0 is an unspecified address and {}", never("0.0.0.0"))),
        ("0", format!("0.0.0.0 is an unspecified address and {}", never("0.0.0.0"))),
        ("[::]", format!(":: is an unspecified address and {}", never("::"))),
        ("[::1]", "::1 is a loopback address: add \"::1/128\" or the host to egress.allow of every node".into()),
        ("[::ffff:127.0.0.1]", carried("::ffff:127.0.0.1")),
        ("[::ffff:7f00:1]", carried("::ffff:127.0.0.1")),
        ("[::127.0.0.1]", carried("::127.0.0.1").replace("::127.0.0.1", "::7f00:1")),
        ("[64:ff9b::127.0.0.1]", carried("64:ff9b::7f00:1")),
        ("[2002:7f00:1::]", carried("2002:7f00:1::")),
        ("localhost", "localhost is a loopback name: add \"127.0.0.0/8\" or \"localhost\" to egress.allow of every node".into()),
        ("LOCALHOST.", "localhost is a loopback name: add \"127.0.0.0/8\" or \"localhost\" to egress.allow of every node".into()),
        ("a.localhost", "a.localhost is a loopback name: add \"127.0.0.0/8\" or \"a.localhost\" to egress.allow of every node".into()),
        ("10.1.2.3", "10.1.2.3 is a private address: add \"10.0.0.0/8\" or the host to egress.allow of every node".into()),
        ("169.254.169.254", link.clone()),
        ("2852039166", link),
        ("100.100.100.200", format!("100.100.100.200 is a cloud metadata address and {}", never("100.100.100.200"))),
        ("[fd00:ec2::254]", format!("fd00:ec2::254 is a cloud metadata address and {}", never("fd00:ec2::254"))),
        (
            "metadata.google.internal",
            format!("metadata.google.internal is the name of a cloud metadata service and {}", never("metadata.google.internal")),
        ),
    ];
    let urls: Vec<String> = table.iter().map(|(host, _)| format!("http://{host}:{}/", trap.port)).collect();
    let system = EgressPolicy::new(EgressRules::default(), no_members());
    for ((host, why), reports) in table.into_iter().zip(reported(system, &urls).await) {
        assert_eq!(reports, [(AttemptResult::Refused, why)], "{host}");
    }
    assert_eq!(trap.connections().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_a_private_address_is_retried_but_never_called() {
    let trap = Trap::set().await;
    let add = |net: &str| format!("add \"{net}\" or the host to egress.allow of every node");
    let table: [(&str, &[&str], String); 6] = [
        ("loop.example", &["127.0.0.1"], format!("loop.example resolves to 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}")),
        ("two.example", &["10.0.0.7", "127.0.0.1"], format!("two.example resolves to 10.0.0.7, which is a private address: {}", add("10.0.0.0/8"))),
        (
            "mapped.example",
            &["::ffff:127.0.0.1"],
            format!("mapped.example resolves to ::ffff:127.0.0.1, which contains 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}"),
        ),
        (
            "meta.example",
            &["169.254.169.254"],
            "meta.example resolves to 169.254.169.254, which is a link-local address (cloud metadata) and is never called: to allow it, add exactly \"169.254.169.254\" to egress.allow of every node".into(),
        ),
        ("empty.example", &[], "the host empty.example has no address".into()),
        ("unknown.example", &["127.0.0.1"], "the host unknown.example was not found: no such name".into()),
    ];
    let lookups: Vec<[&[&str]; 1]> = table.iter().map(|(_, found, _)| [*found]).collect();
    let known: Vec<(&str, &[&[&str]])> =
        table.iter().zip(&lookups).map(|((name, ..), lookup)| (*name, &lookup[..])).take(5).collect();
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
    let inside = Receiver::at("127.0.0.1:0", ok).await;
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
        ("meta.corp.example", &[&["169.254.169.254"]]),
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
        "meta.corp.example",
        "other.example",
        "127.0.0.9",
    ];
    let urls: Vec<String> = hosts.iter().map(|host| format!("http://{host}:{port}/")).collect();
    let results: Vec<AttemptResult> =
        reported(egress, &urls).await.iter().map(|reports| reports[0].0).collect();
    let [done, later, refused] = [AttemptResult::Succeeded, AttemptResult::NotSent, AttemptResult::Refused];
    assert_eq!(results, [done, done, done, refused, later, later, refused]);
    let nets = EgressPolicy::new(rules(&["127.0.0.0/8"], &["127.0.0.1"]), no_members());
    let reports = reported(nets, &[format!("http://127.0.0.1:{port}/")]).await;
    let denied = "127.0.0.1 is denied by \"127.0.0.1\" in egress.deny: use another host, or remove the entry on every node";
    assert_eq!(reports, [[(AttemptResult::Refused, denied.to_owned())]]);
    assert_eq!(receiver.requests().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn allowing_all_networks_does_not_allow_metadata_services() {
    let receiver = Receiver::start(ok).await;
    let wide = || rules(&["0.0.0.0/0", "::/0"], &[]);
    let port = receiver.port();
    let hosts = [
        "127.0.0.1",
        "[::ffff:127.0.0.1]",
        "169.254.169.254",
        "169.254.1.1",
        "0.0.0.0",
        "[fe80::1]",
        "[2002:a9fe:a9fe::]",
    ];
    let urls: Vec<String> = hosts.iter().map(|host| format!("http://{host}:{port}/")).collect();
    let results: Vec<AttemptResult> = reported(EgressPolicy::new(wide(), no_members()), &urls)
        .await
        .iter()
        .map(|reports| reports[0].0)
        .collect();
    let [done, refused] = [AttemptResult::Succeeded, AttemptResult::Refused];
    assert_eq!(results, [done, done, refused, refused, refused, refused, refused]);
    let exact = EgressPolicy::new(rules(&["169.254.169.254"], &[]), no_members());
    let listed = "http://169.254.169.254/".parse().unwrap();
    assert_eq!(exact.check_url(&listed), Ok(()), "an exact entry allows it");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ports_of_the_cluster_are_never_called_even_if_they_are_allowed() {
    let (api, peer) = (Trap::set().await, Trap::set().await);
    let addresses = [format!("http://127.0.0.1:{}", api.port), format!("node1.example:{}", peer.port)];
    let (members, lookup) = (
        Arc::new(move || addresses.to_vec()),
        names(&[
            ("node1.example", &[&["127.0.0.7"]]),
            ("alias.example", &[&["127.0.0.7"]]),
            ("far.example", &[&["10.9.9.9"]]),
        ]),
    );
    let egress = EgressPolicy::with_lookup(
        rules(&["0.0.0.0/0", "::/0", "alias.example", "node1.example"], &[]),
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
        (format!("http://127.0.0.1:{a}/"), AttemptResult::Refused, own(a, "127.0.0.1")),
        (format!("http://0.0.0.0:{a}/"), AttemptResult::Refused, own(a, "0.0.0.0")),
        (format!("http://localhost:{a}/"), AttemptResult::Refused, own(a, "localhost")),
        (format!("http://[::ffff:127.0.0.1]:{a}/"), AttemptResult::Refused, own(a, "[::ffff:7f00:1]")),
        (format!("http://127.0.0.7:{p}/"), AttemptResult::Refused, own(p, "127.0.0.7")),
        (format!("http://node1.example:{p}/"), AttemptResult::Refused, own(p, "node1.example")),
        (format!("http://alias.example:{p}/"), AttemptResult::NotSent, alias.to_owned()),
    ];
    let urls: Vec<String> = table.iter().map(|(url, ..)| url.clone()).collect();
    for ((url, result, why), reports) in table.into_iter().zip(reported(egress, &urls).await) {
        assert_eq!(reports[0], (result, why), "{url}");
    }
    assert_eq!((api.connections().await, peer.connections().await), (0, 0));
}

#[test]
fn the_port_number_of_a_node_can_be_called_at_another_address() {
    let members = Arc::new(|| vec!["10.255.255.1:8080".to_owned()]);
    let policy = EgressPolicy::new(rules(&["0.0.0.0/0"], &[]), members);
    let is_allowed = |url: &str| policy.check_url(&url.parse().unwrap()).is_ok();
    assert!(is_allowed("http://10.255.255.2:8080/") && !is_allowed("http://10.255.255.1:8080/"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_has_only_the_headers_of_its_definition_and_of_campanile() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    let request = receiver.wait_for(1).await.remove(0);
    let names: Vec<&str> = request.headers.keys().map(String::as_str).collect();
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
