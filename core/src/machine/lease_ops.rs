//! Batches of lease operations in one log entry. Reports come first, so that the batch can lease what they
//! release. Changes of timers are as frequent and as small, and share entries in the same way.

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use super::lease::{self, BeginAttempt, BeginAttempts, ExtendLease, LeaseFromQueue};
use super::settle::{self, SettleAttempt};
use super::timers::{self, ChangeTimers};
use crate::attempt::Holder;
use crate::format::Since;
use crate::reply::{LeaseOpsResult, Reply};

/// A batch of lease operations. They are applied in the order of the fields, so that the batch can lease what
/// the reports release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LeaseOps {
    /// Reports on attempts, in the order of their arrival.
    pub settles: Vec<SettleAttempt>,
    /// Extensions of leases.
    pub extends: Vec<ExtendLease>,
    /// Requests of workers for firings of a queue. The firings are chosen when the entry is applied.
    pub takes: Vec<LeaseFromQueue>,
    /// Requests of nodes to start attempts on chosen firings. Together with the firings of `takes`, at most
    /// [`crate::id::MAX_LEASES_PER_ENTRY`].
    pub begins: Vec<BeginAttempts>,
    /// Requests of users that set and cancel timers.
    pub timers: Since<5, Vec<ChangeTimers>>,
}

impl LeaseOps {
    /// Creates a batch in which one holder starts these attempts.
    pub fn begin(holder: Holder, items: Vec<BeginAttempt>) -> Self {
        Self { begins: vec![BeginAttempts { holder, items }], ..Self::default() }
    }

    /// Creates a batch with these reports.
    pub fn settle(settles: Vec<SettleAttempt>) -> Self {
        Self { settles, ..Self::default() }
    }

    /// Returns true if the batch contains no operations.
    pub fn is_empty(&self) -> bool {
        self.settles.is_empty()
            && self.extends.is_empty()
            && self.takes.is_empty()
            && self.begins.is_empty()
            && self.timers.0.is_empty()
    }
}

pub(super) fn apply(cx: &mut ApplyContext<'_>, command: &LeaseOps) -> Reply {
    let settled = command.settles.iter().map(|item| settle::settle(cx, item)).collect();
    let extended = command.extends.iter().map(|item| lease::extend(cx, item)).collect();
    let taken = command.takes.iter().map(|item| lease::take(cx, item)).collect();
    let begun = command.begins.iter().map(|begin| lease::begin(cx, begin)).collect();
    let timers = Since(command.timers.0.iter().map(|item| timers::change(cx, item)).collect());
    Reply::LeaseOpsResult(LeaseOpsResult { settled, extended, taken, started: begun, timers })
}
