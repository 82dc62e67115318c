//! Tests the Raft log. Tests that kill a process or cut the power are in `log_faults`.

mod conformance;
mod encryption;
mod golden;
mod group_commit;
mod open;
mod stress;

use std::{
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use campanile_storage::log::Entry;

fn entry(index: u64) -> Entry {
    (index, Bytes::from(format!("entry {index}")))
}

fn entries(range: Range<u64>) -> Vec<Entry> {
    range.map(entry).collect()
}

/// Opens the database itself. After a log is dropped, its last thread can hold the lock for a moment.
fn raw(dir: &Path) -> sled::Db {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match sled::Config::new().path(dir).segment_size(8 << 20).open() {
            Ok(db) => return db,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::yield_now();
    }
}
