//! The promises of a queue, to workers and to the webhooks that name it.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::attempt::Holder;
use campanile_core::command::Operation;
use campanile_core::definition::Target;
use campanile_core::event::Event;
use campanile_core::firing::Firing;
use campanile_core::queue::Rate;
use campanile_core::reply::{LeaseError, Reply};
use campanile_core::time::Timestamp;

use super::audit::Entry;

/// The rate of each queue, and the starts of attempts since it was set.
#[derive(Default, Clone)]
pub struct QueueLimits(BTreeMap<Arc<str>, (Rate, Vec<Timestamp>)>);

fn queue_of(firing: &Firing) -> Option<&Arc<str>> {
    match &firing.definition.target {
        Target::Webhook(webhook) => webhook.queue.0.as_ref(),
        Target::Queue(target) => Some(&target.queue),
        Target::Command(command) => Some(&command.queue.queue),
        Target::Ping(..) | Target::Backup(..) => None,
    }
}

impl QueueLimits {
    pub fn check(&mut self, entry: &Entry<'_>) {
        self.0.retain(|name, (rate, _)| entry.after.queue_settings(name).rate == Some(*rate));
        let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) = (&entry.command.body, entry.reply)
        else {
            return;
        };
        // A report or a heartbeat after a restore can record an attempt that the lost cluster has started.
        let taken = result.taken.iter().flatten().flatten().map(|leased| &leased.lease);
        let granted: Vec<_> = taken.chain(result.started.iter().flatten().flatten()).collect();
        for row in entry.rows {
            let Event::AttemptStarted { firing, lease } = &row.event else { continue };
            let Some(firing) = entry.after.firing(*firing).filter(|_| granted.contains(&lease)) else {
                continue;
            };
            let is_webhook = matches!(firing.definition.target, Target::Webhook(_));
            assert!(!is_webhook || matches!(lease.holder, Holder::Node(_)), "a worker has leased a webhook");
            queue_of(firing).into_iter().for_each(|name| self.started(entry, name));
        }
        // A webhook waits for no queue but its own.
        let items = batch.begins.iter().flat_map(|begin| &begin.items);
        for (item, result) in items.zip(result.started.iter().flatten()) {
            let Some(firing) = entry.after.firing(item.firing) else { continue };
            let is_unlimited = queue_of(firing).is_none_or(|name| entry.after.queue(name).is_none());
            let is_ready = firing.ready_at().is_some_and(|at| at <= entry.after.clock());
            // An entry that has granted all the leases that it can defers the rest to the next one, at the same time.
            let is_held = *result == Err(LeaseError::Held)
                || matches!(result, Err(LeaseError::NotYet(at)) if *at > entry.after.clock());
            assert!(!(is_unlimited && is_ready && is_held), "a webhook without limits was held");
        }
    }

    fn started(&mut self, entry: &Entry<'_>, name: &Arc<str>) {
        let Some(queue) = entry.after.queue(name) else { return };
        assert!(queue.paused.is_none(), "a paused queue has granted a lease");
        let running =
            entry.after.live_firings().filter(|it| it.lease().is_some() && queue_of(it) == Some(name));
        let max = queue.settings.max_in_flight.map_or(usize::MAX, |max| max as usize);
        assert!(running.count() <= max, "a queue has exceeded its max_in_flight");
        let Some(rate) = queue.settings.rate else { return };
        let (now, (_, starts)) =
            (entry.after.clock(), self.0.entry(name.clone()).or_insert((rate, Vec::new())));
        starts.push(now);
        // "After an idle period, all leases of one period can be granted at once."
        for (count, since) in (1..).zip(starts.iter().rev()) {
            let period = rate.per.as_millis();
            let allowed = u64::from(rate.count) * (period + now.since(*since).as_millis()) / period;
            assert!(count <= allowed, "a queue has exceeded its rate");
        }
    }
}
