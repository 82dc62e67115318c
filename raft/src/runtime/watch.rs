//! A watch channel: keeps the last value, and notifies receivers of changes. Like tokio's, but wakes waiters
//! in FIFO order. tokio's order is random.

use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use openraft::async_runtime::watch as traits;
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

/// Sends values. Clones send to the same receivers.
pub struct Sender<T>(Arc<Shared<T>>);

/// Receives values, and tracks which one it has seen.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

/// A borrowed value. Senders wait until it is dropped.
#[derive(Debug)]
pub struct Ref<'a, T>(RwLockReadGuard<'a, T>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("all senders are gone")]
pub struct Closed;

/// The error if there are no receivers. Contains the unsent value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("there are no receivers")]
pub struct NoReceivers<T>(pub T);

struct Shared<T> {
    value: RwLock<T>,
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    changed: Notify,
}

pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Shared<T> {
    fn read(&self) -> Ref<'_, T> {
        Ref(self.value.read())
    }

    fn version(&self) -> u64 {
        let version = self.version.load(Ordering::Acquire);
        #[cfg(test)]
        tests::run_after_load();
        version
    }
}

impl<T> Sender<T> {
    /// Returns a sender without receivers.
    pub fn new(value: T) -> Self {
        Self(Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            changed: Notify::new(),
        }))
    }

    /// Sends a value even if there are no receivers. Returns the previous value.
    pub fn send_replace(&self, mut value: T) -> T {
        self.send_modify(|current| std::mem::swap(current, &mut value));
        value
    }

    /// Sends a value. Fails if there are no receivers. The value is then unchanged.
    pub fn send(&self, value: T) -> Result<(), NoReceivers<T>> {
        if self.0.receivers.load(Ordering::Acquire) == 0 {
            return Err(NoReceivers(value));
        }
        self.send_replace(value);
        Ok(())
    }

    pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            modify(value);
            true
        });
    }

    /// Changes the value in place. Notifies receivers only if `modify` returns true.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let mut value = self.0.value.write();
        if !modify(&mut value) {
            return false;
        }
        // Inside the lock, so that a receiver that sees the new version also finds the new value.
        self.0.version.fetch_add(1, Ordering::Release);
        drop(value);
        self.0.changed.notify_waiters();
        true
    }

    pub fn borrow(&self) -> Ref<'_, T> {
        self.0.read()
    }

    /// Returns a receiver that has seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        self.0.receivers.fetch_add(1, Ordering::AcqRel);
        Receiver { seen: self.0.version(), shared: Arc::clone(&self.0) }
    }
}

impl<T> Receiver<T> {
    /// Returns the current value without marking it as seen.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.shared.read()
    }

    /// Returns the current value and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.shared.read();
        self.seen = self.shared.version();
        value
    }

    /// Waits for an unseen value and marks it as seen. Fails if all senders are gone and there is no unseen value.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        loop {
            let mut changed = pin!(self.shared.changed.notified());
            // From here on, no notification is missed.
            changed.as_mut().enable();
            // Reads the number of senders before the version, because the last sender may send and be dropped
            // in between.
            let has_ended = self.shared.senders.load(Ordering::Acquire) == 0;
            let version = self.shared.version();
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if has_ended {
                return Err(Closed);
            }
            changed.await;
        }
    }

    /// Waits for a value that satisfies `predicate`. Also accepts the current one. Fails if all senders are gone and
    /// the last value does not satisfy it.
    pub async fn wait_for(&mut self, mut predicate: impl FnMut(&T) -> bool) -> Result<Ref<'_, T>, Closed> {
        loop {
            let done = predicate(&*self.borrow_and_update());
            if done {
                return Ok(self.shared.read());
            }
            self.changed().await?;
        }
    }
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receivers.fetch_add(1, Ordering::AcqRel);
        Self { shared: Arc::clone(&self.shared), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::AcqRel);
    }
}

impl<T: std::fmt::Debug> std::fmt::Debug for Sender<T> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Sender").field(&*self.borrow()).finish()
    }
}

impl<T: std::fmt::Debug> std::fmt::Debug for Receiver<T> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Receiver").field(&*self.borrow()).finish()
    }
}

/// The watch type for openraft.
#[derive(Debug)]
pub struct FifoWatch;

impl traits::Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        channel(init)
    }
}

impl<T: OptionalSend + OptionalSync> traits::WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), traits::SendError<T>> {
        Self::send(self, value).map_err(|unwatched| traits::SendError(unwatched.0))
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        Self::send_if_modified(self, modify)
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Self::subscribe(self)
    }
}

impl<T: OptionalSend + OptionalSync> traits::WatchReceiver<FifoWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), traits::RecvError> {
        Self::changed(self).await.map_err(|Closed| traits::RecvError(()))
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.borrow()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        Self::borrow_and_update(self)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use parking_lot::Mutex;
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        static AFTER_LOAD: RefCell<Option<Box<dyn FnOnce()>>> = const { RefCell::new(None) };
    }

    /// Runs the test's callback directly after a receiver has read the version.
    pub(super) fn run_after_load() {
        if let Some(run) = AFTER_LOAD.take() {
            run();
        }
    }

    #[tokio::test]
    async fn a_receiver_gets_the_last_value_even_if_the_sender_is_dropped_during_its_check() {
        let (sender, mut receiver) = channel(0);
        AFTER_LOAD.set(Some(Box::new(move || {
            sender.send_replace(1);
        })));
        assert_eq!(receiver.changed().await, Ok(()));
        assert_eq!(*receiver.borrow(), 1);
        assert_eq!(receiver.changed().await, Err(Closed));
    }

    #[tokio::test]
    async fn receivers_are_woken_in_the_order_in_which_they_started_to_wait() {
        let (sender, receiver) = channel(0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = tokio::task::JoinSet::new();
        for waiter in 0..40 {
            let (mut receiver, order) = (receiver.clone(), Arc::clone(&order));
            tasks.spawn(async move {
                receiver.changed().await.unwrap();
                order.lock().push(waiter);
            });
        }
        tokio::task::yield_now().await;
        sender.send(1).unwrap();
        tasks.join_all().await;
        assert_eq!(*order.lock(), (0..40).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn earlier_values_are_received_and_dropping_the_last_sender_ends_the_wait() {
        let (sender, mut receiver) = channel(0);
        sender.send(7).unwrap();
        receiver.changed().await.unwrap();
        assert_eq!(*receiver.borrow(), 7);
        sender.send_replace(8);
        assert_eq!(*receiver.wait_for(|value| *value == 8).await.unwrap(), 8);
        assert!(!sender.send_if_modified(|_| false));
        let waiting = tokio::spawn(async move { receiver.changed().await });
        tokio::task::yield_now().await;
        drop(sender.clone());
        drop(sender);
        assert_eq!(waiting.await.unwrap(), Err(Closed));
    }

    #[test]
    fn send_fails_without_receivers_but_send_replace_stores_the_value() {
        let (sender, receiver) = channel(0);
        drop(receiver);
        assert_eq!(sender.send(1), Err(NoReceivers(1)));
        assert_eq!((sender.send_replace(2), *sender.borrow()), (0, 2));
    }
}
