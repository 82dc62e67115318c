//! Ledger events: immutable records of what the state machine decided. They are the same on every replica.
//!
//! New variants go at the end, marked with their version as [`crate::primitives::format`] says. The compiler then
//! requires them in [`Event::subject`], in the verifier and in the JSON conversion.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use super::attempt::{AttemptReport, Lease};
use super::backfill::{BackfillPlan, BackfillState};
use super::definition::{Definition, ScheduleName};
use super::firing::{FiringId, FiringKind, FiringResult};
use super::idempotency::RequestOrigin;
use super::maintenance::Maintenance;
use super::namespace::Limits;
use super::queue::{Namespaces, QueueSettings};
use super::schedule::ScheduleState;
pub use super::skip::SkipReason;
use super::token::Access;
use crate::primitives::format::{FormatVersion, Needs, Since};
use crate::primitives::id::{
    AttemptNumber, BackfillId, Epoch, LogIndex, NodeId, Revision, ScheduleUid, Term,
};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::calendar::Calendar;
use crate::recurrence::period::Period;

/// The shortest gap between leaders that is recorded. A normal failover takes less.
pub const MIN_OUTAGE: Span = Span::from_secs(1);

/// The name under which `catch_up.in_queue` has cancelled firings up to format version 11. No user can have it.
pub const BY_CATCH_UP: &str = "campanile (catch_up)";
/// The name under which a restore cancels firings and holds the cluster. No user can have it.
pub const BY_RESTORE: &str = "campanile (restore)";
/// The `by` of a firing that is cancelled because its ping came just before its scheduled time.
pub const BY_EARLY_PING: &str = "campanile (early ping)";

/// The `action` of a user who dismisses the failure of a schedule. Its `target` is the name of the schedule.
pub const DISMISS_FAILURE: &str = "dismiss_failure";
/// The `action` of a user who dismisses an incident. Each affected namespace has a row with the `target`
/// `namespace/id`. An incident of the cluster has only its id.
pub const DISMISS_INCIDENT: &str = "dismiss_incident";

/// One row of the ledger. Its key (log index, n) is stored separately.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRow {
    /// The log's time.
    pub at: Timestamp,
    pub event: Event,
}

/// A ledger event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
pub enum Event {
    /// A new leader took over. It proposed all rows from here to the next event of this kind.
    LeaderEpoch {
        epoch: Epoch,
        node: NodeId,
        /// The number of starts of that node's process.
        incarnation: u64,
        term: Term,
        /// The end of its ledger at that time. Every replica compares its own ledger with it.
        ledger: Option<LedgerDigest>,
    },
    /// A firing was decided.
    Fired {
        firing: FiringId,
        /// The revision that decided it.
        revision: Revision,
        kind: FiringKind,
        /// The payload that its trigger gave, in place of the definition's.
        payload: Since<5, Option<Box<str>>>,
        /// The key of its timer.
        timer: Since<5, Option<Box<str>>>,
        /// Whether it is a follow-up of an item, or repeats one.
        follows_item: Since<12, bool>,
    },
    /// Consecutive scheduled times were skipped.
    Skipped {
        uid: ScheduleUid,
        /// The revision that decided it.
        revision: Revision,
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
    AttemptStarted { firing: FiringId, lease: Lease },
    /// An attempt ended. If its lease ended, and the late report of its worker ends the firing, a second row follows.
    AttemptEnded {
        firing: FiringId,
        attempt: AttemptNumber,
        /// The holder's report; `None` if the lease ended first.
        report: Option<AttemptReport>,
        /// What happens next: another attempt, or the end of the firing.
        outcome: AfterAttempt,
    },
    /// A schedule was created, or its definition was changed.
    Defined {
        uid: ScheduleUid,
        name: ScheduleName,
        revision: Revision,
        definition: Arc<Definition>,
        /// The watermark. Only scheduled times after it are decided under this definition.
        mark: Timestamp,
        by: Box<str>,
    },
    /// A schedule was deleted.
    Deleted { uid: ScheduleUid, by: Box<str> },
    /// A schedule was paused.
    Paused {
        uid: ScheduleUid,
        /// A human-readable reason.
        note: Box<str>,
        /// When it resumes automatically.
        until: Option<Timestamp>,
        /// The user who paused it; `campanile` for a rule.
        by: Box<str>,
    },
    /// A schedule was resumed.
    Resumed {
        uid: ScheduleUid,
        /// The watermark. Only scheduled times after it are decided.
        mark: Timestamp,
        /// The user who resumed it; `campanile` if the pause had an end time.
        by: Box<str>,
    },
    /// A schedule could not be evaluated.
    Errored { uid: ScheduleUid, reason: Box<str> },
    /// A schedule has no more scheduled times.
    Finished { uid: ScheduleUid },
    /// A node joined and got an id.
    NodeJoined {
        node: NodeId,
        /// The address at which other nodes reach it.
        peer_address: Box<str>,
    },
    /// A user moved the watermark forward.
    WatermarkSet {
        uid: ScheduleUid,
        /// The new watermark.
        to: Timestamp,
        by: Box<str>,
    },
    /// The holder of a firing was asked to stop.
    CancelRequested { firing: FiringId },
    /// A firing was cancelled by a user, by a newer firing that replaced it (`campanile`), or by [`BY_CATCH_UP`].
    Cancelled { firing: FiringId, by: Box<str> },
    /// A backfill was created.
    BackfillCreated {
        id: BackfillId,
        uid: ScheduleUid,
        plan: BackfillPlan,
        /// The number of scheduled times in the range.
        instants: u64,
        by: Box<str>,
    },
    /// A backfill completed, was cancelled or failed.
    BackfillEnded {
        id: BackfillId,
        state: BackfillState,
        /// The number of firings that it created.
        fired: u64,
    },
    /// A calendar was created or changed.
    CalendarPut { name: Box<str>, calendar: Arc<Calendar>, by: Box<str> },
    /// A calendar was deleted.
    CalendarDeleted { name: Box<str>, by: Box<str> },
    /// The leader started to plan with another version of the time zone database.
    TzdbVersionSet { version: Box<str> },
    /// The next scheduled time of a schedule changed, because calendars or time zones changed.
    NextChanged {
        uid: ScheduleUid,
        /// The old time, if there was one.
        from: Option<Timestamp>,
        /// The new time, if there is one.
        to: Option<Timestamp>,
    },
    /// The settings of a queue were changed.
    QueuePut { name: Arc<str>, settings: QueueSettings, by: Box<str> },
    /// A queue was reset to the default settings.
    QueueDeleted { name: Arc<str>, by: Box<str> },
    /// A queue was paused: it grants no leases.
    QueuePaused {
        name: Arc<str>,
        /// A human-readable reason.
        note: Box<str>,
        by: Box<str>,
    },
    /// A queue was resumed.
    QueueResumed { name: Arc<str>, by: Box<str> },
    /// A secret was created or replaced.
    SecretPut {
        /// The name. The ledger never contains the text.
        name: Arc<str>,
        /// The time until which the replaced text still signs.
        previous_until: Option<Timestamp>,
        by: Box<str>,
    },
    /// A secret was deleted.
    SecretDeleted { name: Arc<str>, by: Box<str> },
    /// A follow-up job or a notification was dropped.
    FollowUpDropped {
        /// The firing that ended.
        cause: FiringId,
        /// The schedule that should have been triggered; `None` for a notification.
        to: Option<ScheduleName>,
        reason: DropReason,
    },
    /// A dead letter was discarded.
    DeadLetterDiscarded { firing: FiringId, by: Box<str> },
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
        /// The format version, because the row that has set it can be deleted.
        level: Since<9, Option<FormatVersion>>,
    },
    /// The state of a schedule, as part of a checkpoint.
    ScheduleCheckpoint {
        uid: ScheduleUid,
        name: ScheduleName,
        revision: Revision,
        definition: Arc<Definition>,
        watermark: Timestamp,
        state: ScheduleState,
        /// The number of scheduled times that have fired.
        fired: u64,
        by: Box<str>,
    },
    /// The state of a calendar, as part of a checkpoint.
    CalendarCheckpoint {
        name: Box<str>,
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
        firing: FiringId,
        attempt: AttemptNumber,
        report: AttemptReport,
        /// How it changes the result of a firing that has ended.
        correction: Since<5, Option<Correction>>,
        /// Whether it is a success that decides the result of a firing that has not ended.
        is_decisive: Since<12, bool>,
    },
    /// A firing is only for one worker (`deliver: every_worker`). Follows its [`Event::Fired`].
    WorkerAssigned { firing: FiringId, worker: Arc<str> },
    /// A token was created.
    TokenCreated {
        /// Its name, which is the user name of its requests.
        name: Arc<str>,
        access: Access,
        /// From when on it is not accepted.
        expires_at: Option<Timestamp>,
        by: Box<str>,
    },
    /// The text of a token was replaced.
    TokenRotated { name: Arc<str>, by: Box<str> },
    /// A token was deleted.
    TokenDeleted { name: Arc<str>, by: Box<str> },
    /// A user did something that is not a command of the log, such as a backup.
    ActionRecorded {
        /// The action, such as `take_backup`.
        action: Box<str>,
        /// The object of the action. Can be empty.
        target: Box<str>,
        by: Box<str>,
        /// The namespaces of the worker that is the target, whose audit logs have this row.
        namespaces: Since<10, Namespaces>,
    },
    /// The earlier rows of this log entry were caused by this request of a user. Always the last row.
    UserRequest {
        by: Box<str>,
        /// From where the request came.
        origin: RequestOrigin,
        /// The name of the operation, such as `put_schedule`.
        operation: Box<str>,
    },
    /// Timers were set, moved or cancelled.
    TimersChanged {
        uid: ScheduleUid,
        /// The keys that were set or moved, with their times.
        set: Vec<(Box<str>, Timestamp)>,
        cancelled: Vec<Box<str>>,
        by: Box<str>,
        needs: Needs<5>,
    },
    /// A firing of an upstream schedule ended, or the time for a period was over (`after`).
    Joined {
        /// The schedule that runs after others.
        uid: ScheduleUid,
        period: Period,
        /// The upstream firing that ended last.
        cause: FiringId,
        /// The upstream schedules that have not succeeded. If there is none, the schedule starts.
        missing: Vec<ScheduleName>,
        /// The firing that runs the schedule, or that fails to report the missing ones.
        firing: Option<FiringId>,
        needs: Needs<5>,
    },
    /// A freeze or a silence was created or changed.
    MaintenancePut { window: Arc<Maintenance>, needs: Needs<5> },
    /// A freeze or a silence was deleted.
    MaintenanceDeleted { window: Arc<Maintenance>, by: Box<str>, needs: Needs<5> },
    /// The limits of a namespace were changed.
    LimitsSet { namespace: Arc<str>, limits: Limits, by: Box<str>, needs: Needs<5> },
    /// The recipients of a namespace or the cluster were changed. The ledger never contains their credentials.
    RecipientsSet {
        /// The namespace. `None` is the cluster.
        namespace: Option<Arc<str>>,
        is_removed: bool,
        /// Where alerts go now: see [`NotifySettings::destinations`](super::definition::NotifySettings::destinations).
        destinations: Since<12, Vec<Box<str>>>,
        by: Box<str>,
        needs: Needs<5>,
    },
    /// Times or timers of a schedule are due, and wait for the end of a hold. A checkpoint repeats it.
    Held {
        uid: ScheduleUid,
        /// The planned end. [`Timestamp::NEVER`] if there is none.
        until: Timestamp,
        needs: Needs<6>,
    },
    /// A firing belongs to a period (`after`). Follows its [`Event::Fired`].
    PeriodAssigned { firing: FiringId, period: Period, needs: Needs<6> },
    /// The cluster was restored from a backup.
    Restored {
        /// The log's time in the backup.
        from: Timestamp,
        is_held: bool,
        needs: Needs<6>,
    },
    /// A user ended the hold of a restored cluster.
    RestoreReleased {
        /// Whether the work between the backup and the restore is left out.
        is_skipped: bool,
        by: Box<str>,
        needs: Needs<6>,
    },
    /// A user set or cleared the last success of a schedule.
    LastSuccessSet { uid: ScheduleUid, to: Option<Timestamp>, by: Box<str>, needs: Needs<12> },
}

/// The reason for which a follow-up was dropped.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr, VariantNames,
)]
pub enum DropReason {
    /// The schedule does not exist.
    NoSchedule,
    /// The schedule is paused.
    Paused,
    /// The schedule is errored.
    Errored,
    /// The overlap rule skipped it, because another firing of the schedule was running.
    Overlap,
    /// The schedule has `deliver: every_worker`, and there was no live worker.
    NoWorker,
    /// The namespace has reached its limit of firings.
    NamespaceLimit(Needs<5>),
    /// The period of an upstream firing is older than those that the schedule remembers.
    TooOld(Needs<5>),
}

impl DropReason {
    /// Returns the name in the API, the CLI and the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoSchedule => "no_schedule",
            Self::Paused => "paused",
            Self::Errored => "errored",
            Self::Overlap => "overlap",
            Self::NoWorker => "no_worker",
            Self::NamespaceLimit(_) => "namespace_limit",
            Self::TooOld(_) => "too_old",
        }
    }
}

/// What happens after the end of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AfterAttempt {
    /// Another attempt follows.
    Retry {
        /// The earliest start of the next attempt.
        at: Timestamp,
    },
    /// The firing has ended.
    End {
        state: FiringResult,
        /// The time from the scheduled time to the decision. Repeated here for readers that only process
        /// ends.
        lateness: Span,
    },
}

impl AfterAttempt {
    /// Returns the reason if the firing was skipped while it waited.
    pub const fn skip_reason(self) -> Option<SkipReason> {
        if let Self::End { state: FiringResult::Skipped(reason, _), .. } = self { Some(reason) } else { None }
    }
}

/// The change of a result by the late report of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Correction {
    /// The result with which the firing had ended.
    pub from: FiringResult,
    /// The result that replaces it.
    pub to: FiringResult,
}

/// The position of the last row of a ledger, and the running hash up to it. If two replicas have different
/// hashes at one position, their rows differ at or before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerDigest {
    /// The log entry of the last row.
    pub index: LogIndex,
    /// The number of that row in its log entry.
    pub n: u32,
    /// The running hash over all rows up to this one.
    pub hash: [u8; 16],
}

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
            | Self::LastSuccessSet { uid, .. }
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
