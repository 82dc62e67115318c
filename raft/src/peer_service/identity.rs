//! Reports the identity of this node to its peers: in the response to `hello`, and in the headers of each response.

use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::state::FIRST_JOINED_NODE;
use hyper::StatusCode;
use hyper::header::HeaderMap;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::{PeerService, RpcError};
use crate::state_machine::Node;
use crate::transport::auth::{self, AuthError};
use crate::transport::message::{self, Hello, MemberForm};

/// The minimum time between two log lines about requests from non-members.
const WARN_EVERY: Duration = Duration::from_secs(60);

impl PeerService {
    /// Returns the addresses by which peers know this node: the one in its configuration and the one in the
    /// membership. They differ after `peer.advertise` was changed.
    pub fn addresses(&self) -> Vec<String> {
        let known = self.address_of(self.auth.node());
        known.into_iter().chain([self.own.peer_address.clone()]).collect()
    }

    /// Returns the address of a node in the membership.
    pub(crate) fn address_of(&self, node: u64) -> Option<String> {
        let metrics = self.services.get()?.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let peer = metrics.membership_config.membership().get_node(&node);
        peer.map(|peer| peer.peer_address.clone())
    }

    /// Stops this node if it has created a cluster alone, and a leader of the same cluster name replicates to its
    /// address. That happens if it started with an empty disk and no configured peers, although the cluster already
    /// existed.
    pub(super) fn check_only_leader(&self) -> Result<(), RpcError> {
        let Some(services) = self.services.get() else { return Ok(()) };
        let is_alone = {
            let metrics = services.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            // Entry 0 is the first membership. A member that was added or removed has changed it.
            let (stored, own) = (&metrics.membership_config, self.auth.node());
            stored.log_id().is_some_and(|id| id.index == 0)
                && stored.membership().nodes().map(|(node, _)| *node).eq([own])
        };
        if !is_alone {
            return Ok(());
        }
        services.fatal.stop(
            "this node has created a cluster, but another leader replicates to its address: write all nodes into \
             cluster.peers, and start it with an empty data directory",
        );
        Err(RpcError(StatusCode::MISDIRECTED_REQUEST, "this node has created another cluster".into()))
    }

    /// Logs a request from another cluster, or from a copy of this node.
    pub(super) fn log_non_member(&self, from: Result<u64, AuthError>, headers: &HeaderMap) {
        let address = || auth::text(headers, &auth::FROM_ADDRESS).unwrap_or_default();
        let is_copy =
            |from| from != auth::ANY_NODE && from == self.auth.node() && address() != self.own.peer_address;
        let why = match from {
            Err(AuthError::Foreign(mismatch)) => mismatch.to_string(),
            Ok(from) if is_copy(from) => "it has a copy of the data of this node".to_owned(),
            _ => return,
        };
        let mut warned_at = self.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned_at = Some(Instant::now());
            tracing::error!(address = address(), why, "a node that is not a member contacts this one");
        }
    }

    /// Adds the headers that every response has.
    pub(super) fn add_headers(&self, headers: &mut HeaderMap) {
        self.auth.ids().add_headers(headers, None);
        headers.insert(auth::CLOCK, (self.clock)().as_millis().into());
        headers.insert(auth::NODE, self.auth.node().into());
        if let Some(tz) = &self.tz {
            headers.insert(auth::TZ, tz.clone());
        }
        headers.insert(auth::MAX_FORMAT_VERSION, self.max_format.0.into());
        if let Some(services) = self.services.get() {
            headers.insert(auth::FORMAT_VERSION, services.view.machine().format_level().0.into());
        }
        if let Some(certificates) = &self.certificates {
            headers.insert(auth::CERTIFICATE_EXPIRES_AT, certificates.expires_at().as_millis().into());
        }
    }

    pub(super) fn hello(&self) -> Result<Bytes, RpcError> {
        if let Some(services) = self.services.get() {
            return Ok(message::encode(&self.own_hello(&services.raft)));
        }
        self.has_no_identity.get().ok_or_else(RpcError::not_yet)?;
        // The response below would let empty peers become founders.
        if let Some(member) = self.auth.misdirected_by() {
            let why = format!("this node waits to join the cluster of {member}");
            return Err(RpcError(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        let peer = (&self.own).into();
        Ok(message::encode(&Hello {
            peer,
            node: None,
            initialised: false,
            leader: None,
            members: Vec::new(),
        }))
    }

    fn own_hello(&self, raft: &Node) -> Hello {
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(node, peer)| MemberForm {
            node: *node,
            peer: peer.into(),
            voter: voters.contains(node),
        });
        Hello {
            peer: (&self.own).into(),
            node: Some(self.auth.node()),
            // A node that has joined may not have received a membership yet.
            initialised: !voters.is_empty() || self.auth.node() >= FIRST_JOINED_NODE,
            leader: metrics.current_leader,
            members: members.collect(),
        }
    }
}
