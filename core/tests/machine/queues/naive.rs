//! A model of queues as a plain list. It scans the whole list for the next lease and counts every limit anew.

use std::collections::BTreeMap;

use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::QueueSettings;
use campanile_core::primitives::id::{AttemptNumber, FencingToken, ScheduleUid};
use campanile_core::primitives::time::Timestamp;

/// A firing that has not ended.
#[derive(Debug, Clone)]
pub struct Item {
    pub id: FiringId,
    pub queue: &'static str,
    pub priority: i8,
    pub key: Option<&'static str>,
    /// Earliest time at which it may begin.
    pub at: Timestamp,
    /// Number of the last attempt that began.
    pub attempt: AttemptNumber,
    pub leased: bool,
}

/// The list, and the settings of the queues.
#[derive(Debug, Default)]
pub struct Naive {
    pub items: Vec<Item>,
    pub settings: BTreeMap<&'static str, QueueSettings>,
    pub paused: Vec<&'static str>,
    /// Times of the leases since the rate limit of the queue last changed.
    pub lease_times: BTreeMap<&'static str, Vec<Timestamp>>,
    tokens: BTreeMap<ScheduleUid, FencingToken>,
}

impl Naive {
    pub fn get(&self, id: FiringId) -> Option<&Item> {
        self.items.iter().find(|item| item.id == id)
    }

    pub fn change(&mut self, id: FiringId, change: impl FnOnce(&mut Item)) {
        change(self.items.iter_mut().find(|item| item.id == id).expect("the firing is live"));
    }

    pub fn end(&mut self, id: FiringId) {
        self.items.retain(|item| item.id != id);
    }

    /// Returns what a request leases now, in order.
    pub fn take(&mut self, queue: &'static str, most: u32, now: Timestamp) -> Vec<(FiringId, AttemptNumber)> {
        let mut leased = Vec::new();
        while leased.len() < most as usize && self.is_open(queue, now) {
            let Some(next) = self.next(queue, now).cloned() else { break };
            let attempt = AttemptNumber(next.attempt.0 + 1);
            self.change(next.id, |item| (item.leased, item.attempt) = (true, attempt));
            self.lease_times.entry(queue).or_default().push(now);
            leased.push((next.id, attempt));
        }
        leased
    }

    fn next(&self, queue: &str, now: Timestamp) -> Option<&Item> {
        let sort_key = |item: &&Item| (-item.priority, item.at, item.id);
        let waiting = || self.items.iter().filter(|item| item.queue == queue && !item.leased);
        // Only the first firing of a key may begin, even if it still waits for its retry time.
        let is_first = |item: &&Item| {
            item.key.is_none()
                || waiting().filter(|other| other.key == item.key).min_by_key(sort_key).map(|it| it.id)
                    == Some(item.id)
        };
        waiting()
            .filter(|item| item.at <= now && self.is_below_key_limit(item))
            .filter(is_first)
            .min_by_key(sort_key)
    }

    fn is_below_key_limit(&self, item: &Item) -> bool {
        let most = self.settings.get(item.queue).cloned().unwrap_or_default().max_in_flight_per_key;
        let same = |other: &&Item| other.queue == item.queue && other.leased && other.key == item.key;
        item.key.is_none() || self.items.iter().filter(same).count() < most as usize
    }

    fn is_open(&self, queue: &'static str, now: Timestamp) -> bool {
        let settings = self.settings.get(queue).cloned().unwrap_or_default();
        let leased = self.items.iter().filter(|item| item.queue == queue && item.leased).count();
        !self.paused.contains(&queue)
            && settings.max_in_flight.is_none_or(|most| leased < most as usize)
            && settings.rate.is_none_or(|rate| self.rate_allows(queue, rate.count, rate.per.as_millis(), now))
    }

    /// Returns whether the rate limit allows one more lease now. From any earlier lease until now, there are at most
    /// `count` leases plus those refilled in that time.
    fn rate_allows(&self, queue: &str, count: u32, per: u64, now: Timestamp) -> bool {
        let lease_times = self.lease_times.get(queue).map(Vec::as_slice).unwrap_or_default();
        lease_times.iter().enumerate().all(|(index, from)| {
            let leases = (lease_times.len() - index + 1) as u64;
            let back = now.since(*from).as_millis() * u64::from(count);
            leases * per <= u64::from(count) * per + back
        })
    }

    /// Asserts that the fencing tokens of a schedule only grow.
    pub fn check_token(&mut self, id: FiringId, token: FencingToken) {
        let before = self.tokens.insert(id.uid, token);
        assert!(before < Some(token), "the token {token} of {id:?} comes after {before:?}");
    }
}
