//! Stores the outputs of attempts that were sent to this node, in one file for each attempt.
//!
//! ```text
//! header | first 64 KiB | last 64 KiB, as a ring
//! ```
//! Outputs do not travel through the log. Each is stored on the node that received it, and other nodes ask
//! for it. Files are not synced, so a power cut can lose the last seconds of an output. The oldest files are
//! deleted first, when they are too old or all files together are too large.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use campanile_api::lease_id::LeaseId;
use campanile_api::output::{KeptRanges, Output};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime;
use campanile_storage::{CodecError, Kind, codec};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::clock::Now;

/// The format version of the files.
const VERSION: u16 = 1;
/// The length of the encoded header: its kind and version, and three numbers.
const HEADER: usize = 3 + 3 * 8;
/// The position of the first byte of the output.
const DATA: u64 = 64;
/// Maximum number of files that are read or written at once.
const MAX_OPEN: usize = 8;
/// The size of a block on most disks. A file takes whole blocks.
const BLOCK: u64 = 4_096;
/// Time between two checks of the age.
const CHECK_INTERVAL: Span = Span::from_secs(3_600);

/// Limits for the stored outputs of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputLimits {
    /// Maximum size of all files in bytes.
    pub max_size: u64,
    /// Maximum time since the last write to a file. Checked once an hour.
    pub max_age: Span,
}

/// The stored outputs of a node. Clones share their files.
#[derive(Clone)]
pub struct OutputStore(Arc<Shared>);

struct Shared {
    folder: PathBuf,
    limits: OutputLimits,
    clock: Now,
    /// Filled at the first use, because a folder with many files takes seconds to read.
    index: OnceLock<Mutex<FileIndex>>,
    permits: Arc<Semaphore>,
}

impl OutputStore {
    /// Uses the files in a folder, which is created at the first use.
    pub fn new(folder: PathBuf, limits: OutputLimits, clock: Now) -> Self {
        let (index, permits) = (OnceLock::new(), Arc::new(Semaphore::new(MAX_OPEN)));
        Self(Arc::new(Shared { folder, limits, clock, index, permits }))
    }

    pub fn limits(&self) -> OutputLimits {
        self.0.limits
    }

    /// Adds bytes to the output of an attempt, as [`KeptRanges::write`] does. Returns the offset at which the
    /// next ones must start.
    pub async fn write(
        &self,
        lease: LeaseId,
        offset: u64,
        bytes: impl AsRef<[u8]> + Send + 'static,
        skip: bool,
    ) -> io::Result<u64> {
        self.run(move |store| store.write(lease, offset, bytes.as_ref(), skip)).await
    }

    /// Returns the kept output of an attempt from `offset` on. Returns `None` if this node has none.
    pub async fn read(&self, lease: LeaseId, offset: u64) -> io::Result<Option<Output>> {
        self.run(move |store| store.read(lease, offset)).await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        // The blocking thread owns the permit, so that work counts until it ends. The semaphore is never
        // closed.
        let permit = Arc::clone(&self.0.permits).acquire_owned().await.ok();
        let store = Arc::clone(&self.0);
        let done = runtime::blocking(move || {
            let _permit = permit;
            work(&store)
        });
        done.await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }
}

impl std::fmt::Debug for OutputStore {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Shared { folder, limits, .. } = &*self.0;
        write!(out, "OutputStore({}, {limits:?})", folder.display())
    }
}

impl Shared {
    fn write(&self, lease: LeaseId, offset: u64, bytes: &[u8], skip: bool) -> io::Result<u64> {
        let index = self.index();
        let mut options = OpenOptions::new();
        // Only a part that can be stored creates a file.
        let creates = offset == 0 || skip;
        options.read(true).write(true).create(creates).truncate(false).mode(0o600);
        let file = match options.open(self.path(lease)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !creates => return Ok(0),
            opened => opened?,
        };
        file.lock()?;
        let mut kept = read_header(&file)?;
        kept.write(offset, bytes, skip, |position, bytes| file.write_all_at(bytes, DATA + position))?;
        file.write_all_at(&header(kept), 0)?;
        let (length, now) = (file.metadata()?.len(), (self.clock)());
        let expired = {
            let mut index = index.lock();
            index.record(lease, length, now);
            index.take_expired(self.limits, now)
        };
        for old in expired {
            if let Err(error) = fs::remove_file(self.path(old)) {
                tracing::warn!(%error, file = %self.path(old).display(), "cannot delete an old output");
            }
        }
        Ok(kept.total)
    }

    fn read(&self, lease: LeaseId, offset: u64) -> io::Result<Option<Output>> {
        let file = match File::open(self.path(lease)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        file.lock_shared()?;
        let kept = read_header(&file)?;
        kept.read(offset, |position, bytes| file.read_exact_at(bytes, DATA + position)).map(Some)
    }

    fn path(&self, lease: LeaseId) -> PathBuf {
        self.folder.join(lease.to_string())
    }

    /// Returns the index of the files. If the folder cannot be read, the next write reports the error.
    fn index(&self) -> &Mutex<FileIndex> {
        self.index.get_or_init(|| {
            let scanned = fs::create_dir_all(&self.folder).and_then(|()| FileIndex::scan(&self.folder));
            Mutex::new(scanned.unwrap_or_default())
        })
    }
}

fn header(kept: KeptRanges) -> Vec<u8> {
    codec::encode(Kind::Output, VERSION, &(kept.head, kept.tail, kept.total))
        .expect("three numbers can be encoded")
}

/// Returns the ranges in the header of a file. A file without a valid header counts as empty: a power cut can
/// cause this, and the worker then sends the output again.
///
/// Fails if a newer version wrote the file.
fn read_header(file: &File) -> io::Result<KeptRanges> {
    let mut bytes = [0; HEADER];
    if file.metadata()?.len() < DATA {
        return Ok(KeptRanges::default());
    }
    file.read_exact_at(&mut bytes, 0)?;
    match codec::decode(Kind::Output, VERSION, &bytes) {
        Ok((head, tail, total)) => Ok(KeptRanges { head, tail, total }),
        Err(error @ CodecError::UnknownSchema { .. }) => Err(io::Error::other(error)),
        Err(_) => Ok(KeptRanges::default()),
    }
}

/// The size and the age of each output file, kept in memory to find the oldest ones without reading the folder.
#[derive(Debug, Default)]
struct FileIndex {
    files: BTreeMap<LeaseId, StoredFile>,
    /// The size of all files.
    bytes: u64,
    next_check: Timestamp,
}

#[derive(Debug)]
struct StoredFile {
    bytes: u64,
    written_at: Timestamp,
}

impl FileIndex {
    /// Reads the names, sizes and times of all files in a folder.
    fn scan(folder: &Path) -> io::Result<Self> {
        let mut index = Self::default();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Some(lease) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
            let metadata = entry.metadata()?;
            let since = metadata.modified()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let written_at = Timestamp::from_millis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX));
            index.record(lease, metadata.len(), written_at);
        }
        Ok(index)
    }

    /// Records a write to a file.
    fn record(&mut self, lease: LeaseId, length: u64, written_at: Timestamp) {
        let bytes = length.next_multiple_of(BLOCK);
        let previous = self.files.insert(lease, StoredFile { bytes, written_at });
        self.bytes = self.bytes + bytes - previous.map_or(0, |previous| previous.bytes);
    }

    /// Removes the files that are too old, and the oldest ones if all together are too large. Returns them.
    /// Frees a tenth of the space at once, because each call that removes files sorts all of them.
    fn take_expired(&mut self, limits: OutputLimits, now: Timestamp) -> Vec<LeaseId> {
        let is_full = self.bytes > limits.max_size;
        if !is_full && now < self.next_check {
            return Vec::new();
        }
        self.next_check = now + CHECK_INTERVAL;
        let target_size = if is_full { limits.max_size / 10 * 9 } else { limits.max_size };
        let oldest_kept = now - limits.max_age;
        let mut by_age: Vec<_> = self.files.iter().map(|(lease, file)| (file.written_at, *lease)).collect();
        by_age.sort_unstable();
        let mut expired = Vec::new();
        for (written_at, lease) in by_age {
            if written_at >= oldest_kept && self.bytes <= target_size {
                break;
            }
            self.bytes -= self.files.remove(&lease).map_or(0, |file| file.bytes);
            expired.push(lease);
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicI64, Ordering};

    use campanile_core::model::firing::FiringId;
    use campanile_core::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid};

    use super::*;

    const DAY: Span = Span::from_secs(86_400);
    const HOUR_MS: i64 = 3_600_000;

    fn lease(uid: u64) -> LeaseId {
        let scheduled_at = Timestamp::from_millis(60_000);
        let firing = FiringId { uid: ScheduleUid(uid), scheduled_at, run: RerunNumber(0) };
        LeaseId { firing, attempt: AttemptNumber(1) }
    }

    /// Returns a store in a folder, with a clock that the test sets.
    fn store(folder: &Path, max_size: u64) -> (OutputStore, Arc<AtomicI64>) {
        let millis = Arc::new(AtomicI64::new(0));
        let clock = Arc::clone(&millis);
        let now: Now = Arc::new(move || Timestamp::from_millis(clock.load(Ordering::Relaxed)));
        (OutputStore::new(folder.to_owned(), OutputLimits { max_size, max_age: DAY }, now), millis)
    }

    #[test]
    fn the_header_has_its_golden_bytes() {
        let kept = KeptRanges { head: 1, tail: 0x0203, total: 0x0004_0506 };
        let hex: String = header(kept).iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, concat!("0b", "0100", "0100000000000000", "0302000000000000", "0605040000000000"));
        assert_eq!(header(kept).len(), HEADER);
    }

    #[tokio::test]
    async fn an_output_is_read_back_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("outputs");
        let whole: Vec<u8> = (0..300_000_u32).map(|index| (index % 251) as u8).collect();
        let (first, _) = store(&folder, 1 << 30);
        assert_eq!(first.read(lease(1), 0).await.unwrap(), None);
        assert_eq!(first.write(lease(1), 5, b"later", false).await.unwrap(), 0, "the start is missing");
        assert_eq!(first.write(lease(1), 0, whole[..100_000].to_vec(), false).await.unwrap(), 100_000);
        let (second, _) = store(&folder, 1 << 30);
        assert_eq!(second.write(lease(1), 90_000, whole[90_000..].to_vec(), false).await.unwrap(), 300_000);
        let output = second.read(lease(1), 0).await.unwrap().unwrap();
        let parts: Vec<_> = output.parts.iter().map(|part| (part.offset, part.bytes.as_slice())).collect();
        assert_eq!(parts, [(0, &whole[..65_536]), (234_464, &whole[234_464..])]);
        assert!(fs::metadata(folder.join(lease(1).to_string())).unwrap().len() <= DATA + 2 * 65_536);
    }

    #[tokio::test]
    async fn a_file_without_a_header_is_written_again_and_one_of_a_newer_version_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = store(dir.path(), 1 << 30);
        fs::write(dir.path().join(lease(1).to_string()), [0; 200]).unwrap();
        assert_eq!(store.write(lease(1), 100, b"end", false).await.unwrap(), 0);
        assert_eq!(store.write(lease(1), 0, b"start", false).await.unwrap(), 5);
        assert_eq!(store.read(lease(1), 0).await.unwrap().unwrap().text(), b"start");

        let newer = [&[Kind::Output as u8, 99, 0][..], &[0; 200]].concat();
        fs::write(dir.path().join(lease(2).to_string()), &newer).unwrap();
        assert!(store.write(lease(2), 0, b"start", false).await.is_err());
        assert_eq!(fs::read(dir.path().join(lease(2).to_string())).unwrap(), newer);
    }

    #[tokio::test]
    async fn the_oldest_outputs_are_deleted_when_they_are_too_old_or_too_large() {
        let dir = tempfile::tempdir().unwrap();
        let (store, millis) = store(dir.path(), 40_000);
        let exists = |uid: &u64| dir.path().join(lease(*uid).to_string()).exists();
        let stored = || (0..100).filter(exists).collect::<Vec<u64>>();
        for uid in 0..9 {
            store.write(lease(uid), 0, b"short", false).await.unwrap();
            millis.fetch_add(HOUR_MS, Ordering::Relaxed);
        }
        assert_eq!(stored(), (0..9).collect::<Vec<_>>(), "each takes a block of 4 KiB");
        store.write(lease(0), 5, b" and new", false).await.unwrap();
        store.write(lease(9), 0, b"short", false).await.unwrap();
        assert_eq!(stored(), [0, 3, 4, 5, 6, 7, 8, 9], "the oldest go until a tenth of the space is free");
        millis.store(29 * HOUR_MS, Ordering::Relaxed);
        store.write(lease(10), 0, b"short", false).await.unwrap();
        assert_eq!(stored(), [0, 5, 6, 7, 8, 9, 10], "a day has passed");
    }
}
