//! The reason why this node must stop.
//!
//! Only the first reason is kept. Nothing is retried or restarted here: the node logs the reason and exits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_storage::StorageError;

use crate::runtime::watch;

/// The reason why this node must stop, if there is one. Clones share it.
#[derive(Debug, Clone)]
pub struct Fatal {
    reason: watch::Sender<Option<String>>,
    needs_operator: Arc<AtomicBool>,
}

impl Default for Fatal {
    fn default() -> Self {
        Self { reason: watch::Sender::new(None), needs_operator: Arc::default() }
    }
}

impl Fatal {
    pub fn stop(&self, reason: impl Into<String>) {
        let reason = reason.into();
        self.reason.send_if_modified(|first| {
            if first.is_none() {
                tracing::error!(%reason, "this node must stop");
                *first = Some(reason);
                return true;
            }
            false
        });
    }

    /// Records that the node must stop, and that a restart does not help.
    pub fn stop_for_operator(&self, reason: impl Into<String>) {
        self.needs_operator.store(true, Ordering::Relaxed);
        self.stop(reason);
    }

    /// Returns true if a restart does not help.
    pub fn needs_operator(&self) -> bool {
        self.needs_operator.load(Ordering::Relaxed)
    }

    /// Returns the reason, if there is one.
    pub fn reason(&self) -> Option<String> {
        self.reason.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }
}

/// Returns the message of an error, with that of the operating system.
pub(crate) fn with_cause(error: &StorageError) -> String {
    std::error::Error::source(error).map_or(error.to_string(), |cause| format!("{error} ({cause})"))
}
