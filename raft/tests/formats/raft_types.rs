//! Golden bytes of every format in this crate. A changed format needs a new schema number; the golden values never
//! change.
//!
//! The values were derived from the description of the formats, not copied from the output.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use campanile_raft::encoding;
use campanile_raft::snapshot::SnapshotHeader;
use campanile_raft::state_hash::StateHash;
use campanile_raft::transport::digest::{DigestRequest, DigestResponse, ReplicaSummary};
use campanile_raft::transport::message::{
    self, Hello, JoinRequest, JoinResponse, KnownMember, MemberForm, ReadIndexResponse,
};
use campanile_raft::types::{Entry, Membership, Payload, Peer, Proposal, StoredMembership, Vote, log_id};
use campanile_storage::ledger::{Head, Position};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};

use super::{hex, unhex};

const VOTE: &str = "0101000300000000000000020000000000000001";
const LOG_ID: &str = "03010003000000000000000700000000000000";
const BLANK: &str = "0201000300000000000000070000000000000000000000";
const COMMAND: &str = "02010003000000000000000800000000000000010000000401000908";
const MEMBERSHIP: &str = "020100030000000000000009000000000000000200000002010001000000000000000200000000000000010000000000\
     00000200000000000000020000000000000001000000000000000300000000000000613a310800000000000000687474\
     703a2f2f6102000000000000000300000000000000623a310000000000000000";
const APPEND: &str = "460000000701000300000000000000020000000000000001010200000000000000060000000000000001020000000000\
     000005000000000000000200000000000000170000001c00000002010003000000000000000700000000000000000000\
     0002010003000000000000000800000000000000010000000401000908";
const APPEND_SUCCESS: &str = "07010000000000";
const APPEND_PARTIAL: &str = "070100010000000103000000000000000700000000000000";
const APPEND_CONFLICT: &str = "07010002000000";
const APPEND_HIGHER: &str = "070100030000000400000000000000010000000000000000";
const VOTE_REQUEST: &str = "0701000400000000000000010000000000000000010300000000000000070000000000000001";
const VOTE_RESPONSE: &str = "07010004000000000000000100000000000000000100";
const TRANSFER: &str =
    "070100030000000000000002000000000000000101000000000000000103000000000000000700000000000000";
const TRANSFER_ACCEPTED: &str = "07010000000000";
const TRANSFER_VOTE: &str =
    "0701000100000003000000000000000200000000000000010400000000000000010000000000000000";
const TRANSFER_LOG: &str = "07010002000000010300000000000000070000000000000000";
const SNAPSHOT_RESPONSE: &str = "0701000300000000000000020000000000000001";
const HELLO: &str = "0701000300000000000000613a310800000000000000687474703a2f2f61010100000000000000010102000000000000\
     00010000000000000002000000000000000300000000000000623a31000000000000000000";
const JOIN: &str = "0701000300000000000000633a310800000000000000687474703a2f2f6301e80300000000000000";
const JOIN_KNOWN: &str = "0701000300000000000000633a310800000000000000687474703a2f2f6301e803000000000000010700000000000000\
     030000000900000000000000020000000b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b";
const JOIN_ADMITTED: &str = "07010000000000e803000000000000";
const JOIN_LEARNER: &str = "07010001000000";
const JOIN_VOTER: &str = "07010002000000";
const JOIN_NOT_LEADER: &str = "07010003000000010300000000000000613a310800000000000000687474703a2f2f61";
const JOIN_NOT_NOW: &str = "07010004000000040000000000000062757379";
const JOIN_REMOVED: &str = "07010005000000";
const READ_AT: &str = "070100000000000900000000000000";
const READ_NOT_LEADER: &str = "07010001000000";
const READ_NO_QUORUM: &str = "070100020000000500000000000000616c6f6e65";
const REPLICA_SUMMARY: &str = "0701000900000000000000010000000000000007000000000000000b000000";
const DIGEST_REQUEST: &str = "0701000900000000000000";
const DIGEST_NOT_YET: &str = "07010000000000";
const DIGEST_DROPPED: &str = "07010001000000";
const DIGEST_EMPTY: &str = "07010002000000";
const DIGEST_AT: &str = "070100030000000900000000000000020000000b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b";
const HEADER: &str = "060100010300000000000000090000000000000001030000000000000009000000000000000100000000000000020000\
     000000000001000000000000000200000000000000020000000000000001000000000000000300000000000000613a31\
     0800000000000000687474703a2f2f6102000000000000000300000000000000623a3100000000000000002d00000000\
     000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000";

fn bytes(hex: &str) -> Bytes {
    unhex(hex).into()
}

fn vote() -> Vote {
    Vote::new_committed(3, 2)
}

fn candidate() -> Vote {
    Vote::new(4, 1)
}

fn peer(peer_address: &str, api_address: &str) -> Peer {
    Peer { peer_address: peer_address.into(), api_address: api_address.into() }
}

fn members() -> Membership {
    let nodes = BTreeMap::from([(1, peer("a:1", "http://a")), (2, peer("b:1", ""))]);
    Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap()
}

fn entry(index: u64, payload: Payload) -> Entry {
    Entry { log_id: log_id(3, index), payload }
}

/// Returns two bytes as the payload of a command. This crate never decodes it.
fn command() -> Payload {
    Payload::Normal(Proposal::from_bytes(Bytes::from_static(&[4, 1, 0, 9, 8])))
}

/// Asserts that a value encodes to the golden bytes, and decodes from them.
fn golden<T: Debug + PartialEq>(
    value: &T,
    golden: &str,
    write: impl Fn(&T) -> Bytes,
    read: impl Fn(&Bytes) -> T,
) {
    assert_eq!(hex(&write(value)), golden, "{value:?}");
    assert_eq!(read(&bytes(golden)), *value);
}

#[test]
fn votes_log_ids_and_log_entries_keep_their_format() {
    golden(&vote(), VOTE, encoding::encode_vote, |bytes| encoding::decode_vote(bytes).unwrap());
    golden(
        &log_id(3, 7),
        LOG_ID,
        |id| encoding::encode_log_id(*id),
        |bytes| encoding::decode_log_id(bytes).unwrap(),
    );
    let entries = [
        (entry(7, Payload::Blank), BLANK),
        (entry(8, command()), COMMAND),
        (entry(9, Payload::Membership(members())), MEMBERSHIP),
    ];
    for (entry, expected) in entries {
        golden(&entry, expected, encoding::encode_entry, |bytes| encoding::decode_entry(bytes).unwrap());
    }
}

#[test]
fn snapshot_headers_keep_their_format() {
    let header = SnapshotHeader {
        last: Some(log_id(3, 9)),
        membership: StoredMembership::new(Some(log_id(3, 9)), members()),
        ledger: Head::default(),
    };
    golden(&header, HEADER, SnapshotHeader::to_bytes, |bytes| SnapshotHeader::from_bytes(bytes).unwrap());
}

#[test]
fn append_requests_and_responses_keep_their_format() {
    let request = AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(log_id(2, 6)),
        leader_commit: Some(log_id(2, 5)),
        entries: vec![entry(7, Payload::Blank), entry(8, command())],
    };
    let written = message::append_bytes(&request);
    assert_eq!(hex(&written), APPEND);
    let read = message::append(bytes(APPEND)).unwrap();
    assert_eq!(format!("{read:?}"), format!("{request:?}"));
    let responses = [
        (Ok(Some(log_id(3, 8))), APPEND_SUCCESS),
        (Err(AppendError::Conflict { log_id: log_id(2, 6), hint: None }), APPEND_CONFLICT),
        (Err(AppendError::HigherVote(candidate())), APPEND_HIGHER),
    ];
    for (response, expected) in responses {
        golden(&response, expected, message::append_response_bytes, |bytes| {
            message::append_response(bytes, &request).unwrap()
        });
    }
    assert_eq!(message::append_response(&bytes(APPEND_PARTIAL), &request).unwrap(), Ok(Some(log_id(3, 7))));
}

#[test]
fn snapshot_offers_and_notes_keep_their_format() {
    let head = Head { position: Some(Position::new(7, 1)), hash: [0xab; 16], rows: 2, bytes: 3 };
    let encoded = concat!(
        "2d00000000000000",
        "01070000000000000001000000abababababababababababababababab02000000000000000300000000000000"
    );
    let offer = format!("0701000100000000000000{encoded}");
    golden(&vec![head], &offer, |heads| message::heads_bytes(heads), |bytes| message::heads(bytes).unwrap());
    golden(
        &(vote(), head),
        &format!("07{}{encoded}", &VOTE[2..]),
        |(vote, base)| message::snapshot_note_bytes(vote, *base),
        |bytes| message::snapshot_note(bytes).unwrap(),
    );
}

#[test]
fn votes_and_leadership_transfers_keep_their_format() {
    let request = VoteRequest {
        leadership_transfer_from: Some(vote()),
        ..VoteRequest::new(candidate(), Some(log_id(3, 7)))
    };
    golden(&request, VOTE_REQUEST, message::vote_bytes, |bytes| message::vote(bytes, &vote()).unwrap());
    let late = message::vote(&bytes(VOTE_REQUEST), &Vote::new_committed(4, 3)).unwrap();
    assert_eq!(late.leadership_transfer_from, None, "it does not override the lease of another leader");
    let response = VoteResponse { vote: candidate(), vote_granted: true, last_log_id: None };
    golden(&response, VOTE_RESPONSE, message::vote_response_bytes, |bytes| {
        message::vote_response(bytes).unwrap()
    });
    let transfer = TransferLeaderRequest::new(vote(), 1, Some(log_id(3, 7)));
    golden(&transfer, TRANSFER, message::transfer_bytes, |bytes| message::transfer(bytes).unwrap());
    let changed = TransferLeaderError::VoteChanged { expected: vote(), actual: candidate() };
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(log_id(3, 7)), actual: None };
    let responses = [(Ok(()), TRANSFER_ACCEPTED), (Err(changed), TRANSFER_VOTE), (Err(behind), TRANSFER_LOG)];
    for (response, expected) in responses {
        golden(&response, expected, message::transfer_response_bytes, |bytes| {
            message::transfer_response(bytes).unwrap()
        });
    }
    let response = SnapshotResponse::new(vote());
    golden(&response, SNAPSHOT_RESPONSE, message::snapshot_response_bytes, |bytes| {
        message::snapshot_response(bytes).unwrap()
    });
}

#[test]
fn peer_requests_and_responses_keep_their_format() {
    fn check<T: serde::Serialize + serde::de::DeserializeOwned + Debug + PartialEq>(
        value: &T,
        expected: &str,
    ) {
        golden(value, expected, message::encode, |bytes| message::decode(bytes).unwrap());
    }
    let (a, b, c) = (peer("a:1", "http://a"), peer("b:1", ""), peer("c:1", "http://c"));
    let member = MemberForm { node: 2, peer: (&b).into(), voter: false };
    let hello =
        Hello { peer: (&a).into(), node: Some(1), initialised: true, leader: Some(2), members: vec![member] };
    check(&hello, HELLO);
    let join = JoinRequest { peer: (&c).into(), node: Some(1000), known: None };
    check(&join, JOIN);
    let ledger = DigestResponse::At { index: 9, n: 2, hash: [0x0b; 16] };
    check(&JoinRequest { known: Some(KnownMember { index: 7, ledger }), ..join }, JOIN_KNOWN);
    check(&JoinResponse::Admitted(1000), JOIN_ADMITTED);
    check(&JoinResponse::Learner, JOIN_LEARNER);
    check(&JoinResponse::Voter, JOIN_VOTER);
    check(&JoinResponse::NotLeader(Some((&a).into())), JOIN_NOT_LEADER);
    check(&JoinResponse::NotNow("busy".into()), JOIN_NOT_NOW);
    check(&JoinResponse::Removed, JOIN_REMOVED);
    check(&DigestRequest { index: 9 }, DIGEST_REQUEST);
    check(&DigestResponse::NotYet, DIGEST_NOT_YET);
    check(&DigestResponse::Dropped, DIGEST_DROPPED);
    check(&DigestResponse::Empty, DIGEST_EMPTY);
    check(&ledger, DIGEST_AT);
    check(&ReplicaSummary { applied: 9, states: vec![StateHash { index: 7, hash: 0x0b }] }, REPLICA_SUMMARY);
    check(&ReadIndexResponse::At(9), READ_AT);
    check(&ReadIndexResponse::NotLeader, READ_NOT_LEADER);
    check(&ReadIndexResponse::NoQuorum("alone".into()), READ_NO_QUORUM);
}

#[test]
fn a_newer_schema_and_bytes_that_are_cut_off_are_refused() {
    let mut newer = bytes(APPEND).to_vec();
    newer[5] = 2;
    assert!(message::append(newer.into()).unwrap_err().to_string().contains("schema 2"));
    for cut in 0..APPEND.len() / 2 {
        assert!(message::append(bytes(APPEND).slice(..cut)).is_err(), "cut at {cut}");
    }
    let mut longer = bytes(APPEND).to_vec();
    longer.push(0);
    assert!(message::append(longer.into()).is_err());
    for cut in 0..encoding::ENTRY_HEADER {
        assert!(encoding::decode_entry(&bytes(BLANK).slice(..cut)).is_err(), "cut at {cut}");
    }
}
