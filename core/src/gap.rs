//! The recovery window of a restore, called its gap in the API: the time from the backup to the restore.
//!
//! `crate::in_doubt` decides which work the lost cluster may have done in it.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::attempt::AttemptReport;
use crate::firing::FiringId;
use crate::format::Since;
use crate::id::{AttemptNumber, BackfillId, LogIndex, MAX_TIMERS_PER_SCHEDULE, ScheduleUid};
use crate::period::Period;
use crate::time::Timestamp;

/// The name of the freeze that holds a restored cluster.
pub const FREEZE: &str = "restore";
/// The error of a firing that ends as `unknown` without an attempt.
pub const MAY_HAVE_RUN: &str = "it may have run between the backup and the restore, so it was not started";

/// The gap of the last restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The log's time in the backup.
    pub from: Timestamp,
    /// The time of the restore.
    pub until: Timestamp,
    /// The log entry that has recorded the restore.
    pub index: LogIndex,
    /// The user who has decided that the work of the gap does not run.
    pub skipped_by: Option<Box<str>>,
    /// Attempts that the lost cluster has started, and whose workers have called this one.
    pub(crate) survivors: OrdMap<FiringId, Survivor>,
    /// `None` for a restore at format version 6, which keeps the rules of that version.
    pub(crate) analysis: Since<7, Option<Arc<BackupAnalysis>>>,
}

/// What the backup says about the work of the lost cluster. The planner computes it once, at the restore, because it needs
/// time zones and because operators change the holds afterwards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAnalysis {
    /// The schedules that were to stay paused until after the restore.
    pub paused: OrdSet<ScheduleUid>,
    /// The schedules that were to stay frozen until then.
    pub frozen: OrdSet<ScheduleUid>,
    /// The queues that were paused.
    pub paused_queues: OrdSet<Arc<str>>,
    /// For each running backfill, how many of its times its pace allowed up to the restore.
    pub backfills: OrdMap<BackfillId, u64>,
    /// For each schedule with `after`, a range that touches all the periods that could have started.
    pub periods: OrdMap<ScheduleUid, Period>,
}

/// An attempt that has outlived its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survivor {
    pub(crate) attempt: AttemptNumber,
    /// The end of the lease that its last heartbeat has asked for.
    pub(crate) until: Timestamp,
    pub(crate) report: Option<AttemptReport>,
    /// Whether its firing has taken it over.
    pub(crate) is_adopted: bool,
}

impl Gap {
    /// Returns true if `at` is after the backup, and not after the restore.
    pub fn covers(&self, at: Timestamp) -> bool {
        self.from < at && at <= self.until
    }

    /// Returns the place of a timer among those of its millisecond, which is a part of its id. In the gap, a timer may
    /// have been cancelled, and another may have got its place. So these count down from a place that is random for each restore.
    pub(crate) fn timer_place(&self, at: Timestamp, place: u32) -> u32 {
        const PLACES: u32 = 1 << 24;
        const SPARE: u32 = PLACES - MAX_TIMERS_PER_SCHEDULE as u32;
        let first = PLACES - 1 - self.until.as_millis().wrapping_mul(480_043).rem_euclid(SPARE.into()) as u32;
        if at <= self.until { first - place } else { place }
    }
}
