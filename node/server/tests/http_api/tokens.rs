//! Tests tokens and sessions with the authenticator of a real node.

use std::sync::Arc;

use campanile_core::primitives::time::Span;
use campanile_server::auth::{AuthOptions, authenticator};
use campanile_server::clock::Clock;
use campanile_server::config::Secret;
use serde_json::{Value, json};

use crate::fake_api::{Api, Fault, Response, merged, minutely};
use crate::http_api::access::with;

const ADMIN: &str = "0123456789abcdef";

/// Returns a leader whose users can send this number of requests per second.
fn node_with_limit(rate_limit: u32) -> Api {
    // The clock is far behind, so that the log's time applies.
    const CENTURY_MS: i64 = 100 * 366 * 86_400_000;
    with(|app| {
        let cluster = Arc::clone(app.service.cluster_handle());
        app.authenticator = Some(authenticator(AuthOptions {
            admin: Secret::new(ADMIN).unwrap(),
            state: Arc::new(move || cluster.state()),
            clock: Clock::shifted(-CENTURY_MS),
            rate_limit,
            oidc: None,
        }));
    })
}

fn node() -> Api {
    node_with_limit(0)
}

async fn whoami(api: &Api, token: &str) -> Response {
    api.send_as(token, "GET", "/v1/whoami", &Value::Null).await
}

/// Creates the token `ci`, and returns its text.
async fn create(api: &Api, more: &Value) -> String {
    let body = merged(json!({"name": "ci", "scopes": ["write"]}), more);
    let created = api.send_as(ADMIN, "POST", "/v1/tokens", &body).await;
    assert_eq!(created.status, 201, "{}", created.text);
    text_of(&created)
}

fn text_of(response: &Response) -> String {
    let text = response.body["token"].as_str().unwrap_or_else(|| panic!("{}", response.text));
    assert!(text.starts_with("cmp_") && text.len() == 47, "{text}");
    text.to_owned()
}

async fn sign_in(api: &Api, token: &str, headers: &[(&str, &str)]) -> Response {
    api.send("POST", "/v1/session", headers, &json!({"token": token}).to_string()).await
}

async fn who(api: &Api, headers: &[(&str, &str)]) -> Response {
    api.send("GET", "/v1/whoami", headers, "").await
}

/// Advances the log's time with a write.
async fn pass(api: &Api, span: Span) {
    api.log.pass(span);
    let name = format!("/v1/schedules/x/{}", api.log.committed());
    assert_eq!(api.send_as(ADMIN, "PUT", &name, &minutely()).await.status, 201);
}

#[tokio::test]
async fn the_text_of_a_token_is_only_in_the_response_to_its_creation() {
    let api = node();
    let token = create(&api, &json!({"namespaces": ["a"], "expires_in": "90d"})).await;
    let expected = json!({"principal": "ci", "scopes": ["write"], "namespaces": ["a"],
        "expires_at": "2027-03-01T00:00:00Z", "node": 1});
    assert_eq!(whoami(&api, &token).await.body, expected);

    for path in ["/v1/tokens", "/v1/tokens/ci", "/v1/ledger", "/v1/audit", "/v1/cluster"] {
        let response = api.send_as(ADMIN, "GET", path, &Value::Null).await;
        assert_eq!(response.status, 200, "{path}: {}", response.text);
        assert!(!response.text.contains(&token[4..]), "{path}");
    }
    let listed = api.send_as(ADMIN, "GET", "/v1/tokens", &Value::Null).await.body;
    let expected = json!({"name": "ci", "scopes": ["write"], "namespaces": ["a"],
        "created_at": "2026-12-01T00:00:00Z", "created_by": "admin", "rotated_at": "2026-12-01T00:00:00Z",
        "previous_until": null, "expires_at": "2027-03-01T00:00:00Z", "last_used_at": "2026-12-01T00:00:00Z", "previous_used_at": null});
    assert_eq!(listed["items"], json!([expected]));
}

#[tokio::test]
async fn a_deleted_token_is_refused_and_its_name_is_free() {
    let api = node();
    let token = create(&api, &json!({})).await;
    let again = api.send_as(ADMIN, "POST", "/v1/tokens", &json!({"name": "ci", "scopes": ["read"]})).await;
    assert_eq!(again.problem(), (409, "already_exists"));
    for _ in 0..2 {
        assert_eq!(api.send_as(ADMIN, "DELETE", "/v1/tokens/ci", &Value::Null).await.status, 204);
    }
    assert_eq!(whoami(&api, &token).await.problem(), (401, "unauthenticated"));
    let unknown = api.send_as(ADMIN, "POST", "/v1/tokens/ci/rotate", &json!({})).await;
    assert_eq!(unknown.problem(), (404, "not_found"));
    assert_ne!(create(&api, &json!({})).await, token);
}

#[tokio::test]
async fn the_replaced_text_of_a_token_is_accepted_for_the_given_time() {
    let api = node();
    let first = create(&api, &json!({})).await;
    let rotate = async |keep: &str| {
        let body = json!({"keep_previous": keep});
        text_of(&api.send_as(ADMIN, "POST", "/v1/tokens/ci/rotate", &body).await)
    };
    let second = rotate("2h").await;
    for token in [&first, &second] {
        assert_eq!(whoami(&api, token).await.status, 200);
    }

    pass(&api, Span::from_secs(7_200)).await;
    let refused = whoami(&api, &first).await;
    assert_eq!(refused.problem(), (401, "unauthenticated"));
    assert!(refused.text.contains("the text of the token ci was replaced"), "{}", refused.text);

    let third = rotate("0s").await;
    assert_eq!(whoami(&api, &second).await.status, 401);
    assert_eq!(whoami(&api, &third).await.status, 200);
}

#[tokio::test]
async fn an_expired_token_is_refused_with_its_name_and_date() {
    let api = node();
    let token = create(&api, &json!({"expires_in": "1h"})).await;
    assert_eq!(whoami(&api, &token).await.status, 200);
    pass(&api, Span::from_secs(3_600)).await;
    let refused = whoami(&api, &token).await;
    assert_eq!(refused.problem(), (401, "unauthenticated"));
    assert!(refused.text.contains("the token ci expired on 2026-12-01T01:00:00Z"), "{}", refused.text);
    let past = json!({"name": "b", "scopes": ["read"], "expires_at": "2026-12-01T00:00:00Z"});
    let refused = api.send_as(ADMIN, "POST", "/v1/tokens", &past).await;
    assert_eq!(refused.problem(), (422, "invalid_schedule"));
    assert_eq!(refused.body["errors"][0]["pointer"], "/expires_at");
}

#[tokio::test]
async fn a_repeated_creation_returns_a_token_that_works() {
    let leader = node();
    let follower = Api::follower_of(&leader);
    for (name, api) in [("a", &leader), ("b", &follower)] {
        leader.log.faults.inject(Fault::ReplyLost, 1);
        let token = create(api, &json!({"name": name})).await;
        assert_eq!(whoami(api, &token).await.body["principal"], name);
    }

    // The client has not received the first response, and repeats the request.
    let admin = format!("Bearer {ADMIN}");
    let headers = [("authorization", admin.as_str()), ("idempotency-key", "once")];
    let body = json!({"name": "c", "scopes": ["read"]}).to_string();
    let first = leader.send("POST", "/v1/tokens", &headers, &body).await;
    let second = follower.send("POST", "/v1/tokens", &headers, &body).await;
    assert_eq!((first.status.as_u16(), second.status.as_u16()), (201, 201), "{}", second.text);
    assert_eq!(whoami(&leader, &text_of(&first)).await.status, 401);
    assert_eq!(whoami(&leader, &text_of(&second)).await.status, 200);
}

#[tokio::test]
async fn a_user_who_sends_too_many_requests_gets_429_and_the_administrator_does_not() {
    let api = node_with_limit(1);
    let token = create(&api, &json!({})).await;
    let mut limited = 0;
    for _ in 0..100 {
        let response = whoami(&api, &token).await;
        if response.status == 429 {
            limited += 1;
            assert_eq!((response.problem().1, response.header("retry-after")), ("rate_limited", "1"));
            assert!(
                response.text.contains("ci") && response.text.contains("api.rate_limit"),
                "{}",
                response.text
            );
        }
        assert_eq!(whoami(&api, ADMIN).await.status, 200);
    }
    assert!(limited > 0);
}

#[tokio::test]
async fn a_session_cookie_replaces_the_header_until_the_token_is_deleted() {
    let api = node();
    let token = create(&api, &json!({})).await;
    assert_eq!(sign_in(&api, "wrong", &[]).await.problem(), (401, "unauthenticated"));
    let response = sign_in(&api, &token, &[]).await;
    assert_eq!((response.status.as_u16(), &response.body["principal"]), (200, &json!("ci")));
    let cookie = format!("campanile_session={token}");
    assert_eq!(response.header("set-cookie"), format!("{cookie}; Path=/; HttpOnly; SameSite=Strict"));
    let page = [("host", "node1.example"), ("origin", "https://node1.example")];
    assert!(sign_in(&api, &token, &page).await.header("set-cookie").ends_with("; Secure"));

    assert_eq!(who(&api, &[("cookie", &cookie)]).await.body["principal"], "ci");
    assert_eq!(who(&api, &[("cookie", &cookie), ("authorization", "Bearer wrong")]).await.status, 401);
    let foreign = [("cookie", cookie.as_str()), ("sec-fetch-site", "cross-site")];
    assert_eq!(who(&api, &foreign).await.problem(), (403, "forbidden"));

    let signed_out = api.send("DELETE", "/v1/session", &[], "").await;
    assert!(signed_out.header("set-cookie").starts_with("campanile_session=; "), "{signed_out:?}");
    api.send_as(ADMIN, "DELETE", "/v1/tokens/ci", &Value::Null).await;
    assert_eq!(who(&api, &[("cookie", &cookie)]).await.status, 401);
}

#[tokio::test]
async fn a_node_without_a_token_needs_no_session() {
    let response = Api::leader().post("/v1/session", &json!({"token": "any"})).await;
    assert_eq!((response.status.as_u16(), &response.body["principal"]), (200, &json!("anonymous")));
    assert_eq!(response.header("set-cookie"), "");
}

#[tokio::test]
async fn a_token_shows_when_each_of_its_texts_was_last_used() {
    let api = node();
    let uses = async || {
        let token = api.send_as(ADMIN, "GET", "/v1/tokens/ci", &Value::Null).await.body;
        ["last_used_at", "previous_used_at"].map(|field| token[field].is_string())
    };
    let old = create(&api, &json!({})).await;
    assert_eq!(uses().await, [false, false]);
    let rotated = api.send_as(ADMIN, "POST", "/v1/tokens/ci/rotate", &json!({"keep_previous": "1h"})).await;
    assert_eq!(whoami(&api, &text_of(&rotated)).await.status, 200);
    assert_eq!(uses().await, [true, false]);
    assert_eq!(whoami(&api, &old).await.status, 200);
    assert_eq!(uses().await, [true, true]);
}
