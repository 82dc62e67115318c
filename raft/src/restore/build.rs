//! Creates the data of the first node from a staged backup. After a crash at any point, the staged file still exists
//! and the next start begins again.
//!
//! ```text
//!   planting/   built from scratch each time: ledger, then snapshot, then log, then identity
//!   replaced-N/ the previous data of an empty cluster; complete once it has this name, and kept
//!   data/…      the parts one by one, the identity last; then the staged file is removed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

use campanile_core::command::{Command, LeaderEpoch, Operation};
use campanile_core::event::EventRow;
use campanile_core::format::FormatVersion;
use campanile_core::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::recreate::{Recreated, recreate};
use campanile_core::snapshot::MachineSnapshot;
use campanile_core::time::Timestamp;
use campanile_storage::codec::Kind;
use campanile_storage::ledger::{Install, Ledger};
use campanile_storage::snapshot::SnapshotDir;
use campanile_storage::{StorageError, files};

use super::{BackupReader, RestoreError, STAGED_DEFINITIONS, STAGED_HELD, restored_log_start};
use crate::encoding;
use crate::identity::{self, Identity, Origin};
use crate::ledger_check;
use crate::settings::Options;
use crate::snapshot::{self, SnapshotError, SnapshotHeader};
use crate::stores::{self, STORE_DIRS};
use crate::types::{LogId, Membership, StoredMembership, Vote, log_id};
use crate::versioned;

const BUILD_DIR: &str = "planting";
const REPLACED: &str = "replaced";
const REPLACING: &str = "replacing";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// The last entry of the backup.
    pub backup: LogIndex,
    /// The entry after which the new log begins.
    pub index: LogIndex,
    pub node: NodeId,
}

/// Creates the data of this node from the staged backup. Blocking. After an error the staged file still exists.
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
    let (mut machine, mut ledger) = match staged.ends_with(STAGED_DEFINITIONS) {
        true => restore_definitions(&backup, log_start, now, &ledger, options)?,
        false => restore_everything(&mut backup, log_start, &ledger, options)?,
    };
    let node = write_leader_epoch(&mut machine, &mut ledger, term, now)?;
    if !staged.ends_with(STAGED_DEFINITIONS) {
        // The backup can have an older format, which cannot record a recovery window. Raising it is safe, because this
        // node is the only member.
        apply(&mut machine, &mut ledger, now, Operation::SetFormatVersion(options.max_format))?;
        let (from, hold) = (backup.machine.clock(), staged.ends_with(STAGED_HELD));
        let restore = Planner::new(PlannerOptions::default()).restore(&machine, from, machine.clock(), hold);
        apply(&mut machine, &mut ledger, now, Operation::RecordRestore(restore))?;
    }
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
    Identity::new(&options.cluster, node.0, Origin::Founder).write(build_dir)?;
    Ok(Restored { backup: backup.index(), index: LogIndex(last.index), node })
}

/// Returns the machine of the backup, advanced to the entry `log_start`, and a ledger with all rows of the backup.
fn restore_everything(
    backup: &mut BackupReader<impl io::Read>,
    log_start: LogIndex,
    dir: &Path,
    options: &Options,
) -> Result<(Machine, Ledger), RestoreError> {
    let [base, head] = backup.ledger();
    let mut install = Install::begin(dir, options.ledger, base)?;
    backup.rows(|rows, _| install.push(rows))?;
    if install.head() != head {
        return Err(backup.inconsistent());
    }
    let _staged = install.stage()?;
    let mut machine = backup.machine.clone();
    machine.pass(log_start);
    Ok((machine, Ledger::open_at(dir, options.ledger, &head)?))
}

/// Returns a new machine with the definitions of the backup, and a ledger that begins with them.
fn restore_definitions(
    backup: &BackupReader<impl io::Read>,
    log_start: LogIndex,
    now: Timestamp,
    dir: &Path,
    options: &Options,
) -> Result<(Machine, Ledger), RestoreError> {
    let Recreated { machine, rows, refused } = recreate(&backup.machine, log_start, now);
    for (name, why) in refused {
        tracing::error!(name, ?why, "a definition of the backup is not restored");
    }
    let mut ledger = Ledger::open(dir, options.ledger)?;
    for (index, rows) in rows {
        append(&mut ledger, machine.format_level(), index, &rows)?;
    }
    Ok((machine, ledger))
}

/// Makes the node the leader at the present, under an id that was never assigned. So the log's time begins there,
/// however old the backup is, and the ledger shows the time without a leader.
fn write_leader_epoch(
    machine: &mut Machine,
    ledger: &mut Ledger,
    term: u64,
    now: Timestamp,
) -> Result<NodeId, RestoreError> {
    let mut state = MachineSnapshot::of(machine);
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
    let encode = |row: &EventRow| versioned::encode(Kind::Event, version, row);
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
    let mut log = (options.open_log)(dir)?;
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
