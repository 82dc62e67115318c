//! A schedule in the replicated state: its definition, its watermark and its recent results.
//!
//! A schedule's progress is its watermark, and not its next run. Only times after the watermark can be decided, so a late
//! or repeated tick changes nothing, and new time zone data cannot lose or repeat a firing.
//!
//! The rules that change it are in [`crate::machine`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::definition::{Definition, ScheduleName};
use super::firing::{FiringId, FiringResult};
use crate::primitives::format::Since;
use crate::primitives::id::{LogIndex, RerunNumber, Revision, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// The number of recent results that a schedule keeps. Older ones are in the ledger.
pub const KEPT_OUTCOMES: usize = 20;

/// The note on a schedule that is paused by its definition, see [`Definition::paused`].
pub const PAUSED_BY_DEFINITION: &str = "its definition says paused: true";

/// The note on a schedule that is paused because its receiver has responded with 410.
pub(crate) const PAUSED_AS_GONE: &str = "the receiver is gone (410)";
/// The note on a schedule whose in-doubt work cannot become dead letters.
pub(crate) const PAUSED_BY_RESTORE: &str = "its work from before the restore needs dead letters, and those are full: \
    re-run or discard some, and then resume it";
/// The note on a schedule that `pause_after_failures` has paused contains this, after the number.
pub(crate) const PAUSED_AFTER_FAILURES: &str = " failed firings in a row";

/// One incarnation of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub uid: ScheduleUid,
    /// The name. It can be reused after the schedule is deleted.
    pub name: ScheduleName,
    /// Grows with each change of the definition.
    pub revision: Revision,
    pub definition: Arc<Definition>,
    pub created_at: Timestamp,
    /// When a user last changed the definition or the state.
    pub updated_at: Timestamp,
    /// The log index of that change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Arc<str>,
    /// The state. Scheduled times are decided only while it is active.
    pub state: ScheduleState,
    /// The last scheduled time that has been decided. It only moves forward.
    pub watermark: Timestamp,
    /// When the planner must process this schedule next; `None` if nothing is left to decide.
    pub next_at: Option<Timestamp>,
    /// The number of scheduled times that have fired. Skipped ones do not count.
    pub fired: u64,
    /// Derived: the number of firings that have not ended yet.
    pub unfinished: u32,
    /// Derived: how many of those are blocked by earlier firings (`overlap`).
    pub held: u32,
    /// Derived: how many unfinished firings are notifications about another firing (`on_failure`, `on_success`).
    pub live_notifications: u32,
    /// Derived: the number of follow-up jobs of its firings that have not been decided yet.
    pub pending_follow_ups: u32,
    /// The number of firings at scheduled times below the watermark: from backfills, re-runs and triggers
    /// with a scheduled time.
    pub refire_count: u64,
    /// The scheduled time of the last manual firing. The next one is later, so that two triggers in one
    /// millisecond differ.
    pub last_manual_time: Timestamp,
    /// The number of failed firings since the last success.
    pub consecutive_failures: u32,
    /// The time of the last success, or [`Timestamp::EPOCH`] before the first one. An `Option` would need 8
    /// bytes more.
    pub(crate) last_success: Timestamp,
    /// The latest scheduled time for which a run has succeeded, or [`Timestamp::EPOCH`]. Only a user moves it back.
    pub(crate) succeeded_for: Since<11, Timestamp>,
    /// The recent results, the newest last. Shared, because each tick copies the schedule.
    pub outcomes: Option<Arc<[RecentFiring]>>,
}

/// The state of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleState {
    /// Scheduled times are decided.
    Active,
    /// A user or `pause_after_failures` paused it.
    Paused {
        /// A human-readable reason.
        note: Box<str>,
        /// The time at which it resumes automatically.
        until: Option<Timestamp>,
    },
    /// It could not be evaluated. An edit or a resume releases it.
    Errored { reason: Box<str> },
    /// Nothing is left to decide.
    Finished,
}

/// The result of one firing. Kept small, because every schedule stores [`KEPT_OUTCOMES`] of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentFiring {
    pub scheduled_at: Timestamp,
    pub run: RerunNumber,
    /// The time from the scheduled time to the decision, in milliseconds. Saturates at 49 days.
    pub lateness_ms: u32,
    /// The time from the decision to the end, in milliseconds. Saturates at 49 days. Zero if it is not known.
    pub(crate) duration_ms: Since<11, u32>,
    /// The number of attempts; saturates.
    pub attempts: u16,
    pub state: FiringResult,
}

impl RecentFiring {
    /// Returns its id, if it belongs to this schedule.
    pub const fn id(&self, uid: ScheduleUid) -> FiringId {
        FiringId { uid, scheduled_at: self.scheduled_at, run: self.run }
    }

    pub fn decided_at(&self) -> Timestamp {
        self.scheduled_at + Span::from_millis(self.lateness_ms.into())
    }

    /// Returns the time from the decision to the end, including any wait for a worker or a retry.
    pub fn duration(&self) -> Option<Span> {
        (self.duration_ms.0 > 0).then(|| Span::from_millis(self.duration_ms.0.into()))
    }

    /// Returns `None` if the end is not known, or if one of the numbers has saturated.
    pub fn ended_at(&self) -> Option<Timestamp> {
        let is_exact = self.lateness_ms < u32::MAX && self.duration_ms.0 < u32::MAX;
        is_exact.then_some(self.decided_at() + self.duration()?)
    }
}

/// The version of a schedule that the proposer used for planning. If it has changed when the command is
/// applied, the command is rejected with [`crate::model::reply::Rejection::StalePlan`], and the proposer plans
/// again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleVersion {
    pub uid: ScheduleUid,
    /// The log index of the last change of the definition or the state.
    pub updated_index: LogIndex,
}

impl Schedule {
    /// Adds the result of a firing that ended at `ended_at`.
    pub(crate) fn record_result(&mut self, outcome: RecentFiring, ended_at: Timestamp) {
        if outcome.state == FiringResult::Succeeded {
            self.last_success = ended_at;
        }
        let kept = self.outcomes.as_deref().unwrap_or_default();
        let first = (kept.len() + 1).saturating_sub(KEPT_OUTCOMES);
        self.outcomes = Some(kept[first..].iter().copied().chain([outcome]).collect());
    }

    /// Replaces the result of a firing at the time `at`.
    pub(crate) fn correct_result(&mut self, id: FiringId, state: FiringResult, at: Timestamp) {
        if state == FiringResult::Succeeded {
            self.last_success = at;
        }
        let corrected = |past: &RecentFiring| match (past.scheduled_at, past.run) == (id.scheduled_at, id.run)
        {
            true => RecentFiring { state, ..*past },
            false => *past,
        };
        self.outcomes = self.outcomes.as_ref().map(|outcomes| outcomes.iter().map(corrected).collect());
    }

    /// Returns when a firing last succeeded, or `None` if none has.
    pub fn last_success_at(&self) -> Option<Timestamp> {
        Some(self.last_success).filter(|at| *at != Timestamp::EPOCH)
    }

    /// Returns the scheduled time up to which it has done its work. Its runs get this as their last success.
    pub fn succeeded_for(&self) -> Option<Timestamp> {
        Some(self.succeeded_for.0).filter(|at| *at != Timestamp::EPOCH)
    }

    /// Returns the recent results, the newest first.
    pub fn newest_outcomes(&self) -> impl Iterator<Item = &RecentFiring> {
        self.outcomes.iter().flat_map(|outcomes| outcomes.iter().rev())
    }

    /// Returns the exclusive lower bound for the scheduled time of a manual firing. Later times up to `now`
    /// are free, unless the schedule itself has an occurrence there. If a user has set the watermark ahead of
    /// the clock, nothing has been decided since that change.
    pub fn manual_time_after(&self, now: Timestamp) -> Timestamp {
        let decided = if self.watermark > now { self.updated_at } else { self.watermark };
        decided.max(self.last_manual_time)
    }

    /// Returns the version, for a command that is planned from this state.
    pub fn seen(&self) -> ScheduleVersion {
        ScheduleVersion { uid: self.uid, updated_index: self.updated_index }
    }

    /// Returns true if a user, a rule or the definition has paused it.
    pub fn is_paused(&self) -> bool {
        matches!(self.state, ScheduleState::Paused { .. })
    }

    /// Returns true if its failures have paused it, and no person has.
    pub fn is_paused_by_rule(&self) -> bool {
        let ScheduleState::Paused { note, until: None } = &self.state else { return false };
        let after_number = note.trim_start_matches(|letter: char| letter.is_ascii_digit());
        [PAUSED_AS_GONE, PAUSED_BY_RESTORE].contains(&&**note)
            || after_number.starts_with(PAUSED_AFTER_FAILURES)
    }

    /// Returns true if it has a pause that ends later than `until`. `None` is a pause without an end.
    pub fn is_paused_beyond(&self, until: Option<Timestamp>) -> bool {
        let end = |until: Option<Timestamp>| until.unwrap_or(Timestamp::NEVER);
        matches!(self.state, ScheduleState::Paused { until: own, .. } if end(own) > end(until))
    }

    /// Returns true if the schedule is paused after `definition` is applied. A definition ends only a pause
    /// that a definition started.
    pub fn is_paused_after(&self, definition: &Definition) -> bool {
        definition.paused
            || matches!(&self.state, ScheduleState::Paused { note, .. } if &**note != PAUSED_BY_DEFINITION)
    }

    /// Returns true if putting `definition` changes nothing. Any edit releases an errored schedule, even one
    /// with an equal definition.
    pub fn is_as_defined_by(&self, definition: &Definition) -> bool {
        let is_same = || match self.definition.paused == definition.paused {
            true => *self.definition == *definition,
            // Compares only whether the schedule is paused, not which definition paused it.
            false => *self.definition == Definition { paused: self.definition.paused, ..definition.clone() },
        };
        match self.state {
            ScheduleState::Errored { .. } => false,
            ScheduleState::Finished => is_same(),
            ScheduleState::Active | ScheduleState::Paused { .. } => {
                self.is_paused() == self.is_paused_after(definition) && is_same()
            }
        }
    }

    /// Returns true if it is a [task](crate::model::task).
    pub fn is_task(&self) -> bool {
        crate::model::task::is_task(&self.name, &self.definition)
    }

    /// Returns true if it has or will get firings.
    pub fn needs_workers(&self) -> bool {
        self.is_active() || self.unfinished > 0
    }

    /// Returns true if its scheduled times are decided.
    pub fn is_active(&self) -> bool {
        self.state == ScheduleState::Active
    }
}
