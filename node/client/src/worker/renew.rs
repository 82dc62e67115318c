//! Renews a lease with heartbeats, and says when its work must stop.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::lease_timer::{Grant, LeaseTimer};
use super::{StopReason, span};
use crate::error::describe;
use crate::lease::{heartbeat_call, read, watch_call};
use crate::retry::Backoff;
use crate::{Client, Error};
use campanile_api::lease::{HeartbeatRequest, HeartbeatResponse, LeasedFiring};
use campanile_api::time::DurationText;

/// Time between two requests that wait for a cancellation, and before the first one. Short jobs send none.
const WATCH_DELAY: Duration = Duration::from_millis(400);
/// How long a node holds such a request.
const WATCH_WAIT: Duration = Duration::from_secs(30);
/// Time until the next such request after a node has rejected one. Nodes of older releases do not know it.
const WATCH_PAUSE: Duration = Duration::from_secs(60);
/// Maximum duration of one round over all nodes.
const MAX_ROUND: Duration = Duration::from_secs(60);

/// Sends the heartbeats of one lease.
#[derive(Debug)]
pub(super) struct LeaseRenewer {
    pub(super) client: Arc<Client>,
    pub(super) leased: Arc<LeasedFiring>,
    pub(super) timer: watch::Sender<LeaseTimer>,
    pub(super) stop: watch::Sender<Option<StopReason>>,
}

impl LeaseRenewer {
    /// Creates the renewer of a lease, for work that needs `grace` to stop.
    pub(super) fn new(client: Arc<Client>, grant: &Grant, grace: Duration) -> Self {
        let timer = watch::Sender::new(LeaseTimer::new(grant, grace));
        Self { client, leased: grant.leased.clone(), timer, stop: watch::Sender::new(None) }
    }

    pub(super) fn timer(&self) -> LeaseTimer {
        *self.timer.borrow()
    }

    /// Renews the lease until it is lost, also while the work stops.
    pub(super) async fn run(&self) -> Infallible {
        tokio::join!(self.heartbeats(), self.stop_in_time());
        std::future::pending().await
    }

    /// Waits for a time of the timer, which heartbeats can postpone.
    pub(super) async fn reached(&self, time: fn(&LeaseTimer) -> Instant) {
        while Instant::now() < time(&self.timer()) {
            sleep_until(time(&self.timer())).await;
        }
    }

    /// Enforces the end with the local clock, so that a heartbeat that hangs cannot keep a lost lease.
    async fn stop_in_time(&self) {
        self.reached(LeaseTimer::stop_at).await;
        let reason = self.timer().reason();
        self.stop_for(reason, reason.as_str());
    }

    async fn heartbeats(&self) {
        let watching = self.watch();
        tokio::pin!(watching);
        loop {
            tokio::select! {
                () = sleep_until(self.timer().next_heartbeat()) => {}
                () = &mut watching => watching.set(self.watch()),
            }
            if !self.heartbeat().await {
                return;
            }
        }
    }

    /// Waits until a node says that the work must stop. A heartbeat then decides, because that node may lag behind.
    async fn watch(&self) {
        let mut backoff = Backoff::default();
        while self.stop.borrow().is_none() {
            sleep(WATCH_DELAY).await;
            let Ok(call) = watch_call(&self.leased.lease, WATCH_WAIT) else { break };
            let response = self.client.send_to_each(&call, (Instant::now() + MAX_ROUND).into_std()).await;
            match response.and_then(|response| read::<HeartbeatResponse>(&response)) {
                Ok(response) if response.stop => return,
                Ok(_) => backoff = Backoff::default(),
                Err(error) if error.status() == Some(409) => return,
                Err(error) if error.is_retryable() || error.status() == Some(401) => {
                    sleep(backoff.next()).await
                }
                Err(_) => sleep(WATCH_PAUSE).await,
            }
        }
        std::future::pending().await
    }

    /// Renews the lease, and tells the work to stop if the response says so. Returns false if the lease is lost.
    pub(super) async fn heartbeat(&self) -> bool {
        let response = self.renew().await;
        match &response {
            Ok(response) if response.stop => self.stop_for(StopReason::Cancelled, ""),
            Ok(_) => {}
            Err(error) => self.stop_for(StopReason::LeaseLost, &error.to_string()),
        }
        response.is_ok()
    }

    /// Sends a heartbeat, and retries until a node responds. Fails if the lease is lost.
    pub(super) async fn renew(&self) -> Result<HeartbeatResponse, Error> {
        let (firing, mut backoff) = (&self.leased.firing, Backoff::default());
        loop {
            let sent = Instant::now();
            match self.send_heartbeat().await {
                Ok(response) => {
                    self.timer.send_modify(|timer| timer.renew(&response, sent));
                    return Ok(response);
                }
                Err(error) if error.is_lease_lost() => return Err(error),
                // Retry after every error, even a missing permission: the error may be temporary.
                Err(error) => tracing::debug!(firing, error = describe(&error), "heartbeat failed, retrying"),
            }
            sleep(backoff.next()).await;
        }
    }

    async fn send_heartbeat(&self) -> Result<HeartbeatResponse, Error> {
        let timer = self.timer();
        let request = HeartbeatRequest { ttl: Some(DurationText(span(timer.ttl()))) };
        let call = heartbeat_call(&self.leased.lease, &request)?
            .attempt_timeout(timer.attempt_timeout().min(self.client.rpc_timeout()));
        read(&self.client.send_to_each(&call, (Instant::now() + MAX_ROUND).into_std()).await?)
    }

    /// Tells the work to stop. The first reason stays, except that the loss of the lease replaces a cancellation.
    fn stop_for(&self, reason: StopReason, why: &str) {
        let is_new = self.stop.send_if_modified(|stop| {
            let is_new = stop.is_none_or(|earlier| reason.is_lost() && !earlier.is_lost());
            if is_new {
                *stop = Some(reason);
            }
            is_new
        });
        let LeasedFiring { firing, schedule, attempt, fencing_token, .. } = &*self.leased;
        if is_new && reason.is_lost() {
            tracing::warn!(firing, schedule, attempt, fencing_token, why, "lease lost, cancelling the job");
        } else if is_new {
            tracing::info!(firing, attempt, "cancellation requested");
        }
    }
}
