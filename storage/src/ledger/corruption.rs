//! Reports the first corruption that any reader finds to one callback.
//!
//! A reader only fails its own request. The callback decides the consequences: a node of a larger cluster is
//! rebuilt from a peer, and a single node continues with the readable rows.

use std::{
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use crate::StorageError;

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
