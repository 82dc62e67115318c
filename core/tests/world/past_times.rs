//! User operations on past scheduled times in a world: backfills, re-runs and skips ahead; and the checks of their
//! results.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::command::{Operation, StepBackfill};
use campanile_core::model::backfill::BackfillPlan;
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{FiringHistory, FiringOverrides, PlanError, WriteTarget};
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;

use super::World;
use super::values::request;

/// Every firing in the ledger.
#[derive(Default)]
pub struct Fired(BTreeSet<FiringId>);

impl Fired {
    /// Reads rows. Panics if a firing id occurs twice.
    pub fn read(&mut self, rows: &[EventRow]) {
        for row in rows {
            if let Event::Fired { firing, .. } = row.event {
                assert!(self.0.insert(firing), "{firing:?} fired twice");
            }
        }
    }

    fn between(
        &self,
        uid: ScheduleUid,
        after: Timestamp,
        until: Timestamp,
    ) -> impl Iterator<Item = &FiringId> {
        let first = FiringId { uid, scheduled_at: after.next_millis(), run: RerunNumber(0) };
        let last = FiringId { uid, scheduled_at: until, run: RerunNumber(u32::MAX) };
        self.0.range(first..=last)
    }

    fn any_of(&self, uid: ScheduleUid, rng: &mut Rng) -> Option<FiringId> {
        let (first, last) = (Timestamp::from_millis(0), Timestamp::NEVER);
        let count = self.between(uid, first, last).count();
        (count > 0).then(|| self.between(uid, first, last).nth(rng.below(count as u64) as usize).copied())?
    }
}

impl FiringHistory for Fired {
    fn runs(&self, uid: ScheduleUid, after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        // The runs of one scheduled time are in order, so the map keeps the highest.
        self.between(uid, after, until).map(|firing| (firing.scheduled_at, firing.run)).collect()
    }
}

/// A user operation on scheduled times that are past, or that are to be skipped.
pub enum PastOperation {
    Backfill { reach: Span, plan: BackfillPlan },
    Rerun,
    SkipAhead(Span),
}

impl PastOperation {
    pub fn random(rng: &mut Rng) -> Self {
        const MODES: [Overlap; 6] = [
            Overlap::Allow,
            Overlap::Skip,
            Overlap::QueueOne,
            Overlap::QueueAll,
            Overlap::Replace,
            Overlap::Terminate,
        ];
        match rng.below(6) {
            0 => Self::SkipAhead(Span::from_millis(rng.below(30_000))),
            1 | 2 => Self::Rerun,
            _ => Self::Backfill {
                reach: Span::from_millis(rng.below(600_000)),
                plan: BackfillPlan {
                    after: Timestamp::EPOCH,
                    until: Timestamp::NEVER,
                    refire: rng.one_in(3),
                    overlap: MODES[rng.below(6) as usize],
                    pace: Span::from_millis(if rng.one_in(3) { rng.below(3_000) } else { 0 }),
                    max_in_flight: 1 + rng.below(20) as u32,
                },
            },
        }
    }
}

impl World {
    pub(super) fn plan_past(
        &mut self,
        write_target: WriteTarget,
        operation: &PastOperation,
    ) -> Result<Operation, PlanError> {
        let at = self.log_time();
        match operation {
            PastOperation::Backfill { reach, plan } => {
                let plan = BackfillPlan { after: at - *reach, ..*plan };
                self.planner.create_backfill(&self.machine, at, write_target, plan, &self.fired)
            }
            PastOperation::Rerun => {
                let uid = self.machine.named(&write_target.name).ok_or(PlanError::NoSchedule)?.uid;
                let firing = self.fired.any_of(uid, &mut self.rng).ok_or(PlanError::NotFired)?;
                self.planner.rerun(&self.machine, firing, FiringOverrides::default(), request(), &self.fired)
            }
            PastOperation::SkipAhead(by) => {
                self.planner.set_watermark(&self.machine, at, write_target, at + *by, &self.fired)
            }
        }
    }

    /// Runs all backfill steps that are due. In rough mode, some steps are applied again later.
    pub(super) fn run_backfills(&mut self) {
        loop {
            let steps = self.planner.step_backfills(&self.machine, self.log_time(), &self.fired, 3);
            if steps.is_empty() {
                return;
            }
            for step in steps {
                if self.rough && self.rng.one_in(5) {
                    self.late_steps.push(step.clone());
                }
                self.apply_step(&step);
            }
            if self.rough && self.rng.one_in(3) {
                for step in std::mem::take(&mut self.late_steps) {
                    self.apply_step(&step);
                }
            }
        }
    }

    /// Applies a step. Asserts that a current step decides every time in its range: each has fired, or the overlap rule
    /// skipped it.
    fn apply_step(&mut self, step: &StepBackfill) {
        let before = self.machine.backfill(step.id).cloned();
        let command = self.command(Operation::StepBackfill(step.clone()));
        let is_current = self.commit(command) == Reply::Stepped(true);
        let (Some(before), Some(after)) = (before, self.machine.backfill(step.id)) else { return };
        if !is_current {
            assert_eq!(*before, **after, "a stale step changes nothing");
            return;
        }
        assert_eq!(before.position, step.after, "a step continues where the previous one ended");
        self.steps += 1;
        // A schedule can end with its last backfill.
        let Some(schedule) = self.machine.schedule(before.uid) else { return };
        let definition = schedule.definition.clone();
        let series = self.planner.series(&self.machine, &definition).expect("a valid spec");
        let next = |at: &Timestamp| series.next(*at).map(|occurrence| occurrence.at);
        let part = std::iter::successors(next(&step.after), next).take_while(|at| *at <= step.to);
        let runs = self.fired.runs(before.uid, step.after, step.to);
        let left = part.filter(|scheduled_at| !runs.contains_key(scheduled_at)).count() as u64;
        let skipped = after.skipped - before.skipped;
        assert!(left <= skipped, "{step:?} left {left} scheduled times and skipped {skipped}");
        assert!(before.plan.refire || left == skipped, "{step:?} skipped what has fired");
    }
}
