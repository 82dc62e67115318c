//! Tests what a set owns, and what a merge or a revert must not break.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, merged, minutely};
use crate::http_api::access::authenticator;

fn job(name: &str, fields: &Value) -> Value {
    merged(
        json!({"namespace": "a", "name": name, "specs": [], "target": {"command": {"run": "x", "queue": "q"}}}),
        fields,
    )
}

fn set(label: &str, schedules: &[Value], resources: &[Value]) -> Value {
    json!({"schedules": schedules, "resources": resources, "prune_label": format!("set={label}")})
}

async fn apply(api: &Api, token: &str, set: &Value) -> Response {
    api.send_as(token, "POST", "/v1/apply", set).await
}

#[tokio::test]
async fn a_resource_goes_with_its_last_set_unless_another_schedule_uses_it() {
    let api = Api::with_authenticator(authenticator());
    let get = async |path: &str| api.send_as("right", "GET", path, &Value::Null).await;
    let shared = [
        json!({"kind": "calendar", "name": "off"}),
        json!({"kind": "queue", "name": "q", "max_in_flight": 1}),
    ];
    let own = [job("own", &json!({}))];
    for label in ["one", "two"] {
        assert_eq!(apply(&api, "right", &set(label, &[], &shared)).await.status, 200);
    }
    assert_eq!(apply(&api, "right", &set("one", &[], &[])).await.body["resources"], Value::Null);
    assert_eq!(get("/v1/calendars/off").await.status, 200);

    for fields in [json!({}), json!({"exclude": [{"calendar": "off"}], "target": {"queue": {"name": "r"}}})] {
        apply(&api, "right", &set("other", &[job("user", &fields)], &[])).await;
        let refused = apply(&api, "right", &set("two", &own, &[])).await;
        assert!(refused.problem() == (409, "in_use") && refused.text.contains("a/user"), "{}", refused.text);
    }
    apply(&api, "right", &set("other", &[], &[])).await;
    let dry_run = merged(set("two", &own, &[]), &json!({"dry_run": true}));
    assert_eq!(apply(&api, "read@a", &dry_run).await.problem(), (403, "forbidden"));
    assert_eq!(apply(&api, "write@a", &set("two", &own, &[])).await.problem(), (403, "forbidden"));

    api.send_as("right", "POST", "/v1/queues/q/pause", &json!({})).await;
    assert_eq!(
        apply(&api, "right", &set("two", &[], &shared)).await.body["warnings"][0]["code"],
        "stays_paused"
    );
    assert_eq!(apply(&api, "right", &set("two", &own, &[])).await.status, 200);
    assert_eq!(get("/v1/calendars/off").await.status, 404);
    let queue = get("/v1/queues/q").await.body;
    assert_eq!((&queue["max_in_flight"], &queue["state"]), (&Value::Null, &json!("paused")));
}

#[tokio::test]
async fn two_applies_at_once_leave_one_of_the_two_sets() {
    let api = Api::leader();
    let version = |number: u32| {
        let queue = |index| json!({"kind": "queue", "name": format!("q{index}"), "max_in_flight": number});
        let queues: Vec<Value> = (0..20).chain([100 + number]).map(queue).collect();
        set("a", &[job(&format!("only-{number}"), &json!({}))], &queues)
    };
    for round in 0..4 {
        let sets = [version(2 * round + 1), version(2 * round + 2)];
        let (one, two) = tokio::join!(api.post("/v1/apply", &sets[0]), api.post("/v1/apply", &sets[1]));
        assert!(one.status == 200 && two.status == 200, "{}\n{}", one.text, two.text);
        let schedules = api.get("/v1/schedules").await.body["items"].take();
        assert_eq!(schedules.as_array().unwrap().len(), 1, "{schedules}");
        let number: u32 = schedules[0]["name"].as_str().unwrap()["only-".len()..].parse().unwrap();
        let queues = api.get("/v1/queues").await.body["items"].take();
        let limits = queues.as_array().unwrap().iter().filter_map(|queue| queue["max_in_flight"].as_u64());
        assert_eq!(Vec::from_iter(limits), [u64::from(number); 21]);
    }
}

#[tokio::test]
async fn a_team_cannot_take_a_working_job_from_its_workers() {
    let api = Api::with_authenticator(authenticator());
    let lease = async |query: &str| {
        let body = json!({"worker": format!("w{}", query.len()), "wait": "0s"});
        api.send_as("right", "POST", &format!("/v1/queues/q/lease{query}"), &body).await
    };
    apply(&api, "right", &json!({"schedules": [job("dump", &json!({}))]})).await;
    lease("").await;
    let later = job("dump", &json!({"specs": [{"cron": "0 3 1 1 *"}], "retry": {"max_attempts": 2}}));
    assert_eq!(apply(&api, "write@a", &set("a", &[later], &[])).await.body["warnings"], json!([]));
    api.advance(Span::from_secs(1));
    let triggered = api.send_as("write@a", "POST", "/v1/schedules/a/dump/trigger", &json!({})).await;
    assert!(triggered.status.is_success(), "{}", triggered.text);
    let leased = lease("").await.text;
    assert!(leased.contains("a/dump"), "the worker still admits the job: {leased}");

    let command = json!({"target": {"command": {"run": "y", "queue": "q"}}});
    let changed = set("a", &[job("dump", &command)], &[]);
    for refused in [
        apply(&api, "read@a", &merged(changed.clone(), &json!({"dry_run": true}))).await,
        apply(&api, "write@a", &changed).await,
        api.send_as("write@a", "PATCH", "/v1/schedules/a/dump", &command).await,
    ] {
        assert!(
            refused.status == 422 && refused.text.contains("--queue q --namespace a"),
            "{}",
            refused.text
        );
    }
    let open = [json!({"kind": "queue", "name": "q", "namespaces": ["a"]})];
    apply(&api, "right", &set("a", &[job("dump", &json!({}))], &open)).await;
    assert_eq!(apply(&api, "write@a", &set("a", &[job("dump", &command)], &open)).await.status, 200);
    assert_eq!(apply(&api, "right", &changed).await.status, 422, "pruning the queue would end the admission");
    lease("?namespace=a").await;
    assert_eq!(apply(&api, "right", &changed).await.status, 200);
}

#[tokio::test]
async fn a_revert_is_refused_if_the_job_would_come_back_to_workers_that_do_not_admit_it() {
    let api = Api::with_authenticator(authenticator());
    let in_queue = |queue: &str| job("dump", &json!({"target": {"command": {"run": "x", "queue": queue}}}));
    apply(&api, "right", &set("a", &[in_queue("q")], &[])).await;
    api.send_as("right", "PUT", "/v1/schedules/a/dump/last_success", &json!({"at": "2026-01-01T00:00:00Z"}))
        .await;
    api.send_as("right", "POST", "/v1/queues/q/lease", &json!({"worker": "w"})).await;
    for commit in [vec![in_queue("without-workers")], vec![]] {
        assert_eq!(apply(&api, "write@a", &set("a", &commit, &[])).await.status, 200);
        assert_eq!(apply(&api, "write@a", &set("a", &[in_queue("q")], &[])).await.status, 422);
    }
    let new = apply(&api, "write@a", &set("a", &[job("new", &json!({}))], &[])).await;
    assert!(new.status == 200 && new.text.contains("a/new: a token for some namespaces"), "{}", new.text);
}

#[tokio::test]
async fn a_review_of_new_retries_says_that_the_job_can_run_twice() {
    let api = Api::leader();
    api.post("/v1/apply", &set("a", &[job("dump", &json!({}))], &[])).await;
    let retried = set("a", &[job("dump", &json!({"retry": {"max_attempts": 3}}))], &[]);
    let review = api.post("/v1/apply", &merged(retried, &json!({"dry_run": true}))).await.body;
    let fields = review["diffs"][0]["fields"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(fields.iter().map(|it| &it["pointer"])),
        ["/delivery", "/retry/max_attempts", "/retry_on"]
    );
}

#[tokio::test]
async fn a_teams_own_queue_does_not_admit_a_job_to_a_privileged_worker() {
    let api = Api::with_authenticator(authenticator());
    let runs = |line: &str| {
        set("a", &[job("dump", &json!({"target": {"command": {"run": line, "queue": "a.db"}}}))], &[])
    };
    let lease = async |worker: &str, prefer: &str| {
        let headers = [("authorization", "Bearer right"), ("prefer", prefer)];
        let body = json!({"worker": worker}).to_string();
        assert_eq!(
            api.send("POST", "/v1/queues/a.db/lease?permanent=true", &headers, &body).await.status,
            200
        );
    };
    apply(&api, "right", &runs("x")).await;
    lease("root", "privileged, ask-again").await;
    let refused = apply(&api, "write@a", &runs("y")).await;
    assert!(refused.status == 422 && !refused.text.contains("queue put"), "{}", refused.text);
    lease("plain", "ask-again").await;
    assert_eq!(apply(&api, "write@a", &runs("y")).await.status, 200);
}

#[tokio::test]
async fn a_job_that_comes_back_has_its_last_success_until_a_user_clears_it() {
    let api = Api::with_firings(1).await;
    let (path, route) = ("/v1/schedules/a/b", "/v1/schedules/a/b/last_success");
    let last = async || api.get(path).await.body["status"]["succeeded_for"].take();
    api.send("DELETE", path, &[], "").await;
    api.put(path, &minutely()).await;
    assert_eq!(last().await, "2026-12-01T00:01:00Z");
    for wrong in [json!({}), json!({"at": "2099-01-01T00:00:00Z"})] {
        assert_eq!(api.put(route, &wrong).await.status, 422, "{wrong}");
    }
    for at in [json!("2026-01-01T00:00:00Z"), Value::Null] {
        assert_eq!(api.put(route, &json!({"at": at})).await.status, 200);
        assert_eq!(last().await, at);
    }
    api.next_minute();
    api.log.work(AttemptResult::Succeeded);
    assert_eq!(last().await, "2026-12-01T00:02:00Z");
}

#[tokio::test]
async fn an_interval_begins_at_its_start_unless_it_is_stored_with_other_times() {
    let (api, start) = (Api::leader(), "2035-01-01T09:00:00Z");
    let weekly =
        |anchor: Value| job("w", &json!({"specs": [{"every": "7d", "anchor": anchor}], "start_at": start}));
    let first_run =
        async |job: Value| api.put("/v1/schedules/a/w", &job).await.body["status"]["next"][0].take();
    assert_eq!(first_run(weekly(Value::Null)).await, start);
    // This is what 0.5.0 has stored for the same file.
    let thursday = first_run(weekly(json!("1970-01-01T00:00:00Z"))).await;
    assert_eq!(first_run(weekly(Value::Null)).await, thursday);
    assert_eq!(
        api.post("/v1/apply", &json!({"schedules": [weekly(Value::Null)]})).await.body["unchanged"],
        json!(["a/w"])
    );
    assert_eq!(first_run(weekly(json!(start))).await, start);
}

#[tokio::test]
async fn what_a_file_cannot_mean_is_refused() {
    let api = Api::leader();
    let pause = [json!({"kind": "queue", "name": "q", "paused": true})];
    for (set, remedy) in [
        (set("a", &[job("j", &json!({"specs": [{"cron": "0 0 12 ? * 2"}]}))], &[]), "`0 0 12 ? * MON`"),
        (set("a", &[job("j", &json!({"status": "paused"}))], &[]), "`paused: true`"),
        (set("a", &[job("j", &json!({"revision": "three"}))], &[]), "/revision"),
        (set("a", &[], &pause), "campanile queue pause"),
    ] {
        let refused = api.post("/v1/apply", &set).await;
        assert!(refused.status == 422 && refused.text.contains(remedy), "{}", refused.text);
    }
}
