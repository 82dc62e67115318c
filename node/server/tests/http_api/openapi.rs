//! Tests that the committed OpenAPI document matches the handlers, and that each of its paths exists.

use std::path::Path;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use serde_json::Value;
use tower::ServiceExt;

use crate::fake_api::Api;

#[test]
fn the_committed_document_matches_the_handlers() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/openapi.json");
    let generated = format!("{:#}\n", campanile_server::http::openapi_document());
    if std::env::var_os("OPENAPI_UPDATE").is_some() {
        std::fs::write(&path, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == generated,
        "node/tests/openapi.json does not match the handlers; if the change is intended (v1 allows only additions), run\n\
         OPENAPI_UPDATE=1 cargo test --test server_tests http_api::openapi"
    );
}

#[tokio::test]
async fn every_operation_is_served_and_has_a_summary() {
    // The requests after the transfer of the leadership time out, which also shows that they are served.
    let limit = std::time::Duration::from_millis(100);
    let api = Api::with_options(|options| (options.write_timeout, options.read_timeout) = (limit, limit));
    let document = api.get("/v1/openapi.json").await.body;
    assert_eq!(document["openapi"], "3.1.0");
    let mut operations = 0;
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            operations += 1;
            assert!(operation["summary"].as_str().is_some_and(|text| !text.is_empty()), "{method} {path}");
            assert!(
                operation["responses"]["default"]["content"]["application/problem+json"].is_object(),
                "{path}"
            );
            let path = path
                .replace("{namespace}", "a")
                .replace("{name}", "b")
                .replace("{id}", "1")
                .replace("{key}", "1")
                .replace("{lease}", "1")
                .replace("{session}", "1")
                .replace("{firing}", "1");
            let request = Request::builder().method(method.to_uppercase().as_str()).uri(&path);
            let response = api.router.clone().oneshot(request.body(Body::from("[]")).unwrap()).await.unwrap();
            assert_ne!(response.status(), 405, "{method} {path}");
            // Read only error responses: others may be binary or endless.
            if response.status() == 404 {
                let text = to_bytes(response.into_body(), usize::MAX).await.unwrap();
                let text = String::from_utf8_lossy(&text);
                assert!(!text.contains("there is no path"), "{method} {path}: {text}");
            }
        }
    }
    assert_eq!(operations, 124);
}

#[test]
fn every_reference_in_the_document_resolves() {
    let document = campanile_server::http::openapi_document();
    let mut todo = vec![&document];
    while let Some(value) = todo.pop() {
        match value {
            Value::Object(map) => {
                if let Some(Value::String(reference)) = map.get("$ref") {
                    let pointer = reference.strip_prefix('#').unwrap();
                    assert!(document.pointer(pointer).is_some(), "{reference}");
                }
                todo.extend(map.values());
            }
            Value::Array(items) => todo.extend(items),
            _ => {}
        }
    }
}
