//! The parts of a firing that webhook receivers and workers both get: its body and its trace context.

use campanile_core::model::firing::{Firing, UpstreamResult};
use campanile_core::primitives::id::AttemptNumber;
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::json;
use sha2::{Digest, Sha256};

use campanile_api::ledger::hex;
use campanile_api::schedule::end_state_name;

/// Returns the body of a firing as JSON text: its payload, or for a notification the result of the other firing. The
/// text is empty if there is no payload.
pub(crate) fn body_of(firing: &Firing) -> String {
    match &firing.cause {
        Some(cause) if firing.is_notification() => notice(firing, cause),
        _ => firing.payload().to_owned(),
    }
}

fn notice(firing: &Firing, cause: &UpstreamResult) -> String {
    json!({
        "firing": cause.firing.to_string(),
        "schedule": cause.schedule.to_string(),
        "uid": cause.firing.uid.to_string(),
        "scheduled_at": timestamp_text(cause.firing.scheduled_at),
        "run": cause.firing.run.shown(),
        "state": end_state_name(cause.state),
        "attempts": cause.attempts.0,
        "status": cause.status,
        "error": (!cause.error.is_empty()).then_some(&*cause.error),
        "decided_at": timestamp_text(firing.decided.at),
    })
    .to_string()
}

/// Returns the W3C trace context of an attempt. It is inherited from the request that caused the firing, if there is
/// one.
///
/// Otherwise it is made up for correlating logs: each firing is one trace and each attempt is one span. The ids are
/// hashes, so every node and every retry uses the same trace. The last bit is always set, because an id of all zeros is
/// invalid. The trace is marked as sampled, because the flags `00` would tell the receiver not to record its own spans.
pub(crate) fn traceparent(firing: &Firing, attempt: AttemptNumber) -> String {
    if let Some(inherited) = &firing.trace.0 {
        return inherited.to_string();
    }
    let trace = Sha256::new_with_prefix(firing.id.to_string());
    let span = trace.clone().chain_update("/").chain_update(attempt.to_string());
    let (mut trace, mut span) = (trace.finalize(), span.finalize());
    trace[15] |= 1;
    span[7] |= 1;
    ["00", &hex(&trace[..16]), &hex(&span[..8]), "01"].join("-")
}
