//! Simulates what a power failure leaves of a node's files: all synced data and some of the rest.
//!
//! Snapshots and the identity file are renamed into place after a sync, so they are complete or missing. The ledger
//! appends without a sync and records in `synced` how much is safe. After that position, any part of the data may be
//! missing or damaged.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use campanile_testkit::seed::Rng;

/// Size of the `synced` record: `magic 4, version u16, segment u64, offset u32, crc32c u32` (see
/// `storage/src/ledger/synced.rs`).
const SYNCED_RECORD_LEN: usize = 22;

/// Loses unsynced data of the ledger in this data directory.
pub(super) fn lose_unsynced(data: &Path, rng: &mut Rng) {
    let ledger = data.join("ledger");
    let Ok(record) = fs::read(ledger.join("synced")) else { return };
    let Some((segment, offset)) = synced_position(&record) else { return };
    let Ok(names) = fs::read_dir(&ledger) else { return };
    let mut segments: Vec<(u64, std::path::PathBuf)> = names
        .filter_map(Result::ok)
        .filter_map(|entry| Some((id_of(&entry.file_name().to_string_lossy())?, entry.path())))
        .collect();
    segments.sort();
    for (id, path) in segments {
        let Ok(length) = path.metadata().map(|metadata| metadata.len()) else { continue };
        let safe = match id.cmp(&segment) {
            std::cmp::Ordering::Less => length,
            std::cmp::Ordering::Equal => u64::from(offset),
            std::cmp::Ordering::Greater => 0,
        };
        if length > safe {
            tear(&path, safe, length, rng);
        }
    }
}

/// Keeps some of the bytes after `safe`, and sometimes changes one of them.
fn tear(path: &Path, safe: u64, length: u64, rng: &mut Rng) {
    let Ok(file) = OpenOptions::new().write(true).open(path) else { return };
    let kept = safe + rng.below(length - safe + 1);
    // If the file cannot be truncated, it stays complete, which is also possible after a power failure.
    let _ = file.set_len(kept);
    if kept > safe && rng.below(2) == 0 {
        let _ = file.write_all_at(&[rng.below(256) as u8], safe + rng.below(kept - safe));
    }
}

fn synced_position(record: &[u8]) -> Option<(u64, u32)> {
    let record: &[u8; SYNCED_RECORD_LEN] = record.try_into().ok()?;
    let segment = u64::from_le_bytes(record[6..14].try_into().ok()?);
    let offset = u32::from_le_bytes(record[14..18].try_into().ok()?);
    Some((segment, offset))
}

fn id_of(name: &str) -> Option<u64> {
    name.split('.').next()?.parse().ok()
}
