//! Reads a segment from front to back, by record or by row. The callers, not the cursor, check that the position and
//! the running hash of each record follow from the previous one.

use std::ops::Deref;

use bytes::Bytes;

use super::{
    position::{Hash, Position, RecordLocation, Row, chain_hash},
    record::{self, Record, RecordError},
    segment::Segment,
};
use crate::StorageError;

/// The size of a `pread`, in bytes. It is about as much as a search reads in excess.
const CHUNK: usize = 64 << 10;

/// A position between two records of a segment. Reads up to the length that the segment had when the cursor
/// was created.
#[derive(Clone, Debug)]
pub(crate) struct Cursor<S> {
    segment: S,
    offset: u32,
    end: u32,
    chunk: Bytes,
    open: OpenRecord,
}

/// The unread rows of the record before the cursor.
#[derive(Clone, Debug, Default)]
struct OpenRecord {
    rows: Bytes,
    next: Position,
    hash: Hash,
    offset: u32,
}

impl<S: Deref<Target = Segment>> Cursor<S> {
    pub(crate) fn new(segment: S, offset: u32) -> Self {
        let end = segment.len();
        Self { segment, offset, end, chunk: Bytes::new(), open: OpenRecord::default() }
    }

    pub(crate) fn segment(&self) -> &Segment {
        &self.segment
    }

    pub(crate) fn into_segment(self) -> S {
        self.segment
    }

    /// Returns the offset of the next record.
    pub(crate) fn offset(&self) -> u32 {
        self.offset
    }

    /// Returns the next record without moving, or `None` at the end. The inner error is an invalid record.
    pub(crate) fn peek(&mut self) -> Result<Result<Option<Record<'_>>, RecordError>, StorageError> {
        if self.offset >= self.end {
            return Ok(Ok(None));
        }
        match self.load() {
            Ok(Ok(())) => Ok(record::parse(&self.chunk).map(Some)),
            Ok(Err(flaw)) => Ok(Err(flaw)),
            Err(error) => Err(error),
        }
    }

    /// Moves past a record of `len` bytes that `peek` returned. Returns the new offset.
    pub(crate) fn pass(&mut self, len: usize) -> u32 {
        self.chunk = self.chunk.slice(len..);
        self.offset += u32::try_from(len).expect("a record is within a segment");
        self.offset
    }

    /// Moves to the record of the first row after `after`. Does not check the hashes of the skipped records.
    pub(crate) fn skip(&mut self, after: Option<Position>) -> Result<Result<(), RecordError>, StorageError> {
        loop {
            match self.peek()? {
                Ok(Some(raw)) if Some(raw.last) <= after => {
                    let len = raw.len;
                    self.pass(len);
                }
                Ok(_) => return Ok(Ok(())),
                Err(flaw) => return Ok(Err(flaw)),
            }
        }
    }

    /// Returns the next row of the open record, or `None` if it has no more.
    pub(crate) fn row(&mut self) -> Option<(Row, RecordLocation)> {
        let open = &mut self.open;
        let mut rest = &open.rows[..];
        let body = record::take_body(&mut rest)?;
        let body = open.rows.slice_ref(body);
        open.rows = open.rows.slice_ref(rest);
        let position = open.next;
        open.next.n = position.n.wrapping_add(1);
        open.hash = chain_hash(&open.hash, position, &body);
        let location = RecordLocation { segment: self.segment.id, offset: open.offset };
        Some((Row { position, hash: open.hash, body }, location))
    }

    /// Returns the next row, of this record or the next one, or `None` at the end. Bodies share the memory of
    /// the read chunk.
    pub(crate) fn next_row(
        &mut self,
    ) -> Result<Result<Option<(Row, RecordLocation)>, RecordError>, StorageError> {
        if let Some(row) = self.row() {
            return Ok(Ok(Some(row)));
        }
        match self.open()? {
            Ok(()) => Ok(Ok(self.row())),
            Err(flaw) => Ok(Err(flaw)),
        }
    }

    /// Opens the next record, if there is one, and moves past it.
    pub(crate) fn open(&mut self) -> Result<Result<(), RecordError>, StorageError> {
        let raw = match self.peek()? {
            Ok(Some(raw)) => raw,
            Ok(None) => return Ok(Ok(())),
            Err(flaw) => return Ok(Err(flaw)),
        };
        let (next, hash, len, rows) = (raw.first, raw.before, raw.len, raw.rows.len());
        self.open = OpenRecord { rows: self.chunk.slice(len - rows..len), next, hash, offset: self.offset };
        self.pass(len);
        Ok(Ok(()))
    }

    /// Makes sure that the chunk starts here and contains the whole record.
    fn load(&mut self) -> Result<Result<(), RecordError>, StorageError> {
        let left = (self.end - self.offset) as usize;
        if self.chunk.len() < record::PREFIX.min(left) {
            self.chunk = self.segment.bytes_at(self.offset, CHUNK.min(left))?.into();
        }
        let len = match record::length(&self.chunk) {
            Ok(len) => len,
            Err(flaw) => return Ok(Err(flaw)),
        };
        if len > left {
            return Ok(Err(RecordError::Short));
        }
        if self.chunk.len() < len {
            self.chunk = self.segment.bytes_at(self.offset, CHUNK.max(len).min(left))?.into();
        }
        Ok(Ok(()))
    }
}
