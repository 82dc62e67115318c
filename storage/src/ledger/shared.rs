//! The state that the writer, the readers and the maintenance thread share: the current view and the sync
//! state.
//!
//! The view is replaced under a lock that is held for nanoseconds. All reading and syncing happens without
//! that lock.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::{Mutex, RwLock};

use super::{
    Options,
    position::{Head, Position},
    segment::Segment,
    synced::{Synced, SyncedFile},
};
use crate::{StorageError, files};

/// The ledger at one moment.
#[derive(Clone, Debug)]
pub(crate) struct LedgerView {
    /// The segments in order, never empty. The last one is being written.
    pub(crate) segments: Arc<[Arc<Segment>]>,
    pub(crate) head: Head,
    /// The first visible log index. Rows of earlier entries are dropped, but their segment may still contain
    /// them. It never decreases.
    pub(crate) floor: u64,
    /// Increased when rows at the end are removed or all rows are replaced. Concurrent readers then start
    /// again.
    pub(crate) generation: u64,
}

impl LedgerView {
    /// Returns the index of the segment that contains the first row after `after`, if there is one.
    pub(crate) fn segment_after(&self, after: Option<Position>) -> usize {
        self.segments.partition_point(|segment| segment.before.position <= after).saturating_sub(1)
    }

    /// Returns each segment, with the head at its end if it is closed.
    pub(crate) fn with_ends(&self) -> impl Iterator<Item = (&Arc<Segment>, Option<&Head>)> {
        let ends = self.segments.iter().skip(1).map(|next| Some(&next.before)).chain([None]);
        self.segments.iter().zip(ends)
    }

    pub(crate) fn segment(&self, id: u64) -> Option<&Arc<Segment>> {
        self.segments.binary_search_by_key(&id, |segment| segment.id).ok().map(|at| &self.segments[at])
    }
}

/// The state that the writer, the readers and the maintenance thread share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) dir: PathBuf,
    view: RwLock<LedgerView>,
    syncing: Mutex<Syncing>,
    pub(crate) options: Options,
    /// Reports corruption that a reader finds.
    pub(crate) corruption: CorruptionListener,
}

#[derive(Debug)]
struct Syncing {
    synced: Synced,
    file: SyncedFile,
    /// The error of a failed sync, which is never retried: the kernel may have dropped the pages, and a
    /// second sync could succeed.
    failed: Option<StorageError>,
}

impl Shared {
    pub(crate) fn new(
        dir: &Path,
        view: LedgerView,
        options: Options,
        synced: Synced,
        file: SyncedFile,
    ) -> Self {
        let syncing = Mutex::new(Syncing { synced, file, failed: None });
        Self {
            dir: dir.to_owned(),
            view: RwLock::new(view),
            syncing,
            options,
            corruption: CorruptionListener::default(),
        }
    }

    pub(crate) fn view(&self) -> LedgerView {
        self.view.read().clone()
    }

    pub(crate) fn head(&self) -> Head {
        self.view.read().head
    }

    pub(crate) fn floor(&self) -> u64 {
        self.view.read().floor
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut LedgerView)) {
        change(&mut self.view.write());
    }

    /// Makes everything durable that was appended before the call. Returns the durable head.
    pub(crate) fn sync(&self) -> Result<Head, StorageError> {
        let mut syncing = self.syncing.lock();
        if let Some(error) = &syncing.failed {
            return Err(error.clone());
        }
        let view = self.view();
        match self.sync_segments(&view, syncing.synced) {
            Ok(reached) => {
                if reached > syncing.synced {
                    syncing.file.advance(reached)?;
                    syncing.synced = reached;
                }
                Ok(view.head)
            }
            Err(error) => {
                syncing.failed = Some(error.clone());
                Err(error)
            }
        }
    }

    fn sync_segments(&self, view: &LedgerView, synced: Synced) -> Result<Synced, StorageError> {
        let mut reached = synced;
        for segment in view.segments.iter().filter(|segment| segment.id >= synced.segment) {
            // Reads the length before the sync, because rows that are appended meanwhile may not be durable.
            let end = Synced { segment: segment.id, offset: segment.len() };
            if end > reached {
                segment.file.sync_data().map_err(|source| StorageError::io("syncing the ledger", source))?;
                reached = end;
            }
        }
        if reached.segment != synced.segment {
            sync_dir(&self.dir)?;
        }
        Ok(reached)
    }

    /// Moves the synced position back to `to`, durably, before later rows are truncated.
    pub(crate) fn rewind_synced(&self, to: Synced) -> Result<(), StorageError> {
        let mut syncing = self.syncing.lock();
        if to < syncing.synced {
            syncing.file.rewind(to)?;
            syncing.synced = to;
        }
        Ok(())
    }

    /// Runs `swap`, which replaces the directory and the view by a durable ledger, and returns the sync state of that.
    /// Syncs wait meanwhile: they could find no directory, or combine the segments of one ledger with the sync state of
    /// the other.
    pub(crate) fn replace(
        &self,
        swap: impl FnOnce() -> Result<(Synced, SyncedFile), StorageError>,
    ) -> Result<(), StorageError> {
        let mut syncing = self.syncing.lock();
        let (synced, file) = swap()?;
        *syncing = Syncing { synced, file, failed: None };
        Ok(())
    }
}

type Callback = Box<dyn Fn(&StorageError) + Send + Sync>;

/// Reports the first corruption that any reader finds to one callback. A reader only fails its own request, and the
/// callback decides the consequences: a node of a larger cluster is rebuilt from a peer, and a single node continues
/// with the readable rows.
#[derive(Default)]
pub(crate) struct CorruptionListener {
    callback: OnceLock<Callback>,
    is_reported: AtomicBool,
}

impl CorruptionListener {
    /// Sets the callback. Only the first one is used.
    pub(crate) fn subscribe(&self, callback: Callback) {
        let _first = self.callback.set(callback);
    }

    /// Calls the callback for the first corruption. Ignores other errors, which only concern the reader.
    pub(crate) fn notify(&self, error: &StorageError) {
        let Some(callback) = self.callback.get().filter(|_| matches!(error, StorageError::Corrupt { .. }))
        else {
            return;
        };
        if !self.is_reported.swap(true, Ordering::Relaxed) {
            callback(error);
        }
    }
}

impl fmt::Debug for CorruptionListener {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("CorruptionListener").field("is_reported", &self.is_reported).finish_non_exhaustive()
    }
}

/// Makes the file names in a directory durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), StorageError> {
    files::sync_dir(dir).map_err(|source| StorageError::io("syncing a directory", source))
}
