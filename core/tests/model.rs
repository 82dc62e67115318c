//! Model runs. The same user operations lead to the same decisions under different leaders, ticks, restarts and clock
//! steps. Replicas that apply one log in different batches end in the same state.
//!
//! `SEEDS=1000 cargo test -p campanile-core --release --test core_tests model:: -- --nocapture` runs more seeds. Each failure prints
//! its seed, and `SEED=n` runs it alone.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::print_stdout, unreachable_pub)]

use std::collections::BTreeMap;

use campanile_core::format::FormatVersion;
use campanile_core::invariant;
use campanile_core::machine::Machine;
use campanile_core::snapshot::MachineSnapshot;

use crate::world::{Decided, Dice, World, history};

/// Returns the seeds of this run: a fixed range, more by `SEEDS`, or one by `SEED`.
fn seeds() -> Vec<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    match (number("SEED"), number("SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, count) => (1..=count.unwrap_or(60)).collect(),
    }
}

#[test]
fn elections_restarts_and_clock_steps_do_not_change_decisions() {
    let mut steps = 0;
    let mut row_counts: BTreeMap<&str, usize> = BTreeMap::new();
    for seed in seeds() {
        println!("seed {seed}");
        let history = history(&mut Dice::new(seed));
        let calm = World::calm(seed).decisions_after(&history);
        let mut world = World::rough(seed);
        let rough = world.decisions_after(&history);
        steps += world.steps;
        world.row_counts.iter().for_each(|(kind, count)| *row_counts.entry(kind).or_default() += count);
        assert_decided_once(seed, &calm);
        assert_decided_once(seed, &rough);
        assert_eq!(
            by_instant(&calm),
            by_instant(&rough),
            "seed {seed}: the same history led to other decisions"
        );
    }
    assert!(steps > 0 || seeds().len() < 10, "no backfill did anything in any run");
    println!("{steps} steps of backfills; {row_counts:?}");
    for kind in ["follow_up", "notification", "leased", "timed_out", "follow_up_dropped"] {
        assert!(row_counts.contains_key(kind) || seeds().len() < 10, "nothing was {kind} in any run");
    }
}

#[test]
fn replicas_of_one_log_have_the_same_state() {
    for seed in seeds() {
        println!("seed {seed}");
        let mut world = World::rough(seed);
        world.run(&history(&mut Dice::new(seed)));
        let mut dice = Dice::new(seed ^ 0xcafe);
        let mut replica = Machine::at_version(FormatVersion::NEWEST);
        let mut rows = Vec::new();
        for (index, command) in &world.log {
            rows.extend(replica.apply(*index, command).1);
            if dice.one_in(20) {
                replica = MachineSnapshot::from_machine(&replica).into_machine().unwrap();
            }
        }
        invariant::check(&replica).unwrap();
        assert!(
            replica == world.machine,
            "seed {seed}: a replica with random restarts has a different state"
        );
        assert!(rows == world.rows, "seed {seed}: the replica has a different ledger");
    }
}

/// Promise 1: each scheduled time is decided exactly once.
fn assert_decided_once(seed: u64, decided: &[Decided]) {
    for (instant, times) in by_instant(decided) {
        assert_eq!(times, 1, "seed {seed}: {instant:?} was decided {times} times");
    }
}

fn by_instant(decided: &[Decided]) -> BTreeMap<Decided, usize> {
    let mut times = BTreeMap::new();
    decided.iter().for_each(|instant| *times.entry(instant.clone()).or_insert(0) += 1);
    times
}
