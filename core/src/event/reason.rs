//! Reasons in ledger events: skipped scheduled times, dropped follow-ups, and the result of an attempt.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use crate::firing::FiringResult;
use crate::format::Needs;
use crate::time::{Span, Timestamp};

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
        /// The result.
        state: FiringResult,
        /// The time from the scheduled time to the decision. Repeated here for readers that only process
        /// ends.
        lateness: Span,
    },
}

/// The change of a result by the late report of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Correction {
    /// The result with which the firing had ended.
    pub from: FiringResult,
    /// The result that replaces it.
    pub to: FiringResult,
}

/// The reason for which a scheduled time was skipped.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr, VariantNames,
)]
pub enum SkipReason {
    /// It was in a pause.
    PausedGap,
    /// Another firing of the schedule was running.
    Overlap,
    /// It was missed for longer than the catch-up window, or the catch-up mode fires nothing.
    TooLate,
    /// A newer missed scheduled time fires instead.
    Coalesced,
    /// A user moved the watermark past it.
    Superseded,
    /// More scheduled times were missed than the catch-up limit allows.
    Limit,
    /// The number of waiting firings had reached `queue_limit`.
    Backlog,
    /// The schedule has `deliver: every_worker`, and there was no live worker.
    NoWorker,
    /// It was in a freeze.
    Frozen(Needs<5>),
    /// The namespace had reached its limit of firings.
    NamespaceLimit(Needs<5>),
}

impl SkipReason {
    /// The reasons of format version 6, in the order of the variants.
    pub const ALL: [Self; 10] = [
        Self::PausedGap,
        Self::Overlap,
        Self::TooLate,
        Self::Coalesced,
        Self::Superseded,
        Self::Limit,
        Self::Backlog,
        Self::NoWorker,
        Self::Frozen(Needs),
        Self::NamespaceLimit(Needs),
    ];

    /// Returns the name in the API, the CLI and the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PausedGap => "paused_gap",
            Self::Overlap => "overlap",
            Self::TooLate => "too_late",
            Self::Coalesced => "coalesced",
            Self::Superseded => "superseded",
            Self::Limit => "limit",
            Self::Backlog => "backlog",
            Self::NoWorker => "no_worker",
            Self::Frozen(_) => "frozen",
            Self::NamespaceLimit(_) => "namespace_limit",
        }
    }
}
