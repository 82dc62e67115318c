//! Opens a sled log so that a kill or a power cut at any point cannot destroy it.
//!
//! - **Created under another name, then renamed.** sled writes its `conf` in pieces. A kill between them
//!   would leave a directory that sled cannot open any more. So a new log is created in `<dir>.creating`,
//!   synced and renamed. A directory with the right name is complete, and if it has no data file, the file
//!   was lost.
//! - **`snap.*.generating` is deleted first.** A kill during recovery leaves such a file. sled takes it for
//!   the newest snapshot, and every later open fails.
//! - **8 MiB segments** (sled's default is 512 KiB), so that no page becomes a blob file.
//! - **Inside `catch_unwind`**, because sled panics on some kinds of damage.
//! - **Everything is fsynced once after opening**, files and directories, because sled creates, renames and
//!   reuses files without it.
//! - **The indexes must be consecutive, and no successful sync may be missing**, because sled silently
//!   truncates a damaged log (see [`super::sync_counter`]).

use std::{
    fs::{self, File},
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use ::sled::{Config, Db};
use bytes::Bytes;

use super::{
    FORMAT, FORMAT_NUMBER, FORMAT_SCHEMA, PURGED, PURGED_SCHEMA, READING, SYNCS, SYNCS_SCHEMA, SledLog,
    damaged, index_of,
    keyring::Keyring,
    run_key,
    runs::{Runs, unpack},
    sled_error,
    sync_counter::SyncCounter,
};
use crate::{
    codec::{self, CodecError, Kind},
    error::StorageError,
    files,
    log::{Bounds, Limits},
};

/// Keeps pages up to 2 MiB in the log. See [`crate::log::ENTRY_LIMIT`].
const SEGMENT_BYTES: usize = 8 << 20;

/// The maximum time to wait for a lock. A closed database keeps its lock until sled's last thread has ended.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

const LOCK_POLL: Duration = Duration::from_millis(5);

/// Opens the log in `dir`, or creates it if there is none.
pub(super) fn open(dir: &Path, limits: Limits) -> Result<SledLog, StorageError> {
    let dir = std::path::absolute(dir).map_err(|error| StorageError::open(dir, error))?;
    catch_unwind(AssertUnwindSafe(|| open_or_create(&dir, limits)))
        .unwrap_or_else(|_| Err(StorageError::corrupt(&dir, "sled panicked while opening it")))
}

fn open_or_create(dir: &Path, limits: Limits) -> Result<SledLog, StorageError> {
    if !exists(dir)? {
        create(dir, limits)?;
    }
    if !dir.join("db").is_file() {
        return Err(StorageError::corrupt(dir, "the data file of the log is missing"));
    }
    attach(dir, limits)
}

/// Returns true if `dir` contains anything. An empty directory that a user prepared does not count as a log.
fn exists(dir: &Path) -> Result<bool, StorageError> {
    match fs::read_dir(dir) {
        Ok(mut names) => Ok(names.next().is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(StorageError::open(dir, error)),
    }
}

/// Creates an empty log under another name, and renames it when it is durable.
fn create(dir: &Path, limits: Limits) -> Result<(), StorageError> {
    let aside = dir.with_added_extension("creating");
    let parent = files::parent(dir);
    let failed = |error| StorageError::open(dir, error);
    fs::create_dir_all(parent).map_err(failed)?;
    files::remove_dir_if_exists(&aside).map_err(failed)?;
    fs::create_dir(&aside).map_err(failed)?;
    Keyring::create(&aside).map_err(failed)?;
    let db = start(&aside, limits)?;
    let format = codec::encode(Kind::LogMeta, FORMAT_SCHEMA, &FORMAT_NUMBER)?;
    db.insert(FORMAT, format)
        .and_then(|_| db.flush())
        .map_err(|error| sled_error(dir, "creating the log", error))?;
    sync_all_files(&aside)?;
    drop(db);
    fs::rename(&aside, dir).and_then(|()| files::sync_dir(parent)).map_err(failed)
}

/// Opens an existing log, makes its current state durable, and checks that it is complete.
fn attach(dir: &Path, limits: Limits) -> Result<SledLog, StorageError> {
    remove_unfinished_snapshots(dir)?;
    let db = start(dir, limits)?;
    let file = File::options()
        .read(true)
        .write(true)
        .open(dir.join("db"))
        .map_err(|error| StorageError::open(dir, error))?;
    db.flush().map_err(|error| sled_error(dir, "opening the log", error))?;
    check_format(dir, &db)?;
    let (syncs, sync_counter) = syncs(dir, &db)?;
    let keyring = Keyring::open(dir)?;
    sync_all_files(dir)?;
    let purged = purged_up_to(dir, &db)?;
    let (bounds, runs) = read_bounds(dir, &db, purged.as_ref().map(|(index, _)| *index))?;
    let mut log = SledLog {
        dir: dir.to_owned(),
        db,
        limits,
        file,
        syncs,
        sync_counter,
        next_keys: keyring.keys().copy(),
        keyring,
        bounds,
        runs,
        purging: purged.is_some(),
        blobs_changed: None,
        purged_meta: purged.map(|(_, meta)| meta),
        #[cfg(feature = "fault-injection")]
        skips_fdatasync: false,
    };
    log.refuse_blobs()?;
    Ok(log)
}

fn remove_unfinished_snapshots(dir: &Path) -> Result<(), StorageError> {
    for path in entries(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(&path).map_err(|error| StorageError::open(dir, error))?;
        }
    }
    Ok(())
}

fn start(dir: &Path, limits: Limits) -> Result<Db, StorageError> {
    let config =
        Config::new().path(dir).segment_size(SEGMENT_BYTES).cache_capacity(limits.page_cache_bytes as u64);
    let started = Instant::now();
    loop {
        match config.open() {
            Err(error) if is_lock(&error) && started.elapsed() < LOCK_TIMEOUT => thread::sleep(LOCK_POLL),
            Err(error) if is_lock(&error) => return Err(StorageError::Locked { path: dir.to_owned() }),
            Err(::sled::Error::Io(error)) => return Err(StorageError::open(dir, error)),
            Err(other) => return Err(StorageError::corrupt(dir, other.to_string())),
            Ok(db) => return Ok(db),
        }
    }
}

/// Returns true if another process has the database open. sled 0.34.7 reports this only in the text of the
/// error.
fn is_lock(error: &::sled::Error) -> bool {
    matches!(error, ::sled::Error::Io(error) if error.to_string().starts_with("could not acquire lock"))
}

/// Syncs every file and directory of the database, and its parent directory.
fn sync_all_files(dir: &Path) -> Result<(), StorageError> {
    let sync = |path: &Path| File::open(path)?.sync_all();
    let mut paths = entries(dir)?;
    paths.push(dir.to_owned());
    paths.push(files::parent(dir).to_owned());
    paths.iter().try_for_each(|path| sync(path)).map_err(|error| StorageError::open(dir, error))
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    fs::read_dir(dir)
        .and_then(|names| names.map(|name| name.map(|name| name.path())).collect())
        .map_err(|error| StorageError::open(dir, error))
}

fn check_format(dir: &Path, db: &Db) -> Result<(), StorageError> {
    let bytes = read(dir, db, FORMAT)?
        .ok_or_else(|| StorageError::corrupt(dir, "the format of the log is missing"))?;
    let too_new = |found| StorageError::TooNew { path: dir.to_owned(), found, known: FORMAT_NUMBER };
    match codec::decode::<u16>(Kind::LogMeta, FORMAT_SCHEMA, &bytes) {
        Ok(FORMAT_NUMBER) => Ok(()),
        Ok(found) => Err(too_new(found)),
        Err(CodecError::UnknownSchema { schema, .. }) => Err(too_new(schema)),
        Err(error) => Err(StorageError::corrupt(dir, error.to_string())),
    }
}

fn purged_up_to(dir: &Path, db: &Db) -> Result<Option<(u64, Bytes)>, StorageError> {
    let Some(bytes) = read(dir, db, PURGED)? else { return Ok(None) };
    let (index, meta): (u64, Vec<u8>) = codec::decode(Kind::LogMeta, PURGED_SCHEMA, &bytes)
        .map_err(|error| StorageError::corrupt(dir, error.to_string()))?;
    Ok(Some((index, meta.into())))
}

/// Returns the number of syncs in this log. Fails if it is lower than the number of successful syncs.
fn syncs(dir: &Path, db: &Db) -> Result<(u64, SyncCounter), StorageError> {
    let (sync_counter, acknowledged) =
        SyncCounter::open(dir).map_err(|error| StorageError::open(dir, error))?;
    let held = match read(dir, db, SYNCS)? {
        None => 0,
        Some(bytes) => codec::decode(Kind::LogMeta, SYNCS_SCHEMA, &bytes)
            .map_err(|error| StorageError::corrupt(dir, error.to_string()))?,
    };
    if held < acknowledged {
        let what = format!("it lacks the last {} of {acknowledged} syncs", acknowledged - held);
        return Err(StorageError::corrupt(dir, what));
    }
    Ok((held, sync_counter))
}

/// Returns the indexes after the last purged one, and their runs. Fails if they are not consecutive.
fn read_bounds(dir: &Path, db: &Db, purged: Option<u64>) -> Result<(Bounds, Runs), StorageError> {
    let (mut bounds, runs) = (Bounds { purged, ..Bounds::default() }, Runs::default());
    for row in db.range(run_key(purged.map_or(0, |index| index + 1))..=run_key(u64::MAX)) {
        let (key, run) = row.map_err(|error| sled_error(dir, READING, error))?;
        let last =
            index_of(&key).ok_or_else(|| StorageError::corrupt(dir, "a key of the log has no index"))?;
        let entries = unpack(last, &run).ok_or_else(|| damaged(dir, last))?;
        // The first run can begin with purged entries.
        let purged = bounds.next().filter(|_| bounds.last.is_none());
        let first = entries[0].0.max(purged.unwrap_or_default());
        if let Some(expected) = bounds.next().filter(|expected| *expected != first) {
            return Err(StorageError::corrupt(dir, format!("entry {expected} is missing")));
        }
        bounds.first.get_or_insert(first);
        bounds.last = Some(last);
        runs.lock().push_back(last);
    }
    Ok((bounds, runs))
}

fn read(dir: &Path, db: &Db, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
    let value = db.get(key).map_err(|error| sled_error(dir, READING, error))?;
    Ok(value.map(|value| value.to_vec()))
}
