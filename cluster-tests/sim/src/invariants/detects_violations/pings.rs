//! Violations by jobs that run elsewhere.

use campanile_core::machine::command::{Operation, RecordPing};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::{Action, Definition, Ping, Policy, Target};
use campanile_core::model::event::Event;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use super::super::history_builder::{HistoryBuilder, every, instant, name, request};
use crate::history::CallResult;

/// A job with two follow-ups. It misses its first time, and then reports a success that nobody expects.
fn watched() -> HistoryBuilder {
    let mut builder = HistoryBuilder::at_newest_version(every(3_600, Policy::default()));
    let next = Action::Trigger(name("n/a"));
    let definition = Definition {
        target: Target::Ping(Ping { grace: Span::from_secs(5) }, Needs),
        on_success: Some(Box::new(Action::All([next.clone(), next].into(), Needs))),
        ..every(60, Policy::default())
    };
    builder.put("n/watched", definition, None);
    builder.tick_at(60_000);
    builder.tick_at(65_000);
    builder.moment = 70_000;
    let report = AttemptReport {
        result: AttemptResult::Succeeded,
        sent_at: builder.now(),
        status: None,
        error: "".into(),
        output: "mark-1".into(),
        duration: Since::default(),
        never_arrived: Default::default(),
        ended_at: Default::default(),
    };
    let uid = builder.machine.named(&name("n/watched")).unwrap().uid;
    builder.commit(Operation::RecordPing(RecordPing {
        uid,
        report: Some(report),
        run: Since(None),
        request: request(None),
        needs: Needs,
    }));
    builder.post("/v1/schedules/n/watched/ping?signal=0", json!("mark-1"), CallResult::Ok(204, Value::Null));
    builder.tick_at(70_050);
    builder
}

#[test]
fn a_success_that_no_job_has_reported_and_an_end_within_the_grace_are_found() {
    watched().assert_clean();

    let mut builder = watched();
    builder.history.calls[0].path = "/v1/schedules/n/watched/ping?signal=fail".into();
    builder.assert_found("at least once", "which no job has reported");

    let mut builder = watched();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    entry.rows[position].at = instant(64_999);
    builder.assert_found("only the current attempt can settle", "without a ping");

    let mut builder = watched();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    if let Event::AttemptEnded { report: Some(report), .. } = &mut entry.rows[position].event {
        report.result = AttemptResult::Succeeded;
    }
    builder.assert_found("at least once", "which no job has reported");
}

#[test]
fn a_list_of_follow_ups_that_runs_in_part_is_found() {
    let mut builder = watched();
    let (entry, position) =
        builder.find(|event| matches!(event, Event::Fired { kind, .. } if kind.cause().is_some()));
    entry.rows.remove(position);
    builder.assert_found("chained firings run once", "has not been followed");
}

#[test]
fn a_success_that_a_ping_reports_and_nothing_follows_is_found() {
    let mut builder = watched();
    for _ in 0..2 {
        let (entry, position) =
            builder.find(|event| matches!(event, Event::Fired { kind, .. } if kind.cause().is_some()));
        entry.rows.remove(position);
    }
    builder.assert_found("chained firings run once", "has not been followed");
}
