//! Counts the requests in flight under one limit, by namespace and by schedule.
//!
//! A few schedules whose receivers hang can hold all permits of their namespace for minutes. So a schedule without a request in
//! flight can start one above the limit. The number of such schedules has that limit too. Otherwise ten thousand jobs that are
//! due together would all be sent at once.

use std::collections::HashMap;
use std::sync::Arc;

use campanile_core::collections::fair_semaphore::FairSemaphore;
use campanile_core::primitives::id::ScheduleUid;

/// The permits of a node, or those for one host.
#[derive(Debug, Default)]
pub(super) struct Permits {
    pub(super) requests: FairSemaphore,
    /// Has one permit for each schedule with a request in flight.
    schedules: FairSemaphore,
    by_schedule: HashMap<ScheduleUid, usize>,
}

impl Permits {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            requests: FairSemaphore::new(limit),
            schedules: FairSemaphore::new(limit),
            by_schedule: HashMap::new(),
        }
    }

    /// Returns how many more requests the schedules of a namespace can start at most.
    pub(super) fn available(&self, namespace: &str) -> usize {
        self.requests.available(namespace).max(self.schedules.available(namespace))
    }

    /// Returns how many more requests one schedule can start.
    pub(super) fn available_to(&self, namespace: &str, uid: ScheduleUid) -> usize {
        let can_start_first = self.held_by(uid) == 0 && self.schedules.available(namespace) > 0;
        self.requests.available(namespace).max(usize::from(can_start_first))
    }

    pub(super) fn held_by(&self, uid: ScheduleUid) -> usize {
        self.by_schedule.get(&uid).copied().unwrap_or(0)
    }

    pub(super) fn acquire(&mut self, namespace: &Arc<str>, uid: ScheduleUid) {
        assert!(self.available_to(namespace, uid) > 0, "a schedule takes more than its share");
        self.requests.acquire_unchecked(namespace);
        let held = self.by_schedule.entry(uid).or_default();
        if *held == 0 {
            self.schedules.acquire_unchecked(namespace);
        }
        *held += 1;
    }

    pub(super) fn release(&mut self, namespace: &str, uid: ScheduleUid) {
        self.requests.release(namespace);
        let held = self.by_schedule.get_mut(&uid).expect("the schedule holds a permit");
        *held -= 1;
        if *held == 0 {
            self.by_schedule.remove(&uid);
            self.schedules.release(namespace);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(permits: &mut Permits, namespace: &Arc<str>, uids: impl Iterator<Item = u64>) {
        for uid in uids.map(ScheduleUid) {
            if permits.available_to(namespace, uid) > 0 {
                permits.acquire(namespace, uid);
            }
        }
    }

    #[test]
    fn a_schedule_without_a_request_starts_one_while_others_hold_all_permits() {
        let (mut permits, namespace) = (Permits::new(64), Arc::from("shop"));
        fill(&mut permits, &namespace, (0..200).map(|n| n % 2));
        assert_eq!(permits.available_to(&namespace, ScheduleUid(1)), 0);
        permits.acquire(&namespace, ScheduleUid(2));
        assert_eq!(permits.available_to(&namespace, ScheduleUid(2)), 0);
        permits.release(&namespace, ScheduleUid(2));
        assert_eq!(permits.available_to(&namespace, ScheduleUid(2)), 1);
    }

    #[test]
    fn many_schedules_that_are_due_together_keep_the_limit() {
        let (mut permits, namespace) = (Permits::new(64), Arc::from("shop"));
        fill(&mut permits, &namespace, 0..10_000);
        assert_eq!(permits.requests.taken(), 57);
    }
}
