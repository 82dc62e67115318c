//! Verifies a ledger: every scheduled time must be decided exactly once, and nothing else may fire.
//!
//! The verifier only reads ledger rows. It computes the scheduled times one by one with
//! [`crate::occurrences`]. It does not use [`crate::plan`] or [`crate::machine`], because it checks their
//! results. It keeps only current schedules, waiting timers and unfinished firings, so it verifies a ledger of any length in
//! one pass.

mod attempts;
mod calendars;
mod context;
mod decide;
mod joins;
mod lifecycle;
mod monotonic;
mod on_demand;
mod range;
mod report;
mod rows;
mod schedule;
mod scope;
mod timers;

use std::collections::BTreeMap;

use crate::event::EventRow;
use crate::id::{LogIndex, ScheduleUid};
use crate::time::Timestamp;

use attempts::AttemptTracker;
use calendars::CalendarTracker;
use context::CheckContext;
use monotonic::MonotonicChecks;
use on_demand::Backfills;
use range::Parts;
use report::Findings;
use schedule::{ScheduleTracker, TrackedState};
use timers::TimerTrackers;

pub use report::{Counts, MAX_VIOLATIONS, Report, RowPosition, Violation, ViolationKind};
pub use scope::Scope;

/// Verifies a ledger, row by row.
#[derive(Debug)]
pub struct Verifier {
    schedules: BTreeMap<ScheduleUid, ScheduleTracker>,
    backfills: Backfills,
    timers: TimerTrackers,
    joins: joins::JoinTracker,
    checker: CheckerState,
    /// The log entry of the last row.
    entry: LogIndex,
    /// Decisions of this log entry that are not checked yet.
    parts: Parts,
    /// Schedules for which this log entry must decide something.
    open: Vec<ScheduleUid>,
    /// True while schedules can exist that no row has defined yet.
    is_midway: bool,
    /// The time of the first row, if earlier rows were deleted.
    first_row_at: Option<Timestamp>,
    /// The log entry of the first row.
    first_index: LogIndex,
}

/// The state of the checks that is shared by all schedules.
#[derive(Debug)]
struct CheckerState {
    scope: Scope,
    findings: Findings,
    order: MonotonicChecks,
    rules: CalendarTracker,
    work: AttemptTracker,
}

impl CheckerState {
    fn context(&mut self, at: Timestamp, place: Option<RowPosition>) -> CheckContext<'_> {
        let Self { scope, findings, order, rules, work } = self;
        CheckContext { scope, findings, order, rules, work, at, place }
    }
}

impl Verifier {
    /// Creates a verifier for an empty ledger.
    pub fn new(scope: Scope) -> Self {
        let order = MonotonicChecks::new(scope.patience);
        Self {
            schedules: BTreeMap::new(),
            backfills: Backfills::default(),
            timers: TimerTrackers::new(),
            joins: joins::JoinTracker::default(),
            checker: CheckerState {
                scope,
                findings: Findings::default(),
                order,
                rules: CalendarTracker::default(),
                work: AttemptTracker::default(),
            },
            entry: LogIndex(0),
            parts: Parts::default(),
            open: Vec::new(),
            is_midway: false,
            first_row_at: None,
            first_index: LogIndex(0),
        }
    }

    /// Declares that the first rows of the ledger were deleted. Until the next checkpoint completes, rows
    /// about unknown schedules count as `unverified`, not as violations. Must be called before the first row.
    pub fn begins_midway(&mut self) {
        self.is_midway = true;
        self.first_row_at = Some(Timestamp::NEVER);
        self.checker.work.is_restored = true;
    }

    /// Adds the next row, in log order. The decisions of a log entry are checked when the next one starts.
    pub fn push(&mut self, place: RowPosition, row: &EventRow) {
        if place.index != self.entry {
            if self.checker.findings.counts.rows == 0 {
                self.first_index = place.index;
            }
            self.close_entry();
            self.entry = place.index;
        }
        self.checker.findings.counts.rows += 1;
        if let Some(first_row_at) = &mut self.first_row_at {
            *first_row_at = row.at.min(*first_row_at);
        }
        self.checker.order.record(place, row, &mut self.checker.findings);
        self.track_timers(place, row);
        self.track_joins(place, row);
        self.handle_row(place, row);
    }

    /// Completes the verification after the last row.
    pub fn finish(mut self) -> Report {
        self.close_entry();
        let horizon = self.checker.order.horizon(self.checker.scope.until);
        self.close_timers(horizon);
        let Self { mut schedules, mut checker, .. } = self;
        let end = checker.order.at;
        for tracker in schedules.values_mut().filter(|tracker| tracker.state == TrackedState::Active) {
            tracker.close(horizon, end, &mut checker.context(end, None));
        }
        checker.findings.counts.undelivered = checker.work.undelivered();
        let end = checker.scope.until.map_or(end, |until| until.min(end));
        let overdue_at = checker.order.overdue_at(end);
        checker.findings.close(end, overdue_at, checker.rules.zones_differ())
    }
}
