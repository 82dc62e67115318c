//! At-least-once delivery: if a firing succeeded, the receiver answered that attempt with 2xx. A job that runs
//! elsewhere has sent a ping that says so.
//!
//! `firing_ends_once` checks that each firing ends.

use std::collections::BTreeSet;

use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Span;

use super::{Findings, Invariant, expects_ping};
use crate::history::{CommittedEntry, FinalState};

/// A run of a job that runs elsewhere counts for a scheduled time if it begins at most this long before it.
const EARLY_BY: Span = Span::from_secs(30);

/// The attempts of nodes, and those that reported success.
#[derive(Debug, Default)]
pub(super) struct AtLeastOnce {
    of_nodes: BTreeSet<(FiringId, u32)>,
    accepted: Vec<(FiringId, u32)>,
    /// The successes of jobs that run elsewhere, with their outputs.
    pinged: Vec<(FiringId, Box<str>)>,
    /// Those of them that a ping has reported, and that no other firing has counted for itself.
    unclaimed: BTreeSet<FiringId>,
}

impl AtLeastOnce {
    /// Returns true if another run of the job has succeeded that stands for this firing. Each does so only once.
    fn claim_early_run(&mut self, id: FiringId) -> bool {
        let is_near =
            |run: &&FiringId| run.uid == id.uid && id.scheduled_at.since(run.scheduled_at) <= EARLY_BY;
        let run = self.unclaimed.iter().find(is_near).copied();
        run.is_some_and(|run| self.unclaimed.remove(&run))
    }
}

impl Invariant for AtLeastOnce {
    fn name(&self) -> &'static str {
        "at least once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } if matches!(lease.holder, Holder::Node(_)) => {
                    self.of_nodes.insert((*firing, lease.attempt.0));
                }
                Event::AttemptEnded { firing, attempt, report, .. } => {
                    let is_ours = self.of_nodes.remove(&(*firing, attempt.0));
                    match report
                        .as_ref()
                        .filter(|report| is_ours && report.result == AttemptResult::Succeeded)
                    {
                        Some(report) if expects_ping(step, *firing) => {
                            let is_ping = matches!(step.command.body, Operation::RecordPing(_));
                            if is_ping {
                                self.unclaimed.insert(*firing);
                            }
                            if is_ping || !self.claim_early_run(*firing) {
                                self.pinged.push((*firing, report.output.clone()))
                            }
                        }
                        Some(_) => self.accepted.push((*firing, attempt.0)),
                        None => {}
                    }
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let successes = end
            .history
            .calls
            .iter()
            .filter(|call| call.path.contains("signal=0") || call.path.ends_with("/0"));
        let outputs: BTreeSet<&str> = successes.filter_map(|call| call.body.as_ref()?.as_str()).collect();
        for (firing, output) in self.pinged.iter().filter(|(_, output)| !outputs.contains(output.trim())) {
            found.add(self.name(), || {
                format!("{firing:?} succeeded with {output:?}, which no job has reported")
            });
        }
        let is_taken = |status: u16| (200..300).contains(&status);
        let sends = end.history.sends.iter();
        let taken = sends.filter(|send| send.arrived.is_some() && send.answered.is_some_and(is_taken));
        let taken: BTreeSet<(FiringId, u32)> = taken.map(|send| (send.firing, send.attempt)).collect();
        for (firing, attempt) in self.accepted.iter().filter(|accepted| !taken.contains(accepted)) {
            found.add(self.name(), || {
                format!("{firing:?} succeeded in attempt {attempt}, which no receiver has accepted")
            });
        }
    }
}
