//! Backfills, re-runs and watermark changes: limits, and commands that no planner proposes. The scripts in
//! `testscripts/` cover the normal course.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    CancelBackfill, Command, Operation, Rerun, SetWatermark, Skip, StepBackfill,
};
use campanile_core::model::backfill::{
    BackfillPlan, FIRES_PER_STEP, INSTANTS_PER_STEP, KEPT_ENDED, MAX_RUNNING,
};
use campanile_core::model::definition::{Definition, Overlap, ScheduleName, Target, Webhook};
use campanile_core::model::event::SkipReason;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::plan::{BackfillPreview, FiringHistory, PlanError, Planner, PlannerOptions};
use campanile_core::primitives::id::{BackfillId, Epoch, LogIndex, RerunNumber, Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;
use campanile_testkit::leader::Leader;

use crate::world::values::{every, request, write_target};

/// A history in which every scheduled time up to the given one has fired.
struct FiredUpTo(Timestamp);

impl FiringHistory for FiredUpTo {
    fn runs(&self, _: ScheduleUid, after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        let (first, last) = (after.as_millis() / 1000 + 1, until.min(self.0).as_millis() / 1000);
        (first..=last).map(|second| (at(second), RerunNumber(0))).collect()
    }
}

const NOTHING: FiredUpTo = FiredUpTo(Timestamp::EPOCH);

fn at(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1000)
}

fn name(text: &str) -> ScheduleName {
    ScheduleName::parse(text).unwrap()
}

fn range(after: i64, until: i64) -> BackfillPlan {
    BackfillPlan {
        after: at(after),
        until: at(until),
        refire: false,
        overlap: Overlap::Allow,
        pace: Span::ZERO,
        max_in_flight: 1_000_000,
    }
}

/// A machine with a leader, at one fixed time.
struct World {
    machine: Machine,
    planner: Planner,
    now: Timestamp,
}

impl World {
    fn at(now: Timestamp) -> Self {
        Self { machine: Leader::at(now).machine, planner: Planner::new(PlannerOptions::default()), now }
    }

    fn commit(&mut self, body: Operation) -> Reply {
        let index = LogIndex(self.machine.applied().0 + 1);
        let (reply, _) = self.machine.apply(index, &Command { at: self.now, epoch: Epoch(1), body });
        reply
    }

    fn put(&mut self, text: &str, specs: Vec<Spec>) -> ScheduleUid {
        let target = Target::Webhook(Box::new(Webhook::new("http://receiver")));
        let definition = Arc::new(Definition::new(specs, target));
        let body = self.planner.put(&self.machine, self.now, write_target(text), definition).unwrap();
        self.commit(body);
        self.machine.named(&name(text)).unwrap().uid
    }

    fn backfill(&mut self, text: &str, plan: BackfillPlan) -> Reply {
        let body = self
            .planner
            .create_backfill(&self.machine, self.now, write_target(text), plan, &NOTHING)
            .unwrap();
        self.commit(body)
    }

    fn plan_step(&mut self, past: &dyn FiringHistory) -> StepBackfill {
        self.planner.step_backfills(&self.machine, self.now, past, 1).remove(0)
    }

    fn count(
        &mut self,
        text: &str,
        plan: BackfillPlan,
        past: &dyn FiringHistory,
    ) -> Result<BackfillPreview, PlanError> {
        self.planner.preview_backfill(&self.machine, self.now, &name(text), plan, past)
    }

    /// Asserts that the command changes nothing but the applied index and the log time.
    fn assert_unchanged_by(&mut self, body: &Operation, reply: &Reply) {
        let before = self.machine.clone();
        assert_eq!(&self.commit(body.clone()), reply, "{body:?}");
        let mut expected = before;
        expected.pass(self.machine.applied());
        assert_eq!(expected, self.machine, "{body:?}");
    }
}

#[test]
fn a_step_fires_and_passes_over_a_bounded_number_of_times() {
    let mut world = World::at(at(20_000));
    world.put("job", vec![every(1)]);
    world.backfill("job", range(10_000, 20_000));
    let past = FiredUpTo(at(19_000));
    let (mut steps, mut fired, mut passed) = (0, 0, 0);
    while !world.planner.step_backfills(&world.machine, world.now, &past, 9).is_empty() {
        let step = world.plan_step(&past);
        assert!(step.fire.len() <= FIRES_PER_STEP);
        assert!(step.fire.len() as u64 + step.passed <= INSTANTS_PER_STEP as u64);
        (steps, fired, passed) = (steps + 1, fired + step.fire.len(), passed + step.passed);
        assert_eq!(world.commit(Operation::StepBackfill(step)), Reply::Stepped(true));
        campanile_core::machine::invariant::check(&world.machine).unwrap();
    }
    assert_eq!((steps, fired, passed), (9_000 / 500 + 1_000 / 100, 1_000, 9_000));
}

#[test]
fn a_dry_run_counts_what_the_steps_do() {
    let mut world = World::at(at(100_000));
    world.put("job", vec![every(3), every(5)]);
    // 30,000 scheduled times and more than one reading of the ledger.
    let counts = world.count("job", range(10_000, 74_285), &FiredUpTo(at(50_000))).unwrap();
    let walked = |from: i64, to: i64| (from + 1..=to).filter(|n| n % 3 == 0 || n % 5 == 0).count() as u64;
    assert_eq!(counts.instants, walked(10_000, 74_285));
    assert_eq!((counts.passed, counts.would_fire), (walked(10_000, 50_000), walked(50_000, 74_285)));
}

#[test]
fn a_range_with_too_many_times_is_rejected() {
    let mut world = World::at(at(1_767_225_600));
    world.put("computed", vec![every(1)]);
    world.put("walked", vec![every(1), every(7)]);
    for text in ["computed", "walked"] {
        let counts = world.count(text, range(0, 1_767_225_600), &NOTHING);
        assert_eq!(counts, Err(PlanError::TooMany(1_000_000)), "{text}");
    }
    let far =
        world.planner.preview_watermark(&world.machine, world.now, &name("walked"), at(1 << 40), &NOTHING);
    assert_eq!(far, Err(PlanError::TooMany(1_000_000)));
}

#[test]
fn running_backfills_are_limited_and_the_oldest_ended_ones_are_removed() {
    let mut world = World::at(at(1_000));
    let mut ids = Vec::new();
    for n in 0..=MAX_RUNNING {
        let text = format!("job-{n}");
        world.put(&text, vec![every(1)]);
        match world.backfill(&text, range(900, 1_000)) {
            Reply::Backfill(id) => ids.push(id),
            reply => {
                assert_eq!(n, MAX_RUNNING);
                let Reply::Rejected(Rejection::Limit(message)) = reply else { panic!("{reply:?}") };
                assert!(message.contains("cancel one"), "{message}");
            }
        }
    }
    let cancel = |id| Operation::CancelBackfill(CancelBackfill { id, request: request() });
    for id in &ids {
        world.commit(cancel(*id));
    }
    assert_eq!(world.machine.backfills().count(), KEPT_ENDED);
    let Reply::Backfill(last) = world.backfill("job-0", range(900, 1_000)) else { panic!("there is room") };
    world.commit(cancel(last));
    assert_eq!(world.machine.backfills().count(), KEPT_ENDED);
    assert!(world.machine.backfill(ids[0]).is_none() && world.machine.backfill(last).is_some());
    campanile_core::machine::invariant::check(&world.machine).unwrap();
}

#[test]
fn invalid_steps_change_nothing() {
    let mut world = World::at(at(1_000));
    let uid = world.put("job", vec![every(10)]);
    world.backfill("job", BackfillPlan { max_in_flight: 3, ..range(900, 990) });
    let good = world.plan_step(&NOTHING);
    assert_eq!(good.fire.len(), 3);
    let fire =
        |fire: &[(i64, u32)]| fire.iter().map(|(n, run)| (at(*n), RerunNumber(*run))).collect::<Vec<_>>();
    let step = |change: &dyn Fn(&mut StepBackfill)| {
        let mut step = good.clone();
        change(&mut step);
        step
    };
    let bad = [
        step(&|step| step.id = BackfillId(99)),
        step(&|step| step.after = at(910)),
        step(&|step| step.after = at(895)),
        step(&|step| step.revision = Revision(2)),
        step(&|step| step.rules_at = LogIndex(7)),
        step(&|step| step.refired = 1),
        step(&|step| step.to = at(1_000)),
        step(&|step| step.to = step.after),
        step(&|step| step.done = true),
        step(&|step| step.fire = fire(&[(910, 0), (910, 0)])),
        step(&|step| step.fire = fire(&[(920, 0), (910, 0)])),
        step(&|step| step.fire = fire(&[(900, 0)])),
        step(&|step| step.fire = fire(&[(940, 0)])),
        step(&|step| step.fire = fire(&[(910, 1)])),
        step(&|step| step.fire = fire(&[(910, 0), (915, 0), (920, 0), (930, 0)])),
    ];
    for step in bad {
        world.assert_unchanged_by(&Operation::StepBackfill(step), &Reply::Stepped(false));
    }
    assert_eq!(world.commit(Operation::StepBackfill(good.clone())), Reply::Stepped(true));
    world.assert_unchanged_by(&Operation::StepBackfill(good), &Reply::Stepped(false));
    assert_eq!(world.machine.live_firings_of(uid).count(), 3);
}

#[test]
fn invalid_reruns_and_watermark_changes_change_nothing() {
    let mut world = World::at(at(1_000));
    let uid = world.put("job", vec![every(10)]);
    let id = |scheduled_at, run| FiringId { uid, scheduled_at: at(scheduled_at), run: RerunNumber(run) };
    let stale_plan = Reply::Rejected(Rejection::StalePlan);
    let rerun = |firing, kind, refired| {
        Operation::Rerun(Rerun {
            follows_item: Default::default(),
            runs_for: Default::default(),
            firing,
            kind,
            refired,
            payload: None,
            overlap: None,
            worker: None,
            trace: Default::default(),
            request: request(),
            timer: Default::default(),
        })
    };
    world.commit(rerun(id(990, 0), FiringKind::Manual, 0));
    for (firing, kind, refired) in [
        (id(990, 0), FiringKind::Manual, 1),
        (id(980, 0), FiringKind::Manual, 0),
        (id(1_010, 0), FiringKind::Manual, 1),
        (id(1_010, 1), FiringKind::Rerun, 1),
    ] {
        world.assert_unchanged_by(&rerun(firing, kind, refired), &stale_plan);
    }
    for kind in [FiringKind::Scheduled, FiringKind::CatchUp, FiringKind::Backfill(BackfillId(1))] {
        let reply = world.commit(rerun(id(980, 0), kind, 1));
        assert!(matches!(reply, Reply::Rejected(Rejection::Invalid(_))), "{reply:?}");
    }
    let mut assert_rejected = |change: &dyn Fn(&mut SetWatermark)| {
        let planned = world
            .planner
            .set_watermark(&world.machine, at(1_000), write_target("job"), at(1_030), &NOTHING)
            .unwrap();
        let Operation::SetWatermark(mut command) = planned else { panic!("expected a watermark change") };
        change(&mut command);
        world.assert_unchanged_by(&Operation::SetWatermark(command), &stale_plan);
    };
    let skip = |from, to| Some(Skip { reason: SkipReason::Superseded, from: at(from), to: at(to), count: 1 });
    assert_rejected(&|command| command.to = at(1_000));
    assert_rejected(&|command| command.next_at = Some(at(1_030)));
    assert_rejected(&|command| command.skip = skip(1_000, 1_010));
    assert_rejected(&|command| command.skip = skip(1_010, 1_040));
    assert_rejected(&|command| command.skip = skip(1_020, 1_010));
    assert_rejected(&|command| command.before = None);
    assert_rejected(&|command| command.seen = None);
}
