//! Follow-up jobs and notifications that are pending after the end of a firing.
//!
//! The end of a firing cannot fire another schedule directly. The new firing needs a free scheduled time, and
//! only the proposer evaluates specs. So the pending follow-up is stored in the replicated state, and the
//! next tick decides it. It survives a failover and is decided once.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::definition::{Definition, ScheduleName};
use super::firing::UpstreamResult;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{LogIndex, Revision, ScheduleUid};

/// The maximum number of schedules that the search for a follow-up cycle visits. A longer chain is rejected.
pub const MAX_FOLLOW_UP_DEPTH: usize = 1_000;

/// Identifies a pending follow-up: the log index where the firing ended, and a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FollowUpId {
    pub index: LogIndex,
    /// The position among the follow-ups of that entry.
    pub place: u32,
}

/// A pending follow-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowUp {
    pub id: FollowUpId,
    /// The schedule whose firing ended.
    pub from: ScheduleUid,
    /// The result of that firing.
    pub cause: Arc<UpstreamResult>,
    pub next: FollowUpAction,
    /// The schedule that a trigger is for. Its name only counts if there is none, or if it has been deleted.
    pub to: Since<7, Option<ScheduleUid>>,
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
        uid: ScheduleUid,
        /// True if no firing has ended, but the time for the period is over.
        is_check: bool,
        needs: Needs<5>,
    },
}

/// The schedule that gets the firing of a follow-up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Follower {
    Named(ScheduleName),
    Known(ScheduleUid),
}

impl FollowUp {
    fn follower(&self) -> Follower {
        match &self.next {
            FollowUpAction::Trigger(name) => {
                self.to.0.map_or_else(|| Follower::Named(name.clone()), Follower::Known)
            }
            FollowUpAction::Notify { .. } => Follower::Known(self.from),
            FollowUpAction::Join { uid, .. } => Follower::Known(*uid),
        }
    }
}

/// All pending follow-ups. Those of one follower are decided in order, and followers do not wait for each other.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FollowUps {
    by_id: OrdMap<FollowUpId, Arc<FollowUp>>,
    by_follower: OrdMap<Follower, OrdSet<FollowUpId>>,
    by_origin: OrdSet<(ScheduleUid, FollowUpId)>,
    /// The first one of each follower.
    firsts: OrdSet<FollowUpId>,
}

impl FollowUps {
    pub(crate) fn get(&self, id: FollowUpId) -> Option<&Arc<FollowUp>> {
        self.by_id.get(&id)
    }

    /// Returns all, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<FollowUp>> {
        self.by_id.values()
    }

    /// Returns those for one follower, the oldest first.
    pub(crate) fn for_follower<'a>(
        &'a self,
        follower: &Follower,
    ) -> impl Iterator<Item = &'a Arc<FollowUp>> + use<'a> {
        self.by_follower.get(follower).into_iter().flatten().map(|id| &self.by_id[id])
    }

    /// Returns those that the firings of one schedule have caused, the oldest first.
    pub(crate) fn caused_by(&self, uid: ScheduleUid) -> impl Iterator<Item = &Arc<FollowUp>> {
        let from_first = self.by_origin.range((uid, FollowUpId { index: LogIndex(0), place: 0 })..);
        from_first.take_while(move |(other, _)| *other == uid).map(|(_, id)| &self.by_id[id])
    }

    /// Returns up to `max`, the oldest first. Each of the followers that have waited longest gets an equal part.
    pub(crate) fn next(&self, max: usize) -> Vec<&Arc<FollowUp>> {
        let each = (max / self.firsts.len().max(1)).max(1);
        let followers = self.firsts.iter().take(max).map(|id| self.by_id[id].follower());
        let mut next: Vec<_> =
            followers.flat_map(|follower| self.for_follower(&follower).take(each)).collect();
        next.sort_unstable_by_key(|follow_up| follow_up.id);
        next
    }

    pub(crate) fn insert(&mut self, follow_up: Arc<FollowUp>) {
        let id = follow_up.id;
        self.change_follower(follow_up.follower(), |ids| _ = ids.insert(id));
        self.by_origin.insert((follow_up.from, id));
        self.by_id.insert(id, follow_up);
    }

    pub(crate) fn remove(&mut self, id: FollowUpId) -> Option<Arc<FollowUp>> {
        let follow_up = self.by_id.remove(&id)?;
        self.change_follower(follow_up.follower(), |ids| _ = ids.remove(&id));
        self.by_origin.remove(&(follow_up.from, id));
        Some(follow_up)
    }

    fn change_follower(&mut self, follower: Follower, change: impl FnOnce(&mut OrdSet<FollowUpId>)) {
        let mut ids = self.by_follower.remove(&follower).unwrap_or_default();
        if let Some(first) = ids.get_min() {
            self.firsts.remove(first);
        }
        change(&mut ids);
        if let Some(first) = ids.get_min().copied() {
            self.firsts.insert(first);
            self.by_follower.insert(follower, ids);
        }
    }
}
