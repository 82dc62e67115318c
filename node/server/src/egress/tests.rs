//! Tests the decisions of the policy, with a table instead of DNS. Nothing here can send a request, so addresses
//! outside of loopback belong here, and never into a test with a running node.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use super::*;

const ADD_LOOPBACK: &str = "add \"127.0.0.0/8\" or the host to egress.allow of every node";

fn rules(allow: &[&str], deny: &[&str]) -> EgressRules {
    let entries = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    EgressRules { allow: entries(allow), deny: entries(deny), ..EgressRules::default() }
}

/// Creates the policy of a cluster with these members. Its DNS knows only these names.
fn policy(rules: EgressRules, members: &[&str], names: &[(&str, &[&str])]) -> EgressPolicy {
    let members: Vec<String> = members.iter().map(|member| (*member).to_owned()).collect();
    let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    let names: Vec<(String, Vec<IpAddr>)> =
        names.iter().map(|(name, found)| ((*name).to_owned(), addresses(found))).collect();
    let lookup: DnsLookup = Arc::new(move |host| {
        let found =
            names.iter().find(|(name, _)| *name == normalize_host(&host)).map(|(_, found)| found.clone());
        Box::pin(async move { found.ok_or_else(|| io::Error::other("no such name")) })
    });
    EgressPolicy::with_lookup(rules, Arc::new(move || members.clone()), lookup)
}

/// Returns the decision about a request to port 8080 of a host, before its name is resolved.
async fn check(policy: &EgressPolicy, host: &str) -> Result<ClientKind, String> {
    let url = format!("http://{host}:8080/").parse().unwrap();
    policy.check_request(&url).await.map_err(|denied| denied.to_string())
}

/// Returns the addresses to which a request to port 8080 of a name may connect.
async fn resolve(policy: &EgressPolicy, name: &str) -> Result<Vec<String>, String> {
    let found = policy.resolve(name, check(policy, name).await.unwrap()).await;
    Ok(found.map_err(|error| error.to_string())?.iter().map(IpAddr::to_string).collect())
}

#[tokio::test(start_paused = true)]
async fn a_request_through_a_proxy_waits_for_silent_dns_only_if_its_host_is_not_listed() {
    let silent: DnsLookup = Arc::new(|_| Box::pin(std::future::pending()));
    let policy = EgressPolicy::with_lookup(rules(&["listed.test"], &[]), Arc::new(Vec::new), silent);
    for (host, is_sent) in [("listed.test", true), ("other.test", false)] {
        let url = format!("http://{host}/").parse().unwrap();
        let checked = policy.check_for_proxy(&url, ClientKind::Default);
        let checked = tokio::time::timeout(Duration::from_millis(1_100), checked).await;
        assert_eq!(matches!(checked, Ok(Ok(()))), is_sent, "{host}");
    }
}

#[tokio::test]
async fn every_notation_of_a_private_address_is_denied() {
    let never = |ip: &str| {
        format!("is never called: to allow it, add exactly \"{ip}\" to egress.allow of every node")
    };
    let link =
        format!("169.254.169.254 is a link-local address (cloud metadata) and {}", never("169.254.169.254"));
    let loopback = format!("127.0.0.1 is a loopback address: {ADD_LOOPBACK}");
    let carried =
        |outer: &str| format!("{outer} contains 127.0.0.1, which is a loopback address: {ADD_LOOPBACK}");
    let add_private = "add \"10.0.0.0/8\" or the host to egress.allow of every node";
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
        ("0xa010203", format!("10.1.2.3 is a private address: {add_private}")),
        ("[::ffff:10.1.2.3]", format!("::ffff:10.1.2.3 contains 10.1.2.3, which is a private address: {add_private}")),
        ("169.254.169.254", link.clone()),
        ("2852039166", link),
        ("100.100.100.200", format!("100.100.100.200 is a cloud metadata address and {}", never("100.100.100.200"))),
        ("[fd00:ec2::254]", format!("fd00:ec2::254 is a cloud metadata address and {}", never("fd00:ec2::254"))),
        (
            "metadata.google.internal",
            format!("metadata.google.internal is the name of a cloud metadata service and {}", never("metadata.google.internal")),
        ),
    ];
    let policy = policy(EgressRules::default(), &[], &[]);
    for (host, why) in table {
        assert_eq!(check(&policy, host).await, Err(why), "{host}");
    }
}

#[tokio::test]
async fn a_name_without_a_public_address_is_denied_when_it_is_resolved() {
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
    let known: Vec<_> = table.iter().map(|(name, found, _)| (*name, *found)).take(5).collect();
    let policy = policy(EgressRules::default(), &[], &known);
    for (name, _, why) in table {
        assert_eq!(resolve(&policy, name).await, Err(why), "{name}");
    }
}

#[tokio::test]
async fn an_allowed_name_has_its_private_addresses_but_not_those_of_metadata_services() {
    let names: [(&str, &[&str]); 2] = [
        ("meta.corp.example", &["169.254.169.254"]),
        ("both.corp.example", &["169.254.169.254", "10.0.0.7"]),
    ];
    let policy = policy(rules(&["*.corp.example"], &[]), &[], &names);
    let denied = resolve(&policy, "meta.corp.example").await.unwrap_err();
    assert!(denied.contains("(cloud metadata) and is never called"), "{denied}");
    assert_eq!(resolve(&policy, "both.corp.example").await.unwrap(), ["10.0.0.7"]);
}

#[tokio::test]
async fn allowing_all_networks_does_not_allow_metadata_services() {
    let wide = policy(rules(&["0.0.0.0/0", "::/0"], &[]), &[], &[]);
    for host in ["127.0.0.1", "[::ffff:127.0.0.1]", "10.1.2.3"] {
        assert_eq!(check(&wide, host).await, Ok(ClientKind::Default), "{host}");
    }
    for host in ["169.254.169.254", "169.254.1.1", "0.0.0.0", "[fe80::1]", "[2002:a9fe:a9fe::]"] {
        let denied = check(&wide, host).await.unwrap_err();
        assert!(denied.contains("is never called: to allow it, add exactly"), "{host}: {denied}");
    }
    let exact = policy(rules(&["169.254.169.254"], &[]), &[], &[]);
    assert_eq!(check(&exact, "169.254.169.254").await, Ok(ClientKind::Default), "an exact entry allows it");
}

#[tokio::test]
async fn the_port_of_a_node_is_denied_at_every_address_that_reaches_the_node() {
    let names: [(&str, &[&str]); 2] =
        [("node1.example", &["10.255.255.1"]), ("far.example", &["10.255.255.2"])];
    let policy = policy(rules(&["0.0.0.0/0", "::/0"], &[]), &["node1.example:8080"], &names);
    for host in ["node1.example", "10.255.255.1", "0.0.0.0", "127.0.0.1", "localhost"] {
        let denied = check(&policy, host).await.unwrap_err();
        assert!(denied.starts_with(&format!("{host}:8080 is a port of this cluster")), "{denied}");
    }
    assert_eq!(resolve(&policy, "far.example").await.unwrap(), ["10.255.255.2"]);
}

#[test]
fn the_port_number_of_a_node_can_be_called_at_another_address() {
    let policy = policy(rules(&["0.0.0.0/0"], &[]), &["10.255.255.1:8080"], &[]);
    let is_allowed = |url: &str| policy.check_url(&url.parse().unwrap()).is_ok();
    assert!(is_allowed("http://10.255.255.2:8080/") && !is_allowed("http://10.255.255.1:8080/"));
}
