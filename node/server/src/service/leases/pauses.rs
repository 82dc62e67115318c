//! Notices that this process was paused, for example with its virtual machine.
//!
//! A request that the node reads right after a pause can be of any age. Its worker may have repeated it on another node, and
//! moved on.

use std::sync::Arc;
use std::time::Duration;

use campanile_raft::runtime::{self, poll_interval};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

const INTERVAL: Duration = Duration::from_millis(250);
/// A task that wakes up this late was paused.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The node has read the requests that were waiting within this time after a pause.
const CATCH_UP: Duration = Duration::from_secs(1);

pub(super) struct PauseDetector(Arc<Mutex<Wakeups>>);

struct Wakeups {
    next: Instant,
    resumed: Option<Instant>,
}

impl PauseDetector {
    /// Starts a task that ends with the detector.
    pub(super) fn start() -> Self {
        let wakeups = Arc::new(Mutex::new(Wakeups { next: Instant::now(), resumed: None }));
        let weak = Arc::downgrade(&wakeups);
        runtime::spawn(async move {
            while let Some(next) = weak.upgrade().map(|wakeups| Self(wakeups).wake_up()) {
                sleep_until(next).await;
            }
        });
        Self(wakeups)
    }

    /// Returns true if the process has just resumed. A request can be handled before the task has woken up.
    pub(super) fn has_just_resumed(&self) -> bool {
        let wakeups = self.0.lock();
        wakeups.next.elapsed() > MIN_PAUSE || wakeups.resumed.is_some_and(|at| at.elapsed() < CATCH_UP)
    }

    /// Returns the time of the next call.
    fn wake_up(&self) -> Instant {
        let mut wakeups = self.0.lock();
        if wakeups.next.elapsed() > MIN_PAUSE {
            wakeups.resumed = Some(Instant::now());
        }
        wakeups.next = Instant::now() + poll_interval(INTERVAL);
        wakeups.next
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_noticed_before_and_after_the_task_wakes_up() {
        let detector = PauseDetector::start();
        sleep(Duration::from_secs(10)).await;
        assert!(!detector.has_just_resumed());
        advance(Duration::from_secs(5)).await;
        assert!(detector.has_just_resumed());
        sleep(CATCH_UP / 2).await;
        assert!(detector.has_just_resumed());
        sleep(CATCH_UP).await;
        assert!(!detector.has_just_resumed());
    }
}
