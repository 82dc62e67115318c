//! Commits that stop on slow disks, and reports that are missing when they do.

use campanile_api::time::Rfc3339;
use campanile_core::model::definition::Policy;
use serde_json::json;

use crate::history::{Message, SimMillis};
use crate::invariants::history_builder::{HistoryBuilder, every, instant};

const NAME: &str = "slow disks stop no jobs unnoticed";

/// Returns a history whose disks take `sync` milliseconds, and that commits nothing for `gap` milliseconds.
fn with_gap(sync: SimMillis, gap: SimMillis) -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(every(1, Policy::default()));
    builder.history.quorum_syncs.push((0, Some(sync)));
    builder.tick_at(builder.moment + gap);
    builder
}

fn with_alert(mut builder: HistoryBuilder) -> HistoryBuilder {
    let (sent, at) = (2_000, Rfc3339(instant(2_000)));
    let event = json!({
        "schedule": "", "kind": "cluster_problem", "problem": "no_leader", "count": 1, "first_at": at, "last_at": at,
        "time_zone": "UTC",
    });
    let body = json!({ "id": "", "cluster": "", "subject": "", "text": "", "events": [event], "more": 0 });
    builder.history.messages.push(Message {
        url: String::new(),
        body,
        sent,
        arrived: Some(sent),
        answered: Some(200),
    });
    builder
}

#[test]
fn a_quorum_that_syncs_within_the_limit_must_commit() {
    with_alert(with_gap(2_000, 40_000)).assert_found(NAME, "with syncs of 2000 ms");
    with_alert(with_gap(5_000, 30_000)).assert_accepted(NAME);
    with_alert(with_gap(25_000, 40_000)).assert_accepted(NAME);
}

#[test]
fn stopped_jobs_need_an_alert_and_a_failing_status() {
    let builder = with_gap(250_000, 900_000);
    builder.assert_found(NAME, "no alert says so");

    let mut builder = with_alert(builder);
    builder.history.status_reports.push((800_000, 800_010, false));
    builder.assert_accepted(NAME);

    builder.history.status_reports.push((801_000, 801_010, true));
    builder.assert_found(NAME, "but jobs run at 801000 ms");
}
