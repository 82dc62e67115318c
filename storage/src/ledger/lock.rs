//! Allows only one process per ledger. The lock file is next to the directory, because an install replaces
//! the directory.

use std::{fs::File, path::Path};

use rustix::fs::{FlockOperation, flock};

use crate::{StorageError, files::parent};

/// Allows only one process per ledger. The lock file is next to the directory, because an install replaces the
/// directory. It is released when this is dropped, and by the kernel when the process dies.
#[derive(Debug)]
pub(crate) struct DirLock {
    file: File,
}

impl DirLock {
    pub(crate) fn take(dir: &Path) -> Result<Self, StorageError> {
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
