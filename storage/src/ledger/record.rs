//! The encoding of a record: consecutive rows of one entry, and the running hash of the row before them.
//!
//! ```text
//!   record = [crc32c u32][length][schema u8][index][n of the first row][hash before 16 bytes] row+
//!   row    = [length][body]                                   numbers except the checksum are varints
//! ```
//! Most rows are small, so a record adds less than 30 bytes to their bodies. `length` counts the bytes after
//! it. The checksum covers everything but itself.
//!
//! The running hashes of the rows are not stored. They follow from the hash before the record and the bodies,
//! and the next record contains the result. A run of zeros is never a record, because its length would be
//! zero. So reserved space that was not written yet reads as the end.
//!
//! The rows of one entry share a record, up to 64 rows and 16 KiB. The split depends only on those rows, so replicas
//! with the same rows have the same `Head::bytes`, whether they applied the entry or received its rows from a peer in
//! pages.

use super::position::{Hash, Head, Position, chain_hash, u32_at};
use crate::varint;

/// The number of bytes that contain the length of any record.
pub(crate) const PREFIX: usize = CHECKSUM + 5;
const CHECKSUM: usize = 4;
/// The minimum length: schema, index, n, hash, and an empty row.
const MIN_LEN: usize = 1 + 1 + 1 + size_of::<Hash>() + 1;
/// The maximum length: one row of maximum size.
const MAX_LEN: usize = MAX_BODY + 64;
/// The only record format that is readable. Format 1 had one row.
pub(crate) const SCHEMA: u8 = 2;
/// The maximum size of a body, in bytes. A row contains at most a definition with its payload (256 KiB), so a
/// larger length is a torn record.
pub const MAX_BODY: usize = 4 << 20;

/// The maximum number of rows in a record. A reader of one row must hash all rows before it, which takes at
/// most about 10 µs.
const MAX_ROWS: u32 = 64;
/// The maximum size of the rows in a record that has more than one, in bytes.
const MAX_SHARED_BYTES: usize = 16 << 10;

/// The reason why bytes are not the expected record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the record is cut off")]
    Short,
    #[error("a record of {0} bytes is impossible")]
    Length(u32),
    /// The bytes have changed since they were written.
    #[error("the checksum differs")]
    Checksum,
    /// The checksum is valid, but the rows do not fit into the record.
    #[error("the record holds no rows")]
    Malformed,
    /// A later version wrote the record.
    #[error("record schema {0} is not known to this version")]
    Schema(u16),
    #[error("position {0} is out of order")]
    Order(Position),
    /// The record is valid, but belongs to another history.
    #[error("the running hash at {0} does not continue the one before it")]
    Hash(Position),
    #[error("the segment header is not readable")]
    Header,
    #[error("the segment does not continue the one before it")]
    Gap,
}

/// A record with a valid checksum. Its position in the chain is not checked yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) first: Position,
    pub(crate) last: Position,
    /// The running hash of the row before the first one.
    pub(crate) before: Hash,
    /// The size of the record, in bytes.
    pub(crate) len: usize,
    /// The encoded rows.
    pub(crate) rows: &'a [u8],
}

impl<'a> Record<'a> {
    /// Checks that the record can follow a row at `before` with the hash `hash`.
    pub(crate) fn follows(&self, before: Option<Position>, hash: &Hash) -> Result<(), RecordError> {
        if !self.first.may_follow(before) {
            return Err(RecordError::Order(self.first));
        }
        if self.before != *hash {
            return Err(RecordError::Hash(self.first));
        }
        Ok(())
    }

    pub(crate) fn count(&self) -> u32 {
        self.last.n - self.first.n + 1
    }

    /// Returns the rows without their running hashes, which take most of the time.
    pub(crate) fn bodies(&self) -> impl Iterator<Item = (Position, &'a [u8])> + use<'a> {
        let (mut rest, mut next) = (self.rows, self.first);
        std::iter::from_fn(move || {
            let body = take_body(&mut rest)?;
            let position = next;
            next.n = next.n.wrapping_add(1);
            Some((position, body))
        })
    }

    /// Returns the rows with their running hashes.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (Position, Hash, &'a [u8])> + use<'a> {
        let mut hash = self.before;
        self.bodies().map(move |(position, body)| {
            hash = chain_hash(&hash, position, body);
            (position, hash, body)
        })
    }

    /// Returns the running hash of the last row.
    fn hash(&self) -> Hash {
        self.rows().last().map_or(self.before, |(_, hash, _)| hash)
    }

    /// Returns the head after this record, which follows `before`.
    pub(crate) fn head_after(&self, before: &Head) -> Head {
        Head {
            position: Some(self.last),
            hash: self.hash(),
            rows: before.rows + u64::from(self.count()),
            bytes: before.bytes + self.len as u64,
        }
    }
}

/// Computes how much each row adds to `Head::bytes`. Rows must be passed in the order of the ledger.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordSizer {
    first: Position,
    rows: u32,
    bytes: usize,
}

impl RecordSizer {
    /// Returns true if the row shares the record of the previous row.
    fn joins(&self, position: Position, body: usize) -> bool {
        position.n != 0
            && (1..MAX_ROWS).contains(&self.rows)
            && self.bytes + row_len(body) <= MAX_SHARED_BYTES
    }

    /// Returns the number of bytes that this row adds.
    pub(crate) fn add_row(&mut self, position: Position, body: usize) -> usize {
        let mut before = 0;
        if self.joins(position, body) {
            before = len(self.first, self.bytes);
        } else {
            *self = Self { first: position, rows: 0, bytes: 0 };
        }
        self.rows += 1;
        self.bytes += row_len(body);
        len(self.first, self.bytes) - before
    }
}

/// Collects the rows of a record.
#[derive(Debug, Default)]
pub(crate) struct RecordBuilder {
    sizer: RecordSizer,
    before: Hash,
    rows: Vec<u8>,
}

impl RecordBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns true if the row can be added. Otherwise call `finish` first.
    pub(crate) fn fits(&self, position: Position, body: &[u8]) -> bool {
        self.is_empty() || self.sizer.joins(position, body.len())
    }

    /// Adds the row after `head`, and returns the head after it.
    pub(crate) fn add(&mut self, head: &Head, position: Position, body: &[u8]) -> Head {
        if self.is_empty() {
            self.before = head.hash;
        }
        put_row(&mut self.rows, body);
        let hash = chain_hash(&head.hash, position, body);
        head.after_row(position, hash, self.sizer.add_row(position, body.len()))
    }

    /// Appends the record to `out`, and starts a new one. Returns the position of its first row.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) -> Position {
        let first = self.sizer.first;
        put(out, &self.before, first, &self.rows);
        self.clear();
        first
    }

    pub(crate) fn clear(&mut self) {
        self.rows.clear();
        self.sizer = RecordSizer::default();
    }
}

/// Appends a record to `out`. `rows` are encoded by `put_row`.
pub(crate) fn put(out: &mut Vec<u8>, before: &Hash, first: Position, rows: &[u8]) {
    let start = out.len();
    let len = fixed(first) + rows.len();
    assert!(rows.len() <= MAX_LEN, "the rows of a record have {} bytes, more than {MAX_LEN}", rows.len());
    out.reserve(PREFIX + len);
    out.extend_from_slice(&[0; CHECKSUM]);
    varint::put(out, len as u64);
    out.push(SCHEMA);
    varint::put(out, first.index);
    varint::put(out, first.n.into());
    out.extend_from_slice(before);
    out.extend_from_slice(rows);
    let crc = crc32c::crc32c(&out[start + CHECKSUM..]);
    out[start..start + CHECKSUM].copy_from_slice(&crc.to_le_bytes());
}

fn put_row(rows: &mut Vec<u8>, body: &[u8]) {
    assert!(body.len() <= MAX_BODY, "a ledger row has {} bytes, more than {MAX_BODY}", body.len());
    varint::put(rows, body.len() as u64);
    rows.extend_from_slice(body);
}

/// Returns the size of a row in its record, in bytes.
fn row_len(body: usize) -> usize {
    varint::len(body as u64) + body
}

/// Returns the size of a record whose rows take `rows` bytes.
pub(crate) fn len(first: Position, rows: usize) -> usize {
    let len = fixed(first) + rows;
    CHECKSUM + varint::len(len as u64) + len
}

/// Returns the number of bytes between the length and the rows.
fn fixed(first: Position) -> usize {
    1 + varint::len(first.index) + varint::len(first.n.into()) + size_of::<Hash>()
}

/// Returns the size of the record at the start of `bytes`, from its length field. `Short` if that field is
/// cut off.
pub(crate) fn length(bytes: &[u8]) -> Result<usize, RecordError> {
    let mut rest = bytes.get(CHECKSUM..).ok_or(RecordError::Short)?;
    let after = rest.len();
    match varint::take(&mut rest) {
        Some(len) if (MIN_LEN as u64..=MAX_LEN as u64).contains(&len) => {
            Ok(CHECKSUM + (after - rest.len()) + len as usize)
        }
        Some(len) => Err(RecordError::Length(len.try_into().unwrap_or(u32::MAX))),
        None if bytes.len() < PREFIX => Err(RecordError::Short),
        None => Err(RecordError::Length(u32::MAX)),
    }
}

/// Reads the record at the start of `bytes`. More bytes may follow.
pub(crate) fn parse(bytes: &[u8]) -> Result<Record<'_>, RecordError> {
    let len = length(bytes)?;
    let record = bytes.get(..len).ok_or(RecordError::Short)?;
    if crc32c::crc32c(&record[CHECKSUM..]) != u32_at(record, 0) {
        return Err(RecordError::Checksum);
    }
    let mut rest = &record[CHECKSUM..];
    varint::take(&mut rest).ok_or(RecordError::Malformed)?;
    let (schema, mut rest) = rest.split_first().ok_or(RecordError::Malformed)?;
    if *schema != SCHEMA {
        return Err(RecordError::Schema((*schema).into()));
    }
    let index = varint::take(&mut rest).ok_or(RecordError::Malformed)?;
    let n = varint::take(&mut rest).and_then(|n| n.try_into().ok()).ok_or(RecordError::Malformed)?;
    let (before, rows) = rest.split_first_chunk().ok_or(RecordError::Malformed)?;
    let first = Position::new(index, n);
    let last = last_of(first, rows).ok_or(RecordError::Malformed)?;
    Ok(Record { first, last, before: *before, len, rows })
}

/// Returns the position of the last row. `None` if there is no row, or the rows are invalid.
fn last_of(first: Position, mut rows: &[u8]) -> Option<Position> {
    let mut last = None;
    while !rows.is_empty() {
        take_body(&mut rows)?;
        last = Some(last.map_or(Some(first.n), |n: u32| n.checked_add(1))?);
    }
    last.map(|n| Position::new(first.index, n))
}

/// Removes the body of a row from the front of `rows`. Returns `None` if there is none.
pub(crate) fn take_body<'a>(rows: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(varint::take(rows)?).ok()?;
    let (body, rest) = rows.split_at_checked(len)?;
    *rows = rest;
    Some(body)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn record(before: Hash, first: Position, bodies: &[&[u8]]) -> Vec<u8> {
        let (mut bytes, mut rows) = (Vec::new(), Vec::new());
        bodies.iter().for_each(|body| put_row(&mut rows, body));
        put(&mut bytes, &before, first, &rows);
        assert_eq!(bytes.len(), len(first, rows.len()));
        bytes
    }

    fn two() -> Vec<u8> {
        record([7; 16], Position::new(900, 0), &[b"fired", b"begun"])
    }

    #[test]
    fn a_record_reads_back_with_the_hashes_of_its_rows() {
        let mut bytes = two();
        let whole = bytes.len();
        bytes.extend_from_slice(b"the next record");
        let raw = parse(&bytes).unwrap();
        let (first, last) = (Position::new(900, 0), Position::new(900, 1));
        assert_eq!((raw.first, raw.last, raw.count(), raw.len), (first, last, 2, whole));
        let one = chain_hash(&[7; 16], first, b"fired");
        let two = chain_hash(&one, last, b"begun");
        let rows: Vec<_> = raw.rows().collect();
        assert_eq!(rows, [(first, one, &b"fired"[..]), (last, two, &b"begun"[..])]);
        assert_eq!(raw.hash(), two);
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let bytes = two();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(parse(&flipped).is_err(), "bit {bit} went unnoticed");
        }
    }

    #[test]
    fn zeros_and_truncated_records_are_rejected() {
        assert_eq!(parse(&[0; 200]), Err(RecordError::Length(0)));
        let bytes = two();
        for cut in 0..bytes.len() {
            assert_eq!(parse(&bytes[..cut]), Err(RecordError::Short), "cut to {cut}");
        }
    }

    #[test]
    fn a_record_follows_only_its_own_predecessor() {
        let bytes = record([1; 16], Position::new(5, 1), &[b"x"]);
        let raw = parse(&bytes).unwrap();
        assert_eq!(raw.follows(Some(Position::new(5, 0)), &[1; 16]), Ok(()));
        assert_eq!(
            raw.follows(Some(Position::new(4, 0)), &[1; 16]),
            Err(RecordError::Order(Position::new(5, 1)))
        );
        assert_eq!(
            raw.follows(Some(Position::new(5, 0)), &[2; 16]),
            Err(RecordError::Hash(Position::new(5, 1)))
        );
    }

    #[test]
    fn a_record_with_one_row_has_less_than_30_bytes_of_overhead() {
        let bytes = record([1; 16], Position::new(1 << 27, 0), &[&[0; 60]]);
        assert!(bytes.len() - 60 < 30, "{} bytes around it", bytes.len() - 60);
    }

    /// Returns the number of rows in each record of one entry with these bodies, the written size, and the
    /// computed size.
    fn records(bodies: &[Vec<u8>]) -> (Vec<u32>, usize, u64) {
        let (mut builder, mut out, mut head) = (RecordBuilder::default(), Vec::new(), Head::default());
        for (n, body) in (0..).zip(bodies) {
            let position = Position::new(300, n);
            if !builder.fits(position, body) {
                builder.finish(&mut out);
            }
            head = builder.add(&head, position, body);
        }
        builder.finish(&mut out);
        let (mut rest, mut counts) = (&out[..], Vec::new());
        while let Ok(raw) = parse(rest) {
            counts.push(raw.count());
            rest = &rest[raw.len..];
        }
        assert!(rest.is_empty());
        (counts, out.len(), head.bytes)
    }

    #[test]
    fn a_record_holds_64_small_rows_or_one_large_row() {
        let (counts, written, computed) = records(&vec![vec![1; 40]; 150]);
        assert_eq!((counts, written as u64), (vec![64, 64, 22], computed));
        let (counts, written, computed) = records(&[vec![1; 20 << 10], vec![2; 9 << 10], vec![3; 8 << 10]]);
        assert_eq!((counts, written as u64), (vec![1, 1, 1], computed));
        let (counts, written, computed) = records(&[vec![1; 8 << 10], vec![2; 8 << 9], vec![3; 8 << 10]]);
        assert_eq!((counts, written as u64), (vec![2, 1], computed));
    }
}
