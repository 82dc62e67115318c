//! Dead letters: firings that failed permanently. One can outlast the rows of its firing in the ledger, so it has all that a
//! re-run needs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{FiringId, FiringKind, FiringResult};
use crate::model::definition::ScheduleName;
use crate::primitives::format::Since;
use crate::primitives::id::AttemptNumber;
use crate::primitives::time::Timestamp;

/// The error of a firing that a restore has not let start.
pub const MAY_HAVE_RUN: &str = "it may have run between the backup and the restore, so it was not started";

/// A firing that failed permanently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterRecord {
    pub firing: FiringId,
    pub schedule: ScheduleName,
    /// The queue of the firing, if it had one.
    pub queue: Option<Arc<str>>,
    pub kind: FiringKind,
    pub state: FiringResult,
    pub ended_at: Timestamp,
    pub attempts: AttemptNumber,
    /// The last HTTP status, if the receiver responded.
    pub status: Option<u16>,
    /// The last error, shortened. Empty if there was none.
    pub error: Box<str>,
    /// The only worker that could lease it (`deliver: every_worker`).
    pub worker: Option<Box<Arc<str>>>,
    /// The key of its timer.
    pub timer: Since<5, Option<Box<str>>>,
    /// See [`DeadLetterRecord::chain_time`].
    pub chain_at: Since<6, Option<Timestamp>>,
    /// The [payload](crate::model::firing::Firing::payload) of the firing. `None` if only the ledger knows it.
    pub payload: Since<11, Option<Option<Box<str>>>>,
    /// Whether it was a follow-up of an item, or repeated one.
    pub follows_item: Since<12, bool>,
    /// Whether it keeps its schedule unhealthy, because no other run does its work. A dismissal clears that.
    pub needs_repair: Since<12, bool>,
}

impl DeadLetterRecord {
    /// Returns the dead letter of a plain run that a restore has not let start.
    pub(crate) fn in_doubt(
        firing: FiringId,
        schedule: ScheduleName,
        kind: FiringKind,
        ended_at: Timestamp,
    ) -> Self {
        Self {
            firing,
            schedule,
            queue: None,
            kind,
            state: FiringResult::Unknown,
            ended_at,
            attempts: AttemptNumber(0),
            status: None,
            error: MAY_HAVE_RUN.into(),
            worker: None,
            timer: Since(None),
            chain_at: Since(None),
            payload: Since(Some(None)),
            follows_item: Since(false),
            needs_repair: Since(false),
        }
    }

    /// Returns the scheduled time of the first firing of its chain, if it was a follow-up or repeated one.
    pub fn chain_time(&self) -> Option<Timestamp> {
        self.chain_at.0.or(self.kind.cause().map(|cause| cause.scheduled_at))
    }
}
