//! A full disk: a failed append leaves nothing in the ledger, and earlier rows remain.

use std::process::Command;

use campanile_storage::{StorageError, ledger::Position};

use super::*;

const DIR: &str = "CAMPANILE_LEDGER_FULL_DIR";
/// File size limit for `ulimit -f`, in blocks of 512 bytes.
const BLOCKS: u32 = 64;

/// Appends until an append fails. Only does so as the child process of the test below, which limits the file size.
#[test]
fn child_that_appends_until_the_disk_is_full() {
    let Some(dir) = std::env::var_os(DIR).map(PathBuf::from) else { return };
    let options =
        Options { segment_bytes: u32::MAX / 2, maintenance: MaintenanceMode::Inline, ..Options::default() };
    let mut ledger = Ledger::open(&dir.join("ledger"), options).unwrap();
    let mut index = 1;
    let refused = loop {
        let before = ledger.head();
        match ledger.append(index, &entry(index)) {
            Ok(_) => index += 1,
            Err(refused) => {
                assert_eq!(ledger.head(), before, "the head has not changed");
                break refused;
            }
        }
    };
    assert!(matches!(refused, StorageError::NoSpace { .. } | StorageError::Io { .. }), "{refused}");
    assert_eq!(contents(&all_rows(&ledger)), expected(1..index), "readers see every appended row");
    // A smaller row may still fit. It then takes the place of the failed one.
    let refused = ledger.append(index, &[vec![7; 4_000]]).is_err();
    assert!(refused, "a long row fits where a short one did not");
    let head = ledger.sync().unwrap();
    std::fs::write(dir.join("head"), head.to_bytes()).unwrap();
}

#[test]
fn an_append_without_disk_space_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    // Without a signal handler, the first write beyond the limit would kill the process instead of failing.
    let script = format!("trap '' XFSZ; ulimit -f {BLOCKS}; exec \"$0\" \"$@\"");
    let ran = Command::new("sh")
        .args(["-c", &script])
        .arg(std::env::current_exe().unwrap())
        .args(["ledger::full::child_that_appends_until_the_disk_is_full", "--exact"])
        .env(DIR, dir.path())
        .output()
        .unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stdout));
    let head = std::fs::read(dir.path().join("head")).unwrap();
    let head = Head::from_bytes(&head.try_into().unwrap()).unwrap();
    let path = dir.path().join("ledger");
    let mut ledger = Ledger::open_at(&path, SMALL, &head).unwrap();
    assert_eq!(checked(&ledger), head);
    assert!(ledger.torn_tail().is_none() && head.rows > 100, "{head:?}");
    let next = head.index() + 1;
    assert_eq!(ledger.append(next, &["row"]).unwrap().position, Some(Position::new(next, 0)));
}
