//! The ledger: the events of the cluster, in append-only segment files. Rows are immutable, checksummed, and
//! chained by a running hash.
//!
//! ```text
//!  append ──pwrite──> newest segment (file)      older segments (files)
//!     │                     ▲    ▲                  ▲        │
//!     └─ new head ─> view <─┘    └── LedgerReader ──┘        └─ unlink by retention
//!                                                                 maintenance thread: reserve, sync, unlink
//! ```
//!
//! An append is one `pwrite` without a sync, because rows after the newest snapshot are created again from
//! the log. Only rows before the last `sync` are guaranteed: if one of them is unreadable, the ledger is
//! corrupt (see `recover`).
//!
//! A node opens the ledger at the head in its snapshot (`Ledger::open_at`). The replay of the log then
//! appends the same rows again.
//!
//! This module does not depend on the content of rows.

pub(crate) mod cursor;
pub(crate) mod index;
pub(crate) mod install;
pub(crate) mod key;
pub(crate) mod maintenance;
pub(crate) mod position;
pub(crate) mod reader;
pub(crate) mod record;
pub(crate) mod recover;
pub(crate) mod scan;
pub(crate) mod segment;
pub(crate) mod shared;
pub(crate) mod sparse;
pub(crate) mod synced;

use std::{fs::File, path::Path, sync::Arc};

use rustix::fs::{FlockOperation, flock};

pub use self::{
    install::{Install, Staged},
    maintenance::MaintenanceMode,
    position::{Hash, Head, Position, RecordLocation, Row, chain_hash},
    reader::{Digest, LedgerReader, SegmentInfo},
    record::{MAX_BODY, RecordError},
    recover::TornTail,
    scan::{ChainError, ChainErrorKind, Scan, ScannedRow},
};
use self::{
    key::KeyExtractor,
    maintenance::{Job, Maintenance},
    record::RecordBuilder,
    recover::{Recovered, remove_if_exists, shorten},
    segment::Segment,
    shared::{LedgerView, Shared, sync_dir},
    synced::Synced,
};
use crate::{StorageError, files::parent};

/// The sizes of the batches and queues of a ledger. Tests choose tiny ones, so that they cross every limit.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Rows are indexed ahead of reads after this many bytes. By default, a read has at most 5 ms of indexing left.
    pub index_bytes: usize,
    /// The number of indexed rows that become one table in memory.
    pub table_rows: usize,
    /// The maximum number of waiting maintenance jobs. If the queue is full, the writer runs the job itself.
    pub queued_jobs: usize,
    /// The number of rows in the first batch of a search of the history.
    pub first_search_rows: usize,
    /// The maximum number of rows in a later batch.
    pub max_search_rows: usize,
    /// The size of the reads that copy a segment.
    pub copy_bytes: usize,
}

impl Limits {
    pub const DEFAULT: Self = Self {
        index_bytes: 1 << 20,
        table_rows: 16 << 10,
        queued_jobs: 64,
        first_search_rows: 32,
        max_search_rows: 4_096,
        copy_bytes: 1 << 20,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size at which a segment is full, in bytes. The last entry may exceed it.
    pub segment_bytes: u32,
    /// Where files are reserved, synced, indexed and removed.
    pub maintenance: MaintenanceMode,
    /// Finds the keys under which the history indexes a row.
    pub keys: KeyExtractor,
    pub limits: Limits,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            maintenance: MaintenanceMode::Background,
            keys: KeyExtractor::NONE,
            limits: Limits::DEFAULT,
        }
    }
}

/// The writer of the ledger. Dropping it waits for its thread, but does not sync.
#[derive(Debug)]
pub struct Ledger {
    // Declared before the lock, so that the thread ends before another process can open the ledger.
    maintenance: Maintenance,
    shared: Arc<Shared>,
    active: Arc<Segment>,
    head: Head,
    pending: Pending,
    cut: Option<TornTail>,
    /// Bytes written since the last [`Job::Index`]. Starts at the limit, so that the first append after a
    /// start also builds missing indexes of older segments.
    unindexed: usize,
    /// `None` for a ledger that is being received, because no other process uses it.
    _lock: Option<DirLock>,
}

/// Records that are not in a file yet.
#[derive(Debug, Default)]
struct Pending {
    bytes: Vec<u8>,
    steps: Vec<(Position, u32)>,
    /// Rows that are not in a record yet.
    record: RecordBuilder,
}

/// Syncs the ledger from other threads than the writer's.
#[derive(Clone, Debug)]
pub struct Syncer {
    shared: Arc<Shared>,
}

impl Syncer {
    pub fn sync(&self) -> Result<Head, StorageError> {
        self.shared.sync()
    }
}

impl Ledger {
    /// Opens the ledger in `dir`, or creates it. Checks the files that were written since the last sync, and
    /// truncates a torn tail. Older files are checked when they are first read.
    ///
    /// The end can be in the middle of an entry: use `open_at` before appending. Fails with `Corrupt`, which names the
    /// file and the offset, if synced data is unreadable.
    pub fn open(dir: &Path, options: Options) -> Result<Self, StorageError> {
        let lock = DirLock::take(dir)?;
        install::recover_unfinished(dir, None)?;
        Self::with(dir, options, Some(lock), recover::recover(dir)?)
    }

    /// Opens the ledger for a snapshot that contains `head`. Removes later rows, and checks that the ledger then ends
    /// in exactly that head. Completes an install that was staged for this snapshot, and removes any other. Fails with
    /// `Corrupt` if the ledger does not match the snapshot.
    pub fn open_at(dir: &Path, options: Options, head: &Head) -> Result<Self, StorageError> {
        let lock = DirLock::take(dir)?;
        install::recover_unfinished(dir, Some(head))?;
        let mut ledger = Self::with(dir, options, Some(lock), recover::recover(dir)?)?;
        ledger.truncate_to_head(head)?;
        Ok(ledger)
    }

    /// Creates an empty ledger after `before`, for an install.
    fn start(dir: &Path, options: Options, before: Head) -> Result<Self, StorageError> {
        Self::with(dir, options, None, recover::start(dir, before)?)
    }

    fn with(
        dir: &Path,
        options: Options,
        lock: Option<DirLock>,
        found: Recovered,
    ) -> Result<Self, StorageError> {
        let Recovered { segments, head, synced, file, cut } = found;
        let active = Arc::clone(segments.last().expect("a ledger has at least one segment"));
        let view = LedgerView { segments: segments.into(), head, floor: 0, generation: 0 };
        let shared = Arc::new(Shared::new(dir, view, options, synced, file));
        let maintenance = Maintenance::start(Arc::clone(&shared))?;
        maintenance.submit(Job::Reserve);
        let pending = Pending::default();
        Ok(Self {
            maintenance,
            shared,
            active,
            head,
            pending,
            cut,
            unindexed: options.limits.index_bytes,
            _lock: lock,
        })
    }

    /// Appends the rows of the entry at `index` and returns the new head. Readers see the rows at once; they are
    /// durable after the next `sync`. An entry without rows changes nothing. After an error nothing was appended.
    ///
    /// # Panics
    /// If `index` is not above that of the last row. The caller then applies an entry twice, and the ledgers
    /// of the replicas would differ.
    pub fn append<B: AsRef<[u8]>>(&mut self, index: u64, rows: &[B]) -> Result<Head, StorageError> {
        self.append_entries([(index, rows)])
    }

    /// Appends several entries with one write. After an error, the entries before a segment boundary may have been
    /// appended.
    ///
    /// # Panics
    /// As `append`.
    pub fn append_entries<'a, B: AsRef<[u8]> + 'a>(
        &mut self,
        entries: impl IntoIterator<Item = (u64, &'a [B])>,
    ) -> Result<Head, StorageError> {
        for (index, rows) in entries {
            let next = self.head.next_index();
            assert!(index >= next, "got rows of entry {index}, expected {next} or later: applied twice?");
            self.start_segment()?;
            for (n, body) in (0..).zip(rows) {
                self.stage(Position::new(index, n), body.as_ref());
            }
        }
        self.close_record();
        self.flush()?;
        Ok(self.head)
    }

    /// Makes every row durable that was appended before the call. Returns the durable head. A failed sync is never
    /// retried: every later call fails too, and the node must stop.
    pub fn sync(&self) -> Result<Head, StorageError> {
        self.shared.sync()
    }

    /// Drops the segments that contain only rows of entries before `before_index`. Hides the remaining such
    /// rows from readers, so that every node returns the same rows. Returns the number of freed bytes. The
    /// files are removed in the background.
    ///
    /// `before_index` is not stored: after a start, the caller sets it again from its own state. It must not
    /// be above the newest durable snapshot, because the replay would then lack rows.
    pub fn drop_prefix(&mut self, before_index: u64) -> u64 {
        self.hide_prefix(before_index);
        let segments = self.shared.view().segments;
        // A segment ends where the next one begins. The newest one is never dropped.
        let ended = segments.iter().skip(1).take_while(|next| next.before.next_index() <= before_index);
        let count = ended.count();
        // The common case, because this runs for every entry. It copies nothing.
        if count == 0 {
            return 0;
        }
        let dropped = segments[..count].to_vec();
        self.shared.change(|view| view.segments = segments[count..].into());
        let freed = dropped.iter().map(|segment| u64::from(segment.len())).sum();
        self.maintenance.submit(Job::Unlink(dropped));
        freed
    }

    /// Hides the rows of entries before `before_index` from readers, but keeps their files, because a replay
    /// may still need them. Like in `drop_prefix`, `before_index` is not stored.
    pub fn hide_prefix(&self, before_index: u64) {
        self.shared.change(|view| view.floor = view.floor.max(before_index));
    }

    pub fn head(&self) -> Head {
        self.head
    }

    /// Returns the torn tail that was truncated when this ledger was opened, if any.
    pub fn torn_tail(&self) -> Option<&TornTail> {
        self.cut.as_ref()
    }

    pub fn reader(&self) -> LedgerReader {
        LedgerReader::new(Arc::clone(&self.shared))
    }

    /// Sets a callback for the first corruption that a reader finds. Older segments are not checked when the
    /// ledger is opened, so their corruption is only found later. Runs on the reader's thread, which waits
    /// for it.
    pub fn on_corruption(&self, callback: impl Fn(&StorageError) + Send + Sync + 'static) {
        self.shared.corruption.subscribe(Box::new(callback));
    }

    /// Returns a handle for syncing from other threads.
    pub fn syncer(&self) -> Syncer {
        Syncer { shared: Arc::clone(&self.shared) }
    }

    /// Adds a row after the pending ones, and returns its running hash.
    fn stage(&mut self, position: Position, body: &[u8]) -> Hash {
        if !self.pending.record.fits(position, body) {
            self.close_record();
        }
        self.head = self.pending.record.add(&self.head, position, body);
        self.head.hash
    }

    /// Writes the waiting rows to a record.
    fn close_record(&mut self) {
        if self.pending.record.is_empty() {
            return;
        }
        let offset = self.active.len() as usize + self.pending.bytes.len();
        let first = self.pending.record.finish(&mut self.pending.bytes);
        self.pending.steps.push((first, u32::try_from(offset).expect("segments stay below 4 GiB")));
    }

    /// Starts the next segment if this one is full, or if retention has reached it: only a closed segment can be
    /// deleted, and a small cluster takes years to fill one. Only called between two entries, so that segments contain
    /// complete entries.
    fn start_segment(&mut self) -> Result<(), StorageError> {
        self.close_record();
        let bytes = self.active.len() as usize + self.pending.bytes.len();
        let has_hidden_rows = self.active.before.next_index() < self.shared.floor();
        if bytes < self.shared.options.segment_bytes as usize && !has_hidden_rows {
            return Ok(());
        }
        self.flush()?;
        if self.active.before == self.head {
            return Ok(());
        }
        let path = self.shared.dir.join(segment::name(self.head.next_index()));
        let file = self.maintenance.new_file(&path)?;
        let next = Arc::new(Segment::start(path, file, self.head)?);
        self.shared.change(|view| {
            view.segments = view.segments.iter().cloned().chain([Arc::clone(&next)]).collect()
        });
        self.maintenance.submit(Job::Finish(std::mem::replace(&mut self.active, next)));
        self.maintenance.submit(Job::Reserve);
        Ok(())
    }

    /// Writes the pending records and shows them to readers. If that fails, discards them and the rows that
    /// are not in a record yet.
    fn flush(&mut self) -> Result<(), StorageError> {
        if self.pending.bytes.is_empty() {
            return Ok(());
        }
        let written = self.active.append(&self.pending.bytes, &self.pending.steps);
        self.unindexed += self.pending.bytes.len();
        if self.unindexed >= self.shared.options.limits.index_bytes {
            self.unindexed = 0;
            self.maintenance.submit(Job::Index);
        }
        self.pending.bytes.clear();
        self.pending.steps.clear();
        match written {
            Ok(()) => self.shared.change(|view| view.head = self.head),
            Err(_) => {
                self.pending.record.clear();
                self.head = self.shared.head();
            }
        }
        written
    }

    /// Removes the rows after `head`, and checks that the ledger then ends in exactly that head. Must be called before
    /// there are readers. Fails with `Corrupt` if retention has already dropped rows after `head`, or if the remaining
    /// ledger has another end.
    fn truncate_to_head(&mut self, head: &Head) -> Result<(), StorageError> {
        let left = self.truncate_after(head.position.map(|last| Position::end_of(last.index)))?;
        if left == *head {
            return Ok(());
        }
        let what = format!(
            "it ends at {} after {} rows, but the snapshot needs {} after {} rows, or the hash differs",
            describe_position(left.position),
            left.rows,
            describe_position(head.position),
            head.rows
        );
        Err(StorageError::corrupt(&self.shared.dir, what))
    }

    /// Removes every row after `limit`: deletes later segments, and shortens the segment that contains it.
    fn truncate_after(&mut self, limit: Option<Position>) -> Result<Head, StorageError> {
        if self.head.position <= limit {
            return Ok(self.head);
        }
        let view = self.shared.view();
        let at = view.segment_after(limit);
        let segment = &view.segments[at];
        if segment.before.position > limit {
            let what = format!(
                "rows up to {} are needed, but were already dropped",
                describe_position(segment.before.position)
            );
            return Err(StorageError::corrupt(&self.shared.dir, what));
        }
        let kept = Arc::new(self.truncate_segment(segment, limit)?);
        for surplus in view.segments[at + 1..].iter().rev() {
            remove_if_exists(&surplus.path)?;
        }
        shorten(&kept, kept.len())?;
        sync_dir(&self.shared.dir)?;
        let head = self.head;
        self.active = Arc::clone(&kept);
        self.shared.change(|view| {
            view.segments = view.segments[..at].iter().cloned().chain([kept]).collect();
            view.head = head;
        });
        Ok(head)
    }

    /// Returns the shortened segment. Moves the synced position back, but does not change the segment file
    /// yet.
    fn truncate_segment(
        &mut self,
        segment: &Segment,
        limit: Option<Position>,
    ) -> Result<Segment, StorageError> {
        let walk = segment.walk_intact(limit)?;
        self.shared.rewind_synced(Synced { segment: segment.id, offset: walk.len })?;
        let kept = Segment::open(&segment.path)?.map_err(|flaw| segment.damaged(0, &flaw))?;
        kept.adopt(&walk);
        self.head = walk.head;
        Ok(kept)
    }
}

/// Allows only one process per ledger. The lock file is next to the directory, because an install replaces the
/// directory. It is released when this is dropped, and by the kernel when the process dies.
#[derive(Debug)]
struct DirLock {
    file: File,
}

impl DirLock {
    fn take(dir: &Path) -> Result<Self, StorageError> {
        let path = dir.with_added_extension("lock");
        std::fs::create_dir_all(parent(dir)).map_err(|source| StorageError::open(parent(dir), source))?;
        let file = File::create(&path).map_err(|source| StorageError::open(&path, source))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { file }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(StorageError::Locked { path: dir.to_owned() }),
            Err(error) => Err(StorageError::open(&path, error.into())),
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Unlocks explicitly. A forked child that has not called exec yet also holds the file, so closing it
        // may not unlock it.
        if let Err(error) = flock(&self.file, FlockOperation::Unlock) {
            tracing::warn!(%error, "cannot release the lock of a ledger before closing its file");
        }
    }
}

fn describe_position(position: Option<Position>) -> String {
    position.map_or("the start".to_owned(), |position| position.to_string())
}
