//! Golden bytes of the log on disk. Every later version must read them.
//!
//! A change here is a change of the format: it needs a new format number, and a reader for the old one.

use std::path::Path;

use bytes::Bytes;
use campanile_storage::log::{LogStore, SledLog};

use super::raw;

/// Keys and values as hexadecimal text, in the order of the keys.
const GOLDEN: [(&str, &str); 6] = [
    // "m/committed", "m/vote": the bytes as they were given.
    ("6d2f636f6d6d6974746564", "636f6d6d6974746564"),
    // "m/format": log meta, schema 1, the number 1 as u16.
    ("6d2f666f726d6174", "0301000100"),
    // "m/purged": log meta, schema 1, index 257 as u64, then length and bytes of what was stored with it.
    ("6d2f707572676564", concat!("030100", "0101000000000000", "0100000000000000", "6d")),
    // "m/syncs": log meta, schema 1, the number of syncs as u64. An older version ignores this key and leaves it in
    // place. A log without it makes no promise about its syncs. Both versions can therefore write to one log in turn,
    // and the format number is still 1.
    ("6d2f73796e6373", concat!("030100", "0100000000000000")),
    ("6d2f766f7465", "766f7465"),
    // "r", index 259 big endian: the run of all three entries. Each is encrypted, and 28 bytes longer than before;
    // `sled/keys.rs` tests that format. Its length as u32 comes first.
    ("720000000000000103", "32 + 3 bytes, 32 + 3 bytes, 32 + 5 bytes"),
];

#[test]
fn the_keys_and_values_on_disk_never_change() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = SledLog::open(dir.path()).unwrap();
    let entries = [(257, "one"), (258, "two"), (259, "three")];
    log.append_batch(&entries.map(|(index, bytes)| (index, Bytes::from(bytes)))).unwrap();
    log.save_vote(b"vote").unwrap();
    log.save_committed(b"committed").unwrap();
    log.purge_to(257, b"m").unwrap();
    log.purge_step(16).unwrap();
    log.sync().unwrap();
    drop(log);
    assert_eq!(rows(dir.path()), GOLDEN.map(|(key, value)| (key.to_owned(), value.to_owned())));
}

fn rows(dir: &Path) -> Vec<(String, String)> {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let row = |key: &[u8], value: &[u8]| match key[0] {
        b'r' => (hex(key), lengths(value).join(", ")),
        _ => (hex(key), hex(value)),
    };
    raw(dir).iter().map(|found| found.unwrap()).map(|(key, value)| row(&key, &value)).collect()
}

/// Describes the entries of a run.
fn lengths(run: &[u8]) -> Vec<String> {
    let Some((length, rest)) = run.split_first_chunk() else { return Vec::new() };
    let length = u32::from_le_bytes(*length) as usize;
    let entry = format!("32 + {} bytes", length - 28);
    [vec![entry], lengths(&rest[length..])].concat()
}
