//! Correct histories that an invariant might reject by mistake: with edits, pauses, deletions, failovers, outages,
//! retries, wrong clocks and manual firings.

use std::sync::Arc;

use campanile_core::machine::command::{CreateBackfill, Operation, StepBackfill};
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::backfill::BackfillPlan;
use campanile_core::model::definition::{CatchUp, CatchUpMode, Delivery, Overlap, Policy};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{FiringHistory, FiringOverrides, ResumeFrom};
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};

use super::super::all;
use super::super::history_builder::{HistoryBuilder, every, instant, queued, request, wanted};

#[test]
fn a_minute_without_faults_has_no_violation() {
    HistoryBuilder::plain().assert_clean();
}

#[test]
fn invariant_names_are_unique() {
    let mut names: Vec<&str> = all().iter().map(|invariant| invariant.name()).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn edits_pauses_and_deletions_are_no_violation() {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.tick_at(10_000);
    builder.deliver();
    // Each edit also decides in its entry what was due before.
    builder.moment = 21_000;
    builder.put("n/a", every(7, Policy::default()), None);
    builder.moment = 32_000;
    builder.pause("n/a", None);
    builder.moment = 95_000;
    builder.resume("n/a", ResumeFrom::Now);
    builder.tick_at(100_000);
    builder.pause("n/a", Some(160_000));
    builder.tick_at(175_000);
    builder.pause("n/a", None);
    builder.moment = 230_000;
    builder.resume("n/a", ResumeFrom::Mark);
    builder.deliver();
    builder.moment += 2_000;
    builder.delete("n/a", None);
    builder.put("n/a", every(10, Policy::default()), None);
    builder.tick_at(240_000);
    builder.deliver();
    builder.assert_clean();
}

#[test]
fn a_failover_and_an_outage_are_no_violation() {
    let rules = [CatchUpMode::All, CatchUpMode::Latest, CatchUpMode::None];
    let mut builder = HistoryBuilder::new();
    for (position, mode) in rules.into_iter().enumerate() {
        let catch_up = CatchUp::new(mode, Some(Span::from_secs(600)));
        builder.put(&format!("n/{position}"), every(10, Policy { catch_up, ..Policy::default() }), None);
    }
    builder.tick_at(10_000);
    let running = builder.begin();
    // After ten minutes without a majority another node leads, then the previous leader again.
    builder.history.outages.push((12_000, 612_000));
    builder.moment = 613_000;
    builder.start_leader(2);
    let late = builder.leader.planner.tick(&builder.leader.machine, instant(613_000)).unwrap();
    assert!(matches!(builder.commit_as(1, Operation::Tick(late)), Reply::Rejected(_)));
    builder.tick_at(614_000);
    assert_eq!(builder.settle(running[0].0, 1, AttemptResult::Succeeded), None, "its lease has ended");
    builder.tick_at(620_000);
    builder.moment = 700_000;
    builder.tick_at(700_000);
    builder.deliver();
    builder.assert_clean();
}

#[test]
fn retries_and_at_most_once_deliveries_are_no_violation() {
    let once = Policy { delivery: Delivery::AtMostOnce, ..Policy::default() };
    let mut builder = HistoryBuilder::with(every(60, Policy::default()));
    builder.put("n/once", every(60, once), None);
    builder.tick_at(60_000);
    for (result, code) in [(AttemptResult::Retry { not_before: None }, 503), (AttemptResult::Succeeded, 200)]
    {
        for (firing, lease) in builder.begin() {
            let is_once =
                builder.machine.firing(firing).unwrap().definition.policy.delivery == Delivery::AtMostOnce;
            let result = match (is_once, result) {
                (true, AttemptResult::Retry { .. }) => AttemptResult::NotSent,
                (_, result) => result,
            };
            if result != AttemptResult::NotSent {
                builder.send(firing, &lease, code);
            }
            builder.settle(firing, lease.attempt.0, result);
            // A repeated report gets the same reply.
            builder.settle(firing, lease.attempt.0, result);
        }
        builder.tick_at(builder.moment + 5_000);
    }
    assert_eq!(builder.machine.live_count(), 0);
    builder.assert_clean();
}

#[test]
fn no_overlap_policy_is_a_violation() {
    const MODES: [Overlap; 6] = [
        Overlap::Allow,
        Overlap::Skip,
        Overlap::QueueOne,
        Overlap::QueueAll,
        Overlap::Replace,
        Overlap::Terminate,
    ];
    let mut builder = HistoryBuilder::new();
    for overlap in MODES {
        let policy = Policy { overlap, queue_limit: Some(2), ..Policy::default() };
        builder.put(&format!("n/{}", overlap.as_str()), every(10, policy), None);
    }
    for moment in (10_000..=90_000).step_by(10_000) {
        builder.tick_at(moment);
        if moment % 20_000 == 0 {
            builder.deliver();
        }
        builder.moment += 1;
        builder.trigger("n/queue_all", None);
    }
    builder.assert_clean();
}

#[test]
fn queue_leases_and_repeated_keys_are_no_violation() {
    let mut builder = HistoryBuilder::with(queued(10));
    builder.tick_at(10_000);
    let leased = builder.take(5, Some("t"));
    assert_eq!(builder.take(5, Some("t")), leased);
    let [only] = &leased[..] else { panic!("{leased:?}") };
    builder.settle(only.firing, 1, AttemptResult::Succeeded);
    builder.moment += 5;
    let first = builder.trigger("n/a", Some("k"));
    builder.moment += 5;
    assert_eq!(builder.trigger("n/a", Some("k")), first);
    builder.tick_at(80_000);
    builder.assert_clean();
}

struct Nothing;

impl FiringHistory for Nothing {
    fn runs(
        &self,
        _: ScheduleUid,
        _: Timestamp,
        _: Timestamp,
    ) -> std::collections::BTreeMap<Timestamp, RerunNumber> {
        std::collections::BTreeMap::new()
    }
}

#[test]
fn backfills_reruns_and_watermark_changes_are_no_violation() {
    let mut builder = HistoryBuilder::plain();
    let uid = builder.machine.named(&super::super::history_builder::name("n/a")).unwrap().uid;
    let first = FiringId { uid, scheduled_at: instant(20_000), run: RerunNumber(0) };
    let fired = Fired(vec![first]);
    let rerun = builder
        .leader
        .planner
        .rerun(&builder.leader.machine, first, FiringOverrides::default(), request(None), &fired)
        .unwrap();
    let reply = builder.commit(rerun);
    assert!(matches!(reply, Reply::Fired(firing) if firing.id == FiringId { run: RerunNumber(1), ..first }));
    let plan = BackfillPlan {
        after: instant(0) - Span::from_secs(100),
        until: instant(0),
        refire: false,
        overlap: Overlap::Allow,
        pace: Span::ZERO,
        max_in_flight: 5,
    };
    let (at, wants) = (builder.now(), wanted("n/a", None));
    let backfill: Operation =
        builder.leader.planner.create_backfill(&builder.leader.machine, at, wants, plan, &Nothing).unwrap();
    assert!(matches!(backfill, Operation::CreateBackfill(CreateBackfill { .. })));
    builder.commit(backfill);
    let steps: Vec<StepBackfill> =
        builder.leader.planner.step_backfills(&builder.leader.machine, at, &Nothing, 3);
    for step in steps {
        builder.commit(Operation::StepBackfill(step));
    }
    builder.deliver();
    let (at, wants) = (builder.now(), wanted("n/a", None));
    let ahead = builder
        .leader
        .planner
        .set_watermark(&builder.leader.machine, at, wants, instant(95_000), &Nothing)
        .unwrap();
    builder.commit(ahead);
    builder.tick_at(100_000);
    builder.deliver();
    builder.assert_clean();
}

struct Fired(Vec<FiringId>);

impl FiringHistory for Fired {
    fn runs(
        &self,
        uid: ScheduleUid,
        after: Timestamp,
        until: Timestamp,
    ) -> std::collections::BTreeMap<Timestamp, RerunNumber> {
        let runs =
            self.0.iter().filter(|it| it.uid == uid && it.scheduled_at > after && it.scheduled_at <= until);
        runs.map(|firing| (firing.scheduled_at, firing.run)).collect()
    }
}

#[test]
fn a_schedule_with_a_maximum_of_firings_is_no_violation() {
    let mut builder = HistoryBuilder::new();
    let mut few = every(10, Policy::default());
    few.max_firings = Some(2);
    builder.put("n/few", few, None);
    for moment in [10_000, 20_000, 30_000] {
        builder.tick_at(moment);
        builder.deliver();
    }
    let clone = Arc::clone(builder.machine.named(&super::super::history_builder::name("n/few")).unwrap());
    assert_eq!(clone.fired, 2);
    builder.assert_clean();
}
