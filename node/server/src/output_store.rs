//! Stores the outputs of attempts that were sent to this node, in one file for each attempt.
//!
//! ```text
//! header | first 64 KiB | last 64 KiB, as a ring
//! ```
//! Outputs do not travel through the log. Each is stored on the node that received it, and other nodes ask
//! for it. Files are not synced, so a power cut can lose the last seconds of an output. The oldest files are
//! deleted first, when they are too old or all files together are too large.

mod file_index;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use campanile_api::lease_id::LeaseId;
use campanile_api::output::{KeptRanges, Output};
use campanile_core::time::Span;
use campanile_raft::runtime;
use campanile_storage::{CodecError, Kind, codec};
use tokio::sync::Semaphore;

use crate::clock::Now;
use file_index::FileIndex;

/// The format version of the files.
const VERSION: u16 = 1;
/// The length of the encoded header: its kind and version, and three numbers.
const HEADER: usize = 3 + 3 * 8;
/// The position of the first byte of the output.
const DATA: u64 = 64;
/// Maximum number of files that are read or written at once.
const MAX_OPEN: usize = 8;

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
            let mut index = index.lock().unwrap_or_else(PoisonError::into_inner);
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

#[cfg(test)]
mod tests;
