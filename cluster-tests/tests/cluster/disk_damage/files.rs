//! Finds and changes the files in a node's data directory, by their documented format.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the segments of the ledger, oldest first.
pub(crate) fn segments(data: &Path) -> Vec<PathBuf> {
    let mut found = all(&data.join("ledger"));
    found.retain(|file| file.extension().is_some_and(|ext| ext == "segment"));
    found
}

/// Returns the snapshots, oldest first. Leaves out one that is still being written, which a node ignores at its start.
pub(crate) fn snapshots(data: &Path) -> Vec<PathBuf> {
    let mut found = all(&data.join("snapshots"));
    found.retain(|file| file.extension().is_none_or(|ext| ext != "tmp"));
    found
}

/// Returns the content of a directory.
pub(crate) fn all(folder: &Path) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    found.sort();
    found
}

/// Returns the newest segment.
pub(crate) fn newest(data: &Path) -> PathBuf {
    segments(data).pop().unwrap()
}

/// Returns the segment and the offset up to which the ledger is synced. The file `synced` has the segment at byte 6 and
/// the offset at byte 14, in little endian.
pub(crate) fn promised(data: &Path) -> (PathBuf, usize) {
    let note = fs::read(data.join("ledger/synced")).unwrap();
    let segment = u64::from_le_bytes(note[6..14].try_into().unwrap());
    let offset = u32::from_le_bytes(note[14..18].try_into().unwrap());
    (data.join(format!("ledger/{segment:020}.segment")), offset as usize)
}

/// Returns the segments before the one of [`promised`], oldest first. All their rows are synced.
pub(crate) fn synced_segments(data: &Path) -> Vec<PathBuf> {
    let (last, _) = promised(data);
    let mut found = segments(data);
    found.retain(|segment| *segment < last);
    found
}

/// Returns the log index in the name of a segment or a snapshot.
pub(crate) fn log_index(file: &Path) -> u64 {
    file.file_stem().unwrap().to_str().unwrap().trim_start_matches("snapshot-").parse().unwrap()
}

pub(crate) fn size(file: &Path) -> usize {
    fs::metadata(file).unwrap().len() as usize
}

pub(crate) fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

pub(crate) fn flip(file: &Path, at: usize) {
    change(file, |bytes| bytes[at] ^= 0x10);
}

pub(crate) fn cut(file: &Path, to: usize) {
    change(file, |bytes| bytes.truncate(to));
}
