//! Damaged ledger segments: an incomplete end is repaired from the log; other damage is detected, and the node is
//! rebuilt from a peer.

use std::path::Path;

use crate::cluster::disk_damage::files::{
    change, cut, flip, log_index, newest, promised, segments, size, snapshots, synced_segments,
};
use crate::cluster::disk_damage::harness::{Harness, Recovery, SOON};

/// Logged when an incomplete end was removed.
const CUT: &str = "truncated the torn tail of the ledger";
/// Logged for a damaged file, before the offset.
const AT_BYTE: &str = ".segment is damaged (at byte ";

#[tokio::test(flavor = "multi_thread")]
async fn torn_ledger_tail_is_repaired_from_the_log() {
    // No snapshot during the test: nothing of the newest segment is guaranteed to be synced, so any part may be
    // incomplete.
    let mut harness = Harness::begin(20_000).await;
    type Tear = (&'static str, fn(&Path));
    let tears: [Tear; 4] = [
        ("bytes cut off", |data| cut(&newest(data), size(&newest(data)) - 3)),
        ("noise behind the end", |data| change(&newest(data), |bytes| bytes.extend([0xa5; 777]))),
        ("zeros behind the end", |data| change(&newest(data), |bytes| bytes.extend([0; 4096]))),
        ("half a record", |data| {
            let (segment, promised) = promised(data);
            let unsynced = if segment == newest(data) { promised } else { 0 };
            cut(&newest(data), (unsynced + size(&newest(data))) / 2 + 1);
            // The middle may be the end of a record. Three more bytes are always the beginning of one.
            change(&newest(data), |bytes| bytes.extend([0xa5; 3]));
        }),
    ];
    for (n, (name, tear)) in tears.into_iter().enumerate() {
        harness.damage(name, n % 2 == 0, tear, Recovery::Healed(CUT)).await;
    }
    harness.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_ledger_is_rebuilt_from_a_peer() {
    let mut harness = Harness::begin(100).await;
    type Harm = (&'static str, fn(&Path));
    let harms: [Harm; 3] = [
        ("a flipped byte before the last sync", |data| {
            let (segment, promised) = promised(data);
            flip(&segment, promised / 2);
        }),
        ("a missing segment in the middle", |data| {
            let synced = synced_segments(data);
            std::fs::remove_file(&synced[synced.len() / 2]).unwrap();
        }),
        ("a segment that ends in the middle", |data| {
            let synced = synced_segments(data);
            let old = synced.last().unwrap();
            cut(old, size(old) / 2);
        }),
    ];
    for (n, (name, harm)) in harms.into_iter().enumerate() {
        // A node repairs unsynced rows from its log, so each damage must be in synced ones.
        harness.wait_data("synced segments", |data| synced_segments(data).len() >= 3).await;
        harness.damage(name, n % 2 == 0, harm, Recovery::Rebuilt(&[AT_BYTE])).await;
    }
    for leads in [false, true] {
        an_old_segment_is_damaged(&mut harness, leads).await;
    }
    harness.check().await;
}

/// A node does not read older segments when it starts. A reader finds the damage and gets an error, and the node stops.
async fn an_old_segment_is_damaged(harness: &mut Harness, leads: bool) {
    let name = "a flipped byte in an old segment";
    // A start writes the rows after its snapshot again, which would undo the damage. A node that was just rebuilt from
    // the log can have such an early snapshot.
    harness
        .wait_data("a snapshot after the segment", |data| {
            let next = segments(data).get(3).map(|segment| log_index(segment));
            next.is_some() && snapshots(data).last().map(|snapshot| log_index(snapshot)) >= next
        })
        .await;
    let harm = |data: &Path| {
        let old = &segments(data)[1];
        flip(old, size(old) / 2);
    };
    let node = harness.damage(name, leads, harm, Recovery::Healed("starting")).await;
    if leads {
        harness.cluster.make_leader(node).await;
    }
    let old = harness.cluster.id_of(node).await;
    let verified = harness.verify(node);
    assert_eq!(verified.code, Some(1), "{name}: {verified}");
    assert!(verified.to_string().contains(AT_BYTE), "{name}: {verified}");
    let ended = harness.cluster.wait_end(node, SOON).await;
    let log = harness.cluster.log_since_last_start(node);
    assert_eq!(ended.code(), Some(1), "{name}: it stops:\n{log}");
    assert!(log.contains(AT_BYTE), "{name}: it must log the reason:\n{log}");
    harness.wait_written(20).await;
    harness.cluster.spawn(node);
    harness.cluster.wait_ready_of(node).await;
    harness.wait_rebuilt(name, node, old).await;
}
