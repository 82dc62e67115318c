//! Implements openraft's network with the [`PeerClient`].
//!
//! Errors are chosen by openraft's reaction to them: it backs off after *unreachable*, and retries at once
//! after *timeout* and *network*.
//!
//! openraft relies on a peer to keep what it has acknowledged. A peer that was started from an old copy of its data does
//! not. So openraft gets none of its answers, and the peer is told to stop.
//!
//! A new leader searches for the end of each log by bisection, which would take a dozen round trips. So it does not send
//! entries that the vote of the peer has shown to be there. But openraft takes the answer to any request as proof that
//! the peer still follows it. So such a request gets no answer, and its stream ends. The next stream reports the entries
//! before it takes a request, which moves only the position of the peer.

use std::future::{Future, ready};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use campanile_core::id::NodeId;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::Instant;

use super::contact::Contact;
use super::dialer::{CallError, PeerClient, Target};
use super::{Purpose, message, path, snapshot_stream};
use crate::runtime::Pace;
use crate::snapshot::SnapshotData;
use crate::types::{LogId, Peer, TypeConfig, Vote};

/// The answers to a stream of appends.
type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// Creates the network clients for openraft.
#[derive(Debug, Clone)]
pub struct PeerNetworkFactory {
    /// Sends the requests.
    pub dialer: Arc<PeerClient>,
    /// The id of this node.
    pub node: u64,
    /// The time that a peer may take to make entries durable. openraft limits every append to the heartbeat
    /// interval. With that limit, a peer with a slow disk would receive the same entries again and again.
    pub append_timeout: Duration,
    /// Stretches the timeouts.
    pub pace: Pace,
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        self.link(target, peer, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        self.link(target, peer, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        self.link(target, peer, Purpose::Snapshot)
    }
}

impl PeerNetworkFactory {
    fn link(&self, node: u64, peer: &Peer, purpose: Purpose) -> PeerNetwork {
        let target = Target { address: peer.peer_address.clone(), node };
        PeerNetwork { links: self.clone(), target, purpose, unsent: Arc::default() }
    }
}

/// The network client for one peer and one purpose.
#[derive(Debug)]
pub struct PeerNetwork {
    links: PeerNetworkFactory,
    target: Target,
    purpose: Purpose,
    /// The last entry of a request that was not sent, until openraft is told that the peer has it.
    unsent: Arc<Mutex<Option<LogId>>>,
}

impl PeerNetwork {
    async fn request(
        &self,
        purpose: Purpose,
        path: &str,
        body: bytes::Bytes,
        ttl: Duration,
        action: RPCTypes,
    ) -> Result<bytes::Bytes, RPCError<TypeConfig>> {
        self.check_log().await?;
        let response = self.links.dialer.request(&self.target, purpose, path, body, ttl).await;
        let response = response.map_err(|error| self.failed(&error, action))?;
        self.check_log().await.map(|()| response)
    }

    fn contact<T>(&self, change: impl FnOnce(&mut Contact) -> T) -> T {
        self.links.dialer.peers().update(NodeId(self.target.node), |peer| change(&mut peer.contact))
    }

    /// Sends an append.
    async fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let ttl = self.links.pace.lease().max(self.links.pace.stretch(self.links.append_timeout));
        let body = message::append_bytes(request);
        let response = self.request(self.purpose, path::APPEND, body, ttl, RPCTypes::AppendEntries).await?;
        message::append_response(&response).map_err(|error| unread(&error))
    }

    /// Fails if the log of the peer went back, and tells it so.
    async fn check_log(&self) -> Result<(), RPCError<TypeConfig>> {
        let Some(lost) = self.contact(|contact| contact.lost) else { return Ok(()) };
        let (body, ttl) = (message::encode(&lost), self.links.pace.lease());
        // If it fails, the next request tells it again.
        let _ = self.links.dialer.request(&self.target, self.purpose, path::REVERTED, body, ttl).await;
        Err(went_back())
    }

    fn failed(&self, error: &CallError, action: RPCTypes) -> RPCError<TypeConfig> {
        match error {
            CallError::Unreachable { .. } | CallError::Refused { .. } | CallError::Foreign { .. } => {
                Unreachable::new(error).into()
            }
            CallError::Broken { .. } => NetworkError::new(error).into(),
            CallError::Timeout { ttl, .. } => {
                Timeout { action, id: self.links.node, target: self.target.node, timeout: *ttl }.into()
            }
        }
    }
}

fn went_back() -> RPCError<TypeConfig> {
    Unreachable::new(&std::io::Error::other("its log went back")).into()
}

/// Converts the error of an unreadable response. It is handled like a missing response.
fn unread(error: &campanile_storage::CodecError) -> RPCError<TypeConfig> {
    NetworkError::new(error).into()
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if let Some(last) = self.unsent.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Box::pin(ready(Ok(stream::iter([Ok(Ok(Some(last)))]).boxed())));
        }
        let (dialer, unsent) = (Arc::clone(&self.links.dialer), Arc::clone(&self.unsent));
        let peer = NodeId(self.target.node);
        let needed = requests.take_while(move |request| {
            let term = request.vote.leader_id.term;
            let known = request.entries.last().map(|entry| entry.log_id).filter(|last| {
                dialer.peers().update(peer, |peer| peer.contact.acknowledge_by_vote(term, last.index))
            });
            *unsent.lock().unwrap_or_else(PoisonError::into_inner) = known;
            ready(known.is_none())
        });
        stream_append_sequential(self, needed, option)
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (pace, term) = (&self.links.pace, request.vote.leader_id.term);
        let before = self.contact(|contact| contact.acknowledged).filter(|(earlier, _)| *earlier == term);
        let sent = Instant::now();
        let response = self.append(&request).await?;
        if self.purpose == Purpose::Heartbeat {
            // A route can become longer at any time. The next probe would come after the end of the lease.
            let took = sent.elapsed();
            pace.raise(took);
            self.contact(|contact| contact.slowest_heartbeat = contact.slowest_heartbeat.max(took));
        }
        let previous = request.prev_log_id.map(|id| id.index);
        match (&response, before) {
            (AppendEntriesResponse::Success, _) => {
                let last = request.entries.last().map(|entry| entry.log_id.index).or(previous);
                let now = last.map(|index| (term, index));
                self.contact(|contact| contact.acknowledged = contact.acknowledged.max(now));
            }
            (AppendEntriesResponse::Conflict, Some((_, index))) if previous <= Some(index) => {
                self.contact(|contact| contact.lose(NodeId(self.target.node), index));
                return Err(self.check_log().await.err().unwrap_or_else(went_back));
            }
            _ => {}
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = message::vote_bytes(&request);
        let response =
            self.request(Purpose::Vote, path::VOTE, body, self.links.pace.lease(), RPCTypes::Vote).await?;
        let response = message::vote_response(&response).map_err(|error| unread(&error))?;
        // Two logs that end in the same term are equal up to the end of the shorter one (Raft, §5.3).
        let ends = request
            .last_log_id
            .zip(response.last_log_id)
            .filter(|(own, other)| own.leader_id == other.leader_id);
        if let Some((own, other)) = ends.filter(|_| response.vote_granted) {
            let shared = (request.vote.leader_id.term, own.index.min(other.index));
            self.contact(|contact| contact.shared_log = Some(shared));
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = message::vote_bytes(&request);
        self.contact(|contact| contact.pre_vote = Some((Instant::now(), request.last_log_id)));
        let response = self
            .request(Purpose::Vote, path::PRE_VOTE, body, self.links.pace.lease(), RPCTypes::Vote)
            .await?;
        message::vote_response(&response).map_err(|error| unread(&error))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = message::transfer_bytes(&request);
        let ttl = self.links.pace.lease();
        let response =
            self.request(Purpose::Vote, path::TRANSFER, body, ttl, RPCTypes::TransferLeader).await?;
        message::transfer_response(&response).map_err(|error| unread(&error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let body = snapshot_stream::body(vote, snapshot.snapshot);
        let sent = self.links.dialer.send(&self.target, Purpose::Snapshot, path::SNAPSHOT, body);
        let ttl = option.soft_ttl();
        let response = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            response = tokio::time::timeout(ttl, sent) => response,
        };
        let timeout = || CallError::Timeout { address: self.target.address.clone(), ttl };
        let response = response.unwrap_or_else(|_| Err(timeout()));
        let failure = response.as_ref().err();
        let has_failed =
            self.contact(|contact| std::mem::replace(&mut contact.lacks_snapshot, failure.is_some()));
        if let Some(error) = failure.filter(|_| !has_failed) {
            tracing::warn!(node = self.target.node, %error, "a node has not taken its snapshot; trying again");
        }
        let response = response.map_err(|error| self.failed(&error, RPCTypes::InstallSnapshot))?;
        message::snapshot_response(&response).map_err(|error| unread(&error).into())
    }
}
