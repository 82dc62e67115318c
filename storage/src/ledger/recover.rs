//! Opens the files of a ledger after any kind of crash. Checks synced rows, and truncates unsynced ones at
//! the first error.
//!
//! The file `synced` contains the position that separates them. After it, a power cut may have left anything,
//! in any order. Before it, an error is corruption, and nothing is changed. Only files after that position
//! are scanned, so opening takes about as long as scanning the newest segment.

use std::{path::Path, sync::Arc};

use super::{
    index,
    maintenance::{RESERVED, create},
    position::Head,
    record::RecordError,
    segment::{self, HEADER, Segment},
    shared::sync_dir,
    synced::{Synced, SyncedFile},
};
use crate::{StorageError, files};

/// A torn tail that was truncated when the ledger was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment, as in its file name.
    pub segment: u64,
    /// The new size of the file, in bytes. 0 if it was removed.
    pub offset: u32,
    /// The error at that offset.
    pub flaw: RecordError,
}

/// An opened ledger.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) head: Head,
    pub(crate) synced: Synced,
    pub(crate) file: SyncedFile,
    pub(crate) cut: Option<TornTail>,
}

/// Opens the segments in `dir`, or creates a ledger there if there is none.
pub(crate) fn recover(dir: &Path) -> Result<Recovered, StorageError> {
    make_dir(dir)?;
    remove_if_exists(&dir.join(RESERVED))?;
    let (file, noted) = SyncedFile::open(dir)?;
    let (mut segments, headless) = open_segments(dir, noted)?;
    if segments.is_empty() {
        if noted.is_some() {
            return Err(StorageError::corrupt(dir, "its segments are gone"));
        }
        return start(dir, Head::default());
    }
    let tail = tail_start(dir, &segments, noted)?;
    check_older(&segments[..=tail])?;
    let synced = noted.filter(|noted| noted.segment == segments[tail].id);
    let synced = synced.unwrap_or(Synced { segment: segments[tail].id, offset: HEADER });
    let (head, torn) = check_tail(&mut segments, tail, synced)?;
    remove_stray_indexes(dir, &segments)?;
    let cut = torn.or(headless);
    if let Some(cut) = &cut {
        tracing::warn!(dir = %dir.display(), segment = cut.segment, offset = cut.offset, flaw = %cut.flaw, "truncated the torn tail of the ledger");
        sync_dir(dir)?;
    }
    Ok(Recovered { segments, head, synced, file, cut })
}

/// Creates an empty ledger after `before` in an empty `dir`.
pub(crate) fn start(dir: &Path, before: Head) -> Result<Recovered, StorageError> {
    make_dir(dir)?;
    let path = dir.join(segment::name(before.next_index()));
    let file = create(&path).map_err(|source| StorageError::open(&path, source))?;
    let segment = Segment::start(path, file, before)?;
    segment.file.sync_all().map_err(|source| StorageError::io("syncing the ledger", source))?;
    sync_dir(dir)?;
    let (file, _) = SyncedFile::open(dir)?;
    let synced = Synced { segment: segment.id, offset: HEADER };
    file.rewind(synced)?;
    Ok(Recovered { segments: vec![Arc::new(segment)], head: before, synced, file, cut: None })
}

/// Opens every file up to the first one with an invalid header. Removes that one and all later ones, if they
/// cannot contain synced rows.
fn open_segments(
    dir: &Path,
    noted: Option<Synced>,
) -> Result<(Vec<Arc<Segment>>, Option<TornTail>), StorageError> {
    let mut segments = Vec::new();
    let names = segment::list(dir, segment::EXTENSION)?;
    for (at, (id, path)) in names.iter().enumerate() {
        let flaw = match Segment::open(path)? {
            Ok(segment) => {
                segments.push(Arc::new(segment));
                continue;
            }
            Err(flaw) => flaw,
        };
        let is_synced = match noted {
            Some(noted) => *id <= noted.segment,
            // The file `synced` is older than the first row. Without it, this can only be an interrupted
            // creation.
            None => at + 1 < names.len() || holds_rows(path)?,
        };
        if is_synced {
            return Err(StorageError::corrupt(path, format!("at byte 0: {flaw}")));
        }
        for (_, path) in names[at..].iter().rev() {
            remove_if_exists(path)?;
        }
        return Ok((segments, Some(TornTail { segment: *id, offset: 0, flaw })));
    }
    Ok((segments, None))
}

/// Removes unfinished index files, and those of removed segments.
fn remove_stray_indexes(dir: &Path, segments: &[Arc<Segment>]) -> Result<(), StorageError> {
    let finished = segment::list(dir, segment::INDEX_EXTENSION)?;
    let is_stray = |id: &u64| segments.binary_search_by_key(id, |segment| segment.id).is_err();
    let stray = finished.into_iter().filter(|(id, _)| is_stray(id));
    let unfinished = segment::list(dir, index::file::UNFINISHED)?;
    stray.chain(unfinished).try_for_each(|(_, path)| remove_if_exists(&path))
}

fn holds_rows(path: &Path) -> Result<bool, StorageError> {
    let metadata = path.metadata().map_err(|source| StorageError::open(path, source))?;
    Ok(metadata.len() > u64::from(HEADER))
}

/// Returns the first segment that may contain unsynced rows.
fn tail_start(dir: &Path, segments: &[Arc<Segment>], noted: Option<Synced>) -> Result<usize, StorageError> {
    let Some(noted) = noted else { return Ok(segments.len() - 1) };
    if noted.segment < segments[0].id {
        // Retention dropped the segment in the file `synced`, and the crash came before the next sync.
        return Ok(0);
    }
    let found = segments.binary_search_by_key(&noted.segment, |segment| segment.id);
    found.map_err(|_| StorageError::corrupt(dir, format!("segment {} is gone", segment::name(noted.segment))))
}

/// Checks by the file sizes that each older segment continues the previous one. Their rows are checked when
/// they are read.
fn check_older(segments: &[Arc<Segment>]) -> Result<(), StorageError> {
    for pair in segments.windows(2) {
        let records = u64::from(pair[0].len() - HEADER);
        if pair[0].before.bytes + records != pair[1].before.bytes {
            return Err(pair[1].damaged(0, &RecordError::Gap));
        }
    }
    Ok(())
}

/// Scans the segments from `tail` on. Each must continue the previous one. At the first error, removes the
/// rest of that segment and all later ones.
fn check_tail(
    segments: &mut Vec<Arc<Segment>>,
    tail: usize,
    synced: Synced,
) -> Result<(Head, Option<TornTail>), StorageError> {
    let mut head = segments[tail].before;
    for at in tail..segments.len() {
        if segments[at].before != head {
            let cut = TornTail { segment: segments[at].id, offset: 0, flaw: RecordError::Gap };
            remove_from(segments, at)?;
            return Ok((head, Some(cut)));
        }
        let (end, cut) = check_segment(&segments[at], synced)?;
        head = end;
        if cut.is_some() {
            remove_from(segments, at + 1)?;
            return Ok((head, cut));
        }
    }
    Ok((head, None))
}

/// Scans a segment of the tail, and truncates it at the first error. Fails if the error is in the synced
/// part.
fn check_segment(segment: &Segment, synced: Synced) -> Result<(Head, Option<TornTail>), StorageError> {
    let walk = segment.walk(None)?;
    let synced_len = if synced.segment == segment.id { synced.offset } else { HEADER };
    let flaw = walk.flaw.clone().or((walk.len < synced_len).then_some(RecordError::Short));
    segment.adopt(&walk);
    let Some(flaw) = flaw else { return Ok((walk.head, None)) };
    // A record of a newer version is valid. Removing it would lose data that the newer version has
    // acknowledged.
    if walk.len < synced_len || matches!(flaw, RecordError::Schema(_)) {
        return Err(segment.damaged(walk.len, &flaw));
    }
    shorten(segment, walk.len)?;
    Ok((walk.head, Some(TornTail { segment: segment.id, offset: walk.len, flaw })))
}

/// Removes the segments from `at` on, newest first, so that a crash in between leaves no gap.
fn remove_from(segments: &mut Vec<Arc<Segment>>, at: usize) -> Result<(), StorageError> {
    segments.drain(at..).rev().try_for_each(|surplus| remove_if_exists(&surplus.path))
}

/// Truncates the file of a segment durably.
pub(crate) fn shorten(segment: &Segment, len: u32) -> Result<(), StorageError> {
    let cut = segment.file.set_len(len.into()).and_then(|()| segment.file.sync_all());
    cut.map_err(|source| StorageError::io("truncating the ledger", source))
}

pub(crate) fn remove_if_exists(path: &Path) -> Result<(), StorageError> {
    files::remove_if_exists(path).map_err(|error| StorageError::open(path, error))
}

fn make_dir(dir: &Path) -> Result<(), StorageError> {
    if dir.is_dir() {
        return Ok(());
    }
    std::fs::create_dir_all(dir).map_err(|source| StorageError::open(dir, source))?;
    sync_dir(files::parent(dir))
}
