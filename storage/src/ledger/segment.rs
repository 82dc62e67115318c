//! A file of the ledger: its name, its header, and the scan of its records.
//!
//! The file name is the lowest log index that the segment may contain. The header contains the head of the
//! ledger before the segment. So each file can be checked alone, and the next one can be checked to continue
//! it. A segment ends between two log entries.
//!
//! This module does not decide whether an error is a torn tail or corruption. That depends on what was
//! synced, and `recover` decides it.

mod search;

use std::{
    fs::{File, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::{
    cursor::Cursor,
    index::SegmentIndex,
    position::{Head, Position, u32_at},
    record::{self, RecordError},
    sparse::SparseIndex,
};
use crate::{StorageError, platform};

/// `magic 8, version u16, head before 45 bytes, crc32c u32`.
pub(crate) const HEADER: u32 = 8 + 2 + Head::ENCODED as u32 + 4;
const MAGIC: [u8; 8] = *b"CMPLEDG\n";
/// The only segment format that is readable. Format 1 had records of one row.
pub(crate) const VERSION: u16 = 2;
pub(crate) const EXTENSION: &str = "segment";
pub(crate) const INDEX_EXTENSION: &str = "index";
/// The number of bytes that are read of a record before its length is known. Few records are larger.
const GUESS: usize = 4 << 10;

/// An open segment, shared by readers. Only the writer of the ledger appends to it.
#[derive(Debug)]
pub(crate) struct Segment {
    /// The lowest log index that it may contain.
    pub(crate) id: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: File,
    /// The head of the ledger before it.
    pub(crate) before: Head,
    /// The size of the header and all complete records, in bytes. Readers ignore later bytes.
    len: AtomicU32,
    /// `None` until the segment was scanned. Older segments are only scanned when they are read.
    sparse: Mutex<Option<SparseIndex>>,
    /// Finds the rows of a schedule.
    pub(crate) index: SegmentIndex,
}

impl Segment {
    /// Creates the segment that continues `before` in an empty file at `path`.
    pub(crate) fn start(path: PathBuf, file: File, before: Head) -> Result<Self, StorageError> {
        file.write_all_at(&header(&before), 0)
            .map_err(|source| StorageError::io("starting a ledger segment", source))?;
        Ok(Self::with(path, file, before, HEADER, Some(SparseIndex::default())))
    }

    /// Opens a file and reads only its header. The inner error is an invalid header.
    pub(crate) fn open(path: &Path) -> Result<Result<Self, RecordError>, StorageError> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(path)
            .map_err(|source| StorageError::open(path, source))?;
        Self::from_file(path, file)
    }

    /// Like `open`, but does not need write permission.
    pub(crate) fn open_to_read(path: &Path) -> Result<Result<Self, RecordError>, StorageError> {
        Self::from_file(path, File::open(path).map_err(|source| StorageError::open(path, source))?)
    }

    fn from_file(path: &Path, file: File) -> Result<Result<Self, RecordError>, StorageError> {
        let len = file.metadata().map_err(|source| StorageError::open(path, source))?.len();
        let mut bytes = [0; HEADER as usize];
        if len < u64::from(HEADER) {
            return Ok(Err(RecordError::Header));
        }
        file.read_exact_at(&mut bytes, 0).map_err(|source| StorageError::open(path, source))?;
        let Some((version, before)) = read_header(&bytes) else { return Ok(Err(RecordError::Header)) };
        if version != VERSION {
            return Err(StorageError::TooNew { path: path.to_owned(), found: version, known: VERSION });
        }
        if path != path.with_file_name(name(before.next_index())) {
            return Ok(Err(RecordError::Header));
        }
        // Segments never grow beyond 4 GiB. A larger file is read up to there and reported as cut off.
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        Ok(Ok(Self::with(path.to_owned(), file, before, len, None)))
    }

    fn with(path: PathBuf, file: File, before: Head, len: u32, sparse: Option<SparseIndex>) -> Self {
        let len = AtomicU32::new(len);
        let index = SegmentIndex::default();
        Self { id: before.next_index(), path, file, before, len, sparse: Mutex::new(sparse), index }
    }

    /// Returns the path of the index file, which exists once the segment is closed.
    pub(crate) fn index_path(&self) -> PathBuf {
        self.path.with_extension(INDEX_EXTENSION)
    }

    /// Returns the size of the header and all complete records, in bytes.
    pub(crate) fn len(&self) -> u32 {
        self.len.load(Ordering::Acquire)
    }

    /// Writes `records` at the end and shows them to readers. If it fails, nothing has changed: any written
    /// bytes are after the end, and the next write overwrites them.
    pub(crate) fn append(&self, records: &[u8], steps: &[(Position, u32)]) -> Result<(), StorageError> {
        let at = self.len();
        if let Err(source) = self.file.write_all_at(records, u64::from(at)) {
            // A partly written record must not stay after the last one. If this also fails, the next open
            // truncates it.
            let _shortened = self.file.set_len(at.into());
            return Err(StorageError::io("writing the ledger", source));
        }
        if let Some(sparse) = self.sparse().as_mut() {
            steps.iter().for_each(|(position, offset)| sparse.note(*position, *offset));
        }
        let grown = u32::try_from(records.len()).ok().and_then(|more| at.checked_add(more));
        self.len.store(grown.expect("segments stay below 4 GiB"), Ordering::Release);
        Ok(())
    }

    /// Reads and checks every record. Stops at the first error, or before the first row after `until`.
    pub(crate) fn walk(&self, until: Option<Position>) -> Result<SegmentScan, StorageError> {
        let mut walk = self.walk_nothing();
        let mut cursor = Cursor::new(self, HEADER);
        loop {
            let raw = match cursor.peek()? {
                Ok(Some(raw)) => raw,
                Ok(None) => return Ok(walk),
                Err(flaw) => return Ok(SegmentScan { flaw: Some(flaw), ..walk }),
            };
            if until.is_some_and(|until| raw.first > until) {
                return Ok(walk);
            }
            if let Err(flaw) = raw.follows(walk.head.position, &walk.head.hash) {
                return Ok(SegmentScan { flaw: Some(flaw), ..walk });
            }
            let len = raw.len;
            walk.sparse.note(raw.first, walk.len);
            walk.head = raw.head_after(&walk.head);
            walk.len = cursor.pass(len);
        }
    }

    /// Scans the records up to `limit`, and none without one. Fails if one of them is damaged.
    pub(crate) fn walk_intact(&self, limit: Option<Position>) -> Result<SegmentScan, StorageError> {
        let walk = if limit.is_some() { self.walk(limit)? } else { self.walk_nothing() };
        match &walk.flaw {
            Some(flaw) => Err(self.damaged(walk.len, flaw)),
            None => Ok(walk),
        }
    }

    /// Returns the result of a scan without records.
    pub(crate) fn walk_nothing(&self) -> SegmentScan {
        SegmentScan { head: self.before, len: HEADER, sparse: SparseIndex::default(), flaw: None }
    }

    /// Stores the result of a scan, so that readers need no scan of their own.
    pub(crate) fn adopt(&self, walk: &SegmentScan) {
        *self.sparse() = Some(walk.sparse.clone());
        self.len.store(walk.len, Ordering::Release);
    }

    /// Stores the positions from the index file, unless the segment was scanned.
    pub(crate) fn adopt_positions(&self, positions: SparseIndex) {
        self.sparse().get_or_insert(positions);
    }

    /// Returns the offsets of some positions.
    pub(crate) fn positions(&self) -> Result<SparseIndex, StorageError> {
        Ok(self.walked()?.clone().unwrap_or_default())
    }

    /// Returns the offset from which to read for the first row after `after`.
    pub(crate) fn start_for(&self, after: Option<Position>) -> Result<u32, StorageError> {
        if after <= self.before.position {
            return Ok(HEADER);
        }
        Ok(self.walked()?.as_ref().and_then(|sparse| sparse.start_for(after)).unwrap_or(HEADER))
    }

    /// Returns the sparse index. Scans the segment if it has none, which takes about 0.2 s.
    fn walked(&self) -> Result<MutexGuard<'_, Option<SparseIndex>>, StorageError> {
        let mut sparse = self.sparse();
        if sparse.is_none() {
            let walk = self.walk(None)?;
            if let Some(flaw) = &walk.flaw {
                return Err(self.damaged(walk.len, flaw));
            }
            *sparse = Some(walk.sparse);
        }
        Ok(sparse)
    }

    /// Returns the body of the row at `position` in the record at `offset`, or `None` if it is not there.
    pub(crate) fn read_at(&self, offset: u32, position: Position) -> Result<Option<Bytes>, StorageError> {
        let mut bytes = self.bytes_at(offset, GUESS)?;
        match record::length(&bytes) {
            Ok(len) if len > bytes.len() => bytes = self.bytes_at(offset, len)?,
            Ok(_) => {}
            Err(_) => return Ok(None),
        }
        let Ok(raw) = record::parse(&bytes) else { return Ok(None) };
        Ok(raw.bodies().find(|(at, _)| *at == position).map(|(_, body)| Bytes::copy_from_slice(body)))
    }

    /// Lets the system read the record at `offset` from the disk, without waiting for it.
    pub(crate) fn prefetch(&self, offset: u32) {
        platform::prefetch(&self.file, offset, GUESS);
    }

    /// Returns up to `len` bytes from `offset`, but none after the last record.
    pub(crate) fn bytes_at(&self, offset: u32, len: usize) -> Result<Vec<u8>, StorageError> {
        let left = self.len().saturating_sub(offset) as usize;
        let mut bytes = vec![0; len.min(left)];
        self.file
            .read_exact_at(&mut bytes, u64::from(offset))
            .map_err(|source| StorageError::io("reading the ledger", source))?;
        Ok(bytes)
    }

    /// Returns the error for a damaged record at `offset`.
    pub(crate) fn damaged(&self, offset: u32, flaw: &RecordError) -> StorageError {
        match flaw {
            RecordError::Schema(found) => {
                StorageError::TooNew { path: self.path.clone(), found: *found, known: record::SCHEMA.into() }
            }
            _ => StorageError::corrupt(&self.path, format!("at byte {offset}: {flaw}")),
        }
    }

    fn sparse(&self) -> MutexGuard<'_, Option<SparseIndex>> {
        // Every change is one assignment or push, so it is consistent even after a panic.
        self.sparse.lock()
    }
}

/// The result of a segment scan.
#[derive(Debug)]
pub(crate) struct SegmentScan {
    /// The head after the last valid record.
    pub(crate) head: Head,
    /// The offset of its end.
    pub(crate) len: u32,
    pub(crate) sparse: SparseIndex,
    /// The error after it, unless the segment ends there.
    pub(crate) flaw: Option<RecordError>,
}

/// Returns the file name of the segment that starts at log index `id`.
pub(crate) fn name(id: u64) -> String {
    format!("{id:020}.{EXTENSION}")
}

/// Returns the files in `dir` that have this extension and are named by a log index, in order.
pub(crate) fn list(dir: &Path, extension: &str) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(|source| StorageError::open(dir, source))? {
        let path = entry.map_err(|source| StorageError::open(dir, source))?.path();
        let is_one = path.extension().is_some_and(|found| found == extension);
        let id = path.file_stem().filter(|_| is_one).and_then(|stem| stem.to_str()?.parse().ok());
        found.extend(id.map(|id| (id, path)));
    }
    found.sort_unstable();
    Ok(found)
}

fn header(before: &Head) -> [u8; HEADER as usize] {
    let mut bytes = [0; HEADER as usize];
    let checked = bytes.len() - 4;
    bytes[..8].copy_from_slice(&MAGIC);
    bytes[8..10].copy_from_slice(&VERSION.to_le_bytes());
    bytes[10..checked].copy_from_slice(&before.to_bytes());
    let crc = crc32c::crc32c(&bytes[..checked]);
    bytes[checked..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns the version and the head in a header, or `None` if the header is invalid. Do not use the head of a
/// later version.
fn read_header(bytes: &[u8; HEADER as usize]) -> Option<(u16, Head)> {
    let checked = bytes.len() - 4;
    let version = u16::from_le_bytes([bytes[8], bytes[9]]);
    if bytes[..8] != MAGIC || crc32c::crc32c(&bytes[..checked]) != u32_at(bytes, checked) {
        return None;
    }
    let mut before = [0; Head::ENCODED];
    before.copy_from_slice(&bytes[10..checked]);
    Some((version, Head::from_bytes(&before)?))
}
