//! The encoding of votes, log ids, memberships and entries, for disks and for peers.
//!
//! The structs are frozen. Each belongs to one schema number, and a change is a new struct with a new number. The
//! golden bytes in `tests/formats/` check that.
//!
//! An entry is not a single frame: its header is a frame of fixed length, and its body follows unchanged. So a command
//! is copied as bytes and never decoded on its way from the proposer to the log and to peers.
//!
//! ```text
//! entry = frame(LogEntry, 1, { term, index, what }) ++ body
//! body  = nothing (blank) | frame(Command, …) | frame(LogEntry, 1, membership)
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use campanile_storage::codec::{self, CodecError, Kind};
use serde::{Deserialize, Serialize};

use crate::types::{Entry, LogId, Membership, Payload, Peer, Proposal, StoredMembership, Vote, log_id};

/// The schema number of every struct in this file.
pub const SCHEMA: u16 = 1;

/// The length of an entry's header in bytes: frame header, term, index and content type.
pub const ENTRY_HEADER: usize = codec::HEADER + 8 + 8 + 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteV1 {
    term: u64,
    node: u64,
    committed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIdV1 {
    term: u64,
    index: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipV1 {
    configs: Vec<Vec<u64>>,
    nodes: Vec<(u64, PeerV1)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerV1 {
    peer_address: String,
    api_address: String,
}

/// A membership with the log id of its entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMembershipV1 {
    log_id: Option<LogIdV1>,
    membership: MembershipV1,
}

#[derive(Debug, Serialize, Deserialize)]
struct EntryHead {
    term: u64,
    index: u64,
    what: EntryContent,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum EntryContent {
    Blank,
    Command,
    Membership,
}

impl From<&Vote> for VoteV1 {
    fn from(vote: &Vote) -> Self {
        Self { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
    }
}

impl From<VoteV1> for Vote {
    fn from(form: VoteV1) -> Self {
        match form.committed {
            true => Self::new_committed(form.term, form.node),
            false => Self::new(form.term, form.node),
        }
    }
}

impl From<LogId> for LogIdV1 {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogIdV1> for LogId {
    fn from(form: LogIdV1) -> Self {
        log_id(form.term, form.index)
    }
}

impl From<&Peer> for PeerV1 {
    fn from(peer: &Peer) -> Self {
        Self { peer_address: peer.peer_address.clone(), api_address: peer.api_address.clone() }
    }
}

impl From<PeerV1> for Peer {
    fn from(form: PeerV1) -> Self {
        Self { peer_address: form.peer_address, api_address: form.api_address }
    }
}

impl From<&Membership> for MembershipV1 {
    fn from(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().iter().map(|ids| ids.iter().copied().collect()).collect(),
            nodes: membership.nodes().map(|(id, peer)| (*id, peer.into())).collect(),
        }
    }
}

impl MembershipV1 {
    fn into_membership(self, kind: Kind) -> Result<Membership, CodecError> {
        let configs: Vec<BTreeSet<u64>> = self.configs.into_iter().map(BTreeSet::from_iter).collect();
        let nodes: BTreeMap<u64, Peer> = self.nodes.into_iter().map(|(id, peer)| (id, peer.into())).collect();
        Membership::new(configs, nodes).map_err(|why| CodecError::Malformed { kind, why: why.to_string() })
    }
}

impl From<&StoredMembership> for StoredMembershipV1 {
    fn from(stored: &StoredMembership) -> Self {
        Self { log_id: stored.log_id().map(Into::into), membership: stored.membership().into() }
    }
}

impl StoredMembershipV1 {
    /// Converts to openraft's type. Fails if a voter has no address.
    pub fn into_stored(self, kind: Kind) -> Result<StoredMembership, CodecError> {
        let membership = self.membership.into_membership(kind)?;
        Ok(StoredMembership::new(self.log_id.map(Into::into), membership))
    }
}

/// Encodes a value of this file as a frame of `kind`.
pub fn encode_frame<T: Serialize>(kind: Kind, value: &T) -> Bytes {
    codec::encode(kind, SCHEMA, value).expect("encoding a small struct cannot fail").into()
}

/// Decodes the value in a frame of `kind`.
pub fn decode_frame<T: serde::de::DeserializeOwned>(kind: Kind, bytes: &[u8]) -> Result<T, CodecError> {
    let frame = codec::open(kind, bytes)?;
    match frame.schema() {
        SCHEMA => frame.decode(),
        _ => Err(frame.unknown_schema()),
    }
}

pub fn encode_vote(vote: &Vote) -> Bytes {
    encode_frame(Kind::Vote, &VoteV1::from(vote))
}

pub fn decode_vote(bytes: &[u8]) -> Result<Vote, CodecError> {
    decode_frame::<VoteV1>(Kind::Vote, bytes).map(Into::into)
}

/// Encodes the log id up to which the log is committed or purged.
pub fn encode_log_id(id: LogId) -> Bytes {
    encode_frame(Kind::LogMeta, &LogIdV1::from(id))
}

/// Decodes the result of [`encode_log_id`].
pub fn decode_log_id(bytes: &[u8]) -> Result<LogId, CodecError> {
    decode_frame::<LogIdV1>(Kind::LogMeta, bytes).map(Into::into)
}

pub fn encode_entry(entry: &Entry) -> Bytes {
    let (what, body) = match &entry.payload {
        Payload::Blank => (EntryContent::Blank, Bytes::new()),
        Payload::Normal(proposal) => (EntryContent::Command, proposal.bytes().clone()),
        Payload::Membership(members) => {
            (EntryContent::Membership, encode_frame(Kind::LogEntry, &MembershipV1::from(members)))
        }
    };
    let LogIdV1 { term, index } = entry.log_id.into();
    let head = encode_frame(Kind::LogEntry, &EntryHead { term, index, what });
    assert_eq!(head.len(), ENTRY_HEADER, "the header of an entry has a fixed length");
    let mut bytes = BytesMut::with_capacity(ENTRY_HEADER + body.len());
    bytes.put(head);
    bytes.put(body);
    bytes.freeze()
}

/// Decodes an entry. The command in it is a slice of `bytes` and stays encoded.
pub fn decode_entry(bytes: &Bytes) -> Result<Entry, CodecError> {
    let kind = Kind::LogEntry;
    if bytes.len() < ENTRY_HEADER {
        return Err(CodecError::Short { kind, bytes: bytes.len() });
    }
    let head: EntryHead = decode_frame(kind, &bytes[..ENTRY_HEADER])?;
    let body = bytes.slice(ENTRY_HEADER..);
    let payload = match head.what {
        EntryContent::Blank if body.is_empty() => Payload::Blank,
        EntryContent::Blank => return Err(CodecError::Trailing { kind, left: body.len() }),
        EntryContent::Command => Payload::Normal(Proposal::from_bytes(body)),
        EntryContent::Membership => {
            Payload::Membership(decode_frame::<MembershipV1>(kind, &body)?.into_membership(kind)?)
        }
    };
    Ok(Entry { log_id: log_id(head.term, head.index), payload })
}
