//! Marker files in a data directory that the next start checks. They are written to a temporary file, synced and
//! renamed.
//!
//! A damaged directory is moved aside at the next start. The node then starts empty, joins under a new id, and receives
//! the snapshot and the ledger of a peer. A node that was removed from its cluster does not start again.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use campanile_storage::ledger::Ledger;
use campanile_storage::{StorageError, files};

use crate::fatal::Fatal;
use crate::runtime::SimProcess;
use crate::settings::Options;

/// The ledger differs from that of the other nodes.
pub const LEDGER_DIFFERS: &str = "ledger-differs";
/// The ledger cannot be read.
pub const LEDGER_DAMAGED: &str = "ledger-damaged";
/// The log lacks entries that the node has acknowledged.
pub const REVERTED: &str = "log-went-back";
/// The node was removed from its cluster.
pub const REMOVED: &str = "removed";

/// How long a node that must stop permanently continues to respond, so that its callers learn the reason.
const STOP_DELAY: Duration = Duration::from_secs(1);

pub(crate) async fn stop_soon(fatal: Fatal, reason: String) {
    tokio::time::sleep(STOP_DELAY).await;
    fatal.stop(reason);
}

/// Writes a marker file and syncs it.
pub fn mark_damaged(data: &Path, name: &str, reason: &str) -> Result<(), StorageError> {
    let written = files::write_atomically(&data.join(name), |file| writeln!(file, "{reason}"));
    written.map_err(|error| StorageError::io("marking a damaged data directory", error))
}

/// Fails with [`StorageError::Corrupt`] and the text of the marker file if a data directory is marked as damaged.
pub fn check(data: &Path) -> Result<(), StorageError> {
    match [LEDGER_DIFFERS, LEDGER_DAMAGED, REVERTED]
        .map(|name| data.join(name))
        .iter()
        .find(|path| path.exists())
    {
        None => Ok(()),
        Some(path) => {
            // The text is only for users. The file marks the directory even if it cannot be read.
            let reason = fs::read_to_string(path).unwrap_or_default();
            Err(StorageError::corrupt(data, reason.trim_end().to_owned()))
        }
    }
}

/// Stops a node when corruption is found in its ledger, and marks its directory. Its peers have the lost rows, and it
/// would spread what it cannot read. A node without peers continues: no peer could replace the rows, and only the
/// damaged ones are lost.
pub(crate) fn stop_on_corruption(ledger: &Ledger, options: &Options, fatal: &Fatal) {
    let (data, fatal, is_alone) = (options.data.clone(), fatal.clone(), options.peers.len() == 1);
    let (process, tokio) = (SimProcess::current(), tokio::runtime::Handle::current());
    ledger.on_corruption(move |error| {
        if is_alone {
            return tracing::error!(%error, "a part of the ledger cannot be read and no peer has it: restore a backup");
        }
        let why = match mark_damaged(&data, LEDGER_DAMAGED, &error.to_string()) {
            Ok(()) => format!("{error}: the next start does this automatically"),
            Err(unmarked) => format!("{error} ({unmarked})"),
        };
        tracing::error!(%error, "the ledger is damaged: this node stops, and is rebuilt from a peer at its next start");
        let stop = stop_soon(fatal.clone(), why);
        // Threads outside of any runtime can find corruption, too.
        match &process {
            Some(process) => drop(process.spawn(stop)),
            None => drop(tokio.spawn(stop)),
        }
    });
}
