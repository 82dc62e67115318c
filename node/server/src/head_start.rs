//! Makes priorities hold between the webhooks and the jobs of workers in a queue with limits.
//!
//! Workers and nodes ask for leases independently, so a free slot would go to whoever asks first. Therefore each leaves the last
//! lease that the limits allow to a firing of the other kind with a higher priority. Neither knows whether that firing can really
//! start: its host may be down, or it may have no worker. So it gets only a head start, and after one that was in vain, the queue
//! gives none for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::firing::FiringId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Longer than it takes another node to take over the webhooks of a queue, and a worker to ask again.
const HEAD_START: Duration = Duration::from_millis(500);
/// So firings that cannot start cost a queue at most a twentieth of the time of one slot.
const SUSPENDED_FOR: Duration = Duration::from_secs(10);

/// The head starts that the workers or the dispatcher of this node give, by queue.
#[derive(Debug, Default)]
pub(crate) struct HeadStarts(Mutex<BTreeMap<Arc<str>, HeadStart>>);

#[derive(Debug, Clone, Copy)]
struct HeadStart {
    /// `None` while they are suspended.
    firing: Option<FiringId>,
    until: Instant,
}

impl HeadStarts {
    /// Returns for how much longer the last free lease of a queue is left to a firing. Starts that time if the firing is new.
    pub(crate) fn remaining(&self, queue: &Arc<str>, firing: FiringId) -> Duration {
        let (mut queues, now) = (self.0.lock(), Instant::now());
        match queues.get_mut(queue) {
            Some(HeadStart { firing: None, until }) if now < *until => Duration::ZERO,
            Some(known) if known.firing == Some(firing) => {
                let remaining = known.until.saturating_duration_since(now);
                if remaining.is_zero() {
                    *known = HeadStart { firing: None, until: now + SUSPENDED_FOR };
                }
                remaining
            }
            _ => {
                queues.retain(|_, other| now < other.until + SUSPENDED_FOR);
                queues.insert(queue.clone(), HeadStart { firing: Some(firing), until: now + HEAD_START });
                HEAD_START
            }
        }
    }

    /// Returns true if a head start in this queue has lately been in vain.
    pub(crate) fn is_suspended(&self, queue: &str) -> bool {
        self.0.lock().get(queue).is_some_and(|it| it.firing.is_none() && Instant::now() < it.until)
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
    use campanile_core::primitives::time::Timestamp;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_head_start_that_was_in_vain_suspends_the_next_ones() {
        let (head_starts, queue) = (HeadStarts::default(), Arc::from("q"));
        let [first, second, third] = [1, 2, 3].map(|uid| FiringId {
            uid: ScheduleUid(uid),
            scheduled_at: Timestamp::EPOCH,
            run: RerunNumber(0),
        });
        assert_eq!(head_starts.remaining(&queue, first), HEAD_START);
        advance(HEAD_START).await;
        assert_eq!(head_starts.remaining(&queue, second), HEAD_START, "the first one has started");
        advance(HEAD_START).await;
        assert_eq!(head_starts.remaining(&queue, second), Duration::ZERO);
        assert_eq!(head_starts.remaining(&queue, third), Duration::ZERO);
        assert!(head_starts.is_suspended("q") && !head_starts.is_suspended("other"));
        advance(SUSPENDED_FOR).await;
        assert_eq!(head_starts.remaining(&queue, second), HEAD_START);
    }
}
