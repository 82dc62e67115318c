//! The scope of a verification, and how late decisions may be.

use crate::capacity::Capacities;
use crate::time::{Span, Timestamp};

/// The scope of a verification. The default is everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    /// Only schedules in these namespaces. Empty for all.
    pub namespaces: Vec<Box<str>>,
    /// Only scheduled times after this one.
    pub after: Option<Timestamp>,
    /// Only scheduled times up to this one. If it is later than the last row, the ledger counts as complete
    /// up to it. Then times without a decision are missing, even if nothing was written since.
    pub until: Option<Timestamp>,
    /// How late a decision may be. Until then, an undecided time is `pending`; later it is missing.
    ///
    /// The limit counts from the latest of these:
    /// * the scheduled time
    /// * the start of a new leader
    /// * the first row after a longer silence
    /// * the last decision that was later than this
    ///
    /// After an outage, a backlog is decided in parts. The limit only applies at the end of the ledger. A
    /// time is missing at once if its schedule has a later decision.
    pub patience: Span,
    /// The sizes of the tables of the cluster that wrote the ledger.
    pub capacities: Capacities,
}

impl Scope {
    /// The default of [`Scope::patience`]: 60 seconds. Ticks lag by seconds, and a leader change takes a few
    /// more. Recomputing a million schedules after a calendar change takes ten.
    pub const PATIENCE: Span = Span::from_secs(60);

    /// Returns true if a namespace is in the scope.
    pub(super) fn includes(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|wanted| **wanted == *namespace)
    }

    /// Returns true if a scheduled time is in the scope.
    pub(super) fn covers(&self, scheduled_at: Timestamp) -> bool {
        self.after.is_none_or(|after| scheduled_at > after)
            && self.until.is_none_or(|until| scheduled_at <= until)
    }
}

impl Default for Scope {
    fn default() -> Self {
        Self {
            namespaces: Vec::new(),
            after: None,
            until: None,
            patience: Self::PATIENCE,
            capacities: Capacities::default(),
        }
    }
}
