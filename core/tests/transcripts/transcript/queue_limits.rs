//! The promises of a queue, to workers and to the webhooks that name it.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::Target;
use campanile_core::model::event::Event;
use campanile_core::model::firing::Firing;
use campanile_core::model::reply::{LeaseError, Reply};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::rate::{Limit, RateWindows};

use super::audit::Entry;

#[derive(Default, Clone)]
pub struct QueueLimits {
    rates: BTreeMap<Arc<str>, RateWindows>,
    /// Until when a host has asked a queue and a namespace to wait.
    waits: BTreeMap<(Arc<str>, String, String), Timestamp>,
}

fn queue_of(firing: &Firing) -> Option<&Arc<str>> {
    match &firing.definition.target {
        Target::Webhook(webhook) => webhook.queue.0.as_ref(),
        Target::Queue(target) => Some(&target.queue),
        Target::Command(command) => Some(&command.queue.queue),
        Target::Ping(..) | Target::Backup(..) => None,
    }
}

/// Returns the queue, the namespace and the host of a webhook.
fn receiver_of(entry: &Entry<'_>, firing: &Firing) -> Option<(Arc<str>, String, String)> {
    let Target::Webhook(webhook) = &firing.definition.target else { return None };
    let namespace = entry.before.schedule(firing.id.uid)?.name.namespace();
    let host = if entry.has_format_11() { webhook.host().to_lowercase() } else { webhook.host().to_owned() };
    Some((webhook.queue.0.clone()?, namespace.to_owned(), host))
}

impl QueueLimits {
    fn follow_edits(&mut self, entry: &Entry<'_>) {
        self.rates.retain(|name, _| entry.after.queue_settings(name).rate.is_some());
        for (name, queue) in entry.after.queues() {
            let Some(rate) = queue.settings.rate else { continue };
            let (burst, is_strict) = (queue.settings.burst.0, queue.settings.has_sliding_window.0);
            let limit = Limit { count: rate.count, per_millis: rate.per.as_millis(), burst, is_strict };
            self.rates.entry(name.clone()).or_default().set_limit(entry.after.clock().as_millis(), limit);
        }
    }

    pub fn check(&mut self, entry: &Entry<'_>) {
        self.follow_edits(entry);
        let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) = (&entry.command.body, entry.reply)
        else {
            return;
        };
        for (item, _) in batch.settles.iter().zip(&result.settled).filter(|(_, result)| result.is_ok()) {
            let AttemptResult::Retry { not_before: Some(until) } = item.report.result else { continue };
            let running = entry
                .before
                .firing(item.firing)
                .filter(|it| it.lease().is_some_and(|it| it.attempt == item.attempt));
            let Some(receiver) = running.and_then(|firing| receiver_of(entry, firing)) else { continue };
            let known = self.waits.entry(receiver).or_insert(Timestamp::EPOCH);
            *known = until.min(entry.after.clock() + Span::from_secs(3_600)).max(*known);
        }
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
            assert!(!self.must_wait(entry, firing), "a queue has ignored a Retry-After");
            queue_of(firing).into_iter().for_each(|name| self.started(entry, name, firing));
        }
        // A webhook waits for no queue but its own.
        let items = batch.begins.iter().flat_map(|begin| &begin.items);
        for (item, result) in items.zip(result.started.iter().flatten()) {
            let Some(firing) = entry.after.firing(item.firing) else { continue };
            let is_unlimited = queue_of(firing).is_none_or(|name| {
                entry.after.queue(name).is_none()
                    && firing.definition.concurrency_key.is_none()
                    && !self.must_wait(entry, firing)
            });
            // One with a reservation has waited for its job, and was released later in this entry.
            let is_ready = firing.ready_at().is_some_and(|at| at <= entry.after.clock())
                && firing.claim.0.is_none_or(|claim| claim.reserved_until.is_none());
            // An entry that has granted all the leases that it can defers the rest to the next one, at the same time.
            let is_held = *result == Err(LeaseError::Held)
                || matches!(result, Err(LeaseError::NotYet(at)) if *at > entry.after.clock());
            assert!(!(is_unlimited && is_ready && is_held), "a webhook without limits was held");
        }
    }

    fn must_wait(&self, entry: &Entry<'_>, firing: &Firing) -> bool {
        let until = receiver_of(entry, firing).and_then(|receiver| self.waits.get(&receiver));
        until.is_some_and(|until| *until > entry.after.clock())
    }

    fn started(&mut self, entry: &Entry<'_>, name: &Arc<str>, firing: &Firing) {
        let settings = entry.after.queue_settings(name);
        let is_listed = |it: &Arc<Schedule>| settings.namespaces.0.includes(it.name.namespace());
        assert!(
            entry.after.schedule(firing.id.uid).is_none_or(is_listed),
            "a queue has served another namespace"
        );
        let key = &firing.definition.concurrency_key;
        let shares_key = |it: &&Arc<Firing>| key.is_some() && it.definition.concurrency_key == *key;
        let of_key = entry.after.live_firings().filter(shares_key);
        let running = of_key.filter(|it| it.lease().is_some() && queue_of(it) == Some(name)).count();
        assert!(running <= settings.max_in_flight_per_key as usize, "a key has exceeded its limit");
        let Some(queue) = entry.after.queue(name) else { return };
        assert!(queue.paused.is_none(), "a paused queue has granted a lease");
        let running =
            entry.after.live_firings().filter(|it| it.lease().is_some() && queue_of(it) == Some(name));
        let max = queue.settings.max_in_flight.map_or(usize::MAX, |max| max as usize);
        assert!(running.count() <= max, "a queue has exceeded its max_in_flight");
        if let Some(windows) = self.rates.get_mut(name) {
            assert_eq!(windows.start(entry.after.clock().as_millis()), Ok(()), "queue {name}");
        }
    }
}
