//! Random transcripts with every operation and every option, on tiny tables.
//!
//! A sequence is a script that [`generate`] writes line by line, while it runs. [`crate::transcripts::transcript::audit`] checks each log
//! entry. Snapshots are encoded, loaded and compared often. At the end, all work must come to an end, and `verify` must accept
//! the ledger. A failure is shrunk to a short script for `testscripts/`.
//!
//! `SEQUENCES=100000` runs more of them, `SEED=7` begins with that seed, and `make random` builds the test with optimization.
#![allow(clippy::print_stdout)]

mod generate;
mod metamorphic;
mod shrink;

use campanile_testkit::seed::{self, Rng};

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Mutex;
use std::thread;

use campanile_core::primitives::time::Span;

use crate::seed::scaled;
use crate::transcripts::transcript::Runner;
use crate::transcripts::transcript::audit::{Case, all_cases};
use generate::Generator;

/// The number of fixed sequences of `make test-nightly`. They reach every case.
const SEQUENCES: u64 = 1_000;
/// The lines of one sequence.
const LINES: usize = 300;
/// The name of the threads whose panics are results.
const THREAD: &str = "random sequences";

/// A script, and the message of its panic.
struct Failure {
    seed: u64,
    lines: Vec<String>,
    message: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "# SEED={}: {}\n{}\n---\n", self.seed, self.message, self.lines.join("\n"))
    }
}

/// A kind of sequence.
#[derive(Clone, Copy)]
struct Suite {
    /// Writes and runs the sequence of a seed.
    run: fn(u64) -> Result<BTreeSet<Case>, Failure>,
    replay: Replay,
}

/// Runs a script, and panics if it fails.
type Replay = fn(&[String]);

const ALL_OPERATIONS: Suite = Suite { run, replay };

/// The result of many sequences.
#[derive(Default)]
struct Found {
    cases: BTreeSet<Case>,
    /// One shrunk failure for each kind of message.
    failures: BTreeMap<String, Failure>,
}

#[test]
fn random_sequences_of_all_operations_keep_every_rule() {
    let (count, cases) = check(ALL_OPERATIONS);
    let missing: Vec<Case> = all_cases().difference(&cases).copied().collect();
    assert!(missing.is_empty() || count < SEQUENCES, "no sequence has reached {missing:?}");
}

#[test]
#[should_panic = "a freeze that runs once has dropped a time"]
fn a_tick_that_ignores_a_freeze_is_found() {
    let script = "clock 12:00:00; put b/x every=2s; clock 12:01:13; hold 1 tick; clock 12:00:00; freeze f run-once until=12:00:28; apply 1";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

#[test]
fn the_check_of_a_period_that_an_edit_has_dropped_opens_no_period() {
    let script = "clock 12:00:00; put a/y every=5s; put a/x queue=p; put b/x after=a/x,a/y period=1m; clock 12:01:58.006; trigger a/x; \
        take p; settle a/x scheduled_at=12:01:58.006 ok; tick; clock 12:04:32.511; tick; put b/x; put b/x after=a/x,a/y; drain";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

#[test]
fn a_run_that_was_not_sent_still_counts_as_waiting() {
    let script = "settings grace=10s; clock 12:00:00; put a/y at=12:00:21.002 queue=q in-queue; clock 12:00:22.002; tick; take q; \
        settle a/y scheduled_at=12:00:21.002 not-sent; put a/y every=2s catch-up=latest in-queue; clock 12:00:26.002; tick; \
        clock 12:00:33.008; tick";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

/// Runs a script on a machine that merges runs after a second, and checks it for a grace of ten.
fn replay_with_short_grace(script: &str) {
    let mut runner = silent_runner();
    runner.audit.latest.promised_grace = Some(Span::from_secs(10));
    runner.run("settings grace=1s");
    script.split("; ").for_each(|line| drop(runner.run(line)));
}

#[test]
#[should_panic = "a failover could have replaced"]
fn a_merge_within_the_grace_is_found() {
    replay_with_short_grace(
        "clock 12:00:00; put a/y every=2s queue=q catch-up=latest in-queue; clock 12:00:02; tick; clock 12:00:04; tick",
    );
}

#[test]
#[should_panic = "a failover could have replaced"]
fn a_merge_within_the_grace_is_found_in_format_11() {
    let script = "start-at-version 11; settings grace=1s; clock 12:00:00; put a/y every=2s queue=q catch-up=latest in-queue; \
        clock 12:00:02; tick; clock 12:00:04; tick";
    replay_with_short_grace(script);
}

#[test]
fn in_format_11_a_schedule_is_still_behind_when_it_no_longer_runs_on_every_worker() {
    let script = "start-at-version 11; clock 12:00:00; put a/z every=2s queue=p every-worker in-queue; clock 12:00:46.002; \
        workers p added=w,v; put a/z every=2s catch-up=latest in-queue; clock 12:02:20.002; tick; clock 12:02:22.002; tick";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

#[test]
fn a_dead_letter_without_rows_gets_a_new_number_after_a_cancelled_rerun() {
    let script = "clock 12:00:00; put b/y; timer b/y set=k delay=1s; clock 12:00:02; tick; timer b/y set=k delay=1h; \
        recreate; rerun b/y scheduled_at=12:00:01 timer=0; cancel b/y scheduled_at=12:00:01 timer=0 run=1; \
        rerun b/y scheduled_at=12:00:01 timer=0";
    let mut runner = silent_runner();
    script.split("; ").for_each(|line| drop(runner.run(line)));
    assert_eq!(runner.machine.live_firings().map(|firing| firing.id.run.shown()).collect::<Vec<_>>(), [2]);
}

#[test]
#[should_panic = "a restore has lost timers: 1 of 2"]
fn a_timer_that_a_restore_of_definitions_loses_is_found() {
    let mut runner = silent_runner();
    let script = "clock 12:00:00; put b/y; timer b/y set=k delay=1s; clock 12:00:02; tick";
    script.split("; ").for_each(|line| drop(runner.run(line)));
    let old = runner.machine.clone();
    let new =
        campanile_core::machine::recreate::recreate(&old, old.applied(), old.clock(), old.format_level());
    runner.run("timer b/y set=other delay=1h");
    runner.audit.recreated(&runner.machine, &new);
}

/// The run of 12:00:02 is merged into that of 12:00:14. The one between them is never merged, and starts first.
const MERGE_AROUND_A_RUN: &str = "clock 12:00:00; put a/y every=2s queue=q catch-up=latest in-queue; \
    clock 12:00:02; tick; put a/y every=12s queue=q priority=1; clock 12:00:12; tick; \
    put a/y every=2s queue=q catch-up=latest in-queue; clock 12:00:14; tick; take q max=1";

#[test]
fn a_merged_run_waits_until_its_replacement_starts() {
    let script = format!("settings grace=10s; {MERGE_AROUND_A_RUN}; clock 12:00:16; tick");
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

/// The message names the run of 12:00:16, so the earlier merge has passed.
#[test]
#[should_panic = "a failover could have replaced 1@1767268816000ms"]
fn a_merge_within_the_grace_is_found_after_the_replacement_has_started() {
    replay_with_short_grace(&format!(
        "{MERGE_AROUND_A_RUN}; take q max=1; clock 12:00:16; tick; clock 12:00:18; tick"
    ));
}

#[test]
fn the_runs_behind_one_that_has_caught_up_get_the_whole_grace() {
    let script = "clock 12:00:00; put b/y every=2s overlap=auto catch-up=latest in-queue; clock 12:00:16.001; tick; \
        clock 12:02:36.006; tick; work-until 12:02:56.006";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

#[test]
fn an_edit_does_not_free_skipped_work_that_waits_for_a_dead_letter() {
    let script = "tables 8; clock 12:00:00; put a/y every=2s; clock 12:03:28.502; put a/y at=12:06:24.504; back-up; \
        work-until 12:06:55.508; restore hold; release skip; put a/y; drain";
    let mut runner = Runner::default();
    script.split(';').for_each(|line| drop(runner.run(line.trim())));
    assert_eq!(runner.machine.live_count(), 0);
}

#[test]
fn a_fixed_delay_counts_from_the_end_of_the_first_run_after_a_restore_of_definitions() {
    let script = "clock 12:00:00; put b/y fixed-delay=5s deadline=10s; recreate; clock 12:00:03.001; pause b/y; clock 12:00:14.501; \
        tick; put b/y fixed-delay=5s; clock 12:02:10.011; drain";
    (ALL_OPERATIONS.replay)(&script.split("; ").map(String::from).collect::<Vec<_>>());
}

/// Asserts that the sequences pass, and some new ones in a nightly run. Returns the number of the fixed ones, and the cases
/// that they have reached.
fn check(suite: Suite) -> (u64, BTreeSet<Case>) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first = number("SEED").unwrap_or(1);
    let count = number("SEQUENCES").unwrap_or(if number("SEED").is_some() { 1 } else { scaled(SEQUENCES) });
    println!("SEED={first} SEQUENCES={count}");
    let Found { cases, mut failures } = search(suite, first, count, || ());
    if seed::base() > count && number("SEED").is_none() {
        failures.extend(search(suite, seed::base(), count / 4, || ()).failures);
    }
    let scripts: String = failures.values().map(Failure::to_string).collect();
    assert!(
        failures.is_empty(),
        "
{scripts}"
    );
    (count, cases)
}

/// `make mutants` runs this. The variable `MUTANTS` selects some of them.
#[cfg(feature = "mutants")]
#[test]
fn random_sequences_find_the_known_bugs() {
    use campanile_core::primitives::mutant::{self, Mutant};

    /// The search for a bug ends with the first batch of sequences that finds it.
    const BATCH: usize = 20;

    let bugs = [
        (Mutant::BlockedCountKept, "blocked firings, but has"),
        // The table overflows one entry before it drops a key. The simulation sees the request that acts again.
        (Mutant::OwnKeysEvicted, "a table is too large"),
        (Mutant::DroppedFollowUpUnnoticed, "lost work stays unnoticed"),
        (Mutant::TimerFiresInHold, "a timer has fired in a hold"),
        (Mutant::DelayNeedsAttempt, "next time"),
        (Mutant::PeriodForgetsFailure, "a period has started after a failure"),
        (Mutant::FollowUpNeverInDoubt, "at most once work has started twice"),
        (Mutant::LaterRetryInDoubt, "a restore has ended work that cannot have run"),
        (Mutant::PayloadsNotCounted, "a namespace has exceeded its bytes"),
        (Mutant::FollowUpByName, "a rename has lost a follow-up"),
        (Mutant::RetryIgnoresWorker, "a retry has gone to the same worker"),
        (Mutant::StallCancelsQueued, "while the leader was stalled"),
        (Mutant::PausedTimesUnrecorded, "an edit during its pause"),
        (Mutant::TriggerRunsBeside, "has started beside"),
        (Mutant::LongRunReleasesJob, "has started beside"),
        (Mutant::WaitingRunHoldsJob, "could start, but waits"),
        (Mutant::MergeBeforeAdmission, "was merged into no run"),
        (Mutant::OvertakenSuccessDropped, "has not counted"),
        (Mutant::WaitingRunKeepsDefinition, "with the wrong definition"),
        (Mutant::EditLosesAuthor, "does not name its namespace"),
        (Mutant::RetryStartsInPause, "has started in a pause"),
        (Mutant::PauseSkipsOneOff, "nothing makes up for it"),
        (Mutant::LateRunIgnoresExclusion, "inside an exclusion"),
        (Mutant::WindowRestarts, "after its window"),
    ];
    let mut missed = Vec::new();
    let named = std::env::var("MUTANTS").unwrap_or_else(|_| "all".into());
    let is_wanted = |bug: Mutant| named.split_whitespace().any(|name| name == "all" || name == bug.name());
    for (bug, expected) in bugs.into_iter().filter(|(bug, _)| is_wanted(*bug)) {
        let found = (1..=SEQUENCES).step_by(BATCH).find_map(|first| {
            let failures = search(ALL_OPERATIONS, first, BATCH as u64, || mutant::set(Some(bug))).failures;
            failures.into_values().find(|failure| failure.message.contains(expected))
        });
        match found {
            Some(failure) => println!("{}\n{failure}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    assert!(missed.is_empty(), "no sequence has found {missed:?}");
}

/// Runs sequences on all cores, and continues after a failure. `prepare` runs first on each thread.
fn search(suite: Suite, first: u64, count: u64, prepare: impl Fn() + Sync) -> Found {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if thread::current().name() != Some(THREAD) {
            report(info);
        }
    }));
    let (seeds, found) = (Mutex::new(first..first + count), Mutex::new(Found::default()));
    let next_seed = || seeds.lock().unwrap().next();
    let work = || {
        prepare();
        while let Some(seed) = next_seed() {
            match (suite.run)(seed) {
                Ok(cases) => found.lock().unwrap().cases.extend(cases),
                Err(failure) => {
                    let failures = &mut found.lock().unwrap().failures;
                    failures
                        .entry(shrink::kind(&failure.message))
                        .or_insert_with(|| shrink::shrink(failure, suite.replay));
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            thread::Builder::new().name(THREAD.into()).spawn_scoped(scope, work).unwrap();
        }
    });
    found.into_inner().unwrap()
}

fn run(seed: u64) -> Result<BTreeSet<Case>, Failure> {
    let (mut generator, mut rng) = (Generator::new(seed), Rng::new(!seed));
    let (mut runner, mut lines) = (silent_runner(), Vec::new());
    let result = caught(|| {
        while lines.len() < LINES {
            for line in generator.next(&runner) {
                lines.push(line);
                runner.execute(&lines[lines.len() - 1]);
            }
            if rng.one_in(10) {
                runner.check_snapshot();
            }
        }
        lines.push("drain".into());
        runner.run("drain");
        runner.verify();
    });
    result.map(|()| runner.audit.cases).map_err(|message| Failure { seed, lines, message })
}

fn replay(lines: &[String]) {
    let mut runner = silent_runner();
    lines.iter().for_each(|line| drop(runner.run(line)));
    runner.verify();
}

fn silent_runner() -> Runner {
    let mut runner = Runner::default();
    runner.has_output = false;
    runner
}

/// Returns the message of a panic.
fn caught(code: impl FnOnce()) -> Result<(), String> {
    panic::catch_unwind(AssertUnwindSafe(code)).map_err(|panic| match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(other) => other.downcast_ref::<&str>().copied().unwrap_or("a panic without a text").to_owned(),
    })
}
