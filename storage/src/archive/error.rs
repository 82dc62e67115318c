//! Errors in an archive, with their position.

use std::{io, sync::Arc};

use crate::ledger::{Head, Position, RecordError};

#[derive(Clone, Debug, thiserror::Error)]
#[error("at byte {offset}, {}: {fault}", describe_after(*after))]
pub struct ArchiveError {
    /// The offset of the frame with the error, in bytes.
    pub offset: u64,
    /// The last row before the error.
    pub after: Option<Position>,
    pub fault: ArchiveErrorKind,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ArchiveErrorKind {
    #[error("this is not an archive")]
    NotAnArchive,
    /// A later version wrote the archive. Remedy: read it with that version.
    #[error("a newer version wrote it (format {found}, this one knows {known})")]
    TooNew {
        found: u16,
        known: u16,
    },
    /// The archive ends before its end frame.
    #[error("it is cut off")]
    CutOff,
    #[error("the checksum differs")]
    Checksum,
    /// The checksum is right, but the content is not valid here.
    #[error("{0}")]
    Malformed(&'static str),
    /// A row does not continue the previous one.
    #[error(transparent)]
    Row(#[from] RecordError),
    /// The end frame does not match the rows.
    #[error("it should end {} after {} rows, but it ends {} after {}, or with another hash",
        describe_end(.stated.position), .stated.rows, describe_end(.found.position), .found.rows)]
    End {
        /// The head in the end frame.
        stated: Box<Head>,
        /// The head after the last row.
        found: Box<Head>,
    },
    #[error("the SHA-256 of the whole file differs")]
    FileHash,
    #[error("there are bytes after its end")]
    Trailing,
    #[error("it cannot be read")]
    Io(#[source] Arc<io::Error>),
}

impl ArchiveErrorKind {
    /// Converts the error of a failed read.
    pub(crate) fn reading(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::CutOff,
            _ => Self::Io(Arc::new(error)),
        }
    }
}

fn describe_after(after: Option<Position>) -> String {
    after.map_or("before its first row".to_owned(), |position| format!("after row {position}"))
}

fn describe_end(position: Option<Position>) -> String {
    position.map_or("before any row".to_owned(), |position| format!("at {position}"))
}
