//! Snapshot files: saving, reading, cleanup, damage, and golden bytes.

use std::os::unix::fs::PermissionsExt;

use campanile_storage::{
    CodecError, Kind, StorageError,
    snapshot::{SnapshotDir, SnapshotFile},
};

use super::change;

fn loaded(file: Option<SnapshotFile>) -> Option<SnapshotFile<Vec<u8>>> {
    file.map(|file| file.load().unwrap())
}

fn image(index: u64) -> SnapshotFile<Vec<u8>> {
    SnapshotFile { index, meta: format!("meta {index}").into_bytes(), body: vec![index as u8; 100] }
}

fn save(images: &SnapshotDir, index: u64) {
    let SnapshotFile { meta, body, .. } = image(index);
    images.save(index, &meta, &body).unwrap();
}

#[test]
fn the_newest_image_is_read_and_the_newest_two_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(&dir.path().join("snapshots")).unwrap();
    assert_eq!(loaded(images.latest().unwrap().snapshot), None);
    for index in [9, 10, 200, 1000] {
        save(&images, index);
        assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(index)));
    }
    assert_eq!(images.indexes().unwrap(), [200, 1000]);
    assert!(images.path(1000).is_file());
}

#[test]
fn old_images_are_removed_and_only_the_owner_can_read_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 5);
    save(&images, 9);
    images.remove_before(9).unwrap();
    assert_eq!(images.indexes().unwrap(), [9]);
    assert_eq!(images.path(9).metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn an_image_may_be_empty_or_saved_again() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    images.save(0, &[], &[]).unwrap();
    assert_eq!(
        loaded(images.latest().unwrap().snapshot),
        Some(SnapshotFile { index: 0, meta: vec![], body: vec![] })
    );
    save(&images, 0);
    assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(0)));
    assert_eq!(images.indexes().unwrap(), [0]);
}

#[test]
fn a_damaged_image_is_reported_and_the_older_one_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 1);
    save(&images, 2);
    let newest = images.path(2);
    let clean = std::fs::read(&newest).unwrap();
    for at in 0..clean.len() {
        change(&newest, |bytes| bytes[at] ^= 0x04);
        match images.latest() {
            Ok(found) => {
                assert_eq!(loaded(found.snapshot), Some(image(1)), "byte {at}");
                assert!(
                    matches!(&found.damaged[..], [StorageError::Corrupt { path, .. }] if *path == newest)
                );
            }
            // The version is read before the checksum.
            Err(StorageError::TooNew { .. }) => assert!((8..10).contains(&at), "byte {at}"),
            Err(other) => panic!("byte {at}: {other}"),
        }
        std::fs::write(&newest, &clean).unwrap();
    }
    for len in 0..clean.len() {
        change(&newest, |bytes| bytes.truncate(len));
        assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(1)), "{len} bytes");
        std::fs::write(&newest, &clean).unwrap();
    }
    std::fs::rename(images.path(2), images.path(3)).unwrap();
    assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(1)), "under another name");
}

#[test]
fn all_damage_is_reported_if_no_image_is_readable() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    for index in [1, 2] {
        save(&images, index);
        change(&images.path(index), |bytes| bytes.truncate(20));
    }
    let found = images.latest().unwrap();
    assert_eq!((loaded(found.snapshot), found.damaged.len()), (None, 2));
}

#[test]
fn an_interrupted_save_is_neither_read_nor_left_behind() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 5);
    let unfinished = dir.path().join("snapshot-00000000000000000009.snap.tmp");
    std::fs::write(&unfinished, b"half").unwrap();
    assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(5)));
    let images = SnapshotDir::open(dir.path()).unwrap();
    assert!(!unfinished.exists());
    assert_eq!(images.indexes().unwrap(), [5]);
}

#[test]
fn the_image_format_is_unchanged() {
    let golden = concat!(
        // magic, version, index, meta length, body length, checksum; meta; body, checksum
        "434d50494d41470a",
        "0100",
        "0700000000000000",
        "04000000",
        "0500000000000000",
        "63072ccb",
        "6d657461",
        "7374617465",
        "df68db66",
    );
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    let path = images.save(7, b"meta", b"state").unwrap();
    let hex: String = std::fs::read(&path).unwrap().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, golden);
    assert_eq!(path.file_name().unwrap(), "snapshot-00000000000000000007.snap");
}

#[test]
fn a_body_that_cannot_be_encoded_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 1);
    let saved = images.save_with(
        2,
        b"meta",
        |out| {
            std::io::Write::write_all(out, &vec![7; 1 << 20])?;
            Err(std::io::Error::other("too large"))
        },
        |_| Ok(()),
    );
    assert!(format!("{:?}", saved.unwrap_err()).contains("too large"));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(1)));
}

#[test]
fn a_body_that_fails_its_check_replaces_no_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 1);
    save(&images, 2);
    let saved = images.save_with(
        3,
        b"meta",
        |out| std::io::Write::write_all(out, b"the body"),
        |body| {
            let why = std::io::read_to_string(body)?;
            Err(std::io::Error::other(CodecError::Malformed { kind: Kind::Snapshot, why }))
        },
    );
    let expected = CodecError::Malformed { kind: Kind::Snapshot, why: "the body".into() };
    assert!(matches!(&saved, Err(StorageError::Codec(error)) if *error == expected), "{saved:?}");
    assert_eq!(images.indexes().unwrap(), [1, 2]);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn a_received_image_counts_only_once_it_is_persisted() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    let SnapshotFile { index, meta, body } = image(3);
    drop(images.receive(index, &meta, &mut &body[..]).unwrap());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    let staged = images.receive(index, &meta, &mut &body[..]).unwrap();
    assert_eq!(std::io::read_to_string(staged.body().unwrap()).unwrap().as_bytes(), body);
    assert!(images.indexes().unwrap().is_empty());
    staged.persist().unwrap();
    assert_eq!(loaded(images.latest().unwrap().snapshot), Some(image(3)));
}

#[test]
fn an_open_image_stays_readable_when_newer_ones_replace_it() {
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    save(&images, 1);
    let open = images.latest().unwrap().snapshot;
    (2..=4).for_each(|index| save(&images, index));
    assert_eq!(loaded(open), Some(image(1)));
}
