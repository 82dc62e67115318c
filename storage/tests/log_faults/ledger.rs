//! The ledger on a disk that becomes full.

use campanile_storage::{
    StorageError,
    ledger::{Ledger, Options},
};

use super::{
    RIG, print_line,
    rig::{self, SmallDisk},
};

/// Returns the rows of an entry: about 64 KiB.
fn rows(index: u64) -> Vec<Vec<u8>> {
    (0..64).map(|n| format!("row {index}.{n} {}", "x".repeat(1_000)).into_bytes()).collect()
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_rejects_rows_and_appends_continue_when_there_is_space() {
    let _one = RIG.lock();
    if let Some(why) = rig::missing() {
        return print_line(&format!("NOT TESTED: a full disk ({why})"));
    }
    let disk = SmallDisk::new();
    let dir = disk.log().with_file_name("ledger");
    // By default a segment is larger than this disk, so preallocation for the next one fails.
    let mut ledger = Ledger::open(&dir, Options::default()).unwrap();
    let (mut index, mut synced) = (1, ledger.head());
    let (error, head_before) = loop {
        let before = ledger.head();
        match ledger.append(index, &rows(index)).and_then(|_| ledger.sync()) {
            Ok(head) => (synced, index) = (head, index + 1),
            Err(error) => break (error, before),
        }
    };
    assert!(matches!(error, StorageError::NoSpace { .. }), "{error}");
    assert_eq!(ledger.head(), head_before, "a failed append is not visible");
    assert!(synced.bytes > 20 << 20, "the disk was not full after {} bytes", synced.bytes);
    drop(ledger);

    disk.drop_ballast();
    let mut ledger = Ledger::open_at(&dir, Options::default(), &synced).unwrap();
    let head = ledger.append(index, &rows(index)).unwrap();
    assert_eq!(ledger.sync().unwrap(), head);
    drop(ledger);
    let ledger = Ledger::open(&dir, Options::default()).unwrap();
    assert_eq!((ledger.head(), ledger.torn_tail()), (head, None));
    print_line(&format!("a disk full after {} bytes of rows: nothing lost", synced.bytes));
}
