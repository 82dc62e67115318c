//! Tests authentication, and which paths need no token.

use std::sync::{Arc, Mutex};

use axum::http::HeaderMap;
use campanile_api::problem::{Code, Problem};
use campanile_core::model::token::{Access, Scope};
use campanile_server::auth::{Authenticator, Principal};
use campanile_server::http::{AppState, RequestInfo, router};
use futures_util::FutureExt;
use serde_json::json;

use crate::fake_api::{Api, minutely};

/// Returns an authenticator for the token `right` of an administrator, and for tokens such as `read` and `write@a`: a scope,
/// and the only namespace of the user.
pub(crate) fn authenticator() -> Authenticator {
    Arc::new(|headers| async move { principal(&headers) }.boxed())
}

fn principal(headers: &HeaderMap) -> Result<Principal, Problem> {
    let refused = || Problem::new(Code::Unauthenticated, "a bearer token is needed");
    let header = headers.get("authorization").and_then(|value| value.to_str().ok()).ok_or_else(refused)?;
    let token = header.strip_prefix("Bearer ").ok_or_else(refused)?;
    if token == "right" {
        return Ok(Principal::new("admin".into(), Arc::new(Access::admin())));
    }
    let (scope, namespace) = token.split_once('@').unwrap_or((token, ""));
    let scopes = vec![scope.parse::<Scope>().map_err(|_| refused())?];
    let namespaces = Some(namespace).filter(|only| !only.is_empty()).map(Into::into).into_iter().collect();
    Ok(Principal::new("tester".into(), Arc::new(Access { scopes, namespaces })))
}

/// Returns a leader with a changed setup.
pub(crate) fn with(change: impl FnOnce(&mut AppState)) -> Api {
    let mut api = Api::leader();
    change(Arc::make_mut(&mut api.app));
    api.router = router(api.app.clone());
    api
}

#[tokio::test]
async fn without_the_token_every_resource_is_401() {
    let api = Api::with_authenticator(authenticator());
    for (method, path) in [
        ("GET", "/v1/schedules"),
        ("PUT", "/v1/schedules/a/b"),
        ("POST", "/v1/preview"),
        ("GET", "/v1/ledger"),
        ("GET", "/v1/cluster"),
        ("GET", "/metrics"),
        ("GET", "/v1/nothing"),
    ] {
        let response =
            api.send(method, path, &[("authorization", "Bearer wrong")], &minutely().to_string()).await;
        assert_eq!(response.problem(), (401, "unauthenticated"), "{path}");
        assert!(response.header("www-authenticate").starts_with("Bearer"), "{path}");
    }
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn the_principal_of_a_token_is_returned_and_recorded_as_updated_by() {
    let api = Api::with_authenticator(authenticator());
    let token = [("authorization", "Bearer right")];
    let response = api.send("GET", "/v1/whoami", &token, "").await;
    let expected =
        json!({"principal": "admin", "scopes": ["admin"], "namespaces": [], "expires_at": null, "node": 1});
    assert_eq!(response.body, expected);
    let response = api.send("PUT", "/v1/schedules/a/b", &token, &minutely().to_string()).await;
    assert_eq!(response.body["updated_by"], "admin");
}

#[tokio::test]
async fn health_checks_and_the_dashboard_need_no_token_and_contain_no_data() {
    let api = Api::with_authenticator(authenticator());
    let token = [("authorization", "Bearer right")];
    api.send("PUT", "/v1/schedules/a/secret-name", &token, &minutely().to_string()).await;
    assert_eq!(api.get("/livez").await.text, "ok\n");
    assert_eq!(api.get("/readyz").await.text, "ok\n");
    let page = api.get("/").await;
    assert!(
        page.text.contains("<title>Campanile</title>") && !page.text.contains("secret-name"),
        "{}",
        page.text
    );
    assert_eq!(api.send("GET", "/", &token, "").await.text, page.text);
}

#[tokio::test]
async fn metrics_are_in_the_classic_format_unless_open_metrics_is_preferred() {
    let api = Api::leader();
    let (classic, open) = ("text/plain; version=0.0.4", "application/openmetrics-text; version=1.0.0");
    for (accept, format, media_type) in [
        ("", "Classic\n", classic),
        ("*/*", "Classic\n", classic),
        ("text/plain;version=0.0.4", "Classic\n", classic),
        ("application/openmetrics-text", "OpenMetrics\n", open),
        // The header that Prometheus 3 sends.
        (
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
             application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,\
             text/plain;version=0.0.4;q=0.2,*/*;q=0.1",
            "OpenMetrics\n",
            open,
        ),
    ] {
        let response = api.send("GET", "/metrics", &[("accept", accept)], "").await;
        assert_eq!(response.text, format, "{accept}");
        assert!(response.header("content-type").starts_with(media_type), "{accept}");
    }
}

#[tokio::test]
async fn a_node_lists_its_own_webhook_hosts_without_a_majority() {
    let api = Api::leader();
    let follower = Api::follower_of(&api);
    follower.node.disconnect();
    let response = follower.get("/v1/hosts").await;
    let expected = json!({"node": 2, "items": [
        {"host": "down.example:443", "in_flight": 0, "waiting": 40, "state": "open", "failures": 12,
         "failing_since": "2026-11-30T23:59:00Z", "open_until": "2026-12-01T00:00:08Z"}
    ]});
    assert_eq!((response.status.as_u16(), response.body), (200, expected));
    assert_eq!(follower.get("/v1/hosts?all=true").await.status, 400);
}

#[tokio::test]
async fn unknown_methods_and_paths_share_one_request_label() {
    let recorded = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&recorded);
    let observe = move |request: &RequestInfo<'_>| {
        sink.lock().unwrap().push(json!([request.method, request.route, request.status]));
    };
    let api = with(|app| app.observer = Some(Arc::new(observe)));
    for method in ["GET", "AAAA1", "AAAA2", "get"] {
        for path in ["/v1/schedules/a/b", "/v1/schedules/a/c", "/x1", "/x2"] {
            api.send(method, path, &[], "").await;
        }
    }
    let mut labels = recorded.lock().unwrap().clone();
    labels.sort_by_key(ToString::to_string);
    labels.dedup();
    let route = "/v1/schedules/{namespace}/{name}";
    let expected = json!([
        ["GET", route, 404],
        ["GET", "unknown", 404],
        ["other", route, 405],
        ["other", "unknown", 404]
    ]);
    assert_eq!(json!(labels), expected);
}
