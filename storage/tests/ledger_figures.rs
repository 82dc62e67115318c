//! Measures the ledger:
//! `ROWS=3000000 cargo test --release -p campanile-storage --test storage_tests ledger_figures:: -- --include-ignored --nocapture`.
//!
//! Without `ROWS`, does a small run, which checks that the measurement works.
#![allow(clippy::print_stderr)]

use std::{
    path::Path,
    time::{Duration, Instant},
};

use campanile_storage::{
    archive::{ArchiveReader, ArchiveWriter},
    history::{History, Key, KeyExtractor, Order, Window},
    ledger::{Ledger, MaintenanceMode, Options, Position},
    snapshot::SnapshotDir,
};

/// Number of rows per entry, as a tick with many schedules writes them. Each has about 60 bytes.
const ENTRY: u64 = 500;
const SCHEDULES: u64 = 10_000;

const KEYS: KeyExtractor =
    KeyExtractor { version: 1, extract: |at, body, keys| keys.extend(extract(at, body)) };

fn extract(position: Position, body: &[u8]) -> Option<Key> {
    let (uid, scheduled_at) = body.split_first_chunk::<8>()?;
    let uid = u64::from_le_bytes(*uid);
    let scheduled_at = i64::from_le_bytes(*scheduled_at.first_chunk()?);
    Some(Key { uid, scheduled_at, run: 0, position })
}

fn options() -> Options {
    Options { keys: KEYS, ..Options::default() }
}

fn remove_indexes(dir: &Path) {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let indexes = files.filter(|path| path.extension().is_some_and(|extension| extension == "index"));
    indexes.for_each(|path| std::fs::remove_file(path).unwrap());
}

fn body(row: u64) -> Vec<u8> {
    let mut body = vec![0x5a; 60];
    body[..8].copy_from_slice(&(row % SCHEDULES).to_le_bytes());
    body[8..16].copy_from_slice(&(1_764_547_200_000 + row / SCHEDULES * 1_000).to_le_bytes());
    body
}

fn rate(what: &str, count: u64, since: Instant) {
    let each = since.elapsed().as_secs_f64();
    eprintln!("{what}: {:.0} a second ({count} in {each:.2} s)", count as f64 / each);
}

#[test]
#[ignore = "measures speed"]
fn appending_reading_and_indexing_are_measured() {
    let rows = std::env::var("ROWS").ok().and_then(|rows| rows.parse().ok()).unwrap_or(20_000);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger");
    let mut ledger = Ledger::open(&path, options()).unwrap();
    let entries: Vec<Vec<Vec<u8>>> = (0..rows)
        .collect::<Vec<_>>()
        .chunks(ENTRY as usize)
        .map(|rows| rows.iter().map(|row| body(*row)).collect())
        .collect();

    let start = Instant::now();
    let mut slowest = Duration::ZERO;
    for (index, entry) in (1..).zip(&entries) {
        let before = Instant::now();
        ledger.append(index, entry).unwrap();
        slowest = slowest.max(before.elapsed());
    }
    rate("rows appended", rows, start);
    eprintln!("slowest append of {ENTRY} rows: {slowest:?}");
    let start = Instant::now();
    let head = ledger.sync().unwrap();
    eprintln!("sync after all: {:?}, {} bytes a row", start.elapsed(), head.bytes / head.rows);

    let reader = ledger.reader();
    let start = Instant::now();
    let mut after = None;
    let mut read = 0;
    while let Some(last) = reader.read(after, 1_000, 1 << 20).unwrap().last() {
        after = Some(last.position);
        read += 1_000;
    }
    rate("rows read in pages of 1,000", rows, start);
    assert!(read >= rows);
    let start = Instant::now();
    let (mut scan, mut scanned) = (reader.scan(), 0);
    while let Some(next) = scan.next_row().unwrap() {
        scanned += u64::from(next.flaw.is_none());
    }
    assert_eq!(scanned, rows);
    rate("rows scanned and checked", rows, start);
    let start = Instant::now();
    let mut archive = ArchiveWriter::begin(Vec::new(), b"").unwrap();
    let mut scan = reader.scan();
    archive.base(scan.base()).unwrap();
    while let Some(next) = scan.next_row().unwrap() {
        archive.rows(std::slice::from_ref(&next.row)).unwrap();
    }
    let archived = archive.end().unwrap();
    rate("rows put into an archive", rows, start);
    let start = Instant::now();
    let mut archive = ArchiveReader::open(&archived[..]).unwrap();
    while archive.next_row().unwrap().is_some() {}
    assert_eq!(archive.head(), head);
    rate("rows of an archive checked", rows, start);
    let start = Instant::now();
    let located = reader.read_with_locations(None, 10_000, usize::MAX).unwrap();
    located
        .iter()
        .for_each(|(row, location)| assert!(reader.get(row.position, *location).unwrap().is_some()));
    rate("rows got by location, after a page of them", located.len() as u64, start);

    drop(ledger);
    remove_indexes(&path);
    let ledger = Ledger::open(&path, Options { maintenance: MaintenanceMode::Inline, ..options() }).unwrap();
    let (reader, history) = (ledger.reader(), History::new(ledger.reader()));
    let start = Instant::now();
    assert_eq!(history.firing(0, 0, 0).unwrap(), []);
    rate("rows indexed", rows, start);
    let start = Instant::now();
    for uid in 0..1_000 {
        for entry in history.scan(uid, Window::default(), Order::Descending).take(100) {
            let entry = entry.unwrap();
            assert!(reader.fetch(entry.key.position, entry.location).unwrap().is_some());
        }
    }
    rate("history pages of up to 100 rows, rows fetched", 1_000, start);
    drop(ledger);

    let start = Instant::now();
    drop(Ledger::open(&path, options()).unwrap());
    eprintln!("open: {:?}", start.elapsed());
    let start = Instant::now();
    let images = SnapshotDir::open(&dir.path().join("snapshots")).unwrap();
    images.save(1, b"meta", &vec![7; 64 << 20]).unwrap();
    eprintln!("image of 64 MiB saved: {:?}", start.elapsed());
}
