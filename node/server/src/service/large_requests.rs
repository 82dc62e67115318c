//! Limits how many large requests a node processes at once.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use campanile_api::problem::{Code, Problem};

/// Maximum number of requests with more than 1 MiB at once. Each has up to 64 MiB, and takes several times its
/// size in memory. It also occupies one of the four threads that validate writes.
const MAX_LARGE: usize = 2;
/// How long another one waits.
const WAIT: Duration = Duration::from_secs(10);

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
    /// Fails with `not_ready` if other large requests take longer.
    pub(crate) async fn permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        match timeout(WAIT, self.0.clone().acquire_owned()).await {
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
