//! Tests the files of outputs: their format, and which of them are deleted.
#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicI64, Ordering};

use campanile_core::firing::FiringId;
use campanile_core::id::{AttemptNumber, RerunNumber, ScheduleUid};
use campanile_core::time::Timestamp;

use super::*;

const DAY: Span = Span::from_secs(86_400);
const HOUR_MS: i64 = 3_600_000;

fn lease(uid: u64) -> LeaseId {
    let scheduled_at = Timestamp::from_millis(60_000);
    let firing = FiringId { uid: ScheduleUid(uid), scheduled_at, run: RerunNumber(0) };
    LeaseId { firing, attempt: AttemptNumber(1) }
}

/// Returns a store in a folder, with a clock that the test sets.
fn store(folder: &std::path::Path, max_size: u64) -> (OutputStore, Arc<AtomicI64>) {
    let millis = Arc::new(AtomicI64::new(0));
    let clock = Arc::clone(&millis);
    let now: Now = Arc::new(move || Timestamp::from_millis(clock.load(Ordering::Relaxed)));
    (OutputStore::new(folder.to_owned(), OutputLimits { max_size, max_age: DAY }, now), millis)
}

#[test]
fn the_header_has_its_golden_bytes() {
    let kept = KeptRanges { head: 1, tail: 0x0203, total: 0x0004_0506 };
    let hex: String = header(kept).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, concat!("0b", "0100", "0100000000000000", "0302000000000000", "0605040000000000"));
    assert_eq!(header(kept).len(), HEADER);
}

#[tokio::test]
async fn an_output_is_read_back_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("outputs");
    let whole: Vec<u8> = (0..300_000_u32).map(|index| (index % 251) as u8).collect();
    let (first, _) = store(&folder, 1 << 30);
    assert_eq!(first.read(lease(1), 0).await.unwrap(), None);
    assert_eq!(first.write(lease(1), 5, b"later", false).await.unwrap(), 0, "the start is missing");
    assert_eq!(first.write(lease(1), 0, whole[..100_000].to_vec(), false).await.unwrap(), 100_000);
    let (second, _) = store(&folder, 1 << 30);
    assert_eq!(second.write(lease(1), 90_000, whole[90_000..].to_vec(), false).await.unwrap(), 300_000);
    let output = second.read(lease(1), 0).await.unwrap().unwrap();
    let parts: Vec<_> = output.parts.iter().map(|part| (part.offset, part.bytes.as_slice())).collect();
    assert_eq!(parts, [(0, &whole[..65_536]), (234_464, &whole[234_464..])]);
    assert!(fs::metadata(folder.join(lease(1).to_string())).unwrap().len() <= DATA + 2 * 65_536);
}

#[tokio::test]
async fn a_file_without_a_header_is_written_again_and_one_of_a_newer_version_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = store(dir.path(), 1 << 30);
    fs::write(dir.path().join(lease(1).to_string()), [0; 200]).unwrap();
    assert_eq!(store.write(lease(1), 100, b"end", false).await.unwrap(), 0);
    assert_eq!(store.write(lease(1), 0, b"start", false).await.unwrap(), 5);
    assert_eq!(store.read(lease(1), 0).await.unwrap().unwrap().text(), b"start");

    let newer = [&[Kind::Output as u8, 99, 0][..], &[0; 200]].concat();
    fs::write(dir.path().join(lease(2).to_string()), &newer).unwrap();
    assert!(store.write(lease(2), 0, b"start", false).await.is_err());
    assert_eq!(fs::read(dir.path().join(lease(2).to_string())).unwrap(), newer);
}

#[tokio::test]
async fn the_oldest_outputs_are_deleted_when_they_are_too_old_or_too_large() {
    let dir = tempfile::tempdir().unwrap();
    let (store, millis) = store(dir.path(), 40_000);
    let exists = |uid: &u64| dir.path().join(lease(*uid).to_string()).exists();
    let stored = || (0..100).filter(exists).collect::<Vec<u64>>();
    for uid in 0..9 {
        store.write(lease(uid), 0, b"short", false).await.unwrap();
        millis.fetch_add(HOUR_MS, Ordering::Relaxed);
    }
    assert_eq!(stored(), (0..9).collect::<Vec<_>>(), "each takes a block of 4 KiB");
    store.write(lease(0), 5, b" and new", false).await.unwrap();
    store.write(lease(9), 0, b"short", false).await.unwrap();
    assert_eq!(stored(), [0, 3, 4, 5, 6, 7, 8, 9], "the oldest go until a tenth of the space is free");
    millis.store(29 * HOUR_MS, Ordering::Relaxed);
    store.write(lease(10), 0, b"short", false).await.unwrap();
    assert_eq!(stored(), [0, 5, 6, 7, 8, 9, 10], "a day has passed");
}
