//! The limits on when a firing starts: its deadline, and for a scheduled run also its window and its exclusions.

use super::{Firing, Phase, Work};
use crate::model::definition::{CatchUp, CatchUpMode, Deadline, LEASE_WITHIN, SEND_WITHIN, Target};
use crate::primitives::format::{FormatVersion, Gate};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::period::Period;

/// What decides, besides its definition, how long a firing can wait to start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartRules {
    /// See [`MachineState::queue_grace`](crate::state::MachineState::queue_grace).
    pub(crate) grace: Span,
    pub(crate) format: FormatVersion,
}

impl StartRules {
    /// Returns true if a window counts from the scheduled time, and not from the end of the last wait.
    fn has_fixed_windows(self) -> bool {
        self.format.has(Gate::LateStartLimits) && !mutant::is_on(Mutant::WindowRestarts)
    }
}

impl CatchUp {
    /// Returns how long a firing can wait to start until it is skipped. `grace` is the limit for the mode `none`.
    pub fn window_in_queue(self, grace: Span) -> Option<Span> {
        let expires = self.mode == CatchUpMode::None || mutant::is_on(Mutant::LatestRunExpires);
        let window = if expires { Some(grace) } else { self.window };
        window.filter(|_| self.in_queue.0)
    }
}

impl Firing {
    /// Returns the value of [`Firing::begin_by`] if the next attempt can start at `from`.
    pub(crate) fn begin_by_from(&self, from: Timestamp, rules: StartRules) -> Timestamp {
        if let Some(at) = self.missed_at(from, rules) {
            return at.min(self.deadline());
        }
        match (self.definition.policy.deadline, &self.definition.target) {
            (_, Target::Ping(ping, _)) => (from + ping.grace).min(self.deadline()),
            // The limits of a queue can delay a firing for any time.
            (_, Target::Webhook(webhook)) if webhook.queue.0.is_some() => self.deadline(),
            // So can the limits of the nodes, and no later run makes up for an item.
            (_, Target::Webhook(_))
                if self.work() == Work::Item && rules.format.has(Gate::ItemsOutlastLimits) =>
            {
                self.deadline()
            }
            (Deadline::Unset, Target::Webhook(_) | Target::Backup(..)) => from + SEND_WITHIN,
            (Deadline::Unset, _) if self.worker.is_some() => from + LEASE_WITHIN,
            _ => self.deadline(),
        }
    }

    /// Returns the value of [`Firing::begin_by`] in its present phase.
    pub(crate) fn begin_by_at(&self, now: Timestamp, rules: StartRules) -> Timestamp {
        match self.phase {
            Phase::Blocked if self.waits_for_its_job() || self.has_window(rules) => {
                self.start_limit(now, rules)
            }
            Phase::Blocked => self.deadline(),
            Phase::Waiting { until } => self.begin_by_from(until.max(now), rules),
            Phase::Ready | Phase::Running(_) => self.begin_by_from(now, rules),
        }
    }

    /// Like [`Firing::begin_by_from`], if nothing could start before `from`, because there was no leader. That extends a
    /// window by no more than a failover takes.
    pub(crate) fn begin_by_after_outage(&self, from: Timestamp, rules: StartRules) -> Timestamp {
        match self.window(rules).zip(self.missed_at(from, rules)).filter(|_| rules.has_fixed_windows()) {
            Some((window, at)) => {
                (from + window.min(rules.grace)).clamp(at, at + rules.grace).min(self.deadline())
            }
            None => self.begin_by_from(from, rules),
        }
    }

    /// Returns true if a window limits also its wait for a strict overlap rule. The mode `none` alone does not, because the
    /// rule has asked for that wait.
    pub(crate) fn has_window(&self, rules: StartRules) -> bool {
        rules.has_fixed_windows() && self.definition.policy.catch_up.mode != CatchUpMode::None
    }

    /// Returns true if it is for a time of the schedule, and has not started.
    pub fn is_unstarted_run(&self) -> bool {
        self.kind.is_scheduled() && self.counted_attempts() == 0
    }

    /// Returns true if it is for a time of the schedule, has not started, and `catch_up` applies to its wait.
    pub(crate) fn can_be_missed(&self) -> bool {
        self.kind.is_scheduled() && self.obeys_catch_up()
    }

    /// Returns true if it has not started, and `catch_up` applies to the waits of its schedule.
    pub(crate) fn obeys_catch_up(&self) -> bool {
        self.definition.policy.catch_up.in_queue.0
            && self.counted_attempts() == 0
            && (self.definition.target.queue().is_some() || self.is_queued_webhook.0)
    }

    fn window(&self, rules: StartRules) -> Option<Span> {
        self.definition.policy.catch_up.window_in_queue(rules.grace).filter(|_| self.can_be_missed())
    }

    /// Returns when `catch_up` ends the firing if it is ready from `from` on, and does not start. A run that was decided late
    /// gets some time to start.
    pub(crate) fn missed_at(&self, from: Timestamp, rules: StartRules) -> Option<Timestamp> {
        let window = self.window(rules)?;
        let from = if rules.has_fixed_windows() { self.decided.at } else { from };
        Some((self.id.scheduled_at + window).max(from + window.min(rules.grace)) + self.excused.0)
    }

    /// Returns when its deadline or its window ends, if it is ready from `from` on.
    pub(crate) fn start_limit(&self, from: Timestamp, rules: StartRules) -> Timestamp {
        self.missed_at(from, rules).unwrap_or(Timestamp::NEVER).min(self.deadline())
    }

    /// Returns the next period in which the exclusions of its schedule let it start, as far as the leader has evaluated
    /// them. `None` if they do not apply.
    pub fn open_period(&self) -> Option<Period> {
        self.open_period.0.as_deref().copied().filter(|_| self.is_unstarted_run())
    }

    /// Returns the end of the exclusion for which it waits, or has waited last.
    pub fn excluded_until(&self) -> Option<Timestamp> {
        self.open_period()
            .map(|period| period.from)
            .filter(|until| self.phase == Phase::Waiting { until: *until })
    }
}
