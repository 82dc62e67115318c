//! Dropping old rows from the start of the ledger.

use campanile_storage::ledger::Position;

use super::*;

#[test]
fn a_dropped_prefix_is_hidden_at_once_and_its_whole_segments_are_unlinked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger");
    let mut ledger = open(&path);
    fill(&mut ledger, 1..400);
    let (head, held) = (ledger.head(), ledger.reader().size_on_disk());
    let freed = ledger.drop_prefix(201);
    let reader = ledger.reader();
    assert!(freed > 0);
    assert_eq!(reader.size_on_disk(), held - freed);
    assert_eq!(contents(&all_rows(&ledger)), expected(201..400));
    assert_eq!(reader.first().unwrap(), Some(Position::new(201, 0)));
    assert_eq!(ledger.head(), head);

    assert!(!reader.has_rows_since(None).unwrap());
    assert!(!reader.has_rows_since(Some(Position::new(150, 0))).unwrap());
    assert!(!reader.has_rows_since(Some(Position::new(198, 0))).unwrap());
    assert!(reader.has_rows_since(Some(Position::end_of(200))).unwrap());
    assert!(reader.has_rows_since(head.position).unwrap());
    assert_eq!(reader.find(Position::new(199, 0)).unwrap(), None);

    // Closing waits until the files are removed.
    drop(ledger);
    let ledger = open(&path);
    assert_eq!(ledger.reader().size_on_disk(), held - freed);
    assert!(ledger.reader().base().rows > 0);
    assert_eq!(ledger.head(), head);
    assert_eq!(checked(&ledger), head);
}

#[test]
fn nothing_is_dropped_twice_and_the_newest_segment_stays() {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = open(&dir.path().join("ledger"));
    assert_eq!(ledger.drop_prefix(10), 0);
    fill(&mut ledger, 10..400);
    assert!(ledger.drop_prefix(u64::MAX) > 0);
    assert_eq!(ledger.drop_prefix(u64::MAX), 0);
    assert_eq!(ledger.reader().segments().len(), 1);
    assert_eq!(all_rows(&ledger), vec![]);
    assert_eq!(ledger.reader().first().unwrap(), None);
    ledger.append(400, &["row"]).unwrap();
}

#[test]
fn a_ledger_cannot_be_cut_to_a_dropped_position() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger");
    let mut ledger = open(&path);
    fill(&mut ledger, 1..400);
    let [dropped, kept] = [101, 351].map(|index| ledger.reader().head_before(index).unwrap());
    ledger.drop_prefix(300);
    drop(ledger);
    assert!(Ledger::open_at(&path, SMALL, &dropped).is_err());
    assert_eq!(Ledger::open_at(&path, SMALL, &kept).unwrap().head(), kept);
}

#[test]
fn segments_report_their_positions_and_sizes() {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = open(&dir.path().join("ledger"));
    fill(&mut ledger, 1..400);
    let segments = ledger.reader().segments();
    assert_eq!(segments[0].id, 0);
    assert_eq!(segments.last().unwrap().last, ledger.head().position);
    for pair in segments.windows(2) {
        assert_eq!(pair[0].last, pair[1].before.position);
        assert_eq!(pair[1].id, pair[1].before.index() + 1);
        assert!(std::fs::metadata(&pair[0].path).is_ok());
    }
    let bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    assert_eq!(bytes, ledger.reader().size_on_disk());
}

#[test]
fn dropped_rows_leave_the_disk_although_no_segment_gets_full() {
    const KEPT: u64 = 10;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger");
    let mut ledger = Ledger::open(&path, Options { segment_bytes: 1 << 20, ..SMALL }).unwrap();
    for index in 1..60_u64 {
        ledger.append(index, &["row"]).unwrap();
        ledger.drop_prefix(index.saturating_sub(KEPT));
        assert!(ledger.reader().segments().len() <= 2, "at entry {index}");
    }
    let head = ledger.sync().unwrap();
    drop(ledger);
    // Opening the ledger again reveals the hidden rows that are still in its files.
    let stored = all_rows(&Ledger::open_at(&path, SMALL, &head).unwrap()).len() as u64;
    assert!((KEPT + 1..=2 * (KEPT + 1)).contains(&stored), "{stored} rows");
}
