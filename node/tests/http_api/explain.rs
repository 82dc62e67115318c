//! Tests `GET /v1/explain`. Each situation is created through the API, and the explanation must contain certain
//! sentences.

mod fired;
mod skipped;
mod specs;
mod undecided;

use campanile_core::attempt::AttemptResult;
use campanile_core::command::{LeaderEpoch, Operation};
use campanile_core::id::{NodeId, Term};
use campanile_core::time::Span;
use serde_json::{Value, json};

use crate::http_api::fake::{Api, minutely, schedule};

/// Returns a leader with the minutely schedule `a/b`.
async fn with(change: Value) -> Api {
    let api = Api::leader();
    let mut body = minutely();
    body.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
    put(&api, "a/b", &body).await;
    api
}

async fn put(api: &Api, name: &str, body: &Value) {
    let response = api.put(&format!("/v1/schedules/{name}"), body).await;
    assert!(response.status.is_success(), "{}", response.text);
}

async fn post(api: &Api, path: &str, body: Value) -> Value {
    let response = api.post(&format!("/v1/schedules/a/b/{path}"), &body).await;
    assert!(response.status.is_success(), "{}", response.text);
    response.body
}

/// Lets time pass, and decides what is due.
fn pass(api: &Api, span: Span) {
    api.log.pass(span);
    api.log.tick();
}

/// Lets time pass, decides what is due, and completes it.
fn run(api: &Api, span: Span) {
    pass(api, span);
    api.log.work(AttemptResult::Succeeded);
}

/// Leaves the cluster without a leader for a while. Then node 2 leads.
fn change_leader(api: &Api, duration: Span) {
    let since = api.log.now();
    api.log.pass(duration);
    api.log.commit(|_, _| {
        Some(Operation::LeaderEpoch(LeaderEpoch {
            node: NodeId(2),
            incarnation: 1,
            term: Term(2),
            ledger: None,
            leaderless_since: Some(since),
        }))
    });
}

/// Returns the explanation. It must have this verdict and contain these sentences in this order.
async fn explain(api: &Api, name: &str, at: &str, verdict: &str, sentences: &[&str]) -> Value {
    let response = api.get(&format!("/v1/explain/{name}?at={at}")).await;
    assert_eq!(response.status, 200, "{at}: {}", response.text);
    let text = response.body["text"].as_str().unwrap();
    assert_eq!(response.body["verdict"], verdict, "{at}: {text}");
    let mut rest = text;
    for sentence in sentences {
        let Some(place) = rest.find(sentence) else { panic!("{at}: {sentence:?} is not in {text:?}") };
        rest = &rest[place + sentence.len()..];
    }
    response.body
}

/// Returns `2026-12-01T00:MM:SSZ`.
fn minute(minutes: u32) -> String {
    format!("2026-12-01T{:02}:{:02}:00Z", minutes / 60, minutes % 60)
}

fn daily(time: &str, more: &Value) -> Value {
    let mut spec = json!({"cron": time, "time_zone": "Europe/Berlin"});
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    schedule(&json!([spec]))
}
