//! Verifies a ledger: every scheduled time must be decided exactly once, and nothing else may fire.
//!
//! The verifier only reads ledger rows. It computes the scheduled times one by one with
//! [`crate::recurrence::occurrences`]. It does not use [`crate::plan`] or [`crate::machine`], because it checks their
//! results. It keeps only current schedules, waiting timers and unfinished firings, so it verifies a ledger of any
//! length in one pass.

mod attempts;
mod calendars;
mod decide;
mod fixed_delay;
mod joins;
mod monotonic;
mod on_demand;
mod report;
mod rows;
mod schedule;
mod timers;

use std::collections::BTreeMap;

use crate::model::definition::ScheduleName;
use crate::model::event::EventRow;
use crate::primitives::format::{FormatVersion, ReplayGate};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::timestamp_text;
use crate::state::capacity::Capacities;
use attempts::AttemptTracker;
use calendars::CalendarTracker;
use decide::PendingDecisions;
use monotonic::MonotonicChecks;
use on_demand::Backfills;
use report::Findings;
use schedule::{ScheduleTracker, TrackedState};
use timers::TimerTrackers;

pub use report::{Counts, MAX_VIOLATIONS, Report, RowPosition, Violation, ViolationKind};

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
    /// The rows of this log entry that fire or skip scheduled times of one schedule, and are not checked yet.
    pending: PendingDecisions,
    /// Schedules that this log entry has resumed or whose watermark it has moved forward. The same entry must decide
    /// the scheduled times that this passes over, which is checked when the entry ends.
    must_decide: Vec<ScheduleUid>,
    /// True if the start of the ledger was deleted and no whole checkpoint has been read yet. Until then, schedules
    /// can exist that no row has defined.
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
    /// Checks that positions, times, epochs and fencing tokens never decrease.
    order: MonotonicChecks,
    /// The calendars and time zone versions, on which the scheduled times depend.
    calendars: CalendarTracker,
    /// The unfinished firings and their attempts.
    attempts: AttemptTracker,
    /// The format version of the rows, if one of them has named it.
    format: Option<FormatVersion>,
}

impl CheckerState {
    fn context(&mut self, at: Timestamp, position: Option<RowPosition>) -> CheckContext<'_> {
        let Self { scope, findings, order, calendars, attempts, format } = self;
        let edits_record_pauses = format.is_some_and(|format| format.has(ReplayGate::EditRecordsPausedTimes));
        CheckContext { scope, findings, order, calendars, attempts, edits_record_pauses, at, position }
    }
}

impl Verifier {
    /// Creates a verifier for an empty ledger.
    pub fn new(scope: Scope) -> Self {
        let order = MonotonicChecks::new(scope.grace_period);
        Self {
            schedules: BTreeMap::new(),
            backfills: Backfills::default(),
            timers: TimerTrackers::new(),
            joins: joins::JoinTracker::default(),
            checker: CheckerState {
                scope,
                findings: Findings::default(),
                order,
                calendars: CalendarTracker::default(),
                attempts: AttemptTracker::default(),
                format: None,
            },
            entry: LogIndex(0),
            pending: PendingDecisions::default(),
            must_decide: Vec::new(),
            is_midway: false,
            first_row_at: None,
            first_index: LogIndex(0),
        }
    }

    /// Declares that the first rows of the ledger were deleted. Until the next checkpoint completes, rows
    /// about unknown schedules count as `unverified`, not as violations. Must be called before the first row.
    pub fn begins_midway(&mut self) {
        self.is_midway = true;
        // A placeholder that `push` lowers to the time of the first row.
        self.first_row_at = Some(Timestamp::NEVER);
        // The deleted rows may have recorded a restore, after which a firing can end as `unknown` without an attempt.
        self.checker.attempts.may_be_restored = true;
    }

    /// Declares the format version of a ledger whose rows do not name it. Must be called before the first row.
    pub const fn begins_in(&mut self, format: FormatVersion) {
        self.checker.format = Some(format);
    }

    /// Adds the next row, in log order. The decisions of a log entry are checked when the next one starts.
    pub fn push(&mut self, position: RowPosition, row: &EventRow) {
        if position.index != self.entry {
            if self.checker.findings.counts.rows == 0 {
                self.first_index = position.index;
            }
            self.close_entry();
            self.entry = position.index;
        }
        self.checker.findings.counts.rows += 1;
        if let Some(first_row_at) = &mut self.first_row_at {
            *first_row_at = row.at.min(*first_row_at);
        }
        self.checker.order.record(position, row, &mut self.checker.findings);
        self.track_timers(position, row);
        self.track_joins(position, row);
        self.handle_row(position, row);
    }

    /// Completes the verification after the last row.
    pub fn finish(mut self) -> Report {
        self.close_entry();
        // Everything up to this time had to be decided. Later scheduled times are still within the grace period.
        let horizon = self.checker.order.horizon(self.checker.scope.until);
        self.close_timers(horizon);
        let Self { mut schedules, mut checker, .. } = self;
        let end = checker.order.at;
        for tracker in schedules.values_mut().filter(|tracker| tracker.state == TrackedState::Active) {
            tracker.close(horizon, end, &mut checker.context(end, None));
        }
        checker.findings.counts.undelivered = checker.attempts.undelivered();
        let end = checker.scope.until.map_or(end, |until| until.min(end));
        let overdue_at = checker.order.overdue_at(end);
        checker.findings.close(end, overdue_at, checker.calendars.zones_differ())
    }
}

/// The scope of a verification. The default is everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    /// Only schedules in these namespaces. Empty for all.
    pub namespaces: Vec<Box<str>>,
    /// Only scheduled times after this one.
    pub after: Option<Timestamp>,
    /// Only scheduled times up to this one. If it is later than the last row, the ledger counts as complete
    /// up to it. Then times without a decision are missing, even if nothing was written since.
    pub until: Option<Timestamp>,
    /// How late a decision may be. Until then, an undecided time is `pending`; later it is missing.
    ///
    /// The limit counts from the latest of these:
    /// * the scheduled time
    /// * the start of a new leader
    /// * the first row after a longer time without rows
    /// * the last decision that was later than this
    ///
    /// After an outage, a backlog is decided in parts. The limit only applies at the end of the ledger. A
    /// time is missing at once if its schedule has a later decision.
    pub grace_period: Span,
    /// The sizes of the tables of the cluster that wrote the ledger.
    pub capacities: Capacities,
}

impl Scope {
    /// The default of [`Scope::grace_period`]: 60 seconds. Ticks lag by seconds, and a leader change takes a few
    /// more. Recomputing a million schedules after a calendar change takes ten.
    pub const GRACE_PERIOD: Span = Span::from_secs(60);

    /// Returns true if a namespace is in the scope.
    fn includes(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|wanted| **wanted == *namespace)
    }

    /// Returns true if a scheduled time is in the scope.
    fn covers(&self, scheduled_at: Timestamp) -> bool {
        self.after.is_none_or(|after| scheduled_at > after)
            && self.until.is_none_or(|until| scheduled_at <= until)
    }
}

impl Default for Scope {
    fn default() -> Self {
        Self {
            namespaces: Vec::new(),
            after: None,
            until: None,
            grace_period: Self::GRACE_PERIOD,
            capacities: Capacities::default(),
        }
    }
}

/// The context of a check, without the schedule.
struct CheckContext<'a> {
    scope: &'a Scope,
    findings: &'a mut Findings,
    order: &'a mut MonotonicChecks,
    calendars: &'a mut CalendarTracker,
    attempts: &'a AttemptTracker,
    /// False for older rows, in which an edit can pass over the times of a pause.
    edits_record_pauses: bool,
    /// The log's time at the row.
    at: Timestamp,
    /// The current row; `None` at the end of the ledger.
    position: Option<RowPosition>,
}

/// Identifies a schedule in a violation.
#[derive(Clone, Copy)]
struct ScheduleRef<'a> {
    uid: ScheduleUid,
    name: Option<&'a ScheduleName>,
}

impl ScheduleRef<'_> {
    /// Returns the name, or the uid if the name is unknown.
    fn shown(&self) -> String {
        self.name.map_or_else(|| format!("schedule {}", self.uid), ToString::to_string)
    }
}

impl CheckContext<'_> {
    /// Adds a violation that counts `times` times. `what` continues a sentence that starts with the schedule.
    fn report(
        &mut self,
        fault: ViolationKind,
        times: u64,
        schedule: ScheduleRef<'_>,
        scheduled_at: Option<Timestamp>,
        what: impl FnOnce() -> String,
    ) {
        let position = self.position;
        self.findings
            .report(fault, times, || schedule_violation(fault, position, schedule, scheduled_at, &what()));
    }
}

/// Creates a violation whose description starts with the schedule and the scheduled time.
fn schedule_violation(
    fault: ViolationKind,
    position: Option<RowPosition>,
    schedule: ScheduleRef<'_>,
    scheduled_at: Option<Timestamp>,
    what: &str,
) -> Violation {
    let mut detail = schedule.shown();
    if let Some(scheduled_at) = scheduled_at {
        detail.push_str(" at ");
        detail.push_str(&timestamp_text(scheduled_at));
    }
    detail.push(' ');
    detail.push_str(what);
    Violation {
        kind: fault,
        position,
        schedule: schedule.name.cloned(),
        uid: Some(schedule.uid),
        scheduled_at,
        detail,
    }
}
