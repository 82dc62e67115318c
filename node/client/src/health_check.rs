//! Notices a node that has gone silent, while requests wait for it.
//!
//! A timeout cannot tell a dead node from a long poll or a slow cluster. So a client that waits checks the readiness of
//! its node every second, and leaves it only if another node passes the same check sooner. All SDKs follow this rule;
//! see `docs/operations/failover.md`.

use std::future::pending;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Client;

/// Time between two checks, and before the first one.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the node can take before the others are asked.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long it can take after another has responded. Nodes that have stalled together resume in any order.
const MARGIN: Duration = Duration::from_millis(250);
/// Time limit of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a check, which all requests that wait for the endpoint share.
#[derive(Debug, Clone, Copy)]
pub(super) struct HealthCheck {
    ended: Instant,
    replacement: Option<usize>,
}

impl Client {
    /// Waits for a response of an endpoint. Fails with the index of a ready endpoint if this one fails a check first.
    pub(super) async fn while_healthy<T>(
        &self,
        index: usize,
        response: impl Future<Output = T>,
    ) -> Result<T, usize> {
        tokio::select! {
            biased;
            response = response => Ok(response),
            other = self.replacement(index) => {
                self.set_preferred(other);
                Err(other)
            }
        }
    }

    async fn replacement(&self, index: usize) -> usize {
        if self.is_pinned {
            return pending().await;
        }
        let mut since = Instant::now();
        loop {
            sleep_until(since + INTERVAL).await;
            let mut last = self.states[index].last_check.lock().await;
            let check = match *last {
                Some(check) if check.ended > since => check,
                _ => {
                    let replacement = Box::pin(self.check(index)).await;
                    *last.insert(HealthCheck { ended: Instant::now(), replacement })
                }
            };
            match check.replacement {
                Some(other) => return other,
                None => since = check.ended,
            }
        }
    }

    /// Returns another endpoint if that is ready and this one is not.
    async fn check(&self, index: usize) -> Option<usize> {
        let own = self.is_ready(index).shared();
        if timeout(HEAD_START, own.clone()).await == Ok(true) {
            return None;
        }
        let other = tokio::select! {
            biased;
            true = own.clone() => None,
            other = self.first_ready_besides(index, || own.peek().is_none()) => other,
        }?;
        (timeout(MARGIN, own).await != Ok(true)).then_some(other)
    }

    /// Asks the other endpoints again while this one `is_silent`, because they may be electing its successor.
    async fn first_ready_besides(&self, index: usize, is_silent: impl Fn() -> bool) -> Option<usize> {
        let (count, is_silent) = (self.options.endpoints.len(), &is_silent);
        let ask = |other| async move {
            while !self.is_ready(other).await {
                if !is_silent() {
                    return (other, false);
                }
                sleep(MARGIN).await;
            }
            (other, true)
        };
        // A single endpoint can be a load balancer, so it is its own alternative.
        let mut probes: FuturesUnordered<_> =
            (0..count).filter(|other| *other != index || count == 1).map(ask).collect();
        loop {
            if let (other, true) = probes.next().await? {
                return Some(other);
            }
        }
    }

    async fn is_ready(&self, index: usize) -> bool {
        let url = self.options.endpoints[index].join("/readyz", &[("for".into(), "clients".into())]);
        let Ok(response) = self.http.get(url).timeout(PROBE_TIMEOUT).send().await else { return false };
        response.bytes().await.is_ok_and(|body| body == "ok\n")
    }
}
