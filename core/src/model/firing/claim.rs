//! The claim of a firing on its job and its concurrency key. [`crate::query::blocking`] has the rule.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Firing, FiringId, Work};
use crate::model::definition::Overlap;
use crate::primitives::id::LogIndex;
use crate::primitives::time::Timestamp;

/// A firing with a claim starts no attempt while another firing holds its job or its concurrency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Its position among the firings that wait: its scheduled time, or that of the runs which were merged into it.
    pub position: Timestamp,
    /// If it is next in line: until when the others wait for a worker or a node to start it.
    pub reserved_until: Option<Timestamp>,
    /// Its wait before this time was due to the failure of a node, and is no reason to merge it.
    pub excused_until: Timestamp,
    /// When its last attempt has ended, if another one follows.
    pub ran_until: Option<Timestamp>,
}

impl Claim {
    pub(crate) const fn at(position: Timestamp) -> Self {
        Self { position, reserved_until: None, excused_until: Timestamp::EPOCH, ran_until: None }
    }
}

/// The lines in which the blocked firings of a concurrency group wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Line {
    /// The firings that a strict overlap rule blocks, in the order of their decision. They have no claim yet.
    Strict,
    /// Live runs and items.
    Live,
    /// Backfills and re-runs. Their times are older, so in one line with the live runs they would always go first.
    Past,
}

/// The order of the firings in a [`Line`]. Those of one log entry are in the order of their scheduled times.
pub(crate) type Position = (Timestamp, LogIndex, Timestamp, FiringId);

impl Firing {
    /// Returns a claim for it, unless it shares nothing with other firings.
    pub(crate) fn new_claim(&self) -> Option<Claim> {
        let is_shared = self.shares_job() || self.shared_key().is_some() && !self.is_notification();
        is_shared.then_some(Claim::at(self.id.scheduled_at))
    }

    /// Returns the concurrency key for which it waits. The firings of `every_worker` run on different machines.
    pub(crate) fn shared_key(&self) -> Option<&Arc<str>> {
        self.definition.concurrency_key.as_ref().filter(|_| self.worker.is_none())
    }

    /// Returns true if it does the whole work of its job, or is an item that a strict overlap rule treats like that.
    pub(crate) fn shares_job(&self) -> bool {
        let is_strict = !matches!(self.definition.policy.overlap, Overlap::Allow | Overlap::Auto(_));
        self.work().is_whole() || is_strict && self.work() == Work::Item
    }

    /// Returns true if it holds its job while it runs. A trigger or a backfill that was allowed to overlap does not.
    pub(crate) fn can_hold_job(&self) -> bool {
        self.shares_job() && (self.claim.0.is_some() || self.kind.is_scheduled())
    }

    /// Returns true if a worker must not start it beside another such run of its job, whose lease may have ended.
    pub fn is_exclusive(&self) -> bool {
        // `terminate` promises an immediate start.
        self.claim.0.is_some()
            && self.work().is_whole()
            && self.definition.policy.overlap != Overlap::Terminate
    }

    /// Returns until when other firings wait for it to start.
    pub(crate) fn reserved_until(&self) -> Option<Timestamp> {
        self.claim.0?.reserved_until
    }

    pub(crate) const fn line(&self) -> Line {
        match (self.claim.0, self.work()) {
            (None, _) => Line::Strict,
            (Some(_), Work::Past) => Line::Past,
            (Some(_), Work::Live | Work::Item | Work::Notification) => Line::Live,
        }
    }

    pub(crate) fn position(&self) -> Position {
        (
            self.claim.0.map_or_else(|| self.queued_since(), |claim| claim.position),
            self.decided.index,
            self.id.scheduled_at,
            self.id,
        )
    }

    /// Returns true if it is ahead of another firing in the same line.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        self.line() == other.line() && self.position() < other.position()
    }
}
