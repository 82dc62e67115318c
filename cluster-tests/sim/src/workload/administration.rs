//! Requests about the cluster and its teams: freezes, silences, limits, recipients, tokens, deployments and workers.

use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Rng;
use serde_json::{Value, json};

use super::generators::{self, later};
use super::{CLIENTS, WORKERS, names};
use crate::retrying_client::Request;

/// Returns a random request.
pub(super) fn draw(rng: &mut Rng, now: Timestamp) -> Request {
    match rng.below(26) {
        0..4 => window("freezes", rng, now),
        4..7 => window("silences", rng, now),
        7..11 => limits(rng),
        11..13 => recipients(rng),
        13..17 => token(rng),
        17..20 => application(rng),
        20..22 => {
            let path = format!("/v1/applications/sets/shop/deployments/{}", rng.pick(&names::DEPLOYMENTS));
            match rng.pick(&[None, Some("1"), Some("2")]) {
                Some(process) if rng.percent(30) => {
                    Request::bare("DELETE", format!("{path}?process={process}"))
                }
                process => {
                    Request::with("PUT", path, json!({ "force": rng.percent(30), "process": process }))
                }
            }
        }
        _ => {
            let path = worker_path(rng.below(WORKERS as u64) as usize);
            Request::bare("POST", format!("{path}/{}", rng.pick(&["forget", "pause", "resume", "resume"])))
        }
    }
}

/// Declares a task under one of two names, a schedule that follows it and is renamed with it, and one that runs after that.
fn application(rng: &mut Rng) -> Request {
    let [name, former] = rng.pick(&[["render", "deliver"], ["deliver", "render"]]);
    let target = |handler| json!({ "queue": { "name": names::QUEUES[0], "handler": handler } });
    let task = json!({
        "namespace": "sets", "name": name, "formerly": [former], "specs": [], "target": target(name),
        "retry": { "max_attempts": 1 + rng.below(5) }, "labels": { "application": "shop" },
    });
    let caller = json!({
        "namespace": "sets", "name": format!("call-{name}"), "formerly": [format!("call-{former}")],
        "specs": [{ "every": "10s" }], "target": target(former),
        "labels": { "application": "shop", "campanile.settings": "task" },
    });
    let dependent = json!({
        "namespace": "sets", "name": "after-call", "target": target(name), "labels": { "application": "shop" },
        "specs": [], "after": [format!("call-{}", rng.pick(&[name, former]))], "period": { "every": "20s" },
    });
    let query = if rng.percent(20) { "?only=missing_tasks" } else { "" };
    let body = json!({ "schedules": [task, caller, dependent], "prune_label": "application=shop" });
    Request::with("POST", format!("/v1/apply{query}"), body)
}

/// Creates, changes or ends a freeze or a silence. Each has ended before the final checks.
fn window(kind: &str, rng: &mut Rng, now: Timestamp) -> Request {
    let path = format!("/v1/{kind}/{}", rng.pick(&names::WINDOWS));
    if rng.percent(35) {
        return Request::bare("DELETE", path);
    }
    let from = if rng.percent(30) { 1 + rng.below(8_000) } else { 0 };
    let mut body = json!({ "until": later(now, from + 1_000 + rng.below(16_000)) });
    if from > 0 {
        body["from"] = later(now, from);
    }
    if rng.percent(65) {
        body["namespace"] = rng.pick(&names::NAMESPACES).into();
    }
    if rng.percent(40) {
        body["labels"] = generators::labels(rng);
    }
    if kind == "freezes" && rng.percent(40) {
        body[rng.pick(&["catch_up", "run_once"])] = true.into();
    }
    Request::with("PUT", path, body)
}

/// Sets limits that the namespace can reach, or removes them.
fn limits(rng: &mut Rng) -> Request {
    let mut body = json!({});
    for (name, max) in [("schedules", 24), ("timers", 6), ("firings", 30)] {
        if rng.percent(30) {
            body[name] = json!(1 + rng.below(max));
        }
    }
    Request::with("PUT", format!("/v1/namespaces/{}/limits", rng.pick(&names::NAMESPACES)), body)
}

fn recipients(rng: &mut Rng) -> Request {
    let path = match rng.percent(25) {
        true => "/v1/recipients".to_owned(),
        false => format!("/v1/recipients/{}", rng.pick(&names::NAMESPACES)),
    };
    match rng.percent(30) {
        true => Request::bare("DELETE", path),
        false => Request::with("PUT", path, generators::notify(rng)),
    }
}

fn token(rng: &mut Rng) -> Request {
    let name = rng.pick(&names::TOKENS);
    match rng.below(4) {
        0 => Request::bare("DELETE", format!("/v1/tokens/{name}")),
        1 => {
            let body = json!({ "keep_previous": rng.pick(&["0s", "10s"]) });
            Request::with("POST", format!("/v1/tokens/{name}/rotate"), body)
        }
        _ => {
            let expires_in: Value = rng.percent(30).then_some("20s").into();
            let body =
                json!({ "name": name, "scopes": [rng.pick(&["read", "write"])], "expires_in": expires_in });
            Request::with("POST", "/v1/tokens".into(), body)
        }
    }
}

pub(super) fn worker_path(index: usize) -> String {
    let number = CLIENTS + index;
    format!("/v1/queues/{}/workers/{}", names::QUEUES[number % names::QUEUES.len()], names::worker(number))
}
