//! Violations of the decisions about scheduled times.

use campanile_core::model::definition::{CatchUp, CatchUpMode, Overlap, Policy};
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::firing::FiringKind;
use campanile_core::plan::ResumeFrom;
use campanile_core::primitives::id::{RerunNumber, Revision};
use campanile_core::primitives::time::Span;

use super::super::history_builder::{HistoryBuilder, every, instant};

const fn is_fired(event: &Event) -> bool {
    matches!(event, Event::Fired { .. })
}

/// Changes a firing of this kind to the time at `moment`.
fn fire_instead(builder: &mut HistoryBuilder, at: u64, kind: FiringKind) {
    let (entry, position) = builder.find(is_fired);
    let Event::Fired { firing, kind: was, .. } = &mut entry.rows[position].event else { unreachable!() };
    (firing.scheduled_at, *was) = (instant(at), kind);
}

fn catching_up(mode: CatchUpMode) -> HistoryBuilder {
    let catch_up = CatchUp::new(mode, Some(Span::from_secs(600)));
    HistoryBuilder::with(every(10, Policy { catch_up, ..Policy::default() }))
}

#[test]
fn a_scheduled_time_that_fires_twice_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_fired);
    let row = entry.rows[position].clone();
    builder.entries.last_mut().unwrap().rows.push(row);
    builder.assert_found("one firing per identity", "again");
    builder.assert_found("scheduled times fire in order", "after");
    builder.assert_found("no unscheduled firing", "its watermark is");
    builder.assert_found("verify agrees", "Doubled");
}

#[test]
fn a_firing_without_a_scheduled_time_is_found() {
    let mut builder = HistoryBuilder::plain();
    fire_instead(&mut builder, 9_999, FiringKind::Scheduled);
    builder.assert_found("no unscheduled firing", "is not a scheduled time of revision 1");
    builder.assert_found("verify agrees", "Phantom");
}

#[test]
fn a_firing_by_another_revision_than_the_current_one_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_fired);
    let Event::Fired { revision, .. } = &mut entry.rows[position].event else { unreachable!() };
    *revision = Revision(7);
    builder.assert_found("no unscheduled firing", "by revision 7");
}

#[test]
fn a_skip_that_does_not_end_at_a_scheduled_time_is_found() {
    let mut builder = catching_up(CatchUpMode::None);
    builder.tick_at(120_000);
    let (entry, position) = builder.find(|event| matches!(event, Event::Skipped { .. }));
    let Event::Skipped { to, .. } = &mut entry.rows[position].event else { unreachable!() };
    *to = *to - Span::from_secs(1);
    builder.assert_found("no unscheduled firing", "is not a scheduled time");
}

#[test]
fn a_watermark_that_moves_back_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, _) = builder.find(is_fired);
    std::mem::swap(&mut entry.before, &mut entry.after);
    builder.assert_found("scheduled times fire in order", "moved the watermark");
}

#[test]
fn scheduled_times_that_fire_out_of_order_are_found() {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.tick_at(25_000);
    let rows = &mut builder.entries.last_mut().unwrap().rows;
    assert_eq!(rows.len(), 2);
    rows.swap(0, 1);
    builder.assert_found("scheduled times fire in order", "after");
}

#[test]
fn early_firings_are_found_by_log_time_and_by_true_time() {
    let mut builder = HistoryBuilder::plain();
    fire_instead(&mut builder, 20_000, FiringKind::Scheduled);
    builder.assert_found("never early", "entry 3 at");
    let mut builder = HistoryBuilder::plain();
    for entry in &mut builder.entries {
        entry.now = entry.now - Span::from_secs(90);
    }
    builder.assert_found("never early", "entry 3 is of");
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[5].firing.scheduled_at = instant(130_000);
    builder.assert_found("never early", "left at");
}

#[test]
fn a_late_decision_is_found_unless_an_outage_explains_it() {
    let late = || {
        let mut builder = HistoryBuilder::with(every(10, Policy::default()));
        builder.tick_at(10_000);
        builder.tick_at(115_000);
        builder
    };
    late().assert_found("no scheduled time is missed", "due at 20000, was decided at 115000");
    let mut in_outage = late();
    in_outage.history.outages.push((22_000, 40_000));
    let mut invariant = super::super::no_missed_time::NoMissedTime::new(super::super::Bounds::default());
    assert!(in_outage.check(&mut invariant).is_clean());
    // An outage that ended long before does not explain the delay.
    let mut other = late();
    other.history.outages.push((0, 1_000));
    other.assert_found("no scheduled time is missed", "was decided at 115000");
}

#[test]
fn a_scheduled_time_that_is_never_decided_is_found() {
    let mut builder = HistoryBuilder::plain();
    builder.moment = 150_000;
    builder.assert_found("no scheduled time is missed", "was not decided at 150000");
    let mut lost = HistoryBuilder::plain();
    let (entry, position) = lost
        .find(|event| matches!(event, Event::Fired { firing, .. } if firing.scheduled_at == instant(30_000)));
    entry.rows.remove(position);
    lost.assert_found("verify agrees", "Missing");
}

#[test]
fn more_firings_than_the_catch_up_policy_allows_are_found() {
    for (mode, words) in [(CatchUpMode::None, "(None)"), (CatchUpMode::Latest, "(Latest)")] {
        let mut builder = catching_up(mode);
        builder.tick_at(120_000);
        let rows = &mut builder.entries.last_mut().unwrap().rows;
        let fired = rows.iter().find(|row| is_fired(&row.event)).unwrap().clone();
        for scheduled_at in [40_000, 50_000] {
            let mut more = fired.clone();
            let Event::Fired { firing, kind, .. } = &mut more.event else { unreachable!() };
            (firing.scheduled_at, *kind) = (instant(scheduled_at), FiringKind::CatchUp);
            rows.push(more);
        }
        builder.assert_found("catch-up rule", words);
    }
}

#[test]
fn a_run_that_latest_replaces_after_a_mere_failover_is_found() {
    let mut builder = catching_up(CatchUpMode::Latest);
    builder.tick_at(120_000);
    let (entry, position) =
        builder.find(|event| matches!(event, Event::Skipped { reason: SkipReason::Coalesced, .. }));
    let Event::Skipped { from, .. } = &mut entry.rows[position].event else { unreachable!() };
    *from = instant(100_000);
    builder.assert_found("catch-up rule", "no older than the grace");
}

#[test]
fn skips_within_the_grace_and_catch_ups_outside_the_window_are_found() {
    let mut builder = catching_up(CatchUpMode::None);
    builder.tick_at(120_000);
    let (entry, position) =
        builder.find(|event| matches!(event, Event::Skipped { reason: SkipReason::TooLate, .. }));
    let Event::Skipped { to, .. } = &mut entry.rows[position].event else { unreachable!() };
    *to = instant(100_000);
    builder.assert_found("catch-up rule", "no older than the grace");
    let (entry, position) = builder.find(|event| matches!(event, Event::Skipped { .. }));
    let Event::Skipped { reason, .. } = &mut entry.rows[position].event else { unreachable!() };
    *reason = SkipReason::Coalesced;
    builder.assert_found("catch-up rule", "no older than the grace");
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.tick_at(300_000);
    fire_instead(&mut builder, 20_000, FiringKind::CatchUp);
    builder.assert_found("catch-up rule", "with a window of 1m");
    let mut builder = HistoryBuilder::plain();
    fire_instead(&mut builder, 10_000, FiringKind::CatchUp);
    builder.assert_found("catch-up rule", "old");
}

#[test]
fn a_firing_of_a_paused_schedule_is_found() {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.tick_at(10_000);
    let fired = builder.entries.last().unwrap().rows[0].clone();
    builder.moment = 15_000;
    builder.pause("n/a", None);
    builder.moment = 25_000;
    builder.resume("n/a", ResumeFrom::Now);
    let paused = builder.entries.len() - 2;
    builder.entries[paused].rows.push(fired.clone());
    builder.assert_found("paused schedules do not fire", "is not active");
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.moment = 5_000;
    builder.pause("n/a", Some(25_000));
    builder.tick_at(30_000);
    fire_instead(&mut builder, 20_000, FiringKind::Scheduled);
    builder.assert_found("paused schedules do not fire", "in a pause that ended");
}

/// The state machine enforces the overlap policy, so an allowed manual firing is changed to look like a forbidden
/// scheduled one. The state after the previous tick is changed to match.
fn with_one_more(overlap: Overlap, ticks: &[u64], trigger: Overlap) -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(every(10, Policy { overlap, ..Policy::default() }));
    ticks.iter().for_each(|moment| builder.tick_at(*moment));
    builder.moment += 1;
    builder.trigger_as("n/a", None, Some(trigger));
    let triggered = builder.entries.pop().unwrap();
    builder.entries.last_mut().unwrap().after = triggered.after;
    builder
}

#[test]
fn overlapping_firings_that_the_policy_forbids_are_found() {
    with_one_more(Overlap::Skip, &[10_000], Overlap::Allow).assert_found("overlap rule", "runs beside");
}

#[test]
fn more_waiting_firings_than_the_overlap_policy_allows_are_found() {
    let builder = with_one_more(Overlap::QueueOne, &[10_000, 20_000], Overlap::QueueAll);
    builder.assert_found("overlap rule", "2 firings of 2 wait, at most 1 may");
}

#[test]
fn an_overlap_skip_without_an_overlap_is_found() {
    for (overlap, words) in
        [(Overlap::Skip, "nothing of it ran"), (Overlap::Allow, "lets its firings overlap")]
    {
        let mut builder = HistoryBuilder::with(every(10, Policy { overlap, ..Policy::default() }));
        builder.tick_at(10_000);
        let (entry, position) = builder.find(is_fired);
        let Event::Fired { firing, revision, .. } = entry.rows[position].event else { unreachable!() };
        let (from, to) = (firing.scheduled_at, firing.scheduled_at);
        assert_eq!(firing.run, RerunNumber(0));
        entry.rows[position].event = Event::Skipped {
            uid: firing.uid,
            revision,
            reason: SkipReason::Overlap,
            from,
            to,
            count: 1,
            freeze: Default::default(),
        };
        builder.assert_found("overlap rule", words);
    }
}

#[test]
fn a_backlog_skip_below_the_limit_is_found() {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.tick_at(10_000);
    let (entry, position) = builder.find(is_fired);
    let Event::Fired { firing, revision, .. } = entry.rows[position].event else { unreachable!() };
    let (from, to) = (firing.scheduled_at, firing.scheduled_at);
    entry.rows[position].event = Event::Skipped {
        uid: firing.uid,
        revision,
        reason: SkipReason::Backlog,
        from,
        to,
        count: 1,
        freeze: Default::default(),
    };
    builder.assert_found("overlap rule", "1 of it waited to be sent, 100 may");
}

/// The history shows a lower limit for the last tick than there was.
#[test]
fn more_unsent_firings_than_the_queue_limit_are_found() {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    [10_000, 20_000, 30_000].into_iter().for_each(|moment| builder.tick_at(moment));
    builder.put("n/a", every(10, Policy { queue_limit: Some(2), ..Policy::default() }), None);
    let edited = builder.entries.pop().unwrap();
    builder.entries.last_mut().unwrap().after = edited.after;
    builder.assert_found("overlap rule", "2 of it waited to be sent, at most 2 may");
}
