//! A file with one small value, overwritten in place: `magic 4, version u16, value, crc32c u32`, little
//! endian.
//!
//! A write is not synced by itself, so a power cut can lose it. The file then has the old value, or none.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

const VERSION: u16 = 1;

/// The open file of a value of `N` bytes. `N` must be small enough for the disk to write the file atomically.
#[derive(Debug)]
pub(crate) struct NoteFile<const N: usize> {
    file: File,
    magic: [u8; 4],
}

impl<const N: usize> NoteFile<N> {
    /// Opens or creates the file and returns its value; `None` if the file is new or damaged.
    pub(crate) fn open(path: &Path, magic: [u8; 4]) -> io::Result<(Self, Option<[u8; N]>)> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut bytes = vec![0; 6 + N + 4];
        let value = file.read_exact_at(&mut bytes, 0).ok().and_then(|()| bytes[6..6 + N].try_into().ok());
        let value = value.filter(|value| bytes == encode(magic, *value));
        Ok((Self { file, magic }, value))
    }

    pub(crate) fn write(&self, value: [u8; N]) -> io::Result<()> {
        self.file.write_all_at(&encode(self.magic, value), 0)
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

fn encode<const N: usize>(magic: [u8; 4], value: [u8; N]) -> Vec<u8> {
    let mut bytes = [&magic[..], &VERSION.to_le_bytes(), &value].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_value_is_persistent_and_a_changed_or_truncated_file_has_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("note");
        let value = || NoteFile::<8>::open(&path, *b"TEST").unwrap().1;
        assert_eq!(value(), None);
        let (file, _) = NoteFile::open(&path, *b"TEST").unwrap();
        file.write(*b"8 bytes.").unwrap();
        assert_eq!(value(), Some(*b"8 bytes."));
        let clean = std::fs::read(&path).unwrap();
        for at in 0..clean.len() {
            let mut changed = clean.clone();
            changed[at] ^= 1;
            std::fs::write(&path, changed).unwrap();
            assert_eq!(value(), None, "byte {at} is changed");
            std::fs::write(&path, &clean[..at]).unwrap();
            assert_eq!(value(), None, "cut at byte {at}");
        }
    }
}
