//! Authorizes requests by their headers.
//!
//! A node whose disk was wiped returns with another id at the same address. Requests for the old id must be
//! rejected before openraft receives them, because openraft assumes that the log of an id never disappears.
//! But such a request proves that a cluster exists, so the node remembers the address of its sender.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use campanile_core::model::identities::RandomId;
use campanile_core::primitives::id::NodeId;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{StatusCode, http};
use parking_lot::Mutex;

use crate::view::AppliedState;

/// The version of the wire protocol. Peers with another version are rejected. Within a version, each message
/// has its own schema number.
pub const WIRE_VERSION: u8 = 2;

pub const WIRE: HeaderName = HeaderName::from_static("campanile-wire");
pub const CLUSTER: HeaderName = HeaderName::from_static("campanile-cluster");
/// The id of the sender, or 0 if it has none.
pub const FROM: HeaderName = HeaderName::from_static("campanile-from");
/// The peer address of the sender. It may be omitted.
pub const FROM_ADDRESS: HeaderName = HeaderName::from_static("campanile-from-address");
/// The id of the receiver, or 0 for any node at this address.
pub const TO: HeaderName = HeaderName::from_static("campanile-to");
/// The wall clock of the responding node, in milliseconds.
pub const CLOCK: HeaderName = HeaderName::from_static("campanile-clock");
/// The version of the responding node's tz data. Omitted if it is unknown.
pub const TZ: HeaderName = HeaderName::from_static("campanile-tz");
/// The newest format version that the responding node can read. Every release sends it.
pub const MAX_FORMAT_VERSION: HeaderName = HeaderName::from_static("campanile-max-format");
/// The format version that the responding node's machine writes. Omitted until its disk is read.
pub const FORMAT_VERSION: HeaderName = HeaderName::from_static("campanile-format");
/// When the certificate of the responding node expires, in milliseconds. Omitted without TLS.
pub const CERTIFICATE_EXPIRES_AT: HeaderName = HeaderName::from_static("campanile-certificate-expires-at");
/// The index of the last entry in the log of the responding node. Omitted until it runs.
pub const LOG_END: HeaderName = HeaderName::from_static("campanile-log-end");
/// The index of an entry that is committed and on its disk. Only in the response to `hello`.
pub const LOG_KEPT: HeaderName = HeaderName::from_static("campanile-log-kept");
/// The longest recent write to the log of the responding node, in milliseconds.
pub const WRITE_LATENCY: HeaderName = HeaderName::from_static("campanile-write-latency");
/// The id of the responding node, or 0 if it has none.
pub const NODE: HeaderName = HeaderName::from_static("campanile-node");

/// The id that addresses any node.
pub const ANY_NODE: u64 = 0;

/// The id of the sender's cluster. Omitted until it is known.
const CLUSTER_ID: HeaderName = HeaderName::from_static("campanile-cluster-id");
/// The id of the sender's disk. Omitted until it has one.
const DISK: HeaderName = HeaderName::from_static("campanile-disk");
/// The id of the disk that the receiver must have. Omitted until the log records it.
const TO_DISK: HeaderName = HeaderName::from_static("campanile-to-disk");
/// The maximum number of addresses whose cluster an empty node remembers.
const MAX_HEARD: usize = 64;

/// The reason why a request was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    #[error("the peer uses another wire version")]
    WireVersion,
    #[error("the peer belongs to another cluster")]
    OtherCluster,
    /// The request is for an id that is not at this address, or no longer.
    #[error("another node is at this address")]
    OtherNode,
    /// The peer has the name of this cluster, but not its ids.
    #[error(transparent)]
    Foreign(#[from] Mismatch),
    /// A header is missing or malformed.
    #[error("the request lacks valid sender and receiver ids")]
    Malformed,
}

impl AuthError {
    /// Returns the HTTP status of the rejection. 421 "misdirected" means that the cluster or node is not at
    /// this address.
    pub const fn status(self) -> StatusCode {
        match self {
            Self::WireVersion => StatusCode::UPGRADE_REQUIRED,
            Self::OtherCluster | Self::OtherNode => StatusCode::MISDIRECTED_REQUEST,
            Self::Foreign(_) => StatusCode::CONFLICT,
            Self::Malformed => StatusCode::BAD_REQUEST,
        }
    }
}

/// Creates and checks the headers of requests.
#[derive(Debug)]
pub struct PeerAuth {
    cluster: String,
    node: AtomicU64,
    address: Option<HeaderValue>,
    misdirected_by: Mutex<Option<String>>,
    ids: KnownIds,
}

impl PeerAuth {
    /// Returns the headers of a node in this cluster that has no id yet.
    pub fn new(cluster: String) -> Self {
        let (node, ids) = (AtomicU64::new(ANY_NODE), KnownIds::default());
        Self { cluster, node, address: None, misdirected_by: Mutex::new(None), ids }
    }

    /// Returns the random ids that this node knows.
    pub const fn ids(&self) -> &KnownIds {
        &self.ids
    }

    /// Sets the peer address of this node, which each request reports.
    #[must_use]
    pub fn with_address(self, address: &str) -> Self {
        Self { address: HeaderValue::from_str(address).ok(), ..self }
    }

    /// Returns the address of the last member that sent a request for another id to this node.
    pub fn misdirected_by(&self) -> Option<String> {
        self.misdirected_by.lock().clone()
    }

    /// Sets the id of this node, which never changes afterwards.
    pub fn become_node(&self, node: u64) {
        self.node.store(node, Ordering::Release);
    }

    /// Returns the id of this node, or [`ANY_NODE`] if it has none yet.
    pub fn node(&self) -> u64 {
        self.node.load(Ordering::Acquire)
    }

    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Adds the headers to a request for the node `to`.
    #[must_use]
    pub fn add_headers(&self, request: http::request::Builder, to: u64) -> http::request::Builder {
        let mut request = request
            .header(WIRE, u16::from(WIRE_VERSION))
            .header(CLUSTER, &self.cluster)
            .header(FROM, self.node())
            .header(TO, to);
        if let Some(headers) = request.headers_mut() {
            self.ids.add_headers(headers, Some(to));
        }
        match &self.address {
            Some(address) => request.header(FROM_ADDRESS, address),
            None => request,
        }
    }

    /// Checks the headers of a request and returns the sender's id.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<u64, AuthError> {
        if number(headers, &WIRE) != Some(WIRE_VERSION) {
            return Err(AuthError::WireVersion);
        }
        if text(headers, &CLUSTER) != Some(&self.cluster) {
            return Err(AuthError::OtherCluster);
        }
        let from = number::<u64>(headers, &FROM).ok_or(AuthError::Malformed)?;
        let to = number::<u64>(headers, &TO).ok_or(AuthError::Malformed)?;
        let address = text(headers, &FROM_ADDRESS);
        self.ids.check(headers, from, address)?;
        if to != ANY_NODE && to != self.node() {
            if let Some(address) = address {
                *self.misdirected_by.lock() = Some(address.into());
            }
            return Err(AuthError::OtherNode);
        }
        self.ids.check_receiver(headers, to)?;
        Ok(from)
    }
}

/// Why two nodes do not belong together. The texts are true on both sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("the nodes belong to different clusters, {0} and {1}")]
    Cluster(RandomId, RandomId),
    /// One of them has another disk than the log records for its id.
    #[error("node {0} has a data directory that the cluster does not know")]
    Disk(u64),
}

/// The random ids that this node knows, which are compared in each request and response. Both sides send the ids of
/// their cluster and their disk. A request also has the disk id that the log records for its receiver, so it is enough
/// that one side knows the ids.
#[derive(Debug, Default)]
pub struct KnownIds {
    disk: OnceLock<RandomId>,
    /// The cluster in the data directory. A node that joins knows it before it has a log.
    stored_cluster: OnceLock<RandomId>,
    view: OnceLock<Arc<AppliedState>>,
    /// The cluster id that each address last sent while this node had no disk id.
    heard: Mutex<BTreeMap<String, RandomId>>,
}

impl KnownIds {
    /// Sets the ids of the data directory, and the source of those in the log. Only the first call has an effect.
    pub fn set(&self, disk: RandomId, cluster: Option<RandomId>, view: Arc<AppliedState>) {
        let _ = (self.disk.set(disk), cluster.map(|id| self.stored_cluster.set(id)), self.view.set(view));
    }

    /// Returns the id of this node's cluster, once it is known.
    pub fn cluster(&self) -> Option<RandomId> {
        self.stored_cluster.get().copied().or_else(|| self.view.get()?.machine().identities().cluster)
    }

    /// Returns the id of this node's disk, once it has one.
    pub fn disk(&self) -> Option<RandomId> {
        self.disk.get().copied()
    }

    /// Returns the clusters that this empty node has heard of, each with the addresses that have named it.
    pub fn heard(&self) -> BTreeMap<RandomId, BTreeSet<String>> {
        let mut clusters = BTreeMap::<_, BTreeSet<_>>::new();
        for (address, cluster) in self.heard.lock().iter() {
            clusters.entry(*cluster).or_default().insert(address.clone());
        }
        clusters
    }

    /// Adds the ids to a response, or to a request for the node `to`.
    pub(crate) fn add_headers(&self, headers: &mut HeaderMap, to: Option<u64>) {
        let to_disk = to.and_then(|node| self.recorded(node));
        for (name, id) in [(CLUSTER_ID, self.cluster()), (DISK, self.disk()), (TO_DISK, to_disk)] {
            if let Some(value) = id.and_then(|id| HeaderValue::try_from(id.to_string()).ok()) {
                headers.insert(name, value);
            }
        }
    }

    /// Checks a request or response of the node `from`, which is at `address`. Returns the disk that it names.
    pub(crate) fn check(
        &self,
        headers: &HeaderMap,
        from: u64,
        address: Option<&str>,
    ) -> Result<Option<RandomId>, Mismatch> {
        let (cluster, disk) = (id(headers, &CLUSTER_ID), id(headers, &DISK));
        if let Some(address) = address.filter(|_| self.disk().is_none()) {
            self.hear(address, cluster);
        }
        if let Some((own, other)) = self.cluster().zip(cluster).filter(|(own, other)| own != other) {
            return Err(Mismatch::Cluster(own.min(other), own.max(other)));
        }
        match self.recorded(from) {
            Some(recorded) if disk != Some(recorded) => Err(Mismatch::Disk(from)),
            _ => Ok(disk),
        }
    }

    /// Checks that a request for this node, whose id is `own`, is meant for its disk.
    fn check_receiver(&self, headers: &HeaderMap, own: u64) -> Result<(), Mismatch> {
        match id(headers, &TO_DISK).zip(self.disk()) {
            Some((wanted, disk)) if wanted != disk => Err(Mismatch::Disk(own)),
            _ => Ok(()),
        }
    }

    fn recorded(&self, node: u64) -> Option<RandomId> {
        self.view.get()?.machine().identities().disks.get(&NodeId(node)).copied()
    }

    fn hear(&self, address: &str, cluster: Option<RandomId>) {
        let mut heard = self.heard.lock();
        heard.remove(address);
        if let Some(cluster) = cluster.filter(|_| heard.len() < MAX_HEARD) {
            heard.insert(address.to_owned(), cluster);
        }
    }
}

pub fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub fn number<N: std::str::FromStr>(headers: &HeaderMap, name: &HeaderName) -> Option<N> {
    text(headers, name)?.parse().ok()
}

fn id(headers: &HeaderMap, name: &HeaderName) -> Option<RandomId> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn auth(cluster: &str) -> PeerAuth {
        let auth = PeerAuth::new(cluster.into());
        auth.become_node(7);
        auth
    }

    fn signed(by: &PeerAuth, to: u64) -> HeaderMap {
        by.add_headers(http::Request::builder(), to).body(()).unwrap().headers().clone()
    }

    #[test]
    fn only_a_request_of_this_cluster_and_wire_version_for_this_node_is_admitted() {
        let here = auth("alpha");
        assert_eq!(here.authenticate(&signed(&here, 7)), Ok(7));
        assert_eq!(here.authenticate(&signed(&here, ANY_NODE)), Ok(7));
        assert_eq!(here.authenticate(&signed(&here, 8)), Err(AuthError::OtherNode));
        assert_eq!(here.authenticate(&signed(&auth("beta"), 7)), Err(AuthError::OtherCluster));
        let mut older = signed(&here, 7);
        older.insert(WIRE, 0.into());
        assert_eq!(here.authenticate(&older), Err(AuthError::WireVersion));
    }

    #[test]
    fn only_the_sender_of_a_request_of_this_cluster_for_another_id_is_remembered() {
        for (cluster, to, expected) in
            [("alpha", ANY_NODE, None), ("beta", 1, None), ("alpha", 1, Some("node-4:7701"))]
        {
            let empty = PeerAuth::new("alpha".into());
            let _ = empty.authenticate(&signed(&auth(cluster).with_address("node-4:7701"), to));
            assert_eq!(empty.misdirected_by().as_deref(), expected, "cluster {cluster}, node {to}");
        }
    }
}
