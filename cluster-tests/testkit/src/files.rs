//! Copies data directories, as a snapshot of a volume or a careless operator does.

use std::fs;
use std::path::Path;

/// Copies a directory with all that is in it. Its node must not run meanwhile.
pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory for the copy");
    for entry in fs::read_dir(from).expect("a directory to copy").flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        match from.is_dir() {
            true => copy_directory(&from, &to),
            false => _ = fs::copy(&from, &to).expect("a file can be copied"),
        }
    }
}
