//! Missing, damaged or foreign index files do not change the history. The ledger writes them again.
//!
//! A row of these tests is the text `uid scheduled_at run`, and `entry` has rows for the uids 1 to 3. An index file has
//! blocks of keys, then a trailer that describes them, and last a footer of 8 bytes: the trailer's length and checksum.

use std::{fs, path::PathBuf};

use campanile_storage::ledger::{Head, Install};

use super::*;
use crate::ledger::files_with_extension;

/// The index files in `dir`, oldest first.
fn files(dir: &Path) -> Vec<PathBuf> {
    files_with_extension(&dir.join("ledger"), "index")
}

/// Creates a closed ledger with the entries 1 to 599, with an index file for each segment but the last.
fn closed(dir: &Path) {
    drop(ledger(dir, 600));
    assert!(files(dir).len() > 5, "{:?}", files(dir));
}

/// Opens the ledger in `dir`, and appends nothing.
fn open(dir: &Path) -> Ledger {
    ledger(dir, 0)
}

fn contents(dir: &Path) -> Vec<Vec<u8>> {
    files(dir).iter().map(|path| fs::read(path).unwrap()).collect()
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = at % bytes.len();
    bytes[at] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

#[test]
fn each_closed_segment_has_one_index_file_that_is_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    closed(dir.path());
    let before: Vec<_> =
        files(dir.path()).iter().map(|path| path.metadata().unwrap().modified().unwrap()).collect();
    let segments = fs::read_dir(dir.path().join("ledger")).unwrap().filter(|entry| {
        entry.as_ref().unwrap().path().extension().is_some_and(|extension| extension == "segment")
    });
    assert_eq!(segments.count(), before.len() + 1);
    assert_whole(&open(dir.path()), 1, 600);
    let after: Vec<_> =
        files(dir.path()).iter().map(|path| path.metadata().unwrap().modified().unwrap()).collect();
    assert_eq!(after, before, "no file was written again");
}

#[test]
fn an_unusable_index_file_changes_no_result_and_is_written_again() {
    type Harm = (&'static str, fn(&Path));
    let harms: [Harm; 7] = [
        ("missing", |path| fs::remove_file(path).unwrap()),
        ("empty", |path| fs::write(path, "").unwrap()),
        ("torn", |path| fs::write(path, &fs::read(path).unwrap()[..100]).unwrap()),
        ("a byte of a block", |path| flip(path, 30)),
        ("a byte of the trailer", |path| flip(path, fs::read(path).unwrap().len() - 40)),
        ("a byte of the footer", |path| flip(path, fs::read(path).unwrap().len() - 6)),
        ("of another segment", |path| {
            // Each file is overwritten with the next one, and the last with the first.
            let all = files(path.parent().unwrap().parent().unwrap());
            let next = all.iter().find(|other| other.as_path() > path).unwrap_or(&all[0]);
            fs::copy(next, path).map(drop).unwrap();
        }),
    ];
    for (name, harm) in harms {
        eprintln!("{name}");
        let dir = tempfile::tempdir().unwrap();
        closed(dir.path());
        let good = contents(dir.path());
        files(dir.path()).iter().for_each(|path| harm(path));
        let ledger = open(dir.path());
        assert_whole(&ledger, 1, 600);
        drop(ledger);
        assert!(contents(dir.path()) == good, "{name}: the files are not as before");
    }
}

#[test]
fn the_index_files_of_another_ledger_with_the_same_segment_sizes_are_written_again() {
    let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    closed(ours.path());
    let mut other = open(theirs.path());
    for index in 1..600 {
        let mut rows = entry(index);
        // The uid 4 instead of 1: another key in a row of the same size.
        rows[0].replace_range(..1, "4");
        other.append(index, &rows).unwrap();
    }
    drop(other);
    for (own, foreign) in files(ours.path()).iter().zip(files(theirs.path())) {
        assert_eq!(own.file_name(), foreign.file_name());
        fs::copy(foreign, own).unwrap();
    }
    let ledger = open(ours.path());
    assert_whole(&ledger, 1, 600);
    assert_eq!(scan(&ledger, 4, Window::default(), 9, Order::Ascending), vec![]);
}

#[test]
fn a_file_that_is_damaged_while_the_ledger_is_open_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    closed(dir.path());
    let ledger = open(dir.path());
    assert_whole(&ledger, 1, 600);
    let good = contents(dir.path());
    files(dir.path()).iter().for_each(|path| flip(path, 30));
    assert_whole(&ledger, 1, 600);
    // The first search has found the damage. This one reads what has replaced it.
    assert_whole(&ledger, 1, 600);
    drop(ledger);
    assert!(contents(dir.path()) == good, "the files are not as before");
}

#[test]
fn an_index_file_with_another_key_version_is_written_again() {
    let dir = tempfile::tempdir().unwrap();
    closed(dir.path());
    let other = KeyExtractor {
        version: 2,
        extract: |at, body, keys| keys.extend(extract(at, body).map(|key| Key { uid: key.uid + 10, ..key })),
    };
    let ledger = Ledger::open(&dir.path().join("ledger"), Options { keys: other, ..SMALL }).unwrap();
    assert_eq!(scan(&ledger, 1, Window::default(), 9, Order::Ascending), vec![]);
    assert_eq!(scan(&ledger, 11, Window::default(), 999, Order::Ascending).len(), 599);
}

#[test]
fn the_history_follows_a_ledger_that_was_cut_and_filled_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = ledger(dir.path(), 300);
    let image = first.sync().unwrap();
    fill(&mut first, 300..600);
    drop(first);
    // Smaller segments have other boundaries.
    let options = Options { segment_bytes: 1 << 10, ..SMALL };
    let mut second = Ledger::open_at(&dir.path().join("ledger"), options, &image).unwrap();
    assert_whole(&second, 1, 300);
    fill(&mut second, 300..500);
    assert_whole(&second, 1, 500);
}

#[test]
fn an_installed_ledger_has_its_whole_history_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut ours = Ledger::open(&dir.path().join("ours"), SMALL).unwrap();
    for index in 1..300 {
        ours.append(index, &[format!("9 {index} 0")]).unwrap();
    }
    assert_eq!(firing(&ours, 9, 1, 0).len(), 1);
    let peer = ledger(dir.path(), 500);
    let mut install = Install::begin(&dir.path().join("ours"), SMALL, Head::default()).unwrap();
    install.push(&peer.reader().read(None, usize::MAX, usize::MAX).unwrap()).unwrap();
    ours.adopt(install.stage().unwrap()).unwrap();
    assert_whole(&ours, 1, 500);
    assert_eq!(firing(&ours, 9, 1, 0), vec![]);
    fill(&mut ours, 500..600);
    assert_whole(&ours, 1, 600);
}

#[test]
fn index_files_are_removed_with_their_segments() {
    let dir = tempfile::tempdir().unwrap();
    closed(dir.path());
    let before = files(dir.path()).len();
    let mut ledger = open(dir.path());
    ledger.drop_prefix(400);
    drop(ledger);
    let left = files(dir.path()).len();
    assert!(left > 0 && left < before / 2 + 1, "{left} of {before}");
    // A crash between the two removals can leave an index without its segment, or an unfinished file.
    let stray = files(dir.path())[0].with_file_name(format!("{:020}.index", 7));
    fs::write(&stray, "").unwrap();
    fs::write(stray.with_extension("index-tmp"), "").unwrap();
    drop(Ledger::open(&dir.path().join("ledger"), SMALL).unwrap());
    assert_eq!(files(dir.path()).len(), left);
    assert!(!stray.exists() && !stray.with_extension("index-tmp").exists());
}

/// A change of the index file needs a new version number in its trailer, and new golden bytes. The rows have a re-run, a
/// time before 1970, and a uid with a high bit set (2^62 + 1), as the server uses for keys that are not firings.
#[test]
fn the_index_file_format_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: 100, maintenance: MaintenanceMode::Inline, ..SMALL };
    let mut ledger = Ledger::open(&dir.path().join("ledger"), options).unwrap();
    ledger.append(1, &["1 1000 0", "1 1000 1", "4611686018427387905 -5 0"]).unwrap();
    ledger.append(2, &["2 7 0"]).unwrap();
    let bytes = fs::read(&files(dir.path())[0]).unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, include_str!("../../data/index.hex").trim_end());
}
