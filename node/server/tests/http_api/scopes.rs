//! Tests every operation with every scope, and with access to all namespaces, to the own one, and to a foreign one.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use campanile_core::model::token::{Access, Scope};
use campanile_core::primitives::time::Span;
use campanile_server::cluster::peer::forward_frame::{ForwardedRequest, ForwardedResponse, RequestHead};
use campanile_server::http::forwarded_request_handler;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::fake_api::{Api, minutely};
use crate::http_api::access::authenticator;

const SCOPES: [&str; 9] =
    ["read", "operate", "write", "metrics", "worker", "worker:batch", "worker:other", "backup", "admin"];

/// The users who can call an operation if they have access to all namespaces.
const ANYONE: &[&str] = &SCOPES;
const READ: &[&str] = &["read", "operate", "write", "admin"];
const OPERATE: &[&str] = &["operate", "write", "admin"];
const WRITE: &[&str] = &["write", "admin"];
const ADMIN: &[&str] = &["admin"];
const BACKUP: &[&str] = &["backup", "admin"];
const METRICS: &[&str] = &["metrics", "read", "operate", "write", "admin"];
/// The path has the queue `batch`.
const WORKER: &[&str] = &["worker", "worker:batch", "admin"];
const ANY_WORKER: &[&str] = &["worker", "worker:batch", "worker:other", "admin"];

/// Which users with access to one namespace can call an operation. All objects in the paths are in one namespace.
#[derive(Clone, Copy, PartialEq)]
enum Bound {
    /// All of them. The response has nothing of other namespaces.
    All,
    /// Those with access to the namespace of the object.
    Own,
    /// Those whose namespace the name begins with. Nobody for a name without a prefix.
    Prefix,
    /// None.
    None,
}

const TABLE: [(&[&str], Bound, &str); 21] = [
    (METRICS, Bound::All, "GET /metrics"),
    (
        ANYONE,
        Bound::All,
        "GET /v1/openapi.json GET /v1/whoami POST /v1/session DELETE /v1/session GET /v1/session/provider \
         POST /v1/session/authorize POST /v1/session/callback POST /v1/session/device POST /v1/session/device/token \
         POST /v1/session/refresh POST /v1/session/revoke",
    ),
    (
        READ,
        Bound::All,
        "GET /v1/schedules GET /v1/firings GET /v1/backfills GET /v1/dead_letters GET /v1/timeline GET /v1/stats GET /v1/stats/schedules GET /v1/missed GET /v1/incidents \
         GET /v1/incidents/{id} GET /v1/lanes GET /v1/overview GET /v1/outages GET /v1/outages/{id} GET /v1/ledger GET /v1/ledger/stream GET /v1/verify GET /v1/audit \
         GET /v1/calendars GET /v1/calendars/{name} POST /v1/preview GET /v1/queues GET /v1/workers \
         GET /v1/secrets GET /v1/freezes GET /v1/silences GET /v1/namespaces GET /v1/recipients GET /v1/upcoming GET /v1/timers",
    ),
    (
        READ,
        Bound::Own,
        "GET /v1/schedules/{namespace}/{name} GET /v1/schedules/{namespace}/{name}/next \
         GET /v1/schedules/{namespace}/{name}/revisions GET /v1/schedules/{namespace}/{name}/firings \
         GET /v1/explain/{namespace}/{name} GET /v1/firings/{id} GET /v1/firings/{id}/output GET /v1/backfills/{id} \
         GET /v1/schedules/{namespace}/{name}/timers GET /v1/schedules/{namespace}/{name}/timers/{key} \
         GET /v1/explain/{namespace}/{name}/timers/{key} GET /v1/firings/{id}/rerun",
    ),
    (&["write", "backup", "admin"], Bound::None, "GET /v1/ledger/export"),
    (READ, Bound::None, "GET /v1/hosts GET /v1/cluster GET /v1/restore/gap"),
    (OPERATE, Bound::None, "POST /v1/restore/release"),
    (READ, Bound::Prefix, "GET /v1/secrets/{name} GET /v1/queues/{name}"),
    (
        OPERATE,
        Bound::All,
        "POST /v1/backfills POST /v1/dead_letters/discard POST /v1/dead_letters/rerun POST /v1/notify/test \
         POST /v1/incidents/{id}/dismiss",
    ),
    (
        OPERATE,
        Bound::Own,
        "POST /v1/schedules/{namespace}/{name}/pause POST /v1/schedules/{namespace}/{name}/resume \
         POST /v1/schedules/{namespace}/{name}/trigger POST /v1/schedules/{namespace}/{name}/watermark \
         PUT /v1/schedules/{namespace}/{name}/last_success \
         POST /v1/schedules/{namespace}/{name}/dismiss \
         POST /v1/firings/{id}/rerun POST /v1/firings/{id}/cancel DELETE /v1/backfills/{id} \
         DELETE /v1/dead_letters/{firing} POST /v1/schedules/{namespace}/{name}/timers \
         PUT /v1/schedules/{namespace}/{name}/timers/{key} DELETE /v1/schedules/{namespace}/{name}/timers/{key} \
         POST /v1/schedules/{namespace}/{name}/ping POST /v1/schedules/{namespace}/{name}/ping_url",
    ),
    (
        OPERATE,
        Bound::Prefix,
        "POST /v1/queues/{name}/pause POST /v1/queues/{name}/resume POST /v1/queues/{name}/workers/{worker}/forget \
         POST /v1/queues/{name}/workers/{worker}/pause POST /v1/queues/{name}/workers/{worker}/resume \
         PUT /v1/freezes/{name} DELETE /v1/freezes/{name} PUT /v1/silences/{name} DELETE /v1/silences/{name}",
    ),
    // A dry run needs no more. `review.rs` tests who may apply a set.
    (READ, Bound::All, "POST /v1/apply"),
    (
        WRITE,
        Bound::Own,
        "PUT /v1/schedules/{namespace}/{name} PATCH /v1/schedules/{namespace}/{name} \
         DELETE /v1/schedules/{namespace}/{name} PUT /v1/applications/{namespace}/{name}/deployments/{id} \
         DELETE /v1/applications/{namespace}/{name}/deployments/{id} \
         PUT /v1/recipients/{namespace} DELETE /v1/recipients/{namespace}",
    ),
    (WRITE, Bound::None, "PUT /v1/recipients DELETE /v1/recipients"),
    (BACKUP, Bound::None, "GET /v1/backup"),
    (ADMIN, Bound::None, "PUT /v1/namespaces/{name}/limits"),
    (
        WRITE,
        Bound::Prefix,
        "PUT /v1/calendars/{name} DELETE /v1/calendars/{name} PUT /v1/secrets/{name} DELETE /v1/secrets/{name} \
         PUT /v1/queues/{name} DELETE /v1/queues/{name}",
    ),
    (
        WORKER,
        Bound::All,
        "POST /v1/queues/{name}/lease POST /v1/queues/{name}/settle DELETE /v1/queues/{name}/workers/{worker} \
         GET /v1/queues/{name}/sessions/{session}",
    ),
    (
        ANY_WORKER,
        Bound::Own,
        "GET /v1/leases/{lease} POST /v1/leases/{lease}/heartbeat POST /v1/leases/{lease}/settle PUT /v1/leases/{lease}/output \
         POST /v1/leases/{lease}/requeue",
    ),
    (
        ADMIN,
        Bound::None,
        "GET /v1/tokens POST /v1/tokens GET /v1/tokens/{name} DELETE /v1/tokens/{name} POST /v1/tokens/{name}/rotate",
    ),
    (
        ADMIN,
        Bound::None,
        "DELETE /v1/cluster/nodes/{id} POST /v1/cluster/transfer POST /v1/cluster/accept-clock POST /v1/restore",
    ),
];

/// Returns the status of a request whose body is valid for no operation.
async fn status(api: &Api, method: &str, path: &str, user: &str) -> u16 {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("authorization", format!("Bearer {user}"))
        .header("content-type", if path.ends_with("/output") { "text/plain" } else { "application/json" });
    let body = if ["GET", "DELETE"].contains(&method) { "" } else { "[]" };
    let response = api.router.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
    // Some bodies are endless, so none is read.
    response.status().as_u16()
}

/// Returns a node with a schedule, a firing and a backfill in the namespace `a`, and the ids of the last two.
async fn node() -> (Api, String, String) {
    let api = Api::with_authenticator(authenticator());
    let admin = [("authorization", "Bearer right")];
    let created = async |method: &str, path: &str, body: Value| {
        let response = api.send(method, path, &admin, &body.to_string()).await;
        assert!(response.status.is_success(), "{path}: {}", response.text);
        response.body["id"].as_str().unwrap_or_default().to_owned()
    };
    created("PUT", "/v1/schedules/a/b", minutely()).await;
    for queue in ["batch", "a.batch"] {
        created("POST", &format!("/v1/queues/{queue}/lease"), json!({"worker": "w"})).await;
    }
    api.log.pass(Span::from_secs(1));
    let firing = created("POST", "/v1/schedules/a/b/trigger", json!({})).await;
    api.advance(Span::from_secs(600));
    let range = json!({"schedule": "a/b", "after": "2026-12-01T00:00:00Z", "until": "2026-12-01T00:05:00Z",
        "refire": true});
    let backfill = created("POST", "/v1/backfills", range).await;
    assert!(!firing.is_empty() && !backfill.is_empty());
    (api, firing, backfill)
}

#[tokio::test]
async fn every_operation_accepts_exactly_the_scopes_and_namespaces_of_the_table() {
    let (api, firing, backfill) = node().await;
    let mut tested = BTreeSet::new();
    for (scopes, bound, operations) in TABLE {
        let words: Vec<&str> = operations.split(' ').collect();
        for operation in words.chunks(2) {
            let [method, route] = operation else { panic!("a method and a path: {operation:?}") };
            let id: &str = match *route {
                "/v1/cluster/nodes/{id}" => "9",
                route if route.starts_with("/v1/backfills") => &backfill,
                _ => &firing,
            };
            let path = route
                .replace("{namespace}", "a")
                .replace("{name}", "batch")
                .replace("{worker}", "w")
                .replace("{session}", "s");
            let path = path.replace("{lease}", &format!("{}_1", firing.replace("frg_", "lse_")));
            let path = path.replace("{id}", id).replace("{firing}", id).replace("{key}", "k");
            // A path, and whether users of all namespaces, of `a` and of `z` have access to it.
            let mut cases =
                vec![(path.clone(), [true, matches!(bound, Bound::All | Bound::Own), bound == Bound::All])];
            cases.extend(
                (bound == Bound::Prefix).then(|| (path.replace("batch", "a.batch"), [true, true, false])),
            );
            for (scope, (path, access)) in
                SCOPES.iter().flat_map(|scope| cases.iter().map(move |case| (scope, case)))
            {
                for (namespaces, has_access) in ["", "@a", "@z"].into_iter().zip(*access) {
                    let user = format!("{scope}{namespaces}");
                    let status = status(&api, method, path, &user).await;
                    assert_ne!(status, 401, "{user}: {method} {path}");
                    assert_eq!(
                        status != 403,
                        scopes.contains(scope) && has_access,
                        "{user}: {method} {path}: {status}"
                    );
                }
            }
            assert!(tested.insert(format!("{method} {route}")), "{method} {route} is in the table twice");
        }
    }
    let document = campanile_server::http::openapi_document();
    for (path, item) in document["paths"].as_object().unwrap() {
        for method in item.as_object().unwrap().keys() {
            let operation = format!("{} {path}", method.to_uppercase());
            assert!(tested.contains(&operation), "{operation} is not in the table");
        }
    }
}

#[tokio::test]
async fn an_error_names_the_user_and_what_is_missing() {
    let (api, ..) = node().await;
    for (user, method, path, texts) in [
        ("read", "POST", "/v1/schedules/a/b/pause", ["tester", "the scope operate", "has read"]),
        ("read@a", "GET", "/v1/schedules/z/b", ["tester", "namespace \"z\"", "only to a"]),
        ("read@a", "GET", "/v1/cluster", ["tester", "all namespaces", "only to a"]),
        ("worker:other", "POST", "/v1/queues/batch/lease", ["tester", "worker:batch", "has worker:other"]),
    ] {
        let token = format!("Bearer {user}");
        let response = api.send(method, path, &[("authorization", &token)], "{}").await;
        assert_eq!(response.problem(), (403, "forbidden"), "{user}: {path}");
        for text in texts {
            assert!(response.text.replace('\\', "").contains(text), "{text}: {}", response.text);
        }
    }
}

#[tokio::test]
async fn a_head_request_needs_the_scope_of_the_get_request() {
    let (api, ..) = node().await;
    for (user, expected) in [("metrics", 403), ("read@z", 403), ("read", 200)] {
        assert_eq!(status(&api, "HEAD", "/v1/schedules/a/b", user).await, expected, "{user}");
    }
}

#[tokio::test]
async fn the_leader_executes_a_forwarded_write_as_the_user_of_the_follower() {
    let (leader, ..) = node().await;
    let follower = Api::follower_of(&leader);
    let write = [("authorization", "Bearer write@a")];
    let response = follower.send("PUT", "/v1/schedules/a/c", &write, &minutely().to_string()).await;
    assert_eq!((response.status.as_u16(), &response.body["updated_by"]), (201, &json!("tester")));

    // The follower should have refused this one.
    let head = RequestHead {
        method: "DELETE".into(),
        uri: "/v1/schedules/a/c".into(),
        headers: BTreeMap::new(),
        by: "tester".into(),
        access: Access { scopes: vec![Scope::Write], namespaces: vec!["z".into()] },
        origin: None,
        key: "k".into(),
        is_client_key: true,
        timeout_ms: 500,
    };
    let frame = ForwardedRequest { head, body: Bytes::new() }.encode();
    let response = forwarded_request_handler(&leader.app)(frame).await;
    assert_eq!(ForwardedResponse::decode(&response).unwrap().head.status, 403);
}

#[tokio::test]
async fn a_worker_reports_only_for_the_queues_of_its_token() {
    let api = Api::with_authenticator(authenticator());
    let send = async |user: &str, method: &str, path: &str, body: &Value| {
        let token = format!("Bearer {user}");
        api.send(method, path, &[("authorization", &token)], &body.to_string()).await
    };
    let mut job = minutely();
    job["target"] = json!({"queue": {"name": "batch"}});
    assert_eq!(send("admin", "PUT", "/v1/schedules/a/b", &job).await.status, 201);
    api.next_minute();
    let leased = send("worker:batch", "POST", "/v1/queues/batch/lease", &json!({"worker": "w-1"})).await;
    let lease = leased.body[0]["lease"].as_str().unwrap();
    let (heartbeat, settle) = (format!("/v1/leases/{lease}/heartbeat"), format!("/v1/leases/{lease}/settle"));
    let done = json!({"outcome": "succeeded"});
    for (user, path, body, status) in [
        ("worker:other", &heartbeat, &json!({}), 403),
        ("worker:other", &settle, &done, 403),
        ("worker:batch", &heartbeat, &json!({}), 200),
        ("worker:batch", &settle, &done, 200),
        ("worker:other", &settle, &done, 403),
    ] {
        let response = send(user, "POST", path, body).await;
        assert_eq!(response.status, status, "{user} {path}: {}", response.text);
    }
}
