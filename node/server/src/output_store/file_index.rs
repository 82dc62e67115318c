//! Keeps the size and the age of each output file in memory, to find the oldest ones without reading the
//! folder.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use campanile_api::lease_id::LeaseId;
use campanile_core::time::{Span, Timestamp};

use super::OutputLimits;

/// The size of a block on most disks. A file takes whole blocks.
const BLOCK: u64 = 4_096;
/// Time between two checks of the age.
const CHECK_INTERVAL: Span = Span::from_secs(3_600);

/// The size and the age of each output file, kept in memory to find the oldest ones without reading the folder.
#[derive(Debug, Default)]
pub(super) struct FileIndex {
    files: BTreeMap<LeaseId, StoredFile>,
    /// The size of all files.
    bytes: u64,
    next_check: Timestamp,
}

#[derive(Debug)]
struct StoredFile {
    bytes: u64,
    written_at: Timestamp,
}

impl FileIndex {
    /// Reads the names, sizes and times of all files in a folder.
    pub(super) fn scan(folder: &Path) -> io::Result<Self> {
        let mut index = Self::default();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Some(lease) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
            let metadata = entry.metadata()?;
            let since = metadata.modified()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let written_at = Timestamp::from_millis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX));
            index.record(lease, metadata.len(), written_at);
        }
        Ok(index)
    }

    /// Records a write to a file.
    pub(super) fn record(&mut self, lease: LeaseId, length: u64, written_at: Timestamp) {
        let bytes = length.next_multiple_of(BLOCK);
        let previous = self.files.insert(lease, StoredFile { bytes, written_at });
        self.bytes = self.bytes + bytes - previous.map_or(0, |previous| previous.bytes);
    }

    /// Removes the files that are too old, and the oldest ones if all together are too large. Returns them.
    /// Frees a tenth of the space at once, because each call that removes files sorts all of them.
    pub(super) fn take_expired(&mut self, limits: OutputLimits, now: Timestamp) -> Vec<LeaseId> {
        let is_full = self.bytes > limits.max_size;
        if !is_full && now < self.next_check {
            return Vec::new();
        }
        self.next_check = now + CHECK_INTERVAL;
        let target_size = if is_full { limits.max_size / 10 * 9 } else { limits.max_size };
        let oldest_kept = now - limits.max_age;
        let mut by_age: Vec<_> = self.files.iter().map(|(lease, file)| (file.written_at, *lease)).collect();
        by_age.sort_unstable();
        let mut expired = Vec::new();
        for (written_at, lease) in by_age {
            if written_at >= oldest_kept && self.bytes <= target_size {
                break;
            }
            self.bytes -= self.files.remove(&lease).map_or(0, |file| file.bytes);
            expired.push(lease);
        }
        expired
    }
}
