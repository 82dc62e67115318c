//! Decides which work is in doubt after a restore.
//!
//! The lost cluster kept running after its backup, and nobody knows how far it got. So work is *in doubt* if that cluster
//! could have started it. `Gap::classify` is the only function that decides this. Each firing stores its answer, and
//! hands it on to its follow-ups. `machine::restore` acts on it, and `plan::gap` lists it for the operator.

use imbl::OrdMap;

use crate::definition::Definition;
use crate::firing::{Firing, MayHaveRun, Phase};
use crate::follow_up::FollowUp;
use crate::format::Since;
use crate::gap::Gap;
use crate::id::{BackfillId, LogIndex};
use crate::mutant::{self, Mutant};
use crate::period::Period;
use crate::schedule::Schedule;
use crate::state::MachineState;
use crate::time::Timestamp;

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

impl Gap {
    /// Returns the gap of a restore that the log entry at `index` records.
    pub(crate) fn new(state: &MachineState, index: LogIndex, from: Timestamp, until: Timestamp) -> Self {
        // The backup of a held cluster still has the doubts of that one.
        let from = state.held_gap().map_or(from, |gap| gap.from.min(from)).min(until);
        Self { from, until, index, skipped_by: None, survivors: OrdMap::new(), analysis: Since(None) }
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
}
