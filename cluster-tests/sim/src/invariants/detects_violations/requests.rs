//! Requests that act twice or never, also with a full table of idempotency keys.

use campanile_api::schedule_commands::overrides;
use campanile_core::machine::command::{Operation, RequestMeta};
use campanile_core::model::definition::Policy;
use campanile_core::plan::WriteTarget;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::Span;
use campanile_core::state::capacity::Capacities;
use serde_json::{Value, json};

use super::super::history_builder::{HistoryBuilder, every, request, wanted};
use crate::history::CallResult;

const EFFECT_ONCE: &str = "an accepted request has its effect once";
const KEY_ONCE: &str = "an idempotency key acts once";
const PATH: &str = "/v1/schedules/n/a/trigger";

/// A cluster that remembers only two idempotency keys.
fn cluster(version: FormatVersion) -> HistoryBuilder {
    let mut builder = HistoryBuilder::at_version(version, Capacities { replies: 2, ..Capacities::default() });
    builder.put("n/a", every(3_600, Policy::default()), None);
    builder
}

fn node_request(text: &str) -> RequestMeta {
    let mut request = request(Some(text));
    let key = request.key.as_mut().unwrap();
    (key.text, key.keep) = (format!("i:{text}").into(), Span::from_secs(30));
    request
}

fn trigger(builder: &mut HistoryBuilder, mark: &str, request: RequestMeta) {
    builder.moment += 100;
    let (now, wanted) = (builder.now(), WriteTarget { request, ..wanted("n/a", None) });
    let body = builder.leader.planner.trigger(
        &builder.leader.machine,
        now,
        wanted,
        overrides(json!(mark).into(), None),
    );
    builder.commit(body.unwrap());
}

/// A trigger that acts again after this number of other requests, as if its key were forgotten.
fn doubled(version: FormatVersion, first: &RequestMeta, others: usize) -> HistoryBuilder {
    let mut builder = cluster(version);
    trigger(&mut builder, "mark-1", first.clone());
    for other in 0..others {
        trigger(&mut builder, "other", request(Some(&other.to_string())));
    }
    trigger(&mut builder, "mark-1", request(None));
    let Operation::Trigger(again) = &mut builder.entries.last_mut().unwrap().command.body else {
        unreachable!()
    };
    again.request = first.clone();
    builder
}

#[test]
fn the_key_of_a_client_may_act_again_only_after_the_table_was_full() {
    let first = request(Some("go"));
    let too_early = doubled(FormatVersion::NEWEST, &first, 1);
    too_early.assert_found(EFFECT_ONCE, "acted in entry 4 and again in 6");
    too_early.assert_found(KEY_ONCE, "the key go was answered");
    doubled(FormatVersion::NEWEST, &first, 2).assert_clean();
}

#[test]
fn the_key_of_a_node_never_acts_again() {
    let first = node_request("go");
    let newest = doubled(FormatVersion::NEWEST, &first, 5);
    newest.assert_found(EFFECT_ONCE, "the request mark-1");
    newest.assert_found(KEY_ONCE, "the key i:go was answered");
}

#[test]
fn a_request_that_a_node_repeats_under_another_key_is_found() {
    let mut builder = cluster(FormatVersion::NEWEST);
    trigger(&mut builder, "mark-1", node_request("first"));
    trigger(&mut builder, "mark-1", node_request("first"));
    builder.post(PATH, json!({ "payload": "mark-1" }), CallResult::Ok(202, Value::Null));
    builder.assert_clean();
    trigger(&mut builder, "mark-1", node_request("second"));
    builder.assert_found(EFFECT_ONCE, "acted in entry 4 and again in 6");
}

#[test]
fn an_accepted_request_without_an_effect_and_a_refused_one_with_an_effect_are_found() {
    let mut builder = cluster(FormatVersion::NEWEST);
    trigger(&mut builder, "mark-1", node_request("go"));
    builder.post(PATH, json!({ "payload": "mark-1" }), CallResult::Fail(503, "no_quorum".into()));
    builder.post(PATH, json!({ "payload": "mark-2" }), CallResult::Ok(202, Value::Null));
    builder.assert_found(EFFECT_ONCE, "mark-1 was refused, and acted in entry 4");
    builder.assert_found(EFFECT_ONCE, "mark-2 was accepted, and has no effect");
}
