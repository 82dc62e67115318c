//! Violations by workers that have lost their lease.

use std::sync::Arc;

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Definition, Overlap, Policy};
use campanile_core::primitives::format::FormatVersion;
use serde_json::json;

use super::super::Bounds;
use super::super::exclusive_attempts::ExclusiveAttempts;
use super::super::history_builder::{HistoryBuilder, queued};
use super::super::success_is_final::SuccessIsFinal;
use crate::history::{CallResult, JobEnd, JobRun, LeaseHistory, SettleCall, SimMillis};

/// When the second attempt of [`taken_over`] begins.
const TAKEN_OVER: SimMillis = 3_700_000;

/// A firing whose first lease ends without a report, and whose second attempt has begun.
fn taken_over(overlap: Overlap) -> HistoryBuilder {
    let mut builder = HistoryBuilder::new();
    builder.commit(Operation::SetFormatVersion(FormatVersion(5)));
    let policy = Arc::new(Policy { overlap, ..Policy::default() });
    builder.put("n/a", Definition { policy, ..queued(3_600) }, None);
    builder.tick_at(3_600_000);
    let first = builder.take(1, None).remove(0);
    builder.history.leases.push(LeaseHistory {
        worker: 0,
        queue: "q".into(),
        lease: String::new(),
        firing: first.firing,
        schedule: "n/a".into(),
        attempt: 1,
        token: first.lease.fencing_token.0,
        started_at: builder.now(),
        until: first.lease.until,
        got: builder.moment,
        behavior: "late",
        beats: Vec::new(),
        settles: Vec::new(),
        ended: None,
    });
    builder.history.job_runs.push(JobRun {
        firing: first.firing,
        attempt: 1,
        started: builder.moment,
        ended: None,
    });
    for moment in (3_601_000..=TAKEN_OVER).step_by(1_000) {
        builder.tick_at(moment);
    }
    assert_eq!(builder.take(1, None)[0].lease.attempt.0, 2);
    builder
}

#[test]
fn work_beside_the_next_attempt_is_found_where_overlap_is_forbidden() {
    let is_clean =
        |builder: &HistoryBuilder| builder.check(&mut ExclusiveAttempts::new(Bounds::default())).is_clean();
    let mut builder = taken_over(Overlap::Skip);
    builder.history.job_runs[0].ended = Some((TAKEN_OVER, JobEnd::Stopped));
    assert!(is_clean(&builder));
    builder.history.job_runs[0].ended = Some((TAKEN_OVER + 5_000, JobEnd::Stopped));
    builder.assert_found("no two attempts at once where overlap is forbidden", "attempt 1 ran until 3705000");
    let mut builder = taken_over(Overlap::Allow);
    builder.history.job_runs[0].ended = Some((TAKEN_OVER + 5_000, JobEnd::Stopped));
    assert!(is_clean(&builder));
}

#[test]
fn an_attempt_after_an_accepted_or_undisputed_success_is_found() {
    const PROPERTY: &str = "a success is not run again";
    let reported = |at: SimMillis, response: CallResult| {
        let mut builder = taken_over(Overlap::Allow);
        let settle = SettleCall { outcome: "succeeded", sent_at: at, ended_at: at, response };
        builder.history.leases[0].settles.push(settle);
        builder
    };
    let lost = || CallResult::Fail(409, "lease_lost".into());
    reported(TAKEN_OVER - 20_000, CallResult::Ok(200, json!({}))).assert_found(PROPERTY, "was accepted");
    reported(TAKEN_OVER - 20_000, lost()).assert_found(PROPERTY, "was dropped");
    let too_late = reported(TAKEN_OVER + 1_000, lost());
    assert!(too_late.check(&mut SuccessIsFinal::new(Bounds::default())).is_clean());
}
