//! The commands of the replicated log.
//!
//! The proposer resolves everything that could differ between replicas, such as the current time, time zones
//! and random numbers. The list at the end of this file defines [`Operation`] and names the function that
//! applies each command. The data and the function are in one file next to this one.
//!
//! New lines go at the end. [`crate::primitives::format`] says how to mark a new command or field with its version.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use super::alerts::{dismiss, incident, notice, problem};
use super::{
    ApplyContext, backfill, bulk, calendar, cluster, deployment, last_success, lease, maintenance, manual,
    namespace, ping, queue, rename, replay_lock, resource, restore, retention, schedule, tick, token,
    workers,
};
use crate::model::event::LedgerDigest;
use crate::model::reply::Reply;
use crate::primitives::format::FormatVersion;
use crate::primitives::id::Epoch;
use crate::primitives::time::Timestamp;

pub use super::alerts::dismiss::{DismissFailure, DismissIncident};
pub use super::alerts::incident::{IncidentChange, UpdateIncidents};
pub use super::alerts::notice::RemoveNotices;
pub use super::alerts::problem::{OpenProblem, UpdateProblems};
pub use super::backfill::{CancelBackfill, CreateBackfill, StepBackfill};
pub use super::bulk::{ApplyStaged, BulkApply, StageSchedules};
pub use super::calendar::{DeleteCalendar, NextChange, PutCalendar, RecomputeNext, SetTzdbVersion};
pub use super::cluster::{AdmitNode, LeaderEpoch, RecordIdentities};
pub use super::decide::{Decision, Fire};
pub use super::deployment::ClaimDeployment;
pub use super::dropped::Skip;
pub use super::exclusion::OpenPeriod;
pub use super::follow_up::FireFollowUp;
pub use super::last_success::SetLastSuccess;
pub use super::lease::{BeginAttempt, BeginAttempts, ExtendLease, LeaseFromQueue, LeaseOps};
pub use super::maintenance::{DeleteMaintenance, PutMaintenance};
pub use super::manual::{CancelFiring, Rerun, Trigger};
pub use super::namespace::{SetLimits, SetRecipients};
pub use super::ping::RecordPing;
pub use super::queue::{
    DeleteQueue, DeleteSecret, DiscardDeadLetters, PauseQueue, PutQueue, PutSecret, ReencryptSecrets,
    ReencryptedSecret, ResumeQueue,
};
pub use super::rename::{RenameSchedule, RenameTask};
pub use super::replay_lock::UpdateContact;
pub use super::resource::DeclareResources;
pub use super::restore::{RecordRestore, ReleaseRestore};
pub use super::retention::{TruncateLedger, WriteCheckpoint};
pub use super::schedule::{DeleteSchedule, PauseSchedule, PutSchedule, ResumeSchedule, SetWatermark};
pub use super::settle::SettleAttempt;
pub use super::tick::{OnTime, PauseEnd, Tick};
pub use super::timers::ChangeTimers;
pub use super::token::{CreateToken, DeleteToken, RecordAction, RotateToken};
pub use super::waiting::WaitingFirings;
pub use super::workers::{ForgetWorker, PauseWorker, ResumeWorker, UpdateRoster, UpdateWorkers};
pub use crate::model::idempotency::{IdempotencyKey, Precondition, RequestMeta, RequestOrigin};
pub use crate::model::schedule::ScheduleVersion;
pub use crate::model::timer::{SetTimer, TimerChange, When};

/// A command, as stored in one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The proposer's clock, or the log's time if that is later. A command with an earlier time than the
    /// log's is rejected.
    pub at: Timestamp,
    /// The proposer's epoch. Rejected unless it is the current one.
    pub epoch: Epoch,
    pub body: Operation,
}

/// Defines [`Operation`] from lines of the form `Variant(data) by user => function that applies it;`.
macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident($data:ty) by $who:ident => $apply:path;)*) => {
        /// An operation on the replicated state.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
        #[strum(serialize_all = "snake_case")]
        pub enum Operation {
            $($(#[$doc])* $name($data),)*
        }

        impl Operation {
            /// The names of all operations.
            pub const NAMES: &[&str] = Self::VARIANTS;

            /// Returns the name in the audit log, such as `put_schedule`.
            pub fn name(&self) -> &'static str {
                self.into()
            }

            /// Returns the user's request, which contains the idempotency key. `None` for operations of the
            /// leader, and for [`Operation::LeaseOps`], whose parts have their own requests.
            pub fn request(&self) -> Option<&RequestMeta> {
                match self {
                    $(Self::$name(data) => request!(data by $who),)*
                }
            }

            /// Applies the operation to the state.
            pub(super) fn apply(&self, cx: &mut ApplyContext<'_>) -> Reply {
                match self {
                    $(Self::$name(data) => Reply::from($apply(cx, data)),)*
                }
            }
        }
    };
}

/// Returns the request of a command, depending on the word after `by`.
macro_rules! request {
    ($data:ident by user) => {
        Some(&$data.request)
    };
    ($data:ident by leader) => {{
        let _ = $data;
        None
    }};
}

operations! {
    /// Starts the epoch of a new leader.
    LeaderEpoch(LeaderEpoch) by leader => cluster::start_epoch;
    /// Decides everything that is due.
    Tick(Tick) by leader => tick::tick;
    /// Applies a batch of lease operations (begin, acquire, extend and settle), and changes of timers.
    LeaseOps(LeaseOps) by leader => lease::apply_batch;
    /// Creates or replaces a schedule.
    PutSchedule(PutSchedule) by user => schedule::put;
    /// Deletes a schedule.
    DeleteSchedule(DeleteSchedule) by user => schedule::delete;
    /// Pauses a schedule.
    PauseSchedule(PauseSchedule) by user => schedule::pause;
    /// Resumes a schedule.
    ResumeSchedule(ResumeSchedule) by user => schedule::resume;
    /// Fires a schedule once, now.
    Trigger(Trigger) by user => manual::trigger;
    /// Allocates an id for a new node.
    AdmitNode(AdmitNode) by user => cluster::admit_node;
    /// Puts and deletes a set of schedules, all or none.
    BulkApply(BulkApply) by user => bulk::apply;
    /// Moves the watermark of a schedule forward.
    SetWatermark(SetWatermark) by user => schedule::set_watermark;
    /// Runs a past scheduled time again.
    Rerun(Rerun) by user => manual::rerun;
    /// Cancels a firing.
    CancelFiring(CancelFiring) by user => manual::cancel;
    /// Creates a backfill.
    CreateBackfill(CreateBackfill) by user => backfill::create;
    /// Applies the next step of a backfill.
    StepBackfill(StepBackfill) by leader => backfill::step;
    /// Cancels a backfill.
    CancelBackfill(CancelBackfill) by user => backfill::cancel;
    /// Creates or replaces a calendar.
    PutCalendar(PutCalendar) by user => calendar::put;
    /// Deletes a calendar.
    DeleteCalendar(DeleteCalendar) by user => calendar::delete;
    /// Sets the version of the time zone database that the leader uses.
    SetTzdbVersion(SetTzdbVersion) by leader => calendar::use_zones;
    /// Updates the next times of schedules after calendars or time zones changed.
    RecomputeNext(RecomputeNext) by leader => calendar::refresh;
    /// Sets the settings of a queue.
    PutQueue(PutQueue) by user => queue::put;
    /// Resets a queue to the default settings.
    DeleteQueue(DeleteQueue) by user => queue::delete;
    /// Pauses a queue.
    PauseQueue(PauseQueue) by user => queue::pause;
    /// Resumes a queue.
    ResumeQueue(ResumeQueue) by user => queue::resume;
    /// Creates or replaces a secret.
    PutSecret(PutSecret) by user => queue::put_secret;
    /// Deletes a secret.
    DeleteSecret(DeleteSecret) by user => queue::delete_secret;
    /// Discards dead letters.
    DiscardDeadLetters(DiscardDeadLetters) by user => queue::discard;
    /// Distributes the end of the leader's ledger, so that every replica compares its own.
    CompareLedger(LedgerDigest) by leader => retention::compare_ledger;
    /// Writes the next part of a ledger checkpoint.
    WriteCheckpoint(WriteCheckpoint) by leader => retention::write_checkpoint;
    /// Deletes the oldest rows of the ledger.
    TruncateLedger(TruncateLedger) by leader => retention::drop_rows;
    /// Sets the format version for new data. All members must be able to read it.
    SetFormatVersion(FormatVersion) by leader => cluster::set_format_version;
    /// Removes notices that were sent.
    RemoveNotices(RemoveNotices) by leader => notice::remove;
    /// Stores one part of a set of schedules or timers that is too large for one log entry.
    StageSchedules(StageSchedules) by leader => bulk::stage;
    /// Applies a staged set of schedules, all or none.
    ApplyStaged(ApplyStaged) by user => bulk::apply_staged;
    /// Updates the live workers for schedules with `deliver: every_worker`.
    UpdateWorkers(UpdateWorkers) by leader => workers::update;
    /// Creates a token.
    CreateToken(CreateToken) by user => token::create;
    /// Replaces the text of a token.
    RotateToken(RotateToken) by user => token::rotate;
    /// Deletes a token.
    DeleteToken(DeleteToken) by user => token::delete;
    /// Records an action that is not a command of the log, for the audit.
    RecordAction(RecordAction) by user => token::record_action;
    /// Replaces the stored texts of secrets after their encryption key changed.
    ReencryptSecrets(ReencryptSecrets) by leader => queue::reencrypt_secrets;
    /// Records changes of permanent workers, and of the schedules that wait for one.
    UpdateRoster(UpdateRoster) by leader => workers::update_roster;
    /// Forgets a permanent worker.
    ForgetWorker(ForgetWorker) by user => workers::forget;
    /// Records the ids of the cluster and of its disks.
    RecordIdentities(RecordIdentities) by leader => cluster::record_identities;
    /// Records that a deployment of an application runs.
    ClaimDeployment(ClaimDeployment) by user => deployment::claim;
    /// Creates or replaces a freeze or a silence.
    PutMaintenance(PutMaintenance) by user => maintenance::put;
    /// Deletes a freeze or a silence.
    DeleteMaintenance(DeleteMaintenance) by user => maintenance::delete;
    /// Sets the limits of a namespace.
    SetLimits(SetLimits) by user => namespace::set_limits;
    /// Sets the recipients of a namespace or the cluster.
    SetRecipients(SetRecipients) by user => namespace::set_recipients;
    /// Records the start or the end of a job that runs elsewhere.
    RecordPing(RecordPing) by user => ping::record;
    /// Records which schedules have become unhealthy or healthy, and the problems of the cluster.
    UpdateProblems(UpdateProblems) by leader => problem::update;
    /// Records that the cluster was restored from a backup.
    RecordRestore(RecordRestore) by leader => restore::record;
    /// Ends the hold of a restored cluster.
    ReleaseRestore(ReleaseRestore) by user => restore::release;
    /// Gives a task another name.
    RenameTask(RenameTask) by user => rename::task;
    /// Forgets the failures and the lost work of a schedule.
    DismissFailure(DismissFailure) by user => dismiss::dismiss;
    /// Records which problems form an incident, and what was sent about them.
    UpdateIncidents(UpdateIncidents) by leader => incident::update;
    /// Closes an incident.
    DismissIncident(DismissIncident) by user => dismiss::dismiss_incident;
    /// Takes a worker out of service.
    PauseWorker(PauseWorker) by user => workers::pause;
    /// Ends the pause of a worker.
    ResumeWorker(ResumeWorker) by user => workers::resume;
    /// Gives a schedule that is no task another name.
    RenameSchedule(RenameSchedule) by user => rename::schedule;
    /// Records which running attempts are out of contact. It has an effect only in format version 11.
    UpdateContact(UpdateContact) by leader => replay_lock::update_contact;
    /// Records which calendars, queues, quotas and notification channels a set declares.
    DeclareResources(DeclareResources) by leader => resource::declare;
    /// Sets or clears the time up to which a schedule has done its work.
    SetLastSuccess(SetLastSuccess) by user => last_success::set;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_names_of_operations_are_unique() {
        let names: BTreeSet<&str> = Operation::NAMES.iter().copied().collect();
        assert_eq!(names.len(), Operation::NAMES.len());
        assert_eq!(Operation::SetFormatVersion(FormatVersion(1)).name(), "set_format_version");
    }
}
