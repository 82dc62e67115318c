//! The keys in the sled tree.
//!
//! `m/…` contain the vote, the commit position, the last purged index, the format and the number of syncs. `r` and an index
//! (big endian, so that keys sort by index) contain the [run](super::runs) of entries that ends there.
//!
//! In this order, new runs and `m/…` are in different pages of sled. Every sync changes some of `m/…`, and sled writes a
//! whole page again after ten changes.

use std::path::Path;

use ::sled::IVec;

use crate::error::StorageError;

pub(super) const VOTE: &[u8] = b"m/vote";
pub(super) const COMMITTED: &[u8] = b"m/committed";
pub(super) const PURGED: &[u8] = b"m/purged";
pub(super) const FORMAT: &[u8] = b"m/format";
pub(super) const SYNCS: &[u8] = b"m/syncs";

/// The format that this version writes: the keys above, and values with the schemas below.
pub(super) const FORMAT_NUMBER: u16 = 1;

/// The schema of the last purged index: `(index, meta)`.
pub(super) const PURGED_SCHEMA: u16 = 1;

pub(super) const FORMAT_SCHEMA: u16 = 1;

pub(super) const SYNCS_SCHEMA: u16 = 1;

pub(super) const READING: &str = "reading the log";

/// Returns the key of the run that ends at `index`.
pub(super) fn key(index: u64) -> [u8; 9] {
    let mut key = *b"r\0\0\0\0\0\0\0\0";
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Returns the index in the key of a run.
pub(super) fn index_of(key: &IVec) -> Option<u64> {
    let (prefix, index) = key.split_first()?;
    (*prefix == b'r').then(|| index.try_into().ok().map(u64::from_be_bytes)).flatten()
}

/// Returns the error for an entry that cannot be read, or for the run that ends with it.
pub(super) fn damaged(dir: &Path, index: u64) -> StorageError {
    StorageError::corrupt(dir, format!("entry {index} is damaged"))
}

/// Converts an error of sled while the log is in use.
pub(super) fn sled_error(dir: &Path, doing: &'static str, error: ::sled::Error) -> StorageError {
    match error {
        ::sled::Error::Io(error) => StorageError::io(doing, error),
        other => StorageError::corrupt(dir, format!("{doing}: {other}")),
    }
}
