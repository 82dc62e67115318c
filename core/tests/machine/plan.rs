//! Tests of the planner against a machine, for cases that do not suit a transcript.

use std::sync::Arc;

use campanile_core::machine::command::{Operation, Precondition, PutSchedule, Tick};
use campanile_core::model::definition::{
    CatchUp, CatchUpMode, Definition, Policy, ScheduleName, Target, Webhook,
};
use campanile_core::model::event::SkipReason;
use campanile_core::model::firing::FiringKind;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::plan::{BulkWrite, PauseOptions, ResumeFrom};
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_core::recurrence::spec::Spec;
use campanile_testkit::leader::Leader;

use crate::world::values::{cron, every, request, write_target};

fn definition(spec: Spec, catch_up: CatchUp) -> Arc<Definition> {
    let target = Target::Webhook(Box::new(Webhook::new("http://receiver")));
    let policy = Arc::new(Policy { catch_up, ..Policy::default() });
    Arc::new(Definition { policy, ..Definition::new(vec![spec], target) })
}

fn unlimited(mode: CatchUpMode) -> CatchUp {
    CatchUp::new(mode, None)
}

/// Applies a definition that the API would reject, as a damaged or foreign snapshot could contain.
fn put_unchecked(
    world: &mut Leader,
    at: Timestamp,
    name: &str,
    definition: Arc<Definition>,
    next_at: Timestamp,
) {
    world.commit(
        at,
        Operation::PutSchedule(PutSchedule {
            name: ScheduleName::parse(name).unwrap(),
            definition,
            condition: Precondition::None,
            seen: None,
            before: None,
            since: at,
            next_at: Some(next_at),
            rules_at: LogIndex(0),
            request: request(),
        }),
    );
}

fn one_tick(world: &mut Leader, now: Timestamp) -> Option<Tick> {
    let tick = world.planner.tick(&world.machine, now)?;
    world.commit(now, Operation::Tick(tick.clone()));
    campanile_core::machine::invariant::check(&world.machine).unwrap();
    Some(tick)
}

fn state(world: &Leader, name: &str) -> ScheduleState {
    world.machine.named(&ScheduleName::parse(name).unwrap()).unwrap().state.clone()
}

fn instant(text: &str) -> Timestamp {
    parse_timestamp(text).unwrap()
}

#[test]
fn a_year_of_missed_seconds_is_counted_and_only_a_bounded_number_fires() {
    let (start, now) = (instant("2025-01-01T00:00:00Z"), instant("2026-01-01T00:00:00Z"));
    for spec in [cron("* * * * * *", "UTC"), every(1)] {
        let mut world = Leader::at(start);
        world.put(start, "job", definition(spec, unlimited(CatchUpMode::All)));
        let tick = one_tick(&mut world, now).unwrap();
        let decision = &tick.decisions[0];
        let limit = &decision.skips[0];
        assert_eq!((decision.skips.len(), limit.reason), (1, SkipReason::Limit));
        let caught_up = decision.fire.iter().filter(|fire| fire.kind == FiringKind::CatchUp).count();
        assert_eq!(caught_up, 1_000);
        assert_eq!(
            limit.count + decision.fire.len() as u64,
            365 * 86_400,
            "every scheduled time is accounted for"
        );
        assert_eq!(decision.mark, now);
    }
}

#[test]
fn an_invalid_spec_makes_only_its_own_schedule_errored() {
    let start = instant("2026-01-01T00:00:00Z");
    let mut world = Leader::at(start);
    world.put(start, "good", definition(cron("* * * * *", "UTC"), CatchUp::default()));
    let bad = [
        ("no-cron", cron("bogus", "UTC")),
        ("no-zone", cron("* * * * *", "Mars/Olympus")),
        ("never", cron("0 0 30 2 *", "UTC")),
    ];
    for (name, spec) in bad.clone() {
        put_unchecked(
            &mut world,
            start,
            name,
            definition(spec, CatchUp::default()),
            start + Span::from_secs(60),
        );
    }
    let tick = one_tick(&mut world, start + Span::from_secs(60)).unwrap();
    assert_eq!((tick.on_time.len(), tick.decisions.len()), (1, 3));
    assert_eq!(state(&world, "good"), ScheduleState::Active);
    for (name, _) in bad {
        assert!(matches!(state(&world, name), ScheduleState::Errored { .. }), "{name}");
        world.put(
            start + Span::from_secs(61),
            name,
            definition(cron("* * * * *", "UTC"), CatchUp::default()),
        );
        assert_eq!(state(&world, name), ScheduleState::Active, "an edit releases {name}");
    }
}

#[test]
fn a_tick_is_a_bounded_batch_and_the_rest_follows_at_once() {
    let start = instant("2026-01-01T00:00:00Z");
    let mut world = Leader::at(start);
    for n in 0..4_000 {
        world.put(start, &format!("job-{n}"), definition(every(10), CatchUp::default()));
    }
    let now = start + Span::from_secs(10);
    let sizes: Vec<usize> =
        std::iter::from_fn(|| one_tick(&mut world, now)).map(|tick| tick.on_time.len()).collect();
    assert_eq!(sizes, [3_000, 1_000]);
}

/// Plans every kind of write for one moment. Returns each with its name.
fn plans(world: &mut Leader, at: Timestamp) -> Vec<(&'static str, Option<Operation>)> {
    let (machine, planner) = (&world.machine, &mut world.planner);
    let (spec, new) = (cron("*/20 * * * * *", "UTC"), ScheduleName::parse("new").unwrap());
    let edited = definition(spec.clone(), CatchUp::default());
    let set = BulkWrite {
        pruned_resources: Vec::new(),
        renamed_from: Default::default(),
        puts: vec![(new, edited.clone()), (write_target("job").name, edited.clone())],
        prunes: vec![write_target("other").name],
        request: request(),
    };
    let past = definition(Spec::At(instant("2026-01-01T00:00:01Z")), unlimited(CatchUpMode::All));
    let pause = PauseOptions { until: Some(instant("2026-01-01T00:00:17Z")), ..PauseOptions::default() };
    vec![
        ("create", planner.put(machine, at, write_target("new"), edited.clone()).ok()),
        ("create one that is past", planner.put(machine, at, write_target("new"), past).ok()),
        ("edit", planner.put(machine, at, write_target("job"), edited).ok()),
        ("delete", Some(planner.delete(machine, at, write_target("job")))),
        ("pause", Some(planner.pause(machine, at, write_target("job"), PauseOptions::default()))),
        ("pause until", Some(planner.pause(machine, at, write_target("other"), pause))),
        ("resume", Some(planner.resume(machine, at, write_target("paused"), ResumeFrom::Now))),
        ("trigger", planner.trigger(machine, at, write_target("job"), Default::default())),
        ("apply", planner.apply(machine, at, set).ok()),
    ]
}

#[test]
fn a_prepared_command_equals_a_later_plan_or_is_discarded() {
    let start = instant("2026-01-01T00:00:00Z");
    let mut world = Leader::at(start);
    for (name, seconds) in [("job", 10), ("other", 3_600), ("paused", 15)] {
        world.put(start, name, definition(every(seconds), CatchUp::default()));
    }
    let pause = world.planner.pause(&world.machine, start, write_target("paused"), PauseOptions::default());
    world.commit(start, pause);
    let planned_at = start + Span::from_millis(2_500);
    let planned = plans(&mut world, planned_at);
    // Each plan is valid until the next scheduled time of its schedules, or until an end that it names.
    let valid_until = [20, 1_000, 10, 10, 10, 17, 15, 10, 10].map(|second| start + Span::from_secs(second));
    for ((name, body), valid_until) in planned.into_iter().zip(valid_until) {
        let prepared = world.planner.prepare(&world.machine, planned_at, body.unwrap());
        for millis in [0, 1, 7_499, 7_500, 12_499, 12_500, 14_499, 14_500, 17_499, 17_500, 60_000] {
            let at = planned_at + Span::from_millis(millis);
            let later = plans(&mut world, at).into_iter().find(|(other, _)| *other == name).unwrap().1;
            let expected = later.filter(|_| at < valid_until);
            assert_eq!(prepared.clone().at(at, &world.machine), expected, "{name} after {millis} ms");
        }
        assert_eq!(prepared.at(start, &world.machine), None, "{name} before its plan");
    }
}
