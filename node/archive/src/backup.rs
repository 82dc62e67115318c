//! Reads backup files without a node.
//!
//! ```text
//!   GET /v1/backup ──▶ server ──▶ new snapshot (raft) ──▶ archive, piece by piece ──▶ client
//!   campanile restore FILE ──▶ inspect ──▶ a summary, after every byte was checked
//! ```
//! The container is `campanile_storage::archive`, as for exports. This module defines the header of a backup. It does
//! not decide whether a backup may be restored: that needs an empty directory or a node whose cluster is empty.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use campanile_api::ledger::hex;
use campanile_api::restore::RestoreGap;
use campanile_api::time::Rfc3339;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::restore::{BackupReader, StagedBackup, check_not_future};
use campanile_raft::snapshot::SnapshotError;
use campanile_storage::archive::ArchiveReader;
use campanile_storage::ledger::{Head, Position};
use serde::{Deserialize, Serialize};

pub use campanile_raft::restore::RestoreError;

/// The version of the header.
pub const FORMAT: u16 = 1;
/// The `kind` in the header of a backup.
pub const KIND: &str = "backup";
/// The HTTP header with [`BackupHeader::stale_since`].
pub const STALE_SINCE: &str = "campanile-stale-since";

/// The size of the read buffer in bytes.
const BUFFER_SIZE: usize = 256 << 10;

/// The header of a backup, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// [`KIND`].
    pub kind: String,
    /// [`FORMAT`].
    pub format: u16,
    /// The version of the node that wrote it.
    pub version: String,
    pub cluster: String,
    /// The node that wrote it.
    pub node: u64,
    /// When it was written, in RFC 3339.
    pub made_at: String,
    /// The last log entry in it.
    pub index: u64,
    /// If no quorum has confirmed that it is current: the time of that entry, in RFC 3339. Later changes may be
    /// missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_since: Option<String>,
}

/// The content of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// Its header; `None` if that cannot be read, which does not prevent a restore.
    pub note: Option<BackupHeader>,
    /// The last log entry in it.
    pub index: u64,
    /// `None` if a newer release has written the state.
    #[serde(flatten)]
    pub state: Option<StateSummary>,
    pub rows: u64,
    /// The position of the last row.
    pub last_row: Option<String>,
    /// The running hash there, in hexadecimal.
    pub hash: String,
    pub bytes: u64,
    /// The work in the recovery window, which a restore repeats although the lost cluster may have done it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<RestoreGap>,
    /// The names of the API tokens, which a restored cluster accepts even if they were revoked after the backup.
    #[serde(skip)]
    pub tokens: Vec<String>,
}

impl BackupSummary {
    /// Fails with [`RestoreError::Future`] if the log's time in the backup is ahead of `now`.
    pub fn check_not_future(&self, now: Timestamp) -> Result<(), RestoreError> {
        self.state.map_or(Ok(()), |state| check_not_future(state.clock.0, now))
    }
}

/// The state in a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct StateSummary {
    /// The log's time at the last entry.
    pub clock: Rfc3339,
    pub schedules: usize,
    /// Firings that had not ended.
    pub live_firings: usize,
}

/// Like [`inspect`], but also accepts the backup of a newer release, whose checksums and hash chain it can still verify.
pub fn verify_download(
    file: &Path,
    mut report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    match inspect(file, &mut report_progress) {
        Err(RestoreError::BackupSnapshot(SnapshotError::TooNew(_))) => {}
        result => return result,
    }
    let (mut archive, _) =
        ArchiveReader::open_with(BufReader::with_capacity(BUFFER_SIZE, open(file)?), |_, _| ())?;
    while archive.next_row()?.is_some() {
        report_progress(archive.offset());
    }
    Ok(without_state(archive.note(), [archive.base(), archive.head()], archive.offset()))
}

/// Reads a whole backup and returns its content. Calls `report_progress` with the number of bytes that were read.
pub fn inspect(file: &Path, report_progress: impl FnMut(u64)) -> Result<BackupSummary, RestoreError> {
    inspect_at(file, None, report_progress)
}

/// Like [`inspect`]. Given the time of a restore, it also lists the work in the recovery window, between the backup and
/// that time.
fn inspect_at(
    file: &Path,
    now: Option<Timestamp>,
    mut report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let input = open(file)?;
    let mut reader = BackupReader::open(BufReader::with_capacity(BUFFER_SIZE, input))?;
    let mut bytes = 0;
    reader.rows(|_, read| {
        bytes = read;
        report_progress(read);
        Ok(())
    })?;
    let machine = reader.machine();
    let gap = now.map(|now| now.max(machine.clock())).map(|now| {
        let mut planner = Planner::new(PlannerOptions::default());
        let gap = planner.gap(machine, machine.clock(), now);
        RestoreGap::of(machine, &gap, &planner.gap_work(machine, &gap, now))
    });
    Ok(BackupSummary { gap, ..contents(&reader, bytes) })
}

/// Copies a backup into an empty data directory and reads the copy to its end. The next start of that node creates a
/// cluster from it. `now` is the time on this machine's clock. With `hold`, nothing starts until a user releases it.
///
/// Fails like [`inspect`], or with [`RestoreError::NotEmpty`] and [`RestoreError::Future`]. After a failure, the
/// directory is empty again.
pub fn put(
    file: &Path,
    data: &Path,
    now: Timestamp,
    hold: bool,
    report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let (staging, contents) = copy(file, data, Some(now), report_progress)?;
    contents.check_not_future(now)?;
    staging.finish(hold)?;
    Ok(contents)
}

/// Like [`put`], but the new cluster starts with only the definitions: calendars, secrets, queues and schedules.
///
/// Fails like [`inspect`], or with [`RestoreError::NotEmpty`]. The time of the backup does not matter.
pub fn stage_definitions(
    file: &Path,
    data: &Path,
    hold: bool,
    report_progress: impl FnMut(u64),
) -> Result<BackupSummary, RestoreError> {
    let (staging, contents) = copy(file, data, None, report_progress)?;
    staging.finish_definitions(hold)?;
    Ok(contents)
}

fn copy(
    file: &Path,
    data: &Path,
    now: Option<Timestamp>,
    mut report_progress: impl FnMut(u64),
) -> Result<(StagedBackup, BackupSummary), RestoreError> {
    let mut staging = StagedBackup::into_empty(data)?;
    let mut input = BufReader::with_capacity(BUFFER_SIZE, open(file)?);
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

fn contents<R: Read>(reader: &BackupReader<R>, bytes: u64) -> BackupSummary {
    let machine = reader.machine();
    let state = StateSummary {
        clock: Rfc3339(machine.clock()),
        schedules: machine.schedule_count(),
        live_firings: machine.live_count(),
    };
    BackupSummary {
        index: reader.index().0,
        state: Some(state),
        tokens: machine.tokens().keys().map(ToString::to_string).collect(),
        ..without_state(reader.note(), reader.ledger(), bytes)
    }
}

fn without_state(note: &[u8], [base, head]: [Head; 2], bytes: u64) -> BackupSummary {
    let note = serde_json::from_slice(note).ok().filter(|note: &BackupHeader| note.kind == KIND);
    BackupSummary {
        index: note.as_ref().map_or(0, |note| note.index),
        note,
        state: None,
        rows: head.rows - base.rows,
        last_row: head.position.as_ref().map(Position::to_string),
        hash: hex(&head.hash),
        bytes,
        gap: None,
        tokens: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::machine::Machine;
    use campanile_core::primitives::format::FormatVersion;
    use campanile_raft::snapshot::{SnapshotHeader, encode_machine};
    use campanile_storage::archive::ArchiveWriter;

    use super::*;

    #[test]
    fn the_backup_of_a_newer_release_is_saved_only_if_it_is_intact() {
        let mut state = encode_machine(&Machine::at_version(FormatVersion::NEWEST)).unwrap().to_vec();
        state[1..3].copy_from_slice(&(FormatVersion::NEWEST.0 + 1).to_le_bytes());
        let header = SnapshotHeader { last: None, membership: Default::default(), ledger: Head::default() };
        let mut archive = ArchiveWriter::begin(Vec::new(), b"{}").unwrap();
        archive.snapshot(&header.to_bytes(), &state[..]).unwrap();
        let bytes = archive.end().unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let verify = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            verify_download(file.path(), drop)
        };
        let summary = verify(&bytes).unwrap();
        assert_eq!((summary.state, summary.bytes), (None, bytes.len() as u64));
        assert!(inspect(file.path(), drop).is_err(), "it cannot be restored");
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(verify(&damaged).is_err() && verify(&bytes[..at]).is_err(), "byte {at}");
        }
    }
}
