//! A job whose worker follows the rules of a supervisor, while its machine is killed, frozen or cut off.
//!
//! The worker measures its lease from before each request. Unless the lease says otherwise, the work ends before that.

use std::time::Duration;

use serde_json::json;

use super::{LeaseTask, WorkerBehavior};
use crate::sim::history::{CallResult, SimMillis};
use crate::sim::retrying_client::Request;

/// Works on a lease, and returns the outcome to report once a node can be reached. `None` if the machine is lost.
pub(super) async fn work(task: &mut LeaseTask) -> Option<&'static str> {
    let (ttl, started) = (task.ttl.as_millis() as u64, now(task));
    let rng = &mut task.client.rng;
    let trouble_from = started + rng.below(ttl);
    let trouble = trouble_from..trouble_from + ttl + rng.below(3_000);
    let mut done_at = started + rng.below(2 * ttl + 5_000);
    let (mut lease_end, mut worked_until) = (task.asked_at + ttl, started);
    let outcome = loop {
        let stops_at = if task.may_outlive_lease { done_at } else { done_at.min(lease_end) };
        let is_unreachable = trouble.contains(&now(task));
        if now(task) >= stops_at || task.phases.is_over() {
            break Some(if worked_until >= done_at { "succeeded" } else { "timed_out" });
        }
        match task.behavior {
            WorkerBehavior::Killed if is_unreachable => break None,
            WorkerBehavior::Frozen if is_unreachable => {
                done_at += trouble.end - now(task);
                sleep_until(task, trouble.end).await;
                continue;
            }
            _ => {}
        }
        let (sent, next) = (now(task), stops_at.min(now(task) + ttl / 3));
        let response = if is_unreachable { CallResult::Unknown } else { heartbeat(task, next - sent).await };
        let must_stop = match response {
            CallResult::Ok(_, body) => {
                lease_end = sent + ttl;
                body["stop"] == true
            }
            CallResult::Fail(_, code) => code == "lease_lost",
            CallResult::Unknown => false,
        };
        if !must_stop {
            sleep_until(task, next).await;
        }
        worked_until = now(task).min(next);
        if must_stop {
            break Some("cancelled");
        }
    };
    task.held(|held| held.worked_until = Some(worked_until).filter(|until| *until > started));
    if outcome.is_some() && trouble.contains(&now(task)) {
        sleep_until(task, trouble.end).await;
    }
    outcome
}

async fn heartbeat(task: &mut LeaseTask, within: u64) -> CallResult {
    let body = json!({ "ttl": format!("{}s", task.ttl.as_secs()) });
    let request = Request::with("POST", format!("/v1/leases/{}/heartbeat", task.lease), body);
    task.client.send(&request, None, Duration::from_millis(within)).await.0
}

fn now(task: &LeaseTask) -> SimMillis {
    task.client.api_network().moment()
}

async fn sleep_until(task: &mut LeaseTask, moment: SimMillis) {
    tokio::time::sleep(Duration::from_millis(moment.saturating_sub(now(task)))).await;
}
