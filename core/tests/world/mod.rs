//! A simulated cluster that executes a history of user operations, with random leaders, ticks, restarts and clock
//! steps.

#![allow(unreachable_pub)]

mod history;
mod past_times;
mod work;

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, Operation};
use campanile_core::machine::invariant;
use campanile_core::model::attempt::Holder;
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::FiringResult;
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::plan::{PauseOptions, Planner, PlannerOptions, ResumeFrom};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;

pub use campanile_testkit::values;
pub use history::{OperationKind, UserOperation, history};
use past_times::Fired;
use values::{leader_epoch, write_target};
use work::Leases;

/// A machine, its log and ledger, and whether faults occur (`rough`).
pub struct World {
    pub machine: Machine,
    pub log: Vec<(LogIndex, Command)>,
    pub rows: Vec<EventRow>,
    rng: Rng,
    rough: bool,
    /// The settings of the cluster. Each new leader uses the current ones.
    pub options: PlannerOptions,
    planner: Planner,
    now: Timestamp,
    epoch: Epoch,
    term: u64,
    /// A proposed tick that has not reached the log yet. Its proposer may no longer be the leader.
    late: Option<Command>,
    fired: Fired,
    late_steps: Vec<campanile_core::machine::command::StepBackfill>,
    /// Number of backfill steps that had an effect.
    pub steps: usize,
    /// The leases of nodes and workers.
    leases: Leases,
    /// Number of ledger rows by kind, for the kinds that the tests must reach.
    pub row_counts: BTreeMap<&'static str, usize>,
}

impl World {
    pub fn calm(seed: u64) -> Self {
        Self::new(Rng::new(seed ^ 1), false)
    }

    pub fn rough(seed: u64) -> Self {
        Self::new(Rng::new(seed ^ 2), true)
    }

    fn new(rng: Rng, rough: bool) -> Self {
        Self {
            options: PlannerOptions::default(),
            machine: Machine::at_version(FormatVersion::NEWEST),
            log: Vec::new(),
            rows: Vec::new(),
            rng,
            rough,
            planner: Planner::new(PlannerOptions::default()),
            now: Timestamp::EPOCH,
            epoch: Epoch(0),
            term: 0,
            late: None,
            fired: Fired::default(),
            late_steps: Vec::new(),
            steps: 0,
            leases: Leases::default(),
            row_counts: BTreeMap::new(),
        }
    }

    /// Executes all operations, then runs one more minute.
    pub fn run(&mut self, history: &[UserOperation]) {
        self.now = history[0].at - Span::from_secs(1);
        self.become_leader();
        for operation in history {
            self.wait_until(operation.at);
            self.execute(operation);
        }
        self.wait_until(history[history.len() - 1].at + Span::from_secs(60));
        self.tick();
    }

    /// Advances the time. Calm mode ticks when something is due; rough mode ticks at random times and injects faults.
    fn wait_until(&mut self, at: Timestamp) {
        while self.now < at {
            let step = if self.rough { 1 + self.rng.below(9_000) } else { 1 + self.rng.below(1_000) };
            self.now = (self.now + Span::from_millis(step)).min(at);
            if self.rough {
                self.inject_fault();
            }
            self.tick();
            self.run_backfills();
            self.work();
        }
    }

    fn inject_fault(&mut self) {
        match self.rng.below(12) {
            0 => self.become_leader(),
            1 => {
                let image = campanile_core::machine::snapshot::MachineSnapshot::from_machine(&self.machine);
                self.machine = image.into_machine().unwrap();
            }
            2 => self.late = self.plan_tick(),
            3 => {
                if let Some(late) = self.late.take() {
                    self.commit(late);
                }
            }
            // The next leader's clock is behind. Its proposals still use the log time.
            4 => self.now = self.now - Span::from_millis(self.rng.below(2_000)),
            _ => {}
        }
    }

    fn become_leader(&mut self) {
        self.term += 1;
        let node = NodeId(1 + self.rng.below(3));
        let command = self.command(leader_epoch(node, Term(self.term)));
        self.commit(command);
        self.epoch = Epoch(self.machine.applied().0);
        self.planner = Planner::new(self.options);
    }

    fn plan_tick(&mut self) -> Option<Command> {
        let tick = self.planner.tick(&self.machine, self.log_time())?;
        Some(self.command(Operation::Tick(tick)))
    }

    fn tick(&mut self) {
        while let Some(operation) = self.planner.recompute_next(&self.machine) {
            let command = self.command(operation);
            self.commit(command);
        }
        while let Some(command) = self.plan_tick() {
            self.commit(command);
        }
    }

    /// Executes an operation at exactly its time. Plans again if another command came first.
    fn execute(&mut self, operation: &UserOperation) {
        self.now = operation.at;
        loop {
            let at = self.log_time();
            let write_target = write_target(operation.name.as_str());
            let body = match &operation.kind {
                OperationKind::Put(definition) => {
                    self.planner.put(&self.machine, at, write_target, definition.clone()).unwrap()
                }
                OperationKind::Delete => self.planner.delete(&self.machine, at, write_target),
                OperationKind::Pause { until } => self.planner.pause(
                    &self.machine,
                    at,
                    write_target,
                    PauseOptions { note: "".into(), until: *until, ..PauseOptions::default() },
                ),
                OperationKind::Resume => {
                    self.planner.resume(&self.machine, at, write_target, ResumeFrom::Now)
                }
                OperationKind::Queue(body) => Operation::clone(body),
                OperationKind::Past(past) => match self.plan_past(write_target, past) {
                    Ok(body) => body,
                    Err(_) => return,
                },
            };
            let command = self.command(body);
            if self.commit(command) != Reply::Rejected(Rejection::StalePlan) {
                return;
            }
        }
    }

    fn log_time(&self) -> Timestamp {
        self.now.max(self.machine.clock())
    }

    fn command(&self, body: Operation) -> Command {
        Command { at: self.log_time(), epoch: self.epoch, body }
    }

    fn commit(&mut self, command: Command) -> Reply {
        let index = LogIndex(self.machine.applied().0 + 1);
        let (reply, rows) = self.machine.apply(index, &command);
        invariant::check(&self.machine).unwrap();
        self.fired.read(&rows);
        self.leases.read(&rows);
        self.count(&rows);
        self.rows.extend(rows);
        self.log.push((index, command));
        reply
    }

    fn count(&mut self, rows: &[EventRow]) {
        for row in rows {
            let kind = match &row.event {
                Event::Fired { kind, .. } => kind.as_str(),
                Event::AttemptStarted { lease, .. } if matches!(lease.holder, Holder::Worker(_)) => "leased",
                Event::AttemptEnded {
                    outcome: AfterAttempt::End { state: FiringResult::TimedOut, .. },
                    ..
                } => "timed_out",
                Event::FollowUpDropped { .. } => "follow_up_dropped",
                _ => continue,
            };
            *self.row_counts.entry(kind).or_default() += 1;
        }
    }
}
