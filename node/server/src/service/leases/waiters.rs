//! Limits long-polling lease requests. At most 10,000 of one team may wait on a node.
//!
//! Requests that can lease the same firings form a group. In each group only 32 requests watch for changes, and 32 ask
//! the leader at a time. The others sleep until they get a permit. So 10,000 requests for one queue cost little more
//! than 32.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::service::team::{RequestSlots, Slot};

/// Maximum number of lease requests of one team in progress on one node.
const MAX_WAITERS: usize = 10_000;
/// Maximum number of requests per group that watch for changes at once, and that ask the leader at once.
const MAX_ACTIVE_WAITERS: usize = 32;

/// All waiting lease requests of this node.
#[derive(Debug)]
pub(super) struct LeaseWaiters {
    slots: RequestSlots,
    groups: Mutex<BTreeMap<Arc<str>, WaiterGroup>>,
}

#[derive(Debug)]
struct WaiterGroup {
    len: usize,
    permits: WaiterPermits,
}

/// The permits of one group, granted in the order of the requests.
#[derive(Debug, Clone)]
struct WaiterPermits {
    watching: Arc<Semaphore>,
    asking: Arc<Semaphore>,
}

/// A waiting request. Dropping it releases its slot.
#[derive(Debug)]
pub(super) struct Waiter<'a> {
    waiters: &'a LeaseWaiters,
    group: Arc<str>,
    permits: WaiterPermits,
    has_requested: AtomicBool,
    _slot: Slot,
}

impl Default for LeaseWaiters {
    fn default() -> Self {
        Self { slots: RequestSlots::new(MAX_WAITERS), groups: Mutex::default() }
    }
}

impl LeaseWaiters {
    /// Adds a request to a group. Returns `None` if its team has used up its quota.
    pub(super) fn enter(&self, name: &Arc<str>) -> Option<Waiter<'_>> {
        let slot = self.slots.try_acquire()?;
        let mut groups = self.groups();
        let group = groups
            .entry(name.clone())
            .or_insert_with(|| WaiterGroup { len: 0, permits: WaiterPermits::new() });
        group.len += 1;
        Some(Waiter {
            waiters: self,
            group: name.clone(),
            permits: group.permits.clone(),
            has_requested: false.into(),
            _slot: slot,
        })
    }

    /// Returns the number of waiting requests.
    pub(super) fn len(&self) -> usize {
        self.slots.in_use()
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, WaiterGroup>> {
        self.groups.lock()
    }
}

impl WaiterPermits {
    fn new() -> Self {
        let semaphore = || Arc::new(Semaphore::new(MAX_ACTIVE_WAITERS));
        Self { watching: semaphore(), asking: semaphore() }
    }
}

impl Waiter<'_> {
    /// Waits for a permit to watch for changes. Always returns one, because the semaphores are never closed.
    pub(super) async fn acquire_watch(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.watching.clone().acquire_owned().await.ok()
    }

    /// Waits for a permit to ask the leader.
    pub(super) async fn acquire_request(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.asking.clone().acquire_owned().await.ok()
    }

    /// Returns true if every request of its group has a permit to watch, and one more could.
    pub(super) fn is_group_watching(&self) -> bool {
        self.permits.watching.available_permits() > 0
    }

    pub(super) fn set_requested(&self) {
        self.has_requested.store(true, Ordering::Relaxed);
    }

    /// Returns true if it has asked the leader, which may have granted leases.
    pub(super) fn has_requested(&self) -> bool {
        self.has_requested.load(Ordering::Relaxed)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut groups = self.waiters.groups();
        let Some(group) = groups.get_mut(&self.group) else { return };
        group.len -= 1;
        if group.len == 0 {
            groups.remove(&self.group);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_number_of_waiters_is_limited_and_empty_lines_are_removed() {
        let (waiters, queue) = (LeaseWaiters::default(), Arc::from("q"));
        let slots: Vec<_> = (0..MAX_WAITERS).map(|_| waiters.enter(&queue).unwrap()).collect();
        assert!(waiters.enter(&Arc::from("other")).is_none());
        assert_eq!(waiters.len(), MAX_WAITERS);
        drop(slots);
        assert_eq!((waiters.len(), waiters.groups().len()), (0, 0));
        assert!(waiters.enter(&queue).is_some());
    }

    #[test]
    fn each_line_has_its_own_permits_and_a_released_permit_is_reused() {
        let (waiters, queue) = (LeaseWaiters::default(), Arc::from("q"));
        let slots: Vec<_> = (0..=MAX_ACTIVE_WAITERS).map(|_| waiters.enter(&queue).unwrap()).collect();
        let mut permits: Vec<_> = slots[..MAX_ACTIVE_WAITERS]
            .iter()
            .map(|slot| slot.acquire_watch().now_or_never().flatten().unwrap())
            .collect();
        assert!(slots[MAX_ACTIVE_WAITERS].acquire_watch().now_or_never().is_none(), "it waits for a permit");
        assert!(
            slots[MAX_ACTIVE_WAITERS].acquire_request().now_or_never().is_some(),
            "requests have permits of their own"
        );
        let other = waiters.enter(&Arc::from("other")).unwrap();
        assert!(other.acquire_watch().now_or_never().is_some());
        permits.pop();
        assert!(slots[MAX_ACTIVE_WAITERS].acquire_watch().now_or_never().is_some());
    }
}
