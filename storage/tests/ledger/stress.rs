//! Syncs, reads and searches a ledger from other threads, while its writer appends, drops and installs rows.

use std::thread;

use campanile_storage::{
    history::{History, Key, Order, Window},
    ledger::{Install, LedgerReader},
};
use campanile_testkit::seed::Seed;

use super::*;
use crate::random::{dice, tiny_ledger_limits};

/// Indexes every row under one schedule.
const KEYS: KeyExtractor = KeyExtractor {
    version: 1,
    extract: |position, _, keys| keys.push(Key { uid: 1, scheduled_at: 0, run: 0, position }),
};

#[test]
fn readers_and_syncs_continue_beside_installs_and_retention() {
    let seed = Seed::from_environment().0;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ours");
    let options = Options { segment_bytes: 2_000, keys: KEYS, limits: tiny_ledger_limits(seed), ..SMALL };
    let mut peer = open(&dir.path().join("peer"));
    let mut ours = Ledger::open(&path, options).unwrap();
    let reader = ours.reader();
    let syncer = ours.syncer();
    thread::scope(|scope| {
        let writer = scope.spawn(|| follow(&mut peer, &mut ours, options, seed));
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut floor = 0;
                while !writer.is_finished() {
                    syncer.sync().unwrap();
                    let before = std::mem::replace(&mut floor, reader.floor());
                    assert!(before <= floor, "the rows from entry {floor} to {before} are visible again");
                    thread::yield_now();
                }
            });
            while !writer.is_finished() {
                check_reads(&reader);
            }
        });
    });
    drop(ours);
    assert_eq!(checked_at(&path), peer.head());
}

/// Lets `ours` follow `peer`, by applying the same entries or by installing its rows.
fn follow(peer: &mut Ledger, ours: &mut Ledger, options: Options, seed: u64) {
    let mut roll = dice(seed);
    let mut end = 1;
    for _ in 0..100 {
        let start = end;
        end += roll(80) as u64;
        fill(peer, start..end);
        let floor = end.saturating_sub(60 + roll(200) as u64);
        if roll(2) == 1 {
            fill(ours, start..end);
        } else {
            let base = peer.reader().head_before(floor).unwrap();
            let receive = |max_rows| {
                let points = Install::resume_points(&ours.reader(), options, base, peer.head()).unwrap();
                let from = points.first().copied().unwrap_or(base);
                let mut install = Install::resume(&ours.reader(), options, base, from).unwrap();
                install.push(&peer.reader().read(from.position, max_rows, usize::MAX).unwrap()).unwrap();
                install
            };
            if roll(2) == 1 {
                let _interrupted = receive(roll(50));
            }
            let staged = receive(usize::MAX).stage().unwrap();
            ours.adopt(staged).unwrap();
        }
        ours.drop_prefix(floor);
        assert_eq!(ours.head(), peer.head());
    }
}

fn check_reads(reader: &LedgerReader) {
    let mut scan = reader.scan();
    let rows = reader.read(None, usize::MAX, usize::MAX).unwrap();
    if let Some((first, last)) = rows.first().zip(rows.last()) {
        assert_eq!(contents(&rows), expected(first.position.index..last.position.index + 1));
    }

    let history = History::new(reader.clone());
    let found: Vec<_> =
        history.scan(1, Window::default(), Order::Descending).map(|it| it.unwrap().key.position).collect();
    let oldest = reader.first().unwrap();
    for row in rows.iter().filter(|row| Some(row.position) >= oldest) {
        assert!(found.contains(&row.position), "the index lacks row {}", row.position);
    }

    let scanned: Vec<Row> = std::iter::from_fn(|| scan.next_row().unwrap()).map(|next| next.row).collect();
    assert_eq!(contents(&scanned), expected(scan.base().next_index()..scan.end().next_index()));
}
