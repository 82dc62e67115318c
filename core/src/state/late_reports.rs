//! Attempts whose workers can still report, although the attempt has ended: it was cancelled, reached its deadline, or
//! lost its lease.
//!
//! Such a worker can report its output once. If the firing failed only because the report was missing, the report also
//! replaces the result.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::collections::fair_share::Keyed;
use crate::model::firing::{Firing, FiringId, FiringKind, FiringResult, MayHaveRun, RunsFor, Work};
use crate::primitives::format::{FormatVersion, ReplayGate, Since};
use crate::primitives::id::AttemptNumber;
use crate::primitives::time::Timestamp;

/// The maximum number of attempts in the list. The late report of one that was dropped is rejected.
pub const MAX_UNREPORTED: usize = 1_000;

/// The maximum number of lost firings. The result of one that was dropped stays as it is.
pub const MAX_LOST: usize = 10_000;

/// An attempt of a firing.
pub(crate) type AttemptKey = (FiringId, AttemptNumber);

impl Keyed for AttemptKey {
    type Key = Self;

    fn key(&self) -> Self {
        *self
    }
}

/// A firing that failed, although the worker of one of its attempts has not reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostFiring {
    pub(crate) id: FiringId,
    /// Its last attempt.
    pub(crate) attempt: AttemptNumber,
    pub(crate) kind: FiringKind,
    pub(crate) state: FiringResult,
    /// Its only worker (`deliver: every_worker`).
    pub(crate) worker: Option<Arc<str>>,
    /// Its deadline, if the worker continues without a lease.
    pub(crate) continues_until: Option<Timestamp>,
    pub(crate) runs_for: Since<6, RunsFor>,
    pub(crate) may_have_run: Since<7, MayHaveRun>,
    /// The end of its deadline or its window. `None` if it must not start again.
    pub(crate) start_by: Since<10, Option<Timestamp>>,
    /// True if it was asked to stop. It is then cancelled if it turns out that it has never started.
    pub(crate) is_cancel_requested: Since<10, bool>,
    pub(crate) work: Since<12, Work>,
    /// True if the last attempt has reported, so that only the success of an earlier one can correct the result.
    pub(crate) has_reported: Since<12, bool>,
}

impl LostFiring {
    pub(crate) fn new(firing: &Firing, state: FiringResult, format: FormatVersion) -> Self {
        let runs_for = RunsFor { chain_at: firing.chain_at(), period: firing.period() };
        Self {
            id: firing.id,
            attempt: firing.attempt,
            kind: firing.kind,
            state,
            worker: firing.worker.as_deref().cloned(),
            continues_until: firing.may_outlive_lease().then(|| firing.deadline()),
            runs_for: Since(if format.has(ReplayGate::LogicalTimes) { runs_for } else { RunsFor::default() }),
            may_have_run: firing.may_have_run,
            start_by: Since(None),
            is_cancel_requested: Since(false),
            work: firing.recorded_work(format),
            has_reported: Since(false),
        }
    }

    /// Returns it as it is after the report of its last attempt.
    pub(crate) fn reported(self, state: FiringResult) -> Self {
        let (start_by, is_cancel_requested) = Default::default();
        Self {
            state,
            continues_until: None,
            start_by,
            is_cancel_requested,
            has_reported: Since(true),
            ..self
        }
    }

    /// Returns its work. For a timer that was lost before format version 12, only its id tells that.
    pub(crate) const fn work(&self) -> Work {
        if self.id.run.has_place() && self.kind.cause().is_none() { Work::Item } else { self.work.0 }
    }
}

impl Keyed for LostFiring {
    type Key = AttemptKey;

    fn key(&self) -> AttemptKey {
        (self.id, self.attempt)
    }
}

impl MachineState {
    /// Returns the deadline of an attempt that has lost its lease, if its worker can continue: the firing allows it,
    /// and no later attempt has started.
    pub fn continues_until(&self, firing: FiringId, attempt: AttemptNumber) -> Option<Timestamp> {
        let deadline = match self.firing(firing) {
            _ if !self.has(ReplayGate::LateReports) => None,
            _ if self.may_be_orphaned(firing, attempt) => Some(Timestamp::NEVER),
            Some(live) => (live.has_lost(attempt) && live.may_outlive_lease()).then(|| live.deadline()),
            None => self.lost.get((firing, attempt))?.continues_until,
        };
        deadline.filter(|deadline| *deadline > self.clock)
    }

    /// Returns true if a worker can still report the result of this attempt, which ended without a report.
    pub fn awaits_report(&self, firing: FiringId, attempt: AttemptNumber) -> bool {
        self.is_unreported(firing, attempt)
            || self.lost.get((firing, attempt)).is_some_and(|lost| !lost.has_reported.0)
            || self.may_be_orphaned(firing, attempt)
    }

    pub(crate) fn add_unreported(&mut self, firing: FiringId, attempt: AttemptNumber) {
        let quota = self.table_quota(self.capacities.unreported);
        let tenant = self.schedules.get(&firing.uid).map_or("", |schedule| schedule.name.namespace());
        if let Some(evicted) = self.unreported.insert((firing, attempt), tenant, quota) {
            self.sessions.remove(evicted);
        }
    }

    /// Returns true if this attempt of a worker has ended without a report, and none has come since.
    pub fn is_unreported(&self, firing: FiringId, attempt: AttemptNumber) -> bool {
        self.unreported.get((firing, attempt)).is_some()
    }

    /// Returns true if any attempt of a firing is [unreported](MachineState::is_unreported).
    pub(crate) fn has_unreported(&self, firing: FiringId) -> bool {
        self.unreported.first_from((firing, AttemptNumber(0))).is_some_and(|(id, _)| *id == firing)
    }

    /// Returns a firing that a late success can still correct.
    pub(crate) fn lost_firing(&self, firing: FiringId) -> Option<&LostFiring> {
        self.lost.first_from((firing, AttemptNumber(0))).filter(|lost| lost.id == firing)
    }

    /// Returns true if a firing has failed only because the worker of this attempt was silent, and could still start at
    /// `now` if it turns out that it never has: it is within its deadline and its window, its schedule is not paused, and
    /// nobody has run it again or discarded it.
    pub fn can_start_again(&self, firing: FiringId, attempt: AttemptNumber, now: Timestamp) -> bool {
        let start_by = self.lost.get((firing, attempt)).and_then(|lost| lost.start_by.0);
        start_by.is_some_and(|start_by| now < start_by)
            && self.is_unreported(firing, attempt)
            && self.dead_letters.get(firing).is_some()
            && self.schedule(firing.uid).is_some_and(|schedule| !schedule.is_paused())
    }

    pub(crate) fn add_lost(&mut self, lost: LostFiring) {
        let quota = self.table_quota(self.capacities.lost);
        let tenant = self.schedules.get(&lost.id.uid).map_or("", |schedule| schedule.name.namespace());
        self.lost.insert(lost, tenant, quota);
    }

    /// Returns true if only the cluster before a restore can have started this attempt, and this one can take it over.
    pub(crate) fn may_be_orphaned(&self, id: FiringId, attempt: AttemptNumber) -> bool {
        let Some(gap) = self.gap.as_ref().filter(|gap| id.scheduled_at <= gap.until) else { return false };
        let Some(schedule) = self.schedule(id.uid) else { return false };
        let is_undecided = || match id.run.has_place() {
            true => self
                .timers_of(id.uid)
                .and_then(|set| set.first())
                .is_some_and(|first| first.at <= id.scheduled_at),
            false => id.scheduled_at > schedule.watermark,
        };
        match (gap.orphans.get(&id), self.firing(id)) {
            (Some(known), _) => !known.is_adopted && known.attempt == attempt,
            (None, _) if gap.orphans.len() >= self.capacities.unreported => false,
            (None, Some(live)) => {
                live.definition.target.queue().is_some() && live.lease().is_none() && live.attempt < attempt
            }
            (None, None) => {
                schedule.definition.target.queue().is_some() && gap.covers(id.scheduled_at) && is_undecided()
            }
        }
    }
}
