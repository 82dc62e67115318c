//! Marks a node whose ledger differs from that of the others: the file `ledger-differs` in its data directory.
//!
//! A directory with this file counts as damaged ([`crate::quarantine`]). The file reports what was found, not which
//! ledger is right.

use std::fmt;
use std::path::Path;

use campanile_storage::StorageError;

use crate::quarantine;
use crate::transport::digest::DigestResponse;

/// A difference between two ledgers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divergence {
    /// The entry up to which they were compared.
    pub index: u64,
    /// The digest of this node at `index`.
    pub own: DigestResponse,
    /// The digest of the majority at `index`.
    pub stated: DigestResponse,
    /// The last entry at which they agreed; `None` if they differed at the first that could be compared.
    pub after: Option<u64>,
    /// The first entry at which they are known to differ.
    pub first: u64,
}

impl Divergence {
    pub fn write(&self, data: &Path) -> Result<(), StorageError> {
        quarantine::mark_damaged(data, quarantine::LEDGER_DIFFERS, &self.to_string())
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, own, stated, after, first } = self;
        write!(out, "the ledger of this node differs from that of the others at entry {index}: ")?;
        match after {
            Some(after) if after + 1 == *first => write!(out, "the first differing index is {first}")?,
            Some(after) => write!(out, "the first differing index is between {} and {first}", after + 1)?,
            None => write!(out, "the first differing index is {first} or before")?,
        }
        write!(out, " (here {}, there {})", Shown(*own), Shown(*stated))
    }
}

impl std::error::Error for Divergence {}

struct Shown(DigestResponse);

impl fmt::Display for Shown {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            DigestResponse::At { index, n, hash } => {
                write!(out, "{index}.{n} ")?;
                hash.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
            }
            DigestResponse::Empty => out.write_str("no row"),
            DigestResponse::Dropped => out.write_str("dropped"),
            DigestResponse::NotYet => out.write_str("not yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn differs(after: Option<u64>, first: u64) -> Divergence {
        let at = |hash| DigestResponse::At { index: 90, n: 1, hash: [hash; 16] };
        Divergence { index: 90, own: at(0xab), stated: at(0x01), after, first }
    }

    #[test]
    fn a_marked_directory_is_reported_as_corrupt_with_the_difference() {
        let dir = tempfile::tempdir().unwrap();
        quarantine::check(dir.path()).unwrap();
        differs(Some(41), 42).write(dir.path()).unwrap();
        let refused = quarantine::check(dir.path()).unwrap_err();
        assert!(matches!(refused, StorageError::Corrupt { .. }), "{refused:?}");
        let message = refused.to_string();
        assert!(message.contains("differs from that of the others at entry 90"), "{message}");
        assert!(message.contains("the first differing index is 42 (here 90.1 abab"), "{message}");
    }

    #[test]
    fn an_unconfirmed_first_difference_is_reported_as_a_range() {
        assert!(differs(Some(20), 42).to_string().contains("between 21 and 42"));
        assert!(differs(None, 20).to_string().contains("is 20 or before"));
    }
}
