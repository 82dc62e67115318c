//! Some seeds of the simulation, for `make test-all`. See `docs/development/simulation.md`.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::ops::Range;

use campanile_sim::fault::FaultKind;
use campanile_sim::run::{RunConfig, RunReport, run};
use campanile_testkit::seed::{self, env_number};

/// Number of seeds that run twice to compare their traces. `make determinism` runs ten.
const SAME_SEEDS: u64 = 2;
/// The seeds that every run checks.
const SHORT: Range<u64> = 11..13;
const LONG: Range<u64> = 13..21;
/// Number of additional seeds that change with every nightly run. `FRESH_SEEDS` overrides it.
const FRESH: u64 = 10;
/// Duration of these runs in virtual minutes.
const MINUTES: u64 = 3;
/// The number of seeds that run for as long as those of `make sim`, and that duration.
const FULL_LENGTH_SEEDS: u64 = 4;
const FULL_MINUTES: u64 = 10;

fn simulate(seed: u64, minutes: u64) -> RunReport {
    run(&RunConfig {
        seed,
        minutes,
        verbose: false,
        kinds: FaultKind::ALL.to_vec(),
        plan: None,
        mutant: None,
    })
}

/// Runs the seeds on as many threads as there are cores. Each run uses one thread.
fn each<T: Send>(seeds: impl Iterator<Item = u64>, work: impl Fn(u64) -> T + Sync) -> Vec<(u64, T)> {
    let seeds: Vec<u64> = seeds.collect();
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    let next = std::sync::atomic::AtomicUsize::new(0);
    let done = std::sync::Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed)) {
                    let result = work(*seed);
                    done.lock().unwrap().push((*seed, result));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap();
    done.sort_by_key(|(seed, _)| *seed);
    done
}

#[test]
fn same_seed_gives_the_same_trace() {
    let hashes = each(1..=env_number("SAME_SEEDS", SAME_SEEDS), |seed| {
        (simulate(seed, 1).hash, simulate(seed, 1).hash)
    });
    for (seed, (first, again)) in &hashes {
        println!("seed {seed}: {:016x} of {} events", first.0, first.1);
        assert_eq!(first, again, "seed {seed} gives another trace in the second run");
        assert!(first.1 > 1_000, "seed {seed}: nothing happens");
    }
    let mut different: Vec<u64> = hashes.iter().map(|(_, (first, _))| first.0).collect();
    different.sort_unstable();
    different.dedup();
    assert_eq!(different.len(), hashes.len(), "two seeds give the same trace");
}

#[test]
fn random_faults_violate_no_invariant() {
    assert_no_violation(SHORT, MINUTES);
}

#[test]
fn long_runs_with_slow_disks_violate_no_invariant() {
    let plans = [
        "10, slow disks, leader, 70",
        "10, slow disks, leader, 70; 30, kill, leader, 1",
        "10, stalling disk, leader, 60",
    ];
    let reports = each(0..env_number("DISK_SEEDS", 12), |seed| {
        let plan = Some(plans[[0, 1, 0, 2][seed as usize % 4]].parse().unwrap());
        run(&RunConfig {
            seed,
            minutes: MINUTES,
            verbose: false,
            kinds: FaultKind::ALL.to_vec(),
            plan,
            mutant: None,
        })
    });
    for (seed, report) in reports {
        assert!(report.found.is_clean(), "seed {seed} finds {:#?}\n{}", report.found.details, report.plan);
    }
}

/// Drawn faults rarely come alone, and only then do the defaults promise that no run is skipped.
#[test]
fn long_runs_with_single_failures_violate_no_invariant() {
    let plans = [
        "30, kill, leader, 20; 100, pause past lease, 1, 12",
        "30, pause past lease, leader, 12; 100, kill, 2, 6",
    ];
    let reports = each(0..env_number("SINGLE_SEEDS", 6), |seed| {
        let (kinds, plan) = (FaultKind::ALL.to_vec(), Some(plans[seed as usize % 2].parse().unwrap()));
        run(&RunConfig { seed, minutes: MINUTES, verbose: false, kinds, plan, mutant: None })
    });
    for (seed, report) in reports {
        assert!(report.found.is_clean(), "seed {seed} finds {:#?}\n{}", report.found.details, report.plan);
    }
}

/// A sweep runs all its seeds in one process, which can have only so many open files.
#[cfg(target_os = "linux")]
#[test]
fn a_run_closes_the_files_of_its_killed_nodes() {
    let deleted_files = || -> Vec<String> {
        let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
        let paths = descriptors.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        let paths = paths.map(|path| path.display().to_string());
        paths.filter(|path| path.contains("campanile-sim") && path.ends_with("(deleted)")).collect()
    };
    let plan = Some("10, disk of another cluster, 1, 15; 30, kill, leader, 1".parse().unwrap());
    let kinds = FaultKind::ALL.to_vec();
    let report = run(&RunConfig { seed: 1, minutes: 1, verbose: false, kinds, plan, mutant: None });
    assert!(report.reached.contains_key("foreign disk rejected"), "{:?}", report.reached);

    // Under `cargo test`, other runs share this process, and close their files a little after deleting them.
    let (mut open, started) = (deleted_files(), std::time::Instant::now());
    while !open.is_empty() {
        assert!(started.elapsed().as_secs() < 120, "still open: {open:?}");
        std::thread::sleep(std::time::Duration::from_millis(50));
        let still_open = deleted_files();
        open.retain(|path| still_open.contains(path));
    }
}

#[test]
fn long_random_faults_violate_no_invariant() {
    let first = env_number("SEED", seed::base().max(LONG.end));
    println!("fresh seeds from {first} on (SEED={first} repeats them)");
    assert_no_violation(LONG.chain(first..first + env_number("FRESH_SEEDS", FRESH)), MINUTES);
}

/// Some faults meet only in a run as long as those of `make sim`.
#[test]
fn long_runs_of_full_length_violate_no_invariant() {
    let first = env_number("SEED", seed::base());
    println!("seeds from {first} on (SEED={first} repeats them)");
    assert_no_violation(first..first + FULL_LENGTH_SEEDS, FULL_MINUTES);
}

fn assert_no_violation(seeds: impl Iterator<Item = u64>, minutes: u64) {
    let verdicts = each(seeds, |seed| simulate(seed, minutes));
    for (seed, report) in &verdicts {
        let [commands, calls, sends] = report.counts;
        println!("seed {seed}: {commands} commands, {calls} calls, {sends} webhooks");
        assert!(commands > 100 && calls > 100, "seed {seed}: nothing happens");
        let violations = &report.found.details;
        assert!(
            violations.is_empty(),
            "make sim SEED={seed} MINUTES={minutes} finds {violations:#?}\n{}",
            report.plan
        );
    }
}
