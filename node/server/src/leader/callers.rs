//! Changes the schedules that call a task, after the task has got another name or other settings.
//!
//! A task can have millions of callers, so its deployment does not wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::RequestMeta;
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::plan::{BulkWrite, Planner, PlannerOptions, Prepared};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::COMMAND_LIMIT;
use campanile_raft::runtime::run_blocking;
use tokio::time::{Instant, sleep};

use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two log entries, so that ticks are not delayed.
const PAUSE: Duration = Duration::from_millis(10);
/// How long a schedule is left alone after it was rejected, for example because the new queue is at a limit.
const RETRY_AFTER: Duration = Duration::from_secs(60);

type Puts = Vec<(ScheduleName, Arc<Definition>)>;

/// Keeps the callers of tasks up to date while this node leads.
#[derive(Debug)]
pub(super) struct CallerUpdater<O> {
    leader_handle: O,
    clock: Clock,
    options: PlannerOptions,
    /// When each schedule was rejected.
    rejected: BTreeMap<ScheduleName, Instant>,
}

impl<O: LeaderHandle> CallerUpdater<O> {
    /// Creates the task for one term as leader.
    pub(super) const fn new(leader_handle: O, clock: Clock, options: PlannerOptions) -> Self {
        Self { leader_handle, clock, options, rejected: BTreeMap::new() }
    }

    /// Returns the changes for one log entry.
    fn outdated(&self, machine: &Machine) -> Puts {
        let mut bytes = 0;
        let fits = |(_, definition): &(_, Definition)| {
            let is_first = bytes == 0;
            bytes += definition.encoded_size();
            is_first || bytes <= COMMAND_LIMIT / 2
        };
        let outdated =
            machine.outdated_callers().filter(|(caller, _)| !self.rejected.contains_key(&caller.name));
        outdated
            .take_while(fits)
            .map(|(caller, definition)| (caller.name.clone(), Arc::new(definition)))
            .collect()
    }

    /// Proposes changes. If one is rejected, returns its index and the reason.
    async fn update(&self, machine: Arc<Machine>, puts: Puts) -> Result<(), (usize, String)> {
        let (options, at) = (self.options, self.clock.now().max(machine.clock()));
        let prepared = run_blocking(move || plan(options, &machine, at, puts))?;
        match self.leader_handle.propose(self.clock.now(), |at, machine| prepared.at(at, machine)).await {
            Ok(Some(Reply::Rejected(Rejection::Part(index, why)))) => {
                Err((index as usize, format!("{why:?}")))
            }
            Ok(_) => Ok(()),
            Err(why) => {
                tracing::debug!(%why, "could not update the callers of a task; retrying");
                sleep(INTERVAL).await;
                Ok(())
            }
        }
    }
}

fn plan(
    options: PlannerOptions,
    machine: &Machine,
    at: Timestamp,
    puts: Puts,
) -> Result<Prepared, (usize, String)> {
    let (mut planner, request) =
        (Planner::new(options), RequestMeta { origin: None, by: "campanile".into(), key: None });
    let body = planner
        .apply(
            machine,
            at,
            BulkWrite {
                puts,
                prunes: Vec::new(),
                renamed_from: BTreeMap::new(),
                pruned_resources: Vec::new(),
                request,
            },
        )
        .map_err(|(index, why)| (index, why.to_string()))?;
    Ok(planner.prepare(machine, at, body))
}

impl<O: LeaderHandle> LeaderTask for CallerUpdater<O> {
    async fn step(&mut self) {
        self.rejected.retain(|_, at| at.elapsed() < RETRY_AFTER);
        let machine = self.leader_handle.state();
        let puts = self.outdated(&machine);
        if puts.is_empty() || !self.leader_handle.clock_is_trusted(self.clock.now()) {
            drop(machine);
            return sleep(INTERVAL).await;
        }
        if let Err((index, why)) = self.update(machine, puts.clone()).await {
            let schedule = puts[index].0.clone();
            tracing::warn!(%schedule, why, "the schedule cannot follow its task");
            self.rejected.insert(schedule, Instant::now());
        }
        sleep(PAUSE).await;
    }
}
