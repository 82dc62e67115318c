//! At-least-once delivery: if a firing succeeded, the receiver answered that attempt with 2xx. A job that runs
//! elsewhere has sent a ping that says so.
//!
//! `firing_ends_once` checks that each firing ends.

use std::collections::BTreeSet;

use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;

use super::{Findings, Invariant, expects_ping};
use crate::history::{CommittedEntry, FinalState};

/// The attempts of nodes, and those that reported success.
#[derive(Debug, Default)]
pub(super) struct AtLeastOnce {
    of_nodes: BTreeSet<(FiringId, u32)>,
    accepted: Vec<(FiringId, u32)>,
    /// The successes of jobs that run elsewhere, with their outputs.
    pinged: Vec<(FiringId, Box<str>)>,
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
                            self.pinged.push((*firing, report.output.clone()))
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
