//! While a real worker stays alive and reaches a quorum again, none of its `at_most_once` firings ends without having
//! started, and none starts twice. Only a cancellation, a deadline or a window may end one earlier, and the record then
//! says that it did not start. And no job starts after the cluster has given its attempt up.
//!
//! No cluster can tell a worker that is cut off for longer than its lease from a dead one. Such a firing ends as `unknown`.
//! When the worker is back, the record must say that it did not start, and it must be run again, unless somebody has
//! paused its schedule or dealt with its dead letter meanwhile.
//!
//! What has started is taken from the handlers of the workers, and not from their reports.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::Delivery;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};

use super::clock_gain::ClockGain;
use super::{Bounds, Findings, Invariant, definition_of};
use crate::history::{CommittedEntry, FinalState, SimMillis};
use crate::worker::REAL_WORKERS;

/// A lease that is younger than this at the end of the run may still be on its way.
const IN_FLIGHT: SimMillis = 20_000;
/// For this long after the upgrade, a lease can come from a request that its node had read before.
const UPGRADE: SimMillis = 30_000;

#[derive(Debug)]
pub(super) struct LeasedJobsStart {
    bounds: Bounds,
    gain: ClockGain,
    /// When the cluster reached format version 10.
    upgraded: Option<SimMillis>,
    /// The attempts of `at_most_once` firings that were leased to workers which stay alive.
    attempts: BTreeMap<(FiringId, u32), Attempt>,
}

#[derive(Debug, Default)]
struct Attempt {
    granted: SimMillis,
    /// When its lease ended without a report.
    expired: Option<SimMillis>,
    /// The result of its firing, if that has ended with it.
    result: Option<FiringResult>,
    is_recorded_as_unstarted: bool,
    /// True if its dead letter is gone, which a re-run causes too, or cannot be run again, or its schedule is paused.
    needs_no_rerun: bool,
    /// True if a full table has dropped what the cluster needs to correct the record. The manual states that limit.
    may_be_forgotten: bool,
}

impl LeasedJobsStart {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, gain: ClockGain::default(), upgraded: None, attempts: BTreeMap::new() }
    }

    fn check_unstarted(attempt: &Attempt) -> Result<(), String> {
        match attempt.result {
            _ if attempt.may_be_forgotten => Ok(()),
            result if !attempt.is_recorded_as_unstarted => {
                Err(format!("has never started, and is recorded as {result:?}"))
            }
            None | Some(FiringResult::Cancelled | FiringResult::TimedOut | FiringResult::Skipped(..)) => {
                Ok(())
            }
            Some(_) if attempt.expired.is_some() && attempt.needs_no_rerun => Ok(()),
            Some(result) => Err(format!("has never started, has ended as {result:?}, and was not run again")),
        }
    }
}

/// "Firings of the kind `notification` can only be discarded" (`docs/reference/delivery.md`).
const fn can_run_again(kind: FiringKind) -> bool {
    !matches!(kind, FiringKind::Notification(_))
}

/// Returns how many attempts without a report the full tables have dropped.
fn dropped(machine: &Machine) -> u64 {
    let fills = machine.shared_fills().into_iter();
    fills.filter(|fill| ["unreported", "lost"].contains(&fill.table)).map(|fill| fill.dropped).sum()
}

impl Invariant for LeasedJobsStart {
    fn name(&self) -> &'static str {
        "a job of a live worker starts once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.gain.record(step);
        if step.after.format_level().0 >= 10 {
            self.upgraded.get_or_insert(step.seen);
        }
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } => {
                    let stays_alive =
                        |name: &str| REAL_WORKERS.iter().any(|it| it.name == name && !it.is_killed);
                    if self.upgraded.is_some_and(|at| at + UPGRADE < step.seen)
                        && matches!(&lease.holder, Holder::Worker(name) if stays_alive(name))
                        && definition_of(step, *firing)
                            .is_some_and(|it| it.policy.delivery == Delivery::AtMostOnce)
                    {
                        self.attempts.insert(
                            (*firing, lease.attempt.0),
                            Attempt { granted: step.seen, ..Attempt::default() },
                        );
                    }
                }
                Event::AttemptEnded { firing, attempt, report, outcome } => {
                    let is_running = |it: &&mut Attempt| it.result.is_none() && !it.is_recorded_as_unstarted;
                    let Some(attempt) = self.attempts.get_mut(&(*firing, attempt.0)).filter(is_running)
                    else {
                        continue;
                    };
                    attempt.result = match outcome {
                        AfterAttempt::End { state, .. } => Some(*state),
                        AfterAttempt::Retry { .. } => None,
                    };
                    attempt.expired = (report.is_none() && attempt.result == Some(FiringResult::Unknown))
                        .then_some(step.seen);
                    attempt.is_recorded_as_unstarted =
                        report.as_ref().is_some_and(|it| it.result == AttemptResult::NotSent);
                }
                Event::ReportedLate { firing, attempt, report, correction, .. }
                    if report.result == AttemptResult::NotSent =>
                {
                    let Some(attempt) = self.attempts.get_mut(&(*firing, attempt.0)) else { continue };
                    attempt.is_recorded_as_unstarted = true;
                    attempt.result = correction.0.map(|correction| correction.to).or(attempt.result);
                    let letter = step.before.dead_letters().get(*firing);
                    attempt.needs_no_rerun = letter.is_none_or(|letter| !can_run_again(letter.kind))
                        || step.before.schedule(firing.uid).is_none_or(|schedule| schedule.is_paused());
                }
                _ => {}
            }
        }
        if step.rows.iter().any(|row| matches!(row.event, Event::AttemptEnded { report: None, .. }))
            && dropped(step.after) > dropped(step.before)
        {
            let expired = self.attempts.values_mut().filter(|attempt| attempt.result.is_some());
            expired.for_each(|attempt| attempt.may_be_forgotten = true);
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut started = BTreeSet::new();
        let mut starts = BTreeMap::new();
        for run in &end.history.job_runs {
            let (firing, number) = (run.firing, run.attempt);
            let Some(attempt) = self.attempts.get(&(firing, number)) else { continue };
            starts.insert((firing, number), run.started);
            let is_first = started.insert(firing);
            let is_after = |expired| {
                run.started
                    > expired + self.gain.between(attempt.granted, expired) + self.bounds.watch.as_millis()
            };
            if !is_first {
                found.add(self.name(), || format!("{firing:?} has started twice"));
            } else if attempt.is_recorded_as_unstarted {
                found.add(self.name(), || {
                    format!("{firing:?} attempt {number} has started, and is recorded as not started")
                });
            } else if let Some(expired) = attempt.expired.filter(|expired| is_after(*expired)) {
                found.add(self.name(), || {
                    format!("{firing:?} was given up at {expired}, and started at {}", run.started)
                });
            }
        }
        for ((firing, number), attempt) in &self.attempts {
            if !starts.contains_key(&(*firing, *number))
                && attempt.granted + IN_FLIGHT < end.moment
                && let Err(why) = Self::check_unstarted(attempt)
            {
                found.add(self.name(), || {
                    format!("{firing:?} attempt {number}, leased at {}, {why}", attempt.granted)
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheduled_run_that_never_started_must_run_again() {
        let attempt = Attempt {
            expired: Some(1),
            result: Some(FiringResult::Failed),
            is_recorded_as_unstarted: true,
            needs_no_rerun: !can_run_again(FiringKind::Scheduled),
            ..Attempt::default()
        };
        assert!(LeasedJobsStart::check_unstarted(&attempt).is_err());
    }
}
