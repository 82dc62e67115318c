//! Archives for exports and backups: ledger rows and the snapshot they lead to, in one self-contained file.
//!
//! ```text
//!   file  = "CMPARCH\n" version u16, note+, (meta+ snapshot+)?, base, rows*, end
//!   frame = [kind u8][length u32][crc32c u32][payload]                                     numbers little endian
//!   row   = [index][n][running hash 16 bytes][length][body]                                numbers as varints
//!   end   = [head of the ledger there][SHA-256 over every byte before this frame]
//! ```
//! Archives are written and read front to back, without seeking, so they can go through a pipe or a socket.
//! `+` is a text in one or more frames.
//!
//! Every row contains its running hash, which readers compute again. So a reader can name the row that was
//! changed. A file without the end frame was cut off.
//!
//! This module does not depend on the meaning of rows, snapshots and notes, and opens no files.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use crate::{
    StorageError,
    codec::SNAPSHOT_LIMIT,
    ledger::{
        Hash, Head, MAX_BODY, Position, RecordError, Row, chain_hash, position::u32_at, record::RecordSizer,
    },
    varint,
};

const MAGIC: [u8; 8] = *b"CMPARCH\n";
/// The only archive format so far.
const VERSION: u16 = 1;
/// The maximum size of the note, in bytes.
pub const NOTE_LIMIT: usize = 16 << 20;
/// The payload size at which a frame is full, in bytes.
const FRAME_SIZE: usize = 256 << 10;
/// The maximum payload of a frame, in bytes: one row of maximum size with its header.
const FRAME_LIMIT: usize = MAX_BODY + 64;

const MISPLACED_FRAME: ArchiveErrorKind = ArchiveErrorKind::Malformed("a frame is in the wrong place");

/// The size of a frame header, in bytes.
const FRAME_HEADER: usize = 9;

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
    TooNew { found: u16, known: u16 },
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
    fn reading(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::CutOff,
            _ => Self::Io(Arc::new(error)),
        }
    }
}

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
        self.put(&frame_header(kind, payload))?;
        self.put(payload)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.sum.update(bytes);
        self.out.write_all(bytes).map_err(io_error)
    }
}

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

    /// Like [`ArchiveReader::open`], but gives the metadata and the bytes of a snapshot to `read`, and returns its
    /// result.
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
        if next.0 == kind {
            Ok(Self { input, kind, next, remaining, fault: None })
        } else {
            Err(MISPLACED_FRAME)
        }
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
        self.remaining =
            self.remaining.checked_sub(len).ok_or(ArchiveErrorKind::Malformed("a part is too long"))?;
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
        let mut header = [0; FRAME_HEADER];
        self.exactly(&mut header)?;
        let mut payload = BytesMut::zeroed(payload_length(&header)?);
        self.exactly(&mut payload)?;
        Ok((check_frame(&header, &payload)?, payload.freeze()))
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

/// The content of a frame. The numbers are stored in files: never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum FrameKind {
    /// A part of the caller's note.
    Note = 1,
    /// A part of the snapshot metadata, encoded by the caller.
    SnapshotMeta = 2,
    /// A part of the snapshot.
    Snapshot = 3,
    /// The head of the ledger before the first row.
    Base = 4,
    /// Complete rows.
    Rows = 5,
    /// The head of the ledger after the last row, and the SHA-256 of the file.
    End = 6,
}

impl FrameKind {
    fn from_number(number: u8) -> Option<Self> {
        [Self::Note, Self::SnapshotMeta, Self::Snapshot, Self::Base, Self::Rows, Self::End]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }
}

fn describe_after(after: Option<Position>) -> String {
    after.map_or("before its first row".to_owned(), |position| format!("after row {position}"))
}

fn describe_end(position: Option<Position>) -> String {
    position.map_or("before any row".to_owned(), |position| format!("at {position}"))
}

fn io_error(source: io::Error) -> StorageError {
    StorageError::io("writing an archive", source)
}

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

/// Returns the header of a frame with this payload. Its checksum covers everything but itself.
fn frame_header(kind: FrameKind, payload: &[u8]) -> [u8; FRAME_HEADER] {
    let mut bytes = [0; FRAME_HEADER];
    bytes[0] = kind as u8;
    let length = u32::try_from(payload.len()).expect("a payload is far below 4 GiB");
    bytes[1..5].copy_from_slice(&length.to_le_bytes());
    let crc = frame_checksum(&bytes, payload);
    bytes[5..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns the payload length from a header.
fn payload_length(header: &[u8; FRAME_HEADER]) -> Result<usize, ArchiveErrorKind> {
    let length = u32_at(header, 1) as usize;
    if length > FRAME_LIMIT {
        return Err(ArchiveErrorKind::Malformed("a frame is too long"));
    }
    Ok(length)
}

/// Checks a frame and returns its kind. An unknown kind with a valid checksum was written by a later version.
fn check_frame(header: &[u8; FRAME_HEADER], payload: &[u8]) -> Result<FrameKind, ArchiveErrorKind> {
    if frame_checksum(header, payload) != u32_at(header, 5) {
        return Err(ArchiveErrorKind::Checksum);
    }
    FrameKind::from_number(header[0]).ok_or(ArchiveErrorKind::Malformed("a frame is of an unknown kind"))
}

fn frame_checksum(header: &[u8; FRAME_HEADER], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..5]), payload)
}
