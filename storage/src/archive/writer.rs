//! Writes an archive from front to back.

use std::io::{Read, Write};

use sha2::{Digest, Sha256};

use super::{
    FRAME_LIMIT, FRAME_SIZE, MAGIC, NOTE_LIMIT, VERSION,
    frame::{self, FrameKind},
};
use crate::{
    StorageError,
    ledger::{Head, Row, record_builder::RecordSizer},
    varint,
};

/// Writes an archive. Call `end` to complete it; readers report an archive without it as cut off.
#[derive(Debug)]
pub struct ArchiveWriter<W: Write> {
    out: W,
    sum: Sha256,
    base: bool,
    end: Head,
    sizer: RecordSizer,
    /// The rows that are not in a frame yet.
    pending: Vec<u8>,
}

impl<W: Write> ArchiveWriter<W> {
    /// Starts an archive with a note of the caller, which readers get first. `out` needs no buffer, because small
    /// writes are combined. If this or any later call fails, the archive is incomplete and useless.
    ///
    /// # Panics
    /// If the note is longer than `NOTE_LIMIT`, because readers would reject it.
    pub fn begin(out: W, note: &[u8]) -> Result<Self, StorageError> {
        assert!(note.len() <= NOTE_LIMIT, "the note has {} bytes, more than {NOTE_LIMIT}", note.len());
        let (sum, end, sizer) = (Sha256::new(), Head::default(), RecordSizer::default());
        let mut archive = Self { out, sum, base: false, end, sizer, pending: Vec::new() };
        archive.put(&MAGIC)?;
        archive.put(&VERSION.to_le_bytes())?;
        archive.write_part(FrameKind::Note, note)?;
        Ok(archive)
    }

    /// Adds a snapshot: its metadata, encoded by the caller, and its bytes.
    ///
    /// # Panics
    /// If the base or rows were added before.
    pub fn snapshot(&mut self, meta: &[u8], mut body: impl Read) -> Result<(), StorageError> {
        assert!(!self.base, "the snapshot must be added before the rows");
        self.write_part(FrameKind::SnapshotMeta, meta)?;
        let (mut chunk, mut is_first) = (Vec::with_capacity(FRAME_SIZE), true);
        loop {
            chunk.clear();
            let read = body.by_ref().take(FRAME_SIZE as u64).read_to_end(&mut chunk);
            if read.map_err(|source| StorageError::io("reading a snapshot", source))? == 0 && !is_first {
                return Ok(());
            }
            self.frame(FrameKind::Snapshot, &chunk)?;
            is_first = false;
        }
    }

    /// Sets the head before the first row. By default, the rows start at the beginning of the ledger.
    ///
    /// # Panics
    /// If it was set before, or rows were added.
    pub fn base(&mut self, before: Head) -> Result<(), StorageError> {
        assert!(!self.base, "an archive has one base");
        self.base = true;
        self.end = before;
        self.frame(FrameKind::Base, &before.to_bytes())
    }

    /// Adds rows. Does not check that they continue each other, because every reader checks that.
    pub fn rows(&mut self, rows: &[Row]) -> Result<(), StorageError> {
        self.base_if_missing()?;
        rows.iter().try_for_each(|row| self.row(row))
    }

    /// Returns the head after the rows so far.
    pub fn head(&self) -> Head {
        self.end
    }

    /// Completes the archive, flushes the writer and returns it. The caller must make the file durable.
    pub fn end(mut self) -> Result<W, StorageError> {
        self.base_if_missing()?;
        self.flush_rows()?;
        let mut payload = self.end.to_bytes().to_vec();
        payload.extend_from_slice(&self.sum.clone().finalize());
        self.frame(FrameKind::End, &payload)?;
        self.out.flush().map_err(io_error)?;
        Ok(self.out)
    }

    fn base_if_missing(&mut self) -> Result<(), StorageError> {
        if self.base { Ok(()) } else { self.base(Head::default()) }
    }

    fn row(&mut self, row: &Row) -> Result<(), StorageError> {
        if self.pending.len() + row.body.len() > FRAME_SIZE {
            self.flush_rows()?;
        }
        varint::put(&mut self.pending, row.position.index);
        varint::put(&mut self.pending, row.position.n.into());
        self.pending.extend_from_slice(&row.hash);
        varint::put(&mut self.pending, row.body.len() as u64);
        self.pending.extend_from_slice(&row.body);
        let size = self.sizer.add_row(row.position, row.body.len());
        self.end = self.end.after_row(row.position, row.hash, size);
        Ok(())
    }

    fn flush_rows(&mut self) -> Result<(), StorageError> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let pending = std::mem::take(&mut self.pending);
        self.frame(FrameKind::Rows, &pending)?;
        self.pending = pending;
        self.pending.clear();
        Ok(())
    }

    fn write_part(&mut self, kind: FrameKind, bytes: &[u8]) -> Result<(), StorageError> {
        if bytes.is_empty() {
            return self.frame(kind, bytes);
        }
        bytes.chunks(FRAME_SIZE).try_for_each(|chunk| self.frame(kind, chunk))
    }

    fn frame(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), StorageError> {
        assert!(payload.len() <= FRAME_LIMIT, "the size of a ledger row is bounded");
        self.put(&frame::header(kind, payload))?;
        self.put(payload)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.sum.update(bytes);
        self.out.write_all(bytes).map_err(io_error)
    }
}

fn io_error(source: std::io::Error) -> StorageError {
    StorageError::io("writing an archive", source)
}
