//! The follow-up of a firing (`on_failure`, `on_success`) is decided once: it fires, is dropped with a reason, or still
//! waits. No other follow-up occurs, except `on_success` after a late report has corrected a failure.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_core::event::{AfterAttempt, Event};
use campanile_core::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::follow_up::{FollowUp, FollowUpAction};
use campanile_core::format::Since;
use campanile_core::schedule::Schedule;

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

/// Returns a test for the firings and refusals that `after` causes in this entry. They have their own invariant.
fn decided_by_joins<'a>(step: &'a CommittedEntry<'_>) -> impl FnMut(&Event) -> bool + 'a {
    let is_orphan = |it: &&Arc<FollowUp>| {
        matches!(it.next, FollowUpAction::Join { uid, .. } if step.after.schedule(uid).is_none())
            && step.after.follow_ups().all(|other| other.id != it.id)
    };
    let mut orphans: Vec<FiringId> =
        step.before.follow_ups().filter(is_orphan).map(|it| it.cause.firing).collect();
    let has_after = |schedule: &Arc<Schedule>| !schedule.definition.upstream().is_empty();
    move |event| match event {
        Event::Fired { firing, .. } => step.before.schedule(firing.uid).is_some_and(has_after),
        Event::FollowUpDropped { to: Some(to), .. } => step.before.named(to).is_some_and(has_after),
        Event::FollowUpDropped { cause, .. } => {
            orphans.iter().position(|own| own == cause).map(|place| orphans.remove(place)).is_some()
        }
        _ => false,
    }
}

impl Invariant for ChainedFirings {
    fn name(&self) -> &'static str {
        "chained firings run once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let mut of_joins = decided_by_joins(step);
        for row in step.rows {
            if of_joins(&row.event) {
                continue;
            }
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
        let chains =
            end.machine.follow_ups().filter(|chain| !matches!(chain.next, FollowUpAction::Join { .. }));
        let waiting: BTreeSet<FiringId> = chains.map(|chain| chain.cause.firing).collect();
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
