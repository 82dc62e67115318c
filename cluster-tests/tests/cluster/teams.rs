//! Secrets in jobs, maintenance, pings and scheduled backups, on real nodes.

mod backups;
mod maintenance;
mod pings;
mod secrets;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, Uri};
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::wait::wait_for;
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(60);

/// A server that keeps the path and the body of each request. It refuses `/echo`, and repeats its `Authorization`.
struct Inbox {
    url: String,
    received: Arc<Mutex<Vec<(String, String)>>>,
}

impl Inbox {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let inbox =
            Self { url: format!("http://{}", listener.local_addr().unwrap()), received: Arc::default() };
        let received = inbox.received.clone();
        let router =
            axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: String| async move {
                received.lock().unwrap().push((uri.path().to_owned(), body));
                match uri.path() {
                    "/echo" => (StatusCode::FORBIDDEN, format!("refused {:?}", headers["authorization"])),
                    _ => (StatusCode::OK, String::new()),
                }
            });
        tokio::spawn(axum::serve(listener, router).into_future());
        inbox
    }

    fn bodies(&self, path: &str) -> Vec<String> {
        self.received
            .lock()
            .unwrap()
            .iter()
            .filter(|(own, _)| own == path)
            .map(|(_, body)| body.clone())
            .collect()
    }
}

async fn post(api: &Api, path: &str) -> Value {
    let response = api.post(path, &serde_json::json!({})).await.unwrap();
    assert!(response.is_success(), "{path}: {}", response.body);
    response.body
}

/// Waits until a response fulfils a condition, and returns it.
async fn until(api: &Api, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(path, WITHIN, async || Some(api.get(path).await.ok()?.body).filter(&condition)).await
}

/// Triggers a schedule, and returns its firing when that has this state.
async fn run(api: &Api, schedule: &str, state: &str) -> Value {
    let firing = post(api, &format!("/v1/schedules/{schedule}/trigger")).await;
    until(api, &format!("/v1/firings/{}", firing["id"].as_str().unwrap()), |firing| firing["state"] == state)
        .await
}
