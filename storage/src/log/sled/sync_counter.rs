//! The file `promised`: the number of successful syncs of the log.
//!
//! sled silently truncates a damaged log at the first error. The rest is a valid log that lacks acknowledged
//! writes. To detect this, every sync has a number. It is written to the log before the sync, and to this
//! file after it. If the number in the log is smaller, the log has lost data.
//!
//! This file is not synced. After a power cut its number can only be too small, which is safe. sled recovers
//! a prefix of its writes, so the check covers entries, votes and truncations alike.

use std::{io, path::Path};

use crate::note::NoteFile;

const NAME: &str = "promised";
const MAGIC: [u8; 4] = *b"CMPP";

#[derive(Debug)]
pub(super) struct SyncCounter(NoteFile<8>);

impl SyncCounter {
    /// Opens or creates the file in `dir` and returns its number. Returns 0 if the file is new or damaged.
    pub(super) fn open(dir: &Path) -> io::Result<(Self, u64)> {
        let (file, value) = NoteFile::open(&dir.join(NAME), MAGIC)?;
        Ok((Self(file), value.map_or(0, u64::from_le_bytes)))
    }

    /// Stores the number of successful syncs.
    pub(super) fn note(&self, syncs: u64) -> io::Result<()> {
        self.0.write(syncs.to_le_bytes())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_counter_is_persistent_and_its_file_format_does_not_change() {
        let dir = tempfile::tempdir().unwrap();
        let (file, none) = SyncCounter::open(dir.path()).unwrap();
        assert_eq!(none, 0);
        file.note(0x0102_0304).unwrap();
        assert_eq!(SyncCounter::open(dir.path()).unwrap().1, 0x0102_0304);
        let bytes = std::fs::read(dir.path().join(NAME)).unwrap();
        let hex: String = bytes[..14].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!((hex.as_str(), bytes.len()), ("434d505001000403020100000000", 18));
    }
}
