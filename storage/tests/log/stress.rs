//! Reads the log on sled from two threads, while a third appends, truncates and purges as a follower does.

use std::{
    sync::{
        atomic::{AtomicU64, Ordering::SeqCst},
        mpsc,
    },
    thread,
};

use bytes::Bytes;
use campanile_storage::log::{Entry, Log, QueueFull, SledLog};
use campanile_testkit::seed::Seed;

use super::{entries, entry};
use crate::random::{dice, tiny_log_limits};

/// The content of the entries that are truncated again.
const UNCOMMITTED: &str = "uncommitted";
/// The number of committed entries that a purge leaves. They take more bytes than the cache has.
const KEPT: u64 = 400;

#[test]
fn committed_entries_are_read_completely_beside_truncations_and_purges() {
    let first = Seed::from_environment().0;
    for seed in first..first + 3 {
        let dir = tempfile::tempdir().unwrap();
        let limits = tiny_log_limits(seed);
        let open = || Log::open(Box::new(SledLog::with_limits(dir.path(), limits).unwrap()), limits).unwrap();
        let log = open();
        // The entries before this index are final.
        let committed = AtomicU64::new(0);
        thread::scope(|scope| {
            let writer = scope.spawn(|| write(&log, &committed, seed));
            let read_until_end = |seed| {
                let mut roll = dice(seed);
                while !writer.is_finished() {
                    let end = committed.load(SeqCst);
                    check_read(&log, end.saturating_sub(roll(500) as u64), end);
                }
            };
            thread::scope(|scope| {
                scope.spawn(|| read_until_end(!seed));
                read_until_end(seed);
            });
        });
        log.close();
        let end = committed.into_inner();
        assert_eq!(open().read_range(end - KEPT..u64::MAX, usize::MAX).unwrap(), entries(end - KEPT..end));
    }
}

fn write(log: &Log, committed: &AtomicU64, seed: u64) {
    let mut roll = dice(seed);
    let mut end = 0;
    while end < 3 * KEPT {
        if roll(5) == 1 {
            append(log, (end..).take(roll(20)).map(|index| (index, UNCOMMITTED.into())).collect());
            log.truncate_from(end, Box::new(Result::unwrap));
        }
        let start = end;
        end += roll(20) as u64;
        append(log, entries(start..end));
        committed.store(end, SeqCst);
        if roll(5) == 1 && end > KEPT {
            log.purge_to(end - KEPT - 1, Bytes::new(), Box::new(Result::unwrap));
        }
    }
}

fn append(log: &Log, mut batch: Vec<Entry>) {
    while let Err(QueueFull { entries, .. }) = log.append(batch, Box::new(Result::unwrap)) {
        batch = entries;
        let (sender, has_capacity) = mpsc::sync_channel(1);
        log.on_capacity(Box::new(move || sender.send(()).unwrap()));
        has_capacity.recv().unwrap();
    }
}

/// Reads the entries from `start` to `end`, which are committed, and some later ones, which may be replaced meanwhile.
fn check_read(log: &Log, start: u64, end: u64) {
    let read = log.read_range(start..end + 10, usize::MAX).unwrap();
    let first = read.first().map_or(end, |(index, _)| *index);
    assert!(first == start || log.bounds().purged >= Some(first - 1), "{start}..{end} begins at {first}");
    assert!(first + read.len() as u64 >= end, "{first}..{end} has only {} entries", read.len());
    for (found, index) in read.into_iter().zip(first..) {
        let is_replaced = index >= end && found == (index, UNCOMMITTED.into());
        assert!(is_replaced || found == entry(index), "{found:?} instead of entry {index}");
    }
}
