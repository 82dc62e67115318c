//! Tests the commands for tokens and the audit, and the summary of the cluster.

use crate::cli_support::{Node, ReceivedRequest, cli, complete, json_response, problem};
use campanile_cli::ExitStatus;
use serde_json::{Value, json};

const TEXT: &str = "cmp_c2VjcmV0";

/// A node that creates every token.
fn tokens() -> Node {
    Node::start(|request: &ReceivedRequest| {
        let mut token = json!({
            "name": "ci", "scopes": ["write", "worker:batch"], "namespaces": [], "created_at": "2026-12-01T07:00:00Z",
            "created_by": "admin", "rotated_at": "2026-12-01T07:00:00Z", "previous_until": null,
            "expires_at": "2027-03-01T00:00:00Z",
        });
        match request.method.as_str() {
            "GET" if request.path == "/v1/tokens" => json_response(200, json!({"items": [token]})),
            "GET" if request.path == "/v1/tokens/gone" => problem(404, "not_found", "there is no token gone"),
            "POST" => {
                token["token"] = TEXT.into();
                json_response(201, token)
            }
            "DELETE" => json_response(204, Value::Null),
            _ => json_response(200, token),
        }
    })
}

#[test]
fn the_text_of_a_new_token_is_the_only_output() {
    let node = tokens();
    let url = node.url();
    let create = ["token", "create", "ci", "--scope", "write,worker:batch", "--namespace", "shop"];
    let ran = cli(&[create.as_slice(), &["--expires", "90d", "--endpoint", &url]].concat());
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "cmp_c2VjcmV0\n"), "{}", ran.err);
    assert!(ran.err.contains("created ci") && !ran.err.contains(TEXT), "{}", ran.err);
    let expected = json!({"name": "ci", "scopes": ["write", "worker:batch"], "namespaces": ["shop"], "expires_in": "90d"});
    assert_eq!(node.requests()[0].body, expected);

    let ran = cli(&["token", "rotate", "ci", "--keep-previous", "2d", "--endpoint", &url]);
    assert_eq!(ran.out, "cmp_c2VjcmV0\n", "{}", ran.err);
    let rotated = &node.requests()[1];
    assert_eq!(
        (rotated.line(), &rotated.body),
        ("POST /v1/tokens/ci/rotate".to_owned(), &json!({"keep_previous": "2d"}))
    );

    let ran = cli(&["token", "create", "x", "--scope", "read", "-o", "json", "--endpoint", &url]);
    assert_eq!(serde_json::from_str::<Value>(&ran.out).unwrap()["token"], TEXT);
}

#[test]
fn tokens_are_listed_and_deleted_by_name() {
    let node = tokens();
    let url = node.url();
    let listed = cli(&["token", "ls", "--endpoint", &url]).out;
    for text in ["write,worker:batch", "all", "1 h ago", "2027-03-01 00:00"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert_eq!(cli(&["token", "rm", "ci", "--endpoint", &url]).out, "deleted ci\n");
    assert_eq!(cli(&["token", "rm", "gone", "--endpoint", &url]).exit, ExitStatus::NotFound);
    assert_eq!(node.lines().iter().filter(|line| line.starts_with("DELETE")).count(), 1);
    for wrong in [["--scope", "all"], ["--scope", "worker:"], ["--expires", "soon"]] {
        let ran = cli(&[["token", "create", "x"].as_slice(), &wrong].concat());
        assert_eq!(ran.exit, ExitStatus::Usage, "{wrong:?}");
    }
}

#[test]
fn the_audit_shows_who_changed_what_from_where() {
    let node = Node::start(|_| {
        let changes = json!([
            {"type": "deleted", "uid": "7", "by": "ci"},
            {"type": "defined", "schedule": "shop/a", "by": "ci"},
            {"type": "defined", "schedule": "shop/a", "by": "ci"},
            {"type": "defined", "schedule": "shop/b", "by": "ci"},
            {"type": "defined", "schedule": "shop/c", "by": "ci"},
        ]);
        json_response(
            200,
            json!({"items": [{
                "position": "90.5", "at": "2026-12-01T07:50:00Z", "user": "ci", "address": "10.0.0.9", "node": 2,
                "operation": "apply", "changes": changes, "more_changes": 4,
            }]}),
        )
    });
    let ls = ["audit", "ls", "--user", "ci", "-n", "shop", "--since", "-1h", "--endpoint", &node.url()];
    let ran = cli(&ls);
    assert_eq!(
        node.lines(),
        ["GET /v1/audit?user=ci&namespace=shop&since=2026-12-01T07%3A00%3A00Z&limit=100"]
    );
    let row = ran.out.lines().last().unwrap();
    let cells: Vec<&str> = row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
    assert_eq!(
        cells,
        ["10 min ago", "ci", "10.0.0.9", "2", "apply", "7, shop/a, shop/b and 5 more"],
        "{}",
        ran.err
    );
}

#[test]
fn cluster_status_starts_with_a_summary_and_shows_certificates_that_expire_soon() {
    let summary = "2 of 2 nodes are up: no other node may fail.";
    let node = Node::start(move |_| {
        let member = |id: u64, expires_at: &str| json!({"id": id, "certificate_expires_at": expires_at});
        let nodes = [member(1, "2027-01-10T08:00:00Z"), member(2, "2028-11-30T08:00:00Z")];
        json_response(
            200,
            complete(
                "Cluster",
                json!({"name": "prod", "node": 1, "leader": 1, "summary": summary, "nodes": nodes}),
            ),
        )
    });
    let ran = node.cli(&["cluster", "status"]);
    assert_eq!(ran.out.lines().next(), Some(summary), "{}", ran.err);
    assert!(ran.out.contains("that of node 1 expires in 40 days"), "{}", ran.out);
    assert!(!ran.out.contains("that of node 2"), "{}", ran.out);
}
