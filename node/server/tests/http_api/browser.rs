//! Tests the security headers, and that a node rejects requests of other web pages.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, Request};
use tower::ServiceExt;

use crate::fake_api::{Api, minutely};
use crate::http_api::access::{authenticator, with};

/// The headers of every response.
const HEADERS: [(&str, &str); 8] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "frame-ancestors 'none'"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("permissions-policy", "camera=()"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

async fn head(api: &Api, method: &str, path: &str) -> (u16, HeaderMap) {
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    let response = api.router.clone().oneshot(request).await.unwrap();
    (response.status().as_u16(), response.headers().clone())
}

#[tokio::test]
async fn every_response_has_the_security_headers() {
    let (open, closed) = (Api::leader(), Api::with_authenticator(authenticator()));
    let broken = with(|app| app.hosts = Arc::new(|| panic!("a defect")));
    let mut requests = vec![
        (&open, "GET", "/".to_owned(), 200),
        (&open, "GET", "/livez".into(), 200),
        (&open, "GET", "/readyz".into(), 200),
        (&open, "GET", "/metrics".into(), 200),
        (&open, "GET", "/v1/openapi.json".into(), 200),
        (&open, "GET", "/nothing".into(), 404),
        (&open, "BREW", "/v1/schedules".into(), 405),
        (&broken, "GET", "/v1/hosts".into(), 500),
    ];
    let document = open.get("/v1/openapi.json").await.body;
    for (path, item) in document["paths"].as_object().unwrap() {
        let path = path.replace(['{', '}'], "");
        for method in item.as_object().unwrap().keys() {
            let method = ["GET", "PUT", "POST", "PATCH", "DELETE"]
                .into_iter()
                .find(|known| known.eq_ignore_ascii_case(method));
            requests.push((&open, method.unwrap(), path.clone(), 0));
            let needs_token = !path.starts_with("/v1/session");
            requests.push((&closed, method.unwrap(), path.clone(), if needs_token { 401 } else { 0 }));
        }
    }
    assert!(requests.len() > 120, "{} requests", requests.len());
    for (api, method, path, expected) in requests {
        let (status, headers) = head(api, method, &path).await;
        assert!(expected == 0 || status == expected, "{method} {path}: {status}");
        for (name, value) in HEADERS {
            // Browsers keep the files of the dashboard, but ask each time whether they have changed.
            let value = if path == "/" && name == "cache-control" { "no-cache" } else { value };
            let found = headers.get(name).map_or("", |value| value.to_str().unwrap());
            assert!(found.contains(value), "{method} {path}: {name}: {found}");
        }
    }
}

#[tokio::test]
async fn a_node_rejects_requests_from_other_websites() {
    let (open, closed) = (Api::leader(), Api::with_authenticator(authenticator()));
    const OWN: (&str, &str) = ("host", "127.0.0.1:7700");
    // Without a token, and with one.
    for (headers, is_allowed, is_allowed_with_token) in [
        (&[][..], true, true),
        (&[OWN], true, true),
        (&[("host", "localhost")], true, true),
        (&[("host", "[::1]:7700")], true, true),
        (&[("host", "rebind.evil.example")], false, true),
        (&[("host", "localhost.evil.example:7700")], false, true),
        (&[("host", "127.0.0.1.evil.example")], false, true),
        (&[("host", "")], false, true),
        (&[OWN, ("sec-fetch-site", "same-origin"), ("origin", "http://127.0.0.1:7700")], true, true),
        (&[OWN, ("sec-fetch-site", "none")], true, true),
        (&[OWN, ("sec-fetch-site", "same-site"), ("origin", "http://127.0.0.1:3000")], false, false),
        (&[OWN, ("sec-fetch-site", "cross-site")], false, false),
        (&[OWN, ("origin", "http://127.0.0.1:7700")], true, true),
        (&[OWN, ("origin", "https://evil.example")], false, false),
        (&[OWN, ("origin", "null")], false, false),
    ] {
        let put = open.send("PUT", "/v1/schedules/a/b", headers, &minutely().to_string()).await;
        let read = open.send("GET", "/v1/schedules", headers, "").await;
        for response in [put, read] {
            match is_allowed {
                true => assert!(response.status.is_success(), "{headers:?}: {}", response.text),
                false => assert_eq!(response.problem(), (403, "forbidden"), "{headers:?}"),
            }
        }
        let with_token = [headers, &[("authorization", "Bearer right")]].concat();
        let status = if is_allowed_with_token { 200 } else { 403 };
        assert_eq!(closed.send("GET", "/v1/schedules", &with_token, "").await.status, status, "{headers:?}");
    }
}

#[tokio::test]
async fn cross_site_links_to_the_dashboard_work_and_foreign_host_names_are_rejected() {
    let api = Api::leader();
    let link = [("host", "localhost:7700"), ("sec-fetch-site", "cross-site")];
    assert_eq!(api.send("GET", "/", &link, "").await.status, 200);
    assert_eq!(api.send("GET", "/", &[("host", "rebind.evil.example")], "").await.status, 403);
}

#[tokio::test]
async fn a_body_needs_the_media_type_of_its_operation() {
    let api = Api::leader();
    let (body, path) = (minutely().to_string(), "/v1/schedules/a/b");
    for media in ["", "text/plain", "application/x-www-form-urlencoded", "text/json", "application/yaml"] {
        let response = api.send("PUT", path, &[("content-type", media)], &body).await;
        assert_eq!(response.problem(), (415, "unsupported_media_type"), "{media}");
        assert!(response.text.contains("`Content-Type: application/json`"), "{}", response.text);
    }
    for (method, path, media, body) in [
        ("PUT", path, "application/json; charset=utf-8", body.as_str()),
        ("PATCH", path, "application/merge-patch+json", "{}"),
        ("PATCH", path, "Application/JSON", "{}"),
        ("POST", "/v1/schedules/a/b/pause", "", ""),
        (
            "PUT",
            "/v1/calendars/c",
            "text/calendar",
            "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:20301224\nEND:VEVENT\nEND:VCALENDAR",
        ),
    ] {
        let response = api.send(method, path, &[("content-type", media)], body).await;
        assert!(response.status.is_success(), "{method} {path} {media}: {}", response.text);
    }
}

#[tokio::test]
async fn an_unsupported_method_returns_405_even_if_headers_are_invalid() {
    let api = Api::leader();
    let headers = [("idempotency-key", "a b"), ("content-type", "text/plain")];
    assert_eq!(api.send("POST", "/v1/calendars/x", &headers, "x").await.problem().0, 405);
    assert_eq!(api.send("PUT", "/v1/nothing", &headers, "x").await.problem().0, 404);
}
