//! Violations of `after`, planted in a valid ledger.

use std::sync::Arc;

use campanile_core::model::definition::{After, ScheduleName};
use campanile_core::model::event::Event;
use campanile_core::primitives::format::Since;
use campanile_core::verify::ViolationKind;

use crate::verify::ledger::{Ledger, verify};
use crate::verify::sample_ledger::{begin, every, from_specs, s};

/// `a` succeeds at 10 s and `b` at 15 s. Then `report` starts. Returns the ledger, and the indexes of the two joins.
fn story() -> (Ledger, [usize; 2]) {
    let mut story = begin(every(10));
    let name = |name| ScheduleName::parse(name).unwrap();
    let mut report = Arc::unwrap_or_clone(from_specs(Vec::new()));
    Arc::make_mut(&mut report.policy).after = Since(Some(After {
        schedules: [name("a"), name("b")].into(),
        period: None,
        waits_for_last: Since(false),
    }));
    for (own, definition) in [("b", every(15)), ("report", Arc::new(report))] {
        story.put(s(2), own, definition);
    }
    [10, 11, 15, 16, 20, 21].into_iter().for_each(|at| story.tick_and_work(s(at)));
    let joins: Vec<usize> = (0..story.rows.len())
        .filter(|index| matches!(story.rows[*index].1.event, Event::Joined { .. }))
        .collect();
    (story.rows, joins.try_into().unwrap())
}

fn kinds(ledger: &Ledger) -> Vec<ViolationKind> {
    verify(ledger).violations.iter().map(|violation| violation.kind).collect()
}

#[test]
fn a_second_start_an_early_one_and_a_missing_one_are_found() {
    let (valid, [first, last]) = story();
    assert_eq!(kinds(&valid), []);
    let mut twice = valid.clone();
    twice.insert(last, valid[last].clone());
    assert_eq!(kinds(&twice), [ViolationKind::Doubled]);
    let mut never = valid.clone();
    let Event::Joined { firing, .. } = &mut never[last].1.event else { unreachable!() };
    *firing = None;
    assert_eq!(kinds(&never), [ViolationKind::Missing]);
    let mut early = valid;
    for index in [first, last] {
        let Event::Joined { missing, period, cause, firing, .. } = &mut early[index].1.event else {
            unreachable!()
        };
        firing.get_or_insert(*cause);
        missing.clear();
        // The ledger must hold the whole period.
        period.from = s(5);
    }
    assert_eq!(kinds(&early), [ViolationKind::Phantom, ViolationKind::Doubled]);
}
