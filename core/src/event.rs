//! Ledger events: immutable records of what the state machine decided. They are the same on every replica.
//!
//! New variants go at the end, marked with their version as [`crate::format`] says. The compiler then requires them in
//! [`Event::subject`], in the verifier and in the JSON conversion.

mod digest;
mod reason;
mod subject;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use crate::attempt::{AttemptReport, Lease};
use crate::backfill::{BackfillPlan, BackfillState};
use crate::calendar::Calendar;
use crate::definition::{Definition, ScheduleName};
use crate::firing::{FiringId, FiringKind};
use crate::format::{FormatVersion, Needs, Since};
use crate::id::{AttemptNumber, BackfillId, Epoch, LogIndex, NodeId, Revision, ScheduleUid, Term};
use crate::idempotency::Origin;
use crate::maintenance::Maintenance;
use crate::namespace::Limits;
use crate::period::Period;
use crate::queue::QueueSettings;
use crate::schedule::ScheduleState;
use crate::time::{Span, Timestamp};
use crate::token::Access;

pub use digest::LedgerDigest;
pub use reason::{AfterAttempt, Correction, DropReason, SkipReason};
pub use subject::Subject;

/// One row of the ledger. Its key (log index, n) is stored separately.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRow {
    /// The log's time.
    pub at: Timestamp,
    /// The event.
    pub event: Event,
}

/// A ledger event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
pub enum Event {
    /// A new leader took over. It proposed all rows from here to the next event of this kind.
    LeaderEpoch {
        /// Its epoch.
        epoch: Epoch,
        /// Its node id.
        node: NodeId,
        /// The number of starts of that node's process.
        incarnation: u64,
        /// Its Raft term.
        term: Term,
        /// The end of its ledger at that time. Every replica compares its own ledger with it.
        ledger: Option<LedgerDigest>,
    },
    /// A firing was decided.
    Fired {
        /// The firing.
        firing: FiringId,
        /// The revision that decided it.
        revision: Revision,
        /// The reason for which it exists.
        kind: FiringKind,
        /// The payload that its trigger gave, in place of the definition's.
        payload: Since<5, Option<Box<str>>>,
        /// The key of its timer.
        timer: Since<5, Option<Box<str>>>,
    },
    /// Consecutive scheduled times were skipped.
    Skipped {
        /// The schedule.
        uid: ScheduleUid,
        /// The revision that decided it.
        revision: Revision,
        /// The reason.
        reason: SkipReason,
        /// The first scheduled time.
        from: Timestamp,
        /// The last scheduled time.
        to: Timestamp,
        /// The number of scheduled times.
        count: u64,
        /// The name of the freeze that is the reason.
        freeze: Since<5, Option<Arc<str>>>,
    },
    /// An attempt started: its holder has the lease and may send.
    AttemptStarted {
        /// The firing.
        firing: FiringId,
        /// The lease.
        lease: Lease,
    },
    /// An attempt ended. If its lease ended, and the late report of its worker ends the firing, a second row follows.
    AttemptEnded {
        /// The firing.
        firing: FiringId,
        /// The attempt.
        attempt: AttemptNumber,
        /// The holder's report; `None` if the lease ended first.
        report: Option<AttemptReport>,
        /// What happens next: another attempt, or the end of the firing.
        outcome: AfterAttempt,
    },
    /// A schedule was created, or its definition was changed.
    Defined {
        /// The incarnation.
        uid: ScheduleUid,
        /// Its name.
        name: ScheduleName,
        /// The revision.
        revision: Revision,
        /// The full definition.
        definition: Arc<Definition>,
        /// The watermark. Only scheduled times after it are decided under this definition.
        mark: Timestamp,
        /// The user who made the change.
        by: Box<str>,
    },
    /// A schedule was deleted.
    Deleted {
        /// The schedule.
        uid: ScheduleUid,
        /// The user who deleted it.
        by: Box<str>,
    },
    /// A schedule was paused.
    Paused {
        /// The schedule.
        uid: ScheduleUid,
        /// The reason, for people.
        note: Box<str>,
        /// When it resumes automatically.
        until: Option<Timestamp>,
        /// The user who paused it; `campanile` for a rule.
        by: Box<str>,
    },
    /// A schedule was resumed.
    Resumed {
        /// The schedule.
        uid: ScheduleUid,
        /// The watermark. Only scheduled times after it are decided.
        mark: Timestamp,
        /// The user who resumed it; `campanile` if the pause had an end time.
        by: Box<str>,
    },
    /// A schedule could not be evaluated.
    Errored {
        /// The schedule.
        uid: ScheduleUid,
        /// The error.
        reason: Box<str>,
    },
    /// A schedule has no more scheduled times.
    Finished {
        /// The schedule.
        uid: ScheduleUid,
    },
    /// A node joined and got an id.
    NodeJoined {
        /// The id.
        node: NodeId,
        /// The address at which other nodes reach it.
        peer_address: Box<str>,
    },
    /// A user moved the watermark forward.
    WatermarkSet {
        /// The schedule.
        uid: ScheduleUid,
        /// The new watermark.
        to: Timestamp,
        /// The user who moved it.
        by: Box<str>,
    },
    /// The holder of a firing was asked to stop.
    CancelRequested {
        /// The firing.
        firing: FiringId,
    },
    /// A firing was cancelled by a user, by a newer firing that replaced it (`campanile`), or by [`BY_CATCH_UP`].
    Cancelled {
        /// The firing.
        firing: FiringId,
        /// The user who cancelled it.
        by: Box<str>,
    },
    /// A backfill was created.
    BackfillCreated {
        /// The backfill.
        id: BackfillId,
        /// The schedule.
        uid: ScheduleUid,
        /// The options.
        plan: BackfillPlan,
        /// The number of scheduled times in the range.
        instants: u64,
        /// The user who created it.
        by: Box<str>,
    },
    /// A backfill completed, was cancelled or failed.
    BackfillEnded {
        /// The backfill.
        id: BackfillId,
        /// The final state.
        state: BackfillState,
        /// The number of firings that it created.
        fired: u64,
    },
    /// A calendar was created or changed.
    CalendarPut {
        /// Its name.
        name: Box<str>,
        /// The new content.
        calendar: Arc<Calendar>,
        /// The user who made the change.
        by: Box<str>,
    },
    /// A calendar was deleted.
    CalendarDeleted {
        /// Its name.
        name: Box<str>,
        /// The user who deleted it.
        by: Box<str>,
    },
    /// The leader started to plan with another version of the time zone database.
    TzdbVersionSet {
        /// The version.
        version: Box<str>,
    },
    /// The next scheduled time of a schedule changed, because calendars or time zones changed.
    NextChanged {
        /// The schedule.
        uid: ScheduleUid,
        /// The old time, if there was one.
        from: Option<Timestamp>,
        /// The new time, if there is one.
        to: Option<Timestamp>,
    },
    /// The settings of a queue were changed.
    QueuePut {
        /// Its name.
        name: Arc<str>,
        /// The new settings.
        settings: QueueSettings,
        /// The user who made the change.
        by: Box<str>,
    },
    /// A queue was reset to the default settings.
    QueueDeleted {
        /// Its name.
        name: Arc<str>,
        /// The user who reset it.
        by: Box<str>,
    },
    /// A queue was paused: it grants no leases.
    QueuePaused {
        /// Its name.
        name: Arc<str>,
        /// The reason, for people.
        note: Box<str>,
        /// The user who paused it.
        by: Box<str>,
    },
    /// A queue was resumed.
    QueueResumed {
        /// Its name.
        name: Arc<str>,
        /// The user who resumed it.
        by: Box<str>,
    },
    /// A secret was created or replaced.
    SecretPut {
        /// The name. The ledger never contains the text.
        name: Arc<str>,
        /// The time until which the replaced text still signs.
        previous_until: Option<Timestamp>,
        /// The user who made the change.
        by: Box<str>,
    },
    /// A secret was deleted.
    SecretDeleted {
        /// Its name.
        name: Arc<str>,
        /// The user who deleted it.
        by: Box<str>,
    },
    /// A follow-up job or a notification was dropped.
    FollowUpDropped {
        /// The firing that ended.
        cause: FiringId,
        /// The schedule that should have been triggered; `None` for a notification.
        to: Option<ScheduleName>,
        /// The reason.
        reason: DropReason,
    },
    /// A dead letter was discarded.
    DeadLetterDiscarded {
        /// The firing.
        firing: FiringId,
        /// The user who discarded it.
        by: Box<str>,
    },
    /// The cluster had no leader for more than [`MIN_OUTAGE`], or its leader could not decide anything for
    /// hours. The next leader records it.
    Outage {
        /// The start, as far as the next leader knows. The real start was not later.
        from: Timestamp,
        /// When the next leader took over.
        to: Timestamp,
    },
    /// The replicas compared their ledgers with the leader's.
    LedgerCompared {
        /// The end of the leader's ledger.
        end: LedgerDigest,
    },
    /// A checkpoint started. It writes all definitions again, so that older rows can be deleted. Rows of
    /// [`Event::ScheduleCheckpoint`] and [`Event::CalendarCheckpoint`] follow over several log entries, up to
    /// [`Event::CheckpointCompleted`].
    CheckpointStarted {
        /// The epoch of the current leader.
        epoch: Epoch,
        /// The version of the time zone database that it uses.
        zones: Box<str>,
    },
    /// The state of a schedule, as part of a checkpoint.
    ScheduleCheckpoint {
        /// The schedule.
        uid: ScheduleUid,
        /// Its name.
        name: ScheduleName,
        /// Its revision.
        revision: Revision,
        /// The full definition.
        definition: Arc<Definition>,
        /// The watermark.
        watermark: Timestamp,
        /// The state.
        state: ScheduleState,
        /// The number of scheduled times that have fired.
        fired: u64,
        /// The user who made the last change.
        by: Box<str>,
    },
    /// The state of a calendar, as part of a checkpoint.
    CalendarCheckpoint {
        /// Its name.
        name: Box<str>,
        /// The current content.
        calendar: Arc<Calendar>,
        /// The earlier contents, each with the last scheduled time for which it applies. The newest is last.
        before: Vec<(Arc<Calendar>, Timestamp)>,
    },
    /// A checkpoint completed. Rows before its start are not needed to interpret rows after this one.
    CheckpointCompleted {
        /// The log index of the [`Event::CheckpointStarted`].
        from: LogIndex,
    },
    /// The voters and learners of the cluster changed.
    MembersChanged {
        /// The nodes that vote.
        voters: Vec<NodeId>,
        /// The nodes that replicate the log but do not vote.
        learners: Vec<NodeId>,
    },
    /// Rows of earlier log entries were deleted by retention.
    LedgerTruncated {
        /// The first log entry whose rows are kept.
        before: LogIndex,
    },
    /// The format version changed. Later entries are written in the new version; this event's own rows still
    /// use the old one.
    FormatVersionSet {
        /// The old version.
        from: FormatVersion,
        /// The new version.
        level: FormatVersion,
    },
    /// A worker reported after its attempt had ended without a report.
    ReportedLate {
        /// The firing.
        firing: FiringId,
        /// The attempt.
        attempt: AttemptNumber,
        /// The worker's report.
        report: AttemptReport,
        /// How it changes the result of the firing. `None` if it does not count.
        correction: Since<5, Option<Correction>>,
    },
    /// A firing is only for one worker (`deliver: every_worker`). Follows its [`Event::Fired`].
    WorkerAssigned {
        /// The firing.
        firing: FiringId,
        /// The name of the worker.
        worker: Arc<str>,
    },
    /// A token was created.
    TokenCreated {
        /// Its name, which is the user name of its requests.
        name: Arc<str>,
        /// What it allows.
        access: Access,
        /// From when on it is not accepted.
        expires_at: Option<Timestamp>,
        /// The user who created it.
        by: Box<str>,
    },
    /// The text of a token was replaced.
    TokenRotated {
        /// Its name.
        name: Arc<str>,
        /// The user who replaced it.
        by: Box<str>,
    },
    /// A token was deleted.
    TokenDeleted {
        /// Its name.
        name: Arc<str>,
        /// The user who deleted it.
        by: Box<str>,
    },
    /// A user did something that is not a command of the log, such as a backup.
    ActionRecorded {
        /// The action, such as `take_backup`.
        action: Box<str>,
        /// The object of the action. Can be empty.
        target: Box<str>,
        /// The user.
        by: Box<str>,
    },
    /// The earlier rows of this log entry were caused by this request of a user. Always the last row.
    UserRequest {
        /// The user.
        by: Box<str>,
        /// From where the request came.
        origin: Origin,
        /// The name of the operation, such as `put_schedule`.
        operation: Box<str>,
    },
    /// Timers were set, moved or cancelled.
    TimersChanged {
        /// The schedule.
        uid: ScheduleUid,
        /// The keys that were set or moved, with their times.
        set: Vec<(Box<str>, Timestamp)>,
        /// The keys that were cancelled.
        cancelled: Vec<Box<str>>,
        /// The user who made the changes.
        by: Box<str>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// A firing of an upstream schedule ended, or the time for a period was over (`after`).
    Joined {
        /// The schedule that runs after others.
        uid: ScheduleUid,
        /// The period.
        period: Period,
        /// The upstream firing that ended last.
        cause: FiringId,
        /// The upstream schedules that have not succeeded. If there is none, the schedule starts.
        missing: Vec<ScheduleName>,
        /// The firing that runs the schedule, or that fails to report the missing ones.
        firing: Option<FiringId>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// A freeze or a silence was created or changed.
    MaintenancePut {
        /// The window.
        window: Arc<Maintenance>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// A freeze or a silence was deleted.
    MaintenanceDeleted {
        /// The window.
        window: Arc<Maintenance>,
        /// The user who deleted it.
        by: Box<str>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// The limits of a namespace were changed.
    LimitsSet {
        /// The namespace.
        namespace: Arc<str>,
        /// The new limits.
        limits: Limits,
        /// The user who made the change.
        by: Box<str>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// The recipients of a namespace or the cluster were changed. The ledger never contains their addresses.
    RecipientsSet {
        /// The namespace. `None` is the cluster.
        namespace: Option<Arc<str>>,
        /// True if they were removed.
        is_removed: bool,
        /// The user who made the change.
        by: Box<str>,
        /// The format version that has this event.
        needs: Needs<5>,
    },
    /// Times or timers of a schedule are due, and wait for the end of a hold. A checkpoint repeats it.
    Held {
        /// The schedule.
        uid: ScheduleUid,
        /// The planned end. [`Timestamp::NEVER`] if there is none.
        until: Timestamp,
        /// The format version that has this event.
        needs: Needs<6>,
    },
    /// A firing belongs to a period (`after`). Follows its [`Event::Fired`].
    PeriodAssigned {
        /// The firing.
        firing: FiringId,
        /// The period.
        period: Period,
        /// The format version that has this event.
        needs: Needs<6>,
    },
    /// The cluster was restored from a backup.
    Restored {
        /// The log's time in the backup.
        from: Timestamp,
        /// Whether it is held.
        is_held: bool,
        /// The format version that has this event.
        needs: Needs<6>,
    },
    /// A user ended the hold of a restored cluster.
    RestoreReleased {
        /// Whether the work between the backup and the restore is left out.
        is_skipped: bool,
        /// The user.
        by: Box<str>,
        /// The format version that has this event.
        needs: Needs<6>,
    },
}

/// The shortest gap between leaders that is recorded. A normal failover takes less.
pub const MIN_OUTAGE: Span = Span::from_secs(1);

/// The name under which `catch_up.in_queue` cancels firings. No user can have it.
pub const BY_CATCH_UP: &str = "campanile (catch_up)";
/// The name under which a restore cancels firings and holds the cluster. No user can have it.
pub const BY_RESTORE: &str = "campanile (restore)";
/// The `by` of a firing that is cancelled because its ping came just before its scheduled time.
pub const BY_EARLY_PING: &str = "campanile (early ping)";

/// The `action` of a user who dismisses the failure of a schedule. Its `target` is the name of the schedule.
pub const DISMISS_FAILURE: &str = "dismiss_failure";
