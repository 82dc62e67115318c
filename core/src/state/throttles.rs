//! The hosts that have asked a queue to wait, with `Retry-After`.
//!
//! A throttle applies to one namespace, because a receiver usually limits each account, and because one team must not be able
//! to stop the requests of another. It does not depend on the settings of the queue, so no edit ends it early.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::due::HostKey;
use crate::primitives::time::Timestamp;

/// The maximum number of throttles of a namespace. Above it, `Retry-After` delays only the firing that got it.
const MAX_PER_NAMESPACE: usize = 10_000;

/// Until when each queue sends nothing to a host. Throttles that have ended are removed when the next one is added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Throttles {
    by_queue: OrdMap<Arc<str>, OrdMap<HostKey, Timestamp>>,
    by_end: OrdSet<(Timestamp, Arc<str>, HostKey)>,
    /// The number of throttles of each namespace that has any.
    counts: OrdMap<Arc<str>, usize>,
}

/// What a snapshot has. The rest follows from it.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Throttles")]
struct Stored(OrdMap<Arc<str>, OrdMap<HostKey, Timestamp>>);

impl From<Stored> for Throttles {
    fn from(Stored(by_queue): Stored) -> Self {
        let mut throttles = Self::default();
        for (queue, hosts) in by_queue {
            hosts.into_iter().for_each(|(host, until)| throttles.set(&queue, host, until));
        }
        throttles
    }
}

impl From<Throttles> for Stored {
    fn from(throttles: Throttles) -> Self {
        Self(throttles.by_queue)
    }
}

impl Throttles {
    /// Returns the end of the last throttle of a host, which can be in the past.
    pub fn until(&self, queue: &str, host: &HostKey) -> Option<Timestamp> {
        self.by_queue.get(queue)?.get(host).copied()
    }

    /// Returns true if a queue has a throttle, which can have ended.
    pub fn has_queue(&self, queue: &str) -> bool {
        self.by_queue.contains_key(queue)
    }

    /// Returns the hosts to which a queue sends nothing at `now`, each with the end of its throttle.
    pub fn of_queue(&self, queue: &str, now: Timestamp) -> impl Iterator<Item = (&HostKey, Timestamp)> {
        let hosts = self.by_queue.get(queue).into_iter().flatten();
        hosts.map(|(host, until)| (host, *until)).filter(move |(_, until)| *until > now)
    }

    /// Throttles a host. A later end stays, because responses can arrive in any order.
    pub(crate) fn extend(&mut self, queue: &Arc<str>, host: HostKey, until: Timestamp, now: Timestamp) {
        let known = self.until(queue, &host);
        if until <= now.max(known.unwrap_or(now)) {
            return;
        }
        if known.is_none() {
            self.remove_ended(now);
            if self.counts.get(&host.namespace).is_some_and(|count| *count >= MAX_PER_NAMESPACE) {
                return;
            }
        }
        self.set(queue, host, until);
    }

    fn set(&mut self, queue: &Arc<str>, host: HostKey, until: Timestamp) {
        match self.by_queue.entry(queue.clone()).or_default().insert(host.clone(), until) {
            Some(before) => _ = self.by_end.remove(&(before, queue.clone(), host.clone())),
            None => *self.counts.entry(host.namespace.clone()).or_default() += 1,
        }
        self.by_end.insert((until, queue.clone(), host));
    }

    fn remove_ended(&mut self, now: Timestamp) {
        while self.by_end.get_min().is_some_and(|(until, ..)| *until <= now)
            && let Some((_, queue, host)) = self.by_end.remove_min()
        {
            let hosts = &mut self.by_queue[&queue];
            hosts.remove(&host);
            if hosts.is_empty() {
                self.by_queue.remove(&queue);
            }
            match self.counts[&host.namespace] - 1 {
                0 => self.counts.remove(&host.namespace),
                left => self.counts.insert(host.namespace, left),
            };
        }
    }
}
