//! The attempts whose workers can still continue or report, although their leases have ended.

use super::MachineState;
use crate::firing::FiringId;
use crate::id::AttemptNumber;
use crate::time::Timestamp;

impl MachineState {
    /// Returns the deadline of an attempt that has lost its lease, if its worker can continue: the firing allows it, and
    /// no later attempt has started.
    #[must_use]
    pub fn continues_until(&self, firing: FiringId, attempt: AttemptNumber) -> Option<Timestamp> {
        let deadline = match self.firing(firing) {
            _ if self.format_level.0 < 5 => None,
            Some(live) => (live.has_lost(attempt) && live.may_outlive_lease()).then(|| live.deadline()),
            None => self.lost.0[self.lost.place_of(firing, attempt)?].continues_until,
        };
        deadline.filter(|deadline| *deadline > self.clock)
    }

    /// Returns true if a worker can still report the result of this attempt, which ended without a report.
    #[must_use]
    pub fn awaits_report(&self, firing: FiringId, attempt: AttemptNumber) -> bool {
        self.unreported.contains(firing, attempt) || self.lost.place_of(firing, attempt).is_some()
    }
}
