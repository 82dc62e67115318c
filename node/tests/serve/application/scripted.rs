//! Tests the requests of applications against a scripted node: batches, claims and their failures.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use campanile_client::app::{App, Definition};
use campanile_client::worker::{Options, Outcome, Worker, WorkerStats};
use campanile_client::{ApiRequest, Error};
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{HOUR, client, in_time, until, with_jobs};
use crate::cli_support::{Node, ReceivedRequest, ScriptedResponse, json_response, problem};

fn changed(existed: &Value) -> ScriptedResponse {
    json_response(200, json!({ "created": 0, "moved": 0, "kept": 0, "cancelled": 0, "existed": existed }))
}

fn items<'a>(request: &'a ReceivedRequest, list: &str) -> &'a [Value] {
    request.body[list].as_array().unwrap()
}

fn lease(number: usize) -> Value {
    let (now, end) = ("2026-12-01T00:00:00Z", "2026-12-01T00:01:00Z");
    json!({
        "lease": format!("lse_{number:032}_1"), "firing": format!("frg_{number:032}"), "schedule": "default/job",
        "uid": "", "revision": 1, "queue": "shop", "scheduled_at": now, "run": 0, "kind": "scheduled", "attempt": 1,
        "fencing_token": number, "started_at": now, "until": end, "deadline": "2026-12-02T00:00:00Z",
    })
}

/// Returns the response to the report of a lease.
fn settled(lease: &str) -> Value {
    json!({ "firing": format!("frg_{}", &lease[4..36]), "attempt": 1, "state": "succeeded" })
}

#[tokio::test]
async fn concurrent_timers_share_requests_and_changes_of_one_key_keep_their_order() {
    let node = Node::start(|request| changed(&request.body["cancel"]));
    let task = App::new("shop", client(&node.url())).declare::<String>("remind", Definition::new()).unwrap();
    let set = |key: String, payload: String| task.later(HOUR, &payload).with_key(key).into_future();
    let small = (0..1200).map(|number| set(format!("key-{number}"), String::new()));
    let large = (0..10).map(|number| set(format!("large-{number}"), "x".repeat(25_000)));
    let moves = (0..5).map(|number| set("moved".into(), number.to_string()));
    let mut calls: Vec<_> = moves.chain(small).chain(large).collect();
    // A long list would be polled in any order.
    let others = calls.split_off(5);
    let (_, _, was_waiting) =
        tokio::try_join!(try_join_all(calls), try_join_all(others), task.cancel("gone")).unwrap();
    assert!(was_waiting);

    let requests = node.requests();
    assert!(requests.len() < 60, "{} requests", requests.len());
    let (mut moves, mut count) = (Vec::new(), 0);
    for request in &requests {
        let set = items(request, "set");
        assert!(
            set.len() <= 500 && request.text.len() < 64_000 && request.header("idempotency-key").is_some()
        );
        let moved: Vec<_> = set.iter().filter(|timer| timer["key"] == "moved").collect();
        assert!(moved.len() <= 1);
        moves.extend(moved.iter().map(|timer| timer["payload"].clone()));
        count += set.len();
    }
    assert_eq!((json!(moves), count), (json!(["0", "1", "2", "3", "4"]), 1215));
}

#[tokio::test]
async fn a_refused_timer_fails_alone_and_a_repeated_request_keeps_its_key() {
    let is_first = AtomicBool::new(true);
    let node = Node::start(move |request| {
        let has = |key: &str| items(request, "set").iter().any(|timer| timer["key"] == key);
        match () {
            () if is_first.swap(false, Ordering::SeqCst) => problem(503, "unknown_outcome", "lost"),
            () if has("bad") => problem(422, "invalid_schedule", "bad"),
            () if has("full") => problem(409, "too_many_timers", "full"),
            () => changed(&request.body["cancel"]),
        }
    });
    let task = App::new("shop", client(&node.url())).declare::<()>("remind", Definition::new()).unwrap();
    let set = |key| task.later(HOUR, &()).with_key(key).into_future();
    let results = join_all(["a", "b", "bad", "c"].map(set)).await;
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, true]);
    let requests = node.requests();
    assert_eq!(items(&requests[0], "set").len(), 4);
    assert_eq!(requests[0].header("idempotency-key"), requests[1].header("idempotency-key"));

    let (full, cancelled) = tokio::join!(set("full"), task.cancel("a"));
    assert!(full.unwrap_err().has_code("too_many_timers") && cancelled.unwrap());
}

#[tokio::test]
async fn reports_share_requests_that_lease_no_more_than_their_places() {
    const FIRINGS: usize = 200;
    // The number of leases so far, and those that are held.
    let (queue, max_held) = (Mutex::new((0, BTreeSet::new())), Arc::new(AtomicUsize::new(0)));
    let (peak, refused) = (max_held.clone(), AtomicBool::new(false));
    let node = Node::start(move |request| {
        let (leased, held) = &mut *queue.lock().unwrap();
        let is_batch = request.path == "/v1/queues/shop/settle";
        if is_batch && !refused.swap(true, Ordering::SeqCst) {
            return problem(503, "no_quorum", "election");
        }
        let reports = if is_batch { items(request, "reports") } else { &[] };
        let ids = reports.iter().map(|report| report["lease"].as_str().unwrap());
        let (lost, good): (Vec<_>, Vec<_>) = ids.partition(|id| *id == lease(7)["lease"]);
        lost.iter().chain(&good).for_each(|id| assert!(held.remove(*id)));
        let max = request.body.pointer(if is_batch { "/lease/max" } else { "/max" }).and_then(Value::as_u64);
        let leases: Vec<_> = (*leased..FIRINGS).take(max.unwrap_or(0) as usize).map(lease).collect();
        *leased += leases.len();
        held.extend(leases.iter().map(|leased| leased["lease"].as_str().unwrap().to_owned()));
        peak.fetch_max(held.len(), Ordering::SeqCst);
        let lost: Vec<_> = lost.iter().map(|id| json!({ "lease": id, "detail": "taken" })).collect();
        let batch = json!({ "settled": good.into_iter().map(settled).collect::<Vec<_>>(), "lost": lost, "leases": leases });
        json_response(200, if is_batch { batch } else { json!(leases) })
    });
    let (stop, ran) = (CancellationToken::new(), AtomicUsize::new(0));
    let worker =
        Worker::new(client(&node.url()), Options { concurrency: 20, ..Options::new("shop", "test") });
    let handler = |_job| {
        if ran.fetch_add(1, Ordering::SeqCst) + 1 == FIRINGS {
            stop.cancel();
        }
        async { Outcome::succeeded() }
    };
    let run = worker.unwrap().with_handlers(["remind", "default/job"]).run(handler, stop.clone());
    assert_eq!(in_time(run).await.unwrap(), WorkerStats { settled: FIRINGS as u64 - 1, lost: 1 });
    assert_eq!(max_held.load(Ordering::SeqCst), 20);

    let requests: Vec<_> = node.requests().into_iter().filter(|request| request.method == "POST").collect();
    assert!(requests.len() < FIRINGS / 2, "{} requests", requests.len());
    assert!(requests.iter().all(|request| request.query == "handler=remind&handler=default%2Fjob"));
    let refused = requests.iter().find(|request| request.path.ends_with("/settle")).unwrap();
    let key = refused.header("idempotency-key");
    assert_eq!(requests.iter().filter(|request| request.header("idempotency-key") == key).count(), 2);
}

#[tokio::test]
async fn nothing_is_applied_after_a_claim_was_not_found() {
    let node = Node::start(|_| problem(404, "not_found", ""));
    let app = with_jobs("shop", client(&node.url()), &["job"]);
    assert!(app.apply().await.unwrap_err().has_code("not_found"));
    assert!(in_time(app.run(CancellationToken::new())).await.unwrap_err().has_code("not_found"));
    assert!(node.requests().iter().all(|request| request.method == "PUT"), "{:?}", node.lines());
}

#[tokio::test]
async fn a_worker_keeps_its_handlers_while_it_waits_for_an_upgrade() {
    let node = Node::start(|_| problem(409, "upgrade_required", ""));
    let worker = Worker::new(client(&node.url()), Options::new("shop", "test")).unwrap().with_handlers(["a"]);
    let stop = CancellationToken::new();
    let running = tokio::spawn(worker.run(|_job| async { Outcome::succeeded() }, stop.clone()));
    until(|| node.lines().iter().filter(|line| line.ends_with("/lease?handler=a")).count() >= 2).await;
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_handler_that_panics_before_it_returns_its_future_fails_its_firing() {
    let (stop, is_leased) = (CancellationToken::new(), AtomicBool::new(false));
    let node = Node::start(move |request| match request.body["reports"][0]["lease"].as_str() {
        Some(id) => json_response(200, json!({ "settled": [settled(id)], "lost": [], "leases": [] })),
        None if is_leased.swap(true, Ordering::SeqCst) => json_response(200, json!([])),
        None => json_response(200, json!([lease(1)])),
    });
    let handler = |_job| -> std::future::Ready<Outcome> {
        stop.cancel();
        panic!("on purpose")
    };
    let run =
        Worker::new(client(&node.url()), Options::new("shop", "test")).unwrap().run(handler, stop.clone());
    assert_eq!(in_time(run).await.unwrap(), WorkerStats { settled: 1, lost: 0 });
    assert!(node.requests().iter().any(|request| request.body["reports"][0]["outcome"] == "failed"));
}

// Claims, missing tasks and lasting limits.

fn applied() -> ScriptedResponse {
    json_response(200, json!({ "created": [], "changed": [], "unchanged": [], "pruned": [], "warnings": [] }))
}

#[tokio::test]
async fn a_lasting_limit_is_not_repeated() {
    let node = Node::start(|_| {
        json_response(429, json!({ "code": "rate_limited", "detail": "full", "lasting": true }))
    });
    let app = with_jobs("shop", client(&node.url()), &["job"]);
    let errors = [
        client(&node.url()).send(&ApiRequest::delete("/v1/schedules/a/b")).await.map(drop),
        app.schedules().delete("b").await,
        in_time(app.run(CancellationToken::new())).await,
    ];
    for error in errors.map(Result::unwrap_err) {
        assert!(matches!(&error, Error::Problem(problem) if problem.is_lasting() && problem.status == 429));
        assert!(error.has_code("rate_limited") && !error.is_retryable() && error.to_string() == "full");
    }
    assert_eq!(node.requests().len(), 3);
}

#[tokio::test]
async fn a_stop_gives_up_a_claim_that_was_in_flight() {
    let (stop, process) = (CancellationToken::new(), Arc::new(OnceLock::new()));
    let (stopping, claimed) = (stop.clone(), process.clone());
    let node = Node::start(move |request| {
        if let Some(process) = request.body["process"].as_str() {
            claimed.set(process.to_owned()).unwrap();
            stopping.cancel();
        }
        json_response(200, json!({ "current": true, "alone": true }))
    });
    in_time(with_jobs("shop", client(&node.url()), &["job"]).run(stop)).await.unwrap();
    let requests = node.requests();
    let release = format!("DELETE {}?process={}", requests[0].path, process.get().unwrap());
    assert_eq!(requests.last().unwrap().line(), release);
}

#[tokio::test]
async fn a_change_of_timers_creates_the_missing_tasks_and_is_repeated_once() {
    let exist = AtomicBool::new(false);
    let node = Node::start(move |request| match request.path.as_str() {
        "/v1/apply" => {
            exist.store(true, Ordering::SeqCst);
            applied()
        }
        path if path.contains("/never/") || !exist.load(Ordering::SeqCst) => problem(404, "not_found", ""),
        _ => {
            json_response(200, json!({ "created": 1, "moved": 0, "kept": 0, "cancelled": 0, "existed": [] }))
        }
    });
    let mut app = with_jobs("shop", client(&node.url()), &["job"]);
    let tasks = ["a", "b", "never"].map(|name| app.declare::<()>(name, Definition::new()).unwrap());
    try_join_all(
        tasks[..2].iter().map(|task| task.later(HOUR, &()).with_timeout(Duration::MAX).into_future()),
    )
    .await
    .unwrap();
    let applies: Vec<_> = node.requests().into_iter().filter(|request| request.path == "/v1/apply").collect();
    assert_eq!((applies.len(), applies[0].query.as_str()), (1, "only=missing_tasks"));
    let names = applies[0].body["schedules"].as_array().unwrap().iter().map(|task| &task["name"]);
    assert_eq!(names.collect::<Vec<_>>(), ["a", "b", "never"]);

    assert!(tasks[2].cancel("key").await.unwrap_err().has_code("not_found"));
    assert_eq!(node.lines().iter().filter(|line| line.contains("/never/")).count(), 2);
}

#[tokio::test]
async fn handlers_move_into_the_body_when_a_proxy_refuses_the_url() {
    let node = Node::start(|request| match request.query.len() {
        8_000.. => json_response(414, json!("Request-URI Too Large")),
        _ => json_response(200, json!([])),
    });
    let handlers = (0..100).map(|number| format!("billing/{number:063}"));
    let worker =
        Worker::new(client(&node.url()), Options::new("shop", "test")).unwrap().with_handlers(handlers);
    let stop = CancellationToken::new();
    let running = tokio::spawn(worker.run(|_job| async { Outcome::succeeded() }, stop.clone()));
    until(|| node.requests().iter().any(|request| request.body["handlers"][99].is_string())).await;
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
}
