//! At-most-once delivery, if the schedule asks for it: a firing is sent once, and ends as unknown if the response is
//! lost. It is sent again only if the first request certainly never left the node. An edit can change a firing that
//! waits, so the definition of each attempt counts.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::Delivery;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringId;

use super::{Findings, Invariant};
use crate::history::{CommittedEntry, FinalState};

/// The at-most-once attempts, and those that reported that nothing was sent.
#[derive(Debug, Default)]
pub(super) struct AtMostOnce {
    once: BTreeSet<(FiringId, u32)>,
    not_sent: BTreeSet<(FiringId, u32)>,
}

impl Invariant for AtMostOnce {
    fn name(&self) -> &'static str {
        "at most once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } => {
                    let policy = step.after.firing(*firing).map(|firing| firing.definition.policy.clone());
                    if policy.is_some_and(|policy| policy.delivery == Delivery::AtMostOnce) {
                        self.once.insert((*firing, lease.attempt.0));
                    }
                }
                Event::AttemptEnded { firing, attempt, report, outcome }
                    if self.once.contains(&(*firing, attempt.0)) =>
                {
                    let result = report.as_ref().map(|report| report.result);
                    if result == Some(AttemptResult::NotSent) {
                        self.not_sent.insert((*firing, attempt.0));
                    } else if matches!(outcome, AfterAttempt::Retry { .. }) {
                        found.add(self.name(), || {
                            format!("entry {} tries {firing:?} again after {result:?}", step.index)
                        });
                    }
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut sent: BTreeMap<FiringId, u32> = BTreeMap::new();
        for send in end.history.sends.iter().filter(|send| self.once.contains(&(send.firing, send.attempt))) {
            if !self.not_sent.contains(&(send.firing, send.attempt)) {
                *sent.entry(send.firing).or_default() += 1;
            } else if send.arrived.is_some() {
                found.add(self.name(), || {
                    format!(
                        "{:?} arrived by attempt {}, which was reported as not sent",
                        send.firing, send.attempt
                    )
                });
            }
        }
        for (firing, times) in sent.into_iter().filter(|(_, times)| *times > 1) {
            found.add(self.name(), || format!("{firing:?} was sent {times} times"));
        }
    }
}
