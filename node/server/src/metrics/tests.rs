//! Tests of the metrics as text.

use campanile_core::command::OnTime;
use campanile_core::id::{Revision, ScheduleUid};

use super::*;

#[test]
fn a_late_tick_is_counted_and_measured_in_fine_buckets() {
    let metrics = Metrics::new();
    let scheduled_at = Timestamp::from_millis(10_000);
    let item = OnTime { uid: ScheduleUid(1), revision: Revision(1), scheduled_at, next_at: Timestamp::NEVER };
    let tick = Tick { on_time: vec![item; 5], ..Tick::default() };
    let ticked = TickResult {
        fired: 1,
        skipped: 4,
        backlog: 2,
        no_worker: 1,
        stale: 0,
        timers: Default::default(),
        ..TickResult::default()
    };
    metrics.record_tick(&tick, ticked, Timestamp::from_millis(10_040));
    metrics.record_http_request("GET", "/v1/schedules", 200);
    let page = metrics.text(&registry(), Format::OpenMetrics);
    for line in [
        "campanile_firings_total{kind=\"scheduled\"} 1",
        "campanile_skipped_total{reason=\"overlap\"} 1",
        "campanile_skipped_total{reason=\"backlog\"} 2",
        "campanile_skipped_total{reason=\"no_worker\"} 1",
        "campanile_lateness_commit_seconds_count 5",
        "campanile_lateness_commit_seconds_sum 0.2",
        "campanile_http_requests_total{method=\"GET\",route=\"/v1/schedules\",status=\"200\"} 1",
        "# EOF",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    let buckets =
        page.lines().filter(|line| line.starts_with("campanile_lateness_commit_seconds_bucket")).count();
    assert!(buckets >= 40, "{buckets} buckets");
}

#[test]
fn requested_firings_are_counted_by_kind() {
    let metrics = Metrics::new();
    metrics.record_firings(FiringKind::Manual, 1);
    metrics.record_firings(FiringKind::Rerun, 2);
    metrics.record_firings(FiringKind::Backfill(campanile_core::id::BackfillId(7)), 100);
    let page = metrics.text(&registry(), Format::Classic);
    for line in [
        "campanile_firings_total{kind=\"manual\"} 1",
        "campanile_firings_total{kind=\"rerun\"} 2",
        "campanile_firings_total{kind=\"backfill\"} 100",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
}

#[test]
fn a_proposal_is_in_flight_until_its_guard_is_dropped() {
    let metrics = Metrics::new();
    let line = |metrics: &Metrics, count| {
        let page = metrics.text(&registry(), Format::Classic);
        page.contains(&format!("campanile_proposals_in_flight{{duty=\"begin\"}} {count}"))
    };
    let guard = metrics.begin_in_flight(5);
    assert!(line(&metrics, 1));
    drop(guard);
    assert!(line(&metrics, 0));
}
