//! A leader with its state machine and planner, but without a log and disks.

use std::sync::Arc;

use anyhow::Result;
use campanile_core::command::{Command, LeaderEpoch, Operation, Precondition, RequestMeta};
use campanile_core::cron::{DayMatch, DstGap, DstOverlap};
use campanile_core::definition::{Definition, ScheduleName};
use campanile_core::event::EventRow;
use campanile_core::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::reply::Reply;
use campanile_core::spec::{CronSpec, Spec};
use campanile_core::time::Timestamp;

/// Half of the ticker's own limit, because a log entry holds only this many decisions about missed times.
const INSTANTS_PER_TICK: usize = 1_500;

pub(crate) struct InMemoryLeader {
    pub(crate) machine: Machine,
    pub(crate) planner: Planner,
    epoch: Epoch,
    term: u64,
}

/// The result of a command.
pub(crate) struct Committed {
    pub(crate) index: LogIndex,
    pub(crate) reply: Reply,
    pub(crate) rows: Vec<EventRow>,
}

impl InMemoryLeader {
    /// Creates a leader that leads from `start` on, and returns its first entry.
    pub(crate) fn at(start: Timestamp) -> (Self, Committed) {
        let options = PlannerOptions { instants_per_tick: INSTANTS_PER_TICK, ..PlannerOptions::default() };
        let mut leader =
            Self { machine: Machine::default(), planner: Planner::new(options), epoch: Epoch(0), term: 0 };
        let taken = leader.take(NodeId(1), start);
        (leader, taken)
    }

    /// Makes another node the leader.
    pub(crate) fn take(&mut self, node: NodeId, at: Timestamp) -> Committed {
        self.term += 1;
        let term = Term(self.term);
        let take = LeaderEpoch { node, incarnation: 1, term, ledger: None, leaderless_since: None };
        let taken = self.commit(at, Operation::LeaderEpoch(take));
        self.epoch = self.machine.epoch();
        taken
    }

    pub(crate) fn term(&self) -> Term {
        Term(self.term)
    }

    /// Creates or replaces a schedule.
    pub(crate) fn put(
        &mut self,
        name: &str,
        at: Timestamp,
        definition: Arc<Definition>,
    ) -> Result<Committed> {
        let at = at.max(self.machine.clock());
        let body = self.planner.put(&self.machine, at, wanted(name)?, definition);
        Ok(self.commit(at, body.map_err(|bad| anyhow::anyhow!("{bad}"))?))
    }

    /// Applies a command as the next entry.
    pub(crate) fn commit(&mut self, at: Timestamp, body: Operation) -> Committed {
        let index = LogIndex(self.machine.applied().0 + 1);
        let command = Command { at: at.max(self.machine.clock()), epoch: self.epoch, body };
        let (reply, rows) = self.machine.apply(index, &command);
        Committed { index, reply, rows }
    }
}

/// Returns a request of the benchmark for this schedule.
pub(crate) fn wanted(name: &str) -> Result<WriteTarget> {
    let name = ScheduleName::parse(name).map_err(|bad| anyhow::anyhow!("{bad:?}"))?;
    let request = RequestMeta { origin: None, by: "bench".into(), key: None };
    Ok(WriteTarget { name, condition: Precondition::None, request })
}

/// Returns a cron expression with default options.
pub(crate) fn pattern(text: &str, time_zone: &str) -> CronSpec {
    CronSpec {
        text: text.into(),
        time_zone: time_zone.into(),
        day_match: DayMatch::Any,
        dst_gap: DstGap::RunAfter,
        dst_overlap: DstOverlap::First,
    }
}

/// Returns a schedule spec with a cron expression and default options.
pub(crate) fn cron(text: &str, time_zone: &str) -> Spec {
    Spec::Cron(Box::new(pattern(text, time_zone)))
}
