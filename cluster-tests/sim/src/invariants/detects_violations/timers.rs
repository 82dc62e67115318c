//! Violations by timers.

use campanile_core::machine::command::{ChangeTimers, LeaseOps, Operation, SetTimer, TimerChange, When};
use campanile_core::model::event::Event;
use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::state::capacity::Capacities;

use super::super::Bounds;
use super::super::history_builder::{HistoryBuilder, instant, name, queued, request};
use super::super::timers_fire_once::TimersFireOnce;
use super::super::verify_agrees::VerifyAgrees;

const PROPERTY: &str = "each timer fires once or is cancelled";

fn set(builder: &mut HistoryBuilder) {
    let set = SetTimer {
        when: When::At(instant(5_000)),
        payload: "7".into(),
        if_absent: false,
        trace: Since(None),
    };
    let change = ChangeTimers {
        name: name("n/a"),
        staged: None,
        changes: [TimerChange { key: "k".into(), set: Some(set) }].into(),
        limits: TimerLimits::default(),
        request: request(Some("key")),
    };
    builder.commit(Operation::LeaseOps(LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() }));
}

fn waiting() -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(queued(3_600));
    builder.commit(Operation::SetFormatVersion(FormatVersion(5)));
    set(&mut builder);
    builder
}

/// A timer that has fired, and whose request was repeated afterwards.
fn fired() -> HistoryBuilder {
    let mut builder = waiting();
    builder.tick_at(5_000);
    set(&mut builder);
    builder.tick_at(6_000);
    builder
}

fn is_timer(event: &Event) -> bool {
    matches!(event, Event::Fired { timer: Since(Some(_)), .. })
}

#[test]
fn a_timer_that_fires_twice_never_or_too_late_is_found() {
    assert!(fired().check(&mut TimersFireOnce::new(Bounds::default())).is_clean());

    let mut twice = fired();
    let (entry, position) = twice.find(is_timer);
    entry.rows.push(entry.rows[position].clone());
    twice.assert_found(PROPERTY, "did not wait like that");
    twice.assert_found("verify agrees", "had fired, was cancelled or was never set");

    let mut never = fired();
    let (entry, position) = never.find(is_timer);
    entry.rows.remove(position);
    never.assert_found(PROPERTY, "is lost");

    let mut late = waiting();
    late.moment = 60_000;
    late.commit(Operation::Tick(campanile_core::machine::command::Tick::default()));
    late.assert_found(PROPERTY, "has not fired");
}

#[test]
fn an_overdue_timer_is_missing_unless_its_schedule_is_full() {
    let capacities = Capacities { unfinished: 1, ..Capacities::default() };
    let mut builder = HistoryBuilder::at_version(FormatVersion::NEWEST, capacities);
    builder.put("n/a", queued(3_600), None);
    builder.moment = 2_000;
    builder.trigger("n/a", None);
    set(&mut builder);
    // The verifier judges only up to the last row, and only if the rows have no long gap.
    for (moment, other) in [(40_000, "n/b"), (80_000, "n/c")] {
        builder.tick_at(moment);
        builder.put(other, queued(3_600), None);
    }
    assert!(builder.check(&mut VerifyAgrees).is_clean());

    builder.leader.machine = builder.leader.machine.with_capacities(Capacities::default());
    builder.assert_found("verify agrees", "did not fire the timer");
}
