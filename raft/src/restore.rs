//! Restores a backup: stages it, and creates the data of the first node of a new cluster from it.
//!
//! ```text
//!   backup file ──check──> data/restore        (staged: whole, every byte read; nothing else is in the directory)
//!   start ──> data/planting/… ──rename──> data/…          then the staged file is removed
//! ```
//! The log of the new cluster begins far after the last entry of the backup ([`index_gap`]). The old cluster continued
//! after the backup was taken. Fencing tokens are made of log indexes and must never be used twice. The first node has
//! an id that the backup never assigned. It is the only member: others join it with empty disks. Its log's time begins
//! at the present, with a `LeaderEpoch` of its own.
//!
//! Of a backup whose time is in the future, only the definitions can be restored (`campanile_core::recreate`). A file
//! is read to its end before a node starts from it.

mod build;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use campanile_core::cron::timestamp_text;
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::time::{Span, Timestamp};
use campanile_storage::archive::{ArchiveError, ArchiveReader};
use campanile_storage::ledger::{Head, Row};
use campanile_storage::{StorageError, files};

use crate::prerelease::{self, MIGRATION_HINT, WRITTEN_BEFORE_RELEASE};
use crate::snapshot::{self, SnapshotError, SnapshotHeader};
use crate::stores;

pub use build::{Restored, restore};

/// The name of a staged backup in a data directory.
const STAGED: &str = "restore";
/// The name of a staged backup whose cluster begins held.
const STAGED_HELD: &str = "restore-held";
/// The name of a staged backup of which only the definitions are restored.
const STAGED_DEFINITIONS: &str = "restore-definitions";
/// How far a backup may be ahead of this machine's clock, because clocks differ.
const FUTURE: Span = Span::from_secs(60);
/// The number of rows in a page.
const PAGE: usize = 1_000;

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file is not a valid archive: it is of another kind, cut off, damaged, or of a newer version.
    #[error(transparent)]
    InvalidArchive(Box<ArchiveError>),
    /// The file is an export: it has rows but no state.
    #[error("this is an export of the ledger, which holds no state: only a backup can be restored")]
    NoState,
    #[error("this backup {WRITTEN_BEFORE_RELEASE}: {MIGRATION_HINT}")]
    Prerelease,
    #[error("its state cannot be read: {0}")]
    BackupSnapshot(#[from] SnapshotError),
    #[error("its state ends at entry {index}, but its rows do not end there")]
    Inconsistent {
        index: LogIndex,
    },
    #[error(
        "its last entry is {last}, and a log that begins after it would run out of indexes: start a new cluster with empty \
         data directories, and apply its schedules again"
    )]
    NoIndexes {
        last: LogIndex,
    },
    #[error(
        "its time is {}, but the clock of this machine shows {}: the log's time never goes back, so nothing would run until \
         then; correct the clock, or, if it is correct, restore only the definitions with --definitions-only",
        timestamp_text(*time), timestamp_text(*now)
    )]
    Future {
        /// The log's time in the backup.
        time: Timestamp,
        now: Timestamp,
    },
    #[error("{} is not empty (it holds {found}): a backup can only be restored into an empty directory", path.display())]
    NotEmpty {
        path: PathBuf,
        /// The first name in it.
        found: String,
    },
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<ArchiveError> for RestoreError {
    fn from(error: ArchiveError) -> Self {
        Self::InvalidArchive(Box::new(error))
    }
}

impl RestoreError {
    /// Returns the error for a failed write of the copy.
    pub fn writing(error: io::Error) -> Self {
        StorageError::io("copying the backup", error).into()
    }
}

/// A backup whose note and state were read, but not its rows.
#[derive(Debug)]
pub struct BackupReader<R: Read> {
    archive: ArchiveReader<R>,
    header: SnapshotHeader,
    machine: Machine,
}

impl<R: Read> BackupReader<R> {
    /// Reads the note and the state, which come before the rows.
    pub fn open(input: R) -> Result<Self, RestoreError> {
        let archive = ArchiveReader::open(input)?;
        let (header, body) = archive.snapshot().ok_or(RestoreError::NoState)?;
        let header = SnapshotHeader::from_bytes(&header).map_err(SnapshotError::from)?;
        let machine = snapshot::decode_machine(&body).map_err(|error| match error {
            SnapshotError::Codec(error) if prerelease::is_snapshot(&body, &error) => RestoreError::Prerelease,
            error => error.into(),
        })?;
        let backup = Self { archive, header, machine };
        match backup.machine.applied() == backup.index() {
            true => Ok(backup),
            false => Err(backup.inconsistent()),
        }
    }

    /// Returns the note of its writer.
    pub fn note(&self) -> &[u8] {
        self.archive.note()
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the last entry in the state.
    pub fn index(&self) -> LogIndex {
        LogIndex(self.header.index())
    }

    /// Returns the end of the ledger before its first row, and after its last one.
    pub fn ledger(&self) -> [Head; 2] {
        [self.archive.base(), self.header.ledger]
    }

    /// Reads every row and passes it to `take`, with the number of bytes read so far. The backup is complete if this
    /// succeeds. Also returns the errors of `take`.
    pub fn rows(
        &mut self,
        mut take: impl FnMut(&[Row], u64) -> Result<(), StorageError>,
    ) -> Result<(), RestoreError> {
        let mut page = Vec::with_capacity(PAGE);
        while let Some(row) = self.archive.next_row()? {
            page.push(row);
            if page.len() == PAGE {
                take(&page, self.archive.offset())?;
                page.clear();
            }
        }
        take(&page, self.archive.offset())?;
        match self.archive.head() == self.header.ledger {
            true => Ok(()),
            false => Err(self.inconsistent()),
        }
    }

    fn inconsistent(&self) -> RestoreError {
        RestoreError::Inconsistent { index: self.index() }
    }
}

/// Fails if `time`, the log's time in a backup, is more than 60 seconds later than `now`.
pub fn check_not_future(time: Timestamp, now: Timestamp) -> Result<(), RestoreError> {
    if time.since(now) > FUTURE { Err(RestoreError::Future { time, now }) } else { Ok(()) }
}

/// Returns how far after the last entry of a backup the log of the restored cluster begins.
///
/// The old cluster may have continued until now. It wrote at most 10,000 entries a second since then, which is
/// several times what it sustains. The result is at least a million, for clocks that disagree, and at most `MAX_INDEX_GAP`. A
/// backup from the future gets the maximum, because its time does not show when it was taken.
pub fn index_gap(backup: Timestamp, now: Timestamp) -> u64 {
    let is_future = backup.since(now) > FUTURE;
    let seconds = if is_future { u64::MAX } else { now.since(backup).as_millis() / 1_000 };
    seconds.saturating_mul(MAX_ENTRIES_PER_SECOND).clamp(1_000_000, MAX_INDEX_GAP)
}

/// Returns the entry after which the log of a restored cluster begins. `last` is the last entry of the backup. Fails
/// with [`RestoreError::NoIndexes`] if too few log indexes are left. That allows 14 restores of backups older than 79
/// days.
fn restored_log_start(last: LogIndex, backup: Timestamp, now: Timestamp) -> Result<LogIndex, RestoreError> {
    let index = last.0.saturating_add(index_gap(backup, now));
    match index <= LogIndex::LIMIT.0 - MAX_INDEX_GAP {
        true => Ok(LogIndex(index)),
        false => Err(RestoreError::NoIndexes { last }),
    }
}

/// The maximum of [`index_gap`], and the minimum number of log indexes that a restored cluster begins with.
const MAX_INDEX_GAP: u64 = 1 << 36;

/// More entries a second than a cluster sustains.
pub const MAX_ENTRIES_PER_SECOND: u64 = 10_000;

/// Returns the staged backup in a data directory, if there is one.
pub fn staged(data: &Path) -> Option<PathBuf> {
    [STAGED, STAGED_HELD, STAGED_DEFINITIONS]
        .map(|name| data.join(name))
        .into_iter()
        .find(|file| file.is_file())
}

/// A backup that is being copied to the place where the next start finds it. If it is dropped before
/// [`StagedBackup::finish`], nothing is left of it.
#[derive(Debug)]
pub struct StagedBackup {
    data: PathBuf,
    file: File,
}

impl StagedBackup {
    /// Starts to stage a backup in an empty data directory. Creates the directory if it is missing.
    pub fn into_empty(data: &Path) -> Result<Self, RestoreError> {
        stores::make_directory(data)?;
        let mut names = fs::read_dir(data).map_err(|error| StorageError::open(data, error))?;
        if let Some(name) = names.next() {
            let name = name.map_err(|error| StorageError::open(data, error))?;
            let found = name.file_name().to_string_lossy().into_owned();
            return Err(RestoreError::NotEmpty { path: data.to_owned(), found });
        }
        Self::into_existing(data)
    }

    /// Starts to stage a backup in the data directory of a node whose cluster is empty.
    pub fn into_existing(data: &Path) -> Result<Self, RestoreError> {
        let path = unfinished(data);
        let file = files::create_private(&path).map_err(|error| StorageError::open(&path, error))?;
        Ok(Self { data: data.to_owned(), file })
    }

    /// Returns the path of the unfinished copy. The caller reads it to its end before [`StagedBackup::finish`].
    pub fn path(&self) -> PathBuf {
        unfinished(&self.data)
    }

    /// Completes the copy and syncs it. The next start of the node restores it.
    pub fn finish(self) -> Result<(), RestoreError> {
        self.finish_as(STAGED)
    }

    /// Like [`StagedBackup::finish`], but no job starts in the new cluster until a user releases it.
    pub fn finish_held(self) -> Result<(), RestoreError> {
        self.finish_as(STAGED_HELD)
    }

    /// Completes the copy and syncs it. The next start of the node restores only its definitions.
    pub fn finish_definitions(self) -> Result<(), RestoreError> {
        self.finish_as(STAGED_DEFINITIONS)
    }

    fn finish_as(self, name: &str) -> Result<(), RestoreError> {
        let done = files::persist(&self.file, &self.path(), &self.data.join(name));
        Ok(done.map_err(|error| StorageError::io("staging a backup", error))?)
    }
}

impl Write for StagedBackup {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for StagedBackup {
    fn drop(&mut self) {
        // After `finish` the file has another name. If it cannot be removed, the next copy overwrites it.
        let _ = fs::remove_file(unfinished(&self.data));
    }
}

fn unfinished(data: &Path) -> PathBuf {
    data.join("restore.tmp")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_gap_covers_all_entries_that_the_old_cluster_can_have_written() {
        let at = |seconds: i64| Timestamp::from_millis(seconds * 1_000);
        assert_eq!(index_gap(at(0), at(10)), 1_000_000);
        assert_eq!(index_gap(at(10), at(0)), 1_000_000);
        assert_eq!(index_gap(at(3_600), at(0)), 1 << 36);
        assert_eq!(index_gap(at(0), at(86_400)), 864_000_000);
        assert_eq!(index_gap(at(0), at(3_600 * 24 * 365 * 50)), MAX_INDEX_GAP);
    }

    #[test]
    fn repeated_restores_of_old_backups_succeed_until_too_few_log_indexes_are_left() {
        let restore = |last| restored_log_start(last, Timestamp::EPOCH, Timestamp::from_millis(i64::MAX));
        let (mut last, mut restores) = (LogIndex(1_000), 0);
        let refused = loop {
            match restore(last) {
                Ok(index) => (last, restores) = (index, restores + 1),
                Err(refused) => break refused.to_string(),
            }
        };
        assert_eq!(restores, 14);
        assert!(refused.contains("would run out of indexes: start a new cluster"), "{refused}");
    }
}
