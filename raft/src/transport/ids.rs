//! Compares the random ids of two nodes, in each request and each response.
//!
//! Both name their cluster and their disk. A request also names the disk that the log records for its receiver. So one
//! side that knows the ids is enough. A node of the first release sends none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use campanile_core::id::NodeId;
use campanile_core::identities::RandomId;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};

use crate::view::AppliedState;

/// The id of the sender's cluster. Omitted until it is known.
const CLUSTER_ID: HeaderName = HeaderName::from_static("campanile-cluster-id");
/// The id of the sender's disk. Omitted until it has one.
const DISK: HeaderName = HeaderName::from_static("campanile-disk");
/// The id of the disk that the receiver must have. Omitted until the log records it.
const TO_DISK: HeaderName = HeaderName::from_static("campanile-to-disk");
/// The maximum number of addresses whose cluster an empty node remembers.
const MAX_HEARD: usize = 64;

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
/// that one side knows the ids. A node of the first release sends none.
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
        for (address, cluster) in self.heard.lock().unwrap_or_else(PoisonError::into_inner).iter() {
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
    pub(crate) fn check_receiver(&self, headers: &HeaderMap, own: u64) -> Result<(), Mismatch> {
        match id(headers, &TO_DISK).zip(self.disk()) {
            Some((wanted, disk)) if wanted != disk => Err(Mismatch::Disk(own)),
            _ => Ok(()),
        }
    }

    fn recorded(&self, node: u64) -> Option<RandomId> {
        self.view.get()?.machine().identities().disks.get(&NodeId(node)).copied()
    }

    fn hear(&self, address: &str, cluster: Option<RandomId>) {
        let mut heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        heard.remove(address);
        if let Some(cluster) = cluster.filter(|_| heard.len() < MAX_HEARD) {
            heard.insert(address.to_owned(), cluster);
        }
    }
}

fn id(headers: &HeaderMap, name: &HeaderName) -> Option<RandomId> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
