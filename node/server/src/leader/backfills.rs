//! Advances running backfills on the leader, one bounded step at a time.
//!
//! ```text
//!   sleep until a backfill is due or an entry is applied ─> read the state ─> plan with the history ─> propose
//! ```
//! Past runs are on disk, so a step is planned on a blocking thread, before the proposal. The step contains the
//! versions that it was planned with. `apply` ignores it if any of them has changed, so lost, late or repeated steps
//! are harmless. The progress is in the state machine, so a new leader continues there. A step must never be committed
//! without the complete history.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, StepBackfill};
use campanile_core::model::firing::FiringKind;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::time::Timestamp;
use campanile_core::query;
use campanile_raft::runtime;
use futures_util::future::join_all;

use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::history::HistoryStore;
use crate::metrics::Metrics;

/// Maximum sleep. A change of the wall clock is noticed within this time.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// Pause after a failed step. It doubles with each failure in a row, up to [`WARN_AFTER_FAILURES`].
const PAUSE: Duration = Duration::from_millis(20);
/// After this many failures in a row, a warning is logged and the pause stops growing (at 0.64 s).
const WARN_AFTER_FAILURES: u32 = 6;
/// Maximum number of backfills that advance at once. Namespaces are served round robin, so none starves. The limit also
/// leaves capacity for other proposals: each step is a log entry of a few kilobytes.
const MAX_CONCURRENT: usize = 16;

/// Advances backfills while this node leads.
#[derive(Debug)]
pub struct BackfillTask<O> {
    leader_handle: O,
    clock: Clock,
    options: PlannerOptions,
    /// `None` while a thread plans with it.
    planner: Option<Planner>,
    records: HistoryStore,
    metrics: Arc<Metrics>,
    /// Number of failures in a row.
    failures: u32,
}

impl<O: LeaderHandle> BackfillTask<O> {
    /// Creates the task for one term as leader.
    pub fn new(
        leader_handle: O,
        clock: Clock,
        options: PlannerOptions,
        records: HistoryStore,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { leader_handle, clock, options, planner: None, records, metrics, failures: 0 }
    }
}

impl<O: LeaderHandle> LeaderTask for BackfillTask<O> {
    /// Advances all backfills that are due, or sleeps until the next one is.
    async fn step(&mut self) {
        let view = self.leader_handle.state();
        let wall = self.clock.now();
        let now = wall.max(view.clock());
        if query::next_backfill(&view).is_none_or(|at| at > now) {
            return self.sleep(&view).await;
        }
        if !self.leader_handle.clock_is_trusted(wall) {
            return tokio::time::sleep(MAX_SLEEP).await;
        }
        match self.plan(Arc::clone(&view), now).await {
            Err(why) => self.failed(&why).await,
            Ok(steps) => self.commit(&view, now, steps).await,
        }
    }
}

impl<O: LeaderHandle> BackfillTask<O> {
    /// Plans the steps on a blocking thread. The error is a text for the log.
    async fn plan(&mut self, view: Arc<Machine>, now: Timestamp) -> Result<Vec<StepBackfill>, String> {
        let mut planner = self.planner.take().unwrap_or_else(|| Planner::new(self.options));
        let records = self.records.clone();
        let planned = runtime::blocking(move || {
            let steps = records
                .with_past_firings(&view, |past| planner.step_backfills(&view, now, past, MAX_CONCURRENT));
            (planner, steps)
        });
        let (planner, steps) = planned.await.map_err(|error| error.to_string())?;
        self.planner = Some(planner);
        steps.map_err(|problem| problem.detail)
    }

    /// Proposes all steps at once. They belong to different schedules, so they cannot conflict.
    async fn commit(&mut self, view: &Machine, now: Timestamp, steps: Vec<StepBackfill>) {
        let committed = join_all(steps.into_iter().map(|step| self.propose(view, now, step))).await;
        match committed.into_iter().find_map(Result::err) {
            None => self.recovered(),
            Some(why) => self.failed(&why).await,
        }
    }

    async fn propose(&self, view: &Machine, now: Timestamp, step: StepBackfill) -> Result<(), String> {
        let id = step.id;
        let fired_before = view.backfill(id).map_or(0, |backfill| backfill.fired);
        tracing::debug!(
            backfill = id.0,
            fire = step.fire.len(),
            passed = step.passed,
            done = step.done,
            "step"
        );
        match self.leader_handle.propose(now, move |_, _| Some(Operation::StepBackfill(step))).await {
            Ok(Some(Reply::Stepped(true))) => {
                // Only this task changes the counter, and it awaits each step.
                let fired =
                    self.leader_handle.state().backfill(id).map_or(fired_before, |backfill| backfill.fired);
                self.metrics.record_firings(FiringKind::Backfill(id), fired.saturating_sub(fired_before));
                Ok(())
            }
            Ok(Some(Reply::Stepped(false))) => {
                Err(format!("the schedule of backfill {id} changed since the step was planned"))
            }
            Ok(reply) => Err(format!("{reply:?}")),
            Err(error) => Err(error.to_string()),
        }
    }

    fn recovered(&mut self) {
        if std::mem::take(&mut self.failures) >= WARN_AFTER_FAILURES {
            tracing::info!("backfills continue");
        }
    }

    /// Waits longer after each failure, so that a step that never succeeds does not keep the disk busy.
    async fn failed(&mut self, reason: &str) {
        self.failures = self.failures.saturating_add(1);
        if self.failures == WARN_AFTER_FAILURES {
            tracing::warn!(reason, "backfills make no progress; retrying");
        } else {
            tracing::debug!(reason, "retrying a backfill step");
        }
        let pause = PAUSE * 2_u32.pow(self.failures.min(WARN_AFTER_FAILURES) - 1);
        tokio::time::sleep(pause).await;
    }

    /// Sleeps until the next backfill is due. Wakes up early if an entry is applied, since it may have added one.
    async fn sleep(&self, view: &Machine) {
        let slice = runtime::poll_interval(MAX_SLEEP);
        let duration =
            query::next_backfill(view).map_or(slice, |at| self.clock.duration_until(at).min(slice));
        tokio::select! {
            biased;
            () = self.leader_handle.wait_applied(view.applied()) => {}
            () = tokio::time::sleep(duration) => {}
        }
    }
}
