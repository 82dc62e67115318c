//! Renews a lease with heartbeats, and says when its work must stop.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use campanile_core::primitives::time::Span;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::StopReason;
use super::lease_timer::{Grant, LeaseTimer};
use super::suspension::SuspensionWatch;
use crate::error::describe;
use crate::lease::{heartbeat_call, read, watch_call};
use crate::retry::Backoff;
use crate::watched::Watched;
use crate::{Client, Error};
use campanile_api::lease::{HeartbeatRequest, HeartbeatResponse, LeasedFiring, STARTING};
use campanile_api::time::DurationText;

/// Time between two requests that wait for a cancellation, and before the first one. Short jobs send none.
const WATCH_DELAY: Duration = Duration::from_millis(400);
/// How long a node holds such a request.
const WATCH_WAIT: Duration = Duration::from_secs(30);
/// Time until the next such request after a node or a proxy has rejected one.
const WATCH_PAUSE: Duration = Duration::from_secs(60);
/// How soon a suspension of the machine is noticed after its end.
const SUSPENSION_CHECK: Duration = Duration::from_millis(500);
/// Maximum duration of one round over all nodes.
const MAX_ROUND: Duration = Duration::from_secs(60);

/// Sends the heartbeats of one lease.
#[derive(Debug)]
pub(super) struct LeaseRenewer {
    pub(super) client: Arc<Client>,
    pub(super) leased: Arc<LeasedFiring>,
    pub(super) timer: Watched<LeaseTimer>,
    pub(super) stop: Watched<Option<StopReason>>,
    /// False until the job starts. No heartbeat revives a lease that has ended before.
    pub(super) has_started: AtomicBool,
    /// The suspension that `timer` has not counted yet.
    suspension: Mutex<SuspensionWatch>,
}

impl LeaseRenewer {
    /// Creates the renewer of a lease, for work that needs `grace` to stop.
    pub(super) fn new(client: Arc<Client>, grant: &Grant, grace: Duration) -> Self {
        let timer = Watched::new(LeaseTimer::new(grant, grace));
        let suspension = Mutex::new(SuspensionWatch::start());
        Self {
            client,
            leased: grant.leased.clone(),
            timer,
            stop: Watched::new(None),
            has_started: false.into(),
            suspension,
        }
    }

    pub(super) fn timer(&self) -> LeaseTimer {
        let mut suspension = self.suspension.lock();
        let suspended = suspension.suspended();
        if !suspended.is_zero() {
            *suspension = SuspensionWatch::start();
            self.timer.update(|timer| timer.count_suspension(suspended));
        }
        self.timer.get()
    }

    /// Renews the lease until it is lost, also while the work stops.
    pub(super) async fn run(&self) -> Infallible {
        tokio::join!(self.heartbeats(), self.stop_in_time());
        std::future::pending().await
    }

    /// Waits for a time of the timer, which heartbeats can postpone, and a suspension can bring forward.
    pub(super) async fn reached(&self, time: fn(&LeaseTimer) -> Instant) {
        while Instant::now() < time(&self.timer()) {
            sleep_until(time(&self.timer()).min(Instant::now() + SUSPENSION_CHECK)).await;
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
                biased;
                () = self.reached(LeaseTimer::next_heartbeat) => {}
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
        while self.stop.get().is_none() {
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
            let (sent, suspension) = (Instant::now(), SuspensionWatch::start());
            match self.send_heartbeat(sent, backoff.waits()).await {
                Ok(response) => {
                    let mut timer = self.timer();
                    timer.renew(&response, suspension.correct(sent));
                    self.timer.update(|current| *current = timer);
                    return Ok(response);
                }
                Err(error) if error.is_lease_lost() => return Err(error),
                // Retry after every error, even a missing permission: the error may be temporary.
                Err(error) => tracing::debug!(firing, error = describe(&error), "heartbeat failed, retrying"),
            }
            sleep(backoff.next()).await;
        }
    }

    pub(super) fn request_at(&self, now: Instant) -> HeartbeatRequest {
        HeartbeatRequest { ttl: Some(DurationText(Span::from(self.timer().ttl_at(now)))) }
    }

    async fn send_heartbeat(&self, now: Instant, failed_rounds: u32) -> Result<HeartbeatResponse, Error> {
        let timer = self.timer();
        let mut call = heartbeat_call(&self.leased.lease, &self.request_at(now))?
            .attempt_timeout(timer.attempt_timeout(failed_rounds).min(self.client.timeout()));
        call.prefer = (!self.has_started.load(Ordering::Relaxed)).then(|| STARTING.to_owned());
        read(&self.client.send_to_each(&call, (Instant::now() + MAX_ROUND).into_std()).await?)
    }

    /// Tells the work to stop. The first reason stays, except that the loss of the lease replaces a cancellation.
    fn stop_for(&self, reason: StopReason, why: &str) {
        let is_new = self.stop.update(|stop| {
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;
    use crate::{ClientTls, Endpoint, Options};

    #[tokio::test(start_paused = true)]
    async fn exclusive_work_stops_when_the_machine_wakes_up_after_the_end_of_its_lease() {
        let silent_node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoints = vec![Endpoint::parse(&silent_node.local_addr().unwrap().to_string()).unwrap()];
        let options = Options { endpoints, token: None, timeout: MAX_ROUND, tls: ClientTls::default() };
        let leased = json!({"lease": "lse_1", "firing": "frg_1", "schedule": "a/b", "uid": "u", "revision": 1, "queue": "q",
            "scheduled_at": "2026-12-01T12:00:00Z", "run": 0, "kind": "scheduled", "attempt": 1, "fencing_token": 1,
            "started_at": "2026-12-01T12:00:00Z", "until": "2026-12-01T12:00:08Z", "deadline": "2026-12-02T12:00:00Z"});
        let (leased, now) = (Arc::new(serde_json::from_str(&leased.to_string()).unwrap()), Instant::now());
        let grant =
            Grant { leased, ttl: Duration::from_secs(8), has_auto_ttl: false, sent: now, received: now };
        let renewer = LeaseRenewer::new(Arc::new(Client::new(options).unwrap()), &grant, Duration::ZERO);
        let suspend = async {
            sleep(Duration::from_secs(1)).await;
            *renewer.suspension.lock() = SuspensionWatch::after(Duration::from_secs(9));
        };
        tokio::join!(renewer.stop_in_time(), suspend);
        assert!(now.elapsed() <= Duration::from_secs(1) + SUSPENSION_CHECK, "{:?}", now.elapsed());
        assert_eq!(renewer.stop.get(), Some(StopReason::Expired));
        assert!(renewer.timer().kill_at() <= Instant::now());
    }
}
