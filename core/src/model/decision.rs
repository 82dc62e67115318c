//! What the leader has decided about the scheduled times of a schedule.

use serde::{Deserialize, Serialize};

use super::event::SkipReason;
use super::firing::FiringKind;
use super::schedule::Schedule;
use crate::primitives::id::{LogIndex, Revision, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// A decision about the undecided scheduled times of one schedule, up to `mark`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub uid: ScheduleUid,
    /// The revision at planning.
    pub revision: Revision,
    /// The watermark at planning. If it differs, the decision has no effect.
    pub after: Timestamp,
    /// The log index of the last calendar change at planning. If it differs, the decision has no effect.
    pub rules_at: LogIndex,
    /// Ranges of skipped times, in order.
    pub skips: Vec<Skip>,
    /// The scheduled times that fire, in order.
    pub fire: Vec<Fire>,
    /// The new watermark.
    pub mark: Timestamp,
    /// The next scheduled time after the watermark.
    pub next_at: Option<Timestamp>,
    /// Set if the schedule cannot be evaluated. Then nothing is decided, and the schedule becomes errored.
    pub error: Option<Box<str>>,
}

impl Decision {
    /// Returns the decision for a schedule that has nothing due.
    pub(crate) fn nothing_due(schedule: &Schedule, rules_at: LogIndex) -> Self {
        Self {
            uid: schedule.uid,
            revision: schedule.revision,
            after: schedule.watermark,
            rules_at,
            skips: Vec::new(),
            fire: Vec::new(),
            mark: schedule.watermark,
            next_at: schedule.next_at,
            error: None,
        }
    }
}

/// A scheduled time that fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fire {
    pub scheduled_at: Timestamp,
    pub kind: FiringKind,
    /// The delay of the start after the scheduled time (`jitter`).
    pub delay: Span,
}

/// Consecutive skipped times with the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    pub reason: SkipReason,
    pub from: Timestamp,
    pub to: Timestamp,
    pub count: u64,
}
