//! Each change of the valid story must give exactly the expected violation. Also tests cases that are not violations.

use std::sync::Arc;

use campanile_core::machine::command::{Operation, WriteCheckpoint};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_core::recurrence::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_core::verify::{MAX_VIOLATIONS, Scope, Verifier, Violation, ViolationKind};
use campanile_testkit::leader::Leader;

use crate::verify::ledger::{push_all, verify, verify_in};
use crate::verify::plant::{PLANTED, find, fire_in_pause, fired, started};
use crate::verify::sample_ledger::{begin, compare_ledger, complete, every, from_specs, s};
use crate::world::values::{self, cron};

#[test]
fn every_injected_violation_is_named() {
    let story = complete();
    let clean = verify(&story);
    assert!(clean.is_clean(), "{:#?}", clean.violations);
    let mut undetected = Vec::new();
    for (name, plant, fault, scheduled_at) in PLANTED {
        let mut ledger = story.clone();
        plant(&mut ledger);
        let report = verify(&ledger);
        let scheduled_at = scheduled_at.map(s);
        let is_it = |offender: &&Violation| {
            offender.kind == *fault && (scheduled_at.is_none() || offender.scheduled_at == scheduled_at)
        };
        if !report.violations.iter().any(|offender| is_it(&offender)) || report.counts.get(*fault) == 0 {
            undetected.push(format!(
                "{name}: expected {fault:?} at {scheduled_at:?}, got {:#?}",
                report.violations
            ));
        }
    }
    assert!(undetected.is_empty(), "{}", undetected.join("\n"));
}

#[test]
fn a_violation_names_its_schedule_its_time_and_the_expected_decision() {
    let mut ledger = complete();
    ledger.remove(fired(&ledger, 20));
    let report = verify(&ledger);
    let first = report.violations.iter().find(|offender| offender.kind == ViolationKind::Missing).unwrap();
    let log_index = first.position.map(|position| position.index);
    assert_eq!(log_index, Some(ledger[fired(&ledger, 30)].0), "the row that decides a later time reveals it");
    assert_eq!(
        first.detail,
        "default/a at 2026-01-01T12:00:20Z was never decided: it neither fired nor was skipped, and a later one was decided"
    );
    let mut ledger = complete();
    fire_in_pause(&mut ledger);
    let detail = &verify(&ledger).violations[0].detail;
    assert!(detail.contains("the schedule was paused"), "{detail}");
}

#[test]
fn counts_are_complete_and_listed_violations_are_limited() {
    let mut definition = Arc::unwrap_or_clone(every(1));
    Arc::make_mut(&mut definition.policy).queue_limit = Some(1_000);
    let mut story = begin(Arc::new(definition));
    (2..400).for_each(|at| story.tick(s(at)));
    let clean = verify(&story.rows).counts;
    assert_eq!((clean.schedules, clean.decided, clean.fired, clean.undelivered), (1, 398, 398, 398));
    story.rows.retain(|(_, row)| !matches!(row.event, Event::Fired { firing, .. } if is_even(firing)));
    let report = verify(&story.rows);
    assert_eq!(report.counts.missing, 199);
    assert_eq!(report.violations.len(), MAX_VIOLATIONS);
}

fn is_even(firing: FiringId) -> bool {
    firing.scheduled_at.as_millis() % 2_000 == 0
}

#[test]
fn a_time_is_pending_before_it_is_missing_and_a_new_leader_gets_more_time() {
    let mut story = begin(every(10));
    story.tick(s(10));
    compare_ledger(&mut story, s(45));
    let with = |story: &Leader, until| verify_in(Scope { until, ..Scope::default() }, &story.rows).counts;
    let soon = with(&story, Some(s(45)));
    assert_eq!((soon.missing, soon.pending), (0, 3), "20, 30 and 40 are due, and within the grace period");
    compare_ledger(&mut story, s(90));
    let late = with(&story, Some(s(95)));
    assert_eq!((late.missing, late.pending), (2, 6), "20 and 30 are more than a minute ago");
    story.lead(s(95), NodeId(2));
    let led = with(&story, Some(s(150)));
    assert_eq!((led.missing, led.pending), (2, 12), "the new leader started less than a minute ago");
    let led = with(&story, Some(s(160)));
    assert_eq!(led.missing, 9, "its minute is over");
}

#[test]
fn the_whole_ledger_is_verified_unless_a_time_is_pending() {
    let mut story = begin(every(10));
    story.tick(s(10));
    let with = |story: &Leader, until| {
        let report = verify_in(Scope { until, ..Scope::default() }, &story.rows);
        (report.until, report.retry_at, report.counts.pending)
    };
    assert_eq!(with(&story, None), (s(10), None, 0), "without a clock the last row is the end");
    assert_eq!(with(&story, Some(s(19))), (s(19), None, 0), "nothing was due since");
    let millisecond = Span::from_millis(1);
    let (before, retry_at) = (s(20) - millisecond, Some(s(35) + Scope::GRACE_PERIOD + millisecond));
    assert_eq!(with(&story, Some(s(35))), (before, retry_at, 2), "20 and 30 are not decided");
    let later = verify_in(Scope { until: retry_at, ..Scope::default() }, &story.rows);
    assert_eq!(later.counts.missing, 2, "by then both are decided or missing");
}

#[test]
fn a_truncated_ledger_is_valid_and_counts_undelivered_firings() {
    let mut ledger = complete();
    ledger.truncate(started(&ledger, 170) + 1);
    let report = verify(&ledger);
    assert!(report.is_clean(), "{:#?}", report.violations);
    assert_eq!(report.counts.undelivered, 1);
}

#[test]
fn a_partial_ledger_has_phantoms_unless_it_is_marked_as_partial() {
    let mut story = begin(every(10));
    story.tick(s(10));
    story.tick_and_work(s(20));
    story.tick(s(30));
    story.commit(s(35), Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 10 }));
    story.tick_and_work(s(40));
    story.tick_and_work(s(50));
    let row_index = find(&story.rows, |event| matches!(event, Event::CheckpointStarted { .. }));
    let behind = &story.rows[row_index..];
    let mut verifier = Verifier::new(Scope { grace_period: Span::ZERO, ..Scope::default() });
    verifier.begins_midway();
    push_all(&mut verifier, behind);
    let report = verifier.finish();
    assert!(report.is_clean(), "{:#?}", report.violations);
    assert_eq!((report.counts.fired, report.counts.schedules), (2, 1));
    // The firing of 30 was in flight at the cut: its lease and its end follow, but not the row that created it.
    assert!(verify(behind).counts.phantom > 0);
    let mut cut = behind.to_vec();
    cut.remove(fired(&cut, 40));
    let mut verifier = Verifier::new(Scope::default());
    verifier.begins_midway();
    push_all(&mut verifier, &cut);
    assert_eq!(verifier.finish().counts.missing, 1, "after a checkpoint, the schedule is verified");
}

#[test]
fn a_schedule_is_unverified_until_its_checkpoint() {
    let mut story = begin(every(10));
    story.put(s(2), "b", every(10));
    story.tick_and_work(s(10));
    story.commit(s(15), Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 1 }));
    story.tick_and_work(s(20));
    let after = story.machine.keeping().restating.map(|in_flight| in_flight.after);
    assert!(after.is_some(), "the checkpoint has not reached b");
    story.commit(s(25), Operation::WriteCheckpoint(WriteCheckpoint { after, most: 1 }));
    story.tick_and_work(s(30));
    let row_index = find(&story.rows, |event| matches!(event, Event::CheckpointStarted { .. }));
    let mut verifier = Verifier::new(Scope { grace_period: Span::ZERO, ..Scope::default() });
    verifier.begins_midway();
    push_all(&mut verifier, &story.rows[row_index..]);
    let report = verifier.finish();
    assert!(report.is_clean(), "{:#?}", report.violations);
    let counts = report.counts;
    assert_eq!(
        (counts.schedules, counts.fired, counts.unverified),
        (2, 3, 1),
        "b at 20 came before the checkpoint reached b"
    );
}

#[test]
fn long_skips_have_the_same_count_as_single_steps() {
    let second = values::every(1);
    for specs in [
        vec![second.clone()],
        vec![cron("*/7 * * * * *", "Europe/Berlin")],
        vec![cron("*/40 2,14 * * * *", "America/New_York"), second],
        vec![cron("30 */2 * * * *", "Asia/Kolkata"), cron("10 * * * * *", "UTC")],
    ] {
        let definition = from_specs(specs);
        let series =
            Occurrences::from_definition(&definition, &NoCalendars, &mut ParseCache::default()).unwrap();
        let mut story = begin(definition);
        story.tick(s(200_000));
        let row_index = find(&story.rows, |event| matches!(event, Event::Skipped { .. }));
        let Event::Skipped { from, to, count, .. } = story.rows[row_index].1.event else { unreachable!() };
        let next = |at: &Timestamp| series.next(*at).map(|occurrence| occurrence.at);
        let stepped = std::iter::successors(Some(from), next).take_while(|at| *at <= to).count() as u64;
        assert!(stepped > 1_000, "{} to {}", timestamp_text(from), timestamp_text(to));
        assert_eq!(count, stepped);
        assert!(verify(&story.rows).is_clean());
        for wrong in [count - 1, count + 1] {
            if let Event::Skipped { count, .. } = &mut story.rows[row_index].1.event {
                *count = wrong;
            }
            assert!(!verify(&story.rows).is_clean(), "{wrong} for {count}");
        }
    }
}
