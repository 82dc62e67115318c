//! The file `keys`: the keys of the entries that are not purged. Without it, no entry can be read.
//!
//! It has two slots of 4 KiB, of which one is in use. New keys are written to the other slot and synced. Then
//! the old ones are overwritten with zeros. A power cut leaves the old keys, the new ones, or both, and the
//! next open completes the change.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};

use super::keys::Keys;
use crate::{
    codec::{self, Kind},
    error::StorageError,
};

const NAME: &str = "keys";

const SCHEMA: u16 = 1;

/// The size of a slot: `length u32, crc32c u32, keys`, then zeros. 64 nodes of 48 bytes fit.
const SLOT: usize = 4096;

/// The size of the slot header, in bytes.
const HEAD: usize = 8;

/// The keys of an open log, for its writer. Readers have the same [`Shared`] keys.
pub(super) struct Keyring {
    file: File,
    /// The slot in use, 0 or 1.
    slot: u64,
    keys: Shared,
}

/// The current keys. A copy of them still works after a purge, but exists only in memory.
#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<Keys>>);

impl Shared {
    /// Returns a copy, to derive keys from.
    pub(super) fn copy(&self) -> Keys {
        self.lock().clone()
    }

    fn first(&self) -> Option<u64> {
        self.lock().first()
    }

    fn lock(&self) -> MutexGuard<'_, Keys> {
        self.0.lock()
    }
}

impl Keyring {
    /// Creates the file for a new log. The caller syncs it before it writes the first entry.
    pub(super) fn create(dir: &Path) -> io::Result<()> {
        let keys = Keys::random()?;
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(dir.join(NAME))?;
        file.write_all_at(&[encode(&keys), [0; SLOT]].concat(), 0)
    }

    /// Opens the file of an existing log.
    pub(super) fn open(dir: &Path) -> Result<Self, StorageError> {
        let path = dir.join(NAME);
        let damaged = |what: &str| StorageError::corrupt(&path, what);
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged("the keys of the log are missing"));
            }
            opened => opened.map_err(|error| StorageError::open(&path, error))?,
        };
        let mut slots = [[0; SLOT]; 2];
        for (slot, bytes) in (0..).zip(&mut slots) {
            file.read_exact_at(bytes, slot * SLOT as u64).map_err(|_| damaged("it is cut short"))?;
        }
        // If both slots are valid, the later keys are used: they were written after the purge was durable.
        let found = (0..).zip(&slots).filter_map(|(slot, bytes)| Some((slot, decode(bytes)?)));
        let (slot, keys) =
            found.max_by_key(|(_, keys)| keys.first()).ok_or_else(|| damaged("it holds no keys"))?;
        let keyring = Self { file, slot, keys: Shared(Arc::new(Mutex::new(keys))) };
        if slots[1 - slot as usize] != [0; SLOT] {
            keyring.write(1 - slot, &[0; SLOT]).map_err(|error| StorageError::open(&path, error))?;
        }
        Ok(keyring)
    }

    /// Returns the keys, for concurrent readers.
    pub(super) fn keys(&self) -> &Shared {
        &self.keys
    }

    /// Destroys the keys of all entries up to `index`. This is durable when it returns.
    pub(super) fn destroy(&mut self, index: u64) -> io::Result<()> {
        if self.keys.first().is_none_or(|first| first > index) {
            return Ok(());
        }
        let mut keys = self.keys.copy();
        keys.take(index);
        self.write(1 - self.slot, &encode(&keys))?;
        self.write(self.slot, &[0; SLOT])?;
        self.slot = 1 - self.slot;
        *self.keys.lock() = keys;
        Ok(())
    }

    fn write(&self, slot: u64, bytes: &[u8; SLOT]) -> io::Result<()> {
        self.file.write_all_at(bytes, slot * SLOT as u64)?;
        self.file.sync_data()
    }
}

fn encode(keys: &Keys) -> [u8; SLOT] {
    let bytes = codec::encode(Kind::LogMeta, SCHEMA, keys).expect("keys have a byte form");
    let mut slot = [0; SLOT];
    slot[..4].copy_from_slice(&(bytes.len() as u32).to_le_bytes());
    slot[4..HEAD].copy_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    slot[HEAD..HEAD + bytes.len()].copy_from_slice(&bytes);
    slot
}

/// Returns the keys in a slot, or `None` if the slot is unused or damaged.
fn decode(slot: &[u8; SLOT]) -> Option<Keys> {
    let length = u32::from_le_bytes(slot[..4].try_into().ok()?) as usize;
    let bytes = slot.get(HEAD..HEAD.checked_add(length)?)?;
    let is_whole = slot[4..HEAD] == crc32c::crc32c(bytes).to_le_bytes();
    codec::decode(Kind::LogMeta, SCHEMA, bytes).ok().filter(|_| is_whole)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;

    fn created() -> (tempfile::TempDir, std::path::PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        Keyring::create(dir.path()).unwrap();
        let path = dir.path().join(NAME);
        (dir, path)
    }

    fn first(dir: &tempfile::TempDir) -> Option<u64> {
        Keyring::open(dir.path()).unwrap().keys.first()
    }

    #[test]
    fn destroyed_keys_are_erased_from_the_file() {
        let (dir, path) = created();
        let mut keyring = Keyring::open(dir.path()).unwrap();
        for upto in [0, 5, 6, 1_000_000] {
            let before = fs::read(&path).unwrap();
            keyring.destroy(upto).unwrap();
            keyring.destroy(upto - upto / 2).unwrap();
            let after = fs::read(&path).unwrap();
            // The last node covers the first entries, and its key is the last of its fields.
            let end = before.iter().rposition(|byte| *byte != 0).unwrap() + 1;
            let old = &before[end - 24..end];
            assert!(!after.windows(old.len()).any(|bytes| bytes == old), "after {upto}");
            assert_eq!(first(&dir), Some(upto + 1));
        }
    }

    /// Tests every state that a power cut can leave. The writes are in order, and the last one may be torn.
    #[test]
    fn a_power_cut_while_keys_are_destroyed_leaves_the_old_or_the_new_ones() {
        let (dir, path) = created();
        let old = fs::read(&path).unwrap();
        Keyring::open(dir.path()).unwrap().destroy(9).unwrap();
        let new = fs::read(&path).unwrap();
        let torn = |from: &[u8], to: &[u8], at: usize| [&to[..at], &from[at..]].concat();
        let both = [&old[..SLOT], &new[SLOT..]].concat();
        for (left, expected) in [
            ([&old[..SLOT], &torn(&old[SLOT..], &new[SLOT..], 512)].concat(), 0),
            (both.clone(), 10),
            ([&torn(&old[..SLOT], &new[..SLOT], 16), &new[SLOT..]].concat(), 10),
        ] {
            fs::write(&path, left).unwrap();
            assert_eq!(first(&dir), Some(expected));
            let (whole, zeros) = if expected == 0 { (0, SLOT) } else { (SLOT, 0) };
            let repaired = fs::read(&path).unwrap();
            assert!(repaired[zeros..zeros + SLOT].iter().all(|byte| *byte == 0));
            assert_eq!(repaired[whole..whole + SLOT], both[whole..whole + SLOT]);
        }
    }

    #[test]
    fn the_bytes_of_a_slot_never_change() {
        let slot = encode(&Keys::from_root([7; 32]));
        let used = slot.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        let hex: String = slot[..used].iter().map(|byte| format!("{byte:02x}")).collect();
        // Length, checksum, kind, schema 1. Then one node: its first and last entry, and its key.
        let node = format!("0000000000000000{}{}", "ff".repeat(8), "07".repeat(32));
        assert_eq!(hex, format!("3b000000ccb345d10301000100000000000000{node}"));
    }

    #[test]
    fn a_missing_or_damaged_key_file_is_reported_as_a_corrupt_log() {
        let (dir, path) = created();
        let mut bytes = fs::read(&path).unwrap();
        bytes[40] ^= 1;
        fs::write(&path, &bytes).unwrap();
        assert!(matches!(Keyring::open(dir.path()), Err(StorageError::Corrupt { .. })));
        fs::write(&path, &bytes[..SLOT]).unwrap();
        assert!(matches!(Keyring::open(dir.path()), Err(StorageError::Corrupt { .. })));
        fs::remove_file(&path).unwrap();
        assert!(matches!(Keyring::open(dir.path()), Err(StorageError::Corrupt { .. })));
    }
}
