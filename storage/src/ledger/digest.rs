//! The digest of the ledger at a past entry. Replicas compare digests, and a copy can start at one.
//!
//! Rows that retention hides are included while a file contains them, because a comparison covers everything
//! that was written.

use super::{
    cursor::Cursor,
    position::{Hash, Head, Position},
    reader::LedgerReader,
    segment::Segment,
    shared::LedgerView,
};
use crate::StorageError;

/// The end of the ledger at an entry. Replicas compare digests, and a copy can start at one. Rows that retention hides
/// are included while a file contains them, because a comparison covers everything that was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The last row up to and including that entry. `None` if there was none.
    pub position: Option<Position>,
    /// The running hash of that row.
    pub hash: Hash,
}

impl From<Head> for Digest {
    fn from(head: Head) -> Self {
        Self { position: head.position, hash: head.hash }
    }
}

impl LedgerReader {
    /// Returns the digest at the entry `index`. Returns the current end if the ledger does not reach that
    /// entry yet, and `None` if no file reaches back to it.
    ///
    /// Reads at most 32 KiB. If the segment was not read since the start, scans it first.
    pub fn digest_at(&self, index: u64) -> Result<Option<Digest>, StorageError> {
        let limit = Some(Position::end_of(index));
        self.with_stable_view(|view| match segment_of(view, limit) {
            Location::Newest => Ok(Some(view.head.into())),
            Location::Segment(segment) => last_up_to(segment, limit).map(Some),
            Location::Dropped => Ok(None),
        })
    }

    /// Returns the head before the first row of the entry `index` or a later one: the start of a copy that
    /// contains all rows from there on. If no file reaches back that far, returns the head before the oldest
    /// row. Scans a segment.
    pub fn head_before(&self, index: u64) -> Result<Head, StorageError> {
        let limit = index.checked_sub(1).map(Position::end_of);
        self.with_stable_view(|view| match segment_of(view, limit) {
            Location::Newest => Ok(view.head),
            Location::Segment(segment) => head_up_to(segment, limit),
            Location::Dropped => Ok(view.segments[0].before),
        })
    }
}

enum Location<'a> {
    /// There are no later rows.
    Newest,
    /// The first later row is in this segment.
    Segment(&'a Segment),
    /// The files start after it.
    Dropped,
}

fn segment_of(view: &LedgerView, limit: Option<Position>) -> Location<'_> {
    if view.head.position <= limit {
        return Location::Newest;
    }
    let segment = &view.segments[view.segment_after(limit)];
    if segment.before.position > limit { Location::Dropped } else { Location::Segment(segment) }
}

fn last_up_to(segment: &Segment, limit: Option<Position>) -> Result<Digest, StorageError> {
    let mut end = Digest::from(segment.before);
    let mut cursor = Cursor::new(segment, segment.start_for(limit)?);
    loop {
        let at = cursor.offset();
        match cursor.next_row()?.map_err(|flaw| segment.damaged(at, &flaw))? {
            Some((row, _)) if Some(row.position) <= limit => {
                end = Digest { position: Some(row.position), hash: row.hash };
            }
            _ => return Ok(end),
        }
    }
}

fn head_up_to(segment: &Segment, limit: Option<Position>) -> Result<Head, StorageError> {
    let walk = match limit {
        Some(limit) => segment.walk(Some(limit))?,
        None => segment.walk_nothing(),
    };
    match &walk.flaw {
        Some(flaw) => Err(segment.damaged(walk.len, flaw)),
        None => Ok(walk.head),
    }
}
