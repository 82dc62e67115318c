//! Follow-up jobs and notifications that are pending after the end of a firing.
//!
//! The end of a firing cannot fire another schedule directly. The new firing needs a free scheduled time, and
//! only the proposer evaluates specs. So the pending follow-up is stored in the replicated state, and the
//! next tick decides it. It survives a failover and is decided once.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::definition::{Definition, ScheduleName};
use crate::firing::UpstreamResult;
use crate::format::Needs;
use crate::id::{LogIndex, Revision, ScheduleUid};

/// The maximum number of schedules that the search for a follow-up cycle visits. A longer chain is rejected.
pub const MAX_FOLLOW_UP_DEPTH: usize = 1_000;

/// Identifies a pending follow-up: the log index where the firing ended, and a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FollowUpId {
    /// The log index.
    pub index: LogIndex,
    /// The position among the follow-ups of that entry.
    pub place: u32,
}

/// A pending follow-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowUp {
    /// The id.
    pub id: FollowUpId,
    /// The schedule whose firing ended.
    pub from: ScheduleUid,
    /// The result of that firing.
    pub cause: Arc<UpstreamResult>,
    /// The action.
    pub next: FollowUpAction,
}

/// The action of a follow-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FollowUpAction {
    /// Triggers this schedule.
    Trigger(ScheduleName),
    /// Notifies another target.
    Notify {
        /// The definition of the notification, derived from the one of the firing that ended.
        definition: Arc<Definition>,
        /// The revision that requested the notification.
        revision: Revision,
    },
    /// Counts the result for a schedule that runs after others.
    Join {
        /// That schedule.
        uid: ScheduleUid,
        /// True if no firing has ended, but the time for the period is over.
        is_check: bool,
        /// The format version that has this action.
        needs: Needs<5>,
    },
}
