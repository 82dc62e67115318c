//! Tests the commands that list, rerun and discard dead letters.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{AT, output};
use crate::cli_support::{Node, ReceivedRequest, json_response, problem};

/// A node with one dead letter that can run again, one that cannot, and 400 more.
fn letters() -> Node {
    Node::start(|request: &ReceivedRequest| {
        let letter = json!({
            "firing": "frg_1", "schedule": "shop/x", "queue": null, "kind": "scheduled", "state": "failed", "scheduled_at": AT,
            "run": 0, "ended_at": AT, "attempts": 5, "status": 503, "error": "no\u{1b}[2J room",
        });
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", _) => json_response(200, json!({"items": [letter]})),
            ("DELETE", _) => json_response(204, Value::Null),
            ("POST", "/v1/dead_letters/discard") => {
                json_response(200, json!({"discarded": 12, "remaining": 0}))
            }
            ("POST", "/v1/dead_letters/rerun") if request.body["queue"] == "calm" => json_response(
                200,
                json!({"rerun": [{"firing": "frg_1", "as": "frg_2"}], "refused": [], "remaining": 0}),
            ),
            ("POST", "/v1/dead_letters/rerun") => {
                let rerun = json!([{"firing": "frg_1", "as": "frg_2"}, {"firing": "frg_3", "as": "frg_4"}]);
                let refused = json!([{"firing": "frg_gone", "why": "its schedule is gone"}]);
                json_response(200, json!({"rerun": rerun, "refused": refused, "remaining": 400}))
            }
            (_, "/v1/firings/frg_lost/rerun") => problem(403, "forbidden", "the right to write is missing"),
            (_, "/v1/firings/frg_gone/rerun") => problem(404, "not_found", "its schedule is gone"),
            _ => json_response(200, json!({"id": "frg_2", "state": "queued"})),
        }
    })
}

#[test]
fn dead_letters_are_listed_with_filters() {
    let node = letters();
    let listed = output(&node, &["dead-letter", "ls"]);
    for text in ["shop/x", "failed", "503", "frg_1", r"no\u{1b}[2J room"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    let filter =
        ["-s", "shop/x", "-n", "shop", "-q", "batch", "--state", "timed_out", "--from", AT, "--before", AT];
    let named =
        output(&node, &[["dead-letter", "ls", "-o", "name", "--limit", "7"].as_slice(), &filter].concat());
    assert_eq!(named, "frg_1\n");
    let query = "schedule=shop%2Fx&namespace=shop&queue=batch&state=timed_out&after=2026-11-30T23%3A59%3A59.999Z\
        &before=2026-12-01T00%3A00%3A00Z&limit=7";
    assert_eq!(
        node.lines(),
        ["GET /v1/dead_letters?limit=100".to_owned(), format!("GET /v1/dead_letters?{query}")]
    );
    assert_eq!(node.cli(&["dead-letter", "ls", "--state", "succeeded"]).exit, ExitStatus::Usage);
}

#[test]
fn dead_letters_are_rerun_by_filter_and_rejections_are_reported() {
    let node = letters();
    let args = ["dead-letter", "rerun", "-s", "shop/x", "--before", AT, "--max", "3", "--overlap", "allow"];
    let ran = node.cli(&args);
    assert_eq!(ran.out, "frg_1 runs again as frg_2\nfrg_3 runs again as frg_4\n");
    assert_eq!(ran.exit, ExitStatus::Failed, "a dead letter was not rerun");
    assert!(ran.err.contains("frg_gone was not run: its schedule is gone"), "{}", ran.err);
    assert!(ran.err.contains("400 more remain"), "{}", ran.err);
    let expected = json!({"schedule": "shop/x", "before": AT, "max": 3, "overlap": "allow"});
    let reruns =
        || node.requests().into_iter().filter(|request| request.method == "POST").collect::<Vec<_>>();
    assert_eq!(reruns()[0].body, expected);
    output(&node, &["dead-letter", "rerun", "-q", "calm"]);
    assert_eq!(reruns()[1].body, json!({"queue": "calm", "max": 100}));
    let all = node.cli(&["dead-letter", "rerun", "--all", "-o", "name"]);
    assert_eq!(all.out, "frg_2\nfrg_4\n");
    assert_eq!(reruns()[2].body, json!({"all": true, "max": 100}));
    let failing = output(&node, &["dead-letter", "rerun", "--failing", "-q", "calm"]);
    assert_eq!(failing, "shop/x: frg_1 runs again as frg_2\n");
    assert_eq!(reruns()[3].body, json!({"queue": "calm", "failing": true, "max": 100}));
    assert!(reruns().iter().all(|request| request.header("idempotency-key").is_some()));
}

#[test]
fn a_rejected_rerun_does_not_stop_the_other_named_dead_letters() {
    let node = letters();
    let ran = node.cli(&["dead-letter", "rerun", "frg_1", "frg_gone", "frg_5", "--overlap", "queue_all"]);
    assert_eq!((ran.exit, ran.out.lines().count()), (ExitStatus::NotFound, 2), "{}", ran.out);
    assert!(ran.err.contains("frg_gone:") && ran.err.contains("its schedule is gone"), "{}", ran.err);
    assert_eq!(
        node.lines(),
        ["frg_1", "frg_gone", "frg_5"].map(|firing| format!("POST /v1/firings/{firing}/rerun"))
    );
    assert_eq!(node.requests()[2].body, json!({"overlap": "queue_all"}));
    let json: Value =
        serde_json::from_str(&node.cli(&["dead-letter", "rerun", "frg_gone", "frg_1", "-o", "json"]).out)
            .unwrap();
    let expected = json!({
        "rerun": [{"firing": "frg_1", "as": "frg_2"}],
        "refused": [{"firing": "frg_gone", "why": "its schedule is gone"}],
        "remaining": 0,
    });
    assert_eq!(json, expected);
}

#[test]
fn dead_letters_without_a_result_are_counted_as_remaining() {
    let node = letters();
    let args = ["dead-letter", "rerun", "frg_1", "frg_gone", "frg_lost", "frg_5", "-o", "json"];
    let ran = node.cli(&args);
    assert_eq!((ran.exit, node.requests().len()), (ExitStatus::NotFound, 3), "{}", ran.err);
    let json: Value = serde_json::from_str(&ran.out).unwrap();
    let count = |field: &str| json[field].as_array().map(Vec::len);
    assert_eq!((count("rerun"), count("refused"), json["remaining"].as_u64()), (Some(1), Some(1), Some(2)));
    assert!(ran.err.contains("frg_lost:"), "{}", ran.err);
}

#[test]
fn dead_letters_are_discarded_by_name_by_filter_or_all() {
    let node = letters();
    assert_eq!(
        output(&node, &["dead-letter", "discard", "frg_1", "frg_3"]),
        "discarded frg_1\ndiscarded frg_3\n"
    );
    assert_eq!(
        output(&node, &["dead-letter", "discard", "-n", "shop", "--state", "unknown"]),
        "discarded 12\n"
    );
    output(&node, &["dead-letter", "discard", "--all"]);
    assert_eq!(
        node.lines(),
        [
            "DELETE /v1/dead_letters/frg_1",
            "DELETE /v1/dead_letters/frg_3",
            "POST /v1/dead_letters/discard",
            "POST /v1/dead_letters/discard"
        ]
    );
    assert_eq!(node.requests()[2].body, json!({"namespace": "shop", "state": "unknown"}));
    assert_eq!(node.requests()[3].body, json!({"all": true}));
}

#[test]
fn an_ambiguous_selection_of_dead_letters_is_a_usage_error() {
    let node = letters();
    for verb in ["rerun", "discard"] {
        for bad in [
            [].as_slice(),
            &["--all", "-q", "batch"],
            &["--all", "frg_1"],
            &["frg_1", "-s", "shop/x"],
            &["../firings"],
            &["frg_"],
        ] {
            let ran = node.cli(&[["dead-letter", verb].as_slice(), bad].concat());
            assert_eq!(ran.exit, ExitStatus::Usage, "{verb} {bad:?}: {}", ran.err);
        }
    }
    for bad in [["--all", "--max", "0"], ["--all", "--max", "1001"], ["frg_1", "--max", "5"]] {
        assert_eq!(
            node.cli(&[["dead-letter", "rerun"].as_slice(), &bad].concat()).exit,
            ExitStatus::Usage,
            "{bad:?}"
        );
    }
    assert_eq!(node.requests().len(), 0);
}
