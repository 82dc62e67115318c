//! Opens the snapshots, the log and the ledger of a node, and checks that they are consistent.
//!
//! ```text
//!   newest snapshot -> log, which must reach back to the snapshot -> ledger, cut to the end of the snapshot
//! ```
//! A node must not start with less than it has acknowledged. It then fails with [`StorageError::Corrupt`], and
//! [`crate::startup`] moves the whole directory aside. So nothing is cut before everything has been checked.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use campanile_core::machine::Machine;
use campanile_core::machine::invariant;
use campanile_core::primitives::format::FormatVersion;
use campanile_storage::StorageError;
use campanile_storage::ledger::Ledger;
use campanile_storage::log::Log;
use campanile_storage::snapshot::SnapshotDir;

use crate::encoding;
use crate::settings::Options;
use crate::snapshot::{self, SnapshotHeader, SnapshotStore};
use crate::versioned::{self, FormatError};

/// The opened storage of a node.
pub struct NodeStorage {
    /// The log and the vote.
    pub log: Log,
    /// The ledger, cut to the end of the snapshot.
    pub ledger: Ledger,
    /// The snapshots and a reader of the ledger.
    pub snapshots: SnapshotStore,
    /// The machine of the newest snapshot.
    pub machine: Machine,
    /// What that snapshot covers.
    pub header: SnapshotHeader,
}

/// The subdirectories of a data directory.
pub(crate) const STORE_DIRS: [&str; 3] = ["log", "ledger", "snapshots"];

/// Returns the first of `path-1`, `path-2` and so on that does not exist, so that nothing is replaced.
pub(crate) fn first_free(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    (1_u32..)
        .map(|number| path.with_file_name(format!("{name}-{number}")))
        .find(|path| !path.exists())
        .expect("there are more numbers than files")
}

/// Returns true if a development version from before the first release has written a data directory. No release reads it,
/// but it is not damaged, so it must not be set aside.
pub(crate) fn is_prerelease(data: &Path) -> bool {
    data.join("images").is_dir() && !data.join("snapshots").exists()
}

/// Returns true if a data directory contains more than an identity.
pub fn has_any_store(data: &Path) -> bool {
    STORE_DIRS.iter().any(|part| data.join(part).exists())
}

/// Returns true if a data directory contains everything that a started node keeps.
pub fn has_all_stores(data: &Path) -> bool {
    STORE_DIRS.iter().all(|part| data.join(part).is_dir())
}

/// Creates a data directory that only its owner can enter. An existing one keeps its mode, which may be intended.
pub(crate) fn make_directory(data: &Path) -> Result<(), StorageError> {
    let parent = data.parent().map_or(Ok(()), fs::create_dir_all);
    match parent.and_then(|()| DirBuilder::new().mode(0o700).create(data)) {
        Err(_) if data.is_dir() => Ok(()),
        made => made.map_err(|error| StorageError::open(data, error)),
    }
}

impl NodeStorage {
    /// Opens or creates the storage. Blocking. Fails if a part cannot be opened, and with [`StorageError::Corrupt`] if
    /// the parts contradict each other.
    pub fn open(options: &Options) -> Result<Self, StorageError> {
        let [log_dir, ledger_dir, snapshot_dir] = STORE_DIRS.map(|part| options.data.join(part));
        fs::create_dir_all(&log_dir).map_err(|error| StorageError::open(&log_dir, error))?;
        let files = SnapshotDir::open(&snapshot_dir)?;
        let (machine, header) = newest(&files, &snapshot_dir)?;
        versioned::check_readable_by(options.max_format, machine.format_level()).map_err(|_| {
            StorageError::TooNew {
                path: snapshot_dir.clone(),
                found: machine.format_level().0,
                known: options.max_format.0,
            }
        })?;
        let store = (options.open_log)(&log_dir, options.limits.log)?;
        let log = (options.start_log)(store, options.limits.log)?;
        check_log_covers_snapshot(&log, &header, log_dir)?;
        let ledger = Ledger::open_at(&ledger_dir, options.ledger, &header.ledger)?;
        purge_replaced_entries(&log, &header);
        let newest_file = files.indexes()?.pop();
        let known = header.last.map(|_| header.clone());
        let snapshots = SnapshotStore::new(files, known, &ledger, ledger_dir, options.ledger, options.limits);
        // The files of later snapshots are damaged.
        if newest_file > Some(header.index()) {
            snapshots.needs_repair.notify_one();
        }
        Ok(Self { log, ledger, snapshots, machine: machine.with_capacities(options.capacities), header })
    }
}

fn newest(files: &SnapshotDir, dir: &Path) -> Result<(Machine, SnapshotHeader), StorageError> {
    let Some(mut found) = files.latest()?.snapshot else { return Ok(Default::default()) };
    let header = SnapshotHeader::from_bytes(&found.meta)?;
    let machine = header.read_machine(&mut found.body).map_err(|why| match why {
        snapshot::SnapshotError::TooNew(
            FormatError::TooNew { level } | FormatError::NotAllowedYet { level, .. },
        ) => StorageError::TooNew { path: dir.into(), found: level.0, known: FormatVersion::NEWEST.0 },
        snapshot::SnapshotError::Codec(_) | snapshot::SnapshotError::Invalid(_) => {
            StorageError::Unloadable { path: files.path(found.index), why: why.to_string() }
        }
    })?;
    if let Err(why) = invariant::check(&machine) {
        tracing::error!(
            why,
            "the state in the snapshot breaks a rule, and is used as it is; report this bug"
        );
    }
    Ok((machine, header))
}

/// Checks that the log has the entries after the snapshot: without them, the machine would silently lack their changes.
/// Also checks that it has a vote. A node with a snapshot has voted or has followed a leader, and the log stores that.
fn check_log_covers_snapshot(log: &Log, header: &SnapshotHeader, dir: PathBuf) -> Result<(), StorageError> {
    if header.last.is_some() && log.vote().is_none() {
        return Err(StorageError::Corrupt {
            path: dir,
            what: "there is a snapshot, but the vote is missing".into(),
        });
    }
    match log.bounds().purged {
        Some(purged) if header.last.is_none_or(|last| last.index < purged) => Err(StorageError::Corrupt {
            path: dir,
            what: format!("it was purged up to {purged} but no snapshot reaches that far"),
        }),
        _ => Ok(()),
    }
}

/// Purges a log that ends before the snapshot, as after a crash during an install. openraft does this too, but it orders
/// entries by their term, and so overlooks uncommitted ones of a later term than the snapshot.
fn purge_replaced_entries(log: &Log, header: &SnapshotHeader) {
    if let Some(last) = header.last
        && log.bounds().tip() < Some(last.index)
    {
        // A failure poisons the log, and the next write reports it.
        log.purge_to(last.index, encoding::encode_log_id(last), Box::new(drop));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_new_data_directory_is_private_and_an_existing_one_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("a/b");
        let mode = || data.metadata().unwrap().permissions().mode() & 0o777;
        make_directory(&data).unwrap();
        assert_eq!(mode(), 0o700);
        fs::set_permissions(&data, fs::Permissions::from_mode(0o750)).unwrap();
        make_directory(&data).unwrap();
        assert_eq!(mode(), 0o750);
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(matches!(make_directory(&dir.path().join("file")), Err(StorageError::Open { .. })));
    }
}
