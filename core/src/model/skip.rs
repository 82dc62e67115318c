//! Why a run was skipped.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use crate::primitives::format::Needs;

/// The reason for which a scheduled time, or a run that had not started, was skipped.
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
    /// Its queue or its host was behind: `queue_limit` firings were waiting, or it has waited for too long.
    Backlog,
    /// No worker has taken it, or there was none for `deliver: every_worker`.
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
