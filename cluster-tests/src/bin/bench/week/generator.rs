//! Generates a week of a cluster in minutes, with the real planner and state machine and a clock that jumps to the next
//! event. Receivers answer after a delay, sometimes late or with an error; users pause, edit, trigger and backfill;
//! leaders change.
//!
//! The same seed generates the same rows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use anyhow::{Context, Result};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{BeginAttempt, LeaseOps, Operation, SettleAttempt};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::backfill::BackfillPlan;
use campanile_core::model::definition::{Overlap, Target};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::model::reply::Reply;
use campanile_core::plan::{FiringHistory, PauseOptions, ResumeFrom};
use campanile_core::primitives::id::{AttemptNumber, LogIndex, NodeId, RerunNumber, ScheduleUid, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_testkit::leader::Leader;
use campanile_testkit::seed::Rng;
use campanile_testkit::values::write_target;

use super::schedules;
use crate::catch_up::leader_at;

/// Length of a step in milliseconds. All events of a step share one entry, as on a busy node.
const MOMENT: i64 = 20;
/// Interval between two actions of users.
const ACTION_INTERVAL: Span = Span::from_secs(900);
/// Maximum number of firings that one entry begins or settles.
const BATCH: usize = 64;
/// Interval between two leader changes.
const LEADER_INTERVAL: Span = Span::from_secs(6 * 3_600);

/// The cluster. `sink` receives the rows of each entry in order.
pub(super) struct WeekGenerator<S> {
    leader: Leader,
    rng: Rng,
    sink: S,
    /// When the current attempts end, and whether they succeed.
    running: BinaryHeap<Reverse<(Timestamp, FiringId, u32, bool)>>,
    /// The paused schedules, and when each pause ends.
    paused: BTreeMap<Timestamp, String>,
    schedules: usize,
    next_action_at: Timestamp,
    next_leader_at: Timestamp,
    pub(super) fired: u64,
    pub(super) rows: u64,
}

/// Backfills cover a day before the first firing, once for each schedule, so there is no history to read.
struct Unwritten;

impl FiringHistory for Unwritten {
    fn runs(&self, _: ScheduleUid, _: Timestamp, _: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        BTreeMap::new()
    }
}

impl<S: FnMut(LogIndex, &[EventRow]) -> Result<()>> WeekGenerator<S> {
    /// Creates a cluster with this number of schedules.
    pub(super) fn begin(start: Timestamp, schedules: usize, rng: Rng, sink: S) -> Result<Self> {
        let mut generator = Self {
            leader: leader_at(start),
            rng,
            sink,
            running: BinaryHeap::new(),
            paused: BTreeMap::new(),
            schedules,
            next_action_at: start + ACTION_INTERVAL,
            next_leader_at: start + LEADER_INTERVAL,
            fired: 0,
            rows: 0,
        };
        generator.record()?;
        for n in 0..schedules {
            generator.leader.put(start, &schedules::name(n), schedules::definition(n, 0));
            generator.record()?;
        }
        Ok(generator)
    }

    /// Simulates everything up to `until`.
    pub(super) fn simulate_until(&mut self, until: Timestamp) -> Result<()> {
        loop {
            let next = self.next().max(self.leader.machine.clock());
            let now = Timestamp::from_millis((next.as_millis() + MOMENT - 1).div_euclid(MOMENT) * MOMENT);
            if now > until {
                return Ok(());
            }
            if now >= self.next_leader_at {
                self.next_leader_at = now + LEADER_INTERVAL;
                let node = NodeId(1 + self.rng.below(3));
                self.leader.lead(now, node);
                self.record()?;
            }
            while let Some(tick) = self.leader.planner.tick(&self.leader.machine, now) {
                self.commit(now, Operation::Tick(tick))?;
            }
            for step in self.leader.planner.step_backfills(&self.leader.machine, now, &Unwritten, 100) {
                self.commit(now, Operation::StepBackfill(step))?;
            }
            self.settle(now)?;
            self.start_waiting(now)?;
            self.act_as_user(now)?;
        }
    }

    /// Pauses all schedules, so that a node that is restored from this state has nothing to catch up on. Returns the
    /// state and the term of the last entry.
    pub(super) fn rest(&mut self) -> Result<(Machine, Term)> {
        let now = self.leader.machine.clock();
        for n in 0..self.schedules {
            let until = PauseOptions { note: "the week is over".into(), ..PauseOptions::default() };
            let wanted = write_target(&schedules::name(n));
            let pause = self.leader.planner.pause(&self.leader.machine, now, wanted, until);
            self.commit(now, pause)?;
        }
        Ok((self.leader.machine.clone(), self.leader.term))
    }

    fn next(&self) -> Timestamp {
        let machine = &self.leader.machine;
        let ends = self.running.peek().map(|Reverse((at, ..))| *at);
        let backfill = machine.due().backfills().next().map(|(at, _)| at);
        let resume = self.paused.keys().next().copied();
        [
            query::next_due(machine),
            query::next_work(machine),
            ends,
            backfill,
            resume,
            Some(self.next_leader_at),
        ]
        .into_iter()
        .flatten()
        .fold(self.next_action_at, Timestamp::min)
    }

    fn start_waiting(&mut self, now: Timestamp) -> Result<()> {
        let waiting: Vec<(BeginAttempt, bool)> =
            query::work_now(&self.leader.machine, now).into_iter().map(|firing| item(firing)).collect();
        for batch in waiting.chunks(BATCH) {
            let holder = Holder::Node(NodeId(1 + self.rng.below(3)));
            let items = batch.iter().map(|(item, _)| *item).collect();
            let committed = self.commit(now, Operation::LeaseOps(LeaseOps::begin(holder, items)))?;
            let Reply::LeaseOpsResult(worked) = committed else {
                anyhow::bail!("a Begin was answered {committed:?}")
            };
            let begun = worked.started.into_iter().flatten();
            for ((item, may_be_long), lease) in batch.iter().zip(begun) {
                if lease.is_ok() {
                    let ends = now + self.lasts(*may_be_long);
                    let well = self.rng.below(100) > 0;
                    self.running.push(Reverse((ends, item.firing, item.attempt.0, well)));
                }
            }
        }
        Ok(())
    }

    /// Returns how long an attempt takes. A few take longer than the interval of their schedule.
    fn lasts(&mut self, may_be_long: bool) -> Span {
        if may_be_long && self.rng.below(50) == 0 {
            Span::from_secs(600 + self.rng.below(1_800))
        } else {
            Span::from_millis(20 + self.rng.below(400))
        }
    }

    fn settle(&mut self, now: Timestamp) -> Result<()> {
        let mut items = Vec::new();
        while let Some(Reverse((at, firing, attempt, well))) = self.running.peek().copied() {
            if at > now {
                break;
            }
            self.running.pop();
            let verdict =
                if well { AttemptResult::Succeeded } else { AttemptResult::Retry { not_before: None } };
            let status = if well { Some(204) } else { Some(503) };
            let report = AttemptReport { status, ..AttemptReport::new(verdict, at, "") };
            items.push(SettleAttempt::new(firing, AttemptNumber(attempt), report));
        }
        for batch in items.chunks(BATCH) {
            self.commit(now, Operation::LeaseOps(LeaseOps::settle(batch.to_vec())))?;
        }
        Ok(())
    }

    fn act_as_user(&mut self, now: Timestamp) -> Result<()> {
        while let Some(entry) = self.paused.first_entry().filter(|entry| *entry.key() <= now) {
            let wanted = write_target(&entry.remove());
            let resume = self.leader.planner.resume(&self.leader.machine, now, wanted, ResumeFrom::Now);
            self.commit(now, resume)?;
        }
        if now < self.next_action_at {
            return Ok(());
        }
        self.next_action_at = now + ACTION_INTERVAL;
        let n = self.rng.below(self.schedules as u64) as usize;
        let name = schedules::name(n);
        let machine = &self.leader.machine;
        let body = match self.rng.below(4) {
            0 => {
                let until = PauseOptions { note: "the bench".into(), ..PauseOptions::default() };
                self.paused.insert(now + Span::from_secs(3_000 + n as u64), name.clone());
                self.leader.planner.pause(machine, now, write_target(&name), until)
            }
            1 => {
                let edited = schedules::definition(n, 1 + self.rng.below(60));
                self.leader
                    .planner
                    .put(machine, now, write_target(&name), edited)
                    .map_err(|bad| anyhow::anyhow!("{bad}"))?
            }
            2 => match self.leader.planner.trigger(machine, now, write_target(&name), Default::default()) {
                Some(trigger) => trigger,
                None => return Ok(()),
            },
            _ => {
                let plan = before_everything(
                    machine.named(&write_target(&name).name).context("it is there")?.created_at,
                );
                let backfill =
                    self.leader.planner.create_backfill(machine, now, write_target(&name), plan, &Unwritten);
                match backfill {
                    Ok(backfill) => backfill,
                    Err(_) => return Ok(()),
                }
            }
        };
        self.commit(now, body)?;
        Ok(())
    }

    fn commit(&mut self, at: Timestamp, body: Operation) -> Result<Reply> {
        let reply = self.leader.commit(at, body);
        self.record()?;
        Ok(reply)
    }

    /// Passes the rows of the last entry to the sink.
    fn record(&mut self) -> Result<()> {
        let rows = self.leader.take_rows();
        self.rows += rows.len() as u64;
        let fired = |row: &&EventRow| matches!(row.event, Event::Fired { .. });
        self.fired += rows.iter().filter(fired).count() as u64;
        (self.sink)(self.leader.machine.applied(), &rows)
    }
}

/// Returns the next attempt of a firing, and whether it may take long.
fn item(firing: &Firing) -> (BeginAttempt, bool) {
    let attempt = AttemptNumber(firing.attempt.0 + 1);
    let may_be_long = firing.definition.policy.overlap == Overlap::Skip;
    assert!(matches!(firing.definition.target, Target::Webhook(_)));
    (
        BeginAttempt {
            firing: firing.id,
            attempt,
            ttl: Span::from_secs(7_200),
            revision: Default::default(),
        },
        may_be_long,
    )
}

fn before_everything(created_at: Timestamp) -> BackfillPlan {
    BackfillPlan {
        after: created_at - Span::from_secs(86_400),
        until: created_at - Span::from_millis(1),
        refire: false,
        overlap: Overlap::Allow,
        pace: Span::ZERO,
        max_in_flight: 20,
    }
}
