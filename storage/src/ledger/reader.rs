//! Reads the ledger by position, by location, or page by page. Any number of readers can run concurrently
//! with the writer, without blocking it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    Options,
    cursor::Cursor,
    position::{Hash, Head, Position, RecordLocation, Row},
    scan::Scan,
    segment::Segment,
    shared::{LedgerView, Shared},
};
use crate::StorageError;

/// A handle for reading. Cheap to clone, and usable from every thread.
#[derive(Clone, Debug)]
pub struct LedgerReader {
    shared: Arc<Shared>,
}

/// A file of the ledger, for copies and exports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    pub path: PathBuf,
    /// The lowest log index that it may contain, which is also its file name.
    pub id: u64,
    /// The head before its first row.
    pub before: Head,
    /// The last row. `None` if the file has none yet.
    pub last: Option<Position>,
    /// The size of the header and all complete records, in bytes. A copy of the newest file must stop there.
    pub bytes: u64,
}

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

impl LedgerReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the end of the ledger.
    pub fn head(&self) -> Head {
        self.shared.head()
    }

    /// Returns the head before the oldest row that a file contains. A copy of all files starts there.
    pub fn base(&self) -> Head {
        self.shared.view().segments[0].before
    }

    /// Returns up to `limit` rows after `after`, in order. Their bodies have at most `max_bytes`, but at
    /// least one row is returned if there is one.
    ///
    /// Reads at most 32 KiB more than it returns, regardless of the size of the ledger. The first read of an
    /// older segment after a start checks that segment, which takes about 0.2 s for 64 MiB. It skips this
    /// check if the index file was read before.
    ///
    /// If retention has dropped rows after `after`, the result starts at the oldest row. Call `has_rows_since` to
    /// detect this.
    pub fn read(
        &self,
        after: Option<Position>,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.read_with_locations(after, limit, max_bytes)?;
        Ok(rows.into_iter().map(|(row, _)| row).collect())
    }

    /// Like `read`, and also returns the location of each row.
    pub fn read_with_locations(
        &self,
        after: Option<Position>,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Vec<(Row, RecordLocation)>, StorageError> {
        self.with_stable_view(|view| rows_after(view, visible(view, after), limit, max_bytes))
    }

    /// Returns an iterator that checks every row in the files, from `base` to `head`. Later appends,
    /// truncations and drops do not affect it.
    pub fn scan(&self) -> Scan {
        Scan::new(Arc::clone(&self.shared))
    }

    /// Returns the body of the row at `position` if its record is at `location`, and `None` otherwise.
    pub fn get(&self, position: Position, location: RecordLocation) -> Result<Option<Bytes>, StorageError> {
        self.with_stable_view(|view| match view.segment(location.segment) {
            Some(segment) => segment.read_at(location.offset, position),
            None => Ok(None),
        })
    }

    /// Lets the system read these records from the disk, all at once and without waiting for them.
    pub(crate) fn prefetch(&self, locations: impl Iterator<Item = RecordLocation>) {
        let view = self.shared.view();
        for location in locations {
            view.segment(location.segment).inspect(|segment| segment.prefetch(location.offset));
        }
    }

    /// Returns the row at `position`, or `None` if it was dropped or never existed.
    pub fn find(&self, position: Position) -> Result<Option<Row>, StorageError> {
        Ok(self.read(before(position), 1, 0)?.pop().filter(|row| row.position == position))
    }

    /// Returns the body of the row at `position`. Tries `location` first. An outdated `location`, from before a
    /// truncation or an install, only makes the read slower.
    pub fn fetch(&self, position: Position, location: RecordLocation) -> Result<Option<Bytes>, StorageError> {
        match self.get(position, location)? {
            Some(body) if position.index >= self.shared.view().floor => Ok(Some(body)),
            Some(_) => Ok(None),
            None => Ok(self.find(position)?.map(|row| row.body)),
        }
    }

    /// Returns the oldest row that is not dropped.
    pub fn first(&self) -> Result<Option<Position>, StorageError> {
        Ok(self.read(None, 1, 0)?.first().map(|row| row.position))
    }

    /// Returns true if every row after `after` still exists. Otherwise a reader that stopped at `after` has
    /// missed rows.
    pub fn has_rows_since(&self, after: Option<Position>) -> Result<bool, StorageError> {
        self.with_stable_view(|view| {
            if view.segments[0].before.position > after {
                return Ok(false);
            }
            let next = rows_after(view, after, 1, 0)?;
            Ok(next.first().is_none_or(|(row, _)| row.position.index >= view.floor))
        })
    }

    /// Returns the first visible log index. Rows of earlier entries are hidden, even if a file still contains
    /// them.
    pub fn floor(&self) -> u64 {
        self.shared.view().floor
    }

    /// Returns the files, oldest first.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let view = self.shared.view();
        let ends = view.segments.iter().skip(1).map(|next| next.before.position).chain([view.head.position]);
        view.segments.iter().zip(ends).map(|(segment, last)| info(segment, last)).collect()
    }

    /// Returns the size of the ledger on disk, in bytes. Retention uses it.
    pub fn size_on_disk(&self) -> u64 {
        self.shared.view().segments.iter().map(|segment| u64::from(segment.len())).sum()
    }

    /// Returns a number that increases when all rows are replaced.
    pub fn generation(&self) -> u64 {
        self.shared.view().generation
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.shared.dir
    }

    pub(crate) fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Reads from one view. Reads again if its rows were truncated or replaced meanwhile.
    pub(crate) fn with_stable_view<T>(
        &self,
        read: impl Fn(&LedgerView) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        loop {
            let view = self.shared.view();
            let result = read(&view);
            let Err(error) = &result else { return result };
            if self.generation() == view.generation {
                self.shared.corruption.notify(error);
                return result;
            }
        }
    }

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
            Location::Segment(segment) => segment.walk_intact(limit).map(|walk| walk.head),
            Location::Dropped => Ok(view.segments[0].before),
        })
    }
}

/// Returns the last position that a row before this one can have.
fn before(position: Position) -> Option<Position> {
    match position.n {
        0 => position.index.checked_sub(1).map(Position::end_of),
        n => Some(Position::new(position.index, n - 1)),
    }
}

/// Returns `after`, or the end of the dropped rows if that is later.
fn visible(view: &LedgerView, after: Option<Position>) -> Option<Position> {
    after.max(view.floor.checked_sub(1).map(Position::end_of))
}

fn rows_after(
    view: &LedgerView,
    after: Option<Position>,
    limit: usize,
    max_bytes: usize,
) -> Result<Vec<(Row, RecordLocation)>, StorageError> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    if limit == 0 || view.head.position <= after {
        return Ok(rows);
    }
    for segment in &view.segments[view.segment_after(after)..] {
        let mut cursor = Cursor::new(&**segment, segment.start_for(after)?);
        let skipped = cursor.skip(after)?;
        skipped.map_err(|flaw| segment.damaged(cursor.offset(), &flaw))?;
        while let Some((row, location)) = next(segment, &mut cursor)? {
            if Some(row.position) <= after {
                continue;
            }
            bytes += row.body.len();
            if !rows.is_empty() && bytes > max_bytes {
                return Ok(rows);
            }
            rows.push((row, location));
            if rows.len() == limit {
                return Ok(rows);
            }
        }
    }
    Ok(rows)
}

fn next(
    segment: &Segment,
    cursor: &mut Cursor<&Segment>,
) -> Result<Option<(Row, RecordLocation)>, StorageError> {
    let at = cursor.offset();
    cursor.next_row()?.map_err(|flaw| segment.damaged(at, &flaw))
}

fn info(segment: &Segment, last: Option<Position>) -> SegmentInfo {
    let last = last.filter(|last| Some(*last) > segment.before.position);
    SegmentInfo {
        path: segment.path.clone(),
        id: segment.id,
        before: segment.before,
        last,
        bytes: u64::from(segment.len()),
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
