//! Errors of files and bytes, named by what the caller can do about them.
//!
//! They are not named after libraries. The caller learns only whether to free space, stop another process,
//! start a newer version, move a directory aside, or stop the node.
//!
//! Nothing in this crate retries after an error. After a failed write or sync the content of the disk is
//! unknown, and a second sync can succeed although data is lost.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::codec::CodecError;

/// An error of the disk or of the data on it. Cheap to clone, because one failure can have many waiting
/// callers.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StorageError {
    /// Another process uses this directory. Remedy: stop that process, or use another directory.
    #[error("{} is in use by another process: stop that process or choose another directory", path.display())]
    Locked { path: PathBuf },
    /// The operating system refuses access (permissions, a file in place of a directory, a missing disk).
    #[error("cannot open {}: check that it is a directory this user may write to", path.display())]
    Open {
        path: PathBuf,
        #[source]
        source: Arc<io::Error>,
    },
    /// A newer version wrote this data. Remedy: start that version.
    #[error("{} was written by a newer version (format {found}, this one knows {known}): start the newer version", path.display())]
    TooNew {
        path: PathBuf,
        found: u16,
        /// The newest format that this version can read.
        known: u16,
    },
    /// Data that was durable is missing or changed. Remedy: move the directory aside and let the node join
    /// again, with an empty directory and a new id. Never start with less data than was durable.
    #[error("{} is damaged ({what}): move it aside and let this node join again under a new id", path.display())]
    Corrupt { path: PathBuf, what: String },
    /// Data has its right checksum, and still cannot be loaded: a bug, not a damaged disk. Other nodes can have the
    /// same data, so nothing is moved aside. Remedy: start a version that can load it.
    #[error("{} is intact, but this version cannot load it ({why}): keep the directory as it is, start the previous version, and report this bug", path.display())]
    Unloadable { path: PathBuf, why: String },

    /// No space is left. The node stops. Remedy: free space and start it again.
    #[error("no space left while {doing}: free space, then start the node again")]
    NoSpace {
        /// The operation that failed, for example "writing the log".
        doing: &'static str,
    },
    /// A write, read or sync failed. The node stops, and reads what the disk really contains when it starts
    /// again.
    #[error("{doing} failed: the node must stop")]
    Io {
        /// The operation that failed, for example "syncing the log".
        doing: &'static str,
        #[source]
        source: Arc<io::Error>,
    },
    /// An entry is larger than the limit of the log. Nothing was written. Remedy: split it.
    #[error("entry {index} has {bytes} bytes, more than {limit}")]
    TooLarge { index: u64, bytes: usize, limit: usize },
    /// The caller broke the order of the log. This is a bug, and the node stops. Nothing was written.
    #[error("index {found} where {expected} belongs: the order of the log is broken")]
    OutOfOrder {
        expected: u64,
        /// The index that the caller passed.
        found: u64,
    },
    /// The log was closed. Remedy: open it again.
    #[error("the log is closed")]
    Closed,
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl StorageError {
    /// Converts an error of the operating system on an open file to [`Self::NoSpace`] or [`Self::Io`].
    pub fn io(doing: &'static str, source: io::Error) -> Self {
        match is_full(&source) {
            true => Self::NoSpace { doing },
            false => Self::Io { doing, source: Arc::new(source) },
        }
    }

    /// Converts an error of the operating system that occurred while opening `path`.
    pub fn open(path: &Path, source: io::Error) -> Self {
        match is_full(&source) {
            true => Self::NoSpace { doing: "opening a directory" },
            false => Self::Open { path: path.to_owned(), source: Arc::new(source) },
        }
    }

    /// Returns the error for damaged data in `path`.
    pub fn corrupt(path: &Path, what: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), what: what.into() }
    }
}

/// Returns true if the disk, the quota or the file size limit of the process is exhausted.
fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_and_a_failing_disk_have_different_messages() {
        let full = StorageError::io("writing the log", io::Error::from_raw_os_error(28));
        assert_eq!(
            full.to_string(),
            "no space left while writing the log: free space, then start the node again"
        );
        let broken = StorageError::io("syncing the log", io::Error::from_raw_os_error(5));
        assert_eq!(broken.to_string(), "syncing the log failed: the node must stop");
    }

    #[test]
    fn every_message_is_one_line_with_an_instruction() {
        let path = Path::new("/data/log");
        let damaged = StorageError::corrupt(path, "entry 7 is missing");
        assert_eq!(
            damaged.to_string(),
            "/data/log is damaged (entry 7 is missing): move it aside and let this node join again under a new id"
        );
        let shut = StorageError::open(path, io::Error::from_raw_os_error(13));
        assert_eq!(
            shut.to_string(),
            "cannot open /data/log: check that it is a directory this user may write to"
        );
    }
}
