//! One test suite for every `LogStore`.
//!
//! Each case opens a log, acts, and checks again after reopening. `log_faults` tests crashes.

use bytes::Bytes;
use campanile_storage::{
    StorageError,
    log::{Bounds, ENTRY_LIMIT, Entry, LogStore, MemoryDisk, MemoryLog, SledLog},
};
use proptest::{collection::vec, prelude::*};

use super::{entries, entry};

const PURGE_STEP: usize = 16;

/// Opens the same log again. The caller has dropped the previous one.
type Open = dyn Fn() -> Box<dyn LogStore>;

type Case = fn(&Open);

fn on_sled(case: Case) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    case(&move || Box::new(SledLog::open(&path).unwrap()));
}

fn on_memory(case: Case) {
    let disk = MemoryDisk::default();
    case(&move || Box::new(MemoryLog::open(&disk)));
}

macro_rules! suite {
    ($($case:ident),* $(,)?) => {
        mod on_both {
            $(
                mod $case {
                    #[test]
                    fn sled() {
                        crate::log::conformance::on_sled(crate::log::conformance::$case);
                    }

                    #[test]
                    fn memory() {
                        crate::log::conformance::on_memory(crate::log::conformance::$case);
                    }
                }
            )*
        }
    };
}

suite!(
    a_new_log_is_empty,
    synced_entries_exist_after_reopening,
    the_vote_and_the_committed_mark_are_kept_and_replaced,
    reading_is_bounded_by_range_and_bytes,
    a_hole_or_a_step_back_is_refused,
    an_entry_that_is_too_large_is_refused,
    truncation_removes_the_tail_and_lets_it_be_written_again,
    a_long_tail_is_truncated_whole,
    purging_hides_at_once_and_removes_in_steps,
    purging_continues_after_reopening,
    after_purging_past_the_end_the_log_continues_there,
    purged_entries_cannot_be_truncated,
    the_largest_entries_can_be_written_and_read,
);

/// Appends the entries one by one, so that each has its own key.
fn append_separately(log: &mut dyn LogStore, range: std::ops::Range<u64>) {
    entries(range).chunks(1).for_each(|entry| log.append_batch(entry).unwrap());
}

fn read(log: &dyn LogStore, range: std::ops::Range<u64>) -> Vec<Entry> {
    log.reader().read_range(range, usize::MAX).unwrap()
}

fn reopen(open: &Open, mut log: Box<dyn LogStore>) -> Box<dyn LogStore> {
    log.sync().unwrap();
    drop(log);
    open()
}

fn a_new_log_is_empty(open: &Open) {
    let log = reopen(open, open());
    assert_eq!(log.bounds(), Bounds::default());
    assert_eq!((log.vote().unwrap(), log.committed().unwrap(), log.purged_meta()), (None, None, None));
    assert_eq!(read(&*log, 0..100), []);
}

fn synced_entries_exist_after_reopening(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(0..700)).unwrap();
    log.append_batch(&entries(700..701)).unwrap();
    let log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: None, first: Some(0), last: Some(700) });
    assert_eq!(read(&*log, 0..1000), entries(0..701));
}

fn the_vote_and_the_committed_mark_are_kept_and_replaced(open: &Open) {
    let mut log = open();
    log.save_vote(b"vote 1").unwrap();
    log.save_vote(b"vote 2").unwrap();
    log.save_committed(b"committed").unwrap();
    let log = reopen(open, log);
    assert_eq!(log.vote().unwrap().unwrap(), "vote 2");
    assert_eq!(log.committed().unwrap().unwrap(), "committed");
}

fn reading_is_bounded_by_range_and_bytes(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(1..10)).unwrap();
    let reader = log.reader();
    assert_eq!(reader.read_range(3..5, usize::MAX).unwrap(), entries(3..5));
    assert_eq!(reader.read_range(8..20, usize::MAX).unwrap(), entries(8..10));
    assert_eq!(reader.read_range(3..9, 15).unwrap(), entries(3..5));
    assert_eq!(reader.read_range(3..9, 0).unwrap(), entries(3..4));
    assert_eq!(reader.read_range(5..5, usize::MAX).unwrap(), []);
    assert_eq!(reader.read_range(0..5, usize::MAX).unwrap(), []);
}

fn a_hole_or_a_step_back_is_refused(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(5..8)).unwrap();
    for wrong in [7, 9] {
        let refused = log.append_batch(&[entry(wrong)]);
        assert!(
            matches!(refused, Err(StorageError::OutOfOrder { expected: 8, found }) if found == wrong),
            "{refused:?}"
        );
    }
    let log = reopen(open, log);
    assert_eq!(read(&*log, 5..100), entries(5..8));
}

fn an_entry_that_is_too_large_is_refused(open: &Open) {
    let mut log = open();
    let refused = log.append_batch(&[entry(1), (2, Bytes::from(vec![0; ENTRY_LIMIT + 1]))]);
    assert!(matches!(refused, Err(StorageError::TooLarge { index: 2, .. })), "{refused:?}");
    assert_eq!(reopen(open, log).bounds(), Bounds::default());
}

fn truncation_removes_the_tail_and_lets_it_be_written_again(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(0..10)).unwrap();
    log.truncate_from(20).unwrap();
    log.truncate_from(6).unwrap();
    assert_eq!(read(&*log, 0..100), entries(0..6));
    log.append_batch(&[(6, Bytes::from("another"))]).unwrap();
    let mut log = reopen(open, log);
    assert_eq!(log.bounds().last, Some(6));
    assert_eq!(read(&*log, 6..100), [(6, Bytes::from("another"))]);
    log.truncate_from(0).unwrap();
    assert_eq!(reopen(open, log).bounds(), Bounds::default());
}

fn a_long_tail_is_truncated_whole(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(1..2_000)).unwrap();
    log.truncate_from(3).unwrap();
    let log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: None, first: Some(1), last: Some(2) });
    assert_eq!(read(&*log, 1..3_000), entries(1..3));
}

fn purging_hides_at_once_and_removes_in_steps(open: &Open) {
    let mut log = open();
    append_separately(&mut *log, 1..2_000);
    log.purge_to(1_234, b"meta").unwrap();
    assert_eq!(log.bounds(), Bounds { purged: Some(1_234), first: Some(1_235), last: Some(1_999) });
    assert_eq!(log.purged_meta().unwrap(), "meta");
    let steps =
        std::iter::repeat_with(|| log.purge_step(PURGE_STEP).unwrap()).take_while(|more| *more).count();
    assert_eq!(steps, 1_234 / PURGE_STEP);
    assert_eq!(read(&*log, 1..1_235), []);
    log.purge_to(1_000, b"an older purge is ignored").unwrap();
    let log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: Some(1_234), first: Some(1_235), last: Some(1_999) });
    assert_eq!(log.purged_meta().unwrap(), "meta");
    assert_eq!(read(&*log, 1_235..9_999), entries(1_235..2_000));
}

fn purging_continues_after_reopening(open: &Open) {
    let mut log = open();
    append_separately(&mut *log, 1..1_800);
    log.purge_to(1_500, b"meta").unwrap();
    assert!(log.purge_step(PURGE_STEP).unwrap());
    let mut log = reopen(open, log);
    assert_eq!(log.bounds().first, Some(1_501));
    while log.purge_step(PURGE_STEP).unwrap() {}
    assert_eq!(read(&*log, 1..1_501), []);
    assert_eq!(read(&*log, 1_501..9_999), entries(1_501..1_800));
}

fn after_purging_past_the_end_the_log_continues_there(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(1..10)).unwrap();
    log.purge_to(50, b"a snapshot was installed").unwrap();
    let mut log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: Some(50), first: None, last: None });
    assert!(matches!(
        log.append_batch(&[entry(10)]),
        Err(StorageError::OutOfOrder { expected: 51, found: 10 })
    ));
    log.append_batch(&entries(51..53)).unwrap();
    while log.purge_step(PURGE_STEP).unwrap() {}
    let log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: Some(50), first: Some(51), last: Some(52) });
    assert_eq!(read(&*log, 51..99), entries(51..53));
}

fn purged_entries_cannot_be_truncated(open: &Open) {
    let mut log = open();
    log.append_batch(&entries(1..10)).unwrap();
    log.purge_to(4, b"meta").unwrap();
    assert!(matches!(log.truncate_from(4), Err(StorageError::OutOfOrder { expected: 5, found: 4 })));
    log.truncate_from(5).unwrap();
    let log = reopen(open, log);
    assert_eq!(log.bounds(), Bounds { purged: Some(4), first: None, last: None });
}

fn the_largest_entries_can_be_written_and_read(open: &Open) {
    let large: Vec<Entry> =
        (0..200).map(|index| (index, Bytes::from(vec![index as u8; ENTRY_LIMIT]))).collect();
    let mut log = open();
    for chunk in large.chunks(10) {
        log.append_batch(chunk).unwrap();
        log.sync().unwrap();
    }
    log.purge_to(99, b"meta").unwrap();
    while log.purge_step(PURGE_STEP).unwrap() {}
    let log = reopen(open, log);
    assert_eq!(read(&*log, 100..999), large[100..]);
}

/// A call of the writer. Truncation and purging begin at an offset from the first entry.
#[derive(Clone, Debug)]
enum Call {
    Append { entries: u64, bytes: usize },
    Truncate(u64),
    Purge(u64),
    PurgeStep,
    Reopen,
}

fn any_call() -> impl Strategy<Value = Call> {
    prop_oneof![
        4 => (1..60_u64, 0..2_000_usize).prop_map(|(entries, bytes)| Call::Append { entries, bytes }),
        2 => (0..150_u64).prop_map(Call::Truncate),
        2 => (0..80_u64).prop_map(Call::Purge),
        1 => Just(Call::PurgeStep),
        1 => Just(Call::Reopen),
    ]
}

fn call(log: &mut dyn LogStore, number: usize, call: &Call) {
    let next = log.bounds().next().unwrap_or(1);
    let first = log.bounds().first.unwrap_or(next);
    match *call {
        Call::Append { entries, bytes } => {
            let bytes = Bytes::from(vec![number as u8; bytes]);
            let entries: Vec<Entry> = (next..next + entries).map(|index| (index, bytes.clone())).collect();
            log.append_batch(&entries).unwrap();
        }
        Call::Truncate(offset) => log.truncate_from(first + offset).unwrap(),
        Call::Purge(offset) => log.purge_to(first + offset, b"meta").unwrap(),
        Call::PurgeStep => _ = log.purge_step(PURGE_STEP).unwrap(),
        Call::Reopen => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// Purging and truncation can cut a batch, which sled stores as one value.
    #[test]
    #[ignore = "slow"]
    fn both_stores_contain_the_same_after_any_calls(calls in vec(any_call(), 1..25), start in 0..200_u64) {
        let (dir, disk) = (tempfile::tempdir().unwrap(), MemoryDisk::default());
        let path = dir.path().join("log");
        let on_sled = move || -> Box<dyn LogStore> { Box::new(SledLog::open(&path).unwrap()) };
        let in_memory = move || -> Box<dyn LogStore> { Box::new(MemoryLog::open(&disk)) };
        let (mut sled, mut memory) = (on_sled(), in_memory());
        for (number, next) in calls.iter().enumerate() {
            call(&mut *sled, number, next);
            call(&mut *memory, number, next);
            if matches!(next, Call::Reopen) {
                (sled, memory) = (reopen(&on_sled, sled), reopen(&in_memory, memory));
            }
            prop_assert_eq!(sled.bounds(), memory.bounds());
            let Some(first) = sled.bounds().first else { continue };
            for range in [first..u64::MAX, first + start..first + start + 30] {
                prop_assert_eq!(read(&*sled, range.clone()), read(&*memory, range));
            }
        }
    }
}
