//! A queue with two healthy workers and a broken one. It has batches of timers, and a job that soon fails everywhere.
//!
//! Failures end immediately and successes later, so each batch ends with a success.

use serde_json::json;

use super::{Phases, create, pool};
use crate::retrying_client::{Request, RetryingClient};

pub const QUEUE: &str = "fleet";
pub const BROKEN: &str = "broken";
pub const WORKERS: [&str; 3] = ["sound-1", "sound-2", BROKEN];
/// The schedule of the timers.
pub const BATCHES: &str = "fleet/batches";
const DOOMED: &str = "fleet/doomed";
/// From this virtual millisecond on, [`DOOMED`] fails on every worker.
const DOOMED_FROM: u64 = 40_000;
const BATCH: usize = 6;

pub(super) async fn set_timers(mut client: RetryingClient, phases: Phases) {
    for (name, specs) in [(BATCHES, json!([])), (DOOMED, json!([{ "every": "9s" }]))] {
        let body = json!({ "specs": specs, "target": { "queue": { "name": QUEUE } } });
        create(&mut client, &phases, name, body).await;
    }
    while !phases.is_quiet() {
        let key = client.key();
        let timers =
            Vec::from_iter((0..BATCH).map(|n| json!({ "key": format!("{key}-{n}"), "delay": "1s" })));
        let request =
            Request::with("POST", format!("/v1/schedules/{BATCHES}/timers"), json!({ "set": timers }));
        client.send_until_final(&request, Some(key)).await;
        client.pause(10_000, 20_000).await;
    }
}

pub(super) async fn work(mut client: RetryingClient, name: &'static str, phases: Phases) {
    while !phases.is_over() {
        for leased in pool::lease(&mut client, QUEUE, name).await {
            let body = if name == BROKEN || leased["schedule"] == DOOMED && phases.time.moment() > DOOMED_FROM
            {
                json!({ "outcome": "failed", "error": "a program is missing" })
            } else {
                client.pause(200, 600).await;
                json!({ "outcome": "succeeded" })
            };
            pool::report(&mut client, &leased, body).await;
        }
    }
}
