//! A leased firing whose worker writes output.

use serde_json::{Value, json};

use super::{Api, Response, minutely};

pub(crate) const BYTES: [(&str, &str); 1] = [("content-type", "application/octet-stream")];

pub(crate) struct Leased {
    pub(crate) id: String,
    pub(crate) firing: String,
}

/// Creates a schedule for a queue, and leases its first firing.
pub(crate) async fn first_lease(api: &Api) -> Leased {
    let mut body = minutely();
    body["target"] = json!({"queue": {"name": "batch"}});
    body["retry"] = json!({"max_attempts": 3, "initial": "1s"});
    api.put("/v1/schedules/a/b", &body).await;
    api.next_minute();
    lease(api).await
}

pub(crate) async fn lease(api: &Api) -> Leased {
    let leases = api.post("/v1/queues/batch/lease", &json!({"worker": "w-1"})).await.body;
    let text = |name: &str| leases[0][name].as_str().unwrap().to_owned();
    Leased { id: text("lease"), firing: text("firing") }
}

impl Leased {
    pub(crate) async fn write(&self, api: &Api, query: &str, text: &str) -> Response {
        api.send("PUT", &format!("/v1/leases/{}/output?{query}", self.id), &BYTES, text).await
    }

    pub(crate) async fn settle(&self, api: &Api, report: Value) -> Response {
        api.post(&format!("/v1/leases/{}/settle", self.id), &report).await
    }

    pub(crate) async fn read(&self, api: &Api, query: &str) -> Response {
        api.get(&format!("/v1/firings/{}/output{query}", self.firing)).await
    }
}
