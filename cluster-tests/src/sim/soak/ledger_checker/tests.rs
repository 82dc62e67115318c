//! Ledgers with one error each.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use campanile_core::definition::{Definition, ScheduleName, Target, Webhook};
use campanile_core::event::SkipReason;
use campanile_core::format::Since;
use campanile_core::id::{RerunNumber, Revision};

use super::super::schedule_model::Rhythm;
use super::super::wall_clocks::{FROM, MINUTE, ZONES};
use super::*;

const UID: ScheduleUid = ScheduleUid(7);

/// Daily at 02:30 in Berlin, in the week in which 02:30 is skipped once.
fn model() -> ScheduleModel {
    ScheduleModel { rhythm: Rhythm::Daily(150), zone: &ZONES[1] }
}

fn begin() -> Timestamp {
    Timestamp::from_millis(FROM + 27 * 24 * 60 * MINUTE)
}

fn due(nth: usize) -> Timestamp {
    std::iter::successors(Some(begin()), |at| Some(model().after(*at))).nth(nth).unwrap()
}

fn defined() -> EventRow {
    let target = Target::Webhook(Box::new(Webhook::new("http://receiver/")));
    let event = Event::Defined {
        uid: UID,
        name: ScheduleName::parse("quiet/job-0000").unwrap(),
        revision: Revision(1),
        definition: Arc::new(Definition::new(Vec::new(), target)),
        mark: begin(),
        by: "ann".into(),
    };
    EventRow { at: begin(), event }
}

fn fired(scheduled_at: Timestamp, at: Timestamp) -> EventRow {
    let firing = FiringId { uid: UID, scheduled_at, run: RerunNumber(0) };
    EventRow {
        at,
        event: Event::Fired {
            firing,
            revision: Revision(1),
            kind: FiringKind::Scheduled,
            payload: Since(None),
            timer: Since::default(),
        },
    }
}

/// A firing that was decided on time.
fn on_time(scheduled_at: Timestamp) -> EventRow {
    fired(scheduled_at, scheduled_at + Span::from_millis(3))
}

/// Returns the violations if these rows follow the definition of the schedule, and five days have passed.
fn found(rows: impl IntoIterator<Item = EventRow>) -> Vec<&'static str> {
    let mut ledger_checker =
        LedgerChecker::new(0, vec![model()], std::iter::once("quiet/job-0000".to_owned()));
    let (mut found, now) = (Findings::default(), due(5) + Span::from_secs(3_600));
    for (index, row) in (1..).zip(std::iter::once(defined()).chain(rows)) {
        ledger_checker.observe(Position::new(index, 0), &row, now, &mut found);
    }
    ledger_checker.is_whole(now, &mut found);
    found.details.iter().map(|(name, _)| *name).collect()
}

#[test]
fn a_correct_ledger_has_no_violation() {
    assert_eq!(found((1..=5).map(due).map(on_time)), [""; 0]);
}

#[test]
fn a_scheduled_time_without_a_firing_is_missing() {
    assert_eq!(found([1, 2, 4, 5].map(due).map(on_time)), [MISSING]);
    assert_eq!(found((1..=4).map(due).map(on_time)), [MISSING]);
    let skipped = Event::Skipped {
        uid: UID,
        revision: Revision(1),
        reason: SkipReason::TooLate,
        from: due(5),
        to: due(5),
        count: 1,
        freeze: Since::default(),
    };
    let skips = EventRow { at: due(5), event: skipped };
    assert_eq!(found((1..=5).map(due).map(on_time).chain([skips])), [MISSING]);
}

#[test]
fn a_scheduled_time_that_fires_twice_is_doubled() {
    assert_eq!(found([1, 2, 2, 3, 4, 5].map(due).map(on_time)), [DOUBLED]);
}

#[test]
fn firings_before_or_long_after_their_time_are_early_or_late() {
    let found_with_third = |third: EventRow| {
        let [first, second, fourth, fifth] = [1, 2, 4, 5].map(due).map(on_time);
        found([first, second, third, fourth, fifth])
    };
    assert_eq!(found_with_third(fired(due(3), due(3) - Span::from_millis(1))), [EARLY]);
    assert_eq!(found_with_third(fired(due(3), due(3) + LATEST + Span::from_millis(1))), [LATE]);
}

#[test]
fn a_firing_at_a_skipped_wall_time_is_unexpected() {
    // On the third day 02:30 does not exist. The schedule is due at 03:00, not at 02:30 of winter time.
    let winter = due(2) + Span::from_secs(24 * 3_600);
    assert_ne!(winter, due(3));
    let [first, second, fourth, fifth] = [1, 2, 4, 5].map(due).map(on_time);
    assert_eq!(found([first, second, on_time(winter), fourth, fifth]), [UNEXPECTED, MISSING]);
}
