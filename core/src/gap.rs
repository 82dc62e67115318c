//! The gap of a restore: the time from the backup to the restore. The lost cluster may have done its work.
//!
//! The rules are in `machine::restore`.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::attempt::AttemptReport;
use crate::firing::{Firing, FiringId, FiringKind, FiringResult};
use crate::id::{AttemptNumber, LogIndex, MAX_TIMERS_PER_SCHEDULE};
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
    #[must_use]
    pub fn covers(&self, at: Timestamp) -> bool {
        self.from < at && at <= self.until
    }

    /// Returns true if the lost cluster can have run this firing.
    #[must_use]
    pub fn may_have_run(&self, firing: &Firing) -> bool {
        firing.decided.index < self.index
            || firing.kind.has_own_time() && firing.id.scheduled_at <= self.until
    }

    /// Returns true if the lost cluster can have run a follow-up for the same success. That is not so if a user has asked
    /// for the cause, or if the cause has ended only here.
    pub(crate) fn may_have_followed(&self, firing: &Firing) -> bool {
        let cause = firing.cause.as_ref().filter(|_| matches!(firing.kind, FiringKind::FollowUp(_)));
        cause.is_some_and(|cause| {
            self.covers(cause.logical_time())
                && cause.state == FiringResult::Succeeded
                && (cause.firing.run.shown() == 0 || cause.worker.0.is_some())
                && !self.survivors.contains_key(&cause.firing)
        })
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
