//! Counts how often each operation of the workload occurred.

use std::collections::BTreeMap;

use crate::history::{Call, CallResult, Condition, History, JobEnd, LeaseResult};

/// The requests that a large sweep must reach, as far as the operations in the log do not tell them apart.
pub const WANTED: &[&str] = &[
    "schedule created",
    "schedule replaced",
    "schedule patched",
    "timer set",
    "timer moved",
    "timer cancelled",
    "timers changed together",
    "watermark set",
    "firing run again",
    "ping at a secret URL",
    "set of a deployment applied",
    "worker signed off",
    "leases asked for with results",
    "dead letters run again",
    "schedule read",
    "schedules listed",
    "firings listed",
    "firing read",
    "next read",
    "revisions read",
    "queue read",
    "backfills listed",
    "dead letters listed",
    "calendars listed",
    "incidents listed",
    "ledger read",
    "cluster read",
    "leases asked for",
    "lease beaten",
    "lease settled",
    "lease requeued",
    "condition held",
    "condition refused",
    "answered at a second try",
    "answered twice under one key",
    "key of another request refused",
    "lease given",
    "lease beaten and settled",
    "settled late and lost",
    "settled twice",
    "settled twice otherwise",
    "two settles raced",
    "two settles raced and one lost",
    "worker fell silent",
    "worker came back and had lost",
    "settled late and counted",
    "job finished",
    "job stopped by its worker",
    "job killed with its worker",
    "settled at a second try",
    "asked to retry",
    "failed by its worker",
];

/// Returns each reached name of [`WANTED`], as often as it was reached.
pub fn met(history: &History) -> Vec<&'static str> {
    let mut met: Vec<&'static str> = history.calls.iter().filter_map(operation).collect();
    conditions(history, &mut met);
    keys(history, &mut met);
    leases(history, &mut met);
    met.extend(history.job_runs.iter().filter_map(|run| run.ended).map(|(_, end)| match end {
        JobEnd::Finished => "job finished",
        JobEnd::Stopped => "job stopped by its worker",
        JobEnd::Killed => "job killed with its worker",
    }));
    met
}

/// Returns the operation of a successful call.
fn operation(call: &Call) -> Option<&'static str> {
    let Some((_, CallResult::Ok(status, _))) = &call.ended else { return None };
    let (path, query) = call.path.split_once('?').unwrap_or((&call.path, ""));
    let parts: Vec<&str> = path.trim_start_matches("/v1/").split('/').collect();
    let dry = query.contains("dry_run") || call.body.as_ref().is_some_and(|body| body["dry_run"] == true);
    if dry {
        return None;
    }
    Some(match (call.method, parts.as_slice()) {
        ("PUT", ["schedules", _, _]) if *status == 201 => "schedule created",
        ("PUT", ["schedules", _, _]) => "schedule replaced",
        ("PATCH", ["schedules", _, _]) => "schedule patched",
        ("POST", ["schedules", _, _, "watermark"]) => "watermark set",
        ("PUT", ["schedules", _, _, "timers", _]) if *status == 201 => "timer set",
        ("PUT", ["schedules", _, _, "timers", _]) => "timer moved",
        ("DELETE", ["schedules", _, _, "timers", _]) => "timer cancelled",
        ("POST", ["schedules", _, _, "timers"]) => "timers changed together",
        ("POST", ["firings", _, "rerun"]) => "firing run again",
        ("POST", ["dead_letters", "rerun"]) => "dead letters run again",
        ("POST", ["", "ping", _, _]) => "ping at a secret URL",
        ("POST", ["apply"]) if query.contains("deployment") => "set of a deployment applied",
        ("DELETE", ["queues", _, "workers", _]) => "worker signed off",
        ("POST", ["queues", _, "settle"]) => "leases asked for with results",
        ("GET", ["schedules", _, _]) => "schedule read",
        ("GET", ["schedules"]) => "schedules listed",
        ("GET", ["schedules", _, _, "firings"] | ["firings"]) => "firings listed",
        ("GET", ["firings", _]) => "firing read",
        ("GET", ["schedules", _, _, "next"]) => "next read",
        ("GET", ["schedules", _, _, "revisions"]) => "revisions read",
        ("GET", ["queues", _]) => "queue read",
        ("GET", ["backfills"]) => "backfills listed",
        ("GET", ["dead_letters"]) => "dead letters listed",
        ("GET", ["calendars"]) => "calendars listed",
        ("GET", ["incidents"]) => "incidents listed",
        ("GET", ["ledger"]) => "ledger read",
        ("GET", ["cluster"]) => "cluster read",
        ("POST", ["queues", _, "lease"]) => "leases asked for",
        ("POST", ["leases", _, "heartbeat"]) => "lease beaten",
        ("POST", ["leases", _, "requeue"]) => "lease requeued",
        ("POST", ["leases", _, "settle"]) => "lease settled",
        _ => return None,
    })
}

fn conditions(history: &History, met: &mut Vec<&'static str>) {
    for (position, condition) in &history.conditions {
        match (condition, &history.calls[*position].ended) {
            (Condition::Unchanged(_), Some((_, CallResult::Ok(..)))) => met.push("condition held"),
            (_, Some((_, CallResult::Fail(412, _)))) => met.push("condition refused"),
            _ => {}
        }
    }
}

fn keys(history: &History, met: &mut Vec<&'static str>) {
    let mut tries: BTreeMap<&str, Vec<&CallResult>> = BTreeMap::new();
    for call in &history.calls {
        if let (Some(key), Some((_, outcome))) = (&call.key, &call.ended) {
            tries.entry(key).or_default().push(outcome);
        }
    }
    for tries in tries.values() {
        let yes = tries.iter().filter(|outcome| matches!(outcome, CallResult::Ok(..))).count();
        if yes >= 2 {
            met.push("answered twice under one key");
        }
        match tries.as_slice() {
            [CallResult::Unknown, .., CallResult::Ok(..)] => met.push("answered at a second try"),
            [.., CallResult::Fail(_, code)] if code == "idempotency_mismatch" => {
                met.push("key of another request refused");
            }
            _ => {}
        }
    }
}

fn leases(history: &History, met: &mut Vec<&'static str>) {
    for held in &history.leases {
        met.push("lease given");
        let good: Vec<_> =
            held.settles.iter().filter(|settle| matches!(settle.response, CallResult::Ok(..))).collect();
        let lost = held.settles.iter().any(|settle| match &settle.response {
            CallResult::Fail(_, code) => code == "lease_lost",
            _ => false,
        });
        let ended = held.ended.map(|(_, ended)| ended);
        for settle in &good {
            match settle.outcome {
                "retry" => met.push("asked to retry"),
                "failed" => met.push("failed by its worker"),
                _ => {}
            }
            if settle.ended_at > settle.sent_at + 500 {
                met.push("settled at a second try");
            }
        }
        let otherwise = held.settles.windows(2).any(|two| two[0].outcome != two[1].outcome);
        match (held.behavior, ended) {
            ("beating", Some(LeaseResult::Settled)) if !held.beats.is_empty() => {
                met.push("lease beaten and settled");
            }
            ("late", Some(LeaseResult::Lost)) => met.push("settled late and lost"),
            ("late", Some(LeaseResult::Settled)) => met.push("settled late and counted"),
            ("twice", Some(_)) if otherwise => met.push("settled twice otherwise"),
            ("twice", Some(_)) => met.push("settled twice"),
            ("racing", Some(_)) => {
                met.push("two settles raced");
                if lost && !good.is_empty() {
                    met.push("two settles raced and one lost");
                }
            }
            ("silent", Some(_)) => met.push("worker fell silent"),
            ("returning", Some(LeaseResult::Lost)) => met.push("worker came back and had lost"),
            _ => {}
        }
    }
}
