//! Tests how a node serves the dashboard and the manual. Without `make ui`, there are only the pages that say how to build them.

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use tower::ServiceExt;

use crate::fake_api::Api;

const FILES: [&str; 3] = ["/", "/app.js", "/app.css"];

/// Returns the headers and the body of a file for a browser with this `Accept-Encoding`.
async fn download(api: &Api, path: &str, encodings: &str) -> (HeaderMap, Vec<u8>) {
    let request = Request::builder().uri(path).header("accept-encoding", encodings).body(Body::empty());
    let response = api.router.clone().oneshot(request.unwrap()).await.unwrap();
    let headers = response.headers().clone();
    (headers, to_bytes(response.into_body(), usize::MAX).await.unwrap().to_vec())
}

#[tokio::test]
async fn the_policy_of_the_dashboard_allows_only_files_of_the_node() {
    let api = Api::leader();
    let page = api.get("/").await;
    assert_eq!((page.status.as_u16(), page.header("content-type")), (200, "text/html; charset=utf-8"));
    let policy = page.header("content-security-policy");
    for part in ["default-src 'none'", "script-src 'self'", "style-src 'self'", "connect-src 'self'"] {
        assert!(policy.contains(part) && !policy.contains("unsafe"), "{policy}");
    }
    for forbidden in ["style=", "<style", "<script>", "onclick", "https://"] {
        assert!(!page.text.contains(forbidden), "the policy forbids {forbidden}: {}", page.text);
    }
}

#[tokio::test]
async fn a_browser_downloads_a_file_of_the_dashboard_only_if_it_has_changed() {
    let api = Api::leader();
    let is_built = api.get("/app.js").await.status == 200;
    for path in FILES.into_iter().filter(|path| is_built || *path == "/") {
        let first = api.get(path).await;
        assert_eq!((first.status.as_u16(), first.header("cache-control")), (200, "no-cache"), "{path}");
        let tag = first.header("etag");
        let weak = format!("\"other\", W/{tag}");
        for (known, status) in [(tag, 304), (&*weak, 304), ("\"other\"", 200)] {
            let again = api.send("GET", path, &[("if-none-match", known)], "").await;
            assert_eq!(again.status, status, "{path}: {known}");
            assert_eq!(
                (again.text.is_empty(), again.header("etag")),
                (status == 304, tag),
                "{path}: {known}"
            );
        }
    }
}

#[tokio::test]
async fn the_dashboard_is_compressed_for_browsers_that_accept_it() {
    let api = Api::leader();
    if api.get("/app.js").await.status != 200 {
        return assert!(std::env::var_os("CI").is_none(), "the dashboard is not built: run `make ui`");
    }
    for path in FILES {
        let (headers, plain) = download(&api, path, "br, gzip;q=0").await;
        assert!(!headers.contains_key("content-encoding"), "{path}");
        let (compressed_headers, compressed) = download(&api, path, "gzip, deflate, br").await;
        assert_eq!(compressed_headers["content-encoding"], "gzip", "{path}");
        assert!(compressed.starts_with(&[0x1f, 0x8b]) && compressed.len() < plain.len(), "{path}");
        assert_ne!(headers["etag"], compressed_headers["etag"], "{path}");
    }
}

#[tokio::test]
async fn the_manual_is_served_also_to_a_link_from_another_website() {
    let api = Api::leader();
    let link = [("sec-fetch-site", "cross-site")];
    assert_eq!(api.send("GET", "/docs", &link, "").await.header("location"), "docs/");
    let page = api.send("GET", "/docs/guides/workers.html", &link, "").await;
    if page.status != 200 {
        assert!(page.text.contains("docs/guides/workers.md"), "{}", page.text);
        return assert!(std::env::var_os("CI").is_none(), "the manual is not built: run `make manual`");
    }
    assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
    assert_eq!(page.header("content-security-policy"), api.get("/").await.header("content-security-policy"));
    assert!(api.get("/docs/").await.text.contains("guides/workers.html"));
    for missing in ["/docs/nothing", "/docs/../app.js", "/docs/%2e%2e/app.js", "/docs/guides/"] {
        assert_eq!(api.get(missing).await.status, 404, "{missing}");
    }
}
