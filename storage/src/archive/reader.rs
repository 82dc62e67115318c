//! Reads an archive from front to back. Checks every checksum, the order of the frames, the hash chain and
//! the end.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use super::{
    MAGIC, NOTE_LIMIT, VERSION,
    error::{ArchiveError, ArchiveErrorKind},
    frame::{self, FrameKind},
};
use crate::{
    codec::SNAPSHOT_LIMIT,
    ledger::{Hash, Head, Position, RecordError, Row, chain_hash, record_builder::RecordSizer},
    varint,
};

/// Reads an archive from front to back, and checks every checksum, the order of the frames, the hash chain and the end.
/// Keeps one frame in memory, and the snapshot unless it is read as a stream.
#[derive(Debug)]
pub struct ArchiveReader<R: Read> {
    input: Input<R>,
    note: Bytes,
    snapshot: Option<(Bytes, Bytes)>,
    base: Head,
    head: Head,
    sizer: RecordSizer,
    /// The unread rows of the current frame, and the offset of the frame.
    rows: (Bytes, u64),
    outcome: Option<Result<(), ArchiveError>>,
}

/// A row, and whether it continues the previous one.
#[derive(Clone, Debug)]
pub struct CheckedRow {
    /// The row, with the hash that the archive contains.
    pub row: Row,
    /// The offset of its frame, in bytes.
    pub offset: u64,
    /// Why the row does not continue the previous one. The next row is checked against the hash that this row
    /// contains, so one break in the chain is reported once.
    pub flaw: Option<RecordError>,
}

impl<R: Read> ArchiveReader<R> {
    /// Reads everything before the rows: note, snapshot and base. Fails if that part is damaged, if the file is not an
    /// archive, or if a newer version wrote it.
    pub fn open(input: R) -> Result<Self, ArchiveError> {
        let (archive, snapshot) = Self::open_with(input, |meta, snapshot| {
            let mut whole = Vec::new();
            // `open_with` reports why a read has failed.
            let _read = snapshot.read_to_end(&mut whole);
            (meta, whole.into())
        })?;
        Ok(Self { snapshot, ..archive })
    }

    /// Like [`ArchiveReader::open`], but gives the metadata and the bytes of a snapshot to `read`, and returns its result.
    pub fn open_with<T>(
        input: R,
        read: impl FnOnce(Bytes, &mut dyn Read) -> T,
    ) -> Result<(Self, Option<T>), ArchiveError> {
        let mut input = Input::new(input);
        let front = input.open().and_then(|()| Self::read_front(&mut input, read));
        let (note, result, base) = front.map_err(|fault| input.error(fault, None))?;
        let (sizer, rows) = (RecordSizer::default(), (Bytes::new(), input.at));
        Ok((Self { note, snapshot: None, base, head: base, sizer, rows, outcome: None, input }, result))
    }

    /// Returns the note of the writer.
    pub fn note(&self) -> &[u8] {
        &self.note
    }

    /// Returns the snapshot metadata and the snapshot, if there is one.
    pub fn snapshot(&self) -> Option<(Bytes, Bytes)> {
        self.snapshot.clone()
    }

    /// Returns the head before the first row.
    pub fn base(&self) -> Head {
        self.base
    }

    /// Returns the head after the rows so far, by the hashes that they contain. After the last row, this is
    /// the end of the archive.
    pub fn head(&self) -> Head {
        self.head
    }

    /// Returns the number of bytes read so far.
    pub fn offset(&self) -> u64 {
        self.input.read
    }

    /// Returns the next row, which continues the previous one. Returns `None` at the end of an intact archive. After
    /// the first error, every call returns that error again.
    pub fn next_row(&mut self) -> Result<Option<Row>, ArchiveError> {
        let after = self.head.position;
        let Some(CheckedRow { row, offset, flaw }) = self.next_checked_row()? else { return Ok(None) };
        let Some(flaw) = flaw else { return Ok(Some(row)) };
        self.fail(ArchiveError { offset, after, fault: flaw.into() })
    }

    /// Like `next_row`, but continues after a row that does not continue the previous one. Fails only if it cannot
    /// continue: at a truncated file, a wrong checksum or a wrong end. Every later call returns the error again.
    pub fn next_checked_row(&mut self) -> Result<Option<CheckedRow>, ArchiveError> {
        match &self.outcome {
            Some(Ok(())) => return Ok(None),
            Some(Err(error)) => return Err(error.clone()),
            None => {}
        }
        while self.rows.0.is_empty() {
            match self.read_rows() {
                Ok(true) => {}
                Ok(false) => {
                    self.outcome = Some(Ok(()));
                    return Ok(None);
                }
                Err(fault) => {
                    let error = self.input.error(fault, self.head.position);
                    return self.fail(error);
                }
            }
        }
        let offset = self.rows.1;
        match take_row(&mut self.rows.0) {
            Some(row) => Ok(Some(self.check(row, offset))),
            None => {
                let fault = ArchiveErrorKind::Malformed("a row exceeds its frame");
                self.fail(ArchiveError { offset, after: self.head.position, fault })
            }
        }
    }

    fn read_front<T>(
        input: &mut Input<R>,
        read: impl FnOnce(Bytes, &mut dyn Read) -> T,
    ) -> Result<(Bytes, Option<T>, Head), ArchiveErrorKind> {
        let mut next = input.frame()?;
        let note = input.read_part(FrameKind::Note, &mut next, NOTE_LIMIT)?;
        let mut snapshot = None;
        if next.0 == FrameKind::SnapshotMeta {
            let meta = input.read_part(FrameKind::SnapshotMeta, &mut next, NOTE_LIMIT)?;
            let mut part = Part::new(input, FrameKind::Snapshot, &mut next, SNAPSHOT_LIMIT)?;
            snapshot = Some(read(meta, &mut part));
            part.end()?;
        }
        let base = match next {
            (FrameKind::Base, payload) => {
                <&[u8; Head::ENCODED]>::try_from(&payload[..]).ok().and_then(Head::from_bytes)
            }
            _ => return Err(MISPLACED_FRAME),
        };
        Ok((note, snapshot, base.ok_or(ArchiveErrorKind::Malformed("its base is invalid"))?))
    }

    /// Reads the next frame of rows. Returns `false` at a valid end.
    fn read_rows(&mut self) -> Result<bool, ArchiveErrorKind> {
        let sum = self.input.sum.clone();
        match self.input.frame()? {
            (FrameKind::Rows, rows) => {
                self.rows = (rows, self.input.at);
                Ok(true)
            }
            (FrameKind::End, payload) => self.check_end(&payload, sum).map(|()| false),
            _ => Err(MISPLACED_FRAME),
        }
    }

    fn check_end(&mut self, payload: &[u8], sum: Sha256) -> Result<(), ArchiveErrorKind> {
        let stated = payload.split_first_chunk::<{ Head::ENCODED }>();
        let Some((Some(stated), file_hash)) =
            stated.map(|(head, file_hash)| (Head::from_bytes(head), file_hash))
        else {
            return Err(ArchiveErrorKind::Malformed("its end is invalid"));
        };
        if file_hash != &sum.finalize()[..] {
            return Err(ArchiveErrorKind::FileHash);
        }
        if stated != self.head {
            return Err(ArchiveErrorKind::End { stated: Box::new(stated), found: Box::new(self.head) });
        }
        if self.input.more()? {
            return Err(ArchiveErrorKind::Trailing);
        }
        Ok(())
    }

    fn check(&mut self, row: Row, offset: u64) -> CheckedRow {
        let flaw = if !row.position.may_follow(self.head.position) {
            Some(RecordError::Order(row.position))
        } else if chain_hash(&self.head.hash, row.position, &row.body) != row.hash {
            Some(RecordError::Hash(row.position))
        } else {
            None
        };
        let size = self.sizer.add_row(row.position, row.body.len());
        self.head = self.head.after_row(row.position, row.hash, size);
        CheckedRow { row, offset, flaw }
    }

    fn fail<T>(&mut self, error: ArchiveError) -> Result<T, ArchiveError> {
        self.outcome = Some(Err(error.clone()));
        Err(error)
    }
}

const MISPLACED_FRAME: ArchiveErrorKind = ArchiveErrorKind::Malformed("a frame is in the wrong place");

/// Removes a row from the front of a frame.
fn take_row(rows: &mut Bytes) -> Option<Row> {
    let mut rest = &rows[..];
    let index = varint::take(&mut rest)?;
    let n = varint::take(&mut rest)?.try_into().ok()?;
    let (hash, mut rest) = rest.split_first_chunk::<{ size_of::<Hash>() }>()?;
    let length = usize::try_from(varint::take(&mut rest)?).ok().filter(|length| *length <= rest.len())?;
    let row = Row { position: Position::new(index, n), hash: *hash, body: rows.slice_ref(&rest[..length]) };
    *rows = rows.slice_ref(&rest[length..]);
    Some(row)
}

/// Reads the payloads of consecutive frames of one kind.
struct Part<'a, R> {
    input: &'a mut Input<R>,
    kind: FrameKind,
    /// The rest of the current frame. At the end, the frame after the part.
    next: &'a mut (FrameKind, Bytes),
    /// The bytes that are left until its size limit.
    remaining: usize,
    fault: Option<ArchiveErrorKind>,
}

impl<'a, R: Read> Part<'a, R> {
    fn new(
        input: &'a mut Input<R>,
        kind: FrameKind,
        next: &'a mut (FrameKind, Bytes),
        remaining: usize,
    ) -> Result<Self, ArchiveErrorKind> {
        if next.0 == kind { Ok(Self { input, kind, next, remaining, fault: None }) } else { Err(MISPLACED_FRAME) }
    }

    /// Skips what was not read, and returns the first error.
    fn end(mut self) -> Result<(), ArchiveErrorKind> {
        let _skipped = io::copy(&mut self, &mut io::sink());
        self.fault.map_or(Ok(()), Err)
    }

    fn take_into(&mut self, bytes: &mut [u8]) -> Result<usize, ArchiveErrorKind> {
        while self.next.0 == self.kind && self.next.1.is_empty() {
            *self.next = self.input.frame()?;
        }
        let len = if self.next.0 == self.kind { bytes.len().min(self.next.1.len()) } else { 0 };
        self.remaining = self.remaining.checked_sub(len).ok_or(ArchiveErrorKind::Malformed("a part is too long"))?;
        bytes[..len].copy_from_slice(&self.next.1.split_to(len));
        Ok(len)
    }
}

impl<R: Read> Read for Part<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.fault.is_none() {
            match self.take_into(bytes) {
                Ok(len) => return Ok(len),
                Err(fault) => self.fault = Some(fault),
            }
        }
        Err(io::Error::other("the archive is damaged"))
    }
}

/// The input, hashed while it is read.
#[derive(Debug)]
struct Input<R> {
    input: R,
    sum: Sha256,
    read: u64,
    /// The offset of the current frame.
    at: u64,
}

impl<R: Read> Input<R> {
    fn new(input: R) -> Self {
        Self { input, sum: Sha256::new(), read: 0, at: 0 }
    }

    fn error(&self, fault: ArchiveErrorKind, after: Option<Position>) -> ArchiveError {
        ArchiveError { offset: self.at, after, fault }
    }

    fn open(&mut self) -> Result<(), ArchiveErrorKind> {
        let (mut magic, mut version) = ([0; MAGIC.len()], [0; 2]);
        self.exactly(&mut magic)?;
        if magic != MAGIC {
            return Err(ArchiveErrorKind::NotAnArchive);
        }
        self.exactly(&mut version)?;
        match u16::from_le_bytes(version) {
            VERSION => Ok(()),
            found => Err(ArchiveErrorKind::TooNew { found, known: VERSION }),
        }
    }

    fn frame(&mut self) -> Result<(FrameKind, Bytes), ArchiveErrorKind> {
        self.at = self.read;
        let mut header = [0; frame::HEADER];
        self.exactly(&mut header)?;
        let mut payload = BytesMut::zeroed(frame::length(&header)?);
        self.exactly(&mut payload)?;
        Ok((frame::kind(&header, &payload)?, payload.freeze()))
    }

    /// Joins the frames of this `kind`, of which the first is in `next`. Leaves the frame after them in
    /// `next`.
    fn read_part(
        &mut self,
        kind: FrameKind,
        next: &mut (FrameKind, Bytes),
        limit: usize,
    ) -> Result<Bytes, ArchiveErrorKind> {
        let (mut part, mut whole) = (Part::new(self, kind, next, limit)?, Vec::new());
        // `end` reports why a read has failed.
        let _read = part.read_to_end(&mut whole);
        part.end().map(|()| whole.into())
    }

    fn exactly(&mut self, bytes: &mut [u8]) -> Result<(), ArchiveErrorKind> {
        self.input.read_exact(bytes).map_err(ArchiveErrorKind::reading)?;
        self.read += bytes.len() as u64;
        self.sum.update(bytes);
        Ok(())
    }

    fn more(&mut self) -> Result<bool, ArchiveErrorKind> {
        match self.input.read_exact(&mut [0]) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(ArchiveErrorKind::reading(error)),
        }
    }
}
