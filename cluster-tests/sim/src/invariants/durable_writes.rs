//! An acknowledged write is in the committed log with that effect, not later than its response. A rejected write has no
//! effect.
//!
//! This covers leases, and writes with an idempotency key to schedules, windows, limits and recipients, because the log
//! identifies them.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use serde_json::Value;

use super::replies_by_key::{LoggedReplies, LoggedReply};
use super::{Bounds, Findings, Invariant};
use crate::history::{Call, CallResult, CommittedEntry, FinalState, SimMillis};

#[derive(Debug)]
pub(super) struct DurableWrites {
    bounds: Bounds,
    replies: LoggedReplies,
}

impl DurableWrites {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, replies: LoggedReplies::default() }
    }
}

impl Invariant for DurableWrites {
    fn name(&self) -> &'static str {
        "acknowledged writes are durable"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.replies.observe(step);
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut of_key: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
        for call in &end.history.calls {
            let Some(key) = call.key.as_deref() else { continue };
            of_key.entry(key).or_default().push(call);
            if let Some((ended, CallResult::Ok(_, body))) = &call.ended
                && requires_entry(call, body)
                && let Some(violation) = self.violation(key, call, body, *ended)
            {
                found.add(self.name(), || describe(call, &violation));
            }
        }
        for (key, calls) in
            of_key.into_iter().filter(|(_, calls)| calls.iter().all(|call| was_not_applied(call)))
        {
            if let Some(logged) = self.replies.for_key(key).find(|logged| logged.has_rows) {
                found.add(self.name(), || {
                    describe(calls[0], &format!("entry {} did it: {:?}", logged.index, logged.reply))
                });
            }
        }
    }
}

impl DurableWrites {
    fn violation(&self, key: &str, call: &Call, body: &Value, ended: SimMillis) -> Option<String> {
        let first = self.replies.for_key(key).min_by_key(|logged| logged.index);
        let Some(first) = first else { return Some("is not in the log".into()) };
        let by = ended + self.bounds.watch.as_millis();
        if first.seen > by {
            return Some(format!(
                "was answered before entry {} was committed at {}",
                first.index, first.seen
            ));
        }
        // If the key was dropped or has expired, the request has another reply.
        let is_new = |logged: &LoggedReply| logged.may_be_new || logged.at >= first.at + first.keep;
        let later = self.replies.for_key(key).filter(|logged| is_new(logged) && logged.seen <= by);
        let is_logged = later.chain([first]).any(|logged| matches_reply(call, body, logged));
        (!is_logged).then(|| format!("is {:?} in entry {}", first.reply, first.index))
    }
}

fn describe(call: &Call, what: &str) -> String {
    let Call { method, path, key, sent_at, ended, .. } = call;
    format!("{method} {path} with key {key:?}, asked at {sent_at}, ended {ended:?}, {what}")
}

/// Returns whether such a response requires an entry in the log.
fn requires_entry(call: &Call, body: &Value) -> bool {
    let (path, query) = call.path.split_once('?').unwrap_or((&call.path, ""));
    let is_dry = query.contains("dry_run=true")
        || call.body.as_ref().is_some_and(|body| body["dry_run"] == Value::Bool(true));
    let resources = ["schedules", "freezes", "silences", "namespaces", "recipients"];
    let is_write =
        resources.iter().any(|name| path.split('/').nth(2) == Some(name)) && !path.ends_with("/ping_url");
    call.method != "GET" && !is_dry && (is_write || (asks_for_leases(call) && !leases_in(body).is_empty()))
}

fn asks_for_leases(call: &Call) -> bool {
    call.path.starts_with("/v1/queues/") && (call.path.contains("/lease") || call.path.contains("/settle"))
}

fn leases_in(body: &Value) -> &[Value] {
    body.as_array().or(body["leases"].as_array()).map_or(&[], Vec::as_slice)
}

/// Returns whether the response matches the reply in the log.
fn matches_reply(call: &Call, body: &Value, logged: &LoggedReply) -> bool {
    match &logged.reply {
        // The response has counts. A rewind is a backfill.
        Reply::Schedule(_) | Reply::Backfill(_) if call.path.ends_with("/watermark") => true,
        Reply::Schedule(written) => {
            body["uid"].as_str() == Some(&written.uid.to_string())
                && body["revision"].as_u64().is_some_and(|revision| revision >= u64::from(written.revision.0))
        }
        // The response repeats the time, whether it is new or not.
        Reply::Changed(_) if call.path.ends_with("/last_success") => body.get("at").is_some(),
        Reply::Changed(was_failing) => body["dismissed"] == *was_failing,
        Reply::Deleted(_) => call.method == "DELETE",
        Reply::Setting(..) => !call.path.starts_with("/v1/schedules/"),
        Reply::Timers(changed) => match call.method {
            "POST" => {
                body["existed"].as_array().map(Vec::len)
                    == Some((0..8).filter(|position| changed.existed(*position)).count())
            }
            "PUT" => {
                matches!(&call.ended, Some((_, CallResult::Ok(status, _))) if (*status == 200) == changed.existed(0))
            }
            _ => changed.existed(0),
        },
        Reply::Fired(firing) => body["id"].as_str() == Some(&firing.id.to_string()),
        Reply::Leased(leased) => {
            let got: BTreeSet<FiringId> = leased.iter().map(|lease| lease.firing).collect();
            let mut shown =
                leases_in(body).iter().map(|lease| lease["firing"].as_str().and_then(|id| id.parse().ok()));
            shown.all(|firing| firing.is_some_and(|firing| got.contains(&firing)))
        }
        _ => false,
    }
}

/// Returns whether the response certainly means that the write was not applied. These responses do not:
///
/// - `not_found`, because the resource may have been changed and then deleted
/// - errors of a lease request, because the worker may have leases that cannot be shown
/// - internal errors
fn was_not_applied(call: &Call) -> bool {
    match &call.ended {
        Some((_, CallResult::Fail(status, code))) => {
            (*status < 500 || *status == 503) && code != "not_found" && !asks_for_leases(call)
        }
        _ => false,
    }
}
