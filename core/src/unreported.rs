//! Worker attempts that ended before the worker reported: cancelled, at the deadline, or when the lease
//! ended.
//!
//! The worker can still report its output once. If the firing failed only for lack of that report, the report also
//! replaces its result.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::firing::{Firing, FiringId, FiringKind, FiringResult};
use crate::firing::{MayHaveRun, RunsFor};
use crate::format::Since;
use crate::id::AttemptNumber;
use crate::shares::Keyed;
use crate::time::Timestamp;

/// The maximum number of attempts in the list. The late report of one that was dropped is rejected.
pub const MAX_UNREPORTED: usize = 1_000;

/// An attempt of a firing.
pub(crate) type AttemptKey = (FiringId, AttemptNumber);

impl Keyed for AttemptKey {
    type Key = Self;

    fn key(&self) -> Self {
        *self
    }
}

/// The maximum number of lost firings. The result of one that was dropped stays as it is.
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
    pub(crate) may_have_run: Since<7, MayHaveRun>,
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
            may_have_run: firing.may_have_run,
        }
    }
}

impl Keyed for LostFiring {
    type Key = AttemptKey;

    fn key(&self) -> AttemptKey {
        (self.id, self.attempt)
    }
}
