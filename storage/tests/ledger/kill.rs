//! Kills a writing process with `kill -9`. The ledger always reopens and keeps every acknowledged row, and a replay
//! restores the rest.

use std::{
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Command, Stdio},
    sync::mpsc::sync_channel,
    time::{Duration, Instant},
};

use campanile_testkit::seed::{Seed, env_number};

use super::*;

const DIR: &str = "CAMPANILE_LEDGER_KILL_DIR";

/// Does nothing unless the test below starts it as its child. Opens the ledger at the head in the `image` file,
/// appends, syncs every 50 entries, and prints the durable index.
#[test]
fn child_that_appends_until_it_is_killed() {
    let Some(dir) = std::env::var_os(DIR).map(PathBuf::from) else { return };
    let head = read_image(&dir);
    let mut ledger = Ledger::open_at(&dir.join("ledger"), SMALL, &head).unwrap();
    let mut out = std::io::stdout();
    for index in head.index() + 1.. {
        let end = ledger.append(index, &entry(index)).unwrap();
        writeln!(out, "appended {}", end.index()).unwrap();
        if index % 50 == 0 {
            let synced = ledger.sync().unwrap();
            std::fs::write(dir.join("image.tmp"), synced.to_bytes()).unwrap();
            std::fs::rename(dir.join("image.tmp"), dir.join("image")).unwrap();
        }
        out.flush().unwrap();
    }
}

#[test]
fn a_killed_writer_loses_nothing_that_was_appended_and_the_chain_holds() {
    let mut rng = Seed::from_environment().rng("kills");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger");
    for kill in 0..env_number("KILLS", 20) {
        let acknowledged = run_and_kill(dir.path(), rng.between(Duration::ZERO, Duration::from_millis(60)));
        let image = read_image(dir.path());
        let ledger = open(&path);
        assert!(ledger.head().index() >= acknowledged, "kill {kill}: {acknowledged} was acknowledged");
        // The last entry may be incomplete. All earlier ones, and all up to the snapshot, are complete.
        let whole = ledger.head().index().saturating_sub(1).max(image.index());
        let end = ledger.reader().head_before(whole + 1).unwrap();
        drop(ledger);
        let ledger = Ledger::open_at(&path, SMALL, &end).unwrap();
        assert_eq!(checked(&ledger), end, "kill {kill}");
        assert_eq!(contents(&all_rows(&ledger)), expected(1..whole + 1), "kill {kill}");
    }
}

/// Starts the child and kills it `after` its first output. One time in four, kills it `after` its start, during the
/// open. Returns the last index that it printed.
fn run_and_kill(dir: &Path, after: Duration) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["ledger::kill::child_that_appends_until_it_is_killed", "--exact", "--nocapture"])
        .env(DIR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // If the channel is full, the child blocks on its pipe.
    let (sender, appended) = sync_channel(1_024);
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let listener = std::thread::spawn(move || {
        // If the kill cuts a line short, the number is smaller, which is a weaker promise.
        let parse = |line: String| line.strip_prefix("appended ").and_then(|index| index.parse().ok());
        lines.map_while(Result::ok).filter_map(parse).try_for_each(|index: u64| sender.send(index))
    });
    let mut acknowledged = 0;
    if !after.as_micros().is_multiple_of(4) {
        acknowledged = appended.recv_timeout(Duration::from_secs(60)).unwrap();
    }
    let deadline = Instant::now() + after;
    while let Ok(index) = appended.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        acknowledged = index;
    }
    child.kill().unwrap();
    acknowledged = appended.iter().last().unwrap_or(acknowledged);
    listener.join().unwrap().unwrap();
    assert_eq!(child.wait().unwrap().code(), None, "the child exited, so it had an error");
    acknowledged
}

fn read_image(dir: &Path) -> Head {
    match std::fs::read(dir.join("image")) {
        Ok(bytes) => Head::from_bytes(&bytes.try_into().unwrap()).unwrap(),
        Err(_) => Head::default(),
    }
}
