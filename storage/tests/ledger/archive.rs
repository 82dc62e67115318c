//! Archives: written data reads back unchanged, and every change of the bytes is detected and reported.

use std::io::{self, Write};

use campanile_storage::{
    StorageError,
    archive::{ArchiveError, ArchiveErrorKind, ArchiveReader, ArchiveWriter},
    ledger::{Hash, Head, Position, RecordError, Row, chain_hash},
};

/// Returns rows that continue the chain from `before`, two per entry.
fn rows(before: Hash, indexes: std::ops::Range<u64>) -> Vec<Row> {
    let mut hash = before;
    let positions = indexes.flat_map(|index| [Position::new(index, 0), Position::new(index, 1)]);
    let chained = positions.map(|position| {
        let body = format!("row {position}").into_bytes();
        hash = chain_hash(&hash, position, &body);
        Row { position, hash, body: body.into() }
    });
    chained.collect()
}

/// An archive with a snapshot and two rows, as version 1 writes it.
const GOLDEN: &[&str] = &[
    // magic, version
    "434d50415243480a",
    "0100",
    // note: kind, length, checksum, payload
    "01040000003a1520ef",
    "6e6f7465",
    // covered: kind, length, checksum, payload
    "02020000005ded8895",
    "6174",
    // snapshot: kind, length, checksum, payload
    "03050000008594b341",
    "696d616765",
    // base: kind, length, checksum, payload
    "042d0000001fa7270c",
    "01060000000000000003000000090909090909090909090909090909092800000000000000a00f000000000000",
    // rows: kind, length, checksum, payload
    "053a000000023dfc25",
    "ac02",
    "00",
    "f23327b4f67452aad2e7fec3d6a34438",
    "09",
    "726f77203330302e30",
    "ac02",
    "01",
    "d004874509b38ced048e0cbb7361adcb",
    "09",
    "726f77203330302e31",
    // end (head, sum): kind, length, checksum, payload
    "064d000000015b7477",
    "012c0100000000000001000000d004874509b38ced048e0cbb7361adcb2a00000000000000cd0f000000000000",
    "6883c22cfb708e4757707a2fb98ee1cfeca4471e1da7e5129489c7a909f2b854",
];

fn base() -> Head {
    Head { position: Some(Position::new(6, 3)), hash: [9; 16], rows: 40, bytes: 4_000 }
}

/// Returns a small archive with every kind of record.
fn small() -> Vec<u8> {
    written(&rows([9; 16], 7..12))
}

fn written(rows: &[Row]) -> Vec<u8> {
    let mut archive = ArchiveWriter::begin(Vec::new(), b"{\"from\":\"a test\"}").unwrap();
    archive.snapshot(b"covered", &b"the image"[..]).unwrap();
    archive.base(base()).unwrap();
    rows.chunks(3).for_each(|page| archive.rows(page).unwrap());
    archive.end().unwrap()
}

fn read(bytes: &[u8]) -> Result<Vec<Row>, ArchiveError> {
    let mut archive = ArchiveReader::open(bytes)?;
    let mut rows = Vec::new();
    while let Some(row) = archive.next_row()? {
        rows.push(row);
    }
    Ok(rows)
}

/// Reads to the end. Returns the number of rows, and the errors on the way.
fn read_on(bytes: &[u8]) -> (usize, Vec<RecordError>) {
    let mut archive = ArchiveReader::open(bytes).unwrap();
    let (mut read, mut errors) = (0, Vec::new());
    while let Some(item) = archive.next_checked_row().unwrap() {
        read += 1;
        errors.extend(item.flaw);
    }
    (read, errors)
}

#[test]
fn a_written_archive_reads_back_unchanged() {
    let rows = rows([9; 16], 7..12);
    let bytes = small();
    let mut archive = ArchiveReader::open(&bytes[..]).unwrap();
    assert_eq!(archive.note(), b"{\"from\":\"a test\"}");
    assert_eq!(archive.snapshot(), Some(("covered".into(), "the image".into())));
    assert_eq!(archive.base(), base());
    for row in &rows {
        assert_eq!(archive.next_row().unwrap().as_ref(), Some(row));
    }
    assert_eq!(archive.next_row().unwrap(), None);
    assert_eq!(archive.next_row().unwrap(), None);
    let head = archive.head();
    assert_eq!((head.position, head.rows), (Some(Position::new(11, 1)), 50));
    assert_eq!(archive.offset(), bytes.len() as u64);
}

#[test]
fn the_archive_format_is_unchanged() {
    let mut archive = ArchiveWriter::begin(Vec::new(), b"note").unwrap();
    archive.snapshot(b"at", &b"image"[..]).unwrap();
    archive.base(base()).unwrap();
    archive.rows(&rows([9; 16], 300..301)).unwrap();
    let bytes = archive.end().unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, GOLDEN.concat());
}

#[test]
fn an_archive_may_have_no_image_no_base_and_no_rows() {
    let bytes = ArchiveWriter::begin(Vec::new(), b"").unwrap().end().unwrap();
    let archive = ArchiveReader::open(&bytes[..]).unwrap();
    assert_eq!((archive.snapshot(), archive.base()), (None, Head::default()));
    assert_eq!(read(&bytes).unwrap(), []);
}

#[test]
fn long_notes_images_and_rows_read_back_whole() {
    let long = vec![7; 3 << 20];
    let body = vec![8; 2 << 20];
    let position = Position::new(1, 0);
    let hash = chain_hash(&Hash::default(), position, &body);
    let row = Row { position, hash, body: body.into() };
    let mut archive = ArchiveWriter::begin(Vec::new(), &long).unwrap();
    archive.snapshot(&long, &long[..]).unwrap();
    archive.rows(std::slice::from_ref(&row)).unwrap();
    let bytes = archive.end().unwrap();
    let archive = ArchiveReader::open(&bytes[..]).unwrap();
    let (covered, image) = archive.snapshot().unwrap();
    assert!(archive.note() == long && covered == long && image == long);
    assert!(read(&bytes).unwrap() == [row]);
}

#[test]
fn every_cut_is_found() {
    let bytes = small();
    for length in 0..bytes.len() {
        let error = read(&bytes[..length]).unwrap_err();
        assert!(matches!(error.fault, ArchiveErrorKind::CutOff), "cut to {length}: {error}");
        assert!(error.offset <= length as u64, "cut to {length}: {error}");
    }
}

#[test]
fn every_changed_bit_is_found() {
    let bytes = small();
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        let error = read(&changed).expect_err(&format!("bit {bit} was not detected"));
        assert!(error.offset <= bit as u64 / 8, "bit {bit}: {error}");
    }
}

#[test]
fn data_after_the_end_is_detected() {
    let mut bytes = small();
    bytes.push(0);
    assert!(matches!(read(&bytes).unwrap_err().fault, ArchiveErrorKind::Trailing));
}

#[test]
fn a_removed_repeated_swapped_or_changed_row_is_reported_and_reading_continues() {
    let good = rows([9; 16], 7..12);
    type Change = (&'static str, fn(&mut Vec<Row>), RecordError);
    let changes: [Change; 5] = [
        ("removed", |rows| drop(rows.remove(2)), RecordError::Order(Position::new(8, 1))),
        ("whole entry removed", |rows| drop(rows.drain(2..4)), RecordError::Hash(Position::new(9, 0))),
        ("put twice", |rows| rows.insert(3, rows[3].clone()), RecordError::Order(Position::new(8, 1))),
        ("swapped", |rows| rows.swap(4, 5), RecordError::Order(Position::new(9, 1))),
        ("changed", |rows| rows[3].body = "another".into(), RecordError::Hash(Position::new(8, 1))),
    ];
    for (name, change, expected) in changes {
        let mut changed = good.clone();
        change(&mut changed);
        let bytes = written(&changed);
        let error = read(&bytes).unwrap_err();
        assert!(
            matches!(&error.fault, ArchiveErrorKind::Row(found) if *found == expected),
            "{name}: {error}"
        );
        let (read, errors) = read_on(&bytes);
        assert_eq!((read, &errors[0]), (changed.len(), &expected), "{name}");
        assert!(errors.len() <= 3, "{name}: {errors:?}");
    }
}

#[test]
fn an_end_record_of_other_rows_is_detected() {
    let good = rows([9; 16], 7..12);
    let whole = written(&good);
    let fewer = written(&good[..8]);
    // Rows are missing, but the end record is that of all rows. It has 9 + 45 + 32 bytes.
    let end = 9 + 45 + 32;
    let joined = [&fewer[..fewer.len() - end], &whole[whole.len() - end..]].concat();
    let error = read(&joined).unwrap_err();
    assert!(matches!(error.fault, ArchiveErrorKind::FileHash), "{error}");
}

#[test]
fn another_file_and_a_newer_archive_give_different_errors() {
    let mut bytes = small();
    assert!(matches!(read(b"what is this?").unwrap_err().fault, ArchiveErrorKind::NotAnArchive));
    bytes[8] = 2;
    assert!(matches!(read(&bytes).unwrap_err().fault, ArchiveErrorKind::TooNew { found: 2, known: 1 }));
}

#[test]
fn reads_after_an_error_return_an_error_again() {
    let bytes = small();
    let mut archive = ArchiveReader::open(&bytes[..bytes.len() - 1]).unwrap();
    while let Ok(Some(_)) = archive.next_row() {}
    assert!(archive.next_row().is_err() && archive.next_checked_row().is_err());
}

/// A disk with space for the given number of bytes.
struct Filling(usize);

impl Write for Filling {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0 == 0 {
            return Err(io::Error::from_raw_os_error(28));
        }
        let taken = bytes.len().min(self.0);
        self.0 -= taken;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_full_disk_is_reported_at_every_position() {
    let write = |capacity| -> Result<(), StorageError> {
        let mut archive = ArchiveWriter::begin(Filling(capacity), b"note")?;
        archive.snapshot(b"covered", &b"the image"[..])?;
        archive.base(base())?;
        archive.rows(&rows([9; 16], 7..12))?;
        archive.end().map(drop)
    };
    let needed = (0..).find(|capacity| write(*capacity).is_ok()).unwrap();
    for capacity in 0..needed {
        assert!(
            matches!(write(capacity), Err(StorageError::NoSpace { .. })),
            "a capacity of {capacity} bytes"
        );
    }
}
