//! Violations of `after`.

use campanile_core::model::definition::{After, Policy};
use campanile_core::model::event::Event;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;

use super::super::after_starts_once::AfterStartsOnce;
use super::super::history_builder::{HistoryBuilder, every, name};

const PROPERTY: &str = "after starts once";

/// `n/a` has succeeded, and `n/next` has started after it.
fn joined() -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(every(60, Policy::default()));
    let period = Some(Spec::Every { every: Span::from_secs(60), anchor: Timestamp::EPOCH });
    let mut next = every(
        60,
        Policy {
            after: Since(Some(After {
                schedules: [name("n/a")].into(),
                period,
                waits_for_last: Since(false),
            })),
            ..Policy::default()
        },
    );
    next.specs = Default::default();
    builder.put("n/next", next, None);
    builder.tick_at(60_000);
    builder.deliver();
    builder.tick_at(builder.moment + 50);
    builder
}

#[test]
fn a_second_start_an_early_one_and_a_missing_one_are_found() {
    let is_join = |event: &Event| matches!(event, Event::Joined { .. });
    assert!(joined().check(&mut AfterStartsOnce::default()).is_clean());
    let mut builder = joined();
    let (entry, position) = builder.find(is_join);
    entry.rows.push(entry.rows[position].clone());
    builder.assert_found(PROPERTY, "its period has started before");
    let mut builder = joined();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    entry.rows.remove(position);
    builder.assert_found(PROPERTY, "not all have succeeded");
    let mut builder = joined();
    builder.find(is_join).0.rows.clear();
    builder.assert_found(PROPERTY, "has not started for the period");
}
