//! Tracks unfinished firings and checks their attempts: started one after the other, each ended once.

use std::collections::BTreeMap;

use super::report::ViolationKind;
use crate::model::attempt::{AttemptReport, Lease};
use crate::model::event::AfterAttempt;
use crate::model::firing::{FiringId, FiringResult};
use crate::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::timestamp_text;

/// The unfinished firings.
#[derive(Debug, Default)]
pub(super) struct AttemptTracker {
    firings: BTreeMap<FiringId, TrackedFiring>,
    /// Firings that ended in the current log entry. They still count as unfinished when its decisions are
    /// checked.
    ended_now: Vec<FiringId>,
    /// True if the cluster can have been restored. Then a firing can end as `unknown` without an attempt.
    pub(super) may_be_restored: bool,
}

#[derive(Debug, Clone, Copy)]
struct TrackedFiring {
    attempt: AttemptNumber,
    is_running: bool,
    /// True if the last attempt has ended without a report, which can still come.
    is_unreported: bool,
    /// True if an earlier attempt has reported a success after its end.
    has_late_success: bool,
    /// The earliest start of the next attempt.
    not_before: Timestamp,
    is_in_scope: bool,
    /// True if no row has recorded that it fired.
    is_unrecorded: bool,
}

/// The kind of violation, and a description that continues a sentence about the firing.
pub(super) type PartialViolation = (ViolationKind, String);

/// The reason for which a firing is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownFiring {
    /// It may have fired before the first row.
    Older,
    /// It should have a row, but has none.
    NotRecorded,
    /// It is not in the scope of the verification.
    OutOfScope,
}

impl AttemptTracker {
    /// Adds a new firing. Returns true if it was already unfinished.
    pub(super) fn fired(&mut self, firing: FiringId, is_in_scope: bool) -> bool {
        let tracked = TrackedFiring {
            attempt: AttemptNumber(0),
            is_running: false,
            is_unreported: false,
            has_late_success: false,
            not_before: firing.scheduled_at,
            is_in_scope,
            is_unrecorded: false,
        };
        self.firings.insert(firing, tracked).is_some_and(|before| !before.is_unrecorded)
    }

    /// Returns true if an unfinished firing has this scheduled time.
    pub(super) fn is_tracked(&self, uid: ScheduleUid, scheduled_at: Timestamp) -> bool {
        let id = FiringId { uid, scheduled_at, run: RerunNumber(0) };
        self.firings.get(&id).is_some_and(|tracked| !tracked.is_unrecorded) || self.ended_now.contains(&id)
    }

    /// Returns true if the firing is unfinished.
    pub(super) fn contains(&self, firing: FiringId) -> bool {
        self.firings.contains_key(&firing)
    }

    /// Returns the number of unfinished firings of a schedule.
    pub(super) fn unfinished_of(&self, uid: ScheduleUid) -> usize {
        let first = FiringId { uid, scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) };
        self.firings.range(first..).take_while(|(id, _)| id.uid == uid).count()
    }

    /// Starts the next log entry.
    pub(super) fn next_entry(&mut self) {
        self.ended_now.clear();
    }

    /// Records that an attempt started. Returns a violation if it is not valid.
    pub(super) fn attempt_started(
        &mut self,
        firing: FiringId,
        lease: &Lease,
        at: Timestamp,
        unknown: UnknownFiring,
    ) -> Option<PartialViolation> {
        let unrecorded = TrackedFiring {
            attempt: AttemptNumber(lease.attempt.0.saturating_sub(1)),
            is_running: false,
            is_unreported: false,
            has_late_success: false,
            not_before: firing.scheduled_at,
            is_in_scope: unknown != UnknownFiring::OutOfScope,
            is_unrecorded: true,
        };
        let violation = match self.firings.get(&firing) {
            None if unknown == UnknownFiring::NotRecorded => Some((
                ViolationKind::Phantom,
                "started an attempt without an unfinished firing: it never fired, or had already ended"
                    .into(),
            )),
            None => None,
            Some(tracked) => tracked.attempt_started(lease, at),
        };
        let tracked = self.firings.entry(firing).or_insert(unrecorded);
        tracked.attempt = lease.attempt;
        tracked.is_running = true;
        violation.filter(|_| tracked.is_in_scope)
    }

    /// Records that an attempt or the firing ended. Returns a violation if it is not valid.
    pub(super) fn attempt_ended(
        &mut self,
        firing: FiringId,
        attempt: AttemptNumber,
        report: Option<&AttemptReport>,
        outcome: AfterAttempt,
        unknown: UnknownFiring,
    ) -> Option<PartialViolation> {
        let Some(tracked) = self.firings.get_mut(&firing) else {
            return (unknown == UnknownFiring::NotRecorded).then(|| {
                (
                    ViolationKind::Doubled,
                    "ended without an unfinished firing: it had already ended, or never fired".into(),
                )
            });
        };
        let is_unknown = matches!(outcome, AfterAttempt::End { state: FiringResult::Unknown, .. });
        let is_of_gap = self.may_be_restored && is_unknown && report.is_none() && attempt == tracked.attempt;
        let violation =
            tracked.attempt_ended(attempt, report, outcome).filter(|_| tracked.is_in_scope && !is_of_gap);
        tracked.is_running = false;
        tracked.is_unreported = report.is_none();
        match outcome {
            AfterAttempt::Retry { at } => tracked.not_before = at,
            AfterAttempt::End { .. } => {
                self.firings.remove(&firing);
                self.ended_now.push(firing);
            }
        }
        violation
    }

    /// Records that an attempt of an unfinished firing has reported a success after its end.
    pub(super) fn succeeded_late(&mut self, firing: FiringId) {
        if let Some(tracked) = self.firings.get_mut(&firing) {
            tracked.has_late_success = true;
        }
    }

    /// Returns the number of unfinished firings in the scope.
    pub(super) fn undelivered(&self) -> u64 {
        self.firings.values().filter(|tracked| tracked.is_in_scope && !tracked.is_unrecorded).count() as u64
    }
}

impl TrackedFiring {
    fn attempt_started(&self, lease: &Lease, at: Timestamp) -> Option<PartialViolation> {
        let (attempt, before) = (lease.attempt, self.attempt);
        let (fault, detail) = if self.is_running {
            (
                ViolationKind::OutOfOrder,
                format!("started attempt {attempt} before attempt {before} had ended"),
            )
        } else if attempt.0 != before.0 + 1 {
            (ViolationKind::OutOfOrder, format!("started attempt {attempt} after attempt {before}"))
        } else if at < self.not_before {
            let (at, not_before) = (timestamp_text(at), timestamp_text(self.not_before));
            (
                ViolationKind::Early,
                format!("started attempt {attempt} at {at}, before the earliest allowed time {not_before}"),
            )
        } else if lease.started_at != at {
            let (started_at, at) = (timestamp_text(lease.started_at), timestamp_text(at));
            (
                ViolationKind::OutOfOrder,
                format!("started attempt {attempt} at {at} with a lease that started at {started_at}"),
            )
        } else {
            return None;
        };
        Some((fault, detail))
    }

    fn attempt_ended(
        &self,
        attempt: AttemptNumber,
        report: Option<&AttemptReport>,
        outcome: AfterAttempt,
    ) -> Option<PartialViolation> {
        // Without a lease, a firing can only end by its deadline, by a late success, or because it was cancelled or skipped.
        let needs_lease = match outcome {
            AfterAttempt::Retry { .. } => true,
            AfterAttempt::End {
                state: FiringResult::Cancelled | FiringResult::Skipped(..) | FiringResult::TimedOut,
                ..
            } => report.is_some(),
            AfterAttempt::End { state: FiringResult::Succeeded, .. } if self.has_late_success => {
                report.is_some()
            }
            AfterAttempt::End { .. } => true,
        };
        let is_late_report =
            self.is_unreported && report.is_some() && matches!(outcome, AfterAttempt::End { .. });
        if attempt > self.attempt || (needs_lease && !self.is_running && !is_late_report) {
            let detail = format!("ended attempt {attempt}, which had not started");
            return Some((ViolationKind::NeverStarted, detail));
        }
        (attempt < self.attempt).then(|| {
            let newest = self.attempt;
            (ViolationKind::OutOfOrder, format!("ended attempt {attempt} after attempt {newest} had started"))
        })
    }
}
