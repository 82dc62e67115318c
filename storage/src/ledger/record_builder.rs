//! Decides which rows share a record: those of one entry, up to 64 rows and 16 KiB.
//!
//! The result depends only on the rows of the entry. So replicas with the same rows have the same
//! `Head::bytes`, whether they applied the entry or received its rows from a peer in pages.

use super::{
    position::{Hash, Head, Position, chain_hash},
    record,
};

/// The maximum number of rows in a record. A reader of one row must hash all rows before it, which takes at
/// most about 10 µs.
const ROWS: u32 = 64;
/// The maximum size of the rows in a record that has more than one, in bytes.
const BYTES: usize = 16 << 10;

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
        position.n != 0 && (1..ROWS).contains(&self.rows) && self.bytes + record::row_len(body) <= BYTES
    }

    /// Returns the number of bytes that this row adds.
    pub(crate) fn add_row(&mut self, position: Position, body: usize) -> usize {
        let mut before = 0;
        if self.joins(position, body) {
            before = record::len(self.first, self.bytes);
        } else {
            *self = Self { first: position, rows: 0, bytes: 0 };
        }
        self.rows += 1;
        self.bytes += record::row_len(body);
        record::len(self.first, self.bytes) - before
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
        record::put_row(&mut self.rows, body);
        let hash = chain_hash(&head.hash, position, body);
        head.after_row(position, hash, self.sizer.add_row(position, body.len()))
    }

    /// Appends the record to `out`, and starts a new one. Returns the position of its first row.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) -> Position {
        let first = self.sizer.first;
        record::put(out, &self.before, first, &self.rows);
        self.clear();
        first
    }

    pub(crate) fn clear(&mut self) {
        self.rows.clear();
        self.sizer = RecordSizer::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        while let Ok(raw) = record::parse(rest) {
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
