//! The public behaviour of the ledger: append, read, truncate, drop, replace, and recovery. Also its index, its
//! archives, and the snapshot files.
#![allow(clippy::print_stderr)]

mod append;
mod archive;
mod bytes;
mod cut;
mod damage;
mod ends;
mod full;
mod golden;
mod history;
mod install;
mod kill;
mod retention;
mod snapshot_files;
mod stress;

use std::path::{Path, PathBuf};

use campanile_storage::{
    history::KeyExtractor,
    ledger::{ChainError, Head, Ledger, Limits, MaintenanceMode, Options, Row},
};

/// Small segments, so that a few hundred rows fill many of them.
const SMALL: Options = Options {
    segment_bytes: 4 << 10,
    maintenance: MaintenanceMode::Background,
    keys: KeyExtractor::NONE,
    limits: Limits::DEFAULT,
};

fn open(dir: &Path) -> Ledger {
    Ledger::open(dir, SMALL).unwrap()
}

/// Returns row `n` of the entry at `index`. It depends on nothing else, as events are equal on every replica.
fn body(index: u64, n: u32) -> Vec<u8> {
    format!("entry {index} row {n} {}", "x".repeat((index % 40) as usize)).into_bytes()
}

/// Returns the rows of an entry: none for every fifth entry, and up to three for others.
fn entry(index: u64) -> Vec<Vec<u8>> {
    let rows = if index.is_multiple_of(5) { 0 } else { 1 + index % 3 };
    (0..rows as u32).map(|n| body(index, n)).collect()
}

/// Appends the entries of a range of log indexes.
fn fill(ledger: &mut Ledger, indexes: std::ops::Range<u64>) {
    for index in indexes {
        ledger.append(index, &entry(index)).unwrap();
    }
}

/// Returns every row, read page by page.
fn all_rows(ledger: &Ledger) -> Vec<Row> {
    let reader = ledger.reader();
    let mut rows: Vec<Row> = Vec::new();
    loop {
        let page = reader.read(rows.last().map(|row| row.position), 100, 1 << 20).unwrap();
        if page.is_empty() {
            return rows;
        }
        rows.extend(page);
    }
}

/// Returns the rows in the files from the entry `index` on, including those that retention hides.
fn stored_rows(ledger: &Ledger, index: u64) -> Vec<Row> {
    let mut scan = ledger.reader().scan();
    assert_eq!(scan.skip_to(index / 2).unwrap(), ledger.reader().head_before(index / 2).unwrap());
    assert_eq!(scan.skip_to(index).unwrap(), ledger.reader().head_before(index).unwrap());
    scan.next_page(ledger.head(), usize::MAX).unwrap()
}

/// Reads and checks every row in the files. Returns the head after them.
fn checked(ledger: &Ledger) -> Head {
    let mut scan = ledger.reader().scan();
    while let Some(next) = scan.next_row().unwrap() {
        assert_eq!(next.flaw, None);
    }
    scan.head()
}

/// Does the same as `checked`, for a closed ledger.
fn checked_at(path: &Path) -> Head {
    let ledger = open(path);
    assert_eq!(ledger.torn_tail(), None);
    checked(&ledger)
}

/// Returns the error that ends a scan. Nothing follows it.
fn broken(ledger: &Ledger) -> ChainError {
    let mut scan = ledger.reader().scan();
    loop {
        match scan.next_row() {
            Ok(row) => assert!(row.is_some(), "the scan ended without an error"),
            Err(broken) => {
                assert!(scan.next_row().unwrap().is_none());
                return broken;
            }
        }
    }
}

/// Returns the log index, row number and body of each row.
fn contents(rows: &[Row]) -> Vec<(u64, u32, Vec<u8>)> {
    rows.iter().map(|row| (row.position.index, row.position.n, row.body.to_vec())).collect()
}

/// Returns the rows that `fill` appends for these indexes.
fn expected(indexes: std::ops::Range<u64>) -> Vec<(u64, u32, Vec<u8>)> {
    let rows = |index| entry(index).into_iter().zip(0..).map(move |(body, n)| (index, n, body));
    indexes.flat_map(rows).collect()
}

/// Rewrites a file with changed bytes.
fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(file).unwrap();
    change(&mut bytes);
    std::fs::write(file, bytes).unwrap();
}

/// Returns the files in `dir` with this extension, oldest first.
fn files_with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|own| own == extension)).collect();
    found.sort();
    found
}
