//! Errors of plans that concern past scheduled times. The user gets them before anything is proposed.

use std::fmt;

use crate::primitives::time::Timestamp;
use crate::recurrence::cron::timestamp_text;

/// The reason for which a backfill, a watermark change, a re-run or a trigger with a scheduled time was
/// rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlanError {
    /// No schedule has this name.
    NoSchedule,
    /// The schedule of the firing was deleted.
    Gone,
    /// The firing does not exist.
    NotFired,
    /// The time is in the future.
    Ahead,
    /// The time is a scheduled time that is not decided yet. It will run without a trigger.
    DueByItself,
    /// The end of the range is not after its start.
    EmptyRange,
    /// Nothing in the range is decided yet. Contains the watermark.
    NothingDecided(Timestamp),
    /// The range has more scheduled times than this limit.
    TooMany(u64),
    /// `max_in_flight` is 0.
    NoRoom,
    /// The ledger before this time was deleted.
    Forgotten(Timestamp),
    /// The definition cannot be evaluated.
    Unevaluable(Box<str>),
    /// The watermark already has this value.
    MarkIsThere,
    /// The time is not in the future. Ticks decide everything up to now, with the catch-up rule.
    DecidedByNow,
    /// The schedule is paused, errored or finished.
    NotActive,
    /// The schedule has `deliver: every_worker`.
    EveryWorker,
    /// The firing of a timer was run again as often as it can be.
    TooManyRuns,
    /// The schedule has a fixed delay.
    FixedDelay,
}

impl PlanError {
    /// Returns the name in the API and the metrics.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::NoSchedule => "no_schedule",
            Self::Gone => "schedule_gone",
            Self::NotFired => "not_fired",
            Self::Ahead => "ahead",
            Self::DueByItself => "due_by_itself",
            Self::EmptyRange => "empty_range",
            Self::NothingDecided(_) => "nothing_decided",
            Self::TooMany(_) => "too_many",
            Self::NoRoom => "no_room",
            Self::Forgotten(_) => "forgotten",
            Self::Unevaluable(_) => "unevaluable",
            Self::MarkIsThere => "mark_is_there",
            Self::DecidedByNow => "decided_by_now",
            Self::NotActive => "not_active",
            Self::EveryWorker => "every_worker",
            Self::TooManyRuns => "too_many_runs",
            Self::FixedDelay => "fixed_delay",
        }
    }
}

impl fmt::Display for PlanError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Self::NoSchedule => "no such schedule",
            Self::Gone => "its schedule was deleted",
            Self::NotFired => "it has not fired",
            Self::Ahead => "that time is in the future",
            Self::DueByItself => "this scheduled time is not decided yet and will run without a trigger",
            Self::EmptyRange => "the end of the range must be after its start",
            Self::NothingDecided(mark) => {
                let mark = timestamp_text(*mark);
                return write!(
                    out,
                    "the schedule has reached only {mark}, and later times will run by themselves: begin the range earlier"
                );
            }
            Self::TooMany(max) => {
                return write!(out, "the range has more than {max} scheduled times: use a shorter one");
            }
            Self::NoRoom => "max_in_flight must be at least 1",
            Self::Forgotten(since) => {
                let since = timestamp_text(*since);
                return write!(out, "what fired before {since} is not known any more: begin the range there");
            }
            Self::Unevaluable(why) => why,
            Self::MarkIsThere => "the watermark already has this value",
            Self::DecidedByNow => {
                "the catch-up rule decides everything up to now: choose a time in the future"
            }
            Self::NotActive => "only an active schedule can skip ahead: resume it first",
            Self::EveryWorker => "a schedule that runs on every worker has no backfills: trigger it instead",
            Self::TooManyRuns => "its timer was run again 127 times",
            Self::FixedDelay => {
                "a schedule with a fixed delay has no times to run again or to skip: trigger or pause it instead"
            }
        };
        out.write_str(words)
    }
}

impl std::error::Error for PlanError {}
