//! Rejects follow-up jobs that form a cycle (`on_failure`, `on_success`, `after`).
//!
//! The last put of a cycle closes it, so it is enough to search from the new definition.

use std::collections::BTreeSet;

use super::ApplyContext;
use crate::model::definition::{Action, Definition, ScheduleName};
use crate::model::follow_up::MAX_FOLLOW_UP_DEPTH;
use crate::model::reply::Rejection;
use crate::primitives::format::ReplayGate;

/// Searches for cycles. The definitions of one log entry share it, so that each schedule is visited once.
#[derive(Default)]
pub(super) struct CycleCheck {
    /// Schedules from which no cycle can be reached.
    done: BTreeSet<ScheduleName>,
}

/// A schedule on the current path, and its followers that are not visited yet.
type Step = (ScheduleName, Vec<ScheduleName>);

impl CycleCheck {
    /// Searches for a cycle that starts at a schedule with this definition. The schedule need not exist yet.
    pub(super) fn check(
        &mut self,
        cx: &ApplyContext<'_>,
        name: &ScheduleName,
        definition: &Definition,
    ) -> Result<(), Rejection> {
        // The state can still have an older definition of `name`.
        let followers = |of: &ScheduleName, own: Option<&Definition>| -> Vec<ScheduleName> {
            let triggered = own.into_iter().flat_map(Definition::actions).filter_map(Action::schedule);
            // A former name stands for its task, unless the schedule that is checked is about to take it.
            let triggered = triggered.map(|next| {
                cx.state.follower_named(next).filter(|_| next != name).map_or(next, |follower| &follower.name)
            });
            let dependents = cx.state.joins.dependents(of).filter_map(|uid| cx.state.schedule(uid));
            let dependents =
                dependents.map(|dependent| &dependent.name).filter(|dependent| *dependent != name);
            triggered
                .chain(dependents)
                .chain(definition.upstream().contains(of).then_some(name))
                .cloned()
                .collect()
        };
        let mut path: Vec<Step> = vec![(name.clone(), followers(name, Some(definition)))];
        let mut on_path: BTreeSet<ScheduleName> = [name.clone()].into();
        let known = self.done.len();
        while let Some((_, unvisited)) = path.last_mut() {
            let Some(next) = unvisited.pop() else {
                if let Some((visited, _)) = path.pop() {
                    on_path.remove(&visited);
                    self.done.insert(visited);
                }
                continue;
            };
            if on_path.contains(&next) {
                return Err(cycle_error(&path, &next));
            }
            if self.done.contains(&next) {
                continue;
            }
            // One schedule can have many dependents, so they count only by the length of their chain.
            let visited = if cx.has(ReplayGate::FollowUpDepthPerChain) { 0 } else { self.done.len() - known };
            if visited + path.len() > MAX_FOLLOW_UP_DEPTH {
                let why = format!("more than {MAX_FOLLOW_UP_DEPTH} schedules in a chain of follow-up jobs");
                return Err(Rejection::Limit(why.into()));
            }
            let next_followers =
                followers(&next, cx.state.named(&next).map(|schedule| &*schedule.definition));
            on_path.insert(next.clone());
            path.push((next, next_followers));
        }
        Ok(())
    }
}

fn cycle_error(path: &[Step], repeated: &ScheduleName) -> Rejection {
    let path = path.iter().map(|(name, _)| name).skip_while(|name| *name != repeated).chain([repeated]);
    Rejection::Cycle(path.map(ScheduleName::as_str).collect::<Vec<_>>().join(" -> ").into())
}
