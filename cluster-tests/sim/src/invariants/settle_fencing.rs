//! Only the last attempt can report a result other than a success, a lease does not end before its time, and a firing is not retried
//! before its delay has passed. A job that runs elsewhere ends by a ping, or when its grace is over.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::AttemptNumber;
use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, definition_of, expects_ping, lost_its_only_worker};
use crate::history::CommittedEntry;

/// Firings that wait for a retry: the last attempt, and the time of the next one.
#[derive(Debug, Default)]
pub(super) struct SettleFencing {
    waits: BTreeMap<FiringId, (AttemptNumber, Timestamp)>,
    /// The unfinished firings of which an overtaken attempt has succeeded.
    succeeded: BTreeSet<FiringId>,
}

impl Invariant for SettleFencing {
    fn name(&self) -> &'static str {
        "only the current attempt can settle"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        self.check_replies(step, found);
        self.succeeded.extend(overtaken_successes(step).map(|(firing, _)| firing));
        for row in step.rows {
            if let Some(violation) = self.observe(step, row) {
                found.add(self.name(), || format!("entry {}: {violation}", step.index));
            }
        }
    }
}

impl SettleFencing {
    fn observe(&mut self, step: &CommittedEntry<'_>, row: &EventRow) -> Option<String> {
        match &row.event {
            Event::AttemptStarted { firing, lease } => {
                let (_, until) = self.waits.remove(firing)?;
                let at = row.at;
                (at < until).then(|| {
                    format!("{firing:?} began attempt {} at {at:?}, to wait until {until:?}", lease.attempt)
                })
            }
            Event::AttemptEnded { firing, attempt, report, outcome } => {
                let violation = match (report, outcome) {
                    (Some(_), AfterAttempt::End { state: FiringResult::Failed, .. })
                        if reports_missing_upstream(step, *firing) =>
                    {
                        None
                    }
                    (Some(report), _) if expects_ping(step, *firing) => pinged(step, *firing, report, row.at),
                    (Some(_), _) => reported(step, *firing, *attempt),
                    (None, AfterAttempt::Retry { .. }) => ended(step, *firing, row.at, true),
                    // A user, a newer firing or the deletion of the schedule cancelled it.
                    (None, AfterAttempt::End { state: FiringResult::Cancelled, .. }) => None,
                    (None, AfterAttempt::End { state: FiringResult::Skipped(..), .. }) => {
                        let is_running = step.before.firing(*firing).is_some_and(|it| it.lease().is_some());
                        is_running.then(|| format!("{firing:?} was skipped while it ran"))
                    }
                    (None, AfterAttempt::End { state: FiringResult::Succeeded, .. })
                        if self.succeeded.remove(firing) =>
                    {
                        None
                    }
                    (None, AfterAttempt::End { .. }) if lost_its_only_worker(step, *firing) => None,
                    (None, AfterAttempt::End { state, .. }) => {
                        ended(step, *firing, row.at, *state != FiringResult::TimedOut)
                    }
                };
                match outcome {
                    AfterAttempt::Retry { at } => drop(self.waits.insert(*firing, (*attempt, *at))),
                    AfterAttempt::End { .. } => drop(self.waits.remove(firing)),
                }
                violation
            }
            _ => None,
        }
    }

    /// A result is accepted only from the holder of the lease, or if it repeats the result that caused the delay.
    fn check_replies(&self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let (Operation::LeaseOps(work), Reply::LeaseOpsResult(worked)) = (&step.command.body, step.reply)
        else {
            return;
        };
        for (item, reply) in work.settles.iter().zip(&worked.settled) {
            let has_row = step.rows.iter().any(|row| {
                matches!(
                    row.event,
                    Event::AttemptEnded { firing, attempt, .. } | Event::ReportedLate { firing, attempt, correction: Since(Some(_)), .. }
                    if (firing, attempt) == (item.firing, item.attempt)
                )
            });
            let repeats = self.waits.get(&item.firing).is_some_and(|(attempt, _)| *attempt == item.attempt);
            let is_overtaken = overtaken_successes(step).any(|it| it == (item.firing, item.attempt));
            if reply.is_ok() && !has_row && !repeats && !is_overtaken {
                found.add(self.name(), || {
                    let (firing, attempt) = (item.firing, item.attempt);
                    format!(
                        "entry {} took a report of {firing:?} attempt {attempt} and did nothing",
                        step.index
                    )
                });
            }
        }
    }
}

/// Returns the attempts whose success this entry records while their firing goes on with a later one.
pub(super) fn overtaken_successes<'a>(
    step: &'a CommittedEntry<'_>,
) -> impl Iterator<Item = (FiringId, AttemptNumber)> + 'a {
    step.rows.iter().enumerate().filter_map(|(index, row)| {
        let Event::ReportedLate { firing, attempt, report, .. } = &row.event else { return None };
        let ends = |row: &EventRow| matches!(row.event, Event::AttemptEnded { firing: id, outcome: AfterAttempt::End { .. }, .. } if id == *firing);
        let is_unfinished = step.before.firing(*firing).is_some() && !step.rows[..index].iter().any(ends);
        (report.result == AttemptResult::Succeeded && is_unfinished && step.before.format_level().0 >= 12).then_some((*firing, *attempt))
    })
}

/// Returns what is wrong with an accepted result. An entry settles first, so the lease must exist before it, or
/// must have been the last one of a worker.
fn reported(step: &CommittedEntry<'_>, firing: FiringId, attempt: AttemptNumber) -> Option<String> {
    let lease = step.before.firing(firing).and_then(|it| it.lease()).map(|lease| lease.attempt);
    let is_late = step.before.firing(firing).is_some_and(|it| it.has_lost(attempt));
    if lease != Some(attempt) && !is_late {
        return Some(format!("{firing:?} was settled by attempt {attempt}, and {lease:?} ran"));
    }
    // The row names the running attempt, whoever reported. Only the command shows the sender.
    let settles = match &step.command.body {
        Operation::LeaseOps(work) => work.settles.as_slice(),
        _ => &[],
    };
    let senders: Vec<_> = settles.iter().filter(|it| it.firing == firing).map(|it| it.attempt).collect();
    (!senders.contains(&attempt))
        .then(|| format!("attempt {attempt} of {firing:?} was ended by a report of {senders:?}"))
}

/// Returns what is wrong with the result of a job that runs elsewhere.
fn pinged(step: &CommittedEntry<'_>, id: FiringId, report: &AttemptReport, at: Timestamp) -> Option<String> {
    if let Operation::RecordPing(ping) = &step.command.body {
        let is_own =
            ping.uid == id.uid && ping.report.as_ref().is_some_and(|own| own.result == report.result);
        return (!is_own).then(|| format!("{id:?} was ended as {:?} by {ping:?}", report.result));
    }
    let (grace, firing) = (definition_of(step, id)?.target.ping()?.grace, step.before.firing(id)?);
    let since = firing.lease().map_or(firing.decided.at, |lease| lease.started_at);
    let over = (since + grace).min(firing.deadline());
    // `at_least_once` checks that a success is that of an early run.
    (at < over).then(|| {
        format!("{id:?} was ended as {:?} at {at:?} without a ping, and had until {over:?}", report.result)
    })
}

/// Returns true if this entry has created the firing only to report that a schedule of `after` did not succeed.
pub(super) fn reports_missing_upstream(step: &CommittedEntry<'_>, id: FiringId) -> bool {
    step.before.firing(id).is_none() && step.rows.iter().any(|row| {
        matches!(&row.event, Event::Joined { firing, missing, .. } if *firing == Some(id) && !missing.is_empty())
    })
}

/// Returns what is wrong with an expired lease or deadline.
fn ended(step: &CommittedEntry<'_>, id: FiringId, at: Timestamp, needs_lease: bool) -> Option<String> {
    let firing = step.before.firing(id)?;
    let over = match firing.lease() {
        Some(lease) => lease.until,
        None if needs_lease => return Some(format!("{id:?} ended without a lease")),
        None if firing.is_on_hold.0 => firing.deadline(),
        None => firing.begin_by,
    };
    (over > at).then(|| format!("{id:?} was ended at {at:?}, and had until {over:?}"))
}
