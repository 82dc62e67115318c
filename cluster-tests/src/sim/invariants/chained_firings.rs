//! The follow-up of a firing (`on_failure`, `on_success`) is decided once: it fires, is dropped with a reason, or still
//! waits. No other follow-up occurs, except `on_success` after a late report has corrected a failure.

use std::collections::BTreeSet;

use campanile_core::event::{AfterAttempt, Event};
use campanile_core::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::format::Since;

use super::{Findings, Invariant};
use crate::sim::history::{CommittedEntry, FinalState};

/// Firings that have ended and whose follow-up is not decided yet.
#[derive(Debug, Default)]
pub(super) struct ChainedFirings {
    open: BTreeSet<FiringId>,
    /// Those that a late success gave another follow-up.
    corrected: BTreeSet<FiringId>,
    /// Notifications, which have no follow-ups.
    notifications: BTreeSet<FiringId>,
}

/// Returns whether the definition has a follow-up for this final state. A firing that ended in its first entry was
/// cancelled.
fn asks_for_more(step: &CommittedEntry<'_>, id: FiringId, state: FiringResult) -> bool {
    let Some(firing) = step.before.firing(id).filter(|firing| !firing.is_notification()) else {
        return false;
    };
    let action = match state {
        FiringResult::Succeeded => &firing.definition.on_success,
        FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => {
            &firing.definition.on_failure
        }
        FiringResult::Cancelled => return false,
    };
    // A deleted schedule has no follow-ups.
    action.is_some() && step.before.schedule(id.uid).is_some()
}

impl Invariant for ChainedFirings {
    fn name(&self) -> &'static str {
        "chained firings run once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            let cause = match &row.event {
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    if asks_for_more(step, *firing, *state) {
                        self.open.insert(*firing);
                    }
                    continue;
                }
                Event::ReportedLate { firing, correction: Since(Some(correction)), .. } => {
                    let schedule = step.before.schedule(firing.uid);
                    if correction.to == FiringResult::Succeeded
                        && schedule.is_some_and(|schedule| schedule.definition.on_success.is_some())
                        && !self.notifications.contains(firing)
                    {
                        self.corrected.insert(*firing);
                    }
                    continue;
                }
                Event::Fired { firing, kind, .. } => {
                    if matches!(kind, FiringKind::Notification(_)) {
                        self.notifications.insert(*firing);
                    }
                    kind.cause()
                }
                Event::FollowUpDropped { cause, .. } => Some(*cause),
                _ => None,
            };
            if let Some(cause) = cause
                && !self.open.remove(&cause)
                && !self.corrected.remove(&cause)
            {
                found.add(self.name(), || {
                    format!(
                        "entry {}: {:?} follows {cause:?}, which has no further follow-up",
                        step.index, row.event
                    )
                });
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let waiting: BTreeSet<FiringId> = end.machine.follow_ups().map(|chain| chain.cause.firing).collect();
        self.open.append(&mut self.corrected);
        for firing in self.open.symmetric_difference(&waiting) {
            found.add(self.name(), || {
                let known = if waiting.contains(firing) {
                    "waits to be followed, and should not"
                } else {
                    "has not been followed, and nothing waits"
                };
                format!("{firing:?} {known}")
            });
        }
    }
}
