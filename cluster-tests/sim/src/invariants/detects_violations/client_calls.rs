//! Violations between client calls and the log.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::{Policy, ScheduleName};
use campanile_core::model::reply::Reply;
use campanile_core::plan::ResumeFrom;
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::{Value, json};

use super::super::history_builder::{HistoryBuilder, every, name, queued};
use super::super::{Bounds, Invariant, durable_settles, durable_writes, idempotency_keys, linearizability};
use crate::history::{Call, CallResult, SimMillis};

fn call(
    method: &'static str,
    path: &str,
    key: Option<&str>,
    within: (SimMillis, SimMillis),
    outcome: CallResult,
) -> Call {
    Call {
        client: 1,
        node: 0,
        method,
        path: path.into(),
        key: key.map(Into::into),
        body: None,
        sent_at: within.0,
        ended: Some((within.1, outcome)),
    }
}

/// Returns a schedule as the API returns it.
fn shown(builder: &HistoryBuilder, schedule_name: &str) -> Value {
    let schedule = builder.machine.named(&name(schedule_name)).unwrap();
    let (state, note) = match schedule.is_active() {
        true => ("active", None),
        false => ("paused", Some("tea")),
    };
    json!({
        "uid": schedule.uid.to_string(), "revision": schedule.revision.0,
        "updated_at": timestamp_text(schedule.updated_at), "status": {"state": state, "note": note}
    })
}

const PATH: &str = "/v1/schedules/n/a";

/// A schedule that was created with the key `put`, triggered with `go`, changed with `edit` and deleted with `rm`. Each
/// call takes 100 ms.
fn history_with_calls() -> HistoryBuilder {
    let mut builder = HistoryBuilder::new();
    let within = |builder: &mut HistoryBuilder, at: SimMillis| {
        builder.moment = at;
        (at - 50, at + 50)
    };
    let lasts = within(&mut builder, 2_000);
    builder.put("n/a", every(10, Policy::default()), Some("put"));
    let body = shown(&builder, "n/a");
    builder.history.calls.push(call("PUT", PATH, Some("put"), lasts, CallResult::Ok(201, body.clone())));
    builder.history.calls.push(call("GET", PATH, None, (2_500, 2_600), CallResult::Ok(200, body)));
    let lasts = within(&mut builder, 3_000);
    let Reply::Fired(firing) = builder.trigger("n/a", Some("go")) else { panic!("the trigger must fire") };
    let fired = json!({"id": firing.id.to_string()});
    builder.history.calls.push(call(
        "POST",
        "/v1/schedules/n/a/trigger",
        Some("go"),
        lasts,
        CallResult::Ok(202, fired),
    ));
    let lasts = within(&mut builder, 4_000);
    builder.put("n/a", every(20, Policy::default()), Some("edit"));
    let body = shown(&builder, "n/a");
    builder.history.calls.push(call("PUT", PATH, Some("edit"), lasts, CallResult::Ok(200, body)));
    let lasts = within(&mut builder, 5_000);
    builder.pause("n/a", None);
    let body = shown(&builder, "n/a");
    builder.history.calls.push(call(
        "POST",
        "/v1/schedules/n/a/pause",
        None,
        lasts,
        CallResult::Ok(200, body),
    ));
    let lasts = within(&mut builder, 6_000);
    builder.resume("n/a", ResumeFrom::Now);
    let body = shown(&builder, "n/a");
    builder.history.calls.push(call(
        "POST",
        "/v1/schedules/n/a/resume",
        None,
        lasts,
        CallResult::Ok(200, body),
    ));
    let lasts = within(&mut builder, 7_000);
    builder.delete("n/a", Some("rm"));
    builder.history.calls.push(call("DELETE", PATH, Some("rm"), lasts, CallResult::Ok(204, Value::Null)));
    builder.history.calls.push(call(
        "GET",
        PATH,
        None,
        (7_500, 7_600),
        CallResult::Fail(404, "not_found".into()),
    ));
    builder
}

#[test]
fn calls_that_match_the_log_are_no_violation() {
    let bounds = Bounds::default();
    let properties: [Box<dyn Invariant>; 3] = [
        Box::new(idempotency_keys::IdempotencyKeys::default()),
        Box::new(durable_writes::DurableWrites::new(bounds)),
        Box::new(linearizability::Linearizability::new(bounds)),
    ];
    for mut invariant in properties {
        let found = history_with_calls().check(&mut *invariant);
        assert!(found.is_clean(), "{found:#?}");
    }
}

/// Returns the first call with this key.
fn with_key<'a>(builder: &'a mut HistoryBuilder, key: &str) -> &'a mut Call {
    builder.history.calls.iter_mut().find(|call| call.key.as_deref() == Some(key)).unwrap()
}

#[test]
fn a_lost_acknowledged_write_is_found() {
    for key in ["put", "go", "edit", "rm"] {
        let mut builder = history_with_calls();
        let of_key = |entry: &super::super::history_builder::BuiltEntry| {
            format!("{:?}", entry.command).contains(&format!("\"c:{key}\""))
        };
        builder.entries.retain(|entry| !of_key(entry));
        builder.assert_found("acknowledged writes are durable", &format!("with key Some(\"{key}\")"));
        builder.assert_found("acknowledged writes are durable", "is not in the log");
    }
}

#[test]
fn responses_before_the_commit_or_with_another_result_are_found() {
    let mut builder = history_with_calls();
    with_key(&mut builder, "edit").ended.as_mut().unwrap().0 = 3_980;
    builder.assert_found("acknowledged writes are durable", "was answered before entry");
    let mut builder = history_with_calls();
    with_key(&mut builder, "go").ended = Some((3_050, CallResult::Ok(202, json!({"id": "frg_other"}))));
    builder.assert_found("acknowledged writes are durable", "is Fired(");
    let mut builder = history_with_calls();
    let Some((_, CallResult::Ok(_, body))) = &mut with_key(&mut builder, "put").ended else { unreachable!() };
    body["uid"] = json!("77");
    builder.assert_found("acknowledged writes are durable", "is Schedule(");
}

#[test]
fn the_effect_of_a_rejected_call_is_found_unless_a_retry_caused_it() {
    let mut builder = history_with_calls();
    with_key(&mut builder, "go").ended = Some((3_050, CallResult::Fail(503, "no_quorum".into())));
    builder.assert_found("acknowledged writes are durable", "did it: Fired(");
    let again = Call { ended: Some((3_100, CallResult::Unknown)), ..with_key(&mut builder, "go").clone() };
    builder.history.calls.push(again);
    assert!(builder.check(&mut durable_writes::DurableWrites::new(Bounds::default())).is_clean());
}

#[test]
fn an_idempotency_key_that_is_applied_twice_is_found() {
    let mut builder = history_with_calls();
    builder.moment = 8_000;
    builder.put("n/a", every(10, Policy::default()), None);
    builder.moment = 9_000;
    builder.trigger("n/a", Some("other"));
    let last = builder.entries.last_mut().unwrap();
    let campanile_core::machine::command::Operation::Trigger(trigger) = &mut last.command.body else {
        unreachable!()
    };
    trigger.request.key.as_mut().unwrap().text = "c:go".into();
    builder.assert_found("an idempotency key acts once", "the key go was answered");
}

#[test]
fn responses_with_a_state_that_did_not_exist_during_the_call_are_found() {
    const PROPERTY: &str = "schedules are linearizable";
    // Stale: the first revision after the second was committed.
    let mut builder = history_with_calls();
    let old = builder.history.calls[1].ended.clone().unwrap().1;
    builder.history.calls.push(call("GET", PATH, None, (4_500, 4_600), old.clone()));
    builder.assert_found(PROPERTY, "asked at 4500 returns a state that never existed");
    // Too new: a revision before it was committed.
    let mut builder = history_with_calls();
    builder.history.calls.push(call("GET", PATH, None, (1_200, 1_300), old));
    builder.assert_found(PROPERTY, "asked at 1200 returns");
    // "Not found" while it existed, and found after it was deleted.
    let mut builder = history_with_calls();
    let not_found = CallResult::Fail(404, "not_found".into());
    builder.history.calls.push(call("GET", PATH, None, (4_500, 4_600), not_found.clone()));
    builder.assert_found(PROPERTY, "asked at 4500 returns");
    let mut builder = history_with_calls();
    let last = builder.history.calls[6].ended.clone().unwrap().1;
    assert_ne!(last, not_found);
    builder.history.calls.push(call(
        "GET",
        PATH,
        None,
        (7_500, 7_600),
        builder.history.calls[5].ended.clone().unwrap().1,
    ));
    builder.assert_found(PROPERTY, "asked at 7500 returns");
    // A write that returns the result of another write.
    let mut builder = history_with_calls();
    let Some((_, CallResult::Ok(_, body))) = &mut with_key(&mut builder, "edit").ended else {
        unreachable!()
    };
    body["revision"] = json!(1);
    builder.assert_found(PROPERTY, "asked at 3950 returns");
}

#[test]
fn concurrent_reads_may_return_either_state_and_stale_reads_are_not_checked() {
    let mut builder = history_with_calls();
    let old = builder.history.calls[1].ended.clone().unwrap().1;
    let new = builder.history.calls[3].ended.clone().unwrap().1;
    for outcome in [old.clone(), new] {
        builder.history.calls.push(call("GET", PATH, None, (3_990, 4_020), outcome));
    }
    let stale = "/v1/schedules/n/a?consistency=stale";
    builder.history.calls.push(call("GET", stale, None, (6_500, 6_600), old));
    assert!(builder.check(&mut linearizability::Linearizability::new(Bounds::default())).is_clean());
    assert!(ScheduleName::parse("n/a").is_ok());
}

#[test]
fn an_acknowledged_result_that_is_missing_in_the_log_is_found() {
    const PROPERTY: &str = "acknowledged settles are durable";
    let mut builder = HistoryBuilder::with(queued(10));
    builder.tick_at(10_000);
    let firing = builder.take(1, None)[0].firing;
    builder.moment = 12_000;
    builder.settle(firing, 1, AttemptResult::Succeeded).unwrap();
    let path = |attempt: u32| format!("/v1/leases/lse_{}_{attempt}/settle", &firing.to_string()[4..]);
    let done = CallResult::Ok(200, json!({}));
    builder.history.calls.push(call("POST", &path(1), None, (11_900, 12_100), done.clone()));
    assert!(builder.check(&mut durable_settles::DurableSettles::new(Bounds::default())).is_clean());
    builder.history.calls.push(call("POST", &path(2), None, (13_000, 13_100), done));
    builder.assert_found(PROPERTY, "attempt 2 was acknowledged");
    builder.history.calls.truncate(1);
    builder.history.calls[0].ended.as_mut().unwrap().0 = 11_950;
    builder.assert_found(PROPERTY, "and reported at Some(12000)");
    let mut rejected =
        call("POST", &path(1), None, (12_900, 13_000), CallResult::Fail(409, "lease_lost".into()));
    rejected.body = Some(json!({"outcome": "succeeded"}));
    builder.history.calls = vec![rejected];
    builder.assert_found(PROPERTY, "succeeded was taken at 12000, and called lost at 13000");
    builder.history.calls[0].body = Some(json!({"outcome": "failed"}));
    assert!(builder.check(&mut durable_settles::DurableSettles::new(Bounds::default())).is_clean());
}
