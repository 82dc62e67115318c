//! Tells a read on a blocking thread that its client has left, so that it frees the thread for others.
//!
//! The flag belongs to the thread, because the reads of the ledger that check it are many calls below the request.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_api::problem::{Code, Problem};

thread_local! {
    static CURRENT: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// Cancels its work when it is dropped.
pub(crate) struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Removes the flag from the thread, also after a panic.
struct Scope;

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(None);
    }
}

/// Returns `work` as a function in which [`is_cancelled`] becomes true once the guard is dropped.
pub(crate) fn cancellable<T>(work: impl FnOnce() -> T) -> (impl FnOnce() -> T, CancelOnDrop) {
    let flag = Arc::new(AtomicBool::new(false));
    let guard = CancelOnDrop(flag.clone());
    let work = move || {
        CURRENT.set(Some(flag));
        let _scope = Scope;
        work()
    };
    (work, guard)
}

/// Returns true if nobody waits for the work of this thread any more.
pub(crate) fn is_cancelled() -> bool {
    CURRENT.with_borrow(|flag| flag.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)))
}

/// Fails if [`is_cancelled`]. No client sees that error.
pub(crate) fn check() -> Result<(), Problem> {
    if is_cancelled() { Err(Problem::new(Code::NotReady, "the client has left")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_work_of_a_dropped_guard_is_cancelled() {
        let ((waited_for, _guard), (abandoned, guard)) =
            (cancellable(is_cancelled), cancellable(is_cancelled));
        drop(guard);
        assert_eq!((abandoned(), is_cancelled(), waited_for()), (true, false, false));
    }
}
