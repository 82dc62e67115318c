//! The history index of a ledger: its search results, also with missing, damaged or foreign index files.

mod files;
mod scan;

use std::path::Path;

use campanile_storage::{
    history::{Entry, History, Key, KeyExtractor, Order, Window},
    ledger::{Ledger, MaintenanceMode, Options, Position},
};

const KEYS: KeyExtractor =
    KeyExtractor { version: 1, extract: |at, body, keys| keys.extend(extract(at, body)) };

/// Small segments, so that a search covers many of them.
const SMALL: Options = Options { keys: KEYS, ..super::SMALL };

/// Parses a row of these tests: `uid scheduled_at run`, or a word that has no key.
fn extract(position: Position, body: &[u8]) -> Option<Key> {
    let mut words = std::str::from_utf8(body).ok()?.split(' ');
    let (uid, scheduled_at, run) = (words.next()?, words.next()?, words.next()?);
    Some(Key {
        uid: uid.parse().ok()?,
        scheduled_at: scheduled_at.parse().ok()?,
        run: run.parse().ok()?,
        position,
    })
}

/// Returns the rows of the entry at `index`: one firing for each of three schedules, and one row without a key.
fn entry(index: u64) -> Vec<String> {
    let scheduled_at = index as i64 - 50;
    vec![
        format!("1 {scheduled_at} 0"),
        "note".into(),
        format!("2 {scheduled_at} 0"),
        format!("3 {} 1", scheduled_at / 10),
    ]
}

fn fill(ledger: &mut Ledger, indexes: std::ops::Range<u64>) {
    for index in indexes {
        ledger.append(index, &entry(index)).unwrap();
    }
}

/// Returns a ledger in `dir` with the entries 1 to `end - 1`.
fn ledger(dir: &Path, end: u64) -> Ledger {
    let mut ledger = Ledger::open(&dir.join("ledger"), SMALL).unwrap();
    fill(&mut ledger, 1..end);
    ledger
}

/// Returns the first `limit` rows of a schedule in the window.
fn scan(ledger: &Ledger, uid: u64, window: Window, limit: usize, order: Order) -> Vec<Entry> {
    History::new(ledger.reader()).scan(uid, window, order).take(limit).collect::<Result<_, _>>().unwrap()
}

fn firing(ledger: &Ledger, uid: u64, scheduled_at: i64, run: u32) -> Vec<Entry> {
    History::new(ledger.reader()).firing(uid, scheduled_at, run).unwrap()
}

fn scheduled_times(entries: &[Entry]) -> Vec<i64> {
    entries.iter().map(|entry| entry.key.scheduled_at).collect()
}

/// Asserts that schedule 1 has exactly the entries `from` to `end - 1`, and that each points to its row.
#[track_caller]
fn assert_whole(ledger: &Ledger, from: i64, end: i64) {
    let found = scan(ledger, 1, Window::default(), usize::MAX, Order::Ascending);
    assert_eq!(scheduled_times(&found), (from..end).map(|index| index - 50).collect::<Vec<_>>());
    for entry in found {
        let body = ledger.reader().get(entry.key.position, entry.location).unwrap().unwrap();
        assert_eq!(extract(entry.key.position, &body), Some(entry.key));
    }
}
