//! Searches across many segments.

use std::collections::BTreeSet;

use campanile_storage::history::Scan;
use proptest::prelude::*;

use super::*;

#[test]
fn a_scan_returns_one_schedule_by_scheduled_time_within_its_window() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = ledger(dir.path(), 101);
    let window = Window { after: Some(-3), before: Some(3) };
    let cases = [
        (Window::default(), 3, Order::Ascending, vec![-49, -48, -47]),
        (Window::default(), 3, Order::Descending, vec![50, 49, 48]),
        (Window::default(), 0, Order::Descending, vec![]),
        (window, 100, Order::Ascending, vec![-2, -1, 0, 1, 2]),
        (window, 100, Order::Descending, vec![2, 1, 0, -1, -2]),
        (window, 2, Order::Descending, vec![2, 1]),
        (Window { after: Some(50), before: None }, 100, Order::Ascending, vec![]),
        (Window { after: Some(9), before: Some(-9) }, 100, Order::Ascending, vec![]),
        (Window { after: Some(9), before: Some(9) }, 100, Order::Descending, vec![]),
    ];
    for (window, limit, order, expected) in cases {
        let found = scan(&ledger, 2, window, limit, order);
        assert_eq!(scheduled_times(&found), expected, "{window:?} {order:?}");
    }
    assert_eq!(scan(&ledger, 4, Window::default(), 10, Order::Ascending), vec![]);
}

#[test]
fn pages_continue_after_their_last_row_without_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = ledger(dir.path(), 1_001);
    for order in [Order::Ascending, Order::Descending] {
        let whole = scan(&ledger, 3, Window::default(), usize::MAX, order);
        let mut paged = scan(&ledger, 3, Window::default(), 7, order);
        while let Some(last) = paged.last() {
            let history = History::new(ledger.reader());
            let page = history.scan(3, Window::default(), order).after(last.key).take(7);
            let page: Vec<_> = page.collect::<Result<_, _>>().unwrap();
            if page.is_empty() {
                break;
            }
            paged.extend(page);
        }
        assert_eq!(paged, whole);
        assert_eq!(whole.len(), 1_000);
    }
}

#[test]
fn the_rows_of_one_firing_come_in_log_order() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = ledger(dir.path(), 101);
    let rows = firing(&ledger, 3, 2, 1);
    let indexes: Vec<u64> = rows.iter().map(|entry| entry.key.position.index).collect();
    assert_eq!(indexes, (70..80).collect::<Vec<_>>());
    assert_eq!(firing(&ledger, 3, 2, 0), vec![]);
}

#[test]
fn a_row_is_found_as_soon_as_it_is_appended() {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = ledger(dir.path(), 2);
    for index in 2..500 {
        fill(&mut ledger, index..index + 1);
        let newest = scan(&ledger, 1, Window::default(), 1, Order::Descending);
        assert_eq!(scheduled_times(&newest), [index as i64 - 50]);
    }
}

#[test]
fn rows_that_retention_dropped_are_not_found() {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = ledger(dir.path(), 600);
    assert_whole(&ledger, 1, 600);
    ledger.drop_prefix(400);
    assert_whole(&ledger, 400, 600);
    fill(&mut ledger, 600..700);
    assert_whole(&ledger, 400, 700);
}

/// Rows of a few schedules in several key spaces, with scheduled times in random order.
fn rows() -> impl Strategy<Value = Vec<(u64, i64, u32)>> {
    let uid = prop_oneof![0..4_u64, (0..2_u64).prop_map(|uid| uid | 1 << 62)];
    proptest::collection::vec((uid, -20..20_i64, 0..3_u32), 1..400)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The model is a sorted set of all keys.
    #[test]
    fn every_search_returns_what_a_sorted_set_would(
        rows in rows(),
        after in proptest::option::of(-22..22_i64),
        before in proptest::option::of(-22..22_i64),
        limit in 1..40_usize,
        segment_bytes in 200..4_000_u32,
        thread: bool,
        limits_seed: Option<u64>,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let maintenance = if thread { MaintenanceMode::Background } else { MaintenanceMode::Inline };
        let limits = limits_seed.map_or(SMALL.limits, crate::random::tiny_ledger_limits);
        let options = Options { segment_bytes, maintenance, limits, ..SMALL };
        let mut ledger = Ledger::open(&dir.path().join("ledger"), options).unwrap();
        let mut model = BTreeSet::new();
        for (index, (uid, scheduled_at, run)) in (1..).zip(rows) {
            ledger.append(index, &[format!("{uid} {scheduled_at} {run}")]).unwrap();
            model.insert(Key { uid, scheduled_at, run, position: Position::new(index, 0) });
        }
        let (history, window) = (History::new(ledger.reader()), Window { after, before });
        for uid in [0, 1, 2, 3, 1 << 62] {
            let is_in = |key: &&Key| {
                key.uid == uid
                    && after.is_none_or(|after| key.scheduled_at > after)
                    && before.is_none_or(|before| key.scheduled_at < before)
            };
            let expected: Vec<Key> = model.iter().filter(is_in).copied().collect();
            let keys = |scan: Scan<'_>| scan.take(limit).map(|entry| entry.unwrap().key).collect::<Vec<_>>();
            let first = history.scan(uid, window, Order::Ascending).first().unwrap();
            prop_assert_eq!(first.map(|entry| entry.key), expected.first().copied());
            let up = keys(history.scan(uid, window, Order::Ascending));
            prop_assert_eq!(&up, &expected.iter().copied().take(limit).collect::<Vec<_>>());
            let down = keys(history.scan(uid, window, Order::Descending));
            prop_assert_eq!(&down, &expected.iter().rev().copied().take(limit).collect::<Vec<_>>());
            if let Some(last) = down.last() {
                let next = keys(history.scan(uid, window, Order::Descending).after(*last));
                prop_assert_eq!(next, expected.iter().rev().copied().skip(limit).take(limit).collect::<Vec<_>>());
            }
        }
    }
}
