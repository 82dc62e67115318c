//! Tests that a token for one namespace sees and changes nothing of another one.
//!
//! Every name, payload, label and output of the other namespace contains [`FOREIGN`], so the raw text of a response shows
//! whether it has anything of it.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use campanile_api::problem::Problem;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::token::{Access, Scope};
use campanile_core::primitives::time::Span;
use campanile_server::auth::Principal;
use campanile_server::http::router;
use futures_util::{FutureExt, StreamExt};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::fake_api::{Api, Response};

const OWN: &str = "heron";
const FOREIGN: &str = "zebra";
/// The header of the user who has access only to [`OWN`]. Requests without it come from an administrator.
const BOUND: [(&str, &str); 1] = [("authorization", "Bearer bound")];

const METRICS: &str = "\
campanile_firings_ended_total{namespace=\"heron\",state=\"failed\"} 1
campanile_firings_ended_total{namespace=\"zebra\",state=\"failed\"} 1
campanile_queue_depth{queue=\"zebra\"} 1
";

fn user(headers: &HeaderMap) -> Principal {
    match headers.get("authorization") {
        None => Principal::anonymous(),
        Some(_) => {
            let access = Access { scopes: vec![Scope::Write], namespaces: vec![OWN.into()] };
            Principal::new("ci".into(), Arc::new(access))
        }
    }
}

/// Returns a schedule whose texts contain `word`.
fn schedule(word: &str) -> Value {
    json!({
        "specs": [{"every": "1m"}],
        "display_name": format!("{word} name"),
        "description": format!("{word} description"),
        "labels": {"team": "all", (word): word},
        "payload": {"text": word},
        "concurrency_key": word,
        "target": {"webhook": {"url": format!("https://jobs.internal/{word}")}},
        "on_failure": {"webhook": {"url": format!("https://jobs.internal/{word}-failed")}},
    })
}

/// Returns a cluster with the same history in both namespaces: firings, dead letters, notifications, a backfill, an output,
/// timers, a deleted schedule and an outage.
async fn cluster() -> Api {
    let authenticator =
        Arc::new(|headers: HeaderMap| async move { Ok::<_, Problem>(user(&headers)) }.boxed());
    let mut api = Api::with_authenticator(authenticator);
    Arc::make_mut(&mut api.app).metrics = Arc::new(|_| async { Ok(METRICS.to_owned()) }.boxed());
    api.router = router(api.app.clone());
    for word in [OWN, FOREIGN] {
        let mut queued = schedule(word);
        queued["target"] = json!({"queue": {"name": word}});
        queued["concurrency_key"] = Value::Null;
        for (name, body) in [("webhook", &schedule(word)), ("deleted", &schedule(word)), ("queued", &queued)]
        {
            let put = api.put(&format!("/v1/schedules/{word}/{word}-{name}"), body).await;
            assert_eq!(put.status, 201, "{}", put.text);
        }
    }
    for word in [OWN, FOREIGN] {
        let timer = |delay| json!({"key": format!("{word}-{delay}"), "delay": delay, "payload": word});
        let path = format!("/v1/schedules/{word}/{word}-webhook/timers");
        assert_eq!(api.post(&path, &json!({"set": [timer("1m"), timer("1d")]})).await.status, 200);
    }
    for _ in 0..3 {
        api.log.pass(Span::from_secs(60));
        // The second round sends the notifications about the failures of the first one.
        for _ in 0..2 {
            api.log.tick();
            api.log.work(AttemptResult::Failed);
        }
    }
    for word in [OWN, FOREIGN] {
        let leases = api.post(&format!("/v1/queues/{word}/lease"), &json!({"worker": word})).await.body;
        let path = format!("/v1/leases/{}/output?offset=0", leases[0]["lease"].as_str().unwrap());
        let written = api.send("PUT", &path, &[("content-type", "text/plain")], word).await;
        assert_eq!(written.status, 200, "{}", written.text);
        let deleted = api.send("DELETE", &format!("/v1/schedules/{word}/{word}-deleted"), &[], "").await;
        assert_eq!(deleted.status, 204, "{}", deleted.text);
        let created = api.post("/v1/backfills", &backfill(word)).await;
        assert_eq!(created.status, 201, "{}", created.text);
    }
    api.change_leader(2, Span::from_secs(90));
    api.log.tick();
    api
}

fn backfill(word: &str) -> Value {
    json!({
        "schedule": format!("{word}/{word}-webhook"),
        "after": "2026-12-01T00:00:00Z",
        "until": "2026-12-01T00:02:00Z",
        "refire": true,
    })
}

impl Api {
    /// Sends a request of the user who has access only to [`OWN`].
    async fn bound(&self, method: &str, path: &str, body: &Value) -> Response {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(method, path, &BOUND, &body).await
    }
}

/// Returns the text of the ledger stream up to the row at `last`.
async fn streamed(api: &Api, last: &str) -> String {
    let mut body = api.open("/v1/ledger/stream", &BOUND).await.into_body().into_data_stream();
    let (mut text, end) = (String::new(), format!("id: {last}\n"));
    while !text.contains(&end) {
        let chunk = timeout(Duration::from_secs(60), body.next()).await.expect("no data for 60 s");
        text.push_str(std::str::from_utf8(&chunk.unwrap().unwrap()).unwrap());
    }
    text
}

#[tokio::test]
async fn lists_streams_and_metrics_contain_nothing_of_another_namespace() {
    let api = cluster().await;
    for path in [
        "/metrics",
        "/v1/schedules",
        "/v1/schedules?sort=next",
        "/v1/schedules?q=name&label=team",
        "/v1/schedules?as_of=2026-12-01T00:02:00Z",
        "/v1/firings?limit=1000",
        "/v1/dead_letters?limit=1000",
        "/v1/backfills",
        "/v1/outages",
        "/v1/stats",
        "/v1/stats/schedules",
        "/v1/ledger?limit=1000",
    ] {
        let (all, own) = (api.get(path).await, api.bound("GET", path, &Value::Null).await);
        assert_eq!((all.status.as_u16(), own.status.as_u16()), (200, 200), "{path}: {}", own.text);
        assert!(all.text.contains(FOREIGN), "{path} has names for users of all namespaces: {}", all.text);
        assert!(own.text.contains(OWN) && !own.text.contains(FOREIGN), "{path}: {}", own.text);
    }
    let rows = api.bound("GET", "/v1/ledger?limit=1000", &Value::Null).await.body;
    let last = rows["items"].as_array().unwrap().last().unwrap()["position"].as_str().unwrap();
    let stream = streamed(&api, last).await;
    assert!(stream.contains(OWN) && !stream.contains(FOREIGN), "{stream}");
    assert!(stream.contains("\"backfill_created\"") && stream.contains("\"leader_epoch\""), "{stream}");
}

#[tokio::test]
async fn counts_and_the_verification_include_only_own_schedules() {
    let api = cluster().await;
    for (path, field) in [
        ("/v1/stats", "/totals/fired"),
        ("/v1/stats", "/schedules"),
        ("/v1/verify", "/decided"),
        ("/v1/verify", "/schedules"),
        ("/v1/verify", "/timers_fired"),
        ("/v1/verify", "/timers_waiting"),
    ] {
        let (all, own) = (api.get(path).await, api.bound("GET", path, &Value::Null).await);
        let count = |response: &Response| response.body.pointer(field).and_then(Value::as_u64);
        assert!(count(&own).is_some_and(|own| own > 0), "{path} {field}: {}", own.text);
        assert_eq!(count(&all), count(&own).map(|own| 2 * own), "{path} {field}: {}", own.text);
    }
}

#[tokio::test]
async fn pages_contain_only_own_schedules_and_are_full() {
    let api = cluster().await;
    let (mut names, mut token) = (Vec::new(), String::new());
    loop {
        let page = api.bound("GET", &format!("/v1/schedules?limit=1{token}"), &Value::Null).await.body;
        names.extend(page["items"].as_array().unwrap().iter().map(|item| item["name"].clone()));
        let Some(next) = page["next_page_token"].as_str() else { break };
        token = format!("&page_token={next}");
    }
    assert_eq!(names, ["heron-queued", "heron-webhook"]);
}

#[tokio::test]
async fn requests_for_another_namespace_are_refused_and_change_nothing() {
    let api = cluster().await;
    let letters = api.get(&format!("/v1/dead_letters?namespace={FOREIGN}")).await.body;
    let firing = letters["items"][0]["firing"].as_str().unwrap();
    let backfills = api.get(&format!("/v1/backfills?schedule={FOREIGN}/{FOREIGN}-webhook")).await.body;
    let id = backfills["items"][0]["id"].as_str().unwrap();
    let name = format!("{FOREIGN}/{FOREIGN}-webhook");
    let mut definition = schedule(OWN);
    (definition["namespace"], definition["name"]) = (FOREIGN.into(), "new".into());
    let before = api.get("/v1/ledger?limit=1000").await.text;
    for (method, path, body) in [
        ("GET", format!("/v1/schedules?namespace={FOREIGN}"), Value::Null),
        ("GET", format!("/v1/schedules/{name}"), Value::Null),
        ("GET", format!("/v1/explain/{name}"), Value::Null),
        ("GET", format!("/v1/explain/{name}/timers/k"), Value::Null),
        ("GET", format!("/v1/schedules/{name}/timers"), Value::Null),
        ("GET", format!("/v1/schedules/{name}/timers/{FOREIGN}-1d"), Value::Null),
        ("PUT", format!("/v1/schedules/{name}/timers/k"), json!({"delay": "1m"})),
        ("DELETE", format!("/v1/schedules/{name}/timers/{FOREIGN}-1d"), Value::Null),
        ("POST", format!("/v1/schedules/{name}/timers"), json!({"cancel": [format!("{FOREIGN}-1d")]})),
        ("PUT", format!("/v1/applications/{FOREIGN}/shop/deployments/1"), json!({"force": true})),
        ("DELETE", format!("/v1/applications/{FOREIGN}/shop/deployments/1?process=1"), Value::Null),
        ("GET", format!("/v1/firings?schedule={name}"), Value::Null),
        ("GET", format!("/v1/firings/{firing}"), Value::Null),
        ("GET", format!("/v1/firings/{firing}/output"), Value::Null),
        ("POST", format!("/v1/firings/{firing}/rerun"), json!({})),
        ("POST", format!("/v1/firings/{firing}/cancel"), json!({})),
        ("DELETE", format!("/v1/dead_letters/{firing}"), Value::Null),
        ("GET", format!("/v1/dead_letters?namespace={FOREIGN}"), Value::Null),
        ("POST", "/v1/dead_letters/discard".into(), json!({"namespace": FOREIGN})),
        ("POST", "/v1/dead_letters/rerun".into(), json!({"schedule": name})),
        ("GET", format!("/v1/backfills/{id}"), Value::Null),
        ("DELETE", format!("/v1/backfills/{id}"), Value::Null),
        ("POST", "/v1/backfills".into(), backfill(FOREIGN)),
        ("GET", format!("/v1/timeline?namespace={FOREIGN}"), Value::Null),
        ("GET", format!("/v1/verify?namespace={FOREIGN}"), Value::Null),
        ("GET", format!("/v1/ledger?schedule={name}"), Value::Null),
        ("GET", format!("/v1/ledger/stream?schedule={name}"), Value::Null),
        ("GET", "/v1/ledger/export".into(), Value::Null),
        ("POST", "/v1/apply".into(), json!({"schedules": [definition]})),
        ("POST", "/v1/notify/test".into(), json!({"namespace": FOREIGN})),
        ("POST", "/v1/notify/test".into(), json!({})),
        ("GET", format!("/v1/queues/{FOREIGN}"), Value::Null),
        ("GET", "/v1/cluster".into(), Value::Null),
    ] {
        let response = api.bound(method, &path, &body).await;
        assert_eq!(response.problem(), (403, "forbidden"), "{method} {path}: {}", response.text);
    }
    // An id that does not exist gets the same response, so the ids of others cannot be found by trying.
    let unknown = api.bound("DELETE", "/v1/backfills/bkf_999999", &Value::Null).await;
    assert_eq!(unknown.problem(), (403, "forbidden"));
    assert_eq!(api.get("/v1/ledger?limit=1000").await.text, before);
}

#[tokio::test]
async fn requests_for_all_schedules_change_only_own_ones() {
    let api = cluster().await;
    let letters = async || api.get("/v1/dead_letters?limit=1000").await;
    let foreign = |response: &Response| response.text.matches(&format!("\"{FOREIGN}/")).count();
    let before = foreign(&letters().await);
    let discarded = api.bound("POST", "/v1/dead_letters/discard", &json!({"all": true})).await.body;
    assert!(discarded["discarded"].as_u64() > Some(0) && discarded["remaining"] == 0, "{discarded}");
    let after = letters().await;
    assert_eq!((foreign(&after), after.text.contains(OWN)), (before, false), "{}", after.text);

    let timer = format!("/v1/schedules/{OWN}/{OWN}-webhook/timers/{OWN}-1d");
    assert_eq!(api.bound("DELETE", &timer, &Value::Null).await.status, 204);
    for dry_run in [true, false] {
        let set = json!({"schedules": [], "prune_label": {"team": "all"}, "dry_run": dry_run});
        let applied = api.bound("POST", "/v1/apply", &set).await;
        assert_eq!(applied.body["pruned"], json!(["heron/heron-queued", "heron/heron-webhook"]));
        assert!(!applied.text.contains(FOREIGN), "{}", applied.text);
    }
    let left = api.get("/v1/schedules").await.body["items"].as_array().unwrap().len();
    assert_eq!(left, 2);
}

#[tokio::test]
async fn a_definition_cannot_act_in_another_namespace() {
    let api = cluster().await;
    let path = format!("/v1/schedules/{OWN}/{OWN}-webhook");
    let trigger = json!({"schedule": format!("{FOREIGN}/{FOREIGN}-webhook")});
    for (field, value, pointer) in [
        ("on_failure", &trigger, "/on_failure/schedule"),
        ("on_success", &trigger, "/on_success/schedule"),
        ("concurrency_key", &json!(FOREIGN), "/concurrency_key"),
    ] {
        let mut body = schedule(OWN);
        body[field] = value.clone();
        // A merge patch keeps the webhook of an action unless it removes it.
        let mut patch = json!({ (field): value });
        if value.is_object() {
            patch[field]["webhook"] = Value::Null;
        }
        let mut item = body.clone();
        (item["namespace"], item["name"]) = (OWN.into(), "new".into());
        for (method, path, body, pointer) in [
            ("PUT", path.clone(), &body, pointer.to_owned()),
            ("PUT", format!("{path}?dry_run=true"), &body, pointer.to_owned()),
            ("PATCH", path.clone(), &patch, pointer.to_owned()),
            ("POST", "/v1/apply".into(), &json!({"schedules": [item]}), format!("/schedules/0{pointer}")),
        ] {
            let refused = api.bound(method, &path, body).await;
            let errors = &refused.body["errors"];
            assert_eq!(refused.problem(), (422, "invalid_schedule"), "{method} {path}: {}", refused.text);
            assert_eq!(errors[0]["pointer"], pointer, "{method} {path}: {}", refused.text);
        }
    }
    // The receivers of other namespaces accept every request with a signature of this secret.
    let mut signed = schedule(OWN);
    signed["target"]["webhook"]["secret_ref"] = FOREIGN.into();
    let refused = api.bound("PUT", &path, &signed).await;
    assert_eq!(refused.body["errors"][0]["pointer"], "/target", "{}", refused.text);
    // An error in the target of a notification points to that target.
    let queue = json!({"queue": {"name": format!("{FOREIGN}.jobs")}});
    for target in [&signed["target"], &queue] {
        let mut body = schedule(OWN);
        body["on_failure"] = target.clone();
        let refused = api.bound("PUT", &path, &body).await;
        assert_eq!(refused.body["errors"][0]["pointer"], "/on_failure", "{}", refused.text);
    }
    // An administrator can connect the namespaces. That does not block other changes.
    let connected = api.send("PATCH", &path, &[], &json!({"on_success": trigger}).to_string()).await;
    assert_eq!(connected.status, 200, "{}", connected.text);
    let changed = api.bound("PATCH", &path, &json!({"description": "new"})).await;
    assert_eq!(changed.status, 200, "{}", changed.text);
}

#[tokio::test]
async fn pages_list_each_namespace_once_also_if_one_is_a_prefix_of_others() {
    let api = Api::leader();
    let names = ["a", "a-a", "a-b", "a-b-c", "a-c", "a.b", "a0", "b"];
    for name in names {
        api.put(&format!("/v1/schedules/{name}/job"), &crate::fake_api::minutely()).await;
    }
    for limit in 1..=3 {
        let (mut listed, mut query) = (Vec::new(), Some(String::new()));
        while let Some(token) = query {
            let page = api.get(&format!("/v1/namespaces?limit={limit}{token}")).await.body;
            listed.extend(page["items"].as_array().unwrap().iter().map(|item| item["name"].clone()));
            query = page["next_page_token"].as_str().map(|token| format!("&page_token={token}"));
        }
        assert_eq!(listed, names, "pages of {limit}");
    }
}
