//! Feeds commands to a state machine as its leader does, but without a log, a clock and disks.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    BeginAttempt, Command, LeaderEpoch, LeaseOps, Operation, SettleAttempt,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::Definition;
use campanile_core::model::event::{EventRow, LedgerDigest};
use campanile_core::model::reply::Reply;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{AttemptNumber, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;

use crate::values::write_target;

/// A state machine with the planner of its current leader.
pub struct Leader {
    pub machine: Machine,
    pub planner: Planner,
    pub term: Term,
    /// The rows so far, each with the index of its entry. A caller that measures memory must remove them.
    pub rows: Vec<(LogIndex, EventRow)>,
}

impl Leader {
    /// Starts a cluster with the newest format version, which node 1 leads from `start` on.
    pub fn at(start: Timestamp) -> Self {
        let mut leader = Self::of(Machine::at_version(FormatVersion::NEWEST));
        leader.lead(start, NodeId(1));
        leader
    }

    /// Starts with another machine, such as one of an older format version. No node leads it yet.
    pub fn of(machine: Machine) -> Self {
        Self { machine, planner: Planner::new(PlannerOptions::default()), term: Term(0), rows: Vec::new() }
    }

    /// Makes `node` the leader.
    pub fn lead(&mut self, at: Timestamp, node: NodeId) {
        let epoch = self.elect(node, None);
        self.commit(at, epoch);
    }

    /// Starts the next term, and returns the operation with which `node` begins its epoch.
    pub fn elect(&mut self, node: NodeId, ledger: Option<LedgerDigest>) -> Operation {
        self.term.0 += 1;
        let term = self.term;
        Operation::LeaderEpoch(LeaderEpoch { node, incarnation: 1, term, ledger, leaderless_since: None })
    }

    /// Returns a command of the current epoch. Its time is never before the log's time.
    pub fn command(&self, at: Timestamp, body: Operation) -> Command {
        Command { at: at.max(self.machine.clock()), epoch: self.machine.epoch(), body }
    }

    /// Applies a command as the next entry.
    pub fn apply(&mut self, command: &Command) -> Reply {
        let index = LogIndex(self.machine.applied().0 + 1);
        let (reply, rows) = self.machine.apply(index, command);
        self.rows.extend(rows.into_iter().map(|row| (index, row)));
        reply
    }

    pub fn commit(&mut self, at: Timestamp, body: Operation) -> Reply {
        self.apply(&self.command(at, body))
    }

    /// Removes the rows so far, and returns them without their indexes.
    pub fn take_rows(&mut self) -> Vec<EventRow> {
        self.rows.drain(..).map(|(_, row)| row).collect()
    }

    /// Creates or replaces a schedule.
    pub fn put(&mut self, at: Timestamp, name: &str, definition: Arc<Definition>) {
        let put = self.planner.put(&self.machine, at, write_target(name), definition).unwrap();
        self.commit(at, put);
    }

    /// Decides everything that is due.
    pub fn tick(&mut self, at: Timestamp) {
        while let Some(tick) = self.planner.tick(&self.machine, at) {
            self.commit(at, Operation::Tick(tick));
        }
    }

    /// Returns the next attempt of each webhook that can be sent.
    pub fn ready(&self, at: Timestamp, ttl: Span) -> Vec<BeginAttempt> {
        let ready = query::work_now(&self.machine, at).into_iter();
        ready
            .map(|it| BeginAttempt {
                firing: it.id,
                attempt: AttemptNumber(it.attempt.0 + 1),
                ttl,
                revision: Default::default(),
            })
            .collect()
    }

    /// Begins these attempts on node 1.
    pub fn begin(&mut self, at: Timestamp, attempts: &[BeginAttempt]) {
        self.commit(at, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), attempts.to_vec())));
    }

    /// Settles these attempts with status 200.
    pub fn succeed(&mut self, at: Timestamp, attempts: &[BeginAttempt]) {
        let report =
            AttemptReport { status: Some(200), ..AttemptReport::new(AttemptResult::Succeeded, at, "") };
        let settles = attempts.iter().map(|it| SettleAttempt::new(it.firing, it.attempt, report.clone()));
        self.commit(at, Operation::LeaseOps(LeaseOps::settle(settles.collect())));
    }

    /// Decides everything that is due, and delivers the webhooks.
    pub fn tick_and_work(&mut self, at: Timestamp) {
        self.tick(at);
        let attempts = self.ready(at, Span::from_secs(30));
        self.begin(at, &attempts);
        self.succeed(at, &attempts);
    }
}
