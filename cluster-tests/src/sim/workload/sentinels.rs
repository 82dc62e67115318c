//! Schedules that no client changes, with a recipient that accepts every message. One always works, and the others do not.

use serde_json::{Value, json};

use super::Phases;
use super::names::{SENTINEL_RECIPIENT, SENTINELS};
use crate::sim::history::CallResult;
use crate::sim::retrying_client::{Request, RetryingClient};

/// Creates the schedules. An old format version or a full table can delay that.
pub(super) async fn create(mut client: RetryingClient, phases: Phases) {
    for (name, mut body) in definitions() {
        // It names everything, and so inherits nothing.
        let on = ["failed", "recovered", "missing", "slow"];
        body["notify"] = json!({ "webhook": SENTINEL_RECIPIENT, "on": on, "after_failures": 1 });
        let request = Request::with("PUT", format!("/v1/schedules/{SENTINELS}/{name}"), body);
        while !phases.is_quiet() {
            let key = client.key();
            if matches!(client.send_until_final(&request, Some(key)).await.0, CallResult::Ok(..)) {
                break;
            }
            client.pause(2_000, 8_000).await;
        }
    }
}

fn definitions() -> [(&'static str, Value); 4] {
    let every = |period: &str| json!([{ "every": period }]);
    let call = |place: &str| json!({ "webhook": { "url": format!("http://{place}.example/{place}"), "timeout": "2s" } });
    let again = json!({ "max_attempts": 100, "initial": "1s", "max": "8s" });
    let all = json!({ "mode": "all", "window": "unlimited" });
    [
        ("steady", json!({ "specs": every("5s"), "target": call("ok"), "retry": again, "catch_up": all })),
        ("fails", json!({ "specs": every("30s"), "target": call("bad"), "retry": { "max_attempts": 1 } })),
        ("stuck", json!({ "specs": every("7s"), "target": call("gone"), "retry": again, "overlap": "skip" })),
        ("unserved", json!({ "specs": every("40s"), "target": { "queue": { "name": "unserved" } } })),
    ]
}
