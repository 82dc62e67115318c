//! The simulated disk of a node. The Raft log is in memory, with a synced and an unsynced part; all other files are in
//! a real directory. The disk can be slow, hang or be full.
//!
//! The log writer is a task instead of a thread. It waits between the write and the sync of every batch, so a kill can
//! leave any part of a batch, or none. A sync can also end while the log is read, as it does with a thread.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use campanile_raft::runtime::{self, watch};
use campanile_raft::{LogOpener, LogStarter, encoding};
use campanile_storage::StorageError;
use campanile_storage::log::{
    Bounds, Entry, Log, LogReader, LogStore, MemoryDisk, MemoryLog, UnsyncedBatch, Writer,
};
use campanile_testkit::files::copy_directory;
use campanile_testkit::seed::Rng;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::trace::Trace;

/// How a disk behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskBehavior {
    /// Minimum duration of a sync.
    pub min_sync: Duration,
    /// Maximum duration of a sync.
    pub max_sync: Duration,
    /// No operation ends.
    pub hangs: bool,
    /// Writes fail because the disk is full.
    pub full: bool,
}

impl Default for DiskBehavior {
    /// An SSD.
    fn default() -> Self {
        let (min_sync, max_sync) = (Duration::from_micros(300), Duration::from_micros(1_500));
        Self { min_sync, max_sync, hangs: false, full: false }
    }
}

/// A disk. It keeps its content when the process ends. Clones share the same disk.
#[derive(Clone)]
pub struct Disk(Arc<Shared>);

struct Shared {
    number: u64,
    folder: PathBuf,
    trace: Trace,
    inner: Mutex<Inner>,
    behavior: watch::Sender<DiskBehavior>,
}

struct Inner {
    rng: Rng,
    log: MemoryDisk,
    changes: Vec<LogChange>,
    writer: Weak<Mutex<SharedWriter>>,
    /// What was wrong with the log after the last kill.
    defect: Option<String>,
}

/// The writer of the running process, and the batch that waits for its sync.
struct SharedWriter {
    writer: Writer,
    written: Option<UnsyncedBatch>,
}

/// The synced log and the files of a disk at one moment.
pub struct DiskCopy {
    log: MemoryDisk,
    files: tempfile::TempDir,
}

/// Creates a temporary directory, in memory if possible.
pub(super) fn folder() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = match memory.is_dir() {
        true => tempfile::Builder::new().prefix("campanile-sim").tempdir_in(memory),
        false => tempfile::tempdir(),
    };
    made.expect("a directory for the files of a world")
}

#[derive(Debug, Clone)]
pub enum LogChange {
    /// An entry was written at this index, and all later ones were removed.
    Written(u64, bytes::Bytes),
    /// All entries from this index on were removed.
    CutFrom(u64),
    /// All entries up to this index were removed, because a snapshot contains them.
    Purged(u64),
}

impl Disk {
    /// Creates an empty disk with its files in `folder`.
    pub fn new(number: u64, folder: &Path, rng: Rng, trace: Trace) -> Self {
        let inner = Mutex::new(Inner {
            rng,
            log: MemoryDisk::default(),
            changes: Vec::new(),
            writer: Weak::new(),
            defect: None,
        });
        let behavior = watch::Sender::new(DiskBehavior::default());
        Self(Arc::new(Shared { number, folder: folder.to_owned(), trace, inner, behavior }))
    }

    /// Returns the directory of the files.
    pub fn folder(&self) -> &Path {
        &self.0.folder
    }

    pub fn behavior(&self) -> DiskBehavior {
        *self.0.behavior.borrow()
    }

    pub fn set_behavior(&self, behavior: DiskBehavior) {
        self.0.behavior.send_replace(behavior);
    }

    /// Returns the changes of the log since the last call, in order.
    pub fn take_changes(&self) -> Vec<LogChange> {
        std::mem::take(&mut self.lock().changes)
    }

    /// Returns the entries in the log up to `index`.
    pub fn entries_up_to(&self, index: u64) -> Vec<Entry> {
        let log = MemoryLog::open(&self.lock().log);
        // After a node has installed a snapshot, its log begins after the snapshot.
        let Some(first) = log.bounds().first.filter(|first| *first <= index) else { return Vec::new() };
        let read = log.reader().read_range(first..index + 1, usize::MAX);
        read.expect("a log in memory can be read")
    }

    /// Simulates a killed process: the log loses unflushed writes from a random one on.
    pub fn killed(&self) {
        let mut inner = self.lock();
        let unsynced = inner.log.unsynced() as u64;
        let kept = inner.rng.below(unsynced + 1) as usize;
        inner.log.crash_keeping(kept);
        let log = MemoryLog::open(&inner.log);
        let committed = log.committed().expect("a log in memory can be read");
        let committed = committed.map(|bytes| encoding::decode_log_id(&bytes).expect("a log id").index);
        let end = log.bounds().tip();
        if committed > end {
            inner.defect = Some(format!("its commit position is {committed:?}, and its log ends at {end:?}"));
        }
    }

    /// Returns what a kill has left wrong in the log, only once.
    pub fn take_defect(&self) -> Option<String> {
        self.lock().defect.take()
    }

    /// Simulates a power failure: as [`Disk::killed`], and the files lose unsynced data.
    pub fn power_lost(&self) {
        self.killed();
        let mut inner = self.lock();
        super::power_loss::lose_unsynced(&self.0.folder, &mut inner.rng);
    }

    /// Deletes everything.
    pub fn wipe(&self) -> std::io::Result<()> {
        let mut inner = self.lock();
        inner.log.crash();
        inner.log = MemoryDisk::default();
        inner.changes.push(LogChange::CutFrom(0));
        if self.0.folder.exists() { std::fs::remove_dir_all(&self.0.folder) } else { Ok(()) }
    }

    /// Copies the disk, as a snapshot of a volume does.
    pub fn copy(&self) -> DiskCopy {
        let files = folder();
        copy_directory(&self.0.folder, files.path());
        DiskCopy { log: self.lock().log.copy(), files }
    }

    /// Replaces everything by a copy.
    pub fn put_back(&self, copy: &DiskCopy) {
        std::fs::remove_dir_all(&self.0.folder).expect("the files of a simulated node can be removed");
        copy_directory(copy.files.path(), &self.0.folder);
        self.lock().log = copy.log.copy();
    }

    /// Returns a function that opens the log on this disk for any directory.
    pub fn opener(&self) -> LogOpener {
        let disk = self.clone();
        Arc::new(move |_, _| {
            let mut inner = disk.lock();
            // A node moves a damaged data directory aside. The simulated log is in memory, so it must be dropped
            // separately.
            if std::fs::remove_dir_all(disk.0.folder.with_extension("damaged-1")).is_ok() {
                inner.log = MemoryDisk::default();
            }
            let log = MemoryLog::open(&inner.log);
            // Report the entries that were lost in a crash as removed.
            inner.changes.push(LogChange::CutFrom(log.bounds().tip().map_or(0, |tip| tip + 1)));
            drop(inner);
            if log.bounds().purged.is_some() {
                disk.0.trace.reach("restart from snapshot");
            }
            Ok(Box::new(RecordingLog { disk: disk.clone(), log }))
        })
    }

    /// Starts a log whose writer is a task of the process that opens it.
    pub fn starter(&self) -> LogStarter {
        let disk = self.clone();
        Arc::new(move |store, limits| {
            let (log, writer) = Log::without_thread(store, limits)?;
            runtime::spawn(disk.clone().write(writer));
            Ok(log)
        })
    }

    /// Writes batches until the log is closed.
    async fn write(self, writer: Writer) {
        let wakeup = Arc::new(Notify::new());
        let waker = Arc::clone(&wakeup);
        writer.set_waker(Box::new(move || waker.notify_one()));
        let shared = Arc::new(Mutex::new(SharedWriter { writer, written: None }));
        self.lock().writer = Arc::downgrade(&shared);
        let lock = || shared.lock();
        loop {
            while lock().writer.has_work() {
                let written = lock().writer.write();
                lock().written = written;
                self.wait_for_sync().await;
                self.finish_batch(&shared);
            }
            if lock().writer.is_finished() {
                return;
            }
            wakeup.notified().await;
        }
    }

    /// Syncs the batch that was written, if there is one. Returns whether there was.
    fn finish_batch(&self, shared: &Mutex<SharedWriter>) -> bool {
        let SharedWriter { writer, written } = &mut *shared.lock();
        let has_batch = written.is_some();
        if has_batch {
            self.0.trace.note("sync", &[self.0.number], || format!("disk {}", self.0.number));
        }
        writer.finish(written.take());
        has_batch
    }

    /// Waits as long as a sync takes. A slow one ends when the disk becomes faster.
    async fn wait_for_sync(&self) {
        let behavior = self.behavior();
        let took = self.lock().rng.between(behavior.min_sync, behavior.max_sync);
        let mut behavior = self.0.behavior.subscribe();
        let _ = tokio::time::timeout(took, behavior.wait_for(|behavior| behavior.max_sync < took)).await;
        // The disk owns the sender, so this cannot fail.
        let _ = behavior.wait_for(|behavior| !behavior.hangs).await;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock()
    }
}

/// A reader that the writer sometimes overtakes.
struct SlowReader {
    disk: Disk,
    log: Arc<dyn LogReader>,
}

impl LogReader for SlowReader {
    fn read_range(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        let DiskBehavior { hangs, min_sync, .. } = self.disk.behavior();
        let is_overtaken =
            !hangs && min_sync < Duration::from_millis(100) && self.disk.lock().rng.percent(50);
        let writer = self.disk.lock().writer.upgrade();
        if is_overtaken && writer.is_some_and(|writer| self.disk.finish_batch(&writer)) {
            self.disk.0.trace.reach("sync during a read of the log");
        }
        self.log.read_range(range, max_bytes)
    }
}

/// A log that records its changes, and fails if the disk is full.
struct RecordingLog {
    disk: Disk,
    log: MemoryLog,
}

impl LogStore for RecordingLog {
    fn bounds(&self) -> Bounds {
        self.log.bounds()
    }

    fn purged_meta(&self) -> Option<bytes::Bytes> {
        self.log.purged_meta()
    }

    fn vote(&self) -> Result<Option<bytes::Bytes>, StorageError> {
        self.log.vote()
    }

    fn committed(&self) -> Result<Option<bytes::Bytes>, StorageError> {
        self.log.committed()
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(SlowReader { disk: self.disk.clone(), log: self.log.reader() })
    }

    fn append_batch(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        if self.disk.behavior().full {
            let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
            return Err(StorageError::io("writing the log", full));
        }
        self.log.append_batch(entries)?;
        let written = entries.iter().cloned().map(|(index, bytes)| LogChange::Written(index, bytes));
        self.disk.lock().changes.extend(written);
        Ok(())
    }

    fn save_vote(&mut self, vote: &[u8]) -> Result<(), StorageError> {
        self.log.save_vote(vote)
    }

    fn save_committed(&mut self, committed: &[u8]) -> Result<(), StorageError> {
        self.log.save_committed(committed)
    }

    fn truncate_from(&mut self, index: u64) -> Result<(), StorageError> {
        self.log.truncate_from(index)?;
        self.disk.lock().changes.push(LogChange::CutFrom(index));
        Ok(())
    }

    fn purge_to(&mut self, index: u64, meta: &[u8]) -> Result<(), StorageError> {
        self.log.purge_to(index, meta)?;
        self.disk.lock().changes.push(LogChange::Purged(index));
        Ok(())
    }

    fn purge_step(&mut self, max_keys: usize) -> Result<bool, StorageError> {
        self.log.purge_step(max_keys)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.log.sync()
    }
}
