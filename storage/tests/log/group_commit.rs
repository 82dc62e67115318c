//! The [`Log`] handle on top of a store: order, callbacks, the entries in memory, and slow or failing disks.
//!
//! Most tests run the writer step by step, so they are deterministic. Only the last ones use its thread.

use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use campanile_storage::{
    StorageError,
    log::{Entry, Limits, Log, LogStore, MemoryDisk, MemoryLog, OnDurable, SledLog, Writer},
};
use campanile_testkit::seed::mix;

use super::{entries, entry};
use crate::log_faults::history::{self, History};
use crate::random::{dice, tiny_log_limits};

/// The results that the callbacks received, in order.
#[derive(Clone, Default)]
struct Results(Arc<Mutex<Vec<String>>>);

impl Results {
    fn done(&self, name: &str) -> OnDurable {
        let (results, name) = (self.clone(), name.to_owned());
        Box::new(move |result| {
            let line =
                result.map_or_else(|error| format!("{name}: {error}"), |()| format!("{name}: durable"));
            results.0.lock().unwrap().push(line);
        })
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

fn open(disk: &MemoryDisk) -> (Log, Writer) {
    Log::without_thread(Box::new(MemoryLog::open(disk)), Limits::default()).unwrap()
}

fn read(log: &Log, range: std::ops::Range<u64>) -> Vec<Entry> {
    let mut all: Vec<Entry> = Vec::new();
    let mut next = range.start;
    while next < range.end {
        let more = log.read_range(next..range.end, 1_000).unwrap();
        let Some((last, _)) = more.last() else { break };
        next = last + 1;
        all.extend(more);
    }
    all
}

#[test]
fn a_purge_delays_small_appends_little_and_keeps_up_with_large_ones() {
    let store = MemoryLog::open(&MemoryDisk::default());
    let reader = store.reader();
    let (log, mut writer) = Log::without_thread(Box::new(store), Limits::default()).unwrap();
    let results = Results::default();
    let mut removed_after_append = |range| {
        log.append(entries(range), results.done("append")).unwrap();
        writer.run_once();
        (1..=400).filter(|index| reader.read_range(*index..index + 1, 100).unwrap().is_empty()).count()
    };
    assert_eq!(removed_after_append(1..401), 0);
    log.purge_to(400, Bytes::new(), results.done("purge"));
    assert_eq!(removed_after_append(401..402), 16);
    assert_eq!(removed_after_append(402..502), 16 + 112);
}

#[test]
fn entries_can_be_read_before_they_are_durable() {
    let (log, mut writer) = open(&MemoryDisk::default());
    let results = Results::default();
    assert!(!log.stats().is_busy);
    log.append(entries(1..4), results.done("append")).unwrap();
    assert!(log.stats().is_busy);
    assert_eq!((read(&log, 1..9), log.bounds().last), (entries(1..4), Some(3)));
    assert_eq!((log.last().unwrap(), log.stats().durable), (Some(entry(3)), None));
    assert_eq!(results.take(), [""; 0]);
    writer.run_once();
    assert_eq!(results.take(), ["append: durable"]);
    assert_eq!((log.stats().durable, log.stats().waiting_entries), (Some(3), 0));
    assert!(!log.stats().is_busy);
    log.save_vote(Bytes::from("vote"), results.done("vote"));
    assert!(log.stats().is_busy, "a vote is not an entry, but it waits too");
}

#[test]
fn one_sync_completes_many_calls_in_their_order() {
    let (log, mut writer) = open(&MemoryDisk::default());
    let results = Results::default();
    log.append(entries(1..3), results.done("first")).unwrap();
    log.save_vote(Bytes::from("vote"), results.done("vote"));
    log.append(entries(3..5), results.done("second")).unwrap();
    log.truncate_from(4, results.done("truncate"));
    log.purge_to(1, Bytes::from("meta"), results.done("purge"));
    log.barrier(results.done("barrier"));
    writer.run_once();
    let names = ["first", "vote", "second", "truncate", "purge", "barrier"];
    assert_eq!(results.take(), names.map(|name| format!("{name}: durable")));
    assert_eq!((log.stats().batches, log.stats().entries), (1, 4));
    assert_eq!((read(&log, 2..9), log.purged()), (entries(2..4), Some((1, Bytes::from("meta")))));
}

#[test]
fn a_long_append_is_split_into_batches_and_completes_once() {
    let (log, mut writer) = open(&MemoryDisk::default());
    let results = Results::default();
    log.append(entries(0..1_200), results.done("append")).unwrap();
    let turns =
        std::iter::repeat_with(|| writer.run_once()).take_while(|()| results.take().is_empty()).count() + 1;
    assert_eq!((turns, log.stats().last_batch), (3, 1_200 - 2 * 512));
}

#[test]
fn a_call_that_breaks_the_order_fails_and_changes_nothing() {
    let (log, mut writer) = open(&MemoryDisk::default());
    let results = Results::default();
    log.append(entries(1..3), results.done("right")).unwrap();
    log.append(entries(4..5), results.done("hole")).unwrap();
    log.purge_to(1, Bytes::new(), results.done("purge"));
    log.truncate_from(1, results.done("cut"));
    log.append(entries(3..4), results.done("right")).unwrap();
    writer.run_once();
    let broken = "the order of the log is broken";
    assert_eq!(
        results.take(),
        [
            format!("hole: index 4 where 3 belongs: {broken}"),
            format!("cut: index 1 where 2 belongs: {broken}"),
            "right: durable".into(),
            "purge: durable".into(),
            "right: durable".into(),
        ]
    );
    assert!(log.error().is_none());
}

#[test]
fn after_a_failed_sync_every_call_returns_the_error() {
    let disk = MemoryDisk::default();
    let (log, mut writer) = open(&disk);
    let results = Results::default();
    disk.refuse_syncs();
    let (callback_results, observed) = (results.clone(), log.clone());
    let notice = move |_| callback_results.done("the error is set")(observed.error().map_or(Ok(()), Err));
    log.barrier(Box::new(notice));
    log.append(entries(0..512), results.done("not durable")).unwrap();
    log.save_vote(Bytes::from("vote"), results.done("waiting"));
    writer.run_once();
    log.append(entries(512..513), results.done("too late")).unwrap();
    log.barrier(results.done("barrier"));
    let failed = "syncing the log failed: the node must stop";
    let names = ["the error is set", "not durable", "waiting", "too late", "barrier"];
    assert_eq!(results.take(), names.map(|name| format!("{name}: {failed}")));
    assert!(log.stats().poisoned);
    assert_eq!(log.read_range(0..9, 100).unwrap_err().to_string(), failed);
    assert_eq!(log.error().unwrap().to_string(), failed);
}

#[test]
fn a_full_queue_returns_the_entries_and_notifies_when_it_has_capacity() {
    let limits = Limits { queue_entries: 10, ..Limits::default() };
    let (log, mut writer) =
        Log::without_thread(Box::new(MemoryLog::open(&MemoryDisk::default())), limits).unwrap();
    let results = Results::default();
    log.append(entries(1..11), results.done("first")).unwrap();
    let busy = log.append(entries(11..12), results.done("second")).unwrap_err();
    assert_eq!(
        (busy.entries.clone(), log.bounds().last, log.stats().refused),
        (entries(11..12), Some(10), 1)
    );
    log.save_vote(Bytes::from("vote"), results.done("vote"));
    let callback_results = results.clone();
    log.on_capacity(Box::new(move || callback_results.done("room")(Ok(()))));
    writer.run_once();
    assert_eq!(results.take(), ["first: durable", "vote: durable", "room: durable"]);
    log.append(busy.entries, busy.done).unwrap();
    writer.run_once();
    assert_eq!(results.take(), ["second: durable"]);
    let callback_results = results.clone();
    log.on_capacity(Box::new(move || callback_results.done("room at once")(Ok(()))));
    assert_eq!(results.take(), ["room at once: durable"]);
}

#[test]
fn the_window_keeps_entries_that_are_not_durable_and_few_others() {
    let limits = Limits { window_bytes: 100, ..Limits::default() };
    let disk = MemoryDisk::default();
    let (log, mut writer) = Log::without_thread(Box::new(MemoryLog::open(&disk)), limits).unwrap();
    log.append(entries(10..60), Box::new(drop)).unwrap();
    assert_eq!(log.stats().window_bytes, 50 * 8);
    writer.run_once();
    assert_eq!(log.stats().window_bytes, 12 * 8);
    assert_eq!(read(&log, 0..99), entries(10..60));
    assert_eq!(read(&log, 45..52), entries(45..52));
    log.truncate_from(20, Box::new(drop));
    assert_eq!(read(&log, 10..99), entries(10..20));
    let again: Vec<Entry> = (20..25).map(|index| (index, Bytes::from("again"))).collect();
    log.append(again.clone(), Box::new(drop)).unwrap();
    assert_eq!(read(&log, 18..99), [entries(18..20), again].concat());
}

#[test]
fn a_callback_can_drop_the_last_log_handle() {
    let (log, mut writer) = open(&MemoryDisk::default());
    let held = log.clone();
    log.barrier(Box::new(move |_| drop(held)));
    drop(log);
    writer.run_once();
}

#[test]
#[ignore = "slow"]
fn every_crash_leaves_a_prefix_with_everything_acknowledged() {
    for seed in 0..30 {
        let disk = MemoryDisk::default();
        let mut history = History::new(seed);
        for round in 0..8 {
            let limits = Limits { window_bytes: 4_000, ..Limits::default() };
            let (log, mut writer) = Log::without_thread(Box::new(MemoryLog::open(&disk)), limits).unwrap();
            let acknowledged = Arc::new(Mutex::new(history.steps));
            let issued = history.steps + mix(&[seed, round]) % 300;
            for n in history.steps..issued {
                let acknowledged = Arc::clone(&acknowledged);
                let done = Box::new(move |result: Result<(), StorageError>| {
                    result.unwrap();
                    *acknowledged.lock().unwrap() = n + 1;
                });
                history::issue(&log, seed, n, done);
                if mix(&[seed, round, n]).is_multiple_of(7) {
                    writer.run_once();
                }
            }
            // Before the crash, readers see every issued write, durable or not.
            let mut all = history.clone();
            all.settle(issued, issued, &log)
                .unwrap_or_else(|why| panic!("seed {seed}, round {round}: {why}"));
            disk.crash();
            let (log, _writer) = open(&disk);
            let acknowledged = *acknowledged.lock().unwrap();
            let left = history.settle(acknowledged, issued, &log);
            left.unwrap_or_else(|why| panic!("seed {seed}, round {round}: {why}"));
        }
    }
}

#[test]
fn the_commit_position_is_written_after_its_entries() {
    for seed in 0..200 {
        let disk = MemoryDisk::default();
        let (log, mut writer) =
            Log::without_thread(Box::new(MemoryLog::open(&disk)), tiny_log_limits(seed)).unwrap();
        let last = dice(seed)(40) as u64;
        log.append(entries(0..last + 1), Box::new(drop)).unwrap();
        log.save_committed(history::mark(last));
        while writer.has_work() {
            writer.run_once();
            let after_crash = MemoryLog::open(&disk.copy());
            let is_complete = after_crash.bounds().last == Some(last);
            assert_eq!(after_crash.committed().unwrap().is_some(), is_complete, "seed {seed}");
        }
    }
}

#[test]
fn closing_writes_accepted_entries_and_releases_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let (sender, receiver) = mpsc::sync_channel(1);
    let log = Log::open(Box::new(SledLog::open(dir.path()).unwrap()), Limits::default()).unwrap();
    log.append(entries(0..3_000), Box::new(move |result| sender.send(result).unwrap())).unwrap();
    log.save_committed(Bytes::from("committed"));
    log.close();
    receiver.recv().unwrap().unwrap();
    assert!(matches!(log.read_range(0..1, 1), Err(StorageError::Closed)));
    let results = Results::default();
    log.append(entries(3_000..3_001), results.done("late")).unwrap();
    assert_eq!(results.take(), ["late: the log is closed"]);
    let log = Log::open(Box::new(SledLog::open(dir.path()).unwrap()), Limits::default()).unwrap();
    assert_eq!(read(&log, 0..9_999), entries(0..3_000));
    assert_eq!(log.committed().unwrap(), "committed");
}

#[test]
fn readers_beside_a_busy_writer_never_see_a_hole() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits { window_bytes: 2_000, ..Limits::default() };
    let (log, mut writer) =
        Log::without_thread(Box::new(SledLog::open(dir.path()).unwrap()), limits).unwrap();
    std::thread::scope(|scope| {
        let reading = log.clone();
        let reader = scope.spawn(move || {
            let mut next = 0;
            while next < 8_000 {
                let first = reading.bounds().first.unwrap_or(0);
                next = next.max(first);
                let end = reading.bounds().last.map_or(0, |last| last + 1);
                let more = reading.read_range(next..u64::MAX, 4_000).unwrap();
                let right = more.iter().map(|(index, _)| *index).eq(next..next + more.len() as u64);
                assert!(right || reading.bounds().first > Some(next), "a hole after {next}");
                // No entry has more than 10 bytes, so 400 always fit.
                let expected = end.saturating_sub(next).min(400);
                let is_complete = more.len() as u64 >= expected;
                assert!(is_complete || reading.bounds().first > Some(next), "a short read at {next}");
                next += more.len() as u64;
            }
        });
        for start in (0..8_000).step_by(40) {
            log.append(entries(start..start + 40), Box::new(drop)).unwrap();
            writer.run_once();
            if start % 1_000 == 960 {
                log.purge_to(start - 600, Bytes::new(), Box::new(drop));
            }
        }
        reader.join().unwrap();
    });
}

#[cfg(feature = "mutants")]
#[test]
fn the_mutant_acknowledges_entries_that_a_crash_loses() {
    use campanile_storage::mutant::{self, Mutant};
    let kept = |early: bool| {
        mutant::set(early.then_some(Mutant::AcknowledgedBeforeSync));
        let disk = MemoryDisk::default();
        let (log, mut writer) = open(&disk);
        let results = Results::default();
        log.append(entries(1..3), results.done("first")).unwrap();
        writer.run_once();
        log.append(entries(3..5), results.done("second")).unwrap();
        writer.run_once();
        assert_eq!(results.take(), ["first: durable", "second: durable"]);
        disk.crash();
        open(&disk).0.bounds().last
    };
    assert_eq!(kept(false), Some(4));
    assert_eq!(kept(true), Some(2), "the next write has synced the first");
    mutant::set(None);
}
