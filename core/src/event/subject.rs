//! The object that an event belongs to.

use super::Event;
use crate::firing::FiringId;
use crate::id::ScheduleUid;

/// The object that an event belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// A firing. The row is part of its history.
    Firing(FiringId),
    /// A schedule.
    Schedule(ScheduleUid),
    /// The cluster, or an object other than a schedule or firing.
    Cluster,
}

impl Event {
    /// Returns the object that the event belongs to.
    pub fn subject(&self) -> Subject {
        match self {
            Self::Fired { firing, .. }
            | Self::AttemptStarted { firing, .. }
            | Self::AttemptEnded { firing, .. }
            | Self::ReportedLate { firing, .. }
            | Self::WorkerAssigned { firing, .. }
            | Self::PeriodAssigned { firing, .. }
            | Self::CancelRequested { firing }
            | Self::Cancelled { firing, .. }
            | Self::DeadLetterDiscarded { firing, .. }
            | Self::FollowUpDropped { cause: firing, .. } => Subject::Firing(*firing),
            Self::Skipped { uid, .. }
            | Self::Defined { uid, .. }
            | Self::Deleted { uid, .. }
            | Self::Paused { uid, .. }
            | Self::Resumed { uid, .. }
            | Self::Errored { uid, .. }
            | Self::Finished { uid }
            | Self::WatermarkSet { uid, .. }
            | Self::ScheduleCheckpoint { uid, .. }
            | Self::BackfillCreated { uid, .. }
            | Self::TimersChanged { uid, .. }
            | Self::Joined { uid, .. }
            | Self::Held { uid, .. }
            | Self::NextChanged { uid, .. } => Subject::Schedule(*uid),
            Self::LeaderEpoch { .. }
            | Self::NodeJoined { .. }
            | Self::BackfillEnded { .. }
            | Self::CalendarPut { .. }
            | Self::CalendarDeleted { .. }
            | Self::TzdbVersionSet { .. }
            | Self::QueuePut { .. }
            | Self::QueueDeleted { .. }
            | Self::QueuePaused { .. }
            | Self::QueueResumed { .. }
            | Self::SecretPut { .. }
            | Self::SecretDeleted { .. }
            | Self::Outage { .. }
            | Self::LedgerCompared { .. }
            | Self::CheckpointStarted { .. }
            | Self::CalendarCheckpoint { .. }
            | Self::CheckpointCompleted { .. }
            | Self::MembersChanged { .. }
            | Self::LedgerTruncated { .. }
            | Self::FormatVersionSet { .. }
            | Self::TokenCreated { .. }
            | Self::TokenRotated { .. }
            | Self::TokenDeleted { .. }
            | Self::ActionRecorded { .. }
            | Self::MaintenancePut { .. }
            | Self::MaintenanceDeleted { .. }
            | Self::LimitsSet { .. }
            | Self::RecipientsSet { .. }
            | Self::Restored { .. }
            | Self::RestoreReleased { .. }
            | Self::UserRequest { .. } => Subject::Cluster,
        }
    }

    /// Returns the schedule that the event belongs to, if there is one.
    pub fn uid(&self) -> Option<ScheduleUid> {
        match self.subject() {
            Subject::Firing(firing) => Some(firing.uid),
            Subject::Schedule(uid) => Some(uid),
            Subject::Cluster => None,
        }
    }
}
