//! Implements openraft's network with the [`PeerClient`].
//!
//! Errors are chosen by openraft's reaction to them: it backs off after *unreachable*, and retries at once
//! after *timeout* and *network*.
//!
//! openraft relies on a peer to keep what it has acknowledged. A peer that was started from an old copy of its data
//! does not. So openraft gets none of its answers, and the peer is told to stop.
//!
//! A new leader first assumes that each peer has its whole log. After a conflict, openraft needs a hint where the log
//! of the peer ends, or it searches by bisection, which takes a dozen round trips. The response to an append has no
//! such hint, so it is taken from the vote of the peer.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::mutant::{self, Mutant};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::Instant;

use super::client::{CallError, PeerClient, Target};
use super::peer_info::{Contact, Transfer};
use super::snapshot_stream::SnapshotPrecondition;
use super::{Purpose, SLOWEST_LINK, message, path, snapshot_stream};
use crate::encoding::ENTRY_HEADER;
use crate::limits::Limits;
use crate::runtime::Pace;
use crate::snapshot::SnapshotData;
use crate::types::{Entry, Payload, Peer, TypeConfig, Vote};

/// An append can wait for a write in progress before its own, and should take at most half of its timeout.
const WRITES_PER_APPEND: u32 = 4;

/// The responses to a stream of appends.
type Responses<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

type Append = AppendEntriesRequest<TypeConfig>;

/// Creates the network clients for openraft.
#[derive(Debug, Clone)]
pub struct PeerNetworkFactory {
    pub client: Arc<PeerClient>,
    pub node: u64,
    /// The time that a peer may take to make entries durable. openraft limits every append to the heartbeat
    /// interval. With that limit, a peer with a slow disk would receive the same entries again and again.
    pub append_timeout: Duration,
    /// Stretches the timeouts.
    pub pace: Pace,
    pub limits: Limits,
    pub(crate) snapshot_precondition: Arc<dyn SnapshotPrecondition>,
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
        PeerNetwork { links: self.clone(), target, purpose, append_size: AppendSize::new(&self.limits) }
    }
}

/// The network client for one peer and one purpose.
#[derive(Debug)]
pub struct PeerNetwork {
    links: PeerNetworkFactory,
    target: Target,
    purpose: Purpose,
    append_size: AppendSize,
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
        let response = self.links.client.request(&self.target, purpose, path, body, ttl).await;
        let response = response.map_err(|error| self.failed(&error, action))?;
        self.check_log().await.map(|()| response)
    }

    fn contact<T>(&self, change: impl FnOnce(&mut Contact) -> T) -> T {
        self.links.client.peers().update(NodeId(self.target.node), |peer| change(&mut peer.contact))
    }

    async fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.purpose == Purpose::Append
            && self.contact(|contact| std::mem::take(&mut contact.is_too_far_behind))
        {
            return Err(NetworkError::new(&std::io::Error::other("it is too far behind for the log")).into());
        }
        let mut target = self.links.pace.lease().max(self.links.pace.stretch(self.links.append_timeout));
        if self.purpose == Purpose::Append {
            target += self.disk_time();
        }
        let (body, sent) = (message::append_bytes(request), Instant::now());
        let bytes = body.len();
        let ttl = target + Duration::from_secs(bytes as u64) / SLOWEST_LINK;
        let response = self.request(self.purpose, path::APPEND, body, ttl, RPCTypes::AppendEntries).await;
        self.append_size.adapt(bytes, response.is_ok().then(|| sent.elapsed()), target);
        message::append_response(&response?, request).map_err(|error| unread(&error))
    }

    /// Returns the time that the peer may need to make an append durable, beyond that of a fast disk. A late
    /// acknowledgement would be lost, so a quorum of slow disks would commit nothing.
    fn disk_time(&self) -> Duration {
        let peer = self.links.client.peers().get(NodeId(self.target.node));
        if peer.contact.absence.is_some() { Duration::ZERO } else { WRITES_PER_APPEND * peer.write_latency }
    }

    /// Fails if the log of the peer went back, and tells it so.
    async fn check_log(&self) -> Result<(), RPCError<TypeConfig>> {
        let Some(lost) = self.contact(|contact| contact.lost) else { return Ok(()) };
        let (body, ttl) = (message::encode(&lost), self.links.pace.lease());
        // If it fails, the next request tells it again.
        let _ = self.links.client.request(&self.target, self.purpose, path::REVERTED, body, ttl).await;
        Err(went_back())
    }

    fn failed(&self, error: &CallError, action: RPCTypes) -> RPCError<TypeConfig> {
        match error {
            CallError::Unreachable { .. }
            | CallError::Withheld(_)
            | CallError::Refused { .. }
            | CallError::Foreign { .. } => Unreachable::new(error).into(),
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
    ) -> BoxFuture<'s, Result<Responses<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let size = self.append_size.clone();
        stream_append_sequential(
            self,
            requests.flat_map(move |request| stream::iter(size.split(request))),
            option,
        )
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (pace, term) = (&self.links.pace, request.vote.leader_id.term);
        let before = self.contact(|contact| contact.acknowledged).filter(|(earlier, _)| *earlier == term);
        let sent = Instant::now();
        let mut response = self.append(&request).await?;
        if self.purpose == Purpose::Heartbeat {
            // A route can become longer at any time. The next probe would come after the end of the lease.
            let took = sent.elapsed();
            pace.raise(took);
            self.contact(|contact| contact.slowest_heartbeat = contact.slowest_heartbeat.max(took));
        }
        match &mut response {
            Ok(last) => {
                let now = last.map(|id| (term, id.index));
                self.contact(|contact| contact.acknowledged = contact.acknowledged.max(now));
            }
            Err(AppendError::Conflict { log_id, hint }) => {
                if let Some((_, index)) = before.filter(|(_, index)| log_id.index <= *index) {
                    self.contact(|contact| contact.lose(NodeId(self.target.node), index));
                    return Err(self.check_log().await.err().unwrap_or_else(went_back));
                }
                let voted = self.contact(|contact| contact.voted).filter(|(voted_in, _)| *voted_in == term);
                *hint = voted.map(|(_, last)| ConflictHint::new(last.into_iter().collect()));
            }
            Err(AppendError::HigherVote(_)) => {}
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let term = request.vote.leader_id.term;
        if mutant::is_on(Mutant::LeaderRestore)
            && request.last_log_id.is_some_and(|id| id.leader_id.term == term)
        {
            // The node has led this term before its restart, and asks nobody (`log::forget_own_term`).
            return Ok(VoteResponse {
                vote: request.vote,
                vote_granted: true,
                last_log_id: request.last_log_id,
            });
        }
        let body = message::vote_bytes(&request);
        let response =
            self.request(Purpose::Vote, path::VOTE, body, self.links.pace.lease(), RPCTypes::Vote).await?;
        let response = message::vote_response(&response).map_err(|error| unread(&error))?;
        if response.vote_granted {
            self.contact(|contact| contact.voted = Some((term, response.last_log_id)));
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
        let SnapshotData::Outgoing(snapshot) = snapshot.snapshot else {
            return Err(ReplicationClosed::new("a snapshot that is being installed cannot be sent").into());
        };
        // From here on the log after the snapshot is kept (`crate::compaction`). If a newer snapshot has allowed a
        // purge before, this one cannot be opened any more.
        let transfer = Arc::new(Transfer::new(snapshot.index().0));
        self.contact(|contact| contact.transfer = Arc::downgrade(&transfer));
        let client = &self.links.client;
        let precondition = &*self.links.snapshot_precondition;
        let ttl = option.hard_ttl();
        let response = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            response = snapshot_stream::send(client, precondition, &self.target, vote, *snapshot, &transfer, ttl) => response,
        };
        self.contact(|contact| contact.installed = response.is_ok().then_some(transfer.index));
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

/// The maximum bytes of entries in an append to one peer. A larger entry is sent alone. Clones share it.
///
/// openraft reads up to 1 MiB for an append. On a slow link that takes longer than any timeout that also detects a lost
/// peer, and the same entries would be sent again and again. So an append is split into parts, whose size follows the
/// time that the previous ones took.
#[derive(Debug, Clone)]
struct AppendSize {
    bytes: Arc<AtomicUsize>,
    min: usize,
    max: usize,
}

impl AppendSize {
    /// Starts small, because an append that is too large blocks a slow link even after it has timed out.
    fn new(limits: &Limits) -> Self {
        let min = limits.min_append_bytes.min(limits.append_bytes);
        Self { bytes: Arc::new(AtomicUsize::new(min)), min, max: limits.append_bytes }
    }

    /// Returns the parts of an append. Each is cut when it is needed, with the size at that time.
    fn split(&self, whole: Append) -> impl Iterator<Item = Append> + use<> {
        let (size, mut rest) = (self.clone(), Some(whole));
        std::iter::from_fn(move || {
            let (mut part, limit, mut bytes) = (rest.take()?, size.bytes.load(Ordering::Relaxed), 0);
            let fits = |entry: &&Entry| {
                bytes += size_of_entry(entry);
                bytes <= limit
            };
            let count = part.entries.iter().take_while(fits).count().max(1);
            if count < part.entries.len() {
                let entries = part.entries.split_off(count);
                let (vote, leader_commit) = (part.vote, part.leader_commit);
                rest = Some(Append { vote, prev_log_id: part.last_log_id(), entries, leader_commit });
            }
            Some(part)
        })
    }

    /// Adapts the size after an append of `bytes`. `took` is `None` if it has failed. An append should take between
    /// half of `target` and all of it.
    fn adapt(&self, bytes: usize, took: Option<Duration>, target: Duration) {
        let size = self.bytes.load(Ordering::Relaxed);
        let next = match took {
            Some(took) if took < target / 2 => size.max(2 * bytes),
            Some(took) if took <= target => size,
            _ => size / 2,
        };
        self.bytes.store(next.clamp(self.min, self.max), Ordering::Relaxed);
    }
}

fn size_of_entry(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(proposal) => ENTRY_HEADER + proposal.bytes().len(),
        Payload::Blank | Payload::Membership(_) => ENTRY_HEADER,
    }
}
