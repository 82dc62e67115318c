//! Model runs. The same user operations lead to the same decisions under different leaders, ticks, restarts and clock
//! steps. Replicas that apply one log in different batches end in the same state.
//!
//! `SEEDS=1000 cargo test -p campanile-core --release --test core_tests model:: -- --nocapture` runs more seeds. Each failure prints
//! its seed, and `SEED=n` runs it alone.

#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::invariant;
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::model::definition::Definition;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringKind;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_testkit::seed::Rng;

use crate::seed::seeds;
use crate::world::{UserOperation, World, history};

const SEED_COUNT: u64 = 60;

#[test]
fn elections_restarts_and_clock_steps_do_not_change_decisions() {
    let mut steps = 0;
    let mut row_counts: BTreeMap<&str, usize> = BTreeMap::new();
    for seed in seeds(SEED_COUNT) {
        println!("seed {seed}");
        let history = history(&mut Rng::new(seed));
        let calm = decisions_after(&mut World::calm(seed), &history);
        let mut world = World::rough(seed);
        let rough = decisions_after(&mut world, &history);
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
    assert!(steps > 0 || seeds(SEED_COUNT).len() < 10, "no backfill did anything in any run");
    println!("{steps} steps of backfills; {row_counts:?}");
    for kind in ["follow_up", "notification", "leased", "timed_out", "follow_up_dropped"] {
        assert!(
            row_counts.contains_key(kind) || seeds(SEED_COUNT).len() < 10,
            "nothing was {kind} in any run"
        );
    }
}

#[test]
fn replicas_of_one_log_have_the_same_state() {
    for seed in seeds(SEED_COUNT) {
        println!("seed {seed}");
        let mut world = World::rough(seed);
        world.run(&history(&mut Rng::new(seed)));
        let mut rng = Rng::new(seed ^ 0xcafe);
        let mut replica = Machine::at_version(FormatVersion::NEWEST);
        let mut rows = Vec::new();
        for (index, command) in &world.log {
            rows.extend(replica.apply(*index, command).1);
            if rng.one_in(20) {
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

/// One decided scheduled time. The creation time identifies the schedule, because uids differ between worlds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Decided {
    name: String,
    created_at: Timestamp,
    scheduled_at: Timestamp,
}

/// Runs the history in the world, and returns every decision.
fn decisions_after(world: &mut World, history: &[UserOperation]) -> Vec<Decided> {
    world.run(history);
    decided(&world.rows)
}

/// Returns every decided scheduled time in the ledger. A skipped range is expanded with the definition at that time.
fn decided(rows: &[EventRow]) -> Vec<Decided> {
    let mut texts = ParseCache::default();
    let mut incarnations: BTreeMap<ScheduleUid, (String, Timestamp)> = BTreeMap::new();
    let mut definitions: BTreeMap<(ScheduleUid, Revision), Arc<Definition>> = BTreeMap::new();
    let mut decided = Vec::new();
    for row in rows {
        match &row.event {
            Event::Defined { uid, name, revision, definition, .. } => {
                incarnations.entry(*uid).or_insert((name.to_string(), row.at));
                definitions.insert((*uid, *revision), definition.clone());
            }
            Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                let (name, created_at) = incarnations[&firing.uid].clone();
                decided.push(Decided { name, created_at, scheduled_at: firing.scheduled_at });
            }
            Event::Skipped { uid, revision, from, to, count, .. } => {
                let series =
                    Occurrences::from_definition(&definitions[&(*uid, *revision)], &NoCalendars, &mut texts)
                        .unwrap();
                let (name, created_at) = incarnations[uid].clone();
                let mut after = *from - Span::from_millis(1);
                for _ in 0..*count {
                    let scheduled_at = series.next(after).expect("the skipped times exist").at;
                    decided.push(Decided { name: name.clone(), created_at, scheduled_at });
                    after = scheduled_at;
                }
                assert_eq!(after, *to, "a row of skips ends at a scheduled time");
            }
            _ => {}
        }
    }
    decided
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
