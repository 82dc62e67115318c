//! Checks every byte of a segment: flipped, missing, or changed under a valid checksum. Also tests the scan that
//! continues after an error.

use campanile_storage::ledger::{ChainErrorKind, LedgerReader, Position, RecordError, ScannedRow};

use super::*;

/// Number of bytes before the first record of a segment.
const HEADER: usize = 59;

/// Creates a closed ledger in one segment with the entries 1 to 29, one of them with many rows. Returns its file and
/// all rows.
fn one_segment(dir: &Path) -> (PathBuf, Vec<Row>) {
    let path = dir.join("ledger");
    let options =
        Options { segment_bytes: 1 << 20, maintenance: MaintenanceMode::Inline, ..Options::default() };
    let mut ledger = Ledger::open(&path, options).unwrap();
    fill(&mut ledger, 1..20);
    ledger.append(20, &(0..70).map(|n| body(20, n)).collect::<Vec<_>>()).unwrap();
    fill(&mut ledger, 21..30);
    let rows = all_rows(&ledger);
    (path.join("00000000000000000000.segment"), rows)
}

fn scanned(reader: &LedgerReader) -> Vec<ScannedRow> {
    let mut scan = reader.scan();
    std::iter::from_fn(move || scan.next_row().unwrap()).collect()
}

fn errors(scanned: &[ScannedRow]) -> Vec<(Position, RecordError)> {
    let error_of = |item: &ScannedRow| Some((item.row.position, item.flaw.clone()?));
    scanned.iter().filter_map(error_of).collect()
}

#[test]
#[ignore = "slow"]
fn every_flipped_byte_of_a_segment_is_found_at_or_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let (file, _) = one_segment(dir.path());
    let clean = std::fs::read(&file).unwrap();
    let flip = |at: usize| {
        let mut bytes = clean.clone();
        bytes[at] ^= 0x04;
        std::fs::write(&file, &bytes).unwrap();
    };
    for at in 0..HEADER {
        flip(at);
        assert!(Ledger::open(file.parent().unwrap(), SMALL).is_err(), "byte {at} was not detected");
    }
    std::fs::write(&file, &clean).unwrap();
    let ledger = open(file.parent().unwrap());
    for at in HEADER..clean.len() {
        flip(at);
        let broken = broken(&ledger);
        assert!(broken.offset as usize <= at, "byte {at}: {broken}");
    }
}

#[test]
fn every_cut_of_a_tail_leaves_only_whole_records() {
    let dir = tempfile::tempdir().unwrap();
    let (file, rows) = one_segment(dir.path());
    let clean = std::fs::read(&file).unwrap();
    let options =
        Options { segment_bytes: 1 << 20, maintenance: MaintenanceMode::Inline, ..Options::default() };
    let mut lengths = std::collections::BTreeSet::new();
    for len in (HEADER..clean.len()).rev().step_by(7) {
        std::fs::write(&file, &clean[..len]).unwrap();
        let ledger = Ledger::open(file.parent().unwrap(), options).unwrap();
        let kept = all_rows(&ledger);
        assert!(rows.starts_with(&kept), "cut to {len} bytes");
        assert_eq!(ledger.torn_tail().is_none(), ledger.reader().size_on_disk() == len as u64);
        lengths.insert(kept.len());
    }
    // 25 entries have rows, and one takes two records. A cut keeps between none and all but the last of these 26
    // records.
    assert!(lengths.len() > 20 && lengths.len() <= 26, "{lengths:?}");
}

#[test]
fn a_row_changed_under_a_valid_checksum_is_reported_once() {
    let dir = tempfile::tempdir().unwrap();
    let (file, rows) = one_segment(dir.path());
    let mut bytes = std::fs::read(&file).unwrap();
    let (start, end) = record_with(&bytes, b"entry 8 row 0");
    let at = bytes.windows(13).position(|window| window == b"entry 8 row 0").unwrap();
    bytes[at] = b'E';
    let crc = crc32c::crc32c(&bytes[start + 4..end]);
    bytes[start..start + 4].copy_from_slice(&crc.to_le_bytes());

    let ledger = open(file.parent().unwrap());
    std::fs::write(&file, &bytes).unwrap();
    let behind = Position::new(9, 0);
    let found = scanned(&ledger.reader());
    assert_eq!(found.len(), rows.len());
    assert_eq!(errors(&found), [(behind, RecordError::Hash(behind))]);
}

#[test]
fn a_changed_last_record_is_detected_by_the_head() {
    let dir = tempfile::tempdir().unwrap();
    let (file, _) = one_segment(dir.path());
    let ledger = Ledger::open(file.parent().unwrap(), SMALL).unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    let (start, end) = record_with(&bytes, b"entry 29 row 0");
    *bytes.last_mut().unwrap() ^= 1;
    let crc = crc32c::crc32c(&bytes[start + 4..end]);
    bytes[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    std::fs::write(&file, &bytes).unwrap();
    let broken = broken(&ledger);
    let end = ledger.head().position.unwrap();
    assert!(matches!(broken.why, ChainErrorKind::Record(RecordError::Hash(at)) if at == end), "{broken:?}");
}

/// Returns the range of the record that contains this text. In these files, the length of a record takes one or two
/// bytes, from its fifth byte.
fn record_with(bytes: &[u8], text: &[u8]) -> (usize, usize) {
    let at = bytes.windows(text.len()).position(|window| window == text).unwrap();
    let mut start = HEADER;
    loop {
        let low = bytes[start + 4] as usize;
        let (wide, len) =
            if low < 128 { (1, low) } else { (2, (low & 127) | (bytes[start + 5] as usize) << 7) };
        let end = start + 4 + wide + len;
        if at < end {
            return (start, end);
        }
        start = end;
    }
}

#[test]
fn a_scan_reads_the_rows_that_existed_at_its_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = open(&dir.path().join("ledger"));
    fill(&mut ledger, 1..300);
    let rows = all_rows(&ledger);
    let head = ledger.head();
    let mut scan = ledger.reader().scan();
    assert_eq!((scan.base(), scan.end()), (Default::default(), head));
    let mut read = vec![scan.next_row().unwrap().unwrap().row];
    fill(&mut ledger, 300..400);
    ledger.drop_prefix(350);
    while let Some(next) = scan.next_row().unwrap() {
        assert_eq!(next.flaw, None);
        read.push(next.row);
    }
    assert!(read == rows && scan.head() == head);

    // A new scan starts at a segment boundary, which is before the floor.
    let scan = ledger.reader().scan();
    assert!(scan.base().rows > 0 && scan.base().index() < 350 && scan.floor() == 350);
    let read = scanned(&ledger.reader());
    assert!(errors(&read).is_empty() && read[0].row.position.index > scan.base().index());
    let rows: Vec<Row> = read.into_iter().map(|item| item.row).collect();
    assert_eq!(contents(&rows), expected(scan.base().next_index()..400));
}
