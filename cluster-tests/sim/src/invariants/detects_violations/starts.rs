//! Jobs of a live worker that never start, start twice, or start after the cluster has given them up.

use std::sync::Arc;

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::{Definition, Delivery, Policy};
use campanile_core::model::firing::FiringId;

use super::super::history_builder::{HistoryBuilder, queued};
use crate::history::{JobRun, SimMillis};
use crate::worker::REAL_WORKERS;

const INVARIANT: &str = "a job of a live worker starts once";
const LEASED: SimMillis = 3_600_000;

/// Returns a history in which the lease of an `at_most_once` firing expires. Its job starts at each of these moments.
fn expired(worker: &str, starts: &[SimMillis]) -> (HistoryBuilder, FiringId) {
    let policy = Arc::new(Policy { delivery: Delivery::AtMostOnce, ..Policy::default() });
    let mut builder = HistoryBuilder::at_newest_version(Definition { policy, ..queued(3_600) });
    builder.tick_at(LEASED);
    let firing = builder.take_as(worker, 1, None)[0].firing;
    builder.history.job_runs.extend(starts.iter().map(|&started| JobRun {
        firing,
        attempt: 1,
        started,
        ended: None,
    }));
    for moment in (LEASED..LEASED + 100_000).step_by(1_000) {
        builder.tick_at(moment);
    }
    (builder, firing)
}

#[test]
fn a_job_that_never_starts_is_found_unless_its_worker_may_have_died() {
    let live = REAL_WORKERS[0].name;
    expired(live, &[LEASED]).0.assert_accepted(INVARIANT);
    expired("another", &[]).0.assert_accepted(INVARIANT);
    let (mut builder, firing) = expired(live, &[]);
    builder.assert_found(INVARIANT, "has never started, and is recorded as Some(Unknown)");
    builder.settle(firing, 1, AttemptResult::NotSent);
    builder.assert_found(INVARIANT, "was not run again");
}

#[test]
fn a_start_too_many_is_found() {
    let live = REAL_WORKERS[0].name;
    expired(live, &[LEASED, LEASED + 1]).0.assert_found(INVARIANT, "has started twice");
    expired(live, &[LEASED + 90_000]).0.assert_found(INVARIANT, "was given up");
    let (mut builder, firing) = expired(live, &[LEASED]);
    builder.settle(firing, 1, AttemptResult::NotSent);
    builder.assert_found(INVARIANT, "is recorded as not started");
}
