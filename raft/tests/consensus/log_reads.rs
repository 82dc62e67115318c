//! A read of the log returns every entry of its range. openraft does not check this: it would count the missing entries
//! as applied.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use campanile_storage::log::{Entry, Limits, Log, LogStore, MemoryDisk, MemoryLog, Writer};

use crate::cluster::store::{Hook, Hooked};

const ENTRY_BYTES: usize = 8;

fn entries(range: Range<u64>) -> Vec<Entry> {
    range.map(|index| (index, Bytes::copy_from_slice(&index.to_be_bytes()))).collect()
}

/// Opens a log with the durable entries 0 to 9, of which the last four are cached.
fn open(disk: &MemoryDisk, on_read: Hook) -> (Log, Writer) {
    let store = Hooked { store: Box::new(MemoryLog::open(disk)), on_sync: Arc::new(|| ()), on_read };
    let limits = Limits { window_bytes: 4 * ENTRY_BYTES, ..Limits::default() };
    let (log, mut writer) = Log::without_thread(Box::new(store), limits).unwrap();
    log.append(entries(0..10), Box::new(drop)).unwrap();
    writer.run_once();
    (log, writer)
}

#[test]
fn a_read_is_complete_although_the_cache_evicts_its_entries_meanwhile() {
    let reads = [(usize::MAX, 2..9), (6 * ENTRY_BYTES, 2..8), (4 * ENTRY_BYTES, 2..6), (1, 2..3)];
    for evicted in [1, 4] {
        for (max_bytes, expected) in reads.clone() {
            let slot: Arc<Mutex<Option<Writer>>> = Arc::default();
            let in_hook = Arc::clone(&slot);
            let write = move || {
                if let Some(mut writer) = in_hook.lock().unwrap().take() {
                    writer.run_once();
                }
            };
            let (log, writer) = open(&MemoryDisk::default(), Arc::new(write));
            log.append(entries(10..10 + evicted), Box::new(drop)).unwrap();
            *slot.lock().unwrap() = Some(writer);

            assert_eq!(log.read_range(2..9, max_bytes).unwrap(), entries(expected), "{evicted} evicted");
            assert_eq!(log.stats().window_bytes, 4 * ENTRY_BYTES, "the writer ran during the read");
        }
    }
}

#[test]
fn a_read_fails_if_the_store_has_lost_the_end_of_its_range() {
    let disk = MemoryDisk::default();
    let (log, _writer) = open(&disk, Arc::new(|| ()));
    MemoryLog::open(&disk).truncate_from(4).unwrap();

    let error = log.read_range(2..9, usize::MAX).unwrap_err().to_string();
    assert!(error.contains("entry 4 is missing"), "{error}");
}
