//! The recovery window of a restore, called its gap in the API: the time from the backup to the restore.
//!
//! The lost cluster kept running after its backup, and nobody knows how far it got. So work is *in doubt* if that cluster
//! could have started it. `Gap::classify` is the only function that decides this. Each firing stores its answer, and
//! hands it on to its follow-ups. `machine::restore` acts on it, and `plan::gap` lists it for the operator.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::attempt::AttemptReport;
use crate::definition::{Definition, Delivery, Target};
use crate::firing::{Firing, FiringId, Phase};
use crate::follow_up::FollowUp;
use crate::format::Since;
use crate::id::{AttemptNumber, BackfillId, LogIndex, MAX_TIMERS_PER_SCHEDULE, ScheduleUid};
use crate::mutant::{self, Mutant};
use crate::period::Period;
use crate::schedule::Schedule;
use crate::state::MachineState;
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

/// Whether the lost cluster may have started a piece of work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MayHaveRun {
    /// It cannot have.
    #[default]
    No,
    /// Only if something happened that the backup does not suggest, for example if somebody resumed a paused schedule.
    /// That is enough to keep `at_most_once` work from starting, but too little to skip other work.
    Unlikely,
    /// It did, unless it was lost before then.
    Likely,
}

impl MayHaveRun {
    /// Returns true if work with this definition is in doubt.
    #[must_use]
    pub fn is_in_doubt(self, definition: &Definition) -> bool {
        let must_not_repeat = definition.policy.delivery == Delivery::AtMostOnce
            || matches!(definition.target, Target::Ping(..) | Target::Backup(..));
        self == Self::Likely || self == Self::Unlikely && must_not_repeat
    }
}

/// Where a piece of work comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A firing of any kind that is unfinished in the backup: it runs, or it waits for its first attempt or for a retry.
    Unfinished(&'a Firing),
    ScheduledTime(Timestamp),
    Timer(Timestamp),
    /// A time of a backfill, with the number of times that it has fired or skipped before this one.
    Backfill(BackfillId, u64),
    /// `on_success` or `on_failure` of a firing, with the answer for that firing.
    FollowUp(MayHaveRun),
    /// A period of a schedule with `after`, with the answer for the firing that completes it.
    Period(Period, MayHaveRun),
    /// The failure that reports such a period as missed. It runs nothing itself, but `on_failure` follows it.
    MissedPeriod(Period, MayHaveRun),
    Notification,
    /// A trigger or a re-run in the restored cluster.
    Request,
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
    /// Returns the gap of a restore that the log entry at `index` records.
    pub(crate) fn new(state: &MachineState, index: LogIndex, from: Timestamp, until: Timestamp) -> Self {
        // The backup of a held cluster still has the doubts of that one.
        let from = state.held_gap().map_or(from, |gap| gap.from.min(from)).min(until);
        Self { from, until, index, skipped_by: None, survivors: OrdMap::new(), analysis: Since(None) }
    }

    /// Returns true if `at` is after the backup, and not after the restore.
    #[must_use]
    pub fn covers(&self, at: Timestamp) -> bool {
        self.from < at && at <= self.until
    }

    /// Decides whether the lost cluster may have started a piece of work.
    pub(crate) fn classify(
        &self,
        state: &MachineState,
        schedule: &Schedule,
        origin: Origin<'_>,
    ) -> MayHaveRun {
        use MayHaveRun::{Likely, No, Unlikely};

        if schedule.uid.index() > self.index || schedule.created_at > self.until {
            return No;
        }
        let analysis = self.analysis.0.as_deref();
        let likely_if = |is_due| if is_due { Likely } else { No };
        let unless = |is_held| if is_held { Unlikely } else { Likely };
        // The most that the holds of the backup allow. A pause stops less than a freeze: see `crate::hold`.
        let unpaused = unless(analysis.is_some_and(|it| it.paused.contains(&schedule.uid)));
        let unfrozen = |definition: &Definition| {
            unless(analysis.is_some_and(|it| {
                it.frozen.contains(&schedule.uid)
                    || definition.target.queue().is_some_and(|queue| it.paused_queues.contains(queue))
            }))
        };
        let unheld = || unpaused.min(unfrozen(&schedule.definition));

        match origin {
            // It only tells of a result, and a repeated message does less harm than a lost one.
            Origin::Notification => No,
            Origin::Unfinished(firing) if firing.is_notification() => No,
            Origin::Unfinished(firing) if firing.lease().is_some() => Likely,
            // Nothing brings a retry forward. But the worker of an expired lease may have reported a success, and an
            // earlier restore may have left a doubt. Both concern the follow-ups.
            Origin::Unfinished(firing) if self.waits_beyond(state, firing) => {
                if firing.has_lost(firing.attempt) { Unlikely } else { firing.may_have_run.0.min(Unlikely) }
            }
            Origin::Unfinished(firing) if firing.is_on_hold.0 => unpaused.min(unfrozen(&firing.definition)),
            Origin::Unfinished(firing) => unfrozen(&firing.definition),
            Origin::ScheduledTime(at) | Origin::Timer(at) => likely_if(at <= self.until).min(unheld()),
            Origin::Backfill(id, done) => {
                let allowed = analysis.and_then(|it| it.backfills.get(&id));
                likely_if(allowed.is_some_and(|allowed| done < *allowed)).min(unfrozen(&schedule.definition))
            }
            Origin::FollowUp(_) if mutant::is_on(Mutant::FollowUpNeverInDoubt) => No,
            Origin::FollowUp(cause) => cause.min(unheld()),
            // A period starts once, whichever firing completes it. So it can be in doubt although that firing is not.
            Origin::Period(period, cause) => {
                let range = analysis.and_then(|it| it.periods.get(&schedule.uid));
                likely_if(range.is_some_and(|range| range.overlaps(period)))
                    .min(cause.max(Unlikely))
                    .min(unheld())
            }
            Origin::MissedPeriod(period, cause) => {
                cause.max(likely_if(period.until <= self.until)).min(Unlikely)
            }
            // The operator knows of the restore, and has asked for this run.
            Origin::Request => No,
        }
    }

    /// Returns the answer for the firing whose end has created a pending follow-up.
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

    /// Returns the place of a timer among those of its millisecond, which is a part of its id. In the gap, a timer may
    /// have been cancelled, and another may have got its place. So these count down from a place that is random for each restore.
    pub(crate) fn timer_place(&self, at: Timestamp, place: u32) -> u32 {
        const PLACES: u32 = 1 << 24;
        const SPARE: u32 = PLACES - MAX_TIMERS_PER_SCHEDULE as u32;
        let first = PLACES - 1 - self.until.as_millis().wrapping_mul(480_043).rem_euclid(SPARE.into()) as u32;
        if at <= self.until { first - place } else { place }
    }
}
