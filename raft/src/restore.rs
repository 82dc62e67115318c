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
//! Of a backup whose time is in the future, only the definitions can be restored (`campanile_core::machine::recreate`). A file
//! is read to its end before a node starts from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, LeaderEpoch, Operation};
use campanile_core::machine::recreate::{Recreated, recreate};
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::model::event::EventRow;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_storage::archive::{ArchiveError, ArchiveReader};
use campanile_storage::ledger::{Head, Install, Ledger, Row};
use campanile_storage::snapshot::SnapshotDir;
use campanile_storage::{StorageError, files};

use crate::identity::{self, Identity, NodeOrigin};
use crate::settings::Options;
use crate::snapshot::{self, SnapshotError, SnapshotHeader};
use crate::stores::{self, STORE_DIRS};
use crate::types::{LogId, Membership, StoredMembership, Vote, log_id};
use crate::{encoding, ledger_check, versioned};

/// The name of a staged backup in a data directory.
const STAGED: &str = "restore";
/// The name of a staged backup whose cluster begins held.
const STAGED_HELD: &str = "restore-held";
/// The name of a staged backup of which only the definitions are restored. Its cluster begins held.
const STAGED_DEFINITIONS: &str = "restore-definitions";
const STAGED_DEFINITIONS_UNHELD: &str = "restore-definitions-unheld";
/// How far a backup may be ahead of this machine's clock, because clocks differ.
const FUTURE: Span = Span::from_secs(60);
/// The number of rows in a page.
const PAGE: usize = 1_000;

/// The maximum of [`index_gap`], and the minimum number of log indexes that a restored cluster begins with.
const MAX_INDEX_GAP: u64 = 1 << 36;

/// More entries a second than a cluster sustains.
pub const MAX_ENTRIES_PER_SECOND: u64 = 10_000;

const BUILD_DIR: &str = "planting";
const REPLACED: &str = "replaced";
const REPLACING: &str = "replacing";

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file is not a valid archive: it is of another kind, cut off, damaged, or of a newer version.
    #[error(transparent)]
    InvalidArchive(Box<ArchiveError>),
    /// The file is an export: it has rows but no state.
    #[error("this is an export of the ledger, which holds no state: only a backup can be restored")]
    NoState,
    #[error("its state cannot be read: {0}")]
    BackupSnapshot(#[from] SnapshotError),
    #[error("its state ends at entry {index}, but its rows do not end there")]
    Inconsistent { index: LogIndex },
    #[error(
        "its last entry is {last}, and a log that begins after it would run out of indexes: start a new cluster with empty \
         data directories, and apply its schedules again"
    )]
    NoIndexes { last: LogIndex },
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
    Unreadable { path: PathBuf, source: io::Error },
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
        let machine = snapshot::decode_machine(&body)?;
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
/// The old cluster may have continued until now. It wrote at most 10,000 entries a second since then, which is several
/// times what it sustains. The result is at least a million, for clocks that disagree, and at most `MAX_INDEX_GAP`. A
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

/// Returns the staged backup in a data directory, if there is one.
pub fn staged(data: &Path) -> Option<PathBuf> {
    [STAGED, STAGED_HELD, STAGED_DEFINITIONS, STAGED_DEFINITIONS_UNHELD]
        .map(|name| data.join(name))
        .into_iter()
        .find(|file| file.is_file())
}

/// A backup that is being copied to the path where the next start finds it. If it is dropped before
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

    /// Completes the copy and syncs it. The next start of the node restores it. With `hold`, no job starts in the new cluster
    /// until a user releases it.
    pub fn finish(self, hold: bool) -> Result<(), RestoreError> {
        self.finish_as(if hold { STAGED_HELD } else { STAGED })
    }

    /// Like [`StagedBackup::finish`], but the node restores only the definitions.
    pub fn finish_definitions(self, hold: bool) -> Result<(), RestoreError> {
        self.finish_as(if hold { STAGED_DEFINITIONS } else { STAGED_DEFINITIONS_UNHELD })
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// The last entry of the backup.
    pub backup: LogIndex,
    /// The entry after which the new log begins.
    pub index: LogIndex,
    pub node: NodeId,
}

/// Creates the data of the first node from the staged backup. Blocking. After an error or a crash at any point, the
/// staged file still exists and the next start begins again.
///
/// ```text
///   planting/   built from scratch each time: ledger, then snapshot, then log, then identity
///   replaced-N/ the previous data of an empty cluster; complete once it has this name, and kept
///   data/…      the parts one by one, the identity last; then the staged file is removed
/// ```
pub fn restore(options: &Options, staged: &Path) -> Result<Restored, RestoreError> {
    let data = &options.data;
    let build_dir = data.join(BUILD_DIR);
    remove(&build_dir)?;
    io_step(fs::create_dir(&build_dir))?;
    let restored = build(options, staged, &build_dir)?;
    set_aside(data)?;
    io_step(move_into_place(data, &build_dir, staged))?;
    Ok(restored)
}

fn build(options: &Options, staged: &Path, build_dir: &Path) -> Result<Restored, RestoreError> {
    let input = File::open(staged).map_err(|error| StorageError::open(staged, error))?;
    let mut backup = BackupReader::open(BufReader::new(input))?;
    let [log, ledger, snapshots] = STORE_DIRS.map(|part| build_dir.join(part));
    let now = (options.clock)();
    let term = backup.header.last.map_or(0, |last| last.leader_id.term);
    let log_start = restored_log_start(backup.index(), backup.machine.clock(), now)?;
    let is_one_of = |names: [&str; 2]| names.iter().any(|name| staged.ends_with(name));
    let (mut machine, mut ledger, from) = match is_one_of([STAGED_DEFINITIONS, STAGED_DEFINITIONS_UNHELD]) {
        true => restore_definitions(&backup, log_start, now, &ledger, options)?,
        false => restore_everything(&mut backup, log_start, &ledger, options)?,
    };
    let node = write_leader_epoch(&mut machine, &mut ledger, term, now)?;
    // The backup can have an older format, which cannot record a recovery window. Raising it is safe, because this
    // node is the only member.
    apply(&mut machine, &mut ledger, now, Operation::SetFormatVersion(options.max_format))?;
    let hold = is_one_of([STAGED_HELD, STAGED_DEFINITIONS]);
    let restore = Planner::new(PlannerOptions::default()).restore(&machine, from, machine.clock(), hold);
    apply(&mut machine, &mut ledger, now, Operation::RecordRestore(restore))?;
    let head = ledger.sync()?;
    drop(ledger);

    let last = log_id(term, machine.applied().0);
    let voters = BTreeSet::from([node.0]);
    let membership = Membership::new(vec![voters], BTreeMap::from([(node.0, options.own_peer())]));
    let membership = membership.expect("the one voter has an address");
    let header = SnapshotHeader {
        last: Some(last),
        membership: StoredMembership::new(Some(last), membership),
        ledger: head,
    };
    snapshot::save_machine(&SnapshotDir::open(&snapshots)?, &header, &machine)?;
    create_log(options, &log, last, node)?;
    Identity::new(&options.cluster, node.0, NodeOrigin::Founder).write(build_dir)?;
    Ok(Restored { backup: backup.index(), index: LogIndex(last.index), node })
}

/// Returns the machine of the backup, advanced to the entry `log_start`, a ledger with all rows of the backup, and the start of
/// the recovery window.
fn restore_everything(
    backup: &mut BackupReader<impl Read>,
    log_start: LogIndex,
    dir: &Path,
    options: &Options,
) -> Result<(Machine, Ledger, Timestamp), RestoreError> {
    let [base, head] = backup.ledger();
    let mut install = Install::begin(dir, options.ledger, base)?;
    backup.rows(|rows, _| install.push(rows))?;
    if install.head() != head {
        return Err(backup.inconsistent());
    }
    let _staged = install.stage()?;
    let mut machine = backup.machine.clone();
    machine.pass(log_start);
    Ok((machine, Ledger::open_at(dir, options.ledger, &head)?, backup.machine.clock()))
}

/// Like [`restore_everything`], with a new machine that has the definitions of the backup, and a ledger that begins with them.
fn restore_definitions(
    backup: &BackupReader<impl Read>,
    log_start: LogIndex,
    now: Timestamp,
    dir: &Path,
    options: &Options,
) -> Result<(Machine, Ledger, Timestamp), RestoreError> {
    let Recreated { machine, rows, from, refused } =
        recreate(&backup.machine, log_start, now - Span::from_millis(1), options.max_format);
    for (name, why) in refused {
        tracing::error!(name, ?why, "a definition of the backup is not restored");
    }
    let mut ledger = Ledger::open(dir, options.ledger)?;
    for (index, rows) in rows {
        append(&mut ledger, machine.format_level(), index, &rows)?;
    }
    Ok((machine, ledger, from))
}

/// Makes the node the leader at the present, under an id that was never assigned. So the log's time begins there,
/// however old the backup is, and the ledger shows the time without a leader.
fn write_leader_epoch(
    machine: &mut Machine,
    ledger: &mut Ledger,
    term: u64,
    now: Timestamp,
) -> Result<NodeId, RestoreError> {
    let mut state = MachineSnapshot::from_machine(machine);
    let node = state.begin_new_cluster();
    *machine = state.into_machine().map_err(SnapshotError::Invalid)?;
    let (before, is_new) = (machine.clock(), machine.epoch() == Epoch(0));
    let epoch = LeaderEpoch {
        node,
        incarnation: 0,
        term: Term(term),
        ledger: ledger_check::digest_of(ledger.head()),
        leaderless_since: Some(before).filter(|_| !is_new),
    };
    apply(machine, ledger, now, Operation::LeaderEpoch(epoch))?;
    Ok(node)
}

/// Applies an operation as the next log entry, and appends its rows.
fn apply(
    machine: &mut Machine,
    ledger: &mut Ledger,
    now: Timestamp,
    body: Operation,
) -> Result<(), RestoreError> {
    let (index, version) = (LogIndex(machine.applied().0 + 1), machine.format_level());
    let (_, rows) =
        machine.apply(index, &Command { at: now.max(machine.clock()), epoch: machine.epoch(), body });
    append(ledger, version, index, &rows)
}

fn append(
    ledger: &mut Ledger,
    version: FormatVersion,
    index: LogIndex,
    rows: &[EventRow],
) -> Result<(), RestoreError> {
    let encode = |row: &EventRow| versioned::encode_row(version, row);
    let rows = rows.iter().map(encode).collect::<Result<Vec<_>, _>>().map_err(SnapshotError::from)?;
    if !rows.is_empty() {
        ledger.append(index.0, &rows)?;
    }
    Ok(())
}

/// Creates a log that is purged up to `last`. Its vote is of the next term, so that no term of the backup is used
/// again.
fn create_log(options: &Options, dir: &Path, last: LogId, node: NodeId) -> Result<(), StorageError> {
    fs::create_dir_all(dir).map_err(|error| StorageError::open(dir, error))?;
    let mut log = (options.open_log)(dir, options.limits.log)?;
    log.save_vote(&encoding::encode_vote(&Vote::new(last.leader_id.term + 1, node.0)))?;
    log.purge_to(last.index, &encoding::encode_log_id(last))?;
    log.sync()
}

/// Moves the data of an empty cluster to the first free `replaced-N`. Removes the parts of an attempt that a crash has
/// ended: no node has started with them.
fn set_aside(data: &Path) -> Result<(), RestoreError> {
    let replacing = data.join(REPLACING);
    let names = [identity::FILE].into_iter().chain(STORE_DIRS);
    let mut here = names.map(|name| (name, data.join(name))).filter(|(_, path)| path.exists());
    // Data that cannot be read is kept, too.
    let has_started =
        Identity::read(data).map_or(true, |known| known.is_some_and(|known| known.incarnation > 0));
    if !has_started && !replacing.exists() {
        return here.try_for_each(|(_, path)| remove(&path));
    }
    io_step(fs::create_dir_all(&replacing))?;
    here.try_for_each(|(name, path)| io_step(fs::rename(path, replacing.join(name))))?;
    let replaced = stores::first_free(&data.join(REPLACED));
    io_step(fs::rename(&replacing, replaced).and_then(|()| files::sync_dir(data)))
}

/// Moves the new parts into place, the identity last, and removes the staged file.
fn move_into_place(data: &Path, build_dir: &Path, staged: &Path) -> io::Result<()> {
    for part in STORE_DIRS {
        fs::rename(build_dir.join(part), data.join(part))?;
    }
    files::sync_dir(data)?;
    fs::rename(build_dir.join(identity::FILE), data.join(identity::FILE))?;
    files::sync_dir(data)?;
    fs::remove_file(staged)?;
    fs::remove_dir_all(build_dir)?;
    files::sync_dir(data)
}

fn remove(path: &Path) -> Result<(), RestoreError> {
    io_step(if path.is_dir() { files::remove_dir_if_exists(path) } else { files::remove_if_exists(path) })
}

fn io_step(done: io::Result<()>) -> Result<(), RestoreError> {
    Ok(done.map_err(|error| StorageError::io("restoring a backup", error))?)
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
