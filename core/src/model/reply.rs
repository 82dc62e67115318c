//! Replies to commands. They are the same on every replica, and an idempotency key caches them.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use super::attempt::Lease;
use super::firing::{CommitPoint, Firing, FiringId, FiringKind, FiringResult};
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{BackfillId, Epoch, LogIndex, NodeId, Revision, ScheduleUid};
use crate::primitives::time::Timestamp;

/// The first 16 bytes of a hash over method, path and body of a request.
pub type Fingerprint = [u8; 16];

/// The reply to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
pub enum Reply {
    /// The leader's epoch began; it equals the index of this log entry.
    LeaderEpoch(Epoch),
    /// The result of a tick.
    TickResult(TickResult),
    /// The result of a batch of lease operations.
    LeaseOpsResult(LeaseOpsResult),
    /// The firings that a worker leased from a queue.
    Leased(Vec<LeasedFiring>),
    /// The result of a write to a schedule.
    Schedule(WriteResult),
    /// The schedule is deleted; `false` if it did not exist.
    Deleted(bool),
    /// A firing was created on a user's request.
    Fired(DecidedFiring),
    /// The overlap rule skipped the trigger, because another firing runs.
    Overlapped,
    /// A node joined and got this id.
    Admitted(NodeId),
    /// The result for each part of a set: first the puts, then the deletions (`Changed` for each deleted
    /// schedule).
    Applied(Vec<WriteResult>),
    /// The backfill was cancelled.
    Cancelled,
    /// A backfill was created.
    Backfill(BackfillId),
    /// A backfill advanced or ended; `false` if another command made the plan stale.
    Stepped(bool),
    /// The result of a write to a calendar, and the log index of its last change.
    Calendar(Change, LogIndex),
    /// A command of the leader took effect; `false` if it was stale or there was nothing to change.
    Changed(bool),
    /// The result of a write to a queue, and the log index of its last change.
    Queue(Change, LogIndex),
    /// The result of a write to a secret, and the log index of its last change.
    Secret(Change, LogIndex),
    /// The number of discarded dead letters.
    Discarded(u32),
    /// The command changed nothing, for this reason.
    Rejected(Rejection),
    /// The firing was cancelled.
    FiringCancelled(DecidedFiring),
    /// One part of a set is stored. Contains the log index of the first part, which identifies the set.
    Staged(LogIndex),
    /// A token was created, or its text was replaced, by this log entry.
    Token(Change, LogIndex),
    /// This log entry recorded an action.
    Recorded(LogIndex),
    /// Timers were set or cancelled.
    Timers(TimersChanged),
    /// The result of a write to a window or the settings of a namespace, and the log index of its last change.
    Setting(Change, LogIndex, Needs<5>),
}

impl From<Result<Self, Rejection>> for Reply {
    fn from(result: Result<Self, Rejection>) -> Self {
        result.unwrap_or_else(Self::Rejected)
    }
}

/// The decision about a firing. A cached reply keeps it after the firing has ended and left the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecidedFiring {
    pub id: FiringId,
    pub kind: FiringKind,
    /// The revision of the schedule that it uses.
    pub revision: Revision,
    /// When and where the log decided it.
    pub decided: CommitPoint,
}

impl From<&Firing> for DecidedFiring {
    fn from(firing: &Firing) -> Self {
        Self { id: firing.id, kind: firing.kind, revision: firing.revision, decided: firing.decided }
    }
}

/// The results of a batch of lease operations, in the order of the command.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LeaseOpsResult {
    /// For each report: the state of the firing after it.
    pub settled: Vec<Result<SettleResult, LeaseError>>,
    pub extended: Vec<Result<LeaseExtension, LeaseError>>,
    /// The firings that each worker leased.
    pub taken: Vec<Result<Vec<LeasedFiring>, Rejection>>,
    /// The result for each firing of each request to start attempts.
    pub started: Vec<Vec<Result<Lease, LeaseError>>>,
    /// The result of each request that changes timers.
    pub timers: Since<5, Vec<Result<TimersChanged, Rejection>>>,
}

/// The result of a request that changes timers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimersChanged {
    /// The log's time, from which delays count.
    pub at: Timestamp,
    /// One bit for each change, because replies are cached.
    existed: Box<[u8]>,
    needs: Needs<5>,
}

impl TimersChanged {
    pub(crate) fn new(at: Timestamp, existed: &[bool]) -> Self {
        let byte = |bits: &[bool]| bits.iter().rev().fold(0, |byte, bit| byte << 1 | u8::from(*bit));
        Self { at, existed: existed.chunks(8).map(byte).collect(), needs: Needs }
    }

    /// Returns true if the key of the change at `index` had a timer before.
    pub fn existed(&self, index: usize) -> bool {
        self.existed.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
    }
}

/// A firing that a worker has leased.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedFiring {
    pub firing: FiringId,
    pub lease: Lease,
}

/// An extended lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseExtension {
    /// The new end.
    pub until: Timestamp,
    /// True if the holder is asked to stop.
    pub stop: bool,
}

/// The state of a firing after a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettleResult {
    /// Another attempt follows, not before this time.
    Retry(Timestamp),
    /// The firing has ended.
    End(FiringResult),
}

/// The result of a tick.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TickResult {
    /// The number of scheduled times that fired.
    pub fired: u32,
    /// The number of scheduled times that were skipped.
    pub skipped: u64,
    /// How many of those were skipped with the reason `backlog`.
    pub backlog: u64,
    /// How many of those were skipped with the reason `no_worker`.
    pub no_worker: u64,
    /// The number of stale decisions, which changed nothing because another command came first.
    pub stale: u32,
    /// The number of timers that fired.
    pub timers: Since<5, u32>,
    /// The skipped times for each of [`crate::model::event::SkipReason::ALL`].
    pub skipped_by_reason: Since<6, [u64; 10]>,
}

/// The result of a write to a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteResult {
    pub uid: ScheduleUid,
    pub revision: Revision,
    /// The log index of the last change; used as the entity tag.
    pub updated_index: LogIndex,
    pub change: Change,
}

/// The effect of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The object was created.
    Created,
    /// The object was changed.
    Changed,
    /// The object already had this value.
    Unchanged,
}

/// The reason for which a lease operation was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
pub enum LeaseError {
    /// The firing has ended, or never existed.
    NotLive,
    /// The lease was lost: it has ended, or a later attempt has started.
    OtherAttempt,
    /// The next attempt cannot start before this time.
    NotYet(Timestamp),
    /// The firing is blocked by earlier firings.
    Held,
    /// The firing is in a queue, so a node cannot send it.
    InQueue,
}

/// The reason for which a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
pub enum Rejection {
    /// The proposer is no longer the leader. The current epoch is this.
    StaleEpoch(Epoch),
    /// The command's time is earlier than the log's time, which is this.
    ClockBehind(Timestamp),
    /// The schedule changed after the command was planned. The proposer must plan again.
    StalePlan,
    /// The object does not exist.
    NotFound,
    /// The object already exists.
    AlreadyExists,
    /// The object has changed since; its entity tag is this.
    VersionConflict(LogIndex),
    /// The idempotency key was used for another request.
    KeyReused,
    /// The request violates a bound. The API should have rejected it.
    Invalid(Box<str>),
    /// A limit of the cluster is reached.
    Limit(Box<str>),
    /// A definition names a calendar that does not exist.
    NoCalendar(Box<str>),
    /// This number of schedules still use the calendar or secret.
    InUse(u32),
    /// A definition names a secret that does not exist.
    NoSecret(Box<str>),
    /// The follow-up jobs of the schedule would trigger it again, through these schedules in order.
    Cycle(Box<str>),
    /// One part of a set was rejected, so the whole set was. Contains the position of the part (puts first)
    /// and the reason.
    Part(u32, Box<Rejection>),
    /// The schedule has `deliver: every_worker`, and there is no live worker.
    NoWorker,
}

/// The suffix of the message of a [`Rejection::Limit`] that clears by itself within a minute.
pub(crate) const TRY_AGAIN: &str = "try again";

impl Rejection {
    /// Returns true for a limit that is not transient: a retry fails again until someone changes something or work
    /// ends.
    pub fn is_lasting_limit(&self) -> bool {
        matches!(self, Self::Limit(why) if !why.ends_with(TRY_AGAIN))
    }
}
