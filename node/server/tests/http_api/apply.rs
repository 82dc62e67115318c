//! Tests `POST /v1/apply`: a set of schedules is applied completely or not at all, and pruned by a label.

use std::collections::BTreeSet;
use std::ops::Range;

use campanile_core::primitives::id::LogIndex;
use serde_json::{Value, json};

use crate::fake_api::{Api, Fault, minutely, schedule};

/// Returns a schedule of a set.
fn named(name: &str, every: &str) -> Value {
    let mut body = schedule(&json!([{"every": every}]));
    body["namespace"] = json!("a");
    body["name"] = json!(name);
    body["labels"] = json!({"app": "x"});
    body
}

fn set(schedules: &[Value]) -> Value {
    json!({"schedules": schedules, "prune_label": {"app": "x"}})
}

/// Returns the created, changed, unchanged and pruned names.
fn changes(body: &Value) -> Value {
    json!([body["created"], body["changed"], body["unchanged"], body["pruned"]])
}

#[tokio::test]
async fn a_set_is_applied_and_pruned_in_one_log_entry() {
    let api = Api::leader();
    api.put("/v1/schedules/b/other", &minutely()).await;
    let first =
        api.post("/v1/apply", &set(&[named("one", "1m"), named("two", "2m"), named("three", "3m")])).await;
    assert_eq!(first.status, 200, "{}", first.text);
    assert_eq!(changes(&first.body), json!([["a/one", "a/two", "a/three"], [], [], []]));
    let next =
        api.post("/v1/apply", &set(&[named("one", "1m"), named("two", "5m"), named("four", "4m")])).await;
    assert_eq!(changes(&next.body), json!([["a/four"], ["a/two"], ["a/one"], ["a/three"]]));
    assert_eq!(api.log.committed(), 3, "one entry a set");
    let names: Vec<String> = api.get("/v1/schedules").await.body["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["name"].as_str().unwrap().to_owned())
        .collect();
    assert_eq!(names, ["four", "one", "two", "other"], "schedules without the label are kept");
    assert_eq!(
        api.get("/v1/schedules/a/one").await.body["revision"],
        1,
        "an unchanged schedule gets no new revision"
    );
}

#[tokio::test]
async fn a_dry_run_reports_changed_fields_and_times_and_stores_nothing() {
    let api = Api::leader();
    api.post("/v1/apply", &set(&[named("one", "1m"), named("two", "2m")])).await;
    let mut dry = set(&[named("one", "2m"), named("new", "1h")]);
    dry["dry_run"] = json!(true);
    let dry_run = api.post("/v1/apply", &dry).await;
    assert_eq!(changes(&dry_run.body), json!([["a/new"], ["a/one"], [], ["a/two"]]), "{}", dry_run.text);
    let diffs: Vec<(&str, &str, usize, usize)> = dry_run.body["diffs"]
        .as_array()
        .unwrap()
        .iter()
        .map(|diff| {
            let times = |side: &str| diff["times"][side].as_array().unwrap().len();
            (
                diff["schedule"].as_str().unwrap(),
                diff["change"].as_str().unwrap(),
                times("added"),
                times("removed"),
            )
        })
        .collect();
    assert_eq!(diffs, [("a/one", "changed", 0, 25), ("a/new", "created", 50, 0), ("a/two", "pruned", 0, 50)]);
    assert_eq!(
        dry_run.body["diffs"][0]["fields"],
        json!([{"pointer": "/specs/0/every", "from": "1m", "to": "2m"}]),
        "the default timeout follows the interval, and is no change of its own"
    );
    assert_eq!(api.log.committed(), 1);
    let real = api.post("/v1/apply", &set(&[named("one", "2m"), named("new", "1h")])).await;
    assert_eq!(changes(&real.body), changes(&dry_run.body), "the result equals the dry run");
    assert_eq!(real.body.get("diffs"), None);
}

#[tokio::test]
async fn a_set_with_an_error_is_rejected_and_every_error_is_reported() {
    let api = Api::leader();
    let mut never = named("never", "1m");
    never["exclude"] = json!([{"cron": "* * * * *"}]);
    let mut unknown = named("unknown", "1m");
    unknown["exclude"] = json!([{"calendar": "none"}]);
    let mut past = named("past", "1m");
    past["specs"] = json!([{"at": "2020-01-01T00:00:00Z"}]);
    let response = api.post("/v1/apply", &set(&[named("good", "1m"), never, unknown, past])).await;
    assert_eq!(response.problem(), (422, "invalid_schedule"));
    let pointers: Vec<&str> = response.body["errors"]
        .as_array()
        .unwrap()
        .iter()
        .map(|error| error["pointer"].as_str().unwrap())
        .collect();
    assert_eq!(
        pointers,
        ["/schedules/1/exclude", "/schedules/2/exclude/0/calendar", "/schedules/3/specs/0/at"]
    );
    let mut foreign = named("foreign", "1m");
    foreign["labels"] = json!({"app": "other"});
    let response = api.post("/v1/apply", &set(&[named("good", "1s500ms"), foreign])).await;
    let pointers: Vec<&str> = response.body["errors"]
        .as_array()
        .unwrap()
        .iter()
        .map(|error| error["pointer"].as_str().unwrap())
        .collect();
    assert_eq!(pointers, ["/schedules/0/specs/0/every", "/schedules/1/labels"], "{}", response.text);
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn a_repeated_apply_with_the_same_key_returns_the_same_result_and_acts_once() {
    let api = Api::leader();
    api.post("/v1/apply", &set(&[named("gone", "1m"), named("same", "1m")])).await;
    api.log.faults.inject(Fault::ReplyLost, 1);
    let key = [("idempotency-key", "k1")];
    let body = set(&[named("same", "1m"), named("new", "1m")]).to_string();
    let first = api.send("POST", "/v1/apply", &key, &body).await;
    assert_eq!(changes(&first.body), json!([["a/new"], [], ["a/same"], ["a/gone"]]), "{}", first.text);
    let again = api.send("POST", "/v1/apply", &key, &body).await;
    assert_eq!(changes(&again.body), changes(&first.body));
    assert_eq!(api.log.committed(), 2);
    let other = api.send("POST", "/v1/apply", &key, &set(&[]).to_string()).await;
    assert_eq!(other.problem(), (422, "idempotency_mismatch"));
}

#[tokio::test]
async fn a_set_is_forwarded_by_a_follower() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let response = follower.post("/v1/apply", &set(&[named("one", "1m")])).await;
    assert_eq!(changes(&response.body), json!([["a/one"], [], [], []]), "{}", response.text);
}

/// Returns many schedules of a set.
fn many(numbers: Range<u32>, every: &str) -> Vec<Value> {
    numbers.map(|n| named(&format!("s{n}"), every)).collect()
}

/// Returns the numbers of created, changed, unchanged and pruned schedules.
fn counts(body: &Value) -> [usize; 4] {
    ["created", "changed", "unchanged", "pruned"].map(|change| body[change].as_array().unwrap().len())
}

#[tokio::test]
async fn a_set_that_exceeds_a_log_entry_takes_effect_with_one_entry() {
    let api = Api::leader();
    let first = api.post("/v1/apply", &set(&many(0..300, "1m"))).await;
    assert_eq!(counts(&first.body), [300, 0, 0, 0], "{}", first.text);
    let second = api.post("/v1/apply", &set(&many(0..800, "1m"))).await;
    assert_eq!(counts(&second.body), [500, 0, 300, 0], "{}", second.text);
    let third = api.post("/v1/apply", &set(&many(400..1200, "2m"))).await;
    assert_eq!(counts(&third.body), [400, 400, 0, 400], "{}", third.text);
    let machine = api.log.view();
    let entries: BTreeSet<LogIndex> =
        machine.schedules_after(None).map(|schedule| schedule.updated_index).collect();
    assert_eq!((machine.schedule_count(), entries.len()), (800, 1));
}

#[tokio::test]
async fn a_large_set_is_staged_again_after_a_lost_reply_and_acts_once() {
    let api = Api::leader();
    api.post("/v1/apply", &set(&[named("gone", "1m")])).await;
    api.log.faults.inject(Fault::ReplyLost, 1);
    let (key, body) = ([("idempotency-key", "k1")], set(&many(0..500, "1m")).to_string());
    let first = api.send("POST", "/v1/apply", &key, &body).await;
    assert_eq!(counts(&first.body), [500, 0, 0, 1], "{}", first.text);
    let committed = api.log.committed();
    let again = api.send("POST", "/v1/apply", &key, &body).await;
    assert_eq!((changes(&again.body), api.log.committed()), (changes(&first.body), committed));
}

#[tokio::test]
async fn an_error_in_a_large_set_names_the_schedule_and_changes_nothing() {
    let api = Api::leader();
    let mut cycle = many(0..500, "1m");
    cycle[5]["on_failure"] = json!({"schedule": "a/s450"});
    cycle[450]["on_failure"] = json!({"schedule": "a/s5"});
    let response = api.post("/v1/apply", &set(&cycle)).await;
    assert_eq!(response.problem(), (422, "invalid_schedule"), "{}", response.text);
    assert!(response.body["detail"].as_str().unwrap().starts_with("a/s5: "), "{}", response.text);
    assert_eq!(response.body["errors"][0]["pointer"], "/schedules/5");
    assert_eq!(api.log.view().schedule_count(), 0);
}

#[tokio::test]
async fn a_set_has_up_to_64_mebibytes() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let mut large = many(0..20, "1m");
    large.iter_mut().for_each(|schedule| schedule["payload"] = json!("x".repeat(60_000)));
    let response = follower.post("/v1/apply", &set(&large)).await;
    assert_eq!(counts(&response.body), [20, 0, 0, 0], "{}", response.text);
    let too_large = " ".repeat((64 << 20) + 1);
    let response = follower.send("POST", "/v1/apply", &[], &too_large).await;
    assert_eq!(response.problem(), (413, "payload_too_large"), "{}", response.text);
}

#[tokio::test]
async fn a_part_far_above_its_limit_is_refused_before_it_is_parsed() {
    let leader = Api::leader();
    let with_payload =
        |payload: String| format!(r#"{{"schedules": [{{"name": "a", "payload": {payload}}}]}}"#);
    let list = |count| format!("[{}0]", r#"{"a":1},"#.repeat(count));
    let fields: Vec<String> = (0..60_000).map(|number| format!(r#""f{number}": 0"#)).collect();
    for (body, pointer, detail) in [
        (with_payload(list(200_000)), "/schedules/0", "more than 1 MiB"),
        (with_payload(list(100_000)), "/schedules/0", "more than 50000 JSON values"),
        (format!(r#"{{"schedules": [], "other": {}}}"#, list(200_000)), "/other", "unknown field"),
        (format!("{{{}}}", fields.join(",")), "", "more than 50000 JSON values"),
    ] {
        let response = leader.send("POST", "/v1/apply", &[], &body).await;
        let error = &response.body["errors"][0];
        assert_eq!(
            (response.status.as_u16(), error["pointer"].as_str()),
            (422, Some(pointer)),
            "{}",
            response.text
        );
        assert!(error["detail"].as_str().unwrap().contains(detail), "{}", response.text);
    }
}

#[tokio::test]
async fn an_empty_set_prunes_every_schedule_with_the_label() {
    let api = Api::leader();
    api.post("/v1/apply", &set(&[named("one", "1m")])).await;
    let pruned = api.post("/v1/apply", &set(&[])).await;
    assert_eq!(changes(&pruned.body), json!([[], [], [], ["a/one"]]));
    let nothing = api.post("/v1/apply", &json!({})).await;
    assert_eq!(nothing.body["errors"][0]["pointer"], "/schedules", "{}", nothing.text);
}

#[tokio::test]
async fn a_preset_is_expanded_and_explicit_fields_win() {
    let api = Api::leader();
    let job = |name: &str, target: Value| json!({"namespace": "a", "name": name, "preset": "cron", "specs": [{"cron": "0 3 * * *"}], "target": target});
    let mut own = job("own", json!({"command": {"run": "true"}}));
    (own["catch_up"], own["retry"]) = (json!({"window": "1h"}), json!({"max_attempts": 3}));
    let hook = job("hook", json!({"webhook": {"url": "https://jobs.example/"}}));
    let set = json!({"schedules": [job("plain", json!({"command": {"run": "true"}})), own, hook]});
    assert_eq!(api.post("/v1/apply", &set).await.body["created"], json!(["a/plain", "a/own", "a/hook"]));
    assert_eq!(api.post("/v1/apply", &set).await.body["unchanged"], json!(["a/plain", "a/own", "a/hook"]));
    let policies =
        |it: Value| json!([it["preset"], it["delivery"], it["catch_up"], it["retry"]["max_attempts"]]);
    let plain =
        json!([null, "at_most_once", {"mode": "latest", "window": "unlimited", "in_queue": true}, 20]);
    for (name, expected) in [
        ("plain", plain.clone()),
        ("own", json!([null, "at_least_once", {"mode": "all", "window": "1h", "in_queue": true}, 3])),
        ("hook", json!([null, "at_least_once", plain[2], 20])),
    ] {
        assert_eq!(policies(api.get(&format!("/v1/schedules/a/{name}")).await.body), expected, "{name}");
    }
    let headers = [("content-type", "application/merge-patch+json")];
    let patched = api.send("PATCH", "/v1/schedules/a/own", &headers, r#"{"preset": "cron"}"#).await;
    assert_eq!(policies(patched.body), plain);
    let ping = json!({"schedules": [job("ping", json!({"ping": {"grace": "1m"}}))]});
    assert_eq!(api.post("/v1/apply", &ping).await.problem(), (422, "invalid_schedule"));
}
