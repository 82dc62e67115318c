//! A backup from any moment is restored in each way. No `at_most_once` run starts twice, and every timer and one-off time has run
//! or is a dead letter.
//!
//! A restore of the definitions changes all ids, so the oracle knows a piece of work by the name of its schedule and its key.

#![allow(clippy::print_stdout)]

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::event::{Event, EventRow};
use campanile_core::primitives::time::Span;
use campanile_testkit::seed::Rng;

use crate::seed::seeds;
use crate::transcripts::transcript::verbs::firing_words;
use crate::transcripts::transcript::{Runner, shown};

/// The name of a schedule, and the key of its timer. Those of `at_most_once` schedules begin with `once/`.
type Work = (String, Option<Box<str>>);

#[test]
fn a_restore_neither_repeats_nor_drops_timers_and_one_off_times() {
    let (mut letters, mut pauses) = (0, 0);
    for seed in seeds(40) {
        for restore in ["restore", "recreate record"] {
            for release in [None, Some("release"), Some("release skip")] {
                println!("seed {seed}: {restore}, {release:?}");
                let (dead_letters, resumes) = check(&mut Rng::new(seed), restore, release);
                (letters, pauses) = (letters + dead_letters, pauses + resumes);
            }
        }
    }
    println!("{letters} dead letters, {pauses} pauses because they were full");
}

/// Returns the number of dead letters, and of schedules that were paused for the lack of room.
fn check(rng: &mut Rng, restore: &str, release: Option<&str>) -> (usize, usize) {
    let mut runner = Runner::default();
    runner.has_output = false;
    let all = set_up(rng, &mut runner);
    (0..rng.below(25)).for_each(|_| step(rng, &mut runner));
    runner.execute("back-up");
    let backup = runner.machine.clone();
    (0..rng.below(25)).for_each(|_| step(rng, &mut runner));
    let before = started(&runner, 0);

    runner.clock = runner.now() + Span::from_secs(rng.below(60));
    if restore != "restore" {
        runner.machine = backup;
    }
    runner.execute(&format!("{restore}{}", if release.is_some() { " hold" } else { "" }));
    let first_row =
        runner.rows.iter().rposition(|(_, row)| matches!(row.event, Event::Restored { .. })).unwrap();
    let mut dead = BTreeSet::new();
    if let Some(release) = release {
        (0..rng.below(4)).for_each(|_| work(&mut runner, &mut dead));
        assert_eq!(started(&runner, first_row), BTreeSet::new(), "work has started in the hold");
        runner.execute(&format!("{release} by=operator"));
    }
    let mut resumes = 0;
    for _ in 0..40 {
        work(&mut runner, &mut dead);
        let machine = runner.machine.clone();
        for letter in machine.dead_letters().iter() {
            runner.execute(&format!("discard {}", firing_words(&machine, letter.firing)));
        }
        for paused in machine.schedules_after(None).filter(|schedule| schedule.is_paused()) {
            runner.execute(&format!("resume {}", paused.name));
            resumes += 1;
        }
    }
    runner.verify();

    let after = started(&runner, first_row);
    for work in &all {
        let is_repeated = before.contains(work) && after.contains(work);
        assert!(!is_repeated || !work.0.starts_with("once/"), "{work:?} has started twice");
        assert!(
            !is_repeated || release != Some("release skip"),
            "{work:?} was skipped, and has started again"
        );
        assert!(
            before.contains(work) || after.contains(work) || dead.contains(work),
            "{work:?} has vanished"
        );
    }
    (dead.len(), resumes)
}

/// Creates timers and one-off times that are due within two minutes, and returns them.
fn set_up(rng: &mut Rng, runner: &mut Runner) -> Vec<Work> {
    runner.execute(rng.pick(&["tables 3", "tables 1000"]));
    runner.execute("clock 12:00:00");
    runner.execute("leader");
    let (start, mut all) = (runner.now(), Vec::new());
    for (namespace, delivery) in [("once", " at-most-once"), ("again", "")] {
        let policies = format!("queue=q overlap=auto catch-up=latest window=unlimited{delivery}");
        runner.execute(&format!("put {namespace}/task {policies}"));
        for number in 0..8 {
            let at = shown(start + Span::from_secs(1 + rng.below(120)));
            if number < 3 {
                runner.execute(&format!("put {namespace}/job{number} at={at} {policies}"));
                all.push((format!("{namespace}/job{number}"), None));
            } else {
                runner.execute(&format!("timer {namespace}/task set=k{number} at={at}"));
                all.push((format!("{namespace}/task"), Some(format!("k{number}").into())));
            }
        }
    }
    all
}

/// Lets the cluster that will be lost do something.
fn step(rng: &mut Rng, runner: &mut Runner) {
    match rng.below(8) {
        0..3 => runner.clock = runner.now() + Span::from_millis(rng.below(15_000)),
        3..6 => _ = runner.execute("tick"),
        6 => _ = runner.execute("take q max=2 ttl=10m"),
        _ => report_successes(runner),
    }
}

/// Lets the restored cluster work, and notes its dead letters. The workers of the lost cluster stay silent.
fn work(runner: &mut Runner, dead: &mut BTreeSet<Work>) {
    runner.clock = runner.now() + Span::from_secs(20);
    for line in ["refresh", "tick", "take q max=100 worker=new"] {
        let letters = runner.machine.dead_letters().iter();
        dead.extend(letters.map(|letter| (letter.schedule.to_string(), letter.timer.0.clone())));
        runner.execute(line);
    }
    let machine = runner.machine.clone();
    let is_new = |since| since == runner.now();
    let taken: Vec<_> =
        machine.live_firings().filter(|it| it.lease().is_some_and(|it| is_new(it.started_at))).collect();
    for firing in taken {
        runner.execute(&format!(
            "settle {} attempt={} ok",
            firing_words(&machine, firing.id),
            firing.attempt
        ));
    }
}

fn report_successes(runner: &mut Runner) {
    let machine = runner.machine.clone();
    for firing in machine.live_firings().filter(|firing| firing.lease().is_some()) {
        runner.execute(&format!(
            "settle {} attempt={} ok",
            firing_words(&machine, firing.id),
            firing.attempt
        ));
    }
}

/// Returns the work that has had an attempt from a row of the ledger on.
fn started(runner: &Runner, first_row: usize) -> BTreeSet<Work> {
    let (mut names, mut keys, mut started) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    for (number, (_, EventRow { event, .. })) in runner.rows.iter().enumerate() {
        match event {
            Event::Defined { uid, name, .. } => _ = names.insert(*uid, name.to_string()),
            Event::Fired { firing, timer, .. } => _ = keys.insert(*firing, timer.0.clone()),
            Event::AttemptStarted { firing, .. } if number >= first_row => {
                started.insert((names[&firing.uid].clone(), keys[firing].clone()));
            }
            _ => {}
        }
    }
    started
}
