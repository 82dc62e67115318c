//! Opens a sled log in directories with unexpected contents.

use std::fs;

use bytes::Bytes;
use campanile_storage::{
    StorageError,
    log::{LogStore, SledLog},
};

use super::raw;

#[test]
fn an_existing_empty_directory_becomes_a_log() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/b/log");
    fs::create_dir_all(&path).unwrap();
    assert_eq!(SledLog::open(&path).unwrap().bounds().last, None);
}

#[test]
fn files_of_an_interrupted_recovery_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    log.append_batch(&[(1, Bytes::from("entry"))]).unwrap();
    log.sync().unwrap();
    drop(log);
    // sled would use this file as its newest snapshot, and every open would fail.
    let unfinished = dir.path().join("snap.00000000FFFFFFFF.generating");
    fs::write(&unfinished, "torn").unwrap();
    assert_eq!(SledLog::open(dir.path()).unwrap().bounds().last, Some(1));
    assert!(!unfinished.exists());
}

#[test]
fn data_in_a_blob_file_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    fs::write(dir.path().join("blobs/1"), "never synced").unwrap();
    let refused = log.sync().unwrap_err();
    assert!(matches!(refused, StorageError::Corrupt { .. }), "{refused}");
}

#[test]
fn a_log_of_a_newer_format_is_refused_and_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    drop(SledLog::open(dir.path()).unwrap());
    let db = raw(dir.path());
    db.insert("m/format", &[3, 1, 0, 2, 0][..]).unwrap();
    db.flush().unwrap();
    drop(db);
    let refused = SledLog::open(dir.path()).unwrap_err();
    assert!(matches!(refused, StorageError::TooNew { found: 2, known: 1, .. }), "{refused}");
}

#[test]
fn a_log_with_a_hole_is_refused_and_never_shortened() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    // Entries of one batch share a value of sled.
    for index in 1..=3 {
        log.append_batch(&[(index, Bytes::from("entry"))]).unwrap();
    }
    log.sync().unwrap();
    drop(log);
    let db = raw(dir.path());
    db.remove(b"r\0\0\0\0\0\0\0\x02").unwrap();
    db.flush().unwrap();
    drop(db);
    let refused = SledLog::open(dir.path()).unwrap_err();
    assert!(refused.to_string().contains("entry 2 is missing"), "{refused}");
}

#[test]
fn a_log_that_lost_synced_entries_is_rejected_and_never_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    for index in 1..100 {
        log.append_batch(&[(index, Bytes::from(vec![7; 100]))]).unwrap();
        log.sync().unwrap();
    }
    drop(log);
    drop(raw(dir.path()));
    let whole = fs::read(dir.path().join("db")).unwrap();
    let used = whole.iter().rposition(|byte| *byte != 0).unwrap();
    for at in [used, used - 100, used - 3_000, used / 2] {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        fs::write(dir.path().join("db"), flipped).unwrap();
        let refused = SledLog::open(dir.path()).unwrap_err();
        assert!(matches!(refused, StorageError::Corrupt { .. }), "byte {at}: {refused}");
        fs::write(dir.path().join("db"), &whole[..at]).unwrap();
        let refused = SledLog::open(dir.path()).unwrap_err();
        assert!(matches!(refused, StorageError::Corrupt { .. }), "cut at {at}: {refused}");
    }
}

#[test]
fn a_log_of_an_earlier_version_without_a_sync_count_opens() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    log.append_batch(&[(1, Bytes::from("entry"))]).unwrap();
    log.sync().unwrap();
    drop(log);
    fs::remove_file(dir.path().join("promised")).unwrap();
    assert_eq!(SledLog::open(dir.path()).unwrap().bounds().last, Some(1));
}

/// Safety data is not optional: a node without it could forget what it has confirmed.
#[test]
fn a_directory_that_lost_its_data_file_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(SledLog::open(dir.path()).unwrap());
    fs::remove_file(dir.path().join("db")).unwrap();
    let refused = SledLog::open(dir.path()).unwrap_err();
    assert!(matches!(refused, StorageError::Corrupt { .. }), "{refused}");
}

#[test]
fn a_log_in_use_is_rejected_as_locked() {
    let dir = tempfile::tempdir().unwrap();
    let _log = SledLog::open(dir.path()).unwrap();
    let refused = SledLog::open(dir.path()).unwrap_err();
    assert!(matches!(refused, StorageError::Locked { .. }), "{refused}");
}

#[test]
fn a_file_where_the_directory_should_be_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    fs::write(&path, "").unwrap();
    let refused = SledLog::open(&path).unwrap_err();
    assert!(matches!(refused, StorageError::Open { .. }), "{refused}");
}

#[test]
fn files_of_an_interrupted_creation_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (path, aside) = (dir.path().join("log"), dir.path().join("log.creating"));
    fs::create_dir(&aside).unwrap();
    fs::write(aside.join("conf"), "segment_si").unwrap();
    drop(SledLog::open(&path).unwrap());
    assert!(!aside.exists());
}
