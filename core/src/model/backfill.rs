//! Backfills: running a past range of scheduled times again, with visible progress.
//!
//! `plan::backfill` plans the firings and `machine::backfill` decides them. The progress is part of the
//! replicated state, so a new leader continues it.

use serde::{Deserialize, Serialize};

use super::definition::{Overlap, ScheduleName};
use crate::primitives::format::Since;
use crate::primitives::id::{BackfillId, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of backfills that run at the same time.
pub const MAX_RUNNING: usize = 1_000;
/// The number of ended backfills that are kept.
pub const KEPT_ENDED: usize = 1_000;
/// The maximum number of scheduled times in one backfill.
pub const MAX_SCHEDULED_TIMES: u64 = 1_000_000;
/// The maximum number of scheduled times that one step processes. Keeps planning fast.
pub const INSTANTS_PER_STEP: usize = 500;
/// The maximum number of firings that one step creates. Keeps the log entry small.
pub const FIRES_PER_STEP: usize = 100;

/// The options of a backfill.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfillPlan {
    /// The start of the range (exclusive).
    pub after: Timestamp,
    /// The end of the range (inclusive). It is not later than the watermark or the creation of the backfill.
    pub until: Timestamp,
    /// Also runs scheduled times that have already fired.
    pub refire: bool,
    /// The overlap rule while another firing of the schedule runs.
    pub overlap: Overlap,
    /// The minimum time between two firings. With zero, they start as fast as they are committed.
    pub pace: Span,
    /// The maximum number of its unfinished firings.
    pub max_in_flight: u32,
}

/// The state of a backfill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackfillState {
    /// Scheduled times remain to be processed.
    Running,
    /// The whole range is processed.
    Completed,
    /// A user cancelled it, or its schedule was deleted.
    Cancelled,
    /// It stopped with this error.
    Failed(Box<str>),
}

/// One backfill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    pub id: BackfillId,
    pub uid: ScheduleUid,
    pub name: ScheduleName,
    pub plan: BackfillPlan,
    /// The number of scheduled times in the range.
    pub instants: u64,
    pub state: BackfillState,
    /// Everything up to this time is processed.
    pub position: Timestamp,
    /// The earliest time of the next step. Has no meaning after the end.
    pub next_at: Timestamp,
    /// The number of firings that it has created.
    pub fired: u64,
    /// The number of scheduled times that it left out because they had already fired.
    pub already_fired: u64,
    /// The number of scheduled times that its overlap rule skipped. They get no ledger row, because they were
    /// decided before.
    pub skipped: u64,
    /// The number of its firings that succeeded.
    pub succeeded: u64,
    /// The number of its firings that ended in another way.
    pub failed: u64,
    /// Derived: the number of its unfinished firings.
    pub unfinished: u32,
    pub created_at: Timestamp,
    pub ended_at: Option<Timestamp>,
    pub by: Box<str>,
    /// Whether a pause of its schedule holds it.
    pub is_on_hold: Since<12, bool>,
}

impl Backfill {
    /// Returns true if scheduled times remain to be processed.
    pub fn is_running(&self) -> bool {
        self.state == BackfillState::Running
    }

    /// Returns true if it can create more firings now: it is running, not held, and fewer than `max_in_flight` of its
    /// firings are unfinished.
    pub fn has_capacity(&self) -> bool {
        self.is_running() && !self.is_on_hold.0 && self.unfinished < self.plan.max_in_flight
    }
}
