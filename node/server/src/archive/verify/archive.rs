//! Reads the rows of an archive: an export or a backup in a file, without a cluster.

use std::io::{BufReader, Cursor, Read};

use campanile_storage::archive::{ArchiveError, ArchiveErrorKind, ArchiveReader, CheckedRow};
use campanile_storage::ledger::{Hash, Position};

use super::{Batch, Progress, Source};

/// The maximum number of rows in a batch.
const BATCH: usize = 4_096;
const BUFFER: usize = 1 << 20;

/// An archive that is being read.
#[derive(Debug)]
pub struct ArchiveSource<R: Read> {
    archive: ArchiveReader<BufReader<R>>,
    /// The total number of bytes; 0 if it is unknown.
    bytes: u64,
    over: bool,
}

/// Why a file cannot be verified.
#[derive(Debug, thiserror::Error)]
pub enum OpenArchiveError {
    /// It is an export in JSON lines.
    #[error("this is an export in JSON lines, which has no hash chain to check")]
    JsonLines,
    /// It is another kind of file, or of a newer version.
    #[error(transparent)]
    Foreign(ArchiveError),
    /// It is damaged before its first row.
    #[error(transparent)]
    Flawed(ArchiveError),
}

impl<R: Read> ArchiveSource<PeekedReader<R>> {
    /// Opens an archive with this total number of bytes (0 if it is unknown).
    ///
    /// Fails if the file is not an archive, or is damaged before its first row.
    pub fn open(mut input: R, bytes: u64) -> Result<Self, OpenArchiveError> {
        let mut first = Vec::with_capacity(1);
        // The reader of the archive reports read errors, with their position.
        let _ = input.by_ref().take(1).read_to_end(&mut first);
        let is_json = first == b"{";
        let input = BufReader::with_capacity(BUFFER, Cursor::new(first).chain(input));
        match ArchiveReader::open(input) {
            Ok(archive) => Ok(Self { archive, bytes, over: false }),
            Err(ArchiveError {
                fault: ArchiveErrorKind::NotAnArchive | ArchiveErrorKind::CutOff, ..
            }) if is_json => Err(OpenArchiveError::JsonLines),
            Err(
                error @ ArchiveError {
                    fault: ArchiveErrorKind::NotAnArchive | ArchiveErrorKind::TooNew { .. },
                    ..
                },
            ) => Err(OpenArchiveError::Foreign(error)),
            Err(error) => Err(OpenArchiveError::Flawed(error)),
        }
    }

    /// Returns the note of its writer.
    pub fn note(&self) -> &[u8] {
        self.archive.note()
    }
}

/// An input whose first byte was read in advance.
type PeekedReader<R> = std::io::Chain<Cursor<Vec<u8>>, R>;

impl<R: Read + Send> Source for ArchiveSource<R> {
    fn is_truncated(&self) -> bool {
        self.base().is_some()
    }

    fn base(&self) -> Option<(Position, Hash)> {
        let base = self.archive.base();
        base.position.map(|position| (position, base.hash))
    }

    fn next(&mut self) -> Option<Batch> {
        if self.over {
            return None;
        }
        let mut batch = Batch::default();
        while batch.rows.len() < BATCH && !self.over {
            match self.archive.next_checked_row() {
                Ok(Some(CheckedRow { row, offset, flaw })) => {
                    let problem = flaw.map(|flaw| format!("{flaw} (in the part at byte {offset})"));
                    batch.rows.push((row, problem));
                }
                Ok(None) => self.over = true,
                Err(error) => {
                    batch.cut = Some(error.to_string());
                    self.over = true;
                }
            }
        }
        let read = self.archive.offset();
        batch.progress = Progress { done: read, total: self.bytes.max(read) };
        Some(batch)
    }
}
