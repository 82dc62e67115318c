//! Checks an export of the ledger while it is downloaded: every checksum, the hash chain, and that the file is
//! complete.
//!
//! It does not store the data.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};

use bytes::{Buf, Bytes};
use campanile_storage::archive::ArchiveReader;
use serde_json::Value;

use super::verify::TrustedHead;

/// Maximum number of chunks that wait to be checked.
const MAX_QUEUED_CHUNKS: usize = 8;

/// Checks the chunks of an export on its own thread.
#[derive(Debug)]
pub struct ArchiveChecker {
    chunks: SyncSender<Bytes>,
    progress: Arc<CheckProgress>,
    thread: JoinHandle<Result<ArchiveSummary, String>>,
}

/// The result for a complete and valid export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveSummary {
    pub rows: u64,
    /// The position of the last row, as `index.n`.
    pub end: Option<String>,
    /// The head of the ledger, in the format of `verify --head`.
    pub head: Option<String>,
}

/// The number of rows that were checked, and the total.
#[derive(Debug, Default)]
struct CheckProgress {
    rows: AtomicU64,
    total: AtomicU64,
}

impl ArchiveChecker {
    pub fn start() -> std::io::Result<Self> {
        let (chunks, receiver) = sync_channel(MAX_QUEUED_CHUNKS);
        let progress = Arc::new(CheckProgress::default());
        let shared_progress = Arc::clone(&progress);
        let thread = Builder::new()
            .name("archive-check".into())
            .spawn(move || check(ChunkReader { chunks: receiver, chunk: Bytes::new() }, &shared_progress))?;
        Ok(Self { chunks, progress, thread })
    }

    /// Adds the next chunk. Returns `false` if the export is invalid; [`ArchiveChecker::end`] then returns the reason.
    pub fn feed(&self, chunk: Bytes) -> bool {
        self.chunks.send(chunk).is_ok()
    }

    /// Returns the fraction of the rows that were checked, between 0 and 1, and their number.
    pub fn progress(&self) -> (f64, u64) {
        let (rows, total) =
            (self.progress.rows.load(Ordering::Relaxed), self.progress.total.load(Ordering::Relaxed));
        (rows as f64 / total.max(1) as f64, rows)
    }

    /// Ends the input and returns the result.
    ///
    /// The error says what is wrong with the file, and at which byte.
    pub fn end(self) -> Result<ArchiveSummary, String> {
        drop(self.chunks);
        self.thread.join().unwrap_or_else(|_| Err("the check panicked".into()))
    }
}

fn check(input: impl Read, progress: &CheckProgress) -> Result<ArchiveSummary, String> {
    let mut archive = ArchiveReader::open(input).map_err(|error| error.to_string())?;
    let note: Value = serde_json::from_slice(archive.note()).unwrap_or_default();
    progress.total.store(note["rows"].as_u64().unwrap_or_default(), Ordering::Relaxed);
    let mut rows = 0;
    while archive.next_row().map_err(|error| error.to_string())?.is_some() {
        rows += 1;
        progress.rows.store(rows, Ordering::Relaxed);
    }
    let head = archive.head();
    let known = head.position.map(|position| TrustedHead { position, hash: head.hash });
    let end = head.position.map(|position| position.to_string());
    Ok(ArchiveSummary { rows, end, head: known.map(|known| known.to_string()) })
}

/// Reads the chunks as one stream. It ends when the sender is dropped.
struct ChunkReader {
    chunks: Receiver<Bytes>,
    chunk: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.recv() {
                Ok(chunk) => self.chunk = chunk,
                Err(_) => return Ok(0),
            }
        }
        let length = into.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut into[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_storage::archive::ArchiveWriter;
    use campanile_storage::ledger::{Position, Row, chain_hash};

    use super::*;

    fn export() -> Vec<u8> {
        let mut archive = ArchiveWriter::begin(Vec::new(), br#"{"rows": 3}"#).unwrap();
        let mut hash = [0; 16];
        for index in 1..=3 {
            let (position, body) = (Position::new(index, 0), Bytes::from_static(b"fired"));
            hash = chain_hash(&hash, position, &body);
            archive.rows(&[Row { position, hash, body }]).unwrap();
        }
        archive.end().unwrap()
    }

    fn check_export(bytes: &[u8], length: usize) -> Result<ArchiveSummary, String> {
        let checker = ArchiveChecker::start().unwrap();
        for chunk in bytes.chunks(length) {
            if !checker.feed(Bytes::copy_from_slice(chunk)) {
                break;
            }
        }
        checker.end()
    }

    #[test]
    fn complete_exports_are_valid_and_truncated_exports_are_rejected() {
        let export = export();
        for length in [1, 7, export.len()] {
            let whole = check_export(&export, length).unwrap();
            assert_eq!((whole.rows, whole.end.as_deref()), (3, Some("3.0")));
            let head: TrustedHead = whole.head.unwrap().parse().unwrap();
            assert_eq!(head.position, Position::new(3, 0));
        }
        for cut in 0..export.len() {
            let error = check_export(&export[..cut], 64).unwrap_err();
            assert!(error.contains("cut off"), "{cut} bytes: {error}");
        }
    }

    #[test]
    fn a_changed_byte_is_detected() {
        let mut export = export();
        let middle = export.len() / 2;
        export[middle] ^= 1;
        assert!(check_export(&export, 16).is_err());
    }
}
