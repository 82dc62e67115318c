//! Runs many seeds on several threads, and prints a line for each and a summary.
//!
//! The number of threads does not change the results, because each run uses only one. A run that panics is a violation
//! of its seed; the stall detector reports one that does not end.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use campanile_core::primitives::mutant::Mutant;

use super::coverage::{self, Reached};
use super::fault::FaultKind;
use super::fault_schedule::FaultSchedule;
use super::mutants::is_detected;
use super::run::{RunConfig, RunReport, run};
use super::stall_detector::StallDetector;

/// Name of the violation for a run that panics.
pub const PANIC: &str = "simulation panicked";
/// Maximum length of a violation in the summary, in characters.
const MAX_DETAIL_CHARS: usize = 400;

#[derive(Debug, Clone)]
pub struct Sweep {
    /// The first seed.
    pub seed: u64,
    pub seeds: u64,
    /// Duration of each run in virtual minutes.
    pub minutes: u64,
    pub threads: usize,
    /// Whether events are recorded as text.
    pub verbose: bool,
    /// The enabled kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// Faults to inject instead of those that each seed would draw.
    pub plan: Option<FaultSchedule>,
    /// Maximum real time of one run.
    pub timeout: Duration,
    /// A bug to enable. The sweep ends at the first run that violates the invariant which is expected of it.
    pub mutant: Option<Mutant>,
}

/// A finished run.
#[derive(Debug)]
pub struct SeedResult {
    /// Its configuration.
    pub config: RunConfig,
    pub report: RunReport,
    /// Its real time.
    pub took: Duration,
}

/// The result of a sweep.
#[derive(Debug, Default)]
pub struct Summary {
    /// How often each kind of fault was injected.
    pub faults: BTreeMap<FaultKind, u64>,
    /// How often each branch was reached.
    pub reached: Reached,
    /// The runs with violations, in the order of their seeds.
    pub found: Vec<SeedResult>,
    /// The real time of all runs.
    pub took: Duration,
    /// Enabled kinds of faults and required branches that never occurred. Empty for a small sweep.
    pub missing: Vec<&'static str>,
    runs: u64,
    wall: Duration,
    minutes: u64,
}

impl Sweep {
    /// Runs all seeds and calls `observe` after each.
    pub fn run(&self, mut observe: impl FnMut(&SeedResult)) -> Summary {
        let (began, detector) = (Instant::now(), StallDetector::with_timeout(self.timeout));
        let (next, is_caught) = (AtomicU64::new(self.seed), AtomicBool::new(false));
        let (sender, observed) = mpsc::sync_channel(self.threads.max(1));
        let mut summary = Summary { minutes: self.minutes, ..Summary::default() };
        std::thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                let (sender, next, detector, is_caught) = (sender.clone(), &next, &detector, &is_caught);
                scope.spawn(move || {
                    let taken = || Some(next.fetch_add(1, Ordering::Relaxed));
                    let seeds = std::iter::from_fn(taken).take_while(|seed| *seed < self.seed + self.seeds);
                    for seed in seeds.take_while(|_| !is_caught.load(Ordering::Relaxed)) {
                        let _begun = detector.begin(seed);
                        let result = timed(self.config(seed));
                        let is_last = self.mutant.is_some_and(|it| is_detected(it, &result.report.found));
                        is_caught.fetch_or(is_last, Ordering::Relaxed);
                        // The receiver exists as long as this scope, so this cannot fail.
                        let _ = sender.send(result);
                    }
                });
            }
            drop(sender);
            for finished in observed {
                observe(&finished);
                summary.take(finished);
            }
        });
        summary.wall = began.elapsed();
        summary.found.sort_by_key(|finished| finished.config.seed);
        if self.is_large() {
            summary.missing = coverage::missing(&summary.faults, &summary.reached, &self.kinds);
        }
        summary
    }

    /// Returns the configuration for one seed.
    pub fn config(&self, seed: u64) -> RunConfig {
        RunConfig {
            seed,
            minutes: self.minutes,
            verbose: self.verbose,
            kinds: self.kinds.clone(),
            plan: self.plan.clone(),
            mutant: self.mutant,
        }
    }

    /// Returns whether the sweep must reach everything: at least fifty runs of ten minutes with all kinds of faults.
    fn is_large(&self) -> bool {
        self.mutant.is_none()
            && self.plan.is_none()
            && self.seeds >= 50
            && self.minutes >= 10
            && self.kinds == FaultKind::ALL
    }
}

impl Summary {
    /// Returns whether there is no violation and nothing is missing.
    pub fn is_good(&self) -> bool {
        self.found.is_empty() && self.missing.is_empty()
    }

    /// Formats the tables.
    pub fn text(&self) -> String {
        let mut text = String::from("faults\n");
        for (kind, count) in &self.faults {
            text += &format!("  {count:>8}  {}\n", kind.name());
        }
        text += "branches\n";
        for (branch, count) in &self.reached {
            text += &format!("  {count:>8}  {branch}\n");
        }
        for missing in &self.missing {
            text += &format!("never happened: {missing}\n");
        }
        let virtually = (self.runs * self.minutes * 60) as f64;
        let (wall, took) = (self.wall.as_secs_f64(), self.took.as_secs_f64());
        text += &format!(
            "{} runs of {} min in {wall:.1} s: {:.0} times real time, {:.0} times on each thread\n",
            self.runs,
            self.minutes,
            virtually / wall,
            virtually / took
        );
        let seeds: Vec<u64> = self.found.iter().map(|finished| finished.config.seed).collect();
        match seeds.is_empty() {
            true => text + "nothing was found\n",
            false => text + &format!("found: seeds {seeds:?}\n"),
        }
    }

    fn take(&mut self, finished: SeedResult) {
        self.runs += 1;
        self.took += finished.took;
        for (kind, count) in &finished.report.faults {
            *self.faults.entry(*kind).or_default() += count;
        }
        for (branch, count) in &finished.report.reached {
            *self.reached.entry(branch).or_default() += count;
        }
        if !finished.report.found.is_clean() {
            self.found.push(finished);
        }
    }
}

impl SeedResult {
    /// Formats a summary line, and a line for each violation.
    pub fn text(&self) -> String {
        let Self { config, report, took } = self;
        let [steps, calls, sends] = report.counts;
        let took = took.as_secs_f64();
        let mut text = format!(
            "seed {}: {} found, hash {:016x} of {} events, {steps} commands, {calls} calls, {sends} webhooks, {} faults, \
             {took:.1} s, {:.0} times\n",
            config.seed,
            report.found.count,
            report.hash.0,
            report.hash.1,
            report.faults.values().sum::<u64>(),
            config.minutes as f64 * 60.0 / took
        );
        for (name, what) in &report.found.details {
            // Shorten long values; a repeated run prints them completely.
            let detail: String = what.chars().take(MAX_DETAIL_CHARS).collect();
            text += &format!("  {name}: {detail}\n");
        }
        text
    }
}

/// Runs one seed. A panic becomes a violation.
pub fn run_catching_panics(config: &RunConfig) -> RunReport {
    let finished = catch_unwind(AssertUnwindSafe(|| run(config)));
    finished.unwrap_or_else(|why| {
        let text = why.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| why.downcast_ref::<String>().cloned());
        let mut report = RunReport { plan: config.faults(), ..RunReport::default() };
        report.found.add(PANIC, || text.unwrap_or_else(|| "without words".into()));
        report
    })
}

fn timed(config: RunConfig) -> SeedResult {
    let began = Instant::now();
    let report = run_catching_panics(&config);
    SeedResult { config, report, took: began.elapsed() }
}
