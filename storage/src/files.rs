//! Steps that every durable file needs: a private mode, a temporary name until it is complete, and a synced
//! directory. Also reads files ahead.
//!
//! Errors are those of the operating system. The caller adds the operation.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Creates an empty file with mode 0600, because backups and snapshots contain secrets in plain text.
///
/// Removes an existing file of this name instead of opening it: it may have another mode, or be a link to
/// another file.
pub fn create_private(path: &Path) -> io::Result<File> {
    remove_if_exists(path)?;
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Replaces the file at `path` by one with the content that `write` writes. A crash leaves the old file or the new one.
/// Fails if a step fails. The old file then still exists.
pub fn write_atomically(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = path.with_added_extension("tmp");
    let written = create_private(&temporary).and_then(|mut file| {
        write(&mut file)?;
        persist(&file, &temporary, path)
    });
    if written.is_err() {
        // Frees the space. If this fails, the next attempt replaces the file.
        let _removed = fs::remove_file(&temporary);
    }
    written
}

/// Makes a file durable and then renames it to its final name. `temporary` must be in the same directory as
/// `path`.
pub fn persist(file: &File, temporary: &Path, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(temporary, path)?;
    sync_dir(parent(path))
}

/// Makes the file names in a directory durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Returns the directory that contains `path`, which may be a bare name.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(path))
}

/// Removes a directory that may not exist, with everything in it.
pub fn remove_dir_if_exists(dir: &Path) -> io::Result<()> {
    unless_missing(fs::remove_dir_all(dir))
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Write;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn create_private_replaces_existing_files_and_links() {
        let dir = tempfile::tempdir().unwrap();
        let [open, other, link] = ["open", "other", "link"].map(|name| dir.path().join(name));
        fs::write(&open, "old").unwrap();
        fs::set_permissions(&open, fs::Permissions::from_mode(0o666)).unwrap();
        fs::write(&other, "not ours").unwrap();
        symlink(&other, &link).unwrap();
        for path in [&open, &link] {
            create_private(path).unwrap().write_all(b"secret").unwrap();
            let metadata = fs::symlink_metadata(path).unwrap();
            assert!(metadata.is_file());
            assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
            assert_eq!(fs::read_to_string(path).unwrap(), "secret");
        }
        assert_eq!(fs::read_to_string(&other).unwrap(), "not ours");
    }
}
