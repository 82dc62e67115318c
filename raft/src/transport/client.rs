//! The client of the peer protocol. Every request has a timeout.
//!
//! It never retries, because only the caller knows whether a repeated request is safe. So errors separate
//! requests that were certainly not handled from those that may have been.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Timestamp;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, Response, StatusCode};
use tokio::time::Instant;

use super::auth::{self, KnownIds, Mismatch, PeerAuth};
use super::network::{Body, Network};
use super::peer_info::Peers;
use super::{Purpose, body_limit};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The address as `host:port`.
    pub address: String,
    /// The id of the receiver, or [`auth::ANY_NODE`] for any node at the address.
    pub node: u64,
}

/// The reason why a request has no valid response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no connection. The request was never sent.
    #[error("cannot connect to {address}: {why}")]
    Unreachable { address: String, why: String },
    /// This node cannot send it yet.
    #[error("not sent: {0}")]
    Withheld(String),
    /// The peer rejected the request or is not ready. The request was not handled.
    #[error("{address} refused with {status}: {why}")]
    Refused { address: String, status: StatusCode, why: String },
    /// The node at this address does not belong to this cluster.
    #[error("{address} is rejected: {why}")]
    Foreign { address: String, why: String },
    /// There was no response in time. The request may have been handled.
    #[error("no answer from {address} within {ttl:?}")]
    Timeout { address: String, ttl: Duration },
    /// The connection failed or the response was invalid. The request may have been handled.
    #[error("the request to {address} failed: {why}")]
    Broken { address: String, why: String },
}

impl CallError {
    /// Returns true if the request was certainly not handled. It is then safe to send it again, also to
    /// another node.
    pub const fn is_unhandled(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Withheld(_) | Self::Refused { .. } | Self::Foreign { .. }
        )
    }
}

/// Sends requests to peers. Cheap to share.
pub struct PeerClient {
    network: Arc<dyn Network>,
    auth: Arc<PeerAuth>,
    peers: Arc<Peers>,
}

impl PeerClient {
    /// Returns a client for the node of `auth`. Records the reports in responses in `peers`.
    pub fn new(network: Arc<dyn Network>, auth: Arc<PeerAuth>, peers: Arc<Peers>) -> Self {
        Self { network, auth, peers }
    }

    pub(crate) fn misdirected_by(&self) -> Option<String> {
        self.auth.misdirected_by()
    }

    /// Returns the random ids that this node knows.
    pub(crate) fn ids(&self) -> &KnownIds {
        self.auth.ids()
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Sends a request and waits for the whole response, at most for `ttl`.
    pub async fn request(
        &self,
        target: &Target,
        purpose: Purpose,
        path: &str,
        body: Bytes,
        ttl: Duration,
    ) -> Result<Bytes, CallError> {
        let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
        let response = self.send(target, purpose, path, body);
        tokio::time::timeout(ttl, response)
            .await
            .unwrap_or_else(|_| Err(CallError::Timeout { address: target.address.clone(), ttl }))
    }

    /// Sends a body of any length and waits for the response, without a timeout.
    pub async fn send(
        &self,
        target: &Target,
        purpose: Purpose,
        path: &str,
        body: Body,
    ) -> Result<Bytes, CallError> {
        let address = &target.address;
        let broken = |why: String| CallError::Broken { address: address.clone(), why };
        let request = self
            .auth
            .add_headers(
                Request::builder().method(Method::POST).uri(format!("http://{address}{path}")),
                target.node,
            )
            .body(body)
            .map_err(|error| CallError::Unreachable { address: address.clone(), why: error.to_string() })?;
        let (started, kept) =
            (Instant::now(), self.peers.update(NodeId(target.node), |peer| peer.contact.kept));
        let response =
            self.network.send(address, purpose, request).await.map_err(|failed| match failed.sent {
                true => broken(failed.why),
                false => CallError::Unreachable { address: address.clone(), why: failed.why },
            })?;
        let foreign = |why: String| CallError::Foreign { address: address.clone(), why };
        self.record(&response, address, started).map_err(|mismatch| foreign(mismatch.to_string()))?;
        let status = response.status();
        if status == StatusCode::OK && target.node != auth::ANY_NODE {
            let [end, kept_now] =
                [auth::LOG_END, auth::LOG_KEPT].map(|name| auth::number(response.headers(), &name));
            let node = NodeId(target.node);
            self.peers.update(node, |peer| peer.contact.reported(node, end, kept_now, kept));
        }
        let bytes = Limited::new(response.into_body(), body_limit(path))
            .collect()
            .await
            .map_err(|error| broken(error.to_string()))?
            .to_bytes();
        let why = || String::from_utf8_lossy(&bytes).into_owned();
        match status {
            StatusCode::OK => Ok(bytes),
            StatusCode::INTERNAL_SERVER_ERROR => Err(broken(why())),
            StatusCode::CONFLICT => Err(foreign(why())),
            _ => Err(CallError::Refused { address: address.clone(), status, why: why() }),
        }
    }

    /// Records the reports of a response, unless it comes from another cluster.
    fn record(&self, response: &Response<Body>, address: &str, started: Instant) -> Result<(), Mismatch> {
        let received = Instant::now();
        let headers = response.headers();
        let node = NodeId(auth::number(headers, &auth::NODE).unwrap_or(auth::ANY_NODE));
        let disk = self.ids().check(headers, node.0, Some(address))?;
        if node.0 == auth::ANY_NODE || response.status() == StatusCode::CONFLICT {
            return Ok(());
        }
        let write_latency = Duration::from_millis(auth::number(headers, &auth::WRITE_LATENCY).unwrap_or(0));
        self.peers.update(node, |peer| {
            peer.disk = disk;
            peer.write_latency = write_latency;
        });
        if let Some(showed) = auth::number(headers, &auth::CLOCK).map(Timestamp::from_millis) {
            self.peers.record_clock(node, showed, received, received - started);
        }
        if let Some(version) = auth::text(headers, &auth::TZ) {
            self.peers.record_tzdb_version(node, version);
        }
        let expires_at = auth::number(headers, &auth::CERTIFICATE_EXPIRES_AT).map(Timestamp::from_millis);
        self.peers.record_certificate_expiry(node, expires_at);
        if let Some(max_format) = auth::number(headers, &auth::MAX_FORMAT_VERSION) {
            self.peers.record_max_format_version(node, FormatVersion(max_format), received);
        }
        if let Some(level) = auth::number(headers, &auth::FORMAT_VERSION) {
            self.peers.record_cluster_format_version(FormatVersion(level));
        }
        Ok(())
    }
}

impl std::fmt::Debug for PeerClient {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("PeerClient").field("auth", &self.auth).finish_non_exhaustive()
    }
}
