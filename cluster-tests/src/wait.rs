//! Waits for a condition, with a deadline.
//!
//! Tests wait only for conditions that they can observe, such as a response, a row or the exit of a process. They never
//! sleep and hope that something has happened.

use std::time::Duration;

use tokio::time::{Instant, sleep};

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
