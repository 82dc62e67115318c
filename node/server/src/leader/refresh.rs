//! Recomputes the next run of schedules after a calendar or the time zone data changed, in bounded batches.
//!
//! This decides nothing; it only corrects when the ticker checks a schedule. The progress is in the state machine, so a
//! new leader continues there.

use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{Planner, PlannerOptions};

use super::{LeaderTask, run_blocking_if};
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;

/// Pause after a failed proposal, and between two checks for work.
const PAUSE: Duration = Duration::from_millis(100);

/// Recomputes next runs while this node leads.
#[derive(Debug)]
pub(super) struct NextRunRefresher<O> {
    leader_handle: O,
    clock: Clock,
    planner: Planner,
    changed: usize,
}

impl<O: LeaderHandle> NextRunRefresher<O> {
    /// Creates the task for one term as leader.
    pub(super) fn new(leader_handle: O, clock: Clock, options: PlannerOptions) -> Self {
        Self { leader_handle, clock, planner: Planner::new(options), changed: 0 }
    }
}

impl<O: LeaderHandle> LeaderTask for NextRunRefresher<O> {
    async fn step(&mut self) {
        let view = self.leader_handle.state();
        let Some(body) = self.plan(&view) else {
            if self.changed > 0 {
                tracing::info!(moved = self.changed, "next run times recomputed");
                self.changed = 0;
            }
            // Do not check after every entry: these changes are rare.
            tokio::time::sleep(PAUSE).await;
            self.leader_handle.wait_applied(view.applied()).await;
            return;
        };
        let moved = match &body {
            Operation::RecomputeNext(refresh) => refresh.moved.len(),
            _ => 0,
        };
        match self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
            Ok(Some(Reply::Changed(true))) => self.changed += moved,
            // The state has changed since planning; plan again.
            Ok(Some(Reply::Changed(false))) => {}
            Ok(_) | Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

impl<O: LeaderHandle> NextRunRefresher<O> {
    /// Plans one batch. 2,000 schedules take milliseconds, which must not delay heartbeats.
    fn plan(&mut self, view: &Machine) -> Option<Operation> {
        run_blocking_if(view.rules().recompute.is_some(), || self.planner.recompute_next(view))
    }
}
