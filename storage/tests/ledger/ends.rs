//! Finds the digest at a past entry, and the positions at which a copy can start.

use campanile_storage::ledger::{Digest, Head};

use super::*;

/// Returns the ledger, and its head after each entry.
fn heads(path: &Path) -> (Ledger, Vec<Head>) {
    let mut ledger = open(path);
    let mut heads = vec![ledger.head()];
    for index in 1..400 {
        fill(&mut ledger, index..index + 1);
        heads.push(ledger.head());
    }
    (ledger, heads)
}

#[test]
fn the_digest_at_every_entry_is_that_of_the_writer() {
    let dir = tempfile::tempdir().unwrap();
    let (ledger, heads) = heads(&dir.path().join("ledger"));
    let reader = ledger.reader();
    for (index, head) in heads.iter().enumerate() {
        assert_eq!(reader.digest_at(index as u64).unwrap(), Some(Digest::from(*head)), "entry {index}");
        assert_eq!(reader.head_before(index as u64 + 1).unwrap(), *head, "entry {index}");
    }
    assert_eq!(reader.head_before(0).unwrap(), Head::default());
    assert_eq!(reader.digest_at(u64::MAX).unwrap(), Some(Digest::from(ledger.head())));
}

#[test]
fn hidden_rows_still_count_and_dropped_rows_do_not() {
    let dir = tempfile::tempdir().unwrap();
    let (mut ledger, heads) = heads(&dir.path().join("ledger"));
    let (reader, held) = (ledger.reader(), ledger.reader().size_on_disk());
    ledger.hide_prefix(201);
    assert_eq!(contents(&all_rows(&ledger)), expected(201..400));
    assert_eq!(reader.size_on_disk(), held, "hidden rows keep their files");
    assert_eq!(reader.digest_at(100).unwrap(), Some(Digest::from(heads[100])));
    for index in 1..402 {
        assert_eq!(contents(&stored_rows(&ledger, index)), expected(index..400));
    }
    assert!(ledger.drop_prefix(201) > 0);
    assert_eq!(reader.digest_at(1).unwrap(), None);
    assert_eq!(reader.head_before(201).unwrap(), heads[200]);
    assert_eq!(reader.head_before(1).unwrap(), reader.base());
}
