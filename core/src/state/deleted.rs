//! The last successes of deleted schedules. A job that comes back under its name continues from there, and does not process
//! everything since 1970 again.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::collections::fair_share::{Keyed, Recent, StoredTenant, TableQuota};
use crate::model::definition::ScheduleName;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;

/// The maximum number of deleted schedules, which is that of the largest set. Above it, the namespace with the most loses its
/// oldest.
pub(crate) const MAX_DELETED: usize = 100_000;

/// What is kept of a deleted schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeletedSchedule {
    pub(crate) uid: ScheduleUid,
    pub(crate) name: ScheduleName,
    pub(crate) succeeded_for: Timestamp,
    /// The log entry that has deleted it.
    pub(crate) index: LogIndex,
}

impl Keyed for DeletedSchedule {
    type Key = ScheduleUid;

    fn key(&self) -> ScheduleUid {
        self.uid
    }
}

/// The entries of [`DeletedSchedules`] in a snapshot, and the number of those that were evicted.
pub(crate) type StoredDeletions = (Vec<(DeletedSchedule, StoredTenant)>, u64);

/// Deleted schedules, in the order of their deletion. None has the name of another, or of a schedule that exists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DeletedSchedules {
    all: Recent<DeletedSchedule>,
    /// Derived.
    by_name: OrdMap<ScheduleName, ScheduleUid>,
}

impl MachineState {
    /// Returns true if a deleted schedule of this name has had a success, from which a new one would continue.
    pub fn has_succeeded_before_deletion(&self, name: &ScheduleName) -> bool {
        let deleted = self.deleted.by_name.get(name).and_then(|uid| self.deleted.all.get(*uid));
        deleted.is_some_and(|it| it.succeeded_for > Timestamp::EPOCH)
    }
}

impl DeletedSchedules {
    pub(crate) fn restore((entries, dropped): StoredDeletions) -> Self {
        let by_name = entries.iter().map(|(it, _)| (it.name.clone(), it.uid)).collect();
        Self { all: Recent::restore(entries, dropped), by_name }
    }

    pub(crate) fn snapshot(&self) -> StoredDeletions {
        (self.all.iter().cloned().collect(), self.all.dropped)
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn insert(&mut self, deleted: DeletedSchedule, quota: TableQuota) {
        let name = deleted.name.clone();
        let earlier = self.by_name.insert(name.clone(), deleted.uid);
        debug_assert!(earlier.is_none(), "a schedule has taken the name, but not its entry");
        if let Some(evicted) = self.all.insert(deleted, name.namespace(), quota) {
            self.by_name.remove(&evicted.name);
        }
    }

    /// Removes the entry of a name that a schedule gets, and returns its last success.
    pub(crate) fn take(&mut self, name: &ScheduleName) -> Option<Timestamp> {
        // A removal would copy nodes of the persistent map even if it finds nothing.
        let uid = *self.by_name.get(name)?;
        self.by_name.remove(name);
        self.all.remove(uid).map(|deleted| deleted.succeeded_for)
    }

    /// Counts the success of a run that has outlasted its schedule.
    pub(crate) fn record_success(&mut self, uid: ScheduleUid, scheduled_at: Timestamp) {
        if let Some(deleted) = self.all.get_mut(uid) {
            deleted.succeeded_for = deleted.succeeded_for.max(scheduled_at);
        }
    }

    /// Forgets the schedules that were deleted before a log entry.
    pub(crate) fn forget_before(&mut self, index: LogIndex) {
        let old = self.all.iter().take_while(|(it, _)| it.index < index);
        for name in old.map(|(it, _)| it.name.clone()).collect::<Vec<_>>() {
            self.take(&name);
        }
    }
}
