//! Reads and checks every row in the files, from front to back. For the verifier, exports, backups and snapshots.
//!
//! A scan keeps its files open, so retention can drop them meanwhile. It reads, checksums and hashes every
//! row.

use std::{collections::VecDeque, path::PathBuf, sync::Arc};

use super::{
    cursor::Cursor,
    position::{Head, Position, Row},
    record::{RecordError, RecordSizer},
    segment::{HEADER, Segment},
    shared::Shared,
};
use crate::StorageError;

/// Reads and checks the rows from `base` to `end`. Includes rows that retention hides, because the hash chain
/// needs them.
#[derive(Clone, Debug)]
pub struct Scan {
    shared: Arc<Shared>,
    generation: u64,
    cursor: Option<Cursor<Arc<Segment>>>,
    /// The offset of the last row's record.
    at: u32,
    later: VecDeque<Arc<Segment>>,
    base: Head,
    end: Head,
    head: Head,
    sizer: RecordSizer,
    floor: u64,
    /// The error of the current record, until its first row is returned.
    flaw: Option<RecordError>,
    is_done: bool,
}

/// A row, and whether it continues the previous one.
#[derive(Clone, Debug)]
pub struct ScannedRow {
    /// The row, with the hash that follows from its record.
    pub row: Row,
    /// Why its record does not continue the previous one. Later rows are checked against this record's own
    /// hash, so one break in the chain is reported once.
    pub flaw: Option<RecordError>,
}

/// An error in the hash chain, with its location.
#[derive(Debug, thiserror::Error)]
#[error("{} at byte {offset}", path.display())]
pub struct ChainError {
    pub path: PathBuf,
    pub offset: u32,
    /// The last valid row.
    pub after: Option<Position>,
    #[source]
    pub why: ChainErrorKind,
}

/// The kinds of errors in the hash chain.
#[derive(Debug, thiserror::Error)]
pub enum ChainErrorKind {
    /// The bytes are not the expected record or segment.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The file cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Scan {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let view = shared.view();
        let later: VecDeque<_> = view.segments.iter().cloned().collect();
        let base = later[0].before;
        Self {
            shared,
            generation: view.generation,
            cursor: None,
            at: 0,
            later,
            base,
            end: view.head,
            head: base,
            sizer: RecordSizer::default(),
            floor: view.floor,
            flaw: None,
            is_done: false,
        }
    }

    /// Returns the head before the first row.
    pub fn base(&self) -> Head {
        self.base
    }

    /// Returns the end of the ledger when the scan started.
    pub fn end(&self) -> Head {
        self.end
    }

    /// Returns the head after the rows so far.
    pub fn head(&self) -> Head {
        self.head
    }

    /// Returns the first visible log index. Rows of earlier entries are dropped, but the scan may still
    /// return them.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the file of the last row's record, and its offset there.
    pub fn location(&self) -> Option<(PathBuf, u32)> {
        self.cursor.as_ref().map(|cursor| (cursor.segment().path.clone(), self.at))
    }

    /// Skips the rows of the entries before `index`, and returns the head after them. Reads at most one segment.
    pub fn skip_to(&mut self, index: u64) -> Result<Head, StorageError> {
        let limit = index.checked_sub(1).map(Position::end_of);
        if self.end.position <= limit {
            self.cursor = None;
            self.head = self.end;
        } else if self.head.next_index() < index {
            let mut segment = self.cursor.take().map(Cursor::into_segment);
            while let Some(next) = self.later.pop_front_if(|next| next.before.position <= limit) {
                segment = Some(next);
            }
            let segment = segment.expect("the first segment begins at or before the head");
            let walk = segment.walk_intact(limit).inspect_err(|error| self.report(error))?;
            self.cursor = Some(Cursor::new(segment, walk.len));
            self.head = walk.head;
        }
        Ok(self.head)
    }

    /// Returns the next rows up to `until`, and stops when their bodies have `max_bytes`. Unlike [`Scan::next_row`], it
    /// fails at any break in the chain.
    pub fn next_page(&mut self, until: Head, max_bytes: usize) -> Result<Vec<Row>, StorageError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while self.head.position < until.position && bytes < max_bytes {
            let next = self.next_row().map_err(|broken| self.storage_error(&broken))?;
            let Some(ScannedRow { row, flaw }) = next else { break };
            if let Some(flaw) = flaw {
                return Err(self.storage_error(&self.broken(flaw)));
            }
            bytes += row.body.len();
            rows.push(row);
        }
        Ok(rows)
    }

    /// Returns the next row, or `None` after the last one. Fails if the scan cannot continue: a record is unreadable,
    /// or the end is not the end of the ledger when the scan started. Later calls return `None`.
    pub fn next_row(&mut self) -> Result<Option<ScannedRow>, ChainError> {
        if self.is_done {
            return Ok(None);
        }
        let next = self.advance();
        self.is_done = !matches!(next, Ok(Some(_)));
        match &next {
            Err(broken) => self.report(&self.storage_error(broken)),
            Ok(Some(ScannedRow { flaw: Some(flaw), .. })) => {
                self.report(&self.storage_error(&self.broken(flaw.clone())))
            }
            Ok(_) => {}
        }
        next
    }

    fn advance(&mut self) -> Result<Option<ScannedRow>, ChainError> {
        loop {
            if let Some((row, _)) = self.cursor.as_mut().and_then(Cursor::row) {
                let size = self.sizer.add_row(row.position, row.body.len());
                self.head = self.head.after_row(row.position, row.hash, size);
                return Ok(Some(ScannedRow { row, flaw: self.flaw.take() }));
            }
            if self.head.position >= self.end.position {
                return self.check_end();
            }
            if !self.open_record()? && !self.open_segment() {
                return Err(self.broken(RecordError::Short));
            }
        }
    }

    /// Opens the next record of the segment. Returns false if there is none.
    fn open_record(&mut self) -> Result<bool, ChainError> {
        let (position, hash) = (self.head.position, self.head.hash);
        let Some(cursor) = &mut self.cursor else { return Ok(false) };
        self.at = cursor.offset();
        let opened = match cursor.peek() {
            Ok(Ok(None)) => return Ok(false),
            Ok(Ok(Some(raw))) => {
                // Keeps the error of a gap between two segments, because only the first error is reported.
                let flaw = raw.follows(position, &hash).err();
                self.flaw = self.flaw.take().or(flaw);
                cursor.open().map_err(ChainErrorKind::from)
            }
            Ok(Err(flaw)) => Err(flaw.into()),
            Err(error) => Err(error.into()),
        };
        match opened {
            Ok(Ok(())) => Ok(true),
            Ok(Err(flaw)) => Err(self.broken(flaw)),
            Err(why) => Err(self.broken(why)),
        }
    }

    /// Continues with the next segment. Returns false if there is none.
    fn open_segment(&mut self) -> bool {
        let Some(segment) = self.later.pop_front() else { return false };
        if segment.before != self.head {
            self.flaw = Some(RecordError::Gap);
            self.head = segment.before;
        }
        self.at = 0;
        self.cursor = Some(Cursor::new(segment, HEADER));
        true
    }

    /// Checks the end. The hash of the last record is only in the head.
    fn check_end(&self) -> Result<Option<ScannedRow>, ChainError> {
        match self.head.position {
            Some(last) if self.head != self.end => Err(self.broken(RecordError::Hash(last))),
            _ => Ok(None),
        }
    }

    /// Reports the error, unless the ledger was truncated or replaced meanwhile.
    fn report(&self, error: &StorageError) {
        if self.shared.view().generation == self.generation {
            self.shared.corruption.notify(error);
        }
    }

    /// Converts an error of the last row to the one that other reads of the ledger return.
    pub fn storage_error(&self, broken: &ChainError) -> StorageError {
        match (&broken.why, &self.cursor) {
            (ChainErrorKind::Storage(error), _) => error.clone(),
            (ChainErrorKind::Record(flaw), Some(cursor)) => cursor.segment().damaged(broken.offset, flaw),
            (ChainErrorKind::Record(flaw), None) => StorageError::corrupt(&self.shared.dir, flaw.to_string()),
        }
    }

    fn broken(&self, why: impl Into<ChainErrorKind>) -> ChainError {
        let path = self.cursor.as_ref().map(|cursor| cursor.segment().path.clone()).unwrap_or_default();
        ChainError { path, offset: self.at, after: self.head.position, why: why.into() }
    }
}
