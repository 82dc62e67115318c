//! Inspects a backup, and stages it for the first node of a new cluster. Needs only files, no node.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use campanile_core::machine::Machine;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::time::Timestamp;
use campanile_raft::restore::{BackupReader, RestoreError, StagedBackup, check_not_future};
use campanile_storage::ledger::{Head, Position};
use serde::Serialize;

use super::{BackupHeader, KIND};
use campanile_api::ledger::hex;
use campanile_api::restore::RestoreGap;
use campanile_api::time::Rfc3339;

/// The number of bytes in one read.
const PIECE: usize = 256 << 10;

/// The content of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// Its header; `None` if that cannot be read, which does not prevent a restore.
    pub note: Option<BackupHeader>,
    /// The last log entry in it.
    pub index: u64,
    /// The log's time there.
    pub clock: Rfc3339,
    /// Schedules that exist.
    pub schedules: usize,
    /// Firings that had not ended.
    pub live_firings: usize,
    /// Rows of the ledger.
    pub rows: u64,
    /// The position of the last row.
    pub last_row: Option<String>,
    /// The running hash there, in hexadecimal.
    pub hash: String,
    /// Bytes of the file.
    pub bytes: u64,
    /// The work that a restore repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<RestoreGap>,
}

/// Reads a whole backup and returns its content. Calls `report_progress` with the number of bytes that were read.
pub fn inspect(file: &Path, report_progress: impl FnMut(u64)) -> Result<BackupSummary, RestoreError> {
    inspect_at(file, None, report_progress)
}

/// Like [`inspect`]. With the time of a restore, it also lists the work up to then.
fn inspect_at(
    file: &Path,
    now: Option<Timestamp>,
    mut report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let input = open(file)?;
    let mut seed = BackupReader::open(BufReader::with_capacity(PIECE, input))?;
    let mut bytes = 0;
    seed.rows(|_, read| {
        bytes = read;
        report_progress(read);
        Ok(())
    })?;
    let machine = seed.machine();
    let gap = now.map(|now| now.max(machine.clock())).map(|now| {
        let mut planner = Planner::new(PlannerOptions::default());
        let gap = planner.gap(machine, machine.clock(), now);
        RestoreGap::of(Rfc3339(gap.from), Rfc3339(gap.until), &planner.gap_work(machine, &gap, now))
    });
    Ok(BackupSummary { gap, ..contents(&seed, bytes) })
}

/// Copies a backup into an empty data directory and reads the copy to its end. The next start of that node creates a
/// cluster from it. `now` is the time on this machine's clock. With `hold`, nothing starts until a user releases it.
///
/// Fails like [`inspect`], or with [`RestoreError::NotEmpty`] and [`RestoreError::Future`]. The directory is empty
/// again then.
pub fn put(
    file: &Path,
    data: &Path,
    now: Timestamp,
    hold: bool,
    report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let (staging, contents) = copy(file, data, Some(now), report_progress)?;
    check_not_future(contents.clock.0, now)?;
    if hold { staging.finish_held() } else { staging.finish() }?;
    Ok(contents)
}

/// Does the same, but the new cluster begins only with the definitions: calendars, secrets, queues and schedules.
///
/// Fails like [`inspect`], or with [`RestoreError::NotEmpty`]. The time of the backup does not matter.
pub fn stage_definitions(
    file: &Path,
    data: &Path,
    report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let (staging, contents) = copy(file, data, None, report_progress)?;
    staging.finish_definitions()?;
    Ok(contents)
}

fn copy(
    file: &Path,
    data: &Path,
    now: Option<Timestamp>,
    mut report_progress: impl FnMut(u64),
) -> Result<(StagedBackup, BackupSummary), RestoreError> {
    let mut staging = StagedBackup::into_empty(data)?;
    let mut input = BufReader::with_capacity(PIECE, open(file)?);
    io::copy(&mut input, &mut staging).map_err(RestoreError::writing)?;
    let contents = inspect_at(&staging.path(), now, &mut report_progress)?;
    Ok((staging, contents))
}

fn open(file: &Path) -> Result<File, RestoreError> {
    let input =
        File::open(file).map_err(|source| RestoreError::Unreadable { path: file.to_owned(), source })?;
    match input.metadata().is_ok_and(|metadata| metadata.is_dir()) {
        true => Err(RestoreError::Unreadable {
            path: file.to_owned(),
            source: io::ErrorKind::IsADirectory.into(),
        }),
        false => Ok(input),
    }
}

fn contents<R: Read>(seed: &BackupReader<R>, bytes: u64) -> BackupSummary {
    let (machine, [base, head]): (&Machine, [Head; 2]) = (seed.machine(), seed.ledger());
    let note = serde_json::from_slice(seed.note()).ok().filter(|note: &BackupHeader| note.kind == KIND);
    BackupSummary {
        note,
        index: seed.index().0,
        clock: Rfc3339(machine.clock()),
        schedules: machine.schedule_count(),
        live_firings: machine.live_count(),
        rows: head.rows - base.rows,
        last_row: head.position.as_ref().map(Position::to_string),
        hash: hex(&head.hash),
        bytes,
        gap: None,
    }
}
