//! Reports the outcome of an attempt until the cluster accepts or rejects it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::sleep;

use super::Outcome;
use crate::error::describe;
use crate::lease::read;
use crate::request::RequestBody;
use crate::retry::Backoff;
use crate::runtime::now;
use crate::{Client, Error};
use campanile_api::lease::{LeasedFiring, SettleRequest, SettleResponse};

/// Time for a node to respond to the first try while commits are fast. It leaves time for other nodes, and doubles after each
/// round.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum duration of one round over all nodes.
pub(super) const MAX_ROUND: Duration = Duration::from_secs(60);

/// How long the last report of a client has taken, in milliseconds. Each try of a report is a commit, so a timeout that is too
/// short for slow disks only adds to their work.
#[derive(Debug, Default)]
pub(crate) struct CommitTime(AtomicU64);

impl CommitTime {
    pub(super) fn set(&self, time: Duration) {
        self.0.store(Span::from(time).as_millis(), Ordering::Relaxed);
    }

    /// Returns the time for a node to respond to the first try of a report.
    pub(super) fn first_timeout(&self) -> Duration {
        FIRST_TIMEOUT.max(2 * Duration::from_millis(self.0.load(Ordering::Relaxed)))
    }
}

/// Identifies an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The id of its lease.
    pub lease: String,
    /// The id of its firing.
    pub firing: String,
    /// The name of its schedule.
    pub schedule: String,
    /// Its number.
    pub attempt: u32,
    /// Whether it must not run beside another such attempt of its schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
}

impl From<&LeasedFiring> for Attempt {
    fn from(leased: &LeasedFiring) -> Self {
        let LeasedFiring { lease, firing, schedule, attempt, exclusive, .. } = leased;
        Self {
            lease: lease.clone(),
            firing: firing.clone(),
            schedule: schedule.clone(),
            attempt: *attempt,
            exclusive: *exclusive,
        }
    }
}

#[cfg(test)]
impl Attempt {
    pub(super) fn numbered(firing: &str, attempt: u32) -> Self {
        Self {
            lease: String::new(),
            firing: firing.into(),
            schedule: "default/job".into(),
            attempt,
            exclusive: false,
        }
    }
}

/// Result of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobResult {
    /// The cluster accepted the outcome.
    Settled,
    /// The lease was lost before that.
    Lost,
}

/// Reports an outcome, and retries without a time limit, because a late one can still count.
pub async fn deliver(client: &Client, attempt: &Attempt, outcome: &Outcome) -> JobResult {
    let firing = &attempt.firing;
    let mut details = Map::new();
    details.extend(outcome.started_at.map(|at| ("started_at".to_owned(), at.to_string().into())));
    details.extend(outcome.is_refused.then(|| ("refused".to_owned(), true.into())));
    details.extend(outcome.duration_ms.map(|millis| ("duration".to_owned(), format!("{millis}ms").into())));
    let mut result = settle(client, attempt, outcome.request(), details).await;
    if let Err(error) = &result
        && !error.is_lease_lost()
    {
        // The full report can be too large for a proxy. Send at least the outcome.
        tracing::error!(firing, error = describe(error), "report rejected, sending only the outcome");
        result = settle(client, attempt, &outcome.without_output(), Map::new()).await;
    }
    conclude(attempt, outcome, result.map_err(|why| describe(&why)))
}

/// Gives back a lease whose job has not started, and retries until a node responds.
pub(super) async fn requeue(client: &Client, lease: &str) {
    let Ok(call) = client.requeue_call(lease) else { return };
    let mut backoff = Backoff::default();
    while let Err(error) = client.send_to_each(&call, now() + MAX_ROUND).await
        && error.is_retryable()
    {
        sleep(backoff.next()).await;
    }
}

/// Logs what the cluster has responded to a report.
pub(super) fn conclude(
    reported: &Attempt,
    outcome: &Outcome,
    result: Result<SettleResponse, String>,
) -> JobResult {
    let (Attempt { firing, schedule, attempt, .. }, SettleRequest { outcome, error, .. }) =
        (reported, outcome.request());
    match result {
        Ok(SettleResponse { state, .. }) => {
            tracing::info!(firing, schedule, attempt, ?outcome, error, state, "settled");
            JobResult::Settled
        }
        Err(why) => {
            tracing::warn!(firing, schedule, attempt, ?outcome, error, why, "outcome rejected");
            JobResult::Lost
        }
    }
}

/// Sends a report with one idempotency key until a node responds to it.
async fn settle(
    client: &Client,
    attempt: &Attempt,
    request: &SettleRequest,
    details: Map<String, Value>,
) -> Result<SettleResponse, Error> {
    let mut call = client.settle_call(&attempt.lease, request)?;
    if let Some(RequestBody::Json(Value::Object(body))) = &mut call.body {
        body.extend(details);
    }
    let (mut backoff, mut limit, started) = (Backoff::default(), client.commit_time.first_timeout(), now());
    loop {
        limit = limit.min(client.timeout());
        call = call.attempt_timeout(limit);
        let error = match client.send_to_each(&call, now() + MAX_ROUND).await {
            Ok(response) => {
                client.commit_time.set(now() - started);
                return read(&response);
            }
            Err(error) => error,
        };
        // A token can be replaced or get its permission back, and a proxy can respond in place of a node.
        if !error.is_retryable() && error.status().is_some_and(|status| !matches!(status, 401 | 403)) {
            return Err(error);
        }
        if !backoff.has_waited() {
            tracing::warn!(firing = attempt.firing, error = describe(&error), "report failed, retrying");
        }
        limit *= 2;
        sleep(backoff.next()).await;
    }
}
