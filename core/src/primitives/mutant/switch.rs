//! The switch for mutants. There is one per thread, because a simulation runs in one thread.
//!
//! This module also keeps data that only mutants use: the current replica, and the last proposed time of each
//! schedule. For [`Mutant::MarkBeforeCommit`], these times act like watermarks in a store outside of the log.
//! That is how this bug occurs in practice.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use super::Mutant;
use crate::primitives::hash::mix;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;

thread_local! {
    static ON: Cell<Option<Mutant>> = const { Cell::new(None) };
    static REPLICA: Cell<u64> = const { Cell::new(0) };
    static PROPOSED: RefCell<BTreeMap<ScheduleUid, Timestamp>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns true if this bug is active in this thread.
pub fn is_on(mutant: Mutant) -> bool {
    ON.get() == Some(mutant)
}

/// Activates a bug in this thread, or none. Called at the start of a simulation.
pub fn set(mutant: Option<Mutant>) {
    ON.set(mutant);
    PROPOSED.with_borrow_mut(BTreeMap::clear);
}

/// Runs a function with this bug, or without any. Restores the previous setting afterwards, even after a panic.
pub fn with<T>(mutant: Option<Mutant>, run: impl FnOnce() -> T) -> T {
    let before = ON.get();
    let _again = RestoreOnDrop(move || ON.set(before));
    set(mutant);
    run()
}

/// Applies something as this replica.
pub fn as_replica<T>(replica: u64, apply: impl FnOnce() -> T) -> T {
    let before = REPLICA.replace(replica);
    let _again = RestoreOnDrop(move || REPLICA.set(before));
    apply()
}

/// Returns the items in an order that depends on the replica and the index.
pub(super) fn shuffled<T: Clone>(items: &[T], index: LogIndex) -> Vec<T> {
    let seed = mix(REPLICA.get() ^ index.0.rotate_left(32));
    let mut order: Vec<usize> = (0..items.len()).collect();
    order.sort_by_key(|position| mix(seed ^ *position as u64));
    order.into_iter().map(|position| items[position].clone()).collect()
}

pub(super) fn proposed_of(uid: ScheduleUid) -> Option<Timestamp> {
    PROPOSED.with_borrow(|proposed| proposed.get(&uid).copied())
}

pub(super) fn note_proposed(uid: ScheduleUid, scheduled_at: Timestamp) {
    PROPOSED.with_borrow_mut(|proposed| proposed.insert(uid, scheduled_at));
}

/// Calls a function when it is dropped.
struct RestoreOnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for RestoreOnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
