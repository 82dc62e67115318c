//! Each follow-up of a firing (`on_failure`, `on_success`) is decided once: it fires, is dropped with a reason, or
//! still waits. No other follow-up occurs, except `on_success` after a late report has corrected a failure.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Action, Definition, ScheduleName};
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::follow_up::{FollowUp, FollowUpAction};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Since;

use super::{Findings, Invariant, definition_of, expects_ping, is_for_further_worker, lost_its_only_worker};
use crate::history::{CommittedEntry, FinalState};

/// The firing that has ended, and the schedule that follows it; `None` for a notification.
type Chain = (FiringId, Option<ScheduleName>);

/// Follow-ups that are not decided yet.
#[derive(Debug, Default)]
pub(super) struct ChainedFirings {
    /// Not a set, because a definition can list the same follow-up twice.
    open: Vec<Chain>,
    /// Notifications, which have no follow-ups.
    notifications: BTreeSet<FiringId>,
}

impl ChainedFirings {
    /// Adds the follow-ups that a definition has for this final state. A deleted schedule has none.
    fn expect(
        &mut self,
        step: &CommittedEntry<'_>,
        id: FiringId,
        definition: &Definition,
        state: FiringResult,
    ) {
        let action = match state {
            _ if self.notifications.contains(&id) || step.before.schedule(id.uid).is_none() => return,
            FiringResult::Succeeded => &definition.on_success,
            FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown => &definition.on_failure,
            FiringResult::Cancelled | FiringResult::Skipped(..) => return,
        };
        let actions = action.as_deref().into_iter().flat_map(Action::items);
        self.open.extend(actions.map(|action| (id, action.schedule().cloned())));
    }

    /// Removes a follow-up. Returns whether it was open.
    fn close(&mut self, chain: &Chain) -> bool {
        self.open
            .iter()
            .position(|open| open == chain)
            .map(|position| self.open.swap_remove(position))
            .is_some()
    }
}

/// Returns a predicate for the firings and dropped follow-ups that `after` causes in this entry, which
/// `after_starts_once` checks instead.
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
            orphans.iter().position(|own| own == cause).map(|position| orphans.remove(position)).is_some()
        }
        _ => false,
    }
}

impl Invariant for ChainedFirings {
    fn name(&self) -> &'static str {
        "chained firings run once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let mut is_from_join = decided_by_joins(step);
        for row in step.rows {
            if is_from_join(&row.event) {
                continue;
            }
            let chain = match &row.event {
                Event::AttemptEnded { firing, report, outcome: AfterAttempt::End { state, .. }, .. } => {
                    // A firing for a worker that is away ends in its first entry, and only records that.
                    // It has no follow-ups, and neither has a firing whose ephemeral worker leaves before its start.
                    let is_absence = report.is_none()
                        && (step.before.firing(*firing).is_none() || lost_its_only_worker(step, *firing));
                    // A success without a ping is that of an early run, which has had the follow-ups. `at_least_once`
                    // checks that there was one.
                    let is_early_run = *state == FiringResult::Succeeded
                        && expects_ping(step, *firing)
                        && !matches!(step.command.body, Operation::RecordPing(_));
                    if let Some(definition) =
                        definition_of(step, *firing).filter(|_| !is_absence && !is_early_run)
                    {
                        self.expect(step, *firing, definition, *state);
                    }
                    continue;
                }
                Event::ReportedLate { firing, correction: Since(Some(correction)), .. } => {
                    let schedule = step.before.schedule(firing.uid);
                    if let Some(schedule) = schedule.filter(|_| correction.to == FiringResult::Succeeded) {
                        self.expect(step, *firing, &schedule.definition, correction.to);
                    }
                    continue;
                }
                Event::Fired { firing, kind: FiringKind::Notification(cause), .. } => {
                    self.notifications.insert(*firing);
                    (*cause, None)
                }
                Event::Fired { firing, kind: FiringKind::FollowUp(cause), .. }
                    if !is_for_further_worker(step, *firing) =>
                {
                    (*cause, step.before.schedule(firing.uid).map(|schedule| schedule.name.clone()))
                }
                Event::FollowUpDropped { cause, to, .. } => (*cause, to.clone()),
                _ => continue,
            };
            if !self.close(&chain) {
                found.add(self.name(), || {
                    let (index, cause) = (step.index, chain.0);
                    format!(
                        "entry {index}: {:?} follows {cause:?}, which has no further follow-up",
                        row.event
                    )
                });
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for follow_up in end.machine.follow_ups() {
            let chain = match &follow_up.next {
                FollowUpAction::Trigger(name) => (follow_up.cause.firing, Some(name.clone())),
                FollowUpAction::Notify { .. } => (follow_up.cause.firing, None),
                FollowUpAction::Join { .. } => continue,
            };
            if !self.close(&chain) {
                found.add(self.name(), || format!("{chain:?} waits to be followed, and should not"));
            }
        }
        for chain in &self.open {
            found.add(self.name(), || format!("{chain:?} has not been followed, and nothing waits"));
        }
    }
}
