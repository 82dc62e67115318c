//! Tests of the checker: a clean history has no violation, and each injected violation is found. Violations of
//! decisions are injected in the tests of `verify` (`core/tests/verify/plant.rs`); here `verify` reports none.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use super::*;
use crate::receiver::Call;

const START: i64 = 1_800_000_000_000;

/// Three firings of an every-second schedule, each with lease, call and result. `corrupt` changes them before the
/// check.
fn record(corrupt: impl FnOnce(&mut Vec<Value>, &mut Vec<Call>)) -> CheckResult {
    record_of(Expectation::Delivered, corrupt)
}

/// As [`record`], with another expectation.
fn record_of(expectation: Expectation, corrupt: impl FnOnce(&mut Vec<Value>, &mut Vec<Call>)) -> CheckResult {
    let mut rows = vec![defined()];
    let mut calls = Vec::new();
    for second in 1..=3 {
        rows.extend([fired(second), started(second, 1), settled(second)]);
        calls.push(call(second, 1));
    }
    corrupt(&mut rows, &mut calls);
    check_history(&history(&rows, calls, expectation))
}

/// Two nodes with these rows, in which `verify` finds nothing.
fn history(rows: &[Value], calls: Vec<Call>, expectation: Expectation) -> History {
    let ledger = ledger(rows);
    let position = ledger.last().expect("rows");
    let until = Timestamp::from_millis(START + 3_500);
    let verify_outputs = ["node 1", "node 2", "an export"].map(|source| clean_output(source, &ledger)).into();
    History {
        ledgers: vec![(1, ledger.clone()), (2, ledger)],
        position,
        verify_outputs,
        calls,
        until,
        expectation,
    }
}

fn ledger(rows: &[Value]) -> Ledger {
    let rows = rows.iter().zip(1..).map(|(row, index)| {
        let mut row = row.clone();
        row["position"] = json!(format!("{index}.0"));
        row["hash"] = json!("0".repeat(32));
        Row::parse(&row).expect("a row")
    });
    Ledger { rows: rows.collect() }
}

fn at(millis: i64) -> String {
    timestamp_text(Timestamp::from_millis(START + millis))
}

fn defined() -> Value {
    let spec = json!({ "every": "1s", "anchor": "1970-01-01T00:00:00Z" });
    let definition = json!({ "specs": [spec], "start_at": null, "end_at": null });
    json!({ "at": at(200), "type": "defined", "uid": "7", "schedule": "default/a", "definition": definition })
}

fn row(second: i64, after: i64, kind: &str) -> Value {
    let (at, scheduled_at) = (at(second * 1000 + after), at(second * 1000));
    json!({ "at": at, "type": kind, "firing": format!("frg_{second}"), "uid": "7", "scheduled_at": scheduled_at, "kind": "scheduled" })
}

fn fired(second: i64) -> Value {
    row(second, 2, "fired")
}

fn started(second: i64, attempt: u32) -> Value {
    let mut row = row(second, 5, "attempt_started");
    row["attempt"] = json!(attempt);
    row["fencing_token"] = json!(second * 10 + i64::from(attempt));
    row
}

fn settled(second: i64) -> Value {
    let mut row = row(second, 9, "attempt_ended");
    row["attempt"] = json!(1);
    row["outcome"] = json!("succeeded");
    row["state"] = json!("succeeded");
    row
}

fn call(second: i64, attempt: u32) -> Call {
    Call {
        received_at: Timestamp::from_millis(START + second * 1000 + 6),
        path: "/".into(),
        firing: format!("frg_{second}"),
        schedule: "default/a".into(),
        scheduled_at: Some(Timestamp::from_millis(START + second * 1000)),
        attempt,
        fencing_token: second as u64 * 10 + u64::from(attempt),
        kind: "scheduled".into(),
        node: "1".into(),
        answered: Some(200),
        asked_to_wait: None,
        is_fenced: false,
    }
}

#[track_caller]
fn assert_found(result: &CheckResult, faults: &[ViolationKind]) {
    let found: BTreeSet<ViolationKind> = result.violations.iter().map(|finding| finding.fault).collect();
    assert_eq!(found.into_iter().collect::<Vec<_>>(), faults, "{result}");
}

#[test]
fn a_correct_history_has_no_violation_and_is_counted() {
    let result = record(|_, _| {});
    assert_found(&result, &[]);
    let Counts { fired, attempts, calls, schedules, repeated, .. } = result.counts;
    assert_eq!((fired, attempts, calls, schedules, repeated), (3, 3, 3, 1, 0));
}

#[test]
fn a_call_before_its_scheduled_time_is_early() {
    assert_found(
        &record(|_, calls| {
            calls[1].scheduled_at = Some(Timestamp::from_millis(START + 2_007));
        }),
        &[ViolationKind::Early],
    );
}

#[test]
fn a_call_without_a_started_attempt_is_found() {
    assert_found(&record(|_, calls| calls.push(call(2, 2))), &[ViolationKind::NotStarted]);
    assert_found(&record(|_, calls| calls[1].fencing_token += 1), &[ViolationKind::NotStarted]);
    assert_found(&record(|rows, _| rows[5]["at"] = json!(at(2_007))), &[ViolationKind::NotStarted]);
}

#[test]
fn a_fencing_token_that_does_not_increase_is_found() {
    assert_found(
        &record(|rows, calls| {
            rows[8]["fencing_token"] = json!(21);
            calls[2].fencing_token = 21;
        }),
        &[ViolationKind::OutOfOrder],
    );
}

#[test]
fn a_firing_that_no_receiver_accepted_is_undelivered() {
    assert_found(&record(|_, calls| calls[1].answered = Some(503)), &[ViolationKind::Undelivered]);
    assert_found(&record(|_, calls| calls[1].answered = None), &[ViolationKind::Undelivered]);
}

#[test]
fn a_second_call_of_a_firing_is_counted_and_allowed() {
    let result = record(|rows, calls| {
        rows.insert(6, started(2, 2));
        calls.push(call(2, 2));
    });
    assert_found(&result, &[]);
    assert_eq!(result.counts.repeated, 1);
}

#[test]
fn different_rows_on_two_nodes_are_found() {
    let whole = [defined(), fired(1), started(1, 1), settled(1)];
    let one = ledger(&whole);
    let shorter = ledger(&whole[..3]);
    let mut other = whole.clone();
    other[3]["state"] = json!("failed");
    for other in [shorter, ledger(&other)] {
        let position = one.last().expect("rows");
        let until = Timestamp::from_millis(START + 1_500);
        let history = History {
            ledgers: vec![(1, one.clone()), (2, other)],
            position,
            verify_outputs: vec![clean_output("node 1", &one)],
            calls: vec![call(1, 1)],
            until,
            expectation: Expectation::Delivered,
        };
        assert_found(&check_history(&history), &[ViolationKind::Different]);
    }
}

/// As [`record`], with a receiver that may reject a firing permanently.
fn settled_record(corrupt: impl FnOnce(&mut Vec<Value>, &mut Vec<Call>)) -> CheckResult {
    record_of(Expectation::Settled, corrupt)
}

#[test]
fn a_firing_without_a_final_result_is_unsettled() {
    assert_found(&settled_record(|_, _| {}), &[]);
    assert_found(&settled_record(|rows, _| drop(rows.remove(6))), &[ViolationKind::Unsettled]);
    // An attempt that is followed by another does not end the firing.
    assert_found(&settled_record(|rows, _| rows[6]["state"] = Value::Null), &[ViolationKind::Unsettled]);
}

#[test]
fn only_successful_firings_need_an_accepted_call() {
    assert_found(
        &settled_record(|rows, calls| {
            rows[6]["state"] = json!("failed");
            calls[1].answered = Some(500);
        }),
        &[],
    );
    assert_found(&settled_record(|_, calls| calls[1].answered = Some(500)), &[ViolationKind::Undelivered]);
    let cancelled = |rows: &mut Vec<Value>, calls: &mut Vec<Call>| {
        rows[6] = row(2, 9, "cancelled");
        calls[1].answered = None;
    };
    assert_found(&settled_record(cancelled), &[]);
}

#[test]
fn an_older_token_that_a_fencing_receiver_accepted_is_stale() {
    let swapped = |rows: &mut Vec<Value>, calls: &mut Vec<Call>| {
        for call in calls.iter_mut() {
            call.is_fenced = true;
        }
        // The second firing gets a second attempt and ends. The call of the first attempt arrives after that.
        rows.insert(6, started(2, 2));
        let mut second = call(2, 2);
        second.is_fenced = true;
        calls.insert(1, second);
    };
    assert_found(&record(swapped), &[ViolationKind::Stale]);
    let result = record(|rows, calls| {
        swapped(rows, calls);
        calls[2].answered = Some(412);
    });
    assert_found(&result, &[]);
    assert_eq!(result.counts.refused, 1);
}

#[test]
fn a_second_call_of_an_at_most_once_firing_is_resent() {
    assert_found(
        &record(|rows, calls| {
            rows[0]["definition"]["delivery"] = json!("at_most_once");
            rows.insert(6, started(2, 2));
            calls.push(call(2, 2));
        }),
        &[ViolationKind::Resent],
    );
}

#[test]
fn a_retry_before_the_retry_after_time_is_found() {
    let again_after = |wait: u64, outcome: &str| {
        record(|rows, calls| {
            rows[6]["outcome"] = json!(outcome);
            calls[1].answered = Some(503);
            calls[1].asked_to_wait = Some(Span::from_millis(1_000));
            rows.insert(6, started(2, 2));
            let mut second = call(2, 2);
            second.received_at = second.received_at + Span::from_millis(wait);
            calls.push(second);
        })
    };
    assert_found(&again_after(999, "failed"), &[ViolationKind::RetriedEarly]);
    assert_found(&again_after(1_000, "failed"), &[]);
    assert_found(&again_after(999, "timed_out"), &[]);
    assert_found(&again_after(999, "broken"), &[]);
    assert_found(&again_after(999, "retry"), &[ViolationKind::RetriedEarly]);
}

#[test]
fn a_call_to_another_path_than_the_definition_has_is_found() {
    let defined_with = |path: &str, called: &str| {
        record(|rows, calls| {
            let url = format!("http://127.0.0.1:9{path}");
            rows[0]["definition"]["target"] = json!({ "webhook": { "url": url } });
            calls.iter_mut().for_each(|call| call.path = "/fine".into());
            calls[1].path = called.into();
        })
    };
    assert_found(&defined_with("/fine", "/fine"), &[]);
    assert_found(&defined_with("/fine?again=1", "/fine"), &[]);
    assert_found(&defined_with("/fine", "/elsewhere"), &[ViolationKind::WrongTarget]);
}

#[test]
fn expired_leases_and_unknown_results_are_counted() {
    let result = settled_record(|rows, _| {
        rows[6]["outcome"] = json!("lease_ended");
        rows[6]["state"] = json!("unknown");
    });
    assert_found(&result, &[]);
    assert_eq!((result.counts.leases_ended, result.counts.unknown), (1, 1));
}

/// The output of `verify` for this ledger without a violation.
fn clean_output(source: &str, ledger: &Ledger) -> VerifyOutput {
    let head =
        ledger.rows.last().map(|row| json!({ "position": row.json["position"], "hash": row.json["hash"] }));
    let report = json!({
        "clean": true, "decided": 3, "fired": 3, "skipped": {}, "missing": 0, "doubled": 0, "phantom": 0, "early": 0,
        "never_started": 0, "out_of_order": 0, "pending": 0, "unverified": 0, "violations": [], "chain": { "head": head },
    });
    VerifyOutput { source: source.to_owned(), report }
}

/// Checks a clean history after `corrupt` has changed the output of `verify`.
fn check_outputs(corrupt: impl FnOnce(&mut Vec<VerifyOutput>)) -> CheckResult {
    let mut history =
        history(&[defined(), fired(1), started(1, 1), settled(1)], vec![call(1, 1)], Expectation::Delivered);
    corrupt(&mut history.verify_outputs);
    check_history(&history)
}

/// Checks a clean history with this value in the output for every ledger.
fn check_with_field(field: &str, value: &Value) -> CheckResult {
    check_outputs(|outputs| outputs.iter_mut().for_each(|one| one.report[field] = value.clone()))
}

#[test]
fn each_violation_that_verify_reports_is_found_once() {
    let words = [
        ("missing", ViolationKind::Missing),
        ("doubled", ViolationKind::Doubled),
        ("phantom", ViolationKind::Phantom),
        ("early", ViolationKind::Early),
        ("never_started", ViolationKind::NotStarted),
        ("out_of_order", ViolationKind::OutOfOrder),
        ("chain", ViolationKind::Broken),
    ];
    for (word, fault) in words {
        let offender = json!({ "fault": word, "detail": "default/a did it" });
        let result = check_with_field("violations", &json!([offender]));
        assert_found(&result, &[fault]);
        assert_eq!(result.violations.len(), 1);
        assert!(result.violations[0].detail.contains("default/a did it"), "{result}");
    }
}

#[test]
fn pending_times_in_the_verify_report_are_missing() {
    assert_found(&check_with_field("pending", &json!(2)), &[ViolationKind::Missing]);
}

#[test]
fn unverified_rows_in_the_verify_report_are_a_violation() {
    assert_found(&check_with_field("unverified", &json!(1)), &[ViolationKind::Broken]);
}

#[test]
fn a_verify_report_that_is_not_clean_but_has_no_details_is_a_violation() {
    assert_found(&check_with_field("clean", &json!(false)), &[ViolationKind::Broken]);
}

#[test]
fn a_different_verify_report_for_an_export_is_found() {
    assert_found(
        &check_outputs(|outputs| outputs[2].report["decided"] = json!(4)),
        &[ViolationKind::Different],
    );
}

#[test]
fn a_verify_report_that_ends_at_another_row_than_the_ledger_is_found() {
    for (field, value) in [("position", "4.1"), ("hash", "f".repeat(32).as_str())] {
        assert_found(
            &check_outputs(|outputs| outputs[1].report["chain"]["head"][field] = json!(value)),
            &[ViolationKind::Different],
        );
    }
}
