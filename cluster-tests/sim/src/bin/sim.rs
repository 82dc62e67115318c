//! `make sim`: runs the simulation for many seeds and reports violations. See `docs/development/simulation.md`.
//!
//! Environment variables:
//!
//! - `SEED`, `SEEDS`: the first seed, and how many
//! - `MINUTES`: virtual duration of each run
//! - `THREADS`: number of threads
//! - `FAULTS`: the enabled kinds of faults, separated by commas
//! - `FAULT_SCHEDULE`: faults as a run prints them, instead of random ones
//! - `TRACE=1`: print the last 100,000 events
//! - `SHRINK`: maximum number of runs to shrink the faults of a failure; 0 to disable
//! - `SHRINK_TIMEOUT`: real time in seconds after which the shrinking of one failure ends
//! - `SEED_TIMEOUT`: maximum real time of one run in seconds
//! - `SOAK=1` with `DAYS` and `SCHEDULES`: run a cluster without faults for months
//! - `MUTANT`: known bugs to enable one at a time, or `all`, in a build with the feature `mutants`; succeeds if each
//!   violates the invariant that is expected of it

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a report belongs on its terminal")]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use campanile_core::primitives::mutant::Mutant;
use campanile_sim::fault::FaultKind;
use campanile_sim::fault_schedule::FaultSchedule;
use campanile_sim::mutants::{VARIABLE, expected, is_detected, requested};
use campanile_sim::shrink::shrink;
use campanile_sim::soak;
use campanile_sim::sweep::{SeedResult, Sweep, run_catching_panics};
use campanile_testkit::seed::env_number;

/// Only the first few failing seeds are shrunk, because each takes many runs.
const MAX_SHRUNK: usize = 3;

fn main() -> ExitCode {
    if env_number("SOAK", 0) > 0 {
        return run_soak();
    }
    let kinds = match std::env::var("FAULTS").map(|names| FaultKind::named(&names)) {
        Err(_) => FaultKind::ALL.to_vec(),
        Ok(Ok(kinds)) => kinds,
        Ok(Err(name)) => {
            let names: Vec<&str> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
            eprintln!("FAULTS: there is no {name:?}; there are {}", names.join(", "));
            return ExitCode::from(2);
        }
    };
    let mutants = match requested() {
        Ok(mutants) => mutants,
        Err(why) => {
            eprintln!("{VARIABLE}: {why}");
            return ExitCode::from(2);
        }
    };
    let plan = match std::env::var("FAULT_SCHEDULE").map(|plan| plan.parse::<FaultSchedule>()) {
        Err(_) => None,
        Ok(Ok(plan)) => Some(plan),
        Ok(Err(why)) => {
            eprintln!("FAULT_SCHEDULE: {why}");
            return ExitCode::from(2);
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let sweep = Sweep {
        seed: env_number("SEED", 1),
        seeds: env_number("SEEDS", 1),
        minutes: env_number("MINUTES", 10),
        threads: env_number("THREADS", cores) as usize,
        verbose: env_number("TRACE", 0) > 0,
        kinds,
        plan,
        mutant: None,
        timeout: Duration::from_secs(env_number("SEED_TIMEOUT", 120)),
    };
    if !mutants.is_empty() {
        return detect(&mutants, &sweep);
    }
    let summary = sweep.run(print_run);
    let runs = env_number("SHRINK", 60) as usize;
    if runs > 0 {
        summary.found.iter().take(MAX_SHRUNK).for_each(|finished| shrink_and_print(finished, runs));
    }
    print!("{}", summary.text());
    if summary.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print_run(finished: &SeedResult) {
    print!("{}", finished.text());
    finished.report.lines.iter().for_each(|line| println!("{line}"));
}

/// Runs the sweep with each mutant. Fails unless each violates the invariant that is expected of it.
fn detect(mutants: &[Mutant], sweep: &Sweep) -> ExitCode {
    let runs = env_number("SHRINK", 0) as usize;
    let mut results = Vec::new();
    for &mutant in mutants {
        println!("== {}", mutant.name());
        let summary = Sweep { mutant: Some(mutant), ..sweep.clone() }.run(print_run);
        let detecting = summary.found.iter().find(|finished| is_detected(mutant, &finished.report.found));
        if let Some(finished) = detecting.filter(|_| runs > 0) {
            shrink_and_print(finished, runs);
        }
        results.push((mutant, detecting.map(|finished| finished.config.seed)));
    }
    println!();
    for (mutant, seed) in &results {
        let (name, invariant) = (mutant.name(), expected(*mutant).unwrap_or_default());
        match seed {
            Some(seed) => println!("{name}: seed {seed} violates \"{invariant}\""),
            None => println!("{name}: NOT DETECTED, none of {} seeds violates \"{invariant}\"", sweep.seeds),
        }
    }
    if results.iter().all(|(_, seed)| seed.is_some()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_soak() -> ExitCode {
    let config = soak::SoakConfig {
        seed: env_number("SEED", 1),
        begins: soak::BEGINS,
        days: env_number("DAYS", 60),
        schedules: env_number("SCHEDULES", 1_000) as usize,
        heartbeat: soak::HEARTBEAT,
    };
    let began = Instant::now();
    let report = soak::run(&config, |line| println!("{line}"));
    print!("{report}");
    let took = began.elapsed().as_secs_f64();
    println!("{} virtual days of {} schedules in {took:.0} s", config.days, config.schedules);
    if report.found.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn shrink_and_print(finished: &SeedResult, runs: usize) {
    let Some((name, _)) = finished.report.found.details.first() else { return };
    let seed = finished.config.seed;
    let until = Instant::now() + Duration::from_secs(env_number("SHRINK_TIMEOUT", 90));
    let shrunk = shrink(&finished.config, name, runs, &|| Instant::now() < until, run_catching_panics);
    println!("\nseed {seed}: {name}: cut down in {} runs to {} min and", shrunk.runs, shrunk.config.minutes);
    print!("{}", shrunk.config.faults());
    for (name, what) in &shrunk.report.found.details {
        println!("  {name}: {what}");
    }
    println!("the last events before it:");
    shrunk.report.before.iter().for_each(|line| println!("  {line}"));
    println!("all of it: make sim SEED={seed} MINUTES={} TRACE=1", finished.config.minutes);
    println!(
        "this: the same with MINUTES={} and the lines of faults as FAULT_SCHEDULE\n",
        shrunk.config.minutes
    );
}
