//! Opens a backup as `campanile restore` and `campanile verify` do.

use campanile_archive::verify::{ArchiveSource, verify};
use campanile_core::machine::Machine;
use campanile_core::model::event::EventRow;
use campanile_core::state::capacity::Capacities;
use campanile_core::verify::Scope;
use campanile_raft::restore::BackupReader;
use campanile_server::history::read_row;

/// The content of a backup.
#[derive(Debug, Clone)]
pub struct OpenedBackup {
    pub machine: Machine,
    /// Its rows with their log index.
    pub rows: Vec<(u64, EventRow)>,
}

impl OpenedBackup {
    /// Reads a whole file, and verifies its hash chain and its scheduled times. The error says why it cannot be
    /// restored, or what the verifier has found. The file does not store the `capacities` of its cluster.
    pub fn open(file: &[u8], capacities: Capacities) -> Result<Self, String> {
        let mut reader = BackupReader::open(file).map_err(|error| error.to_string())?;
        let mut rows = Vec::new();
        let read = reader.rows(|page, _| {
            rows.extend(page.iter().map(|row| Ok((row.position.index, read_row(row)?))));
            Ok(())
        });
        read.map_err(|error| error.to_string())?;
        let rows: Result<_, campanile_api::problem::Problem> = rows.into_iter().collect();
        let rows = rows.map_err(|problem| problem.detail)?;

        let source = ArchiveSource::open(file, file.len() as u64).map_err(|error| error.to_string())?;
        let scope = Scope { capacities, ..Scope::default() };
        let verified = verify(source, scope, |_| true).map_err(|error| error.to_string())?;
        match verified.is_clean() {
            true => Ok(Self { machine: reader.machine().clone(), rows }),
            false => Err(format!("verify finds {:?}", verified.report().violations)),
        }
    }

    /// Returns its last log entry.
    pub fn index(&self) -> u64 {
        self.machine.applied().0
    }
}
