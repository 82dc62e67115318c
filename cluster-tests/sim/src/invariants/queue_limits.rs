//! Leases respect the settings of the queue: workers lease from queues and nodes send webhooks, a paused queue has no
//! new leases, and there are no more leases than `max_in_flight` and the limit of each concurrency key allow.

use std::sync::Arc;

use campanile_core::attempt::Holder;

use campanile_core::event::Event;
use campanile_core::firing::{Firing, FiringId};

use super::{Findings, Invariant};
use crate::history::CommittedEntry;

#[derive(Debug)]
pub(super) struct QueueLimits;

impl Invariant for QueueLimits {
    fn name(&self) -> &'static str {
        "queue limits"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            if let Event::AttemptStarted { firing, lease } = &row.event
                && let Some(violation) = violation(step, *firing, &lease.holder)
            {
                found.add(self.name(), || format!("entry {}: {firing:?} {violation}", step.index));
            }
        }
    }
}

/// Returns what is wrong with a lease. An entry settles before it leases, so the number of leases is highest at its
/// end.
fn violation(step: &CommittedEntry<'_>, id: FiringId, holder: &Holder) -> Option<String> {
    let firing = step.after.firing(id)?;
    let target = &firing.definition.target;
    if let (Some(only), Holder::Worker(worker)) = (&firing.worker, holder)
        && **only != *worker
    {
        return Some(format!("was leased by {worker}, and is only for {only}"));
    }
    match (target.queue(), holder) {
        (Some(queue), Holder::Worker(_)) => queue_violation(step, firing, queue),
        (None, Holder::Node(_)) => None,
        _ => Some(format!("was started by {holder:?}, but its target is {target:?}")),
    }
}

fn queue_violation(step: &CommittedEntry<'_>, firing: &Firing, name: &Arc<str>) -> Option<String> {
    if step.before.queue(name).is_some_and(|queue| queue.paused.is_some()) {
        return Some(format!("was leased of {name}, which is paused"));
    }
    let settings = step.after.queue_settings(name);
    let leased = step.after.due().queued().counts(name).leased;
    if settings.max_in_flight.is_some_and(|max| leased > max) {
        return Some(format!("is one of {leased} leased of {name}, with {:?}", settings.max_in_flight));
    }
    let key = firing.definition.concurrency_key.as_ref()?;
    let of_key = step.after.due().keyed(key).filter_map(|id| step.after.firing(id));
    let leased =
        of_key.filter(|it| it.lease().is_some() && it.definition.target.queue() == Some(name)).count();
    let max = settings.max_in_flight_per_key as usize;
    (leased > max)
        .then(|| format!("is one of {leased} leased of {name} with the key {key}, at most {max} may be"))
}
