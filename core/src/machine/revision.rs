//! Gives the firings that wait the present definition of their schedule, with its target, its policies and its author.
//!
//! It happens at the edit, or at the end of an attempt that was running then. So each firing is always in the queue in which
//! it will start. [`Firing::follows_edit`] has the exceptions. The upgrade to format version 12 changes no firing.

use std::sync::Arc;

use super::dropped::Canceller;
use super::phase::{self, Wait};
use super::{ApplyContext, exclusion, finish, in_doubt, release, restore, waiting};
use crate::model::definition::{Definition, Overlap};
use crate::model::firing::{Claim, Firing, FiringId, FiringKind, MayHaveRun, Phase};
use crate::model::schedule::Schedule;
use crate::primitives::format::{Gate, Since};
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::state::{MachineState, group_of};

/// Returns true if a firing should have a later revision.
fn is_outdated(state: &MachineState, firing: &Firing) -> bool {
    state
        .schedule(firing.id.uid)
        .is_some_and(|it| it.revision != firing.revision && firing.follows_edit(&it.definition))
        && state.has(Gate::PresentDefinition)
        && !mutant::is_on(Mutant::WaitingRunKeepsDefinition)
}

/// Updates the firings of a schedule that has a new revision.
pub(super) fn after_edit(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    let outdated = cx.state.live_firings_of(uid).filter(|firing| is_outdated(cx.state, firing));
    update(cx, outdated.cloned().collect());
}

/// Updates a firing whose attempt may have ended.
pub(super) fn after_attempt(cx: &mut ApplyContext<'_>, id: FiringId) {
    if let Some(firing) = cx.state.firing(id).filter(|firing| is_outdated(cx.state, firing)) {
        update(cx, vec![firing.clone()]);
    }
}

fn update(cx: &mut ApplyContext<'_>, mut firings: Vec<Arc<Firing>>) {
    let mut held_back = None;
    for id in firings.iter().map(|firing| firing.id).collect::<Vec<_>>() {
        // The end of an earlier one can have changed it.
        let Some((old, schedule)) = cx.state.firing(id).cloned().zip(cx.state.schedule(id.uid).cloned())
        else {
            continue;
        };
        if has_lost_its_machine(cx.state, &old, &schedule.definition) {
            finish::cancel(cx, &old, Canceller::User(&schedule.updated_by));
            continue;
        }
        let new = revised(cx, &old, &schedule);
        let is_free = new.claim.0.is_none() && !waits_for_strict_rule(&old, &new.definition);
        let is_no_longer_excluded = old.excluded_until().is_some() && new.open_period().is_none();
        cx.state.remove_firing(id);
        cx.state.insert_firing(new);
        if old.phase == Phase::Blocked && is_free {
            phase::unblock(cx, id);
        } else if is_no_longer_excluded {
            phase::postpone(cx, id, cx.commit.at, Wait::Own);
        }
        let is_held_back = in_doubt::is_held_back(cx, &old);
        held_back = held_back.or(is_held_back.then_some(id.uid));
        if is_held_back
            || old.may_have_run.0 != MayHaveRun::No
                && old.definition.policy.delivery != schedule.definition.policy.delivery
        {
            restore::resolve(cx, id);
        }
        firings.extend(cx.state.firing(id).cloned());
    }
    release::review(cx, &firings);
    // If this edit has ended a pause, that left those firings on hold, and their new definition may let them run.
    if let Some(uid) = held_back.filter(|uid| cx.state.schedule(*uid).is_some_and(|it| !it.is_paused())) {
        waiting::release_held(cx, uid);
    }
}

/// Returns true if a firing is for one worker, on which the job is no longer to run.
fn has_lost_its_machine(state: &MachineState, firing: &Firing, new: &Definition) -> bool {
    let Some(worker) = firing.worker.as_deref() else { return false };
    let Some(group) = group_of(new).filter(|_| new.target.is_for_every_worker()) else { return true };
    let known = state.roster().workers().get(&(group.0.clone(), worker.clone()));
    !known.is_some_and(|known| group.1.matches(&known.profile.labels))
        && group_of(&firing.definition) != Some(group)
}

fn revised(cx: &ApplyContext<'_>, old: &Firing, schedule: &Schedule) -> Firing {
    let (now, mut definition) = (cx.commit.at, schedule.definition.clone());
    if mutant::is_on(Mutant::EditLosesAuthor) {
        Arc::make_mut(&mut definition).has_limited_author = old.definition.has_limited_author;
    }
    let mut new = Firing {
        revision: schedule.revision,
        followers: Since(cx.state.followers_of(&definition)),
        is_queued_webhook: Since(definition.target.host().is_some()),
        definition,
        ..old.clone()
    };
    if !new.definition.has_times_of(&old.definition) && old.next_scheduled_at > Some(now) {
        new.next_scheduled_at = schedule.next_at;
    }
    new.claim = Since(revised_claim(old, &new));
    new.open_period = Since(exclusion::reviewed_period(cx, &new));
    new.begin_by = new.begin_by_at(now, cx.state.start_rules());
    new
}

/// Returns true if a strict overlap rule blocks a firing, and goes on doing so with the new definition.
fn waits_for_strict_rule(old: &Firing, new: &Definition) -> bool {
    let becomes_auto = new.policy.overlap == Overlap::AUTO && old.definition.policy.overlap != Overlap::AUTO;
    old.phase == Phase::Blocked && !old.waits_for_its_job() && !becomes_auto
}

fn revised_claim(old: &Firing, new: &Firing) -> Option<Claim> {
    let Some(claim) = old.claim.0 else {
        // A request can have its own overlap rule, which an edit does not change.
        let is_requested =
            matches!(old.kind, FiringKind::Manual | FiringKind::Rerun | FiringKind::Backfill(_));
        let was_allowed = is_requested
            && old.phase != Phase::Blocked
            && old.definition.policy.overlap != Overlap::Allow
            && old.new_claim().is_some();
        let needs_none = was_allowed
            || new.definition.policy.overlap == Overlap::Allow
            || waits_for_strict_rule(old, &new.definition);
        return new.new_claim().filter(|_| !needs_none);
    };
    let reserved_until = claim.reserved_until.filter(|_| old.waits_in() == new.waits_in());
    new.new_claim().map(|_| Claim { reserved_until, ..claim })
}
