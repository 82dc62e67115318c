//! Tests the log under kills and power cuts, with real processes and real file systems.
//!
//! `make test-all` runs a few. `make crash-tests` runs the full sweep, whose size `KILLS` and `CUTS` set.
//! `SEED=n` repeats the random choices, but the timing of a real machine differs.
//! One test removes the `fdatasync` and asserts that the same power cuts then lose data.

mod child;
pub(crate) mod history;
mod ledger;
mod rig;

use std::{
    io::{self, Write},
    path::Path,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use campanile_storage::{
    StorageError,
    log::{Limits, Log, SledLog},
};
use campanile_testkit::seed::{Seed, env_number, mix};
use child::{MAX_IN_FLIGHT, Running, Sync};
use history::History;
use parking_lot::Mutex;
use rig::{Cache, Shelf, SmallDisk};

/// Allows one power-cut test at a time. In parallel, they would only slow each other down.
static RIG: Mutex<()> = Mutex::new(());

/// Not a test: the entry point of the process that the other tests kill.
#[test]
fn the_process_that_is_killed() {
    child::run_if_child();
}

#[test]
#[ignore = "slow"]
fn a_killed_log_always_reopens_with_everything_acknowledged() {
    let (kills, seed) = (env_number("KILLS", 20), Seed::from_environment().0);
    let dir = tempfile::tempdir().unwrap();
    let mut run =
        Kills { seed, history: History::new(seed), killed: 0, opening: 0, open_duration: Duration::ZERO };
    while run.killed < kills {
        let log = dir.path().join(format!("log-{}", run.killed / 20));
        if !log.exists() {
            // Sometimes use a new log, to hit its creation too.
            run.history = History::new(mix(&[seed, run.killed]));
            run.kill_while_opening(&log, Duration::from_millis(60));
        }
        let acknowledged = run.kill_while_writing(&log);
        // Half of all kills must hit an open. If one comes too late, the next comes sooner.
        let mut within = run.open_duration;
        while run.opening * 2 < run.killed + 1 {
            run.kill_while_opening(&log, within);
            within /= 2;
        }
        check_log(&log, &mut run.history, acknowledged, acknowledged + MAX_IN_FLIGHT)
            .unwrap_or_else(|lost| panic!("seed {seed}, after {} kills: {lost}", run.killed));
    }
    print_line(&format!(
        "{} kills, {} of them during open, seed {seed}: nothing lost",
        run.killed, run.opening
    ));
}

/// The state of a series of kills.
struct Kills {
    seed: u64,
    history: History,
    killed: u64,
    /// Number of kills before the log was open.
    opening: u64,
    /// Duration of the last complete open.
    open_duration: Duration,
}

impl Kills {
    /// Lets a process write for a random time and kills it. Returns the number of operations that it reported as
    /// durable.
    fn kill_while_writing(&mut self, log: &Path) -> u64 {
        let mut writer = Running::writing(log, &self.history, Sync::Full);
        writer.wait_for_opening();
        let started = Instant::now();
        writer.wait_for_opened();
        self.open_duration = started.elapsed();
        thread::sleep(chance(&[self.seed, self.killed], Duration::from_millis(400)));
        writer.kill();
        self.killed += 1;
        writer.acknowledged()
    }

    /// Kills a process, if possible while it opens the log.
    fn kill_while_opening(&mut self, log: &Path, within: Duration) {
        let mut opener = Running::opening(log, Sync::Full);
        opener.wait_for_opening();
        thread::sleep(chance(&[self.seed, self.killed], within));
        opener.kill();
        self.killed += 1;
        self.opening += u64::from(!opener.opened());
    }
}

#[test]
#[ignore = "needs root"]
fn a_power_cut_loses_nothing_acknowledged() {
    let Some(lost) = power_cuts(Sync::Full, env_number("CUTS", 4), 0) else { return };
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

#[test]
#[ignore = "needs root"]
fn the_power_cut_test_detects_a_missing_fdatasync() {
    let Some(lost) = power_cuts(Sync::Skipped, env_number("CUTS", 2), 12) else { return };
    assert!(!lost.is_empty(), "no loss was detected, although the log did not sync");
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_stops_the_log_and_loses_nothing_acknowledged() {
    let _one = RIG.lock();
    if let Some(why) = rig::missing() {
        return print_line(&format!("NOT TESTED: a full disk ({why})"));
    }
    let (disk, seed) = (SmallDisk::new(), Seed::from_environment().0);
    let mut history = History::new(seed);
    let log = Log::open(Box::new(SledLog::open(&disk.log()).unwrap()), Limits::default()).unwrap();
    let (mut acknowledged, mut issued) = (0, 0);
    let error = loop {
        let (sender, results) = mpsc::sync_channel(1);
        history::issue(&log, seed, issued, Box::new(move |result| sender.send(result).unwrap()));
        issued += 1;
        match results.recv_timeout(Duration::from_secs(60)).expect("every write gets a result") {
            Ok(()) => acknowledged = issued,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, StorageError::NoSpace { .. }), "seed {seed}: {error}");
    assert!(log.stats().poisoned && log.read_range(0..1, 1).is_err());
    log.close();
    drop(log);
    disk.drop_ballast();
    check_log(&disk.log(), &mut history, acknowledged, issued)
        .unwrap_or_else(|lost| panic!("seed {seed}: {lost}"));
    print_line(&format!("a disk full after {acknowledged} operations, seed {seed}: nothing lost"));
}

/// Cuts the power `cuts` times, then up to `until_lost` times until data is lost. Returns the losses, or nothing if
/// this machine cannot simulate power cuts.
fn power_cuts(sync: Sync, cuts: u64, until_lost: u64) -> Option<Vec<String>> {
    let _one = RIG.lock();
    if let Some(why) = rig::missing() {
        print_line(&format!("NOT TESTED: power cuts ({why})"));
        return None;
    }
    let seed = Seed::from_environment().0;
    let shelf = Shelf::new();
    let mut lost = Vec::new();
    let mut cut = 0;
    while cut < cuts || (lost.is_empty() && cut < until_lost) {
        let cache = if cut % 2 == 0 { Cache::None } else { Cache::Volatile };
        if let Err(why) = power_cut(&shelf, cache, sync, mix(&[seed, cut])) {
            lost.push(format!("seed {seed}, cut {cut}, cache {cache:?}: {why}"));
        }
        cut += 1;
    }
    print_line(&format!("{cut} power cuts, sync {sync:?}, seed {seed}: {} lost something", lost.len()));
    lost.iter().for_each(|lost| print_line(lost));
    Some(lost)
}

/// Cuts the power once, on a new disk, at a random moment.
fn power_cut(shelf: &Shelf, cache: Cache, sync: Sync, dice: u64) -> Result<(), String> {
    let disk = shelf.disk(cache);
    let mut history = History::new(dice);
    let mut process = Running::writing(&disk.log(), &history, sync);
    process.wait_for_opening();
    let (acknowledged, issued, mut remains);
    if dice.is_multiple_of(8) {
        // While the log is created.
        thread::sleep(chance(&[dice, 1], Duration::from_millis(40)));
        acknowledged = process.acknowledged();
        remains = disk.cut();
        process.kill();
        issued = process.acknowledged() + MAX_IN_FLIGHT;
    } else if dice % 8 < 4 {
        // During the recovery after a kill.
        process.wait_for_opened();
        thread::sleep(chance(&[dice, 2], Duration::from_millis(600)));
        process.kill();
        (acknowledged, issued) = (process.acknowledged(), process.acknowledged() + MAX_IN_FLIGHT);
        process = Running::opening(&disk.log(), sync);
        process.wait_for_opening();
        thread::sleep(chance(&[dice, 3], Duration::from_millis(40)));
        remains = disk.cut();
        process.kill();
    } else {
        // Under load.
        process.wait_for_opened();
        thread::sleep(chance(&[dice, 4], Duration::from_millis(1_500)));
        acknowledged = process.acknowledged();
        remains = disk.cut();
        process.kill();
        issued = process.acknowledged() + MAX_IN_FLIGHT;
    }
    let log = remains.restart();
    check_log(&log, &mut history, acknowledged, issued)
}

/// Opens the log after a crash and compares it with the history.
fn check_log(dir: &Path, history: &mut History, acknowledged: u64, issued: u64) -> Result<(), String> {
    let log = SledLog::open(dir)
        .and_then(|store| Log::open(Box::new(store), Limits::default()))
        .map_err(|error| error.to_string())?;
    let result = history.settle(acknowledged, issued, &log);
    log.close();
    result
}

/// Returns a random duration up to `most`.
fn chance(dice: &[u64], most: Duration) -> Duration {
    most.mul_f64((mix(dice) % 1_000) as f64 / 1_000.0)
}

/// Prints one line past the output capture of the test harness, so that skipped tests are visible.
fn print_line(line: &str) {
    io::stderr().write_all(format!("log_faults: {line}\n").as_bytes()).unwrap();
}
