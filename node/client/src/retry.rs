//! Retries requests until a deadline, for programs that must survive an election.
//!
//! Only errors that can be temporary are retried; see [`Error::is_retryable`].

use std::time::{Duration, Instant};

use super::runtime::{now, random_bytes};
use super::{ApiRequest, ApiResponse, Client, Error, FailureLog};

/// First wait between two rounds over the endpoints. A planned leadership transfer takes less.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// Maximum wait between two rounds. After an outage, the holder of a lease has 10 s to reach the cluster.
const MAX_WAIT: Duration = Duration::from_secs(2);

impl Client {
    /// Sends a request unchanged to all endpoints, round after round, until one responds.
    ///
    /// Fails immediately if a retry cannot fix the error, and otherwise with the last error at `until`.
    pub(super) async fn send_with_retry(
        &self,
        call: &ApiRequest,
        until: Instant,
    ) -> Result<ApiResponse, Error> {
        let mut backoff = Backoff::default();
        loop {
            let error = match self.send_to_each(call, until).await {
                Ok(response) => return Ok(response),
                Err(error) if error.is_retryable() => error,
                Err(error) => return Err(error),
            };
            let wait = backoff.next();
            if now() + wait >= until {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Like [`Client::send`], but tries until `until`, also while no node accepts connections.
    pub(super) async fn send_until(&self, call: &ApiRequest, until: Instant) -> Result<ApiResponse, Error> {
        // One log for all rounds, so that the error says whether any of them may have acted.
        let (call, mut failed, mut backoff) =
            (self.with_key(call)?, FailureLog::default(), Backoff::default());
        loop {
            if let Some(response) = self.try_each_endpoint(&call, until, &mut failed).await? {
                return Ok(response);
            }
            failed.may_have_acted |=
                failed.problem.as_ref().is_some_and(|last| last.code == "unknown_outcome");
            failed.lost |= failed.may_have_acted;
            let wait = backoff.next();
            if now() + wait >= until {
                return Err(failed.into_error());
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Sends a request unchanged to each endpoint once, starting with the one that responded last.
    ///
    /// Returns the failure of the round. After a temporary error of one node, the next round starts with another one.
    pub(super) async fn send_to_each(&self, call: &ApiRequest, until: Instant) -> Result<ApiResponse, Error> {
        let mut failed = FailureLog::default();
        match self.try_each_endpoint(call, until, &mut failed).await {
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(failed.into_error()),
            Err(error) => {
                if error.is_retryable() {
                    self.prefer_another();
                }
                Err(error)
            }
        }
    }
}

/// Computes the waits between retries. They grow from 100 ms to 2 s. Each is a random time in the upper
/// half of its range, so that many workers do not retry at the same moment.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    tries: u32,
}

impl Backoff {
    /// Returns true if there was at least one wait.
    pub(super) fn has_waited(&self) -> bool {
        self.tries > 0
    }

    /// Returns the number of waits so far.
    pub(super) const fn waits(&self) -> u32 {
        self.tries
    }

    /// Returns the wait before the next retry.
    pub(super) fn next(&mut self) -> Duration {
        let ceiling = FIRST_WAIT.saturating_mul(1 << self.tries.min(10)).min(MAX_WAIT);
        self.tries += 1;
        // Without randomness, use the longest wait.
        let random = random_bytes().map_or(u8::MAX, |[byte]| byte);
        ceiling / 2 + ceiling * u32::from(random) / 510
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_the_maximum_and_stay_in_the_upper_half_of_their_range() {
        let mut backoff = Backoff::default();
        let mut ceiling = FIRST_WAIT;
        for _ in 0..20 {
            let wait = backoff.next();
            assert!(wait >= ceiling / 2 && wait <= ceiling, "{wait:?} of {ceiling:?}");
            ceiling = (ceiling * 2).min(MAX_WAIT);
        }
    }
}
