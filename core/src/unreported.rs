//! Worker attempts that ended before the worker reported: cancelled, at the deadline, or when the lease
//! ended.
//!
//! The worker can still report its output once. If the firing failed only for lack of that report, the report also
//! replaces its result.

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use crate::firing::RunsFor;
use crate::firing::{Firing, FiringId, FiringKind, FiringResult};
use crate::format::Since;
use crate::id::AttemptNumber;
use crate::time::Timestamp;

/// The maximum number of attempts in the list. Above it, the oldest is removed, and its late report is
/// rejected.
pub const MAX_UNREPORTED: usize = 1_000;

/// The attempts, the newest last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unreported(Vector<(FiringId, AttemptNumber)>);

impl Unreported {
    /// Returns true if a late report of this attempt is accepted.
    #[must_use]
    pub fn contains(&self, firing: FiringId, attempt: AttemptNumber) -> bool {
        self.0.contains(&(firing, attempt))
    }

    /// The number of attempts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(FiringId, AttemptNumber)> {
        self.0.iter()
    }

    pub(crate) fn insert(&mut self, firing: FiringId, attempt: AttemptNumber, most: usize) {
        if self.0.len() >= most {
            self.0.pop_front();
        }
        self.0.push_back((firing, attempt));
    }

    /// Removes an attempt; returns whether it was there.
    pub(crate) fn remove(&mut self, firing: FiringId, attempt: AttemptNumber) -> bool {
        let place = self.0.index_of(&(firing, attempt));
        place.map(|place| self.0.remove(place)).is_some()
    }
}

/// The maximum number of lost firings. Above it, the oldest is removed, and its result stays as it is.
pub const MAX_LOST: usize = 10_000;

/// A firing that failed because the worker of its last attempt did not report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostFiring {
    pub(crate) id: FiringId,
    pub(crate) attempt: AttemptNumber,
    pub(crate) kind: FiringKind,
    pub(crate) state: FiringResult,
    /// Its only worker (`deliver: every_worker`).
    pub(crate) worker: Option<Arc<str>>,
    /// Its deadline, if the worker continues without a lease.
    pub(crate) continues_until: Option<Timestamp>,
    pub(crate) runs_for: Since<6, RunsFor>,
}

impl LostFiring {
    pub(crate) fn of(firing: &Firing, state: FiringResult, is_version_6: bool) -> Self {
        let runs_for = RunsFor { chain_at: firing.chain_at(), period: firing.period() };
        Self {
            id: firing.id,
            attempt: firing.attempt,
            kind: firing.kind,
            state,
            worker: firing.worker.as_deref().cloned(),
            continues_until: firing.may_outlive_lease().then(|| firing.deadline()),
            runs_for: Since(if is_version_6 { runs_for } else { RunsFor::default() }),
        }
    }
}

/// The lost firings, the newest last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LostFirings(pub(crate) Vector<LostFiring>);

impl LostFirings {
    pub(crate) fn insert(&mut self, lost: LostFiring, most: usize) {
        if self.0.len() >= most {
            self.0.pop_front();
        }
        self.0.push_back(lost);
    }

    pub(crate) fn remove(&mut self, firing: FiringId, attempt: AttemptNumber) -> Option<LostFiring> {
        self.place_of(firing, attempt).map(|place| self.0.remove(place))
    }

    pub(crate) fn place_of(&self, firing: FiringId, attempt: AttemptNumber) -> Option<usize> {
        self.0.iter().position(|lost| (lost.id, lost.attempt) == (firing, attempt))
    }
}
