//! File operations that must not delay an append: reserves the next segment, syncs and indexes full ones, and
//! deletes dropped ones.
//!
//! Reserving and syncing on the writer's thread delayed commits by 700 ms. An append never depends on this
//! work: if the next segment is not ready, the writer creates one itself.

use std::{
    fs::{File, OpenOptions},
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread::JoinHandle,
};

use parking_lot::Mutex;

use super::{
    segment::Segment,
    shared::{Shared, sync_dir},
};
use crate::{StorageError, files, platform};

/// The name of the file that is reserved for the next segment.
pub(crate) const RESERVED: &str = "reserved";

/// Where file operations run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaintenanceMode {
    /// On a separate thread.
    Background,
    /// On the caller's thread. For simulations, which must be deterministic, and for one-time work.
    Inline,
}

#[derive(Debug)]
pub(crate) enum Job {
    /// Reserves space for the next segment.
    Reserve,
    /// Indexes the newly appended rows, and writes missing index files of closed segments.
    Index,
    /// Makes a full segment durable, frees its unused space, and writes its index.
    Finish(Arc<Segment>),
    /// Removes these files, oldest first, so that a crash in between leaves no gap.
    Unlink(Vec<Arc<Segment>>),
    /// Sends a message when all previous jobs are done.
    Barrier(SyncSender<()>),
}

/// The handle of the worker. Dropping it waits for the submitted jobs.
#[derive(Debug)]
pub(crate) struct Maintenance {
    jobs: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
    work: Worker,
}

#[derive(Clone, Debug)]
struct Worker {
    shared: Arc<Shared>,
    preallocated: Arc<Mutex<Option<File>>>,
}

impl Maintenance {
    pub(crate) fn start(shared: Arc<Shared>) -> Result<Self, StorageError> {
        let options = shared.options;
        let work = Worker { shared, preallocated: Arc::default() };
        if options.maintenance == MaintenanceMode::Inline {
            return Ok(Self { jobs: None, thread: None, work });
        }
        let (jobs, queue) = sync_channel(options.limits.queued_jobs);
        let worker = work.clone();
        let thread = std::thread::Builder::new()
            .name("ledger-keeper".into())
            .spawn(move || worker.run(&queue))
            .map_err(|source| StorageError::io("starting the ledger's thread", source))?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread), work })
    }

    /// Submits a job. Without a thread, or if the queue is full, runs it on the caller's thread. Then skips
    /// `Reserve` and `Index`, because they are only optimizations.
    pub(crate) fn submit(&self, job: Job) {
        let left = match &self.jobs {
            // A barrier must be queued after the jobs that it waits for, so it waits for a free slot.
            Some(jobs) if matches!(job, Job::Barrier(_)) => jobs.send(job).err().map(|refused| refused.0),
            Some(jobs) => jobs.try_send(job).err().map(|refused| match refused {
                TrySendError::Full(job) | TrySendError::Disconnected(job) => job,
            }),
            None => Some(job),
        };
        match left {
            None | Some(Job::Reserve | Job::Index) => {}
            Some(job) => self.work.perform(job),
        }
    }

    /// Waits for the submitted jobs. Afterwards no file is changed until the next job.
    pub(crate) fn quiesce(&self) {
        let (done, wait) = sync_channel(1);
        self.submit(Job::Barrier(done));
        // The sender is only dropped without a message if the worker has died. Then no file is changed
        // either.
        let _answered = wait.recv();
    }

    /// Removes the reserved file, because its directory is about to be replaced.
    pub(crate) fn discard_reserved(&self) {
        if self.work.preallocated.lock().take().is_some() {
            remove(&self.work.reserved_path());
        }
    }

    /// Returns an empty file at `path`: the reserved one if it is ready.
    pub(crate) fn new_file(&self, path: &Path) -> Result<File, StorageError> {
        // The lock is held during the rename, so that the worker cannot create a new file under the old name
        // before it. Does not wait for the lock, because the worker holds it while it reserves space.
        let made =
            match self.work.preallocated.try_lock().and_then(|mut slot| slot.take().map(|file| (file, slot)))
            {
                Some((file, _slot)) => std::fs::rename(self.work.reserved_path(), path).map(|()| file),
                None => create(path),
            };
        made.map_err(|source| StorageError::io("starting a ledger segment", source))
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        self.jobs = None;
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the maintenance thread of the ledger panicked");
        }
        self.discard_reserved();
    }
}

impl Worker {
    fn run(&self, queue: &Receiver<Job>) {
        for job in queue {
            self.perform(job);
        }
    }

    fn perform(&self, job: Job) {
        match job {
            Job::Reserve => self.reserve(),
            Job::Index => self.index(),
            Job::Finish(segment) => self.finish(&segment),
            Job::Unlink(segments) => self.unlink(&segments),
            // The receiver may be dropped.
            Job::Barrier(done) => drop(done.try_send(())),
        }
    }

    fn reserve(&self) {
        let mut reserved = self.preallocated.lock();
        if reserved.is_some() {
            return;
        }
        match create(&self.reserved_path()) {
            Ok(file) => {
                // The file size stays 0, because the length of a segment is what was written. On a file
                // system that cannot reserve space, writes are only slower.
                if let Err(error) = platform::reserve(&file, self.shared.options.segment_bytes.into()) {
                    tracing::debug!(%error, "cannot reserve space for the next ledger segment");
                    // On an almost full disk, a part may have been reserved. Frees it, because the newest
                    // segment needs it.
                    let _given_back = file.set_len(0);
                }
                *reserved = Some(file);
            }
            Err(error) => tracing::warn!(%error, "cannot create the file of the next ledger segment"),
        }
    }

    fn finish(&self, segment: &Segment) {
        // Truncating a file to its current size frees the reserved space after it.
        if let Err(error) = segment.file.set_len(segment.len().into()) {
            tracing::warn!(segment = segment.id, %error, "cannot free the reserved space of a ledger segment");
        }
        // `sync` stores the failure and returns it to its next caller.
        if let Err(error) = self.shared.sync() {
            tracing::error!(segment = segment.id, %error, "cannot sync a full ledger segment");
        }
        self.index();
    }

    fn index(&self) {
        for (segment, end) in self.shared.view().with_ends() {
            let indexed = match end {
                Some(end) => segment.write_index(end, &self.shared.options),
                None => segment.refresh_index(&self.shared.options),
            };
            // Reads of the history report the same error.
            if let Err(error) = indexed {
                tracing::warn!(segment = segment.id, %error, "cannot index a ledger segment");
            }
        }
    }

    fn unlink(&self, segments: &[Arc<Segment>]) {
        segments.iter().for_each(|segment| {
            remove(&segment.path);
            remove(&segment.index_path());
        });
        if let Err(error) = sync_dir(&self.shared.dir) {
            tracing::warn!(%error, "cannot sync the ledger directory; dropped segments may reappear after a power cut");
        }
    }

    fn reserved_path(&self) -> PathBuf {
        self.shared.dir.join(RESERVED)
    }
}

/// Creates a file for a segment. An existing file is left over from a crash and was never used.
pub(crate) fn create(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)
}

fn remove(path: &Path) {
    if let Err(error) = files::remove_if_exists(path) {
        tracing::warn!(path = %path.display(), %error, "cannot remove a file of the ledger");
    }
}
