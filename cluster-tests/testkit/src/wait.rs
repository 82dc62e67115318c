//! Waits for a condition, with a deadline.
//!
//! Tests wait only for conditions that they can observe, such as a response, a row or the exit of a process. They never
//! sleep and hope that something has happened.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How long a test waits unless it names a time. Only a test that fails waits that long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two checks; short enough for measurements in tenths of a second.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `check` until it returns a value; returns `None` at the deadline.
pub async fn poll_until<T>(within: Duration, mut check: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + within;
    loop {
        if let Some(found) = check().await {
            return Some(found);
        }
        if Instant::now() >= deadline {
            return None;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// As [`poll_until`], but panics at the deadline. `what` describes the condition in that message.
pub async fn wait_for<T>(what: &str, within: Duration, check: impl AsyncFnMut() -> Option<T>) -> T {
    match poll_until(within, check).await {
        Some(found) => found,
        None => panic!("after {within:?} still waiting for: {what}"),
    }
}

/// Waits until `condition` holds. Panics after [`TIMEOUT`].
pub async fn until(condition: impl Fn() -> bool) {
    // Not through `wait_for`: the compiler cannot prove that the future of an async closure is `Send`, and handlers wait too.
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "after {TIMEOUT:?} still waiting for a condition");
        sleep(CHECK_INTERVAL).await;
    }
}

/// The same functions for tests without an async runtime.
pub mod blocking {
    use std::time::{Duration, Instant};

    use super::{CHECK_INTERVAL, TIMEOUT};

    pub fn poll_until<T>(within: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + within;
        loop {
            let started = Instant::now();
            let found = check();
            if found.is_some() || Instant::now() >= deadline {
                return found;
            }
            // A check that starts a process must leave CPU time to what it waits for.
            std::thread::sleep(started.elapsed().max(CHECK_INTERVAL));
        }
    }

    #[track_caller]
    pub fn wait_for<T>(what: &str, within: Duration, check: impl FnMut() -> Option<T>) -> T {
        let Some(found) = poll_until(within, check) else {
            panic!("after {within:?} still waiting for: {what}")
        };
        found
    }

    #[track_caller]
    pub fn until(condition: impl Fn() -> bool) {
        wait_for("a condition", TIMEOUT, || condition().then_some(()));
    }
}
