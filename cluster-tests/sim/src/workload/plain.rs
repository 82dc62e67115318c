//! Jobs that set no policy, and that no client changes. [`crate::invariants`] checks the promises of the defaults with them.
//!
//! [`QUEUE`] has a healthy worker, and one that is killed and cut off. The only worker of [`LATE_QUEUE`] starts late.

use campanile_core::primitives::time::{Span, Timestamp};
use serde_json::{Value, json};

use super::Phases;
use super::generators::later;
use crate::history::CallResult;
use crate::retrying_client::{Request, RetryingClient};

pub const NAMESPACE: &str = "plain";
pub const QUEUE: &str = "plain";
pub const LATE_QUEUE: &str = "plain-late";
pub const FAILING_WORKER: &str = "failing";
/// The job that also gets triggers, timers, backfills and follow-ups.
pub const BUSY: &str = "busy";
/// The longest work of a job, in milliseconds. It is longer than the interval of the jobs.
pub const LONGEST_JOB: u64 = 9_000;

/// Returns the jobs. Those with an end have `left` milliseconds at most.
fn definitions(client: &mut RetryingClient, now: Timestamp, left: u64) -> [(&'static str, Value); 12] {
    let command = |queue| json!({ "command": { "run": "true", "queue": queue } });
    let webhook = |path| json!({ "webhook": { "url": format!("http://plain-{path}.example/{path}") } });
    let every = |every, target| json!({ "specs": [{ "every": every }], "target": target });
    let mut ending = |target| {
        let end_at = later(now, client.rng.below(left.max(1)));
        json!({ "specs": [{ "every": "7s" }], "end_at": end_at, "target": target })
    };
    let in_queue = || json!({ "queue": { "name": QUEUE } });
    let source = json!({ "specs": [{ "every": "8s" }], "target": webhook("ok"), "on_success": { "schedule": format!("{NAMESPACE}/{BUSY}") } });
    let dependent = json!({ "after": ["source"], "period": { "every": "8s" }, "target": in_queue() });
    [
        (BUSY, every("6s", in_queue())),
        ("source", source),
        ("dependent", dependent),
        ("command", every("4s", command(QUEUE))),
        ("function", every("5s", json!({ "queue": { "name": QUEUE } }))),
        ("webhook", every("3s", webhook("slow"))),
        ("long-webhook", every("90s", webhook("long"))),
        ("ping", every("60s", json!({ "ping": { "grace": "5s" } }))),
        ("ending-command", ending(command(LATE_QUEUE))),
        ("ending-function", ending(json!({ "queue": { "name": LATE_QUEUE } }))),
        ("ending-webhook", ending(webhook("ok"))),
        ("one-off", json!({ "specs": [{ "at": later(now, left / 2) }], "target": command(LATE_QUEUE) })),
    ]
}

/// Creates the jobs, as soon as the cluster has their defaults.
pub(super) async fn create(mut client: RetryingClient, phases: Phases) {
    let probe = json!({ "specs": [], "overlap": "auto", "target": { "queue": { "name": QUEUE } } });
    super::create(&mut client, &phases, "plain-probe/job", probe).await;
    let left = phases.quiet_from.saturating_sub(phases.time.moment());
    for (name, body) in definitions(&mut client, phases.time.now(), left) {
        let request = Request::with("PUT", format!("/v1/schedules/{NAMESPACE}/{name}"), body);
        while !phases.is_quiet() {
            let key = client.key();
            // A one-off time can have passed by now.
            if matches!(
                client.send_until_final(&request, Some(key)).await.0,
                CallResult::Ok(..) | CallResult::Fail(422, _)
            ) {
                break;
            }
            client.pause(500, 2_000).await;
        }
    }
    while !phases.is_quiet() {
        let (request, key) = (further_run(&mut client, phases.time.now()), client.key());
        client.send_until_final(&request, Some(key)).await;
        client.pause(2_000, 12_000).await;
    }
}

/// Returns a request that starts the busy job in another way than by its times.
fn further_run(client: &mut RetryingClient, now: Timestamp) -> Request {
    let name = if client.rng.percent(70) { BUSY } else { "source" };
    let path = format!("/v1/schedules/{NAMESPACE}/{name}");
    match client.rng.below(5) {
        0 => Request::with("POST", format!("{path}/trigger"), json!({ "payload": { "order": 1 } })),
        1 => Request::with(
            "POST",
            format!("{path}/timers"),
            json!({ "set": [{ "key": "order", "delay": "1s" }] }),
        ),
        2 => {
            let [after, until] = [40, 20].map(|secs| later(now - Span::from_secs(secs), 0));
            let body = json!({ "schedule": format!("{NAMESPACE}/{name}"), "after": after, "until": until, "refire": true });
            Request::with("POST", "/v1/backfills".into(), body)
        }
        _ => Request::with("POST", format!("{path}/trigger"), json!({})),
    }
}
