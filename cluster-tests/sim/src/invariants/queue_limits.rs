//! Leases respect the settings of the queue: workers lease from queues and nodes send webhooks, a paused queue has no
//! new leases, and there are no more leases than `max_in_flight` and the limit of each concurrency key allow.
//! The rate holds in every window of time, across edits and failovers, and no webhook goes to a host that has asked its queue to wait.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::due::HostKey;
use campanile_testkit::rate::{Limit, RateWindows};

use super::{Findings, Invariant};
use crate::history::CommittedEntry;

#[derive(Debug, Default)]
pub(super) struct QueueLimits {
    rates: BTreeMap<Arc<str>, RateWindows>,
    /// The format version at the last edit of each queue. A rate of an older one than 11 keeps its burst.
    edited_in: BTreeMap<Arc<str>, u16>,
    /// Until when a host has asked a queue and a namespace to wait.
    waits: BTreeMap<(Arc<str>, HostKey), Timestamp>,
}

impl Invariant for QueueLimits {
    fn name(&self) -> &'static str {
        "queue limits"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        self.follow_edits(step);
        self.follow_reports(step);
        for row in step.rows {
            if let Event::AttemptStarted { firing, lease } = &row.event
                && let Some(violation) =
                    violation(step, *firing, &lease.holder).or_else(|| self.too_early(step, *firing))
            {
                found.add(self.name(), || format!("entry {}: {firing:?} {violation}", step.index));
            }
        }
    }
}

impl QueueLimits {
    fn follow_edits(&mut self, step: &CommittedEntry<'_>) {
        for row in step.rows {
            if let Event::QueuePut { name, .. } = &row.event {
                self.edited_in.insert(name.clone(), step.before.format_level().0);
            }
        }
        self.rates.retain(|name, _| step.after.queue(name).is_some_and(|it| it.settings.rate.is_some()));
        for (name, queue) in step.after.queues() {
            let Some(rate) = queue.settings.rate else { continue };
            let (burst, per_millis) = (queue.settings.burst.0, rate.per.as_millis());
            let is_strict = burst.is_none() && self.edited_in.get(name).is_some_and(|format| *format >= 11);
            let limit = Limit { count: rate.count, per_millis, burst, is_strict };
            self.rates.entry(name.clone()).or_default().set_limit(step.after.clock().as_millis(), limit);
        }
    }

    fn follow_reports(&mut self, step: &CommittedEntry<'_>) {
        let Operation::LeaseOps(batch) = &step.command.body else { return };
        if step.rows.is_empty() {
            return;
        }
        for item in &batch.settles {
            let AttemptResult::Retry { not_before: Some(until) } = item.report.result else { continue };
            let is_running =
                |it: &&Arc<Firing>| it.lease().is_some_and(|lease| lease.attempt == item.attempt);
            let Some(key) =
                step.before.firing(item.firing).filter(is_running).and_then(|it| host_of(step, it))
            else {
                continue;
            };
            let known = self.waits.entry(key).or_insert(Timestamp::EPOCH);
            *known = until.min(step.after.clock() + Span::from_secs(3_600)).max(*known);
        }
    }

    fn too_early(&mut self, step: &CommittedEntry<'_>, id: FiringId) -> Option<String> {
        let firing = step.after.firing(id)?;
        let now = step.after.clock();
        if let Some(until) =
            host_of(step, firing).and_then(|key| self.waits.get(&key)).filter(|until| **until > now)
        {
            return Some(format!("was sent to a host that has asked to wait until {until:?}"));
        }
        self.rates.get_mut(firing.definition.target.limiting_queue()?)?.start(now.as_millis()).err()
    }
}

fn host_of(step: &CommittedEntry<'_>, firing: &Firing) -> Option<(Arc<str>, HostKey)> {
    let (webhook, queue) = firing.definition.target.queued_webhook()?;
    Some((queue.clone(), HostKey::new(step.before.schedule(firing.id.uid)?.name.namespace(), webhook)))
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
        (None, Holder::Node(_)) => queue_violation(step, firing, target.limiting_queue()?),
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
    let leased = of_key
        .filter(|it| it.lease().is_some() && it.definition.target.limiting_queue() == Some(name))
        .count();
    let max = settings.max_in_flight_per_key as usize;
    (leased > max)
        .then(|| format!("is one of {leased} leased of {name} with the key {key}, at most {max} may be"))
}
