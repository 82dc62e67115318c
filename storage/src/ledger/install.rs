//! Replaces the whole ledger and its snapshot by those of a peer. A crash leaves either the old pair or the
//! new one.
//!
//! ```text
//!  begin ── push rows ──> <dir>.installing     (kept after an interruption, so that the transfer can resume)
//!  stage ── sync, rename ──> <dir>.staging     the rows that were not sent are linked or copied from <dir>
//!        ── rename ──> <dir>.ready             the caller now saves the snapshot, which decides the install
//!  adopt ── rename ──> <dir>                   the old ledger is <dir>.old until it is removed
//! ```
//! The next open uses a `.ready` ledger if its head matches the newest snapshot. Otherwise it removes it.
//!
//! Resuming truncates files in `.installing`. So that directory must never have a link to a file of the ledger in use.

use std::{
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Ledger, Options,
    maintenance::{Job, MaintenanceMode, create},
    position::{Head, Position, Row},
    reader::LedgerReader,
    recover::recover,
    segment::{self, Segment},
    shared::sync_dir,
};
use crate::{
    StorageError,
    files::{self, parent},
};

const INSTALLING: &str = "installing";
const STAGING: &str = "staging";
const READY: &str = "ready";
const OLD: &str = "old";

/// A ledger that is being received.
#[derive(Debug)]
pub struct Install {
    dir: PathBuf,
    ledger: Ledger,
    /// The ledger in use, if it has the rows before the received ones.
    prefix: Option<LedgerReader>,
}

/// A received ledger that is complete and durable, but not in use yet.
#[derive(Debug)]
#[must_use = "a staged ledger comes into use only by `Ledger::adopt`"]
pub struct Staged {
    dir: PathBuf,
    head: Head,
}

impl Install {
    /// Starts to receive a replacement for the ledger in `dir`. Its rows follow `base`, which is the sender's
    /// `LedgerReader::base`. Fails if a write fails. Only one install can run at a time: a second one removes the
    /// first.
    pub fn begin(dir: &Path, options: Options, base: Head) -> Result<Self, StorageError> {
        let installing = dir.with_added_extension(INSTALLING);
        remove_dir(&installing)?;
        let options = Options { maintenance: MaintenanceMode::Inline, ..options };
        Ok(Self { dir: dir.to_owned(), ledger: Ledger::start(&installing, options, base)?, prefix: None })
    }

    /// Returns the heads after which a peer could continue to send its rows from `base` to `end`, the furthest first:
    /// one in what an interrupted install has received, and one in `own`, the ledger in use. The peer must check that
    /// its own ledger has the same head, which proves that all earlier rows are equal. No install may run meanwhile.
    pub fn resume_points(
        own: &LedgerReader,
        options: Options,
        base: Head,
        end: Head,
    ) -> Result<Vec<Head>, StorageError> {
        let after_end = end.next_index();
        let mut points = vec![own.head_before(after_end)?];
        if let Some(interrupted) = Self::reopen(own, options, base)? {
            // Its last entry may lack rows.
            let limit = after_end.min(interrupted.head().index());
            points.extend(interrupted.ledger.reader().head_before(limit).ok());
        }
        points.retain(|point| base.position < point.position && point.position <= end.position);
        points.sort_by_key(|point| std::cmp::Reverse(point.position));
        Ok(points)
    }

    /// Starts to receive the rows after `from`, of a ledger that begins at `base`. `from` is `base` or one of the
    /// [`Install::resume_points`]. Fails with `Corrupt` if this node lacks the rows up to `from`.
    pub fn resume(
        own: &LedgerReader,
        options: Options,
        base: Head,
        from: Head,
    ) -> Result<Self, StorageError> {
        if from == base {
            return Self::begin(own.dir(), options, base);
        }
        if let Some(mut interrupted) = Self::reopen(own, options, base)?
            && has_head(&interrupted.ledger.reader(), from).unwrap_or(false)
        {
            interrupted.ledger.truncate_to_head(&from)?;
            return Ok(interrupted);
        }
        if !has_head(own, from)? {
            return Err(StorageError::corrupt(own.dir(), "it lacks the rows before the received ones"));
        }
        Ok(Self { prefix: Some(own.clone()), ..Self::begin(own.dir(), options, from)? })
    }

    /// Removes what was received or staged for the ledger in `dir`. No install may run meanwhile, and no saved snapshot
    /// may wait for [`Ledger::adopt`].
    pub fn discard(dir: &Path) -> Result<(), StorageError> {
        remove_dir(&dir.with_added_extension(INSTALLING))?;
        remove_staged(dir)
    }

    /// Opens an interrupted install. Returns `None` if there is none, if it is damaged, or if neither it nor `own` has
    /// the rows from `base` on.
    fn reopen(own: &LedgerReader, options: Options, base: Head) -> Result<Option<Self>, StorageError> {
        let installing = own.dir().with_added_extension(INSTALLING);
        let Some(Ok(found)) = installing.is_dir().then(|| recover(&installing)) else { return Ok(None) };
        let start = found.segments[0].before;
        let prefix = (start.position > base.position).then(|| own.clone());
        if prefix.is_some() && !has_head(own, start)? {
            return Ok(None);
        }
        let options = Options { maintenance: MaintenanceMode::Inline, ..options };
        let ledger = Ledger::with(&installing, options, None, found)?;
        Ok(Some(Self { dir: own.dir().to_owned(), ledger, prefix }))
    }

    /// Adds rows. They must continue the previous ones: their hashes are computed and compared. Fails with `Corrupt` if
    /// a row is not the next one. Drop the install after any error.
    pub fn push(&mut self, rows: &[Row]) -> Result<(), StorageError> {
        for row in rows {
            let head = self.ledger.head;
            if !row.position.may_follow(head.position) {
                return Err(self.refused(row, "is not the next one"));
            }
            if row.position.n == 0 {
                self.ledger.start_segment()?;
            }
            if self.ledger.stage(row.position, &row.body) != row.hash {
                return Err(self.refused(row, "has another running hash"));
            }
        }
        // The last record stays open, because its entry may continue in the next page. It must have the same
        // records as on the sender.
        self.ledger.flush()
    }

    /// Returns the end of the received rows.
    pub fn head(&self) -> Head {
        self.ledger.head()
    }

    /// Returns true if the received ledger and `own` both know their digest at the entry `index`, and the two differ.
    /// Call it after the last row.
    pub fn differs_at(&mut self, own: &LedgerReader, index: u64) -> Result<bool, StorageError> {
        self.ledger.close_record();
        self.ledger.flush()?;
        let digests = self.ledger.reader().digest_at(index)?.zip(own.digest_at(index)?);
        Ok(digests.is_some_and(|(received, own)| received != own))
    }

    /// Makes the received ledger durable and moves it to where `Ledger::open_at` finds it. The caller then
    /// saves the snapshot and calls `adopt`.
    pub fn stage(self) -> Result<Staged, StorageError> {
        let Self { dir, mut ledger, prefix } = self;
        ledger.close_record();
        ledger.flush()?;
        let head = ledger.sync()?;
        let start = ledger.reader().base();
        drop(ledger);
        let [staging, ready] = [STAGING, READY].map(|name| dir.with_added_extension(name));
        remove_staged(&dir)?;
        rename(&dir.with_added_extension(INSTALLING), &staging)?;
        if let Some(own) = prefix {
            add_prefix(&own, start, &staging)?;
        }
        sync_dir(&staging)?;
        rename(&staging, &ready)?;
        sync_dir(parent(&dir))?;
        Ok(Staged { dir, head })
    }

    fn refused(&self, row: &Row, why: &str) -> StorageError {
        StorageError::corrupt(&self.ledger.shared.dir, format!("the received row {} {why}", row.position))
    }
}

impl Staged {
    /// Returns the end of the received ledger. The snapshot must contain the same head.
    pub fn head(&self) -> Head {
        self.head
    }
}

impl Ledger {
    /// Replaces this ledger by a staged one. Existing readers continue with the new rows. Fails if a rename or read
    /// fails. The node must then stop, and the next open completes the replacement.
    ///
    /// # Panics
    /// If it was staged for another directory.
    pub fn adopt(&mut self, staged: Staged) -> Result<Head, StorageError> {
        let Staged { dir, head } = staged;
        assert_eq!(dir, self.shared.dir, "the ledger was staged for another directory");
        self.maintenance.quiesce();
        self.maintenance.discard_reserved();
        self.shared.replace(|| {
            swap(&dir)?;
            let found = recover(&dir)?;
            if found.head != head {
                return Err(StorageError::corrupt(&dir, "it is not the ledger that was staged"));
            }
            self.active = Arc::clone(found.segments.last().expect("a ledger has at least one segment"));
            self.shared.change(|view| {
                view.segments = found.segments.into();
                view.head = head;
                view.generation += 1;
            });
            Ok((found.synced, found.file))
        })?;
        self.head = head;
        self.maintenance.submit(Job::Reserve);
        remove_dir(&dir.with_added_extension(OLD))?;
        Ok(head)
    }
}

/// Returns true if a ledger had exactly this head after one of its entries.
fn has_head(ledger: &LedgerReader, head: Head) -> Result<bool, StorageError> {
    Ok(ledger.head_before(head.next_index())? == head)
}

/// Adds the rows of `own` up to `end` to the directory `to`, durably. Complete segments are linked, so that they take
/// neither time nor space. The last one is copied, because it may still grow.
fn add_prefix(own: &LedgerReader, end: Head, to: &Path) -> Result<(), StorageError> {
    let segments = own.with_stable_view(|view| Ok(view.segments.clone()))?;
    let count = segments.iter().take_while(|segment| segment.before.position < end.position).count();
    let Some((last, complete)) = segments[..count].split_last() else { return Ok(()) };
    let walk = last.walk(Some(Position::end_of(end.index())))?;
    if walk.head != end {
        return Err(StorageError::corrupt(&last.path, "it lacks the rows before the received ones"));
    }
    let step = own.options().limits.copy_bytes;
    for segment in complete {
        match std::fs::hard_link(&segment.path, to.join(segment::name(segment.id))) {
            Ok(()) => {
                segment.file.sync_data().map_err(|source| StorageError::io("syncing the ledger", source))?
            }
            // Not every file system has hard links.
            Err(_) => copy(segment, segment.len(), to, step)?,
        }
    }
    copy(last, walk.len, to, step)
}

/// Copies the first `len` bytes of a segment into the directory `to`, durably and in reads of `step` bytes.
fn copy(segment: &Segment, len: u32, to: &Path, step: usize) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("copying a ledger segment", source);
    let mut file = create(&to.join(segment::name(segment.id))).map_err(failed)?;
    for offset in (0..len).step_by(step) {
        let bytes = segment.bytes_at(offset, step.min((len - offset) as usize))?;
        file.write_all(&bytes).map_err(failed)?;
    }
    file.sync_all().map_err(failed)
}

/// Completes or removes an install that was interrupted after its last row. `head` is the head in the newest snapshot.
/// Without it, only completes an install that had already started to replace the old ledger.
pub(crate) fn recover_unfinished(dir: &Path, head: Option<&Head>) -> Result<(), StorageError> {
    remove_dir(&dir.with_added_extension(STAGING))?;
    let ready = dir.with_added_extension(READY);
    if ready.is_dir() {
        let wanted = match head {
            Some(head) => staged_head(&ready)? == *head,
            None => !dir.is_dir(),
        };
        if wanted {
            swap(dir)?;
        } else {
            remove_staged(dir)?;
        }
    }
    // The old ledger is removed last. It is kept if the new one is not in place.
    let old = dir.with_added_extension(OLD);
    if old.is_dir() && !dir.is_dir() {
        rename(&old, dir)?;
    }
    remove_dir(&old)
}

/// Removes a staged ledger. It loses its name first, because the next open would take a part of it for corruption.
fn remove_staged(dir: &Path) -> Result<(), StorageError> {
    let [staging, ready] = [STAGING, READY].map(|name| dir.with_added_extension(name));
    remove_dir(&staging)?;
    if ready.is_dir() {
        rename(&ready, &staging)?;
        sync_dir(parent(dir))?;
        remove_dir(&staging)?;
    }
    Ok(())
}

/// Returns the head of a staged ledger. Scans its newest segment.
fn staged_head(ready: &Path) -> Result<Head, StorageError> {
    let newest: Option<_> = segment::list(ready, segment::EXTENSION)?.pop();
    let Some((_, path)) = newest else { return Err(StorageError::corrupt(ready, "its segments are gone")) };
    let segment =
        Segment::open_to_read(&path)?.map_err(|flaw| StorageError::corrupt(&path, flaw.to_string()))?;
    Ok(segment.walk(None)?.head)
}

/// Renames `dir` to `.old`, and `.ready` to `dir`. A crash can happen after every step.
fn swap(dir: &Path) -> Result<(), StorageError> {
    let old = dir.with_added_extension(OLD);
    if dir.is_dir() {
        remove_dir(&old)?;
        rename(dir, &old)?;
    }
    rename(&dir.with_added_extension(READY), dir)?;
    sync_dir(parent(dir))
}

fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    std::fs::rename(from, to).map_err(|source| StorageError::io("renaming a ledger directory", source))
}

fn remove_dir(dir: &Path) -> Result<(), StorageError> {
    files::remove_dir_if_exists(dir).map_err(|error| StorageError::open(dir, error))
}
