//! Tests `campanile logs`.

use std::sync::atomic::{AtomicUsize, Ordering};

use campanile_cli::ExitStatus;
use campanile_core::primitives::time::Span;
use serde_json::json;

use super::Served;
use crate::cli_support::{Node, ScriptedResponse, json_response, problem};
use crate::fake_api::minutely;
use crate::fake_api::output::{Leased, first_lease, lease};

/// Returns a cluster that serves its API on a port, with a leased firing.
async fn served() -> (Served, Leased) {
    let served = Served::start().await;
    let lease = first_lease(&served.api).await;
    (served, lease)
}

#[tokio::test]
async fn logs_prints_the_latest_run_and_says_how_it_ended() {
    let (served, lease) = served().await;
    let early = served.cli(&["logs", "a/b"], "").await;
    assert_eq!((early.exit, early.out.as_str()), (ExitStatus::Done, ""), "{}", early.err);
    assert!(early.err.contains("attempt 1: running\nthere is no output yet"), "{}", early.err);
    lease.write(&served.api, "offset=0", "one\ntwo\nthree").await;
    lease.settle(&served.api, json!({"outcome": "failed", "error": "exit code 3", "output": "three"})).await;
    let whole = served.cli(&["logs", "a/b"], "").await;
    assert_eq!((whole.exit, whole.out.as_str()), (ExitStatus::Done, "one\ntwo\nthree"), "{}", whole.err);
    let scheduled = "a/b, scheduled 2026-12-01T00:01:00Z, ";
    assert!(whole.err.starts_with(scheduled), "{}", whole.err);
    assert!(whole.err.ends_with(", attempt 1: failed with exit code 3\n"), "{}", whole.err);
    let tail = served.cli(&["logs", &lease.firing, "--tail", "2"], "").await;
    assert_eq!(tail.out, "two\nthree");

    served.api.put("/v1/schedules/a/new", &minutely()).await;
    for (args, exit) in [
        (["logs", "a/new"], ExitStatus::NotFound),
        (["logs", "a/none"], ExitStatus::NotFound),
        (["logs", "a/b/c"], ExitStatus::Usage),
    ] {
        let failed = served.cli(&args, "").await;
        assert_eq!((failed.exit, failed.out.as_str()), (exit, ""), "{args:?}: {}", failed.err);
    }
}

#[tokio::test]
async fn logs_follows_a_run_over_its_attempts_until_it_ends() {
    let (served, first) = served().await;
    let api = &served.api;
    first.write(api, "offset=0", "one\n").await;
    let args = ["logs", &first.firing, "--follow", "--attempt", "1"];
    let (followed, ()) = tokio::join!(served.cli(&args, ""), async {
        first.write(api, "offset=4", "two\n").await;
        first.write(api, "offset=100&skip=true", "three\n").await;
        first.settle(api, json!({"outcome": "retry", "error": "exit code 75"})).await;
        api.log.pass(Span::from_secs(5));
        let second = lease(api).await;
        second.write(api, "offset=0", "again\n").await;
        second.settle(api, json!({"outcome": "succeeded"})).await;
    });
    assert_eq!(followed.exit, ExitStatus::Done, "{}", followed.err);
    assert_eq!(followed.out, "one\ntwo\n[92 bytes left out]\nthree\nagain\n", "{}", followed.err);
    assert!(followed.err.ends_with("succeeded\n"), "{}", followed.err);
}

#[tokio::test]
async fn logs_continues_on_another_node_at_the_same_offset() {
    let (served, lease) = served().await;
    lease.write(&served.api, "offset=0", "one\n").await;
    let firing = served.api.get(&format!("/v1/firings/{}", lease.firing)).await.body;
    // This node responds to two requests, and is not ready after that.
    let responses = AtomicUsize::new(0);
    let failing = Node::start(move |request| match responses.fetch_add(1, Ordering::Relaxed) {
        0 => json_response(200, firing.clone()),
        1 => {
            assert!(request.path.ends_with("/output"), "{}", request.line());
            let header = |name: &'static str, value: &str| (name, value.to_owned());
            let headers = vec![
                header("campanile-output-attempt", "1"),
                header("campanile-output-offset", "0"),
                header("campanile-output-next", "4"),
            ];
            ScriptedResponse { status: 200, headers, body: "one\n".into() }
        }
        _ => problem(503, "not_ready", "stopping"),
    });
    let url = failing.url();
    let args = ["logs", &lease.firing, "--follow", "--endpoint", &url];
    let (followed, ()) = tokio::join!(served.cli(&args, ""), async {
        lease.write(&served.api, "offset=4", "two\n").await;
        lease.settle(&served.api, json!({"outcome": "succeeded"})).await;
    });
    assert_eq!((followed.exit, followed.out.as_str()), (ExitStatus::Done, "one\ntwo\n"), "{}", followed.err);
}
