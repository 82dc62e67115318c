//! The hosts that have asked a queue to wait, with `Retry-After`.
//!
//! A throttle applies to one namespace, because a receiver usually limits each account, and because one team must not be able
//! to stop the requests of another. It does not depend on the settings of the queue, so no edit ends it early.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::due::HostKey;
use crate::primitives::time::Timestamp;

/// The maximum number of throttles of a namespace. Above it, `Retry-After` delays only the firing that got it.
const MAX_PER_NAMESPACE: usize = 10_000;

/// Until when each queue sends nothing to a host. Throttles that have ended are removed when the next one is added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttles(OrdMap<Arc<str>, OrdMap<HostKey, Timestamp>>);

impl Throttles {
    /// Returns the end of the last throttle of a host, which can be in the past.
    pub fn until(&self, queue: &str, host: &HostKey) -> Option<Timestamp> {
        self.0.get(queue)?.get(host).copied()
    }

    /// Returns true if a queue has a throttle, which can have ended.
    pub fn has_queue(&self, queue: &str) -> bool {
        self.0.contains_key(queue)
    }

    /// Returns the hosts to which a queue sends nothing at `now`, each with the end of its throttle.
    pub fn of_queue(&self, queue: &str, now: Timestamp) -> impl Iterator<Item = (&HostKey, Timestamp)> {
        let hosts = self.0.get(queue).into_iter().flatten();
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
            let own = self.0.values().flat_map(OrdMap::keys).filter(|it| it.namespace == host.namespace);
            if own.count() >= MAX_PER_NAMESPACE {
                return;
            }
        }
        self.0.entry(queue.clone()).or_default().insert(host, until);
    }

    fn remove_ended(&mut self, now: Timestamp) {
        for (queue, hosts) in &self.0.clone() {
            for (host, _) in hosts.iter().filter(|(_, until)| **until <= now) {
                let Some(left) = self.0.get_mut(queue) else { continue };
                left.remove(host);
                if left.is_empty() {
                    self.0.remove(queue);
                }
            }
        }
    }
}
