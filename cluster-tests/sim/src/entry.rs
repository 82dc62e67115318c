//! Reads raw log entries from disk, without consensus, so that the checker is independent of it.

use std::collections::BTreeSet;

use bytes::Bytes;
use campanile_core::machine::command::Command;
use campanile_core::primitives::id::NodeId;
use campanile_raft::encoding::{self, ENTRY_HEADER};
use campanile_raft::versioned;
use campanile_storage::codec::{CodecError, Kind};
use serde::Deserialize;

pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) content: Content,
}

pub(super) enum Content {
    /// No content. A new leader begins its term with such an entry.
    Blank,
    /// A command for the state machine.
    Command(Box<Command>),
    /// The members of the cluster.
    Members {
        /// The nodes that vote.
        voters: Vec<NodeId>,
        /// The nodes that only follow.
        learners: Vec<NodeId>,
    },
}

#[derive(Deserialize)]
struct Head {
    term: u64,
    index: u64,
    content: ContentKind,
}

#[derive(Deserialize)]
enum ContentKind {
    Blank,
    Command,
    Members,
}

#[derive(Deserialize)]
struct Members {
    voters: Vec<BTreeSet<u64>>,
    nodes: Vec<(u64, (String, String))>,
}

/// Fails if the bytes are not an entry, or if its command has a newer format version.
pub(super) fn decode(bytes: &Bytes) -> Result<Entry, CodecError> {
    let Head { term, content, .. } = head(bytes)?;
    let body = &bytes[ENTRY_HEADER..];
    let content = match content {
        ContentKind::Blank => Content::Blank,
        ContentKind::Command => Content::Command(Box::new(versioned::decode(Kind::Command, body)?)),
        ContentKind::Members => {
            let Members { voters, nodes } = encoding::decode_frame(Kind::LogEntry, body)?;
            let voters: BTreeSet<u64> = voters.into_iter().flatten().collect();
            let learners = nodes.into_iter().map(|(node, _)| node).filter(|node| !voters.contains(node));
            let learners = learners.map(NodeId).collect();
            Content::Members { voters: voters.into_iter().map(NodeId).collect(), learners }
        }
    };
    Ok(Entry { term, content })
}

/// Decodes the term and the index of an entry.
pub(super) fn log_id(bytes: &Bytes) -> Result<(u64, u64), CodecError> {
    head(bytes).map(|head| (head.term, head.index))
}

fn head(bytes: &Bytes) -> Result<Head, CodecError> {
    encoding::decode_frame(Kind::LogEntry, &bytes[..ENTRY_HEADER.min(bytes.len())])
}
