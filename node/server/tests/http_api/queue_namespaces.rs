//! Tests that one team cannot use the queues and workers of another.
//!
//! The token `right` is the admin, and the others are users such as `write@a`.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::{Span, Timestamp};
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, minutely};
use crate::http_api::access::authenticator;

fn command(queue: &str) -> Value {
    let mut body = minutely();
    body["target"] = json!({"command": {"run": "id", "queue": queue}});
    body
}

/// Returns a cluster in which the queue `qb` is for the namespace `b`.
async fn cluster() -> Api {
    let api = Api::with_authenticator(authenticator());
    assert_eq!(api.send_as("right", "PUT", "/v1/queues/qb", &json!({"namespaces": ["b"]})).await.status, 201);
    api
}

async fn lease(api: &Api, user: &str, queue_and_query: &str) -> Response {
    api.send_as(user, "POST", &format!("/v1/queues/{queue_and_query}"), &json!({"worker": user, "max": 9}))
        .await
}

#[tokio::test]
async fn a_queue_refuses_the_targets_and_follow_ups_of_other_namespaces() {
    let api = cluster().await;
    // A program that does not know namespaces keeps them.
    api.send_as("right", "PUT", "/v1/queues/qb", &json!({"max_in_flight": 5})).await;
    let mut follow_up = minutely();
    follow_up["on_success"] = json!({"queue": {"name": "qb"}});
    for (body, pointer) in [(command("qb"), "/target"), (follow_up, "/on_success")] {
        for user in ["write@a", "right"] {
            let refused = api.send_as(user, "PUT", "/v1/schedules/a/x", &body).await;
            assert_eq!(refused.body["errors"][0]["pointer"], pointer, "{}", refused.text);
            assert!(refused.text.contains("campanile queue put qb --namespace"), "{}", refused.text);
        }
        let mut named = body.clone();
        (named["namespace"], named["name"]) = ("a".into(), "x".into());
        assert_eq!(
            api.send_as("write@a", "POST", "/v1/apply", &json!({"schedules": [named]})).await.status,
            422
        );
        assert!(api.send_as("write@b", "PUT", "/v1/schedules/b/x", &body).await.status.is_success());
    }
}

#[tokio::test]
async fn a_limited_worker_gets_and_settles_only_the_firings_of_its_namespaces() {
    let api = cluster().await;
    for name in ["a/x", "b/x", "c/x"] {
        api.send_as("right", "PUT", &format!("/v1/schedules/{name}"), &command("shared")).await;
    }
    api.next_minute();
    assert_eq!(lease(&api, "worker@b", "shared/lease?namespace=a").await.problem(), (403, "forbidden"));
    let of_b = lease(&api, "worker@b", "shared/lease").await.body;
    let of_c = lease(&api, "worker", "shared/lease?namespace=c").await.body;
    for (leased, name) in [(&of_b, "b/x"), (&of_c, "c/x")] {
        assert_eq!((leased.as_array().unwrap().len(), &leased[0]["schedule"]), (1, &json!(name)));
    }
    let settle = format!("/v1/leases/{}/settle", of_c[0]["lease"].as_str().unwrap());
    assert_eq!(api.send_as("worker@b", "POST", &settle, &json!({"outcome": "failed"})).await.status, 403);
}

#[tokio::test]
async fn what_a_limited_user_wrote_is_untrusted_also_after_an_edit_by_an_admin() {
    let api = cluster().await;
    api.send_as("right", "PUT", "/v1/queues/shared", &json!({"namespaces": ["a"]})).await;
    let mut applied = command("shared");
    (applied["namespace"], applied["name"]) = ("a".into(), "applied".into());
    api.send_as("write@a", "POST", "/v1/apply", &json!({"schedules": [applied]})).await;
    api.send_as("write@a", "PUT", "/v1/schedules/a/put", &command("shared")).await;
    api.send_as("right", "PATCH", "/v1/schedules/a/put", &json!({"description": "reviewed?"})).await;
    api.send_as("right", "PUT", "/v1/schedules/a/trusted", &command("shared")).await;
    // A request that changes nothing leaves the author.
    api.send_as("write@a", "PUT", "/v1/schedules/a/trusted", &command("shared")).await;
    for (query, expected) in [("", [true, true, false]), ("?namespace=a", [false; 3])] {
        api.next_minute();
        let leased = lease(&api, "worker", &format!("shared/lease{query}")).await.body;
        let untrusted = ["a/applied", "a/put", "a/trusted"].map(|name| {
            let own = leased.as_array().unwrap().iter().find(|lease| lease["schedule"] == name);
            own.unwrap()["untrusted"] == true
        });
        assert_eq!(untrusted, expected, "{query}");
    }
}

#[tokio::test]
async fn a_team_sees_its_own_queues_and_workers() {
    let api = cluster().await;
    api.send_as("right", "PUT", "/v1/queues/open", &json!({"max_in_flight": 5})).await;
    for (user, queue) in [("worker:qb", "qb"), ("worker@b", "open"), ("worker", "open")] {
        lease(&api, user, &format!("{queue}/lease")).await;
    }
    let names = async |user: &str, path: &str| {
        let items = api.send_as(user, "GET", path, &Value::Null).await.body["items"].clone();
        items.as_array().unwrap().iter().map(|item| item["name"].clone()).collect::<Value>()
    };
    assert_eq!(names("read@b", "/v1/queues").await, json!(["qb"]));
    assert_eq!(names("read@b", "/v1/workers").await, json!(["worker@b", "worker:qb"]));
    assert_eq!(
        (names("read@a", "/v1/queues").await, names("read@a", "/v1/workers").await),
        (json!([]), json!([]))
    );
}

#[tokio::test]
async fn the_command_of_a_limited_user_waits_for_a_worker_that_names_its_namespace() {
    let api = cluster().await;
    let written = api.send_as("write@a", "PUT", "/v1/schedules/a/x", &command("shared")).await;
    assert!(written.body["status"]["queue_warnings"].to_string().contains("--namespace"), "{}", written.text);
    api.next_minute();
    assert_eq!(lease(&api, "worker", "shared/lease").await.body, json!([]));
    api.advance(Span::from_secs(10));
    let waiting = api.send_as("right", "GET", "/v1/firings?schedule=a/x", &Value::Null).await;
    assert!(waiting.body["items"][0]["reason"].to_string().contains("--namespace"), "{}", waiting.text);
    assert_eq!(lease(&api, "worker", "shared/lease?namespace=a").await.body[0]["schedule"], "a/x");
}

#[tokio::test]
async fn a_shared_worker_does_not_show_a_team_the_other_namespaces() {
    let api = cluster().await;
    lease(&api, "worker", "shared/lease?namespace=a&namespace=b").await;
    for (user, expected) in [("right", json!(["a", "b"])), ("read@b", json!(["b"]))] {
        let workers = api.send_as(user, "GET", "/v1/workers", &Value::Null).await.body;
        assert_eq!(workers["items"][0]["namespaces"], expected, "{user}");
    }
}

#[tokio::test]
async fn a_webhook_cannot_use_the_limits_of_another_team_or_lead_to_its_workers() {
    let api = cluster().await;
    let mut webhook = minutely();
    webhook["target"]["webhook"]["queue"] = "qb".into();
    assert_eq!(api.send_as("write@a", "PUT", "/v1/schedules/a/x", &webhook).await.status, 422);
    for (namespaces, body, status) in [(["a"], &webhook, 201), (["b"], &command("qb"), 422)] {
        api.send_as("right", "PUT", "/v1/queues/qb", &json!({"namespaces": namespaces})).await;
        assert_eq!(api.send_as("write@a", "PUT", "/v1/schedules/a/x", body).await.status, status);
    }
}

fn webhook(queue: &str) -> Value {
    let mut body = minutely();
    body["target"]["webhook"] = json!({"url": "https://partner.example/", "queue": queue});
    body
}

#[tokio::test]
async fn only_its_own_team_sees_that_a_host_has_asked_a_queue_to_wait() {
    let api = cluster().await;
    api.send_as("right", "PUT", "/v1/queues/qb", &json!({"namespaces": ["a", "b"]})).await;
    api.send_as("write@a", "PUT", "/v1/schedules/a/x", &webhook("qb")).await;
    api.next_minute();
    api.log.work(AttemptResult::Retry { not_before: Some(Timestamp::NEVER) });
    api.next_minute();
    let read = async |user, path| api.send_as(user, "GET", path, &Value::Null).await;
    for path in ["/v1/queues", "/v1/queues/qb"] {
        assert!(read("write@a", path).await.text.contains(r#""host":"partner.example""#), "{path}");
        let foreign = read("write@b", path).await;
        assert!(foreign.status == 200 && !foreign.text.contains("partner.example"), "{}", foreign.text);
    }
    let firings = read("write@a", "/v1/schedules/a/x/firings").await.text;
    assert!(firings.contains(r#"partner.example has asked queue \"qb\" to wait until"#), "{firings}");
}

#[tokio::test]
async fn the_webhooks_of_a_team_that_is_taken_off_a_queue_wait_until_an_edit_moves_them() {
    let api = cluster().await;
    api.send_as("right", "PUT", "/v1/schedules/b/x", &webhook("qb")).await;
    api.send_as("right", "PUT", "/v1/queues/qb", &json!({"namespaces": ["a"]})).await;
    api.next_minute();
    api.log.begin();
    let firings = api.send_as("right", "GET", "/v1/schedules/b/x/firings", &Value::Null).await.text;
    assert!(firings.contains("is not for its namespace"), "{firings}");
    api.send_as("right", "PUT", "/v1/schedules/b/x", &minutely()).await;
    api.log.begin();
    let firings = api.send_as("right", "GET", "/v1/schedules/b/x/firings", &Value::Null).await.body;
    assert_eq!(firings["items"][0]["state"], "running", "{firings}");
}

#[tokio::test]
async fn a_queue_keeps_its_order_until_a_request_names_another() {
    let api = Api::leader();
    let rate = json!({"count": 5, "per": "1s"});
    let first = api.put("/v1/queues/q", &json!({"rate": rate, "burst": 1, "order": "fair"})).await.body;
    assert_eq!(api.put("/v1/queues/q", &first).await.body, first);
    let second = api.put("/v1/queues/q", &json!({"rate": rate})).await.body;
    assert_eq!((&second["order"], &second["burst"]), (&json!("fair"), &Value::Null));
    assert_eq!(api.put("/v1/queues/q", &json!({"order": "default"})).await.body["order"], Value::Null);
    for (body, pointer) in [
        (json!({"burst": 1}), "/burst"),
        (json!({"rate": rate, "burst": 0}), "/burst"),
        (json!({"order": "lifo"}), "/order"),
    ] {
        assert_eq!(api.put("/v1/queues/q", &body).await.error_pointers(), json!([pointer]));
    }
}
