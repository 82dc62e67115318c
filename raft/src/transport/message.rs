//! The messages between peers: frozen structs with one schema. `tests/formats/` has golden bytes for each.
//!
//! An append has a header, followed by its entries as they are in the log. So entries are copied without
//! being decoded: `[length of header u32][frame(Wire, header)][entry][entry]…`.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use campanile_storage::codec::{CodecError, Kind};
use campanile_storage::ledger::Head;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::digest::DigestResponse;
use crate::encoding::{self, LogIdV1, PeerV1, VoteV1};
use crate::types::{LogId, TypeConfig, Vote};

#[derive(Debug, Serialize, Deserialize)]
struct AppendHead {
    vote: VoteV1,
    previous: Option<LogIdV1>,
    committed: Option<LogIdV1>,
    lengths: Vec<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
enum AppendAnswer {
    Success,
    /// No release sends it.
    Partial(Option<LogIdV1>),
    Conflict,
    HigherVote(VoteV1),
}

#[derive(Debug, Serialize, Deserialize)]
struct VoteCall {
    vote: VoteV1,
    last_log: Option<LogIdV1>,
    transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct VoteAnswer {
    vote: VoteV1,
    granted: bool,
    last_log: Option<LogIdV1>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TransferCall {
    from: VoteV1,
    to: u64,
    last_log: Option<LogIdV1>,
}

#[derive(Debug, Serialize, Deserialize)]
enum TransferAnswer {
    Accepted,
    VoteChanged { expected: VoteV1, actual: VoteV1 },
    LogNotFlushed { expected: Option<LogIdV1>, actual: Option<LogIdV1> },
}

#[derive(Debug, Serialize, Deserialize)]
struct SnapshotAnswer {
    vote: VoteV1,
}

/// The heads are encoded with [`Head::to_bytes`].
#[derive(Debug, Serialize, Deserialize)]
struct LedgerHeads(Vec<Vec<u8>>);

#[derive(Debug, Serialize, Deserialize)]
struct SnapshotNote {
    vote: VoteV1,
    base: Vec<u8>,
}

/// The identity of a node, and its view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub peer: PeerV1,
    /// The id of the node, once it has one.
    pub node: Option<u64>,
    /// True if the node belongs to an initialised cluster.
    pub initialised: bool,
    /// The leader that the node knows.
    pub leader: Option<u64>,
    /// The members that the node knows.
    pub members: Vec<MemberForm>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberForm {
    pub node: u64,
    pub peer: PeerV1,
    /// True for a voter, false for a learner.
    pub voter: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The addresses of the joining node.
    pub peer: PeerV1,
    /// The id that the node received before, if any.
    pub node: Option<u64>,
    /// The last known membership of the node, once it is a member.
    pub known: Option<KnownMember>,
}

/// The last known membership of a node. The leader uses it to determine whether the node was removed since.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownMember {
    /// The last committed membership change that includes this node.
    pub index: u64,
    /// The digest of the node's ledger at its end.
    pub ledger: DigestResponse,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinResponse {
    /// The cluster assigned this new id to the node. The node starts with it and sends the request again.
    Admitted(u64),
    /// The node is a learner and must catch up. It sends the request again.
    Learner,
    Voter,
    /// This node is not the leader. Contains the leader, if it is known.
    NotLeader(Option<PeerV1>),
    /// The node cannot join now, for this reason. It sends the request again later.
    NotNow(String),
    /// The node was removed. Its id is never valid again.
    Removed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadIndexResponse {
    /// The index that a node must have applied before a linearizable read.
    At(u64),
    NotLeader,
    /// The leader could not confirm its leadership with a quorum in time.
    NoQuorum(String),
}

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    encoding::encode_frame(Kind::Wire, message)
}

pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    encoding::decode_frame(Kind::Wire, bytes)
}

fn malformed(why: &str) -> CodecError {
    CodecError::Malformed { kind: Kind::Wire, why: why.into() }
}

fn form(id: Option<&LogId>) -> Option<LogIdV1> {
    id.map(|id| (*id).into())
}

fn id(form: Option<LogIdV1>) -> Option<LogId> {
    form.map(Into::into)
}

pub fn append_bytes(request: &AppendEntriesRequest<TypeConfig>) -> Bytes {
    let entries: Vec<Bytes> = request.entries.iter().map(encoding::encode_entry).collect();
    let head = encode(&AppendHead {
        vote: (&request.vote).into(),
        previous: form(request.prev_log_id.as_ref()),
        committed: form(request.leader_commit.as_ref()),
        lengths: entries
            .iter()
            .map(|entry| u32::try_from(entry.len()).expect("the size of an entry is bounded"))
            .collect(),
    });
    let mut bytes = BytesMut::with_capacity(4 + head.len() + entries.iter().map(Bytes::len).sum::<usize>());
    bytes.put_u32_le(u32::try_from(head.len()).expect("the header is small"));
    bytes.put(head);
    entries.into_iter().for_each(|entry| bytes.put(entry));
    bytes.freeze()
}

/// Decodes the result of [`append_bytes`]. Commands are slices of `bytes`.
pub fn append(mut bytes: Bytes) -> Result<AppendEntriesRequest<TypeConfig>, CodecError> {
    let short = |bytes: &Bytes| CodecError::Short { kind: Kind::Wire, bytes: bytes.len() };
    let length = bytes.try_get_u32_le().map_err(|_| short(&bytes))? as usize;
    if bytes.len() < length {
        return Err(short(&bytes));
    }
    let head: AppendHead = decode(&bytes.split_to(length))?;
    let mut entries = Vec::with_capacity(head.lengths.len().min(bytes.len()));
    for length in head.lengths {
        if bytes.len() < length as usize {
            return Err(short(&bytes));
        }
        entries.push(encoding::decode_entry(&bytes.split_to(length as usize))?);
    }
    if !bytes.is_empty() {
        return Err(CodecError::Trailing { kind: Kind::Wire, left: bytes.len() });
    }
    Ok(AppendEntriesRequest {
        vote: head.vote.into(),
        prev_log_id: id(head.previous),
        leader_commit: id(head.committed),
        entries,
    })
}

/// Encodes the response to an append. A node accepts all entries of a request or none.
pub fn append_response_bytes(response: &AppendResult<TypeConfig>) -> Bytes {
    encode(&match response {
        Ok(_) => AppendAnswer::Success,
        Err(AppendError::Conflict { log_id: _, hint: _ }) => AppendAnswer::Conflict,
        Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(vote.into()),
    })
}

/// Decodes the result of [`append_response_bytes`]. The log ids are not in the bytes, so they are taken from the
/// request. Fails if the response does not match the request.
pub fn append_response(
    bytes: &[u8],
    request: &AppendEntriesRequest<TypeConfig>,
) -> Result<AppendResult<TypeConfig>, CodecError> {
    Ok(match decode(bytes)? {
        AppendAnswer::Success => Ok(request.last_log_id()),
        AppendAnswer::Partial(last) => Ok(id(last)),
        AppendAnswer::Conflict => {
            let log_id = request.prev_log_id.ok_or_else(|| malformed("a conflict before the first entry"))?;
            Err(AppendError::Conflict { log_id, hint: None })
        }
        AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
    })
}

pub fn vote_bytes(request: &VoteRequest<TypeConfig>) -> Bytes {
    encode(&VoteCall {
        vote: (&request.vote).into(),
        last_log: form(request.last_log_id.as_ref()),
        transfer: request.leadership_transfer_from.is_some(),
    })
}

/// Decodes the result of [`vote_bytes`], on a node whose vote is `own`.
///
/// The bytes say that a leader has transferred its leadership to the candidate, but not which one. It is the leader of
/// the term before that of the candidate, so the transfer overrides only the lease of that leader.
pub fn vote(bytes: &[u8], own: &Vote) -> Result<VoteRequest<TypeConfig>, CodecError> {
    let VoteCall { vote, last_log, transfer } = decode(bytes)?;
    let vote = Vote::from(vote);
    let is_successor = own.committed && own.leader_id.term + 1 == vote.leader_id.term;
    let leadership_transfer_from = (transfer && is_successor).then_some(*own);
    Ok(VoteRequest { vote, last_log_id: id(last_log), leadership_transfer_from })
}

/// Encodes the response to a vote or pre-vote.
pub fn vote_response_bytes(response: &VoteResponse<TypeConfig>) -> Bytes {
    encode(&VoteAnswer {
        vote: (&response.vote).into(),
        granted: response.vote_granted,
        last_log: form(response.last_log_id.as_ref()),
    })
}

pub fn vote_response(bytes: &[u8]) -> Result<VoteResponse<TypeConfig>, CodecError> {
    let VoteAnswer { vote, granted, last_log } = decode(bytes)?;
    Ok(VoteResponse { vote: vote.into(), vote_granted: granted, last_log_id: id(last_log) })
}

pub fn transfer_bytes(request: &TransferLeaderRequest<TypeConfig>) -> Bytes {
    encode(&TransferCall {
        from: request.from_leader().into(),
        to: *request.to_node_id(),
        last_log: form(request.last_log_id()),
    })
}

pub fn transfer(bytes: &[u8]) -> Result<TransferLeaderRequest<TypeConfig>, CodecError> {
    let TransferCall { from, to, last_log } = decode(bytes)?;
    Ok(TransferLeaderRequest::new(from.into(), to, id(last_log)))
}

pub fn transfer_response_bytes(response: &TransferLeaderResponse<TypeConfig>) -> Bytes {
    encode(&match response {
        Ok(()) => TransferAnswer::Accepted,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            TransferAnswer::VoteChanged { expected: expected.into(), actual: actual.into() }
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            TransferAnswer::LogNotFlushed { expected: form(expected.as_ref()), actual: form(actual.as_ref()) }
        }
    })
}

pub fn transfer_response(bytes: &[u8]) -> Result<TransferLeaderResponse<TypeConfig>, CodecError> {
    Ok(match decode(bytes)? {
        TransferAnswer::Accepted => Ok(()),
        TransferAnswer::VoteChanged { expected, actual } => {
            Err(TransferLeaderError::VoteChanged { expected: expected.into(), actual: actual.into() })
        }
        TransferAnswer::LogNotFlushed { expected, actual } => {
            Err(TransferLeaderError::LogNotFlushed { expected: id(expected), actual: id(actual) })
        }
    })
}

/// Encodes heads of a ledger: the base and the end in the offer of a snapshot, and those that the receiver has in the
/// response.
pub fn heads_bytes(heads: &[Head]) -> Bytes {
    encode(&LedgerHeads(heads.iter().map(|head| head.to_bytes().to_vec()).collect()))
}

pub fn heads(bytes: &[u8]) -> Result<Vec<Head>, CodecError> {
    decode::<LedgerHeads>(bytes)?.0.iter().map(|bytes| head(bytes)).collect()
}

fn head(bytes: &[u8]) -> Result<Head, CodecError> {
    bytes
        .try_into()
        .ok()
        .and_then(Head::from_bytes)
        .ok_or_else(|| malformed("the head of a ledger is invalid"))
}

/// Encodes the note in the archive of a snapshot: the vote of the leader, and the head at which its ledger begins. The
/// rows of the archive may begin later. Without `base` the archive must have all rows, and the note has the layout that
/// every release reads.
pub fn snapshot_note_bytes(vote: &Vote, base: Head) -> Bytes {
    encode(&SnapshotNote { vote: vote.into(), base: base.to_bytes().to_vec() })
}

pub fn snapshot_note(bytes: &[u8]) -> Result<(Vote, Head), CodecError> {
    let SnapshotNote { vote, base } = decode(bytes)?;
    Ok((vote.into(), head(&base)?))
}

pub fn snapshot_response_bytes(response: &SnapshotResponse<TypeConfig>) -> Bytes {
    encode(&SnapshotAnswer { vote: (&response.vote).into() })
}

pub fn snapshot_response(bytes: &[u8]) -> Result<SnapshotResponse<TypeConfig>, CodecError> {
    let SnapshotAnswer { vote } = decode(bytes)?;
    Ok(SnapshotResponse::new(vote.into()))
}
