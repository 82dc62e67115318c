//! Tests the commands for timers against a running node.

use campanile_cli::ExitStatus;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use super::Served;
use crate::fake_api::timers::{EXACT, SCHEDULE, TIMERS, column, items, lease_all, set, settle};

/// Returns a node with the schedule `a/b`.
async fn node() -> Served {
    let node = Served::start().await;
    let create = "schedule create a/b --manual --queue batch --handler remind --overlap allow --retry 1";
    output(&node, create, &[]).await;
    node
}

/// Runs a command that must succeed, with further arguments that can contain spaces.
async fn output(node: &Served, words: &str, more: &[&str]) -> String {
    let ran = node.cli(&words.split(' ').chain(more.iter().copied()).collect::<Vec<_>>(), "").await;
    assert_eq!(ran.exit, ExitStatus::Done, "{words}: {}", ran.err);
    ran.out
}

#[track_caller]
fn assert_has(output: &str, texts: &[&str]) {
    let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(output.contains(text), "{text}: {output}");
    }
}

#[tokio::test]
async fn a_timer_is_set_kept_moved_and_cancelled() {
    let node = node().await;
    let key = "ü/../%2F?#\n\u{1b}[2J";
    let shown = r"ü/../%2F?#\n\u{1b}[2J";
    assert_eq!(output(&node, "timer set a/b --in 20m", &[key]).await, format!("set {shown}\n"));
    assert_eq!(output(&node, "timer set a/b --in 1h --if-absent", &[key]).await, format!("kept {shown}\n"));
    let timer: Value = serde_json::from_str(&output(&node, "timer get a/b -o json", &[key]).await).unwrap();
    assert_eq!(timer, json!({"key": key, "at": "2026-12-01T00:20:00Z", "payload": null}));
    let moved = output(&node, "timer set a/b --at 09:00 --payload", &[EXACT, key]).await;
    assert_eq!(moved, format!("moved {shown}\n"));
    assert_has(&output(&node, "timer get a/b", &[key]).await, &[shown, EXACT, "2026-12-01T09:00:00"]);
    assert_has(
        &output(&node, "timer ls a/b --prefix ü/", &[]).await,
        &["KEY AT (UTC) PAYLOAD", shown, "in 1 h", EXACT],
    );
    assert_eq!(output(&node, "timer ls a/b -o name --before 08:59", &[]).await, "");
    assert_has(&output(&node, "explain a/b --timer", &[key]).await, &["is set for 2026-12-01", shown]);
    assert_has(
        &output(&node, "schedule get a/b", &[]).await,
        &["Timers 1", "Next timer 2026-12-01T09", "Handler remind"],
    );
    assert_has(&output(&node, "schedule ls", &[]).await, &["active in 1 h - 1 timer", "(handler remind)"]);

    set(&node.api, &["..", "stays"]).await;
    let ran = node.cli(&["timer", "cancel", "a/b", key, "none", "..", key], "").await;
    assert_eq!((ran.exit, ran.out), (ExitStatus::NotFound, format!("cancelled {shown}\ncancelled ..\n")));
    assert_has(&ran.err, &["\"none\"", "--timer"]);
    assert_eq!(column(&items(&node.api, TIMERS).await, "key"), json!(["stays"]));
    assert_eq!(output(&node, "explain a/b -o name --timer", &[key]).await, "cancelled\n");
    assert_eq!(node.cli(&["timer", "get", "a/b", key], "").await.exit, ExitStatus::NotFound);
}

#[tokio::test]
async fn firings_dead_letters_and_the_verification_show_timers() {
    let node = node().await;
    output(&node, "timer set a/b order-42 --in 1m --payload", &[EXACT]).await;
    output(&node, "timer set a/b later --in 1h", &[]).await;
    node.api.next_minute();
    let lease = lease_all(&node.api).await.remove(0);
    settle(&node.api, &lease, "failed").await;
    let id = lease["firing"].as_str().unwrap();
    assert_has(&output(&node, "firing get", &[id]).await, &["Timer order-42", EXACT]);
    assert_has(&output(&node, "firing ls", &[]).await, &["timer order-42"]);
    assert_has(&output(&node, "dead-letter ls", &[]).await, &["TIMER PAYLOAD", "order-42", EXACT]);
    assert_has(&output(&node, "explain a/b --timer order-42", &[]).await, &["is failed", "FIRING", id]);
    let verified = output(&node, "verify -o wide --only", &[]).await;
    assert_has(&verified, &["manual runs: 0", "timers: 1 fired, 1 waiting"]);
}

#[tokio::test]
async fn the_firing_and_the_output_of_a_deleted_one_off_are_found_by_its_name() {
    let node = Served::start().await;
    let create = "schedule create a/b --at 2026-12-01T00:01:00Z --queue batch --after-completion delete";
    output(&node, create, &[]).await;
    node.api.next_minute();
    let lease = lease_all(&node.api).await.remove(0);
    let path = format!("/v1/leases/{}/settle", lease["lease"].as_str().unwrap());
    node.api.post(&path, &json!({"outcome": "succeeded", "output": "sent\n"})).await;
    for seconds in [0, 86_400] {
        node.api.advance(Span::from_secs(seconds));
        assert_eq!(node.api.get(SCHEDULE).await.status, 404);
        assert_eq!(output(&node, "firing ls -s a/b -o name", &[]).await.trim(), lease["firing"]);
        assert_eq!(output(&node, "logs a/b", &[]).await, "sent\n");
    }
    for args in
        [["logs", "a/none"].as_slice(), &["firing", "ls", "-s", "a/none"], &["logs", "a/b", "--follow"]]
    {
        assert_eq!(node.cli(args, "").await.exit, ExitStatus::NotFound, "{args:?}");
    }
}

#[tokio::test]
async fn finished_one_offs_are_removed_together() {
    let node = node().await;
    for name in ["a/done", "a/timers", "z/done"] {
        output(&node, "schedule create --at 2026-12-01T00:01:00Z --queue batch", &[name]).await;
    }
    output(&node, "schedule create --at 2026-12-01T00:01:00Z --queue idle a/waits", &[]).await;
    output(&node, "timer set a/timers k --in 1h", &[]).await;
    node.api.next_minute();
    for lease in lease_all(&node.api).await {
        settle(&node.api, &lease, "succeeded").await;
    }
    let dry = output(&node, "schedule rm --state finished --dry-run", &[]).await;
    assert_eq!(dry, "would delete a/done\nwould delete z/done\n");
    assert_eq!(output(&node, "schedule rm --state finished -n a --yes", &[]).await, "deleted a/done\n");
    assert_eq!(output(&node, "schedule ls -o name", &[]).await, "a/b\na/timers\na/waits\nz/done\n");
}
