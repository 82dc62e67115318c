//! Tests claims, missing tasks and lasting limits against a scripted node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_client::app::{App, Definition};
use campanile_client::{ApiRequest, Error};
use futures_util::future::try_join_all;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{HOUR, client, in_time, until, with_jobs};
use crate::cli_support::{Node, ScriptedResponse, json_response, problem};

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
        json_response(200, json!({ "current": true }))
    });
    in_time(with_jobs("shop", client(&node.url()), &["job"]).run(stop)).await.unwrap();
    let requests = node.requests();
    let release = format!("DELETE {}?process={}", requests[0].path, process.get().unwrap());
    assert_eq!(requests.last().unwrap().line(), release);
}

#[tokio::test]
async fn a_superseded_application_with_many_tasks_works_with_nodes_of_format_5() {
    let node = Node::start(|request| match (request.method.as_str(), request.path.as_str()) {
        _ if request.body.get("process").or(request.body.get("handlers")).is_some() => {
            problem(422, "unknown_field", "")
        }
        ("PUT", _) => json_response(200, json!({ "current": false })),
        ("POST", "/v1/apply") => problem(400, "bad_request", "unknown parameter"),
        ("POST", "/v1/queues/shop/lease") => json_response(200, json!([])),
        _ => problem(404, "not_found", "no such schedule"),
    });
    let (mut app, stop) = (App::new("shop", client(&node.url())), CancellationToken::new());
    let declare =
        |number| app.task(&format!("task-{number}"), Definition::new(), async |_job, (): ()| Ok(())).unwrap();
    let tasks: Vec<_> = (0..101).map(declare).collect();
    let running = tokio::spawn(app.run(stop.clone()));
    let sent_to =
        |path: &str| node.requests().into_iter().filter(|request| request.path == path).collect::<Vec<_>>();
    until(|| sent_to("/v1/queues/shop/lease").len() >= 2).await;
    assert!(app.health().ok);
    let leases = sent_to("/v1/queues/shop/lease");
    assert_eq!(leases[0].body["handlers"].as_array().unwrap().len(), 101);
    assert_eq!((leases[1].body.get("handlers"), leases[1].query.as_str()), (None, "namespace=default"));

    let error = tasks[0].later(HOUR, &()).await.unwrap_err();
    assert!(error.has_code("not_found") && error.to_string().contains("`apply` or `run` first"), "{error}");
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
    let applies = sent_to("/v1/apply");
    assert!(
        applies.len() == 2 && applies.iter().all(|request| request.query.ends_with("only=missing_tasks"))
    );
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
