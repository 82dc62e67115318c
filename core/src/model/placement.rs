//! Placement: which worker gets an attempt, among those that match its firing.
//!
//! Workers ask for work, so a broken one, which fails everything immediately, asks most often. Three rules keep one machine
//! from deciding the fate of a queue:
//!
//! - **The next attempt avoids the workers that have failed or refused the firing,** for at most [`AVOID_FOR`], while
//!   another one is present. If that other one exists, a refusal does not count as an attempt.
//! - **An [outlier](crate::state::outliers) is served last.** A firing avoids it in the same way, from its first attempt on.
//! - **A worker gets only its [`share`]** of the ready firings while others are idle.
//!
//! Only the nodes know which workers are present. So the node that proposes the end of an attempt calls
//! [`Firing::alternative`], and the log has the result. If the other workers leave afterwards, the request of the last one
//! names the firings that nobody else can run.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::attempt::Holder;
use super::definition::{MIN_RETRY_PERIOD, Overlap};
use super::firing::Firing;
use crate::primitives::format::{FormatVersion, Gate};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};

/// How long an attempt waits for another worker, which may be busy, before any worker can lease it.
pub const AVOID_FOR: Span = Span::from_secs(60);
/// The wait for another worker than an outlier ends at least this long before its firing would be lost.
const LEASE_MARGIN: Span = Span::from_secs(2);
/// However soon the next firing is due, an idle worker gets this long to come before an outlier.
const HEAD_START: Span = Span::from_millis(500);
/// The maximum number of workers that a firing avoids. After that many refusals, the next one is a failure.
const MAX_AVOIDED_WORKERS: usize = 100;

/// Which other worker could run the next attempt of a firing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Alternative {
    /// No other matching worker is present, or all of them have refused it.
    #[default]
    None,
    /// Only workers on which it has failed before.
    Tried,
    /// A worker that has neither failed nor refused it.
    Untried,
}

/// The workers that the next attempt of a firing avoids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The workers on which an attempt has failed.
    pub failed_on: Vec<Arc<str>>,
    /// The workers that could not start it.
    pub refused_by: Vec<Arc<str>>,
    /// From this time on, they can lease it again.
    pub until: Timestamp,
    /// The number of attempts that were refused or requeued, and do not count against `retry.max_attempts`.
    pub refusals: u32,
}

impl Placement {
    /// Returns true if the next attempt prefers some workers to others.
    pub(crate) const fn names_workers(&self) -> bool {
        !self.failed_on.is_empty() || !self.refused_by.is_empty()
    }

    fn names(&self, worker: &str) -> bool {
        self.failed_on.iter().chain(&self.refused_by).any(|name| **name == *worker)
    }
}

impl Firing {
    /// Returns the number of attempts that count against `retry.max_attempts`, including a running one.
    pub fn counted_attempts(&self) -> u32 {
        self.attempt.0 - self.placement.0.as_ref().map_or(0, |placement| placement.refusals)
    }

    /// Returns the firing as it is if its last attempt does not count. It avoids no further worker.
    pub(crate) fn requeued(&self) -> Self {
        let mut requeued = self.clone();
        requeued.placement.0.get_or_insert_default().refusals += 1;
        requeued
    }

    /// Returns true if the firing waits for another worker than this one.
    pub fn avoids(&self, worker: &str, now: Timestamp) -> bool {
        self.placement.0.as_ref().is_some_and(|placement| now < placement.until && placement.names(worker))
            && !mutant::is_on(Mutant::RetryIgnoresWorker)
    }

    /// Returns until when the firing waits for another worker than an outlier. `next_at` is the next time of its schedule.
    ///
    /// It leaves half of the time until its deadline for the job, and starts before its window ends, and before it would
    /// block the next firing or be replaced by it.
    pub fn avoids_outliers_until(&self, next_at: Option<Timestamp>) -> Option<Timestamp> {
        let (at, policy) = (self.ready_at().filter(|_| self.worker.is_none())?, &self.definition.policy);
        let meets_next =
            policy.overlap != Overlap::Allow || policy.catch_up.replaces_waiting() || policy.retry.until_next;
        let next_at = self.next_scheduled_at.or(next_at).filter(|_| meets_next);
        let before = |limit: Timestamp| {
            let left = limit.since(at).as_millis();
            left.saturating_sub(LEASE_MARGIN.as_millis().max(left / 5))
        };
        let before_next = before(next_at.unwrap_or(Timestamp::NEVER)).max(HEAD_START.as_millis());
        let to_start = before(self.begin_by).min(before_next);
        let to_run = self.deadline().since(at).as_millis() / 2;
        Some(at + Span::from_millis(to_start.min(to_run)).min(AVOID_FOR))
    }

    /// Returns the worker of the running attempt, unless the firing is only for that worker.
    pub fn replaceable_worker(&self) -> Option<&Arc<str>> {
        match &self.lease()?.holder {
            Holder::Worker(name) if self.worker.is_none() => Some(name),
            Holder::Worker(_) | Holder::Node(_) => None,
        }
    }

    /// Returns the best alternative to the worker of the running attempt, given the matching workers that are present.
    pub fn alternative<'a>(&self, present: impl Iterator<Item = &'a Arc<str>>) -> Alternative {
        let Some(holder) = self.replaceable_worker() else { return Alternative::None };
        let placement = self.placement.0.as_deref().cloned().unwrap_or_default();
        if placement.refused_by.len() >= MAX_AVOIDED_WORKERS {
            return Alternative::None;
        }
        let others = present.filter(|name| *name != holder && !placement.refused_by.contains(name));
        let classify = |name: &Arc<str>| match placement.names(name) {
            true => Alternative::Tried,
            false => Alternative::Untried,
        };
        others.map(classify).max().unwrap_or_default()
    }

    /// Returns the placement of the next attempt, which can start `at` this time, when the running one ends.
    pub(crate) fn next_placement(
        &self,
        alternative: Alternative,
        is_refusal: bool,
        at: Timestamp,
        format: FormatVersion,
    ) -> Option<Box<Placement>> {
        let Some(holder) = self.replaceable_worker() else { return self.placement.0.clone() };
        let mut placement = self.placement.0.clone().unwrap_or_default();
        placement.failed_on.retain(|name| name != holder && alternative == Alternative::Untried);
        placement.refused_by.retain(|name| name != holder);
        if is_refusal {
            placement.refusals += 1;
            placement.refused_by.push(holder.clone());
        } else if alternative != Alternative::None {
            placement.failed_on.push(holder.clone());
        }
        for names in [&mut placement.failed_on, &mut placement.refused_by] {
            names.drain(..names.len().saturating_sub(MAX_AVOIDED_WORKERS));
        }
        if *placement == (Placement { until: placement.until, ..Placement::default() }) {
            return None;
        }
        // A retry on a worker that has failed is better than none, so half of the remaining time is left for it.
        let mut is_overtaken_at = self.next_scheduled_at.filter(|_| self.definition.policy.retry.until_next);
        if is_overtaken_at.is_some_and(|next| next <= at) && format.has(Gate::LateRetriesAvoidWorker) {
            is_overtaken_at = Some(at + MIN_RETRY_PERIOD);
        }
        let limit = is_overtaken_at.unwrap_or(Timestamp::NEVER).min(self.deadline());
        let has_limit = limit != Timestamp::NEVER && !placement.failed_on.is_empty();
        let wait = if has_limit { Span::from_millis(limit.since(at).as_millis() / 2) } else { AVOID_FOR };
        placement.until = at + wait.min(AVOID_FOR);
        Some(placement)
    }
}

/// Returns how many of the `ready` firings one of the `idle` workers leases, so that firings which are due together are
/// spread over them.
pub fn share(ready: usize, idle: usize) -> usize {
    ready.div_ceil(idle.max(1)).max(1)
}
