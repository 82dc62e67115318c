//! Tests `campanile verify FILE`: it works offline, with an exit code for scripts and a table for people.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::sample_ledger::SampleLedger;
use super::{export, head};
use crate::cli_support::{Node, ReceivedRequest, ScriptedResponse, cli, complete, dead_url, json_response};

pub(crate) fn run(bytes: &[u8], args: &[&str]) -> crate::cli_support::CommandOutput {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.archive");
    std::fs::write(&path, bytes).unwrap();
    let path = path.display().to_string();
    cli(&[&["verify", &path], args].concat())
}

#[test]
fn a_correct_export_exits_with_code_0_and_prints_one_line_or_all_counts() {
    let short = run(&export(&SampleLedger::get().rows), &[]);
    assert_eq!((short.exit, short.out.lines().count()), (ExitStatus::Done, 1), "{short:?}");
    assert!(short.out.starts_with("ok: every scheduled time is accounted for, up to "), "{}", short.out);
    let ran = run(&export(&SampleLedger::get().rows), &["-o", "wide"]);
    assert_eq!(ran.exit, ExitStatus::Done, "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("every scheduled time is accounted for"), "{}", ran.out);
    assert!(ran.out.contains("overlap="), "{}", ran.out);
    assert!(
        ran.out.contains(&format!("chain of {} rows intact", SampleLedger::get().rows.len())),
        "{}",
        ran.out
    );
    let json = run(&export(&SampleLedger::get().rows), &["-o", "json", "-n", "b"]);
    let report: Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!((&report["clean"], &report["missing"]), (&Value::Bool(true), &Value::from(0)));
}

#[test]
fn an_export_with_missing_rows_exits_with_code_1_and_lists_the_violations() {
    let mut rows = SampleLedger::get().rows.clone();
    rows.drain(1_000..1_020);
    let ran = run(&export(&rows), &[]);
    assert_eq!(ran.exit, ExitStatus::Failed);
    assert!(ran.out.contains("NOT every scheduled time"), "{}", ran.out);
    assert!(ran.out.contains("VIOLATION") && ran.out.contains("missing"), "{}", ran.out);
    assert!(ran.out.contains("BROKEN"), "{}", ran.out);
}

#[test]
fn a_file_that_is_not_an_archive_is_rejected() {
    let lines = run(b"{\"position\":\"1.0\"}\n", &[]);
    assert_eq!(lines.exit, ExitStatus::Usage);
    assert!(lines.err.contains("JSON lines") && lines.err.contains("-o segments"), "{}", lines.err);
    let other = run(b"PNG and so on, which is long enough", &[]);
    assert_eq!(other.exit, ExitStatus::Usage, "{}", other.err);
    assert!(other.err.contains("not an archive"), "{}", other.err);
    let whole = export(&SampleLedger::get().rows);
    let cut = run(&whole[..12], &[]);
    assert_eq!(cut.exit, ExitStatus::Failed, "{}", cut.err);
    let missing = cli(&["verify", "/nonexistent/ledger"]);
    assert_eq!(missing.exit, ExitStatus::Usage);
}

/// A node of a cluster whose other node is down. It responds with the report about an export.
fn node(rows: &'static [campanile_storage::ledger::Row]) -> Node {
    let dead = dead_url();
    Node::start(move |request: &ReceivedRequest| {
        let own = format!("http://{}", request.header("host").unwrap());
        if request.path == "/v1/cluster" {
            let nodes = json!([{"id": 1, "api_address": own}, {"id": 2, "api_address": dead}]);
            return json_response(200, complete("Cluster", json!({ "nodes": nodes })));
        }
        assert_eq!(
            (&*request.path, request.header("accept").as_deref()),
            ("/v1/verify", Some("text/event-stream"))
        );
        let report = super::verify_report(export(rows), campanile_core::verify::Scope::default());
        let report = serde_json::to_string(&report).unwrap();
        let body =
            format!("event: progress\ndata: {{\"rows\":1,\"of\":2}}\n\nevent: verdict\ndata: {report}\n\n");
        let headers = vec![("content-type", "text/event-stream".to_owned())];
        ScriptedResponse { status: 200, headers, body }
    })
}

#[test]
fn every_node_is_verified_and_an_unreachable_one_is_reported() {
    let node = node(&SampleLedger::get().rows);
    let url = node.url();
    let all = cli(&["verify", "--endpoint", &url, "-n", "a"]);
    assert_eq!(all.exit, ExitStatus::Unreachable, "{}{}", all.out, all.err);
    assert!(all.out.contains("every scheduled time is accounted for"), "{}", all.out);
    assert!(all.err.contains("not verified:"), "{}", all.err);
    assert_eq!(node.lines(), ["GET /v1/cluster?consistency=stale", "GET /v1/verify?namespace=a"]);
    let one = cli(&["verify", "-o", "json", "--only", "--endpoint", &url]);
    assert_eq!(one.exit, ExitStatus::Done, "{}{}", one.out, one.err);
    let reports: Value = serde_json::from_str(&one.out).unwrap();
    assert_eq!((&reports[0]["clean"], reports.as_array().unwrap().len()), (&Value::Bool(true), 1));
    let head = head(SampleLedger::get().rows.last().unwrap()).to_string();
    cli(&["verify", "--only", "--endpoint", &url, "--head", &head]);
    assert_eq!(node.lines().last().unwrap(), &format!("GET /v1/verify?head={}", head.replace(':', "%3A")));
    let both = cli(&["verify", "--only", "--endpoint", &format!("{url},{url}")]).out;
    assert!(both.ends_with(" (2 nodes)\n") && both.lines().count() == 1 && both.len() <= 81, "{both}");
    let two = cli(&["verify", "--only", "--endpoint", &format!("{url},{}", dead_url())]);
    assert_eq!(two.exit, ExitStatus::Unreachable, "each endpoint is verified: {}{}", two.out, two.err);
}

#[test]
fn an_export_without_readable_rows_fails_with_a_hint() {
    let whole = export(&SampleLedger::get().rows);
    let (empty, cut) = (export(&[]), &whole[..100]);
    for (bytes, why) in [(&empty[..], "the ledger has no rows"), (cut, "cut off")] {
        let ran = run(bytes, &[]);
        assert_eq!(ran.exit, ExitStatus::Failed, "{}{}", ran.out, ran.err);
        assert!(ran.out.contains("NOTHING was checked") && ran.out.contains(why), "{}", ran.out);
        assert!(ran.err.contains("hint:") && !ran.out.contains("-29227"), "{}{}", ran.out, ran.err);
        let json: Value = serde_json::from_str(&run(bytes, &["-o", "json"]).out).unwrap();
        assert_eq!(json["until"], Value::Null);
    }
}

#[test]
fn missing_rows_at_a_single_node_fail_the_verification() {
    let node = node(&SampleLedger::get().rows[2_000..]);
    let ran = node.cli(&["verify"]);
    assert_eq!(ran.exit, ExitStatus::Failed, "{}{}", ran.out, ran.err);
}

/// A node that has not compared its ledger with others. The ledger is clean and contains the head that was given.
fn node_with_head(id: u64, position: &str, hash: &str) -> Node {
    let scope = campanile_core::verify::Scope::default();
    let mut report = json!(super::verify_report(export(&SampleLedger::get().rows), scope));
    report["node"] = json!(id);
    report["chain"]["head"] = json!({ "position": position, "hash": hash });
    report["chain"]["heads"] = json!(1);
    Node::start(move |_: &ReceivedRequest| ScriptedResponse {
        status: 200,
        headers: vec![("content-type", "text/event-stream".to_owned())],
        body: format!("event: verdict\ndata: {report}\n\n"),
    })
}

#[test]
fn ledgers_that_the_nodes_have_not_compared_are_ok_only_if_their_heads_are_equal() {
    let first = node_with_head(1, "9.0", "aa");
    let given = head(&SampleLedger::get().rows[0]).to_string();
    for (position, hash, exit, is_ok) in [
        ("9.0", "aa", ExitStatus::Done, true),
        ("9.0", "bb", ExitStatus::Failed, false),
        ("8.0", "bb", ExitStatus::Done, false),
    ] {
        let second = node_with_head(2, position, hash);
        let endpoints = format!("{},{}", first.url(), second.url());
        let ran = cli(&["verify", "--only", "--endpoint", &endpoints, "--head", &given]);
        assert_eq!((ran.exit, ran.out.starts_with("ok:")), (exit, is_ok), "{ran:?}");
        assert_eq!(
            ran.err.contains("differ at or before position 9.0"),
            exit == ExitStatus::Failed,
            "{ran:?}"
        );
    }
}
