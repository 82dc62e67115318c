//! Damaged snapshots and Raft logs: a node never starts from a file that it cannot read, nor with a truncated log.

use std::fs;
use std::path::{Path, PathBuf};

use crate::cluster::disk_damage::files::{change, cut, flip, size, snapshots};
use crate::cluster::disk_damage::harness::{Harness, Recovery};

/// Logged if the log does not have what was synced.
const LOG: &str = "log is damaged (";

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_raft_log_is_rebuilt_and_never_truncated() {
    let mut harness = Harness::begin(100).await;
    type Harm = (&'static str, fn(&Path));
    let harms: [Harm; 5] = [
        ("a flipped byte in the last synced data", |data| flip(&db(data), sync(data, 0))),
        ("a flipped byte before that", |data| flip(&db(data), sync(data, 20))),
        ("a log that was cut off", |data| cut(&db(data), sync(data, 0))),
        ("a missing log", |data| fs::remove_file(db(data)).unwrap()),
        ("a log whose own configuration is damaged", |data| {
            change(&data.join("log/conf"), |bytes| bytes.fill(0xa5));
        }),
    ];
    for (n, (name, harm)) in harms.into_iter().enumerate() {
        // A node that was just rebuilt counts its syncs from the start.
        harness.wait_data("enough syncs", |data| last_sync(data) > 20).await;
        harness.damage(name, n % 2 == 0, harm, Recovery::Rebuilt(&[LOG])).await;
    }
    harness.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_snapshot_falls_back_to_the_previous_one() {
    let mut harness = Harness::begin(100).await;
    harness.wait_data("two images", |data| snapshots(data).len() == 2).await;
    let body = |snapshot: &Path| flip(snapshot, size(snapshot) / 2);
    let newest = |data: &Path| body(snapshots(data).last().unwrap());
    let passed = "a snapshot is damaged, trying the previous one";
    for leads in [true, false] {
        harness.damage("a damaged image", leads, newest, Recovery::Healed(passed)).await;
    }
    let every = |data: &Path| snapshots(data).iter().for_each(|snapshot| body(snapshot));
    harness
        .damage("all images damaged, and the log reaches back", true, every, Recovery::Healed(passed))
        .await;
    let remove = |data: &Path| fs::remove_dir_all(data.join("snapshots")).unwrap();
    harness
        .damage("missing images", false, remove, Recovery::Rebuilt(&["a part of the data is missing"]))
        .await;
    harness.check().await;
}

fn db(data: &Path) -> PathBuf {
    data.join("log/db")
}

/// Returns the number of the last sync, which is at byte 6 of the file `promised`, in little endian.
fn last_sync(data: &Path) -> u64 {
    let note = fs::read(data.join("log/promised")).unwrap();
    u64::from_le_bytes(note[6..14].try_into().unwrap())
}

/// Returns the offset of the first copy of the last sync number. sled may write it again later. Damage elsewhere may
/// affect bytes that are unused or not synced yet.
fn sync(data: &Path, before: u64) -> usize {
    // In the log, the number follows one byte for the kind and two for the schema.
    let mut wanted = vec![3, 1, 0];
    wanted.extend((last_sync(data) - before).to_le_bytes());
    let bytes = fs::read(db(data)).unwrap();
    bytes.windows(wanted.len()).position(|window| window == wanted).unwrap()
}
