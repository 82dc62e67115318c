//! A broken schedule that is shown as healthy, a missing alert and a false alarm.

use campanile_api::time::Rfc3339;
use campanile_core::model::definition::Policy;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use serde_json::json;

use super::super::history_builder::{HistoryBuilder, every, instant, queued};
use crate::history::Message;
use crate::workload::names::{SENTINEL_RECIPIENT, STEADY};

/// Returns 150 seconds of history with three schedules. The builder creates `a` in the namespace `n`. Like any schedule,
/// it must not be reported as failed without a failure. The other two are sentinels, whose alerts are checked in full:
/// `STEADY` always succeeds and needs none, and `unserved` has no worker and needs one. An alert may take 70 seconds, so it
/// is overdue when the history ends. The moments of the alerts in the tests are arbitrary, apart from their order.
fn watched() -> HistoryBuilder {
    let mut builder = HistoryBuilder::at_newest_version(every(2, Policy::default()));
    builder.put(STEADY, every(10, Policy::default()), None);
    builder.put("sentinels/unserved", queued(10), None);
    for moment in (2_000..150_000).step_by(2_000) {
        builder.tick_at(moment);
        builder.deliver();
    }
    builder
}

/// Adds an alert that has arrived at `moment`, in milliseconds.
fn alert(builder: &mut HistoryBuilder, schedule: &str, kind: &str, moment: u64) {
    let at = Rfc3339(instant(moment));
    let event = json!({ "schedule": schedule, "kind": kind, "count": 1, "first_at": at, "last_at": at, "time_zone": "UTC" });
    let body = json!({ "id": "", "cluster": "", "subject": "", "text": "", "events": [event], "more": 0 });
    let url = SENTINEL_RECIPIENT.into();
    builder.history.messages.push(Message {
        url,
        body,
        sent: moment,
        arrived: Some(moment),
        answered: Some(200),
    });
}

#[test]
fn a_failure_that_health_does_not_show_is_found() {
    let mut builder = watched();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    let Event::AttemptEnded { outcome: AfterAttempt::End { state, .. }, .. } =
        &mut entry.rows[position].event
    else {
        unreachable!()
    };
    *state = FiringResult::Failed;
    builder.assert_found("problems are reported", "has failed, and is healthy");
}

#[test]
fn a_missing_message_and_an_early_all_clear_are_found() {
    let mut builder = watched();
    builder.assert_found("problems are reported", "no message says so");
    alert(&mut builder, "sentinels/unserved", "waiting", 28_000);
    builder.assert_clean();
    alert(&mut builder, "sentinels/unserved", "served", 40_000);
    builder.assert_found("problems are reported", "no message says so");
}

#[test]
fn a_message_about_a_job_that_works_is_found() {
    for (schedule, kind, moment) in
        [(STEADY, "missing", 65_000), (STEADY, "missing", 149_000), ("n/a", "failed", 65_000)]
    {
        let mut builder = watched();
        alert(&mut builder, schedule, kind, moment);
        builder.assert_found("no false alarm", kind);
    }
}

#[test]
fn a_failure_may_be_reported_under_a_later_name_of_its_schedule_but_not_of_another() {
    for (is_same_schedule, words) in [(true, None), (false, Some("failed"))] {
        let mut builder = watched();
        let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
        let Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } =
            &mut entry.rows[position].event
        else {
            unreachable!()
        };
        *state = FiringResult::Failed;
        let failed = firing.uid;
        builder.put("n/renamed", every(2, Policy::default()), None);
        let is_renamed =
            |event: &Event| matches!(event, Event::Defined { name, .. } if name.as_str() == "n/renamed");
        let (entry, position) = builder.find(is_renamed);
        if let (Event::Defined { uid, .. }, true) = (&mut entry.rows[position].event, is_same_schedule) {
            *uid = failed;
        }
        alert(&mut builder, "n/renamed", "failed", 149_000);
        match words {
            None => builder.assert_accepted("no false alarm"),
            Some(words) => builder.assert_found("no false alarm", words),
        }
    }
}
