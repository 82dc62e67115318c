//! Deliberate bugs that the simulation or the random transcripts must detect. Each is at the one place where the
//! product is correct.
//!
//! ```text
//!   correct code ── if mutant::is_on(Mutant::X) { wrong code }       one switch per thread, so for all nodes of a simulation
//! ```
//! Without the feature `mutants`, [`is_on`] is a constant `false`, and the compiler removes the wrong code.
//! Releases are built without it. Nothing else may depend on this module.

use std::borrow::Cow;

use super::id::{LogIndex, ScheduleUid};
use super::time::Timestamp;

#[cfg(feature = "mutants")]
mod switch;

#[cfg(feature = "mutants")]
pub use switch::{as_replica, is_on, set, with};

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// The scheduled time at the watermark can fire again, and a new leader proposes that.
    NoDuplicateRefusal,
    /// Commands of an old epoch are applied. A former leader continues to propose them.
    NoEpochCheck,
    /// Leaders treat a scheduled time as decided once it is proposed. If the proposal is lost, the time never
    /// fires.
    MarkBeforeCommit,
    /// The log reports entries as durable before they are synced; the sync happens before the next write.
    /// Storage has its own switch for this bug (`campanile_storage::mutant`).
    AcknowledgedBeforeSync,
    /// Each replica applies commands with the time of its own clock.
    LocalClockInApply,
    /// Each replica applies the scheduled times of a tick in a different order.
    HashOrderInApply,
    /// A restarted leader continues to lead in its old term, without an election.
    LeaderRestore,
    /// The report of an ended attempt ends the running one.
    SettleWithoutFencing,
    /// A snapshot is sent without its ledger rows.
    ImageWithoutRows,
    /// A new leader starts without cached idempotency keys.
    KeysForgottenAtFailover,
    /// A machine that is restored from a snapshot forgets the retry delays of failed firings.
    RetryWaitInMemory,
    /// Workers are told to continue without a lease, also where firings must not overlap.
    ExclusiveOutlivesLease,
    /// A success that is reported after the end of its lease is rejected, although no later attempt has started.
    LateSuccessDropped,
    /// A blocked firing that a ping starts still counts as blocked.
    BlockedCountKept,
    /// A full table of idempotency keys drops the one that expires next, which is that of a node or a worker.
    OwnKeysEvicted,
    /// The commit position reaches the disk before its entries. Storage has its own switch.
    CommitBeforeEntries,
    /// A read of the log lacks the entries that the cache evicts meanwhile. Storage has its own switch.
    ShortLogRead,
    /// A retry goes to any worker, also to the one on which it has just failed.
    RetryIgnoresWorker,
    /// A node tells a worker to ask again although an earlier try of its request can still get leases, and no session
    /// lists the leases of such requests.
    AskAgainDropsKey,
    /// A batch of reports that a node reads late takes leases, which no session lists.
    LateBatchLeases,
    /// Health does not learn of a follow-up that is dropped.
    DroppedFollowUpUnnoticed,
    /// Timers fire in a freeze, and while their queue is paused.
    TimerFiresInHold,
    /// A fixed delay does not start after a firing that has ended without a running attempt.
    DelayNeedsAttempt,
    /// A period forgets that an upstream schedule has failed after its success.
    PeriodForgetsFailure,
    /// After a restore, no `on_success` or `on_failure` job is in doubt.
    FollowUpNeverInDoubt,
    /// After a restore, a retry is in doubt although it is due only later.
    LaterRetryInDoubt,
    /// The payloads of unfinished firings do not count in the quota of their namespace.
    PayloadsNotCounted,
    /// A follow-up finds its schedule only by its present name.
    FollowUpByName,
    /// A stall of the leader does not extend the catch-up window of a queued firing.
    StallCancelsQueued,
    /// An edit moves the watermark of a paused schedule without a row for the times that it passes.
    PausedTimesUnrecorded,
    /// An `at_most_once` job is retried when its lease ends.
    LostCommandRetried,
    /// With `overlap: auto`, runs do not wait for each other.
    AutoTakesNoLock,
    /// A run that has waited for the failover grace is cancelled, although no newer one replaces it.
    LatestRunExpires,
    /// A run holds its job for only five seconds.
    LongRunReleasesJob,
    /// With `overlap: auto`, only scheduled runs wait for each other.
    TriggerRunsBeside,
    /// A run that waits for a worker blocks the later ones of its job and its key without a limit.
    WaitingRunHoldsJob,
    /// With `overlap: skip`, waiting runs are merged before it is known whether the new one is admitted.
    MergeBeforeAdmission,
    /// A success is rejected if a later attempt has started.
    OvertakenSuccessDropped,
    /// A firing that waits keeps its definition after an edit.
    WaitingRunKeepsDefinition,
    /// A firing that waits gets the new command of an edit, but not its author.
    EditLosesAuthor,
    /// A pause does not hold the retry of an attempt that is running.
    RetryStartsInPause,
    /// A pause skips waiting one-off runs too.
    PauseSkipsOneOff,
    /// A run that has waited starts inside an exclusion.
    LateRunIgnoresExclusion,
    /// The window of a run starts again whenever its wait has another cause.
    WindowRestarts,
}

impl Mutant {
    pub const ALL: [Self; 44] = [
        Self::NoDuplicateRefusal,
        Self::NoEpochCheck,
        Self::MarkBeforeCommit,
        Self::AcknowledgedBeforeSync,
        Self::LocalClockInApply,
        Self::HashOrderInApply,
        Self::LeaderRestore,
        Self::SettleWithoutFencing,
        Self::ImageWithoutRows,
        Self::KeysForgottenAtFailover,
        Self::RetryWaitInMemory,
        Self::ExclusiveOutlivesLease,
        Self::LateSuccessDropped,
        Self::BlockedCountKept,
        Self::OwnKeysEvicted,
        Self::CommitBeforeEntries,
        Self::ShortLogRead,
        Self::RetryIgnoresWorker,
        Self::AskAgainDropsKey,
        Self::LateBatchLeases,
        Self::DroppedFollowUpUnnoticed,
        Self::TimerFiresInHold,
        Self::DelayNeedsAttempt,
        Self::PeriodForgetsFailure,
        Self::FollowUpNeverInDoubt,
        Self::LaterRetryInDoubt,
        Self::PayloadsNotCounted,
        Self::FollowUpByName,
        Self::StallCancelsQueued,
        Self::PausedTimesUnrecorded,
        Self::LostCommandRetried,
        Self::AutoTakesNoLock,
        Self::LatestRunExpires,
        Self::LongRunReleasesJob,
        Self::TriggerRunsBeside,
        Self::WaitingRunHoldsJob,
        Self::MergeBeforeAdmission,
        Self::OvertakenSuccessDropped,
        Self::WaitingRunKeepsDefinition,
        Self::EditLosesAuthor,
        Self::RetryStartsInPause,
        Self::PauseSkipsOneOff,
        Self::LateRunIgnoresExclusion,
        Self::WindowRestarts,
    ];

    /// Returns the name on command lines and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoDuplicateRefusal => "no-duplicate-refusal",
            Self::NoEpochCheck => "no-epoch-check",
            Self::MarkBeforeCommit => "mark-before-commit",
            Self::AcknowledgedBeforeSync => "acknowledged-before-sync",
            Self::LocalClockInApply => "local-clock-in-apply",
            Self::HashOrderInApply => "hash-order-in-apply",
            Self::LeaderRestore => "leader-restore",
            Self::SettleWithoutFencing => "settle-without-fencing",
            Self::ImageWithoutRows => "image-without-rows",
            Self::KeysForgottenAtFailover => "keys-forgotten-at-failover",
            Self::RetryWaitInMemory => "retry-wait-in-memory",
            Self::ExclusiveOutlivesLease => "exclusive-outlives-lease",
            Self::LateSuccessDropped => "late-success-dropped",
            Self::OwnKeysEvicted => "own-keys-evicted",
            Self::BlockedCountKept => "blocked-count-kept",
            Self::CommitBeforeEntries => "commit-before-entries",
            Self::ShortLogRead => "short-log-read",
            Self::DroppedFollowUpUnnoticed => "dropped-follow-up-unnoticed",
            Self::TimerFiresInHold => "timer-fires-in-hold",
            Self::DelayNeedsAttempt => "delay-needs-attempt",
            Self::PeriodForgetsFailure => "period-forgets-failure",
            Self::FollowUpNeverInDoubt => "follow-up-never-in-doubt",
            Self::LaterRetryInDoubt => "later-retry-in-doubt",
            Self::PayloadsNotCounted => "payloads-not-counted",
            Self::FollowUpByName => "follow-up-by-name",
            Self::RetryIgnoresWorker => "retry-ignores-worker",
            Self::AskAgainDropsKey => "ask-again-drops-key",
            Self::LateBatchLeases => "late-batch-leases",
            Self::StallCancelsQueued => "stall-cancels-queued",
            Self::PausedTimesUnrecorded => "paused-times-unrecorded",
            Self::LostCommandRetried => "lost-command-retried",
            Self::AutoTakesNoLock => "auto-takes-no-lock",
            Self::LatestRunExpires => "latest-run-expires",
            Self::LongRunReleasesJob => "long-run-releases-job",
            Self::TriggerRunsBeside => "trigger-runs-beside",
            Self::WaitingRunHoldsJob => "waiting-run-holds-job",
            Self::MergeBeforeAdmission => "merge-before-admission",
            Self::OvertakenSuccessDropped => "overtaken-success-dropped",
            Self::WaitingRunKeepsDefinition => "waiting-run-keeps-definition",
            Self::EditLosesAuthor => "edit-loses-author",
            Self::RetryStartsInPause => "retry-starts-in-pause",
            Self::PauseSkipsOneOff => "pause-skips-one-off",
            Self::LateRunIgnoresExclusion => "late-run-ignores-exclusion",
            Self::WindowRestarts => "window-restarts",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| mutant.name() == name)
    }
}

/// Returns true if this bug is active. Always false without the feature `mutants`.
#[cfg(not(feature = "mutants"))]
pub const fn is_on(_: Mutant) -> bool {
    false
}

/// Returns the items of the log entry at `index` in the order in which this replica applies them.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn in_order<T: Clone>(items: &[T], _: LogIndex) -> Cow<'_, [T]> {
    Cow::Borrowed(items)
}

/// Returns the items of the log entry at `index` in the order in which this replica applies them.
/// [`Mutant::HashOrderInApply`] changes the order.
#[cfg(feature = "mutants")]
pub(crate) fn in_order<T: Clone>(items: &[T], index: LogIndex) -> Cow<'_, [T]> {
    if is_on(Mutant::HashOrderInApply) {
        Cow::Owned(switch::shuffled(items, index))
    } else {
        Cow::Borrowed(items)
    }
}

/// Returns the time up to which a leader treats a schedule as decided: its watermark.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn decided_up_to(_: ScheduleUid, mark: Timestamp) -> Timestamp {
    mark
}

/// Returns the time up to which a leader treats a schedule as decided. With [`Mutant::MarkBeforeCommit`],
/// this can be after the watermark.
#[cfg(feature = "mutants")]
pub(crate) fn decided_up_to(uid: ScheduleUid, mark: Timestamp) -> Timestamp {
    if is_on(Mutant::MarkBeforeCommit) {
        switch::proposed_of(uid).map_or(mark, |at| at.max(mark))
    } else {
        mark
    }
}

/// Records that a scheduled time will be proposed.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn note_proposed(_: ScheduleUid, _: Timestamp) {}

/// Records that a scheduled time will be proposed.
#[cfg(feature = "mutants")]
pub(crate) fn note_proposed(uid: ScheduleUid, scheduled_at: Timestamp) {
    if is_on(Mutant::MarkBeforeCommit) {
        switch::note_proposed(uid, scheduled_at);
    }
}

#[cfg(test)]
mod names {
    use super::*;

    #[test]
    fn every_mutant_has_a_unique_name() {
        for mutant in Mutant::ALL {
            assert_eq!(Mutant::from_name(mutant.name()), Some(mutant));
        }
        assert_eq!(Mutant::from_name("none"), None);
    }
}

#[cfg(all(test, feature = "mutants"))]
mod tests;
