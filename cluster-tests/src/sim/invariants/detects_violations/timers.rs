//! Violations by timers.

use campanile_core::command::{ChangeTimers, LeaseOps, Operation, SetTimer, TimerChange, When};
use campanile_core::event::Event;
use campanile_core::format::{FormatVersion, Since};
use campanile_core::timer::TimerLimits;

use super::super::Bounds;
use super::super::history_builder::{HistoryBuilder, instant, name, queued, request};
use super::super::timers_fire_once::TimersFireOnce;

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
    late.commit(Operation::Tick(campanile_core::command::Tick::default()));
    late.assert_found(PROPERTY, "has not fired");
}
