//! Checks the list of each session against the ledger. A worker requeues what the list has and it lacks, and forgets what the
//! list no longer has. So a lease that is missing loses a job, and one that returns runs a job twice.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult, MayHaveRun};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{AttemptNumber, SessionId};

use super::Words;
use super::audit::Entry;
use super::show::id;

#[derive(Default, Clone)]
pub struct Sessions {
    /// The attempts that were leased to a session and have no report, and whether each still runs.
    unreported: BTreeMap<(FiringId, AttemptNumber), (SessionId, bool)>,
    known: BTreeSet<SessionId>,
    /// The firings that were asked to stop.
    replaced: BTreeSet<FiringId>,
}

impl Sessions {
    pub fn check(&mut self, entry: &Entry<'_>) {
        for row in entry.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } => {
                    if let Some(session) = session_of(entry, *firing, lease.attempt) {
                        self.known.insert(session);
                        self.unreported.insert((*firing, lease.attempt), (session, true));
                    }
                }
                Event::AttemptEnded { firing, attempt, report: None, .. } => {
                    self.unreported.entry((*firing, *attempt)).and_modify(|(_, runs)| *runs = false);
                }
                Event::AttemptEnded { firing, attempt, outcome, .. } => {
                    self.unreported.remove(&(*firing, *attempt));
                    if is_requeued(entry, *firing, *attempt) {
                        check_requeue(entry, *firing, *outcome);
                    }
                }
                Event::ReportedLate { firing, attempt, report, correction, .. } => {
                    self.unreported.remove(&(*firing, *attempt));
                    if let Some(correction) = correction.0.filter(|_| report.result == AttemptResult::NotSent)
                    {
                        assert_eq!(
                            correction.to == FiringResult::Cancelled,
                            self.replaced.contains(firing),
                            "a firing that has never started is cancelled if and only if it was asked to stop"
                        );
                    }
                }
                Event::CancelRequested { firing } => _ = self.replaced.insert(*firing),
                Event::Restored { .. } => self.unreported.clear(),
                _ => {}
            }
        }
        let listed: BTreeMap<_, _> = self
            .known
            .iter()
            .flat_map(|session| entry.after.leases_of(*session).map(|it| (it, *session)))
            .collect();
        for (attempt, session) in &listed {
            let expected = self.unreported.get(attempt).map(|(session, _)| session);
            assert_eq!(
                expected,
                Some(session),
                "a session lists a lease that is not its own, or has a report"
            );
        }
        // An attempt that has ended can get a late report without a row, or be dropped from a full table.
        self.unreported.retain(|attempt, (_, runs)| {
            assert!(!*runs || listed.contains_key(attempt), "a session does not list a running lease");
            listed.contains_key(attempt)
        });
    }
}

/// A firing whose job has not started ends only if it was cancelled, is past its deadline, is in doubt after a restore, or an
/// earlier attempt has succeeded.
fn check_requeue(entry: &Entry<'_>, id: FiringId, outcome: AfterAttempt) {
    // A job that sends pings has no worker, and the API refuses a requeue of it.
    let Some(firing) = entry.before.firing(id).filter(|it| it.definition.target.ping().is_none()) else {
        return;
    };
    let is_allowed = match outcome {
        AfterAttempt::Retry { at } => at == entry.command.at,
        AfterAttempt::End { state: FiringResult::Cancelled, .. } => {
            firing.cancel_requested_at.is_some() || entry.before.schedule(id.uid).is_none()
        }
        AfterAttempt::End { state: FiringResult::TimedOut, .. } => firing.deadline() <= entry.command.at,
        AfterAttempt::End { state: FiringResult::Succeeded, .. } => firing.pending_report.0.is_some(),
        AfterAttempt::End { .. } => firing.may_have_run.0 != MayHaveRun::No,
    };
    assert!(is_allowed, "a requeue has delayed or ended its firing: {outcome:?}");
}

/// Returns true if the first report of an attempt in this entry is a requeue.
pub fn is_requeued(entry: &Entry<'_>, id: FiringId, attempt: AttemptNumber) -> bool {
    let Operation::LeaseOps(batch) = &entry.command.body else { return false };
    let first = batch.settles.iter().find(|it| (it.firing, it.attempt) == (id, attempt));
    let is_running =
        entry.before.firing(id).and_then(|it| it.lease()).is_some_and(|it| it.attempt == attempt);
    is_running && first.is_some_and(|it| it.is_requeue.0 && it.report.result == AttemptResult::NotSent)
}

fn session_of(entry: &Entry<'_>, id: FiringId, attempt: AttemptNumber) -> Option<SessionId> {
    let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) = (&entry.command.body, entry.reply)
    else {
        return None;
    };
    let (take, _) = batch.takes.iter().zip(&result.taken).find(|(_, taken)| {
        taken.iter().flatten().any(|leased| (leased.firing, leased.lease.attempt) == (id, attempt))
    })?;
    take.session.0
}

/// `session N`: its leases, and whether the firing of each can start again.
pub fn list(machine: &Machine, words: &Words) -> Vec<String> {
    let session = SessionId(words.word(1).parse().expect("the number of a session"));
    let line = |(firing, attempt)| {
        let again =
            if machine.can_start_again(firing, attempt, machine.clock()) { ", can start again" } else { "" };
        format!("session {session} has {} attempt {attempt}{again}", id(firing))
    };
    let lines: Vec<String> = machine.leases_of(session).map(line).collect();
    if lines.is_empty() { vec![format!("session {session} has nothing")] } else { lines }
}
