//! Creates a diverged replica: its ledger and its snapshot are consistent, but differ from those of the other nodes.

use std::path::Path;

use campanile_raft::snapshot::SnapshotHeader;
use campanile_storage::ledger::{Ledger, Options, Row};
use campanile_storage::snapshot::SnapshotDir;

/// Flips a bit in the first row of the entry at `index`, and recomputes the hash chain after it and the snapshot. The
/// result looks as if the machine had decided differently there.
pub fn tamper(data: &Path, options: Options, index: u64) {
    let images = SnapshotDir::open(&data.join("snapshots")).unwrap();
    let image = images.latest().unwrap().snapshot.expect("create a snapshot first").load().unwrap();
    let header = SnapshotHeader::from_bytes(&image.meta).unwrap();
    let (dir, other) = (data.join("ledger"), data.join("tampered"));
    let ledger = Ledger::open_at(&dir, options, &header.ledger).unwrap();
    let rows = ledger.reader().read(None, usize::MAX, usize::MAX).unwrap();
    assert!(
        rows.iter().any(|row| row.position.index == index),
        "the snapshot does not include entry {index}"
    );
    drop(ledger);
    let mut tampered = Ledger::open(&other, options).unwrap();
    for entry in rows.chunk_by(|one, next| one.position.index == next.position.index) {
        let bodies: Vec<Vec<u8>> = entry.iter().map(|row| body(row, index)).collect();
        tampered.append(entry[0].position.index, &bodies).unwrap();
    }
    tampered.sync().unwrap();
    let head = tampered.head();
    drop(tampered);
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&other, &dir).unwrap();
    let header = SnapshotHeader { ledger: head, ..header };
    images.save(image.index, &header.to_bytes(), &image.body).unwrap();
}

fn body(row: &Row, index: u64) -> Vec<u8> {
    let mut body = row.body.to_vec();
    if row.position.index == index && row.position.n == 0 {
        *body.last_mut().unwrap() ^= 1;
    }
    body
}
