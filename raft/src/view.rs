//! The machine as of the last applied entry, for all readers, and a signal when it changes.
//!
//! Only [`crate::state_machine`] publishes here. A reader takes a whole machine and may keep it. The signal carries
//! only an index, so a reader that misses one loses nothing.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::primitives::id::LogIndex;
use parking_lot::RwLock;

use crate::runtime::watch;

/// The machine as of the last applied entry.
#[derive(Debug)]
pub struct AppliedState {
    machine: RwLock<Arc<Machine>>,
    applied: watch::Sender<LogIndex>,
}

impl AppliedState {
    pub fn new(machine: Machine) -> Self {
        let applied = watch::Sender::new(machine.applied());
        Self { machine: RwLock::new(Arc::new(machine)), applied }
    }

    /// Returns the machine. Holds the lock only to copy a pointer.
    pub fn machine(&self) -> Arc<Machine> {
        Arc::clone(&self.machine.read())
    }

    pub fn applied(&self) -> LogIndex {
        *self.applied.borrow()
    }

    /// Returns a receiver of the last applied index.
    pub fn changes(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    /// Waits until an entry after `index` is applied. Returns the last applied index.
    pub async fn wait_applied_after(&self, index: LogIndex) -> LogIndex {
        let mut changes = self.changes();
        let reached = changes.wait_for(|applied| *applied > index).await.map(|applied| *applied);
        // The sender lives as long as `self`, so the wait cannot fail.
        reached.unwrap_or_else(|_| self.applied())
    }

    /// Publishes a machine. Replaces the machine before it sends the signal, so that a woken reader finds it.
    pub(crate) fn publish(&self, machine: Machine) {
        let applied = machine.applied();
        let machine = Arc::new(machine);
        let old = std::mem::replace(&mut *self.machine.write(), machine);
        self.applied.send_replace(applied);
        // Freeing it can take milliseconds after a large tick, so the lock must not be held.
        drop(old);
    }
}
