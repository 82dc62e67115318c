//! The recovery window of a restore, from the backup to the restore, and the work that is in doubt because of it. The
//! API calls this window the [`Gap`].
//!
//! The lost cluster kept running after its backup, and nobody knows how far it got. So work is *in doubt* if that
//! cluster could have started it. `Gap::classify` is the only function that decides this. Each firing stores the
//! result, and passes it on to its follow-ups. `machine::restore` acts on it, and `plan::restore` lists it for the
//! operator.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::model::attempt::AttemptReport;
use crate::model::definition::Definition;
pub use crate::model::firing::dead_letter::MAY_HAVE_RUN;
use crate::model::firing::{Firing, FiringId, MayHaveRun, Phase};
use crate::model::follow_up::FollowUp;
use crate::model::schedule::Schedule;
use crate::primitives::format::Since;
use crate::primitives::id::{AttemptNumber, BackfillId, LogIndex, MAX_TIMERS_PER_SCHEDULE, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::recurrence::period::Period;

/// The name of the freeze that holds a restored cluster.
pub const FREEZE: &str = "restore";

/// The recovery window of the last restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The log's time in the backup.
    pub from: Timestamp,
    /// The time of the restore.
    pub until: Timestamp,
    /// The log entry that has recorded the restore.
    pub index: LogIndex,
    /// The user who has decided that the in-doubt work does not run.
    pub skipped_by: Option<Box<str>>,
    /// Orphaned attempts: the lost cluster started them, and their workers have since contacted this one.
    #[serde(rename = "survivors")]
    pub(crate) orphans: OrdMap<FiringId, OrphanedAttempt>,
    /// `None` for a restore at format version 6, which keeps the rules of that version.
    pub(crate) analysis: Since<7, Option<Arc<BackupAnalysis>>>,
}

/// What the backup says about the work of the lost cluster. The planner computes it once, at the restore, because it
/// needs time zones and because operators change the holds afterwards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAnalysis {
    /// The schedules that were to stay paused until after the restore.
    pub paused: OrdSet<ScheduleUid>,
    /// The schedules that were to stay frozen until then.
    pub frozen: OrdSet<ScheduleUid>,
    pub paused_queues: OrdSet<Arc<str>>,
    /// For each running backfill, how many of its times its pace allowed up to the restore.
    pub backfills: OrdMap<BackfillId, u64>,
    /// For each schedule with `after`, a range that touches all the periods that could have started.
    pub periods: OrdMap<ScheduleUid, Period>,
}

/// An orphaned attempt: its worker is still there, but the cluster that started it is lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Survivor")]
pub(crate) struct OrphanedAttempt {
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

    /// Returns the ordinal of a timer among those of its millisecond, which is part of its firing's id. In the recovery
    /// window, the lost cluster may have cancelled a timer and given its ordinal to another one. So these count down
    /// from a start that is pseudo-random for each restore.
    pub(crate) fn timer_ordinal(&self, at: Timestamp, ordinal: u32) -> u32 {
        // `limits.txt` of format 6 pins these two lines, with their names.
        const PLACES: u32 = 1 << 24;
        const SPARE: u32 = PLACES - MAX_TIMERS_PER_SCHEDULE as u32;
        let first = PLACES - 1 - self.until.as_millis().wrapping_mul(480_043).rem_euclid(SPARE.into()) as u32;
        if at <= self.until { first - ordinal } else { ordinal }
    }
}

/// Where a piece of work comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WorkOrigin<'a> {
    /// A firing of any kind that is unfinished in the backup: it runs, or it waits for its first attempt or for a
    /// retry.
    Unfinished(&'a Firing),
    ScheduledTime(Timestamp),
    Timer(Timestamp),
    /// A time of a backfill, with the number of times that it has fired or skipped before this one.
    Backfill(BackfillId, u64),
    /// `on_success` or `on_failure` of a firing, with the classification of that firing.
    FollowUp(MayHaveRun),
    /// A period of a schedule with `after`, with the classification of the firing that completes it.
    Period(Period, MayHaveRun),
    /// The failure that reports such a period as missed. It runs nothing itself, but `on_failure` follows it.
    MissedPeriod(Period, MayHaveRun),
    Notification,
    /// A trigger or a re-run in the restored cluster.
    Request,
}

impl Gap {
    /// Returns the recovery window of a restore that the log entry at `index` records.
    pub(crate) fn new(state: &MachineState, index: LogIndex, from: Timestamp, until: Timestamp) -> Self {
        // If the backup was taken while an earlier restore was still held, the work of that restore is still in doubt.
        let from = state.held_gap().map_or(from, |gap| gap.from.min(from)).min(until);
        Self { from, until, index, skipped_by: None, orphans: OrdMap::new(), analysis: Since(None) }
    }

    /// Decides whether the lost cluster may have started a piece of work.
    pub(crate) fn classify(
        &self,
        state: &MachineState,
        schedule: &Schedule,
        origin: WorkOrigin<'_>,
    ) -> MayHaveRun {
        use MayHaveRun::{Likely, No, Unlikely};

        if schedule.uid.index() > self.index || schedule.created_at > self.until {
            return No;
        }
        let analysis = self.analysis.0.as_deref();
        let likely_if = |is_due| if is_due { Likely } else { No };
        let unless = |is_held| if is_held { Unlikely } else { Likely };
        // Work that a hold in the backup would have stopped is at most `Unlikely`. A pause stops less than a freeze:
        // see `crate::query::hold`.
        let unpaused = unless(analysis.is_some_and(|it| it.paused.contains(&schedule.uid)));
        let unfrozen = |definition: &Definition| {
            unless(analysis.is_some_and(|it| {
                it.frozen.contains(&schedule.uid)
                    || definition
                        .target
                        .limiting_queue()
                        .is_some_and(|queue| it.paused_queues.contains(queue))
            }))
        };
        let unheld = || unpaused.min(unfrozen(&schedule.definition));

        match origin {
            // A notification only reports a result, and a duplicate does less harm than a lost one.
            WorkOrigin::Notification => No,
            WorkOrigin::Unfinished(firing) if firing.is_notification() => No,
            WorkOrigin::Unfinished(firing) if firing.lease().is_some() => Likely,
            // The lost cluster cannot have retried it early. But the worker of an expired lease may have reported a
            // success, and an earlier restore may have left it in doubt. In both cases its follow-ups may have run.
            WorkOrigin::Unfinished(firing) if self.waits_beyond(state, firing) => {
                if firing.has_lost(firing.attempt) { Unlikely } else { firing.may_have_run.0.min(Unlikely) }
            }
            WorkOrigin::Unfinished(firing) if firing.is_on_hold.0 => {
                unpaused.min(unfrozen(&firing.definition))
            }
            WorkOrigin::Unfinished(firing) => unfrozen(&firing.definition),
            WorkOrigin::ScheduledTime(at) | WorkOrigin::Timer(at) => {
                likely_if(at <= self.until).min(unheld())
            }
            WorkOrigin::Backfill(id, done) => {
                let allowed = analysis.and_then(|it| it.backfills.get(&id));
                likely_if(allowed.is_some_and(|allowed| done < *allowed)).min(unfrozen(&schedule.definition))
            }
            WorkOrigin::FollowUp(_) if mutant::is_on(Mutant::FollowUpNeverInDoubt) => No,
            WorkOrigin::FollowUp(cause) => cause.min(unheld()),
            // A period starts once, whichever firing completes it. So it can be in doubt although that firing is not.
            WorkOrigin::Period(period, cause) => {
                let range = analysis.and_then(|it| it.periods.get(&schedule.uid));
                likely_if(range.is_some_and(|range| range.overlaps(period)))
                    .min(cause.max(Unlikely))
                    .min(unheld())
            }
            WorkOrigin::MissedPeriod(period, cause) => {
                cause.max(likely_if(period.until <= self.until)).min(Unlikely)
            }
            // The operator knows of the restore, and has asked for this run.
            WorkOrigin::Request => No,
        }
    }

    /// Returns the classification of the firing whose end has created a pending follow-up.
    pub(crate) fn cause_of(&self, follow_up: &FollowUp) -> MayHaveRun {
        if follow_up.id.index < self.index { MayHaveRun::Likely } else { follow_up.cause.may_have_run.0 }
    }

    /// Returns true if a firing waits for its retry or its jitter until after the restore.
    fn waits_beyond(&self, state: &MachineState, firing: &Firing) -> bool {
        // Backups before format version 6 do not say why a firing waits.
        let is_own_wait = firing.has_own_wait.0 || state.freeze_of(firing, self.until).is_none();
        matches!(firing.phase, Phase::Waiting { until } if until.min(firing.begin_by) > self.until)
            && is_own_wait
            && !mutant::is_on(Mutant::LaterRetryInDoubt)
    }
}
