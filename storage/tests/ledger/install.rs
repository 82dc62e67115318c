//! Installs a peer's ledger together with its snapshot. A crash at any moment leaves both or neither.

use campanile_storage::ledger::{Install, Staged};

use super::*;

/// Returns a peer's ledger with the entries 1 to 399, some of them dropped by retention, and our own with 1 to 49.
fn two(dir: &Path) -> (Ledger, Ledger) {
    let mut peer = open(&dir.join("peer"));
    fill(&mut peer, 1..400);
    peer.drop_prefix(100);
    let mut ours = open(&dir.join("ours"));
    fill(&mut ours, 1..50);
    ours.sync().unwrap();
    (peer, ours)
}

/// Receives all rows in the peer's files.
fn receive(peer: &Ledger, dir: &Path) -> Staged {
    let reader = peer.reader();
    let mut install = Install::begin(dir, SMALL, reader.base()).unwrap();
    stored_rows(peer, 0).chunks(33).for_each(|page| install.push(page).unwrap());
    assert_eq!(install.head(), peer.head());
    install.stage().unwrap()
}

#[test]
fn an_adopted_ledger_has_the_peers_rows_and_readers_continue() {
    let dir = tempfile::tempdir().unwrap();
    let (mut peer, mut ours) = two(dir.path());
    let reader = ours.reader();
    let staged = receive(&peer, &dir.path().join("ours"));
    assert_eq!(contents(&reader.read(None, usize::MAX, usize::MAX).unwrap()), expected(1..50));
    assert_eq!(ours.adopt(staged).unwrap(), peer.head());
    // The copy includes rows that retention hides, because the chain starts there. The state sets the floor again.
    assert_eq!(ours.reader().base(), peer.reader().base());
    ours.drop_prefix(100);
    assert_eq!(all_rows(&ours), all_rows(&peer));
    assert_eq!(reader.head(), peer.head());
    fill(&mut ours, 400..500);
    fill(&mut peer, 400..500);
    assert_eq!(ours.head(), peer.head());
    drop(ours);
    assert_eq!(checked_at(&dir.path().join("ours")), peer.head());
    assert_eq!(names(dir.path()), ["ours", "ours.lock", "peer", "peer.lock"]);
}

#[test]
fn a_staged_ledger_that_is_not_adopted_can_be_discarded() {
    let dir = tempfile::tempdir().unwrap();
    let (peer, ours) = two(dir.path());
    let _declined = receive(&peer, &dir.path().join("ours"));
    Install::discard(&dir.path().join("ours")).unwrap();
    assert_eq!(names(dir.path()), ["ours", "ours.lock", "peer", "peer.lock"]);
    assert_eq!(contents(&all_rows(&ours)), expected(1..50));
}

#[test]
fn a_row_that_is_not_the_next_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (peer, _ours) = two(dir.path());
    let rows = all_rows(&peer);
    let base = Head { position: None, ..Head::default() };
    let mut install = Install::begin(&dir.path().join("ours"), SMALL, base).unwrap();
    assert!(install.push(&rows[1..2]).is_err(), "a wrong first row");
    let mut own = open(&dir.path().join("own"));
    fill(&mut own, 1..30);
    let rows = all_rows(&own);
    let mut install = Install::begin(&dir.path().join("ours"), SMALL, base).unwrap();
    install.push(&rows[..5]).unwrap();
    assert!(install.push(&rows[6..7]).is_err(), "a gap");
    let mut install = Install::begin(&dir.path().join("ours"), SMALL, base).unwrap();
    install.push(&rows[..5]).unwrap();
    let forged = Row { body: b"forged".to_vec().into(), ..rows[5].clone() };
    assert!(install.push(&[forged]).is_err(), "a changed body");
}

#[test]
fn a_crash_before_the_image_is_durable_leaves_the_old_ledger() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ours");
    let (peer, ours) = two(dir.path());
    let old = ours.head();
    let peer = reopened(peer, &dir.path().join("peer"));
    let _staged = receive(&peer, &path);
    drop(ours);
    let ours = Ledger::open_at(&path, SMALL, &old).unwrap();
    assert_eq!(contents(&all_rows(&ours)), expected(1..50));
    assert_eq!(names(dir.path()), ["ours", "ours.lock", "peer", "peer.lock"]);
}

#[test]
fn a_crash_after_the_image_is_durable_completes_the_install() {
    type Crash = (&'static str, fn(&Path));
    let crashes: [Crash; 3] = [
        ("before the first rename", |_| {}),
        ("between the renames", |dir| {
            std::fs::rename(dir.join("ours"), dir.join("ours.old")).unwrap();
        }),
        ("before the old one is removed", |dir| {
            std::fs::rename(dir.join("ours"), dir.join("ours.old")).unwrap();
            std::fs::rename(dir.join("ours.ready"), dir.join("ours")).unwrap();
        }),
    ];
    for (name, crash) in crashes {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ours");
        let (peer, ours) = two(dir.path());
        let peer = reopened(peer, &dir.path().join("peer"));
        let image = receive(&peer, &path).head();
        drop(ours);
        crash(dir.path());
        let ours = Ledger::open_at(&path, SMALL, &image).unwrap();
        assert_eq!(all_rows(&ours), all_rows(&peer), "{name}");
        assert_eq!(names(dir.path()), ["ours", "ours.lock", "peer", "peer.lock"], "{name}");
    }
}

#[test]
fn an_install_of_a_ledger_without_rows_keeps_its_head() {
    let dir = tempfile::tempdir().unwrap();
    let (mut peer, mut ours) = two(dir.path());
    peer.drop_prefix(u64::MAX);
    let head = peer.head();
    let staged = Install::begin(&dir.path().join("ours"), SMALL, head).unwrap().stage().unwrap();
    assert_eq!(ours.adopt(staged).unwrap(), head);
    drop(ours);
    let mut ours = Ledger::open_at(&dir.path().join("ours"), SMALL, &head).unwrap();
    fill(&mut ours, 400..420);
    fill(&mut peer, 400..420);
    assert_eq!(ours.head(), peer.head());
}

/// Closes and reopens the ledger, which resets the floor.
fn reopened(ledger: Ledger, path: &Path) -> Ledger {
    drop(ledger);
    open(path)
}

fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn an_entry_received_in_pages_gives_the_same_records_as_at_the_peer() {
    let dir = tempfile::tempdir().unwrap();
    let mut peer = open(&dir.path().join("peer"));
    fill(&mut peer, 1..10);
    for index in 10..15 {
        peer.append(index, &(0..200).map(|n| body(index, n)).collect::<Vec<_>>()).unwrap();
    }
    fill(&mut peer, 15..20);
    let ours = dir.path().join("ours");
    let mut ledger = open(&ours);
    // With 33 rows per page, most pages end inside a record.
    let staged = receive(&peer, &ours);
    assert_eq!(ledger.adopt(staged).unwrap(), peer.head());
    assert_eq!(all_rows(&ledger), all_rows(&peer));
    drop(ledger);
    assert_eq!(checked_at(&ours), peer.head());
}

/// Pushes the rows of the peer after those that the install has, at most `limit`.
fn push_next(install: &mut Install, peer: &Ledger, limit: usize) {
    let rows = peer.reader().read(install.head().position, limit, usize::MAX).unwrap();
    install.push(&rows).unwrap();
}

#[test]
fn an_install_continues_after_the_rows_that_the_node_has_also_after_a_restart() {
    // The own rows end in the first segment, in a later one, or not at all.
    for (own_end, interrupted_after) in [(1, 333), (5, 100), (200, 101), (200, 102), (200, 0), (400, 0)] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ours");
        let (mut peer, mut ours) = (open(&dir.path().join("peer")), open(&path));
        fill(&mut peer, 1..400);
        fill(&mut ours, 1..own_end);
        let (base, end, own) = (peer.reader().base(), peer.head(), ours.sync().unwrap());
        let furthest = |ours: &Ledger| {
            Install::resume_points(&ours.reader(), SMALL, base, end).unwrap().first().copied().unwrap_or(base)
        };
        assert_eq!(furthest(&ours), own);
        let mut install = Install::resume(&ours.reader(), SMALL, base, own).unwrap();
        push_next(&mut install, &peer, interrupted_after);
        let received = install.head();
        drop((install, ours));

        let mut ours = Ledger::open_at(&path, SMALL, &own).unwrap();
        let from = furthest(&ours);
        assert!(from.rows + 6 >= received.rows, "at most two entries are lost: {from:?} of {received:?}");
        let mut install = Install::resume(&ours.reader(), SMALL, base, from).unwrap();
        push_next(&mut install, &peer, usize::MAX);
        let staged = install.stage().unwrap();
        assert_eq!(checked(&ours), own, "the ledger in use is unchanged");
        assert_eq!(ours.adopt(staged).unwrap(), end);
        fill(&mut ours, 400..450);
        fill(&mut peer, 400..450);
        assert_eq!(all_rows(&ours), all_rows(&peer));
        drop(ours);
        assert_eq!(checked_at(&path), peer.head());
        assert_eq!(names(dir.path()), ["ours", "ours.lock", "peer", "peer.lock"]);
    }
}

#[test]
fn received_rows_are_useless_once_the_rows_before_them_are_gone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ours");
    let (mut peer, mut ours) = (open(&dir.path().join("peer")), open(&path));
    fill(&mut peer, 1..400);
    fill(&mut ours, 1..50);
    let in_snapshot = ours.sync().unwrap();
    fill(&mut ours, 50..100);
    let (base, end, own) = (peer.reader().base(), peer.head(), ours.head());
    let mut install = Install::resume(&ours.reader(), SMALL, base, own).unwrap();
    push_next(&mut install, &peer, 200);
    drop((install, ours));

    let ours = Ledger::open_at(&path, SMALL, &in_snapshot).unwrap();
    assert_eq!(Install::resume_points(&ours.reader(), SMALL, base, end).unwrap(), [in_snapshot]);
    assert!(Install::resume(&ours.reader(), SMALL, base, own).is_err());
}
