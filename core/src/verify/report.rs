//! The result of a verification: counters and a list of violations.
//!
//! The counters are complete. The list is limited, so that the report on a badly damaged ledger stays short.

use std::collections::BTreeMap;

use crate::model::definition::ScheduleName;
use crate::model::event::SkipReason;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of listed violations of each kind. All of them are counted.
pub const MAX_VIOLATIONS: usize = 100;

/// The position of a row in the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct RowPosition {
    pub index: LogIndex,
    /// The number of the row in its log entry.
    pub n: u32,
}

/// The kinds of violations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ViolationKind {
    /// A scheduled time was never decided.
    Missing,
    /// Something was decided or ended more than once.
    Doubled,
    /// Something fired, was skipped or started without a reason.
    Phantom,
    /// Something happened before its scheduled time.
    Early,
    /// An attempt ended that had never started.
    NeverStarted,
    /// A value that must only grow went back (positions, times, epochs, tokens, attempts), or two leases
    /// overlap.
    OutOfOrder,
}

impl ViolationKind {
    /// All kinds, in the order in which they are shown.
    pub const ALL: [Self; 6] =
        [Self::Missing, Self::Doubled, Self::Phantom, Self::Early, Self::NeverStarted, Self::OutOfOrder];

    /// Returns the name in the API and the CLI.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Doubled => "doubled",
            Self::Phantom => "phantom",
            Self::Early => "early",
            Self::NeverStarted => "never_started",
            Self::OutOfOrder => "out_of_order",
        }
    }
}

/// A violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub kind: ViolationKind,
    /// The row that shows it; `None` if only the end of the ledger does.
    pub position: Option<RowPosition>,
    /// The name of the schedule, if it is known.
    pub schedule: Option<ScheduleName>,
    pub uid: Option<ScheduleUid>,
    /// The scheduled time, or the first of several.
    pub scheduled_at: Option<Timestamp>,
    /// A sentence with the actual and the expected value.
    pub detail: String,
}

/// The counters of a verification. Except for `rows`, they only include the scope.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Counts {
    /// Schedules, by uid.
    pub schedules: u64,
    /// All rows, also out of scope.
    pub rows: u64,
    /// Decided scheduled times: `fired` and all of `skipped`.
    pub decided: u64,
    pub fired: u64,
    pub skipped: BTreeMap<SkipReason, u64>,
    /// Firings without a regular scheduled time: triggers, backfills, re-runs, follow-up jobs and
    /// notifications.
    pub on_demand: u64,
    /// Timers that fired. `on_demand` includes them.
    pub timers: u64,
    /// Timers that wait at the end of the ledger.
    pub timers_waiting: u64,
    /// Scheduled times that were never decided, and timers that never fired.
    pub missing: u64,
    /// Scheduled times that were decided again, and firings that ended again.
    pub doubled: u64,
    /// Events without a reason.
    pub phantom: u64,
    /// Events before their scheduled time.
    pub early: u64,
    /// Attempts that ended but had never started.
    pub never_started: u64,
    /// Values that went back.
    pub out_of_order: u64,
    /// Past scheduled times that need not be decided yet, see [`super::Scope::grace_period`].
    pub pending: u64,
    /// Firings that had not ended at the end of the ledger.
    pub undelivered: u64,
    /// Rows that could not be checked, because earlier rows were deleted or a definition cannot be evaluated
    /// here.
    pub unverified: u64,
}

impl Counts {
    /// Returns the counter of one kind of violation.
    pub const fn get(&self, fault: ViolationKind) -> u64 {
        match fault {
            ViolationKind::Missing => self.missing,
            ViolationKind::Doubled => self.doubled,
            ViolationKind::Phantom => self.phantom,
            ViolationKind::Early => self.early,
            ViolationKind::NeverStarted => self.never_started,
            ViolationKind::OutOfOrder => self.out_of_order,
        }
    }

    pub(super) const fn get_mut(&mut self, fault: ViolationKind) -> &mut u64 {
        match fault {
            ViolationKind::Missing => &mut self.missing,
            ViolationKind::Doubled => &mut self.doubled,
            ViolationKind::Phantom => &mut self.phantom,
            ViolationKind::Early => &mut self.early,
            ViolationKind::NeverStarted => &mut self.never_started,
            ViolationKind::OutOfOrder => &mut self.out_of_order,
        }
    }
}

/// The result of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub counts: Counts,
    /// The violations in log order, at most [`MAX_VIOLATIONS`] of each kind. Those that only the end of the
    /// ledger shows are last.
    pub violations: Vec<Violation>,
    /// The time up to which everything is verified.
    pub until: Timestamp,
    /// When to verify again if scheduled times are pending. By then, each of them is decided or missing.
    pub retry_at: Option<Timestamp>,
    /// A warning if leaders used other time zone data than this program. Scheduled times can differ where the
    /// rules have changed.
    pub zones_differ: Option<String>,
}

impl Report {
    /// Returns true if there are no violations.
    pub fn is_clean(&self) -> bool {
        ViolationKind::ALL.iter().all(|fault| self.counts.get(*fault) == 0)
    }
}

/// Collects counters and violations.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) counts: Counts,
    violations: Vec<Violation>,
    listed: BTreeMap<ViolationKind, usize>,
    first_pending: Option<Timestamp>,
}

impl Findings {
    /// Counts scheduled times that need not be decided yet; `first` is the earliest of them.
    pub(super) fn pending(&mut self, count: u64, first: Timestamp) {
        self.counts.pending += count;
        self.first_pending = Some(self.first_pending.map_or(first, |before| before.min(first)));
    }

    /// Adds a violation that counts `times` times. Its description is only created if the list is not full.
    pub(super) fn report(&mut self, fault: ViolationKind, times: u64, violation: impl FnOnce() -> Violation) {
        *self.counts.get_mut(fault) += times;
        let listed = self.listed.entry(fault).or_default();
        if *listed < MAX_VIOLATIONS {
            *listed += 1;
            self.violations.push(violation());
        }
    }

    /// Returns the report on a ledger up to `end`. Pending times must be decided by `overdue_at`.
    pub(super) fn close(
        mut self,
        end: Timestamp,
        overdue_at: Timestamp,
        zones_differ: Option<String>,
    ) -> Report {
        // Decisions are checked at the end of their log entry, after its other rows.
        self.violations.sort_by_key(|violation| (violation.position.is_none(), violation.position));
        let until = self.first_pending.map_or(end, |first| first - Span::from_millis(1));
        let retry_at = self.first_pending.map(|_| overdue_at);
        Report { counts: self.counts, violations: self.violations, until, retry_at, zones_differ }
    }
}
