//! A queue with a [real worker](crate::worker) that is healthy, a bad one, and two schedules that no client changes.
//!
//! The bad worker alternates between failing everything, refusing everything, and dying while its request waits.

use std::time::Duration;

use serde_json::{Value, json};

use super::Phases;
use crate::history::CallResult;
use crate::retrying_client::{Request, RetryingClient, is_final};

pub const QUEUE: &str = "pool";
pub const HEALTHY: &str = "healthy";
pub const BAD: &str = "bad";
/// The error of the bad worker when it has started nothing.
pub const REFUSAL: &str = "it does not allow the user";

/// How long a request of the bad worker waits for work, in seconds.
const WAIT: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Defect {
    Fails,
    Refuses,
    Dies,
}

/// Returns the schedules of the queue.
pub(super) fn definitions() -> [(&'static str, Value); 2] {
    let job = |every: &str, delivery: &str| {
        json!({ "specs": [{ "every": every }], "target": { "queue": { "name": QUEUE } }, "delivery": delivery,
            "retry": { "max_attempts": 2 } })
    };
    [("retried-once", job("6s", "at_least_once")), ("at-most-once", job("11s", "at_most_once"))]
}

pub(super) async fn run_bad(mut client: RetryingClient, phases: Phases) {
    while !phases.is_quiet() {
        let defect = client.rng.pick(&[Defect::Fails, Defect::Refuses, Defect::Dies]);
        let sent_at = phases.time.moment();
        let leases = lease(&mut client, QUEUE, BAD).await;
        if defect == Defect::Dies && phases.time.moment() > sent_at + 1_000 {
            client.pause(2_000, 6_000).await;
            continue;
        }
        let body = match defect {
            Defect::Refuses => json!({ "outcome": "failed", "error": REFUSAL, "refused": true }),
            Defect::Fails | Defect::Dies => json!({ "outcome": "retry", "error": "its disk is full" }),
        };
        for lease in leases {
            report(&mut client, &lease, body.clone()).await;
        }
    }
}

pub(super) async fn lease(client: &mut RetryingClient, queue: &str, worker: &str) -> Vec<Value> {
    let body = json!({ "worker": worker, "max": 2, "ttl": "20s", "wait": format!("{WAIT}s") });
    let request = Request::with("POST", format!("/v1/queues/{queue}/lease"), body).asking_again();
    let key = client.key();
    for _ in 0..3 {
        match client.send(&request, Some(key.clone()), Duration::from_secs(WAIT + 2)).await.0 {
            CallResult::Ok(_, leases) => return leases.as_array().cloned().unwrap_or_default(),
            _ => client.pause(200, 1_000).await,
        }
    }
    Vec::new()
}

pub(super) async fn report(client: &mut RetryingClient, leased: &Value, body: Value) {
    let lease = leased["lease"].as_str().expect("the id of a lease");
    let request = Request::with("POST", format!("/v1/leases/{lease}/settle"), body);
    for _ in 0..6 {
        if is_final(&client.send(&request, None, Duration::from_secs(3)).await.0) {
            return;
        }
        client.pause(100, 1_000).await;
    }
}
