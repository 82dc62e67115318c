//! Log entries are encrypted: their text is in no file, and after the purge the old bytes cannot be decrypted.

use std::{fs, path::Path};

use bytes::Bytes;
use campanile_storage::log::{LogStore, SledLog};

const TEXT: &[u8] = b"whsec_this-text-is-in-no-file";

/// Returns the names of the files in `dir` and its subdirectories that contain `TEXT`.
fn files_with_the_text(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let holds = |path: &Path| fs::read(path).unwrap().windows(TEXT.len()).any(|bytes| bytes == TEXT);
    let found = entries.flat_map(|path| match path.is_dir() {
        true => files_with_the_text(&path),
        false if holds(&path) => vec![path.display().to_string()],
        false => vec![],
    });
    found.collect()
}

#[test]
fn the_text_of_an_entry_is_in_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    log.append_batch(&[(1, Bytes::from(TEXT))]).unwrap();
    log.sync().unwrap();
    drop(log);
    assert_eq!(files_with_the_text(dir.path()), [""; 0]);
    let log = SledLog::open(dir.path()).unwrap();
    assert_eq!(log.reader().read_range(1..2, 0).unwrap(), [(1, Bytes::from(TEXT))]);
}

/// sled leaves removed data in its file. This test restores the file from before the purge, so that all of it is still
/// there.
#[test]
fn a_purged_entry_cannot_be_read_from_old_bytes_of_the_data_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    log.append_batch(&[1, 2, 3].map(|index| (index, Bytes::from(TEXT)))).unwrap();
    log.sync().unwrap();
    let before = fs::read(dir.path().join("db")).unwrap();
    log.purge_to(2, b"meta").unwrap();
    log.sync().unwrap();
    drop(log);
    fs::write(dir.path().join("db"), before).unwrap();
    fs::remove_file(dir.path().join("promised")).unwrap();
    let log = SledLog::open(dir.path()).unwrap();
    let read = |index| log.reader().read_range(index..index + 1, 0).unwrap();
    assert_eq!((read(1), read(2), read(3)), (vec![], vec![], vec![(3, Bytes::from(TEXT))]));
}
