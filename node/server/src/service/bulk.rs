//! Keeps large writes from crowding out other work: limits how many a node processes at once, and delays their log
//! entries while the leader is behind with its ticks.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::primitives::time::{Span, Timestamp};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::Service;

/// The leader counts as behind if a tick has been due for this long.
const MAX_TICK_DELAY: Span = Span::from_millis(20);
/// The longest wait of one log entry. A backlog of hours must not stop all large writes.
const MAX_YIELD: Duration = Duration::from_millis(250);

/// Maximum number of requests with more than 1 MiB at once. Each has up to 64 MiB, and takes several times its
/// size in memory. It also occupies one of the four threads that validate writes.
const MAX_LARGE: usize = 2;
/// How long a further large request waits for a permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Service {
    /// Waits until no tick is overdue. Call it before a large log entry is proposed.
    pub(super) async fn yield_to_ticks(&self) {
        self.replica
            .wait_for_state(Instant::now() + MAX_YIELD, |machine| !is_behind(machine, self.now()))
            .await;
    }
}

fn is_behind(machine: &Machine, now: Timestamp) -> bool {
    machine.due().next_tick().is_some_and(|at| now.since(at) > MAX_TICK_DELAY)
}

/// The permits of a node for large requests.
#[derive(Debug)]
pub(crate) struct LargeRequests(Arc<Semaphore>);

impl Default for LargeRequests {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_LARGE)))
    }
}

impl LargeRequests {
    /// Waits for a permit, at most for 10 seconds. The caller keeps it until the response.
    ///
    /// Fails with `not_ready` if no permit becomes free in time.
    pub(crate) async fn permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        match timeout(PERMIT_TIMEOUT, self.0.clone().acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            // The semaphore is never closed.
            Ok(Err(_)) | Err(_) => Err(Problem::new(
                Code::NotReady,
                format!("this node is busy with {MAX_LARGE} other large requests; try again"),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn a_third_large_request_waits_and_is_then_rejected() {
        tokio::time::pause();
        let large = LargeRequests::default();
        let (first, _second) = (large.permit().await.unwrap(), large.permit().await.unwrap());
        assert_eq!(large.permit().await.unwrap_err().code, Code::NotReady);
        drop(first);
        let _third = large.permit().await.unwrap();
    }
}
