//! Typed requests of a worker: lease firings, send heartbeats, settle.
//!
//! Each request is retried on all endpoints until a time set by the caller. Lease and settle requests keep
//! their `Idempotency-Key`, so that a lost response neither takes two leases nor settles twice. Heartbeats
//! need no key, because repeating them changes nothing.

use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::runtime::now;
use super::{ApiRequest, ApiResponse, Client, Error};
use campanile_api::lease::{
    HeartbeatRequest, HeartbeatResponse, HeartbeatWithCheckpoint, LeaseRequest, LeasedFiring, SettleRequest,
    SettleResponse,
};
use campanile_api::lease_batch::SettleBatch;
use campanile_api::output::{OutputPart, OutputProgress};
use campanile_api::payload::Payload;

/// Maximum time for a node to run one command, including forwarding to the leader.
pub(super) const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time for a node to store a part of an output. It needs no other node for this.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Leases firings of a queue, and waits for new ones as long as the request allows.
    ///
    /// A lease starts before this function returns. Measure it from before the call, as
    /// [`worker`](super::worker) does.
    ///
    /// # Errors
    /// Returns an invalid request or a missing permission at once, and the last other error at `until`.
    pub async fn lease(
        &self,
        queue: &str,
        request: &LeaseRequest,
        until: Instant,
    ) -> Result<Vec<LeasedFiring>, Error> {
        read(&self.send_with_retry(&self.lease_call(queue, request)?, until).await?)
    }

    /// Extends a lease while its job is running.
    ///
    /// # Errors
    /// [`Error::is_lease_lost`] returns true if the lease is lost: the job must stop. Otherwise see
    /// [`Client::lease`].
    pub async fn heartbeat(
        &self,
        lease: &str,
        request: &HeartbeatRequest,
        until: Instant,
    ) -> Result<HeartbeatResponse, Error> {
        read(
            &self
                .send_with_retry(&heartbeat_call(lease, request)?.attempt_timeout(self.rpc_timeout()), until)
                .await?,
        )
    }

    /// Stores a checkpoint with a heartbeat. `sequence` lets the cluster ignore a copy that arrives after a later one.
    pub(crate) async fn save_checkpoint(
        &self,
        lease: &str,
        checkpoint: &Payload,
        sequence: u32,
        until: Instant,
    ) -> Result<(), Error> {
        let mut request = HeartbeatWithCheckpoint::default();
        request.checkpoint = checkpoint.clone();
        // As text, so that numbers keep all digits.
        let text = serde_json::to_string(&request).expect("a JSON text serializes");
        let mut call = ApiRequest::post_text(
            format!("/v1/leases/{}/heartbeat", segment(lease)?),
            text,
            "application/json",
        );
        call.prefer = Some(format!("sequence={sequence}"));
        self.send_with_retry(&call.raw().attempt_timeout(self.rpc_timeout()), until).await.map(drop)
    }

    /// Reports the outcome of a job. Repeating the call returns the same response.
    ///
    /// # Errors
    /// [`Error::is_lease_lost`] returns true if the lease was lost: the outcome has no effect. Otherwise
    /// see [`Client::lease`].
    pub async fn settle(
        &self,
        lease: &str,
        request: &SettleRequest,
        until: Instant,
    ) -> Result<SettleResponse, Error> {
        // Leave time for other nodes if this one hangs.
        let left = until.saturating_duration_since(now());
        let timeout = (left / 6).max(Duration::from_millis(500)).min(self.rpc_timeout());
        read(&self.send_with_retry(&self.settle_call(lease, request)?.attempt_timeout(timeout), until).await?)
    }

    /// Uploads a part of the output of an attempt to the first node that responds. If the node does not have all bytes
    /// before it, `skip` leaves them out; otherwise nothing is stored.
    ///
    /// # Errors
    /// As [`Client::heartbeat`]. Returns every error at once.
    pub async fn write_output(
        &self,
        lease: &str,
        part: OutputPart,
        skip: bool,
        until: Instant,
    ) -> Result<OutputProgress, Error> {
        let call = ApiRequest::put_bytes(format!("/v1/leases/{}/output", segment(lease)?), part.bytes)
            .query("offset", &part.offset)
            .query_if("skip", skip.then_some(true))
            .raw()
            .attempt_timeout(UPLOAD_TIMEOUT);
        read(&self.send_to_each(&call, until).await?)
    }

    /// Returns the time limit for one command on one node. Never longer than the client's timeout.
    pub(super) fn rpc_timeout(&self) -> Duration {
        RPC_TIMEOUT.min(self.options.timeout)
    }

    /// Returns a report that can be retried.
    pub(super) fn settle_call(&self, lease: &str, request: &SettleRequest) -> Result<ApiRequest, Error> {
        self.with_key(
            &ApiRequest::post(format!("/v1/leases/{}/settle", segment(lease)?), body(request)?).raw(),
        )
    }

    /// Returns the request that gives back a lease whose job has not started. It can be retried.
    pub(super) fn requeue_call(&self, lease: &str) -> Result<ApiRequest, Error> {
        self.with_key(&ApiRequest::post(format!("/v1/leases/{}/requeue", segment(lease)?), json!({})))
    }

    /// Returns a request with several reports that can be retried.
    pub(super) fn batch_call(&self, queue: &str, batch: &SettleBatch) -> Result<ApiRequest, Error> {
        self.with_key(&ApiRequest::post(format!("/v1/queues/{}/settle", segment(queue)?), body(batch)?).raw())
    }

    /// Returns a lease request that can be retried.
    pub(super) fn lease_call(&self, queue: &str, request: &LeaseRequest) -> Result<ApiRequest, Error> {
        let wait = Duration::from_millis(request.wait.0.as_millis());
        let path = format!("/v1/queues/{}/lease", segment(queue)?);
        self.with_key(
            &ApiRequest::post(path, body(request)?).raw().attempt_timeout(wait + self.rpc_timeout()),
        )
    }
}

/// Returns a heartbeat request that can be retried.
pub(super) fn heartbeat_call(lease: &str, request: &HeartbeatRequest) -> Result<ApiRequest, Error> {
    Ok(ApiRequest::post(format!("/v1/leases/{}/heartbeat", segment(lease)?), body(request)?).raw())
}

/// Returns the request that waits until the holder of a lease must stop.
pub(super) fn watch_call(lease: &str, wait: Duration) -> Result<ApiRequest, Error> {
    let call = ApiRequest::get(format!("/v1/leases/{}", segment(lease)?));
    Ok(call.query("wait", &format!("{}ms", wait.as_millis())).raw().attempt_timeout(wait + RPC_TIMEOUT))
}

/// Returns the request that lists the leases of a session.
pub(super) fn session_call(queue: &str, session: &str) -> Result<ApiRequest, Error> {
    Ok(ApiRequest::get(format!("/v1/queues/{}/sessions/{session}", segment(queue)?)).raw())
}

/// Returns the request that takes a worker off the list of a queue.
pub(super) fn sign_off_call(queue: &str, worker: &str) -> Result<ApiRequest, Error> {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    let encoded = utf8_percent_encode(worker, ESCAPED);
    if matches!(worker, "." | "..") {
        return Err(Error::InvalidConfig(format!("{worker:?} cannot be part of a path")));
    }
    Ok(ApiRequest::delete(format!("/v1/queues/{}/workers/{encoded}", segment(queue)?)))
}

/// Parses a response.
pub(super) fn read<T: DeserializeOwned>(response: &ApiResponse) -> Result<T, Error> {
    parse(response.body.as_str().unwrap_or_default())
}

/// Parses a part of a response.
pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| {
        Error::InvalidConfig(format!("the node's response has an unexpected format: {error}"))
    })
}

fn body(request: &impl Serialize) -> Result<Value, Error> {
    serde_json::to_value(request)
        .map_err(|error| Error::InvalidConfig(format!("the request cannot be written as JSON: {error}")))
}

/// Checks a queue name or an id, because it becomes part of a URL path.
pub(super) fn segment(text: &str) -> Result<&str, Error> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b'~');
    if matches!(text, "" | "." | "..") || !text.bytes().all(plain) {
        return Err(Error::InvalidConfig(format!("{text:?} is not a queue name or an id")));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_that_would_change_the_path_are_rejected() {
        for good in ["batch", "lse_0123abc", "a.b-c_d"] {
            assert_eq!(segment(good), Ok(good));
        }
        for bad in ["", ".", "..", "a/b", "a?b", "a b", "a%2fb", "ä"] {
            assert!(segment(bad).is_err(), "{bad:?}");
        }
    }
}
