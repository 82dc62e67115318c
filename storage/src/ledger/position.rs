//! Positions, locations and rows of the ledger, and the head that summarizes all rows before it. Bodies are
//! opaque bytes.

use bytes::Bytes;
use ring::digest;
use serde::{Deserialize, Serialize};

/// The running hash of a row: the first 16 bytes of SHA-256 over the previous hash, the position and the
/// body.
pub type Hash = [u8; 16];

/// The key of a row: the log index of its entry, and its number within that entry, starting at 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    /// The log index of the entry.
    pub index: u64,
    /// The number of the row within the entry.
    pub n: u32,
}

impl Position {
    /// Returns the position of row `n` of the entry at `index`.
    pub fn new(index: u64, n: u32) -> Self {
        Self { index, n }
    }

    /// Returns a position after every row of the entry at `index`, even if it has none.
    pub fn end_of(index: u64) -> Self {
        Self { index, n: u32::MAX }
    }

    /// Returns true if a row here can directly follow one at `before`: as the next row of its entry, or the
    /// first of a later one.
    pub(crate) fn may_follow(self, before: Option<Position>) -> bool {
        match before {
            Some(last) if last.index == self.index => last.n.checked_add(1) == Some(self.n),
            Some(last) => last.index < self.index && self.n == 0,
            None => self.n == 0,
        }
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.index, self.n)
    }
}

/// The location of a row's record, so that reading it takes one `pread`. It is valid only on one node, and
/// only until the ledger is truncated or replaced. So callers that store it must compare the position of the
/// row that they read (see `LedgerReader::fetch`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordLocation {
    /// The segment, by the lowest log index that it may contain.
    pub segment: u64,
    /// The offset of the record in the segment file.
    pub offset: u32,
}

/// A row of the ledger, as stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub position: Position,
    /// The running hash up to and including this row.
    pub hash: Hash,
    /// The event, encoded by the caller.
    pub body: Bytes,
}

/// A summary of the ledger up to its end. Every field counts from the first row ever. So equal replicas have
/// equal heads at an index, regardless of what each has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The last row. `None` before the first one.
    pub position: Option<Position>,
    /// The running hash of the last row. Zeros before the first row.
    pub hash: Hash,
    /// The number of rows ever appended.
    pub rows: u64,
    /// The size of all records ever appended, in bytes, without segment headers. Within an entry, as if its
    /// last row were the last one.
    pub bytes: u64,
}

impl Head {
    /// The size of an encoded head, in bytes.
    pub const ENCODED: usize = 45;

    /// Encodes the head for segment headers and snapshots: `[has position u8][index u64][n u32][hash][rows
    /// u64][bytes u64]`, little endian.
    pub fn to_bytes(&self) -> [u8; Self::ENCODED] {
        let at = self.position.unwrap_or(Position::new(0, 0));
        let mut out = [0; Self::ENCODED];
        out[0] = u8::from(self.position.is_some());
        out[1..9].copy_from_slice(&at.index.to_le_bytes());
        out[9..13].copy_from_slice(&at.n.to_le_bytes());
        out[13..29].copy_from_slice(&self.hash);
        out[29..37].copy_from_slice(&self.rows.to_le_bytes());
        out[37..45].copy_from_slice(&self.bytes.to_le_bytes());
        out
    }

    /// Decodes the result of `to_bytes`. Returns `None` if the first byte is neither 0 nor 1.
    pub fn from_bytes(bytes: &[u8; Self::ENCODED]) -> Option<Self> {
        let position = Position::new(u64_at(bytes, 1), u32_at(bytes, 9));
        let position = match bytes[0] {
            0 => None,
            1 => Some(position),
            _ => return None,
        };
        let mut hash = Hash::default();
        hash.copy_from_slice(&bytes[13..29]);
        Some(Self { position, hash, rows: u64_at(bytes, 29), bytes: u64_at(bytes, 37) })
    }

    /// Returns the log index of the last row, or 0 before the first one.
    pub fn index(&self) -> u64 {
        self.position.map_or(0, |position| position.index)
    }

    /// Returns the lowest index that a later entry may have.
    pub fn next_index(&self) -> u64 {
        self.position.map_or(0, |position| position.index + 1)
    }

    /// Returns the head after one more row, which adds `bytes` to the records.
    pub(crate) fn after_row(&self, position: Position, hash: Hash, bytes: usize) -> Self {
        Self { position: Some(position), hash, rows: self.rows + 1, bytes: self.bytes + bytes as u64 }
    }
}

/// Returns the running hash of the row at `position`. `before` is the hash of the previous row.
pub fn chain_hash(before: &Hash, position: Position, body: &[u8]) -> Hash {
    // One update for the fixed part: a row is about two SHA blocks, and each call costs about as much as a
    // quarter of a block.
    let mut fixed = [0_u8; 28];
    fixed[..16].copy_from_slice(before);
    fixed[16..24].copy_from_slice(&position.index.to_le_bytes());
    fixed[24..28].copy_from_slice(&position.n.to_le_bytes());
    // Unlike `sha2`, `ring` has assembly for ARM, and for x86 processors without SHA instructions.
    let mut digest = digest::Context::new(&digest::SHA256);
    digest.update(&fixed);
    digest.update(body);
    let mut hash = Hash::default();
    hash.copy_from_slice(&digest.finish().as_ref()[..16]);
    hash
}

/// Returns the eight bytes at `at`, little endian. The caller has checked the length.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut word = [0; 8];
    word.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(word)
}

/// Returns the four bytes at `at`, little endian. The caller has checked the length.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(word)
}
