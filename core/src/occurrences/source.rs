//! One spec as a source of scheduled times.

use crate::cron::wall::LocalTime;
use crate::cron::{Cron, CronError, DstEffect, Occurrence, SecondSet};
use crate::rrule::Rule;
use crate::spec::Spec;
use crate::time::{Span, Timestamp};

use super::ParseCache;

/// A compiled spec.
#[derive(Debug, Clone)]
pub(super) enum CompiledSpec {
    Cron(Cron),
    Rule(Rule),
    Every { every: Span, anchor: Timestamp },
    At(Timestamp),
}

impl CompiledSpec {
    pub(super) fn of(spec: &Spec, texts: &mut ParseCache) -> Result<Self, CronError> {
        match spec {
            Spec::Cron(cron) => texts.cron(cron).map(Self::Cron),
            Spec::RRule(rule) => texts.rule(rule).map(Self::Rule),
            Spec::Every { every, anchor } => Ok(Self::Every { every: *every, anchor: *anchor }),
            Spec::At(at) => Ok(Self::At(*at)),
        }
    }

    pub(super) fn next(&self, after: Timestamp) -> Option<Occurrence> {
        match self {
            Self::Cron(cron) => cron.next(after),
            Self::Rule(rule) => rule.next(after),
            Self::Every { every, anchor } => {
                on_grid(*every, *anchor, steps_until(*every, *anchor, after) + 1).map(normal)
            }
            Self::At(at) => (*at > after).then_some(normal(*at)),
        }
    }

    pub(super) fn prev(&self, before: Timestamp) -> Option<Occurrence> {
        match self {
            Self::Cron(cron) => cron.prev(before),
            Self::Rule(rule) => rule.prev(before),
            Self::Every { every, anchor } => {
                let last = before - Span::from_millis(1);
                on_grid(*every, *anchor, steps_until(*every, *anchor, last)).map(normal)
            }
            Self::At(at) => (*at < before).then_some(normal(*at)),
        }
    }

    /// Returns the skipped local time for which `second` is scheduled, if any.
    pub(super) fn skipped_wall(&self, second: i64) -> Option<LocalTime> {
        match self {
            Self::Cron(cron) => cron.skipped_wall(second),
            Self::Rule(rule) => rule.skipped_wall(second),
            Self::Every { .. } | Self::At(_) => None,
        }
    }

    /// Returns the number of scheduled times in `(after, until]`.
    pub(super) fn count(&self, after: Timestamp, until: Timestamp) -> u64 {
        match self {
            Self::Cron(cron) => cron.count(after, until),
            Self::Rule(rule) => rule.count(after, until),
            Self::Every { every, anchor } => {
                let steps = |at| steps_until(*every, *anchor, at);
                (steps(until) - steps(after)).try_into().unwrap_or(0)
            }
            Self::At(at) => u64::from(*at > after && *at <= until),
        }
    }

    /// Returns the milliseconds within a second at which all its times are. They are 0 for cron patterns and rules.
    /// Intervals are whole seconds, so their times keep the milliseconds of the anchor.
    pub(super) fn millis(&self) -> i64 {
        match self {
            Self::Cron(_) | Self::Rule(_) => 0,
            Self::Every { anchor: at, .. } | Self::At(at) => at.as_millis().rem_euclid(1000),
        }
    }

    /// Adds the second of each scheduled time in the block.
    pub(super) fn fill(&self, into: &mut SecondSet) {
        match self {
            Self::Cron(cron) => cron.fill(into),
            Self::Every { every, anchor } => {
                let step = i64::try_from(every.as_millis() / 1000).unwrap_or(i64::MAX).max(1);
                into.insert_steps(anchor.as_millis().div_euclid(1000), step);
            }
            Self::Rule(rule) => rule.fill(into),
            Self::At(at) => into.insert(at.as_millis().div_euclid(1000)),
        }
    }
}

pub(super) fn normal(at: Timestamp) -> Occurrence {
    Occurrence { at, note: DstEffect::Normal }
}

/// Returns the index of the last interval step at or before `at`. The anchor has index 0; earlier steps are negative.
fn steps_until(every: Span, anchor: Timestamp, at: Timestamp) -> i128 {
    let distance = i128::from(at.as_millis()) - i128::from(anchor.as_millis());
    distance.div_euclid(i128::from(every.as_millis().max(1)))
}

/// Returns the time of an interval step, if a timestamp can hold it.
fn on_grid(every: Span, anchor: Timestamp, steps: i128) -> Option<Timestamp> {
    let at = i128::from(anchor.as_millis()) + steps * i128::from(every.as_millis().max(1));
    i64::try_from(at).ok().map(Timestamp::from_millis).filter(|at| *at < Timestamp::NEVER)
}
