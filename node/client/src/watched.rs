//! A shared value whose changes tasks can wait for. Unlike tokio's watch channel, it wakes them in a fixed order, so
//! that a simulation is repeatable.

use std::pin::pin;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Clones share the value.
#[derive(Debug, Default)]
pub(crate) struct Watched<T>(Arc<(Mutex<T>, Notify)>);

impl<T> Watched<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new((Mutex::new(value), Notify::new())))
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.0.0.lock())
    }

    /// Changes the value, and wakes the tasks that wait.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.0.0.lock());
        self.0.1.notify_waiters();
        result
    }

    /// Calls `find` now and after each change, until it returns something.
    pub(crate) async fn wait_for<R>(&self, find: impl Fn(&T) -> Option<R>) -> R {
        loop {
            // Created first, so that it sees a change that happens during the check.
            let changed = pin!(self.0.1.notified());
            if let Some(found) = self.read(&find) {
                return found;
            }
            changed.await;
        }
    }
}

impl<T: Copy> Watched<T> {
    pub(crate) fn get(&self) -> T {
        *self.0.0.lock()
    }
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
