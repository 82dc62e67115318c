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
use super::route::Route;

/// Time between two checks, and before the first one.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the node can take before the others are asked.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long it can take after another has responded. Nodes that have stalled together resume in any order.
const MARGIN: Duration = Duration::from_millis(250);
/// Time limit of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a check, which all requests that wait on a route share.
#[derive(Debug, Clone, Copy)]
pub(super) struct HealthCheck {
    ended: Instant,
    replacement: Option<usize>,
}

impl Client {
    /// Checks the node that the next request would use, and moves to another one if only that is ready. Returns true if it
    /// has moved.
    pub async fn prefer_ready_node(&self) -> bool {
        let index = self.preferred();
        let other = Box::pin(self.check(index, &self.states[index].route())).await;
        other.inspect(|other| self.set_preferred(*other)).is_some()
    }

    /// Waits for a response on a route of an endpoint. Fails with the index of a ready endpoint if this one fails a check first.
    pub(super) async fn while_healthy<T>(
        &self,
        index: usize,
        route: &Route,
        response: impl Future<Output = T>,
    ) -> Result<T, usize> {
        tokio::select! {
            biased;
            response = response => Ok(response),
            other = self.replacement(index, route) => {
                self.set_preferred(other);
                Err(other)
            }
        }
    }

    async fn replacement(&self, index: usize, route: &Route) -> usize {
        if self.is_pinned {
            return pending().await;
        }
        let mut since = Instant::now();
        loop {
            sleep_until(since + INTERVAL).await;
            let mut last = route.last_check.lock().await;
            let check = match *last {
                Some(check) if check.ended > since => check,
                _ => {
                    let replacement = Box::pin(self.check(index, route)).await;
                    *last.insert(HealthCheck { ended: Instant::now(), replacement })
                }
            };
            match check.replacement {
                Some(other) => return other,
                None => since = check.ended,
            }
        }
    }

    /// Returns another endpoint if that is ready and this one is not. It can also be the same one at another address.
    async fn check(&self, index: usize, route: &Route) -> Option<usize> {
        let own = self.is_ready(index, route.clone()).shared();
        if timeout(HEAD_START, own.clone()).await == Ok(true) {
            return None;
        }
        let (other, route) = tokio::select! {
            biased;
            true = own.clone() => None,
            other = self.first_ready_besides(index, route, || own.peek().is_none()) => other,
        }?;
        if timeout(MARGIN, own).await == Ok(true) {
            return None;
        }
        self.states[other].set_route(route);
        Some(other)
    }

    /// Asks the other nodes again while this one `is_silent`, because they may be electing its successor.
    async fn first_ready_besides(
        &self,
        index: usize,
        own: &Route,
        is_silent: impl Fn() -> bool,
    ) -> Option<(usize, Route)> {
        let is_silent = &is_silent;
        let ask = |(other, route): (usize, Route)| async move {
            while !self.is_ready(other, route.clone()).await {
                if !is_silent() {
                    return None;
                }
                sleep(MARGIN).await;
            }
            Some((other, route))
        };
        let mut probes: FuturesUnordered<_> = self.alternatives(index, own).into_iter().map(ask).collect();
        loop {
            if let Some(ready) = probes.next().await? {
                return Some(ready);
            }
        }
    }

    /// Returns the other endpoints, and the other addresses of this one.
    fn alternatives(&self, index: usize, own: &Route) -> Vec<(usize, Route)> {
        let others = self.states.iter().enumerate().filter(|(other, _)| *other != index);
        let mut all: Vec<_> = others.map(|(other, state)| (other, state.route())).collect();
        all.extend(own.alternatives().map(|route| (index, route)));
        // A single address can be a load balancer, so it is its own alternative.
        if all.is_empty() { vec![(index, own.clone())] } else { all }
    }

    async fn is_ready(&self, index: usize, route: Route) -> bool {
        let url = self.options.endpoints[index].join("/readyz", &[("for".into(), "clients".into())]);
        let probe = route.http.get(url).timeout(PROBE_TIMEOUT);
        let Ok(response) = self.execute(probe, PROBE_TIMEOUT).await else { return false };
        response.bytes().await.is_ok_and(|body| body == "ok\n")
    }
}
