//! Violations of freezes and of the limits of namespaces.

use campanile_core::machine::command::{Operation, Precondition, PutMaintenance, SetLimits};
use campanile_core::model::definition::Policy;
use campanile_core::model::event::Event;
use campanile_core::model::maintenance::{MaintenanceKind, Selector};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::format::{Needs, Since};

use super::super::history_builder::{HistoryBuilder, every, instant, request};

/// A schedule that fires every ten seconds, with a freeze from 15 to 25 seconds.
fn frozen() -> HistoryBuilder {
    let mut builder = HistoryBuilder::at_newest_version(every(10, Policy::default()));
    builder.commit(Operation::PutMaintenance(PutMaintenance {
        kind: MaintenanceKind::Freeze,
        name: "upgrade".into(),
        selector: Selector::default(),
        note: "".into(),
        from: Some(instant(15_000)),
        until: instant(25_000),
        catch_up: Since(false),
        run_once: Since(false),
        condition: Precondition::None,
        request: request(None),
        needs: Needs,
    }));
    for moment in [10_000, 20_000, 30_000] {
        builder.tick_at(moment);
        builder.deliver();
    }
    builder
}

#[test]
fn a_firing_or_an_attempt_in_a_freeze_and_a_frozen_time_outside_are_found() {
    const PROPERTY: &str = "freezes hold";
    frozen().assert_clean();

    let mut builder = frozen();
    let (entry, position) = builder.find(|event| matches!(event, Event::Fired { .. }));
    let Event::Fired { firing, .. } = &mut entry.rows[position].event else { unreachable!() };
    firing.scheduled_at = instant(20_000);
    builder.assert_found(PROPERTY, "fired");

    let mut builder = frozen();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptStarted { .. }));
    entry.rows[position].at = instant(15_000);
    builder.assert_found(PROPERTY, "started");

    let mut builder = frozen();
    let (entry, position) = builder.find(|event| matches!(event, Event::Skipped { .. }));
    let Event::Skipped { to, .. } = &mut entry.rows[position].event else { unreachable!() };
    *to = instant(25_000);
    builder.assert_found(PROPERTY, "without a freeze");
}

/// Two schedules in a namespace that may have two firings, with a row that claims other limits.
fn limited(claimed: Limits) -> HistoryBuilder {
    let mut builder = HistoryBuilder::at_newest_version(every(10, Policy::default()));
    let limits = Limits { firings: Some(2), ..Limits::default() };
    let (namespace, request) = ("n".into(), request(None));
    builder.commit(Operation::SetLimits(SetLimits {
        namespace,
        limits,
        seen: Default::default(),
        request,
        needs: Needs,
    }));
    builder.put("n/b", every(10, Policy::default()), None);
    builder.tick_at(10_000);
    builder.tick_at(20_000);
    let (entry, position) = builder.find(|event| matches!(event, Event::LimitsSet { .. }));
    let Event::LimitsSet { limits, .. } = &mut entry.rows[position].event else { unreachable!() };
    *limits = claimed;
    builder
}

#[test]
fn usage_above_a_limit_and_a_skip_below_it_are_found() {
    const PROPERTY: &str = "namespace limits hold";
    let firings = |max| Limits { firings: Some(max), ..Limits::default() };
    limited(firings(2)).assert_clean();
    limited(firings(1)).assert_found(PROPERTY, "exceeds the firings");
    limited(firings(3)).assert_found(PROPERTY, "is below the limit");
    limited(Limits { schedules: Some(1), ..firings(2) }).assert_found(PROPERTY, "exceeds the schedules");

    let mut builder = limited(Limits { timers: Some(0), ..firings(2) });
    let (entry, position) = builder.find(|event| matches!(event, Event::Skipped { .. }));
    let (uid, set) = (entry.rows[position].event.uid().unwrap(), vec![("k".into(), instant(60_000))]);
    entry.rows[position].event =
        Event::TimersChanged { uid, set, cancelled: Vec::new(), by: "ann".into(), needs: Needs };
    builder.assert_found(PROPERTY, "exceeds the timers");
}
