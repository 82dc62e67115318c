//! Finds the [outliers](campanile_core::state::outliers) among the machines of each queue and namespace.
//!
//! The leader follows the ledger, and keeps a [`Tally`] of the latest attempts wherever one has failed. Its mark is the only
//! verdict on a machine: placement, alerts and the list of workers all read it from the state.

mod tally;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::Problem;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, UpdateRoster};
use campanile_core::model::attempt::{AttemptResult, Holder, Lease};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::outliers::{OutlierKey, host};
use campanile_raft::runtime::run_blocking;
use campanile_storage::ledger::Position;
use tokio::time::sleep;

use self::tally::{Attempt, Tally};
use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::history::HistoryStore;

const INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of rows that one step reads. In a busier cluster, they are a sample.
const MAX_ROWS_READ: usize = 20_000;
/// Maximum number of machines in one log entry.
const MAX_PER_ENTRY: usize = 50;
/// An older attempt does not count.
const MAX_AGE: Span = Span::from_secs(86_400);
/// A new leader counts the attempts of this time before its term. The machine of older ones may have recovered since.
const BEFORE_TERM: Span = Span::from_secs(600);

/// A queue and a namespace.
type Group = (Arc<str>, Arc<str>);

/// Marks outliers while this node leads.
#[derive(Debug)]
pub(crate) struct OutlierTask<O> {
    leader_handle: O,
    clock: Clock,
    detector: OutlierDetector,
}

impl<O: LeaderHandle> OutlierTask<O> {
    pub(crate) fn new(leader_handle: O, clock: Clock, records: HistoryStore) -> Self {
        Self { leader_handle, clock, detector: OutlierDetector::new(records, clock.now()) }
    }
}

impl<O: LeaderHandle> LeaderTask for OutlierTask<O> {
    async fn step(&mut self) {
        sleep(INTERVAL).await;
        let (machine, now) = (self.leader_handle.state(), self.clock.now());
        if let Some(update) = run_blocking(|| self.detector.plan(&machine, now)) {
            // The next step repeats a proposal that has failed.
            let _ = self.leader_handle.propose(now, move |_, _| Some(update)).await;
        }
    }
}

/// Reads the attempts in the ledger.
#[derive(Debug)]
pub struct OutlierDetector {
    records: HistoryStore,
    began_at: Timestamp,
    /// The last row that was read. `None` until there is one.
    position: Option<Position>,
    /// Only of groups with a failure.
    tallies: BTreeMap<Group, Tally>,
    /// The groups that need a new verdict: they have new attempts, or their outliers are not marked yet.
    changed: BTreeSet<Group>,
}

impl OutlierDetector {
    /// Creates the detector for a term that starts at `now`.
    pub fn new(records: HistoryStore, now: Timestamp) -> Self {
        Self { records, began_at: now, position: None, tallies: BTreeMap::new(), changed: BTreeSet::new() }
    }

    /// Returns the command that marks new outliers. Slow.
    pub fn plan(&mut self, machine: &Machine, now: Timestamp) -> Option<Operation> {
        if let Err(problem) = self.read(machine) {
            tracing::debug!(?problem, "the attempts of workers cannot be read");
        }
        // These failures have had their effect, and must not mark the machine again after its repair.
        let outliers = machine.roster().outliers();
        for OutlierKey { queue, host, namespace } in outliers.iter().map(|it| &it.key) {
            if outliers.of(queue, host, now).any(|it| it.key.namespace == *namespace)
                && let Some(tally) = self.tallies.get_mut(&(queue.clone(), namespace.clone()))
            {
                tally.forget(host);
            }
        }
        self.tallies.retain(|_, tally| tally.expire(now - MAX_AGE));

        let has_succeeded = |uid| machine.schedule(uid).is_some_and(|it| it.last_success_at().is_some());
        let mut found = Vec::new();
        self.changed.retain(|group @ (queue, namespace)| {
            let hosts =
                self.tallies.get(group).map(|tally| tally.outliers(has_succeeded)).unwrap_or_default();
            let key = |host: &Arc<str>| OutlierKey {
                queue: queue.clone(),
                host: host.clone(),
                namespace: namespace.clone(),
            };
            found.extend(hosts.iter().map(key));
            !hosts.is_empty()
        });
        found.truncate(MAX_PER_ENTRY);
        for OutlierKey { queue, host, namespace } in &found {
            tracing::warn!(%queue, %host, %namespace, "a worker fails jobs that succeed elsewhere, serving it last");
        }
        let update = UpdateRoster { outliers: Since(found), ..UpdateRoster::default() };
        (!update.outliers.0.is_empty()).then_some(Operation::UpdateRoster(update))
    }

    /// Adds the attempts that have ended since the last call.
    fn read(&mut self, machine: &Machine) -> Result<(), Problem> {
        let records = self.records.clone();
        // Whatever happens below, the next call starts behind these rows.
        let head = records.ledger().head().position;
        let after = match std::mem::replace(&mut self.position, head) {
            Some(position) => Some(position),
            None => records.first_index_at(self.began_at - BEFORE_TERM)?.checked_sub(1).map(Position::end_of),
        };
        if machine.queue_names_after(None, 1).is_empty() {
            return Ok(());
        }
        let mut running = BTreeMap::new();
        records.for_each_row(after, MAX_ROWS_READ, |position, row| {
            if Some(position) > head {
                return Ok(ControlFlow::Break(()));
            }
            self.count(machine, row, &mut running).map(ControlFlow::Continue)
        })?;
        Ok(())
    }

    /// `running` has the leases that this step has read.
    fn count(
        &mut self,
        machine: &Machine,
        row: EventRow,
        running: &mut BTreeMap<FiringId, Lease>,
    ) -> Result<(), Problem> {
        let (firing, number, result) = match row.event {
            Event::AttemptStarted { firing, lease: lease @ Lease { holder: Holder::Worker(_), .. } } => {
                running.insert(firing, lease);
                return Ok(());
            }
            // Without a report, the worker is away rather than broken.
            Event::AttemptEnded { firing, attempt, report: Some(report), .. } => {
                (firing, attempt, report.result)
            }
            _ => return Ok(()),
        };
        let Some(group) = group_of(machine, firing) else { return Ok(()) };
        let has_failed = result != AttemptResult::Succeeded;
        let says_nothing = matches!(result, AttemptResult::NotSent | AttemptResult::Stopped);
        if says_nothing || !has_failed && !self.tallies.contains_key(&group) {
            return Ok(());
        }
        let lease = match running.remove(&firing).filter(|lease| lease.attempt == number) {
            Some(lease) => Some(lease),
            None => self.records.attempt(firing, number)?.started,
        };
        if let Some(Lease { holder: Holder::Worker(worker), started_at, .. }) = lease {
            let attempt = Attempt { started_at, ended_at: row.at, has_failed };
            self.tallies.entry(group.clone()).or_default().add(firing.uid, host(&worker), attempt);
            self.changed.insert(group);
        }
        Ok(())
    }
}

/// Returns `None` unless any of several workers can run the firing.
fn group_of(machine: &Machine, firing: FiringId) -> Option<Group> {
    let schedule = machine.schedule(firing.uid)?;
    let target = &schedule.definition.target;
    let queue = target.queue().filter(|_| !target.is_for_every_worker())?;
    Some((queue.clone(), schedule.name.namespace().into()))
}
