//! Firings: one execution of a schedule for one scheduled time.
//!
//! The id is derived from the schedule and the scheduled time. If two leaders propose the same firing, it
//! exists once.

mod claim;
pub mod dead_letter;
mod start_limit;
mod work;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::claim::Claim;
pub(crate) use self::claim::{Line, Position};
use self::dead_letter::DeadLetterRecord;
pub(crate) use self::start_limit::StartRules;
pub use self::work::Work;
use super::attempt::{AttemptEnd, AttemptReport, AttemptResult, Lease};
use super::definition::{Deadline, Definition, Delivery, Overlap, ScheduleName, Target};
use super::placement::Placement;
use super::skip::SkipReason;
use super::trace::TraceContext;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{AttemptNumber, BackfillId, Epoch, LogIndex, RerunNumber, Revision, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::period::Period;

/// Identifies a firing. The id is derived from the scheduled time, so it is the same on every node and in every attempt,
/// and a firing exists only once even if two leaders propose it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FiringId {
    pub uid: ScheduleUid,
    /// When the firing should happen.
    pub scheduled_at: Timestamp,
    /// Zero, or the number of the re-run.
    pub run: RerunNumber,
}

/// Crockford's base 32 alphabet in lower case, without letters that look like digits.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
/// The number of characters for 20 bytes, five bits each.
const DIGITS: usize = 32;

impl fmt::Display for FiringId {
    /// Writes `frg_` and 32 characters: uid, scheduled time and run in base 32. The texts sort like the ids.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Flips the sign bit, so that negative timestamps sort first.
        let scheduled_at = (self.scheduled_at.as_millis() as u64) ^ (1 << 63);
        let mut high = (u128::from(self.uid.0) << 64) | u128::from(scheduled_at);
        let mut run = self.run.0;
        // `high` and `run` are one number of 160 bits. Each digit shifts its first five bits out.
        let digits: [u8; DIGITS] = std::array::from_fn(|_| {
            let digit = ALPHABET[(high >> 123) as usize];
            (high, run) = (high << 5 | u128::from(run >> 27), run << 5);
            digit
        });
        out.write_str("frg_")?;
        out.write_str(str::from_utf8(&digits).expect("the alphabet is ASCII"))
    }
}

impl fmt::Debug for FiringId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}@{:?}", self.uid, self.scheduled_at)?;
        if self.run.0 > 0 { write!(out, "#{}", self.run) } else { Ok(()) }
    }
}

/// The error for a text that is not a valid firing id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadFiringId;

impl FromStr for FiringId {
    type Err = BadFiringId;

    fn from_str(text: &str) -> Result<Self, BadFiringId> {
        let digits = text.strip_prefix("frg_").filter(|digits| digits.len() == DIGITS).ok_or(BadFiringId)?;
        let (mut high, mut run) = (0u128, 0u32);
        for letter in digits.bytes() {
            let digit = ALPHABET.iter().position(|known| *known == letter).ok_or(BadFiringId)?;
            (high, run) = (high << 5 | u128::from(run >> 27), run << 5 | digit as u32);
        }
        let scheduled_at = Timestamp::from_millis((high as u64 ^ (1 << 63)) as i64);
        Ok(Self { uid: ScheduleUid((high >> 64) as u64), scheduled_at, run: RerunNumber(run) })
    }
}

/// The reason for which a firing exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FiringKind {
    /// Its scheduled time came.
    Scheduled,
    /// Its scheduled time was missed, and the catch-up rule fired it.
    CatchUp,
    /// A user triggered it.
    Manual,
    /// A backfill created it.
    Backfill(BackfillId),
    /// A user ran it again.
    Rerun,
    /// A firing of another schedule ended and triggered this one (`on_failure`, `on_success`).
    FollowUp(FiringId),
    /// It notifies another target that a firing of the schedule ended.
    Notification(FiringId),
    /// The time of a timer came.
    Timer(Needs<5>),
    /// The cluster ran the scheduled run of a fixed delay again, because its lease had never reached a worker.
    Restart(Needs<11>),
}

impl FiringKind {
    /// Returns the name in the API, the CLI and the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::CatchUp => "catch_up",
            Self::Manual => "manual",
            Self::Backfill(_) => "backfill",
            Self::Rerun | Self::Restart(_) => "rerun",
            Self::FollowUp(_) => "follow_up",
            Self::Notification(_) => "notification",
            Self::Timer(_) => "timer",
        }
    }

    /// Returns true if the firing is for a time of the specs.
    pub const fn is_scheduled(self) -> bool {
        matches!(self, Self::Scheduled | Self::CatchUp)
    }

    /// Returns true if a fixed delay begins at the end of the firing.
    pub const fn starts_delay(self) -> bool {
        matches!(self, Self::Scheduled | Self::CatchUp | Self::Restart(_))
    }

    /// Returns true if the firing repeats an earlier one.
    pub const fn is_rerun(self) -> bool {
        matches!(self, Self::Rerun | Self::Restart(_))
    }

    /// Returns true if the firing was due at its scheduled time, so that a later start is a delay.
    pub const fn has_own_time(self) -> bool {
        matches!(self, Self::Scheduled | Self::CatchUp | Self::Timer(_))
    }

    /// Returns the firing whose end created this one.
    pub const fn cause(self) -> Option<FiringId> {
        match self {
            Self::FollowUp(cause) | Self::Notification(cause) => Some(cause),
            Self::Scheduled
            | Self::CatchUp
            | Self::Manual
            | Self::Backfill(_)
            | Self::Rerun
            | Self::Restart(_)
            | Self::Timer(_) => None,
        }
    }
}

/// The result of the firing that created another one. Notifications contain it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamResult {
    /// The firing that ended.
    pub firing: FiringId,
    pub schedule: ScheduleName,
    pub state: FiringResult,
    pub attempts: AttemptNumber,
    /// The last HTTP status, if the receiver responded.
    pub status: Option<u16>,
    /// The last error, shortened to [`MAX_ERROR_BYTES`] bytes. Empty if there was none.
    pub error: Box<str>,
    /// If the firing was a follow-up: the scheduled time of the first firing of its chain.
    pub chain_at: Since<5, Option<Timestamp>>,
    /// The period of the firing. Its follow-ups keep it.
    pub period: Since<6, Option<Period>>,
    /// The only worker of the firing (`deliver: every_worker`).
    pub worker: Since<6, Option<Arc<str>>>,
    /// Whether a cluster that was lost before a restore may have had this result too.
    pub may_have_run: Since<7, MayHaveRun>,
    /// The work of the firing, which its follow-ups inherit.
    pub work: Since<12, Work>,
}

/// The logical time and the period of a firing, where they do not follow from its scheduled time or its cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunsFor {
    /// If it repeats a follow-up: the scheduled time of the first firing of that chain.
    pub chain_at: Option<Timestamp>,
    /// Its period, if it belongs to a schedule with `after` or follows one.
    pub period: Option<Period>,
}

impl UpstreamResult {
    /// Returns the time that the firing ran for. A chain that passes midnight still belongs to the day of its start.
    pub fn logical_time(&self) -> Timestamp {
        self.chain_at.0.unwrap_or(self.firing.scheduled_at)
    }
}

/// The maximum length of the error in an [`UpstreamResult`] or a dead letter, in bytes.
pub const MAX_ERROR_BYTES: usize = 512;

/// The maximum size of the checkpoint of a firing, in bytes.
pub const MAX_CHECKPOINT_BYTES: usize = 2_048;

/// A firing that has not ended yet. Ended firings are removed from the state; the ledger keeps their history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Firing {
    pub id: FiringId,
    pub kind: FiringKind,
    /// The revision of its running or next attempt. See [`Firing::follows_edit`].
    pub revision: Revision,
    /// The definition of that revision.
    pub definition: Arc<Definition>,
    /// When and where the log decided it.
    pub decided: CommitPoint,
    /// The payload that the trigger gave, in place of the definition's.
    pub payload: Option<Box<str>>,
    /// The result of the firing that created this one.
    pub cause: Option<Arc<UpstreamResult>>,
    /// The next scheduled time of the schedule at the decision, for `until_next`. `None` if no later firing
    /// replaces this one.
    pub next_scheduled_at: Option<Timestamp>,
    /// The number of the last attempt that has started.
    pub attempt: AttemptNumber,
    /// How the last attempt ended, if one has ended.
    pub last_end: Option<AttemptEnd>,
    /// When the holder was asked to stop, so that a newer firing can start (`overlap: replace`).
    pub cancel_requested_at: Option<Timestamp>,
    /// The firing ends as `timed_out` if no attempt is running at this time. [`Timestamp::NEVER`] for no
    /// limit.
    pub begin_by: Timestamp,
    /// The only worker that can lease it (`deliver: every_worker`). Boxed, because few firings have one.
    pub worker: Option<Box<Arc<str>>>,
    /// Whether a pause holds it. No further attempt starts until the schedule is resumed.
    pub is_on_hold: Since<5, bool>,
    /// The key of its timer. A re-run keeps it.
    pub timer: Since<5, Option<Box<str>>>,
    /// Whether an attempt was reported for exceeding `expect_duration`.
    pub is_slow: Since<5, bool>,
    /// Whether it waits for a reason of its own, such as the backoff before a retry, and not for a freeze. Lifting a
    /// freeze does not shorten such a wait.
    pub has_own_wait: Since<6, bool>,
    /// Its logical time and period. Boxed, because few firings have it.
    pub runs_for: Since<6, Option<Box<RunsFor>>>,
    /// Whether a cluster that was lost before a restore may have started it.
    pub may_have_run: Since<7, MayHaveRun>,
    /// The schedules that `on_success` and `on_failure` named when it was decided.
    pub followers: Since<7, Option<Box<Followers>>>,
    /// The trace of the request that has set its timer or triggered it.
    pub trace: Since<7, Option<Box<TraceContext>>>,
    /// The JSON text that a heartbeat has stored last, for later attempts.
    pub checkpoint: Since<7, Option<Box<str>>>,
    /// The attempt and the sequence number of the last checkpoint that had a number.
    pub checkpoint_sequence: Since<8, (AttemptNumber, u32)>,
    /// The workers that its next attempt avoids.
    pub placement: Since<9, Option<Box<Placement>>>,
    /// Its position among the firings that wait, if it has taken that over from a firing that it replaces.
    pub queued_since: Since<10, Option<Box<Timestamp>>>,
    /// Whether it waits for a node to send it, and `catch_up.in_queue` can cancel it as it can the firings of workers.
    pub is_queued_webhook: Since<10, bool>,
    /// Only format version 11 uses it.
    pub lock: Since<11, Lock>,
    /// The dead letter that a re-run has taken off the list. It returns there if the re-run is cancelled.
    pub dead_letter: Since<11, Option<Arc<DeadLetterRecord>>>,
    /// The last success that its last attempt was told: the latest scheduled time for which its schedule had done its work.
    pub last_success: Since<11, Option<Timestamp>>,
    /// The work of the firing that it follows or repeats. [`Firing::work`] says what its own is.
    pub inherited_work: Since<12, Work>,
    /// `None` if it can run beside any firing, or while a strict overlap rule blocks it.
    pub claim: Since<12, Option<Claim>>,
    /// A report that takes effect when the running attempt ends: the late success of an earlier attempt, or the timeout of a
    /// gateway.
    pub pending_report: Since<12, Option<Box<AttemptReport>>>,
    /// The part of its wait that does not count against `catch_up.window`, such as its jitter.
    pub excused: Since<12, Span>,
    /// See [`Firing::open_period`].
    pub open_period: Since<12, Option<Box<Period>>>,
    pub phase: Phase,
}

/// The part of a firing in the lock that `overlap: auto` had in format version 11.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lock {
    /// It does not wait for the lock. If it is a scheduled run or has the key, it still holds up those that do.
    #[default]
    Ignored,
    /// It holds the lock, or waits for it while it is `Blocked`.
    Claimed,
    /// Others can go ahead, because it waits for a retry, or its node or worker is out of contact.
    Yielded,
}

/// The time, log index and leader epoch of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitPoint {
    /// The log's time.
    pub at: Timestamp,
    pub index: LogIndex,
    /// The epoch under which it was proposed. It identifies the term and the leader.
    pub epoch: Epoch,
}

/// Whether the cluster that was lost before a restore may have started a piece of work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MayHaveRun {
    /// It cannot have.
    #[default]
    No,
    /// Only if something happened that the backup does not suggest, for example if somebody resumed a paused schedule.
    /// That is enough to keep `at_most_once` work from starting, but too little to skip other work.
    Unlikely,
    /// It did, unless it was lost before then.
    Likely,
}

impl MayHaveRun {
    /// Returns true if work with this definition is in doubt.
    pub fn is_in_doubt(self, definition: &Definition) -> bool {
        let must_not_repeat = definition.policy.delivery == Delivery::AtMostOnce
            || matches!(definition.target, Target::Ping(..) | Target::Backup(..));
        self == Self::Likely || self == Self::Unlikely && must_not_repeat
    }
}

/// The schedules that the follow-ups of a firing name. A running firing keeps its definition, so without their uids a
/// rename would send its follow-ups nowhere, or to another schedule that has taken the name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followers(pub(crate) Vec<(ScheduleName, ScheduleUid)>);

impl Followers {
    pub(crate) fn get(&self, name: &ScheduleName) -> Option<ScheduleUid> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, uid)| *uid)
    }
}

/// The phase of an unfinished firing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// An attempt can start.
    Ready,
    /// Not ready yet: its start is delayed by jitter, or by the wait after a failed attempt.
    Waiting {
        /// The earliest start.
        until: Timestamp,
    },
    /// The holder of the lease works on it.
    Running(Lease),
    /// It waits until earlier firings end (`overlap`).
    Blocked,
}

/// How a firing ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FiringResult {
    /// The receiver accepted it.
    Succeeded,
    /// All attempts failed, or the receiver rejected it permanently.
    Failed,
    /// The last attempt took too long.
    TimedOut,
    /// It was cancelled.
    Cancelled,
    /// It was sent once (`at most once` delivery), and no response came. Or it may have run before a restore. A late
    /// report of a worker corrects it.
    Unknown,
    /// It has waited, and has never started.
    Skipped(SkipReason, Needs<12>),
}

impl FiringResult {
    /// Returns true if the firing becomes a dead letter.
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Unknown)
    }
}

/// The scope of the `overlap` rule: one schedule, or all schedules with the same concurrency key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConcurrencyGroup {
    /// One schedule.
    Own(ScheduleUid),
    /// All schedules with this key.
    Key(Arc<str>),
    /// The firings of a schedule with `deliver: every_worker` for one worker.
    Machine(ScheduleUid, Arc<str>),
}

impl ConcurrencyGroup {
    /// Returns the concurrency group for the firings of a definition.
    pub fn of(uid: ScheduleUid, definition: &Definition) -> Self {
        definition.concurrency_key.as_ref().map_or(Self::Own(uid), |key| Self::Key(key.clone()))
    }
}

impl Firing {
    /// Returns the bytes that count against the quota of its namespace: its own payload and its checkpoint.
    pub(crate) fn quota_bytes(&self) -> usize {
        [&self.payload, &self.checkpoint.0].into_iter().flatten().map(|text| text.len()).sum()
    }

    pub fn concurrency_group(&self) -> ConcurrencyGroup {
        ConcurrencyGroup::of(self.id.uid, &self.definition)
    }

    /// Returns the group in whose lines it waits.
    pub(crate) fn waits_in(&self) -> ConcurrencyGroup {
        match self.worker.as_deref() {
            Some(worker) => ConcurrencyGroup::Machine(self.id.uid, worker.clone()),
            None => self.concurrency_group(),
        }
    }

    /// Returns true if its next attempt uses this later definition of its schedule.
    ///
    /// A notification has a definition of its own, and a job that sends pings may be running already. A retry continues
    /// earlier work, so it follows only if the same kind of target gets it, and no checkpoint has to be understood.
    pub fn follows_edit(&self, new: &Definition) -> bool {
        let kind = |target: &Target| (std::mem::discriminant(target), target.is_for_every_worker());
        let can_continue = self.checkpoint.0.is_none() && kind(&self.definition.target) == kind(&new.target);
        self.is_idle()
            && self.definition.target.ping().is_none()
            && (self.counted_attempts() == 0 || can_continue)
    }

    /// Returns true if this is a notification about another firing. Notifications do not count for the
    /// overlap rule, consecutive failures or follow-up jobs of the schedule.
    pub const fn is_notification(&self) -> bool {
        matches!(self.kind, FiringKind::Notification(_))
    }

    /// Returns the lease of the running attempt.
    pub const fn lease(&self) -> Option<&Lease> {
        match &self.phase {
            Phase::Running(lease) => Some(lease),
            Phase::Ready | Phase::Waiting { .. } | Phase::Blocked => None,
        }
    }

    /// Returns the time at which every lease ends at the latest. [`Timestamp::NEVER`] without a `deadline`.
    pub fn deadline(&self) -> Timestamp {
        match self.definition.policy.deadline {
            Deadline::After(after) => self.decided.at + after,
            Deadline::Unset | Deadline::Unlimited => Timestamp::NEVER,
        }
    }

    /// Returns when the running attempt is reported as slow.
    pub fn slow_at(&self) -> Option<Timestamp> {
        let expected = self.definition.policy.expect_duration.0.filter(|_| !self.is_slow.0)?;
        Some(self.lease()?.started_at + expected)
    }

    /// Returns the time that it runs for, see [`UpstreamResult::logical_time`].
    pub fn logical_time(&self) -> Timestamp {
        self.chain_at().unwrap_or(self.id.scheduled_at)
    }

    /// Returns the scheduled time of the first firing of its chain, if it is a follow-up or repeats one.
    pub fn chain_at(&self) -> Option<Timestamp> {
        let repeated = || self.runs_for.0.as_ref()?.chain_at;
        self.cause.as_ref().map(|cause| cause.logical_time()).or_else(repeated)
    }

    /// Returns its period, see [`RunsFor::period`].
    pub fn period(&self) -> Option<Period> {
        self.runs_for.0.as_ref()?.period
    }

    /// Returns from when on its next attempt can start. `None` if it runs, or if another firing or a pause holds it.
    pub fn ready_at(&self) -> Option<Timestamp> {
        match self.phase {
            _ if self.is_on_hold.0 => None,
            Phase::Ready => Some(self.decided.at),
            Phase::Waiting { until } => Some(until),
            Phase::Running(_) | Phase::Blocked => None,
        }
    }

    /// Returns true if it is blocked because another firing holds its job or its key, and not by a strict overlap rule.
    pub(crate) fn waits_for_its_job(&self) -> bool {
        self.phase == Phase::Blocked && (self.claim.0.is_some() || self.lock.0 != Lock::Ignored)
    }

    /// Returns true if it is a run of its schedule, and has no running attempt.
    pub(crate) const fn is_idle(&self) -> bool {
        self.lease().is_none() && !self.is_notification()
    }

    /// Returns true if it is one of several firings that go to one worker each. A timer goes to any one worker.
    pub(crate) fn is_for_every_worker(&self) -> bool {
        self.definition.target.is_for_every_worker() && self.timer.0.is_none()
    }

    /// Returns true if an earlier attempt has succeeded while a later one is running.
    pub fn has_succeeded(&self) -> bool {
        self.pending_report.0.as_ref().is_some_and(|report| report.result == AttemptResult::Succeeded)
    }

    /// Returns true if a gateway has given up on its request, so that it only waits for its own timeout.
    pub fn awaits_timeout(&self) -> bool {
        self.pending_report.0.as_ref().is_some_and(|report| report.result == AttemptResult::TimedOut)
    }

    /// Returns its position among the firings that wait for their first attempt.
    pub(crate) fn queued_since(&self) -> Timestamp {
        self.queued_since.0.as_deref().copied().unwrap_or(self.decided.at)
    }

    /// Returns true if it is a timer, and an attempt of it has ended.
    pub(crate) const fn is_retried_timer(&self) -> bool {
        matches!(self.kind, FiringKind::Timer(_)) && self.last_end.is_some()
    }

    /// Returns true if a worker or a node continues when it cannot extend its lease. Either no other attempt follows, or
    /// attempts can run at the same time.
    pub fn may_outlive_lease(&self) -> bool {
        let Definition { policy, concurrency_key, .. } = &*self.definition;
        let can_overlap =
            policy.overlap == Overlap::AUTO || policy.overlap == Overlap::Allow && concurrency_key.is_none();
        policy.delivery == Delivery::AtMostOnce
            || can_overlap
            || mutant::is_on(Mutant::ExclusiveOutlivesLease)
    }

    /// Returns true if the lease of this attempt of a worker has ended without a report, and no later one has started.
    pub fn has_lost(&self, attempt: AttemptNumber) -> bool {
        self.attempt == attempt
            && self.lease().is_none()
            && self.last_end == Some(AttemptEnd::LeaseEnded)
            && self.definition.target.queue().is_some()
    }

    /// Returns true if its handler may be crashing the worker: the last attempt that ended was a retry, and got no
    /// report. A single crash is not enough, because that would slow down the retries of all firings that were running
    /// with it.
    pub fn is_suspect(&self) -> bool {
        let ended = self.counted_attempts() - u32::from(self.lease().is_some());
        ended > 1 && self.last_end == Some(AttemptEnd::LeaseEnded) && self.definition.handler().is_some()
    }

    /// Returns the time from the scheduled time to the decision.
    pub fn lateness(&self) -> Span {
        self.decided.at.since(self.id.scheduled_at)
    }

    /// Returns the payload to send: the trigger's, or the definition's.
    pub fn payload(&self) -> &str {
        self.payload.as_deref().unwrap_or(&self.definition.payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_firing_id_round_trips_through_text_and_keeps_its_order(
            a in any::<(u64, i64, u32)>(), b in any::<(u64, i64, u32)>()
        ) {
            let id = |(uid, scheduled_at, run)| FiringId { uid: ScheduleUid(uid), scheduled_at: Timestamp::from_millis(scheduled_at), run: RerunNumber(run) };
            let (a, b) = (id(a), id(b));
            prop_assert_eq!(a.to_string().parse(), Ok(a));
            prop_assert_eq!(a.cmp(&b), a.to_string().cmp(&b.to_string()));
        }
    }

    #[test]
    fn an_invalid_firing_id_is_rejected() {
        for text in ["", "frg_", "frg_u0000000000000000000000000000000", "abc", "frg_0000"] {
            assert_eq!(text.parse::<FiringId>(), Err(BadFiringId), "{text}");
        }
    }
}
