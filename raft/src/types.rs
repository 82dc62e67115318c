//! The type configuration of openraft, and short names for the types that follow from it.
//!
//! Only this crate uses openraft types. None of them is written to disk or sent to peers: [`crate::encoding`] has
//! structs for that.

use std::fmt;

use bytes::Bytes;
use campanile_core::machine::command::Command;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::FormatVersion;
use campanile_storage::codec::{CodecError, Kind};
use openraft::async_runtime::OneshotSender;
use openraft::impls::{InlineBatch, leader_id_std};
use openraft::raft::responder::Responder;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{OneshotReceiverOf, OneshotSenderOf};
use openraft::vote::RaftLeaderId;
use openraft::{OptionalSend, RaftTypeConfig};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::runtime::Runtime;
use crate::versioned;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

/// Term and candidate: `leader_id_std`, so a term has one leader at most.
pub type LeaderId = leader_id_std::LeaderId<u64, u64>;
/// The part of a leader's id that is in a log id: the term.
pub type CommittedLeaderId = <LeaderId as RaftLeaderId>::Committed;
/// Term and index of an entry.
pub type LogId = openraft::LogId<CommittedLeaderId>;
/// A vote, granted or not.
pub type Vote = openraft::Vote<LeaderId>;
/// The voters, the learners and their addresses.
pub type Membership = openraft::Membership<u64, Peer>;
/// A membership with the log id of the entry that made it.
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub type Payload = openraft::EntryPayload<Proposal, Membership>;
pub type Entry = openraft::Entry<CommittedLeaderId, Payload>;
/// The last entry and the membership of a snapshot.
pub type RaftSnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;

impl RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = ApplyResult;
    type NodeId = u64;
    type Node = Peer;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Peer>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Returns the result of a proposal to its caller.
///
/// It holds the permit of the proposal until openraft is done with it. A caller that stops waiting does not free the
/// permit early.
pub struct ProposalResponder<T: OptionalSend + 'static> {
    sender: OneshotSenderOf<TypeConfig, T>,
    _permit: OwnedSemaphorePermit,
}

impl<T: OptionalSend + 'static> ProposalResponder<T> {
    /// Returns the responder and the receiver of its result.
    pub fn channel(permit: OwnedSemaphorePermit) -> (Self, OneshotReceiverOf<TypeConfig, T>) {
        let (sender, receiver) = TypeConfig::oneshot();
        (Self { sender, _permit: permit }, receiver)
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for ProposalResponder<T> {
    fn on_complete(self, result: T) {
        // The caller may have stopped waiting. The result is committed all the same.
        let _ = self.sender.send(result);
    }
}

/// An encoded command. The proposer encodes it once, and each replica decodes it once. Log and transport only copy the
/// bytes.
#[derive(Clone)]
pub struct Proposal {
    bytes: Bytes,
    /// When it was proposed. Only the leader knows it, until the entry is in its log.
    pub(crate) proposed_at: Option<Instant>,
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Proposal {}

impl Proposal {
    /// Encodes a command at the format version of the machine that it is proposed to.
    pub fn encode(level: FormatVersion, command: &Command) -> Result<Self, CodecError> {
        let bytes = versioned::encode(Kind::Command, level, command)?.into();
        Ok(Self { bytes, proposed_at: Some(Instant::now()) })
    }

    /// Wraps bytes from a log or a peer. They are first checked by [`Proposal::command`].
    pub const fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes, proposed_at: None }
    }

    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn format_version(&self) -> Result<FormatVersion, CodecError> {
        versioned::version_of(Kind::Command, &self.bytes)
    }

    /// Decodes the command. Fails if the bytes are not a command of a known format version. The node must then stop: if
    /// it skipped a command, the replicas would diverge.
    pub fn command(&self) -> Result<Command, CodecError> {
        versioned::decode(Kind::Command, &self.bytes)
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Proposal({} bytes)", self.bytes.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} bytes", self.bytes.len())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApplyResult {
    /// The entry held no command: it was blank or changed the membership.
    Nothing,
    Reply(Reply),
}

/// The addresses of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Peer {
    /// The address for peers, as `host:port`.
    pub peer_address: String,
    /// The address for users, as `host:port` or a URL. This crate only passes it on.
    pub api_address: String,
}

/// Returns the log id of `index` in `term`.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, voted_for: 0 }.to_committed(), index)
}
