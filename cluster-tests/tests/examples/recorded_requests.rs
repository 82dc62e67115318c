//! Records real webhook requests and sends them again: unchanged, late or manipulated.

use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use campanile_cluster_tests::{api, wait::wait_for};
use campanile_testkit::receiver::Receiver;

const WITHIN: Duration = Duration::from_secs(60);

/// A webhook request as the cluster sent it.
#[derive(Debug, Clone)]
pub(crate) struct Delivery {
    headers: HeaderMap,
    body: Bytes,
}

/// Records requests. Dropping it closes its port.
pub(crate) struct Capture(Receiver);

impl Capture {
    pub(crate) fn start() -> Self {
        Self(Receiver::start(|_| StatusCode::NO_CONTENT))
    }

    pub(crate) fn url(&self) -> String {
        format!("{}/", self.0.url())
    }

    fn caught(&self) -> Vec<Delivery> {
        self.0
            .requests()
            .into_iter()
            .map(|it| Delivery { headers: it.headers, body: it.text.into() })
            .collect()
    }

    /// Waits for two firings and returns them by their fencing token.
    pub(crate) async fn two_firings(&self) -> [Delivery; 2] {
        wait_for("two captured firings", WITHIN, async || {
            let mut caught = self.caught();
            caught.sort_by_key(Delivery::fencing_token);
            let older = caught.first()?;
            let newer = caught.iter().find(|one| one.text("webhook-id") != older.text("webhook-id"))?;
            Some([older.clone(), newer.clone()])
        })
        .await
    }

    /// Waits for a request with this many signatures, and returns the newest, which has the greatest fencing token.
    pub(crate) async fn next_with_signatures(&self, count: usize) -> Delivery {
        let what = format!("a captured firing with {count} signatures");
        wait_for(&what, WITHIN, async || {
            let caught = self.caught();
            let signatures = |one: &&Delivery| one.text("webhook-signature").split(' ').count();
            caught.iter().rev().find(|one| signatures(one) == count).cloned()
        })
        .await
    }
}

impl Delivery {
    pub(crate) fn with_body(mut self, body: &'static str) -> Self {
        self.body = Bytes::from_static(body.as_bytes());
        self
    }

    /// Changes the value of a header.
    pub(crate) fn with(mut self, name: &'static str, change: impl FnOnce(&str) -> String) -> Self {
        let value = change(self.text(name)).parse().unwrap();
        self.headers.insert(HeaderName::from_static(name), value);
        self
    }

    pub(crate) fn without(mut self, name: &'static str) -> Self {
        self.headers.remove(name).unwrap();
        self
    }

    /// Sends it to a receiver and returns the status of the response.
    pub(crate) async fn send(&self, url: &str) -> u16 {
        let mut headers = self.headers.clone();
        // These headers belong to the original connection.
        for name in ["host", "content-length"] {
            headers.remove(name);
        }
        let request = api::client().post(url).headers(headers).body(self.body.clone());
        request.send().await.unwrap().status().as_u16()
    }

    fn fencing_token(&self) -> u64 {
        self.text("campanile-fencing-token").parse().unwrap()
    }

    fn text(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}
