//! Tracks workers on the leader, and commits what it learns to the replicated state.
//!
//! Workers ask any node for work, so the leader polls all nodes and merges their responses into one [`View`]. Two
//! tables of the state follow from it, because released formats store both:
//!
//! - The **lists** of live workers for `deliver: every_worker`. Being replicated, they make a decision the same on
//!   every node, and let the next leader decide immediately.
//! - The **roster** of permanent workers, which records those that stop asking for work, and the schedules that have a
//!   worker again. The state machine adds the notices for each change.

mod lists;
mod roster;
mod view;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::Operation;
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::state::WorkerGroup;
use campanile_core::time::Span;
use campanile_raft::runtime::run_blocking_if;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::handle::LeaderHandle;
use super::task::LeaderTask;
use crate::clock::Clock;
use crate::worker_registry::{SeenWorker, WorkerQuery};
pub(super) use view::LIVE_FOR;
use view::View;

/// Longest time between two updates of the lists. A new worker waits this long for its first firing.
const INTERVAL: Duration = Duration::from_secs(5);
/// The number of updates per grace period.
const CHECKS: u32 = 12;
/// Pause between two checks of whether the state needs other tables.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of workers in one request, so that a node responds in time however many workers a team has.
const PAGE: usize = 1_000;
/// Number of schedules that are read directly on an async worker. More take milliseconds.
const INLINE: usize = 5_000;

type FindWorkers = dyn Fn(WorkerQuery) -> BoxFuture<'static, Vec<SeenWorker>> + Send + Sync;

/// Finds the workers that any node has seen.
#[derive(Clone)]
pub struct WorkerFinder(Arc<FindWorkers>);

impl WorkerFinder {
    pub(crate) fn new(
        find: impl Fn(WorkerQuery) -> BoxFuture<'static, Vec<SeenWorker>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(find))
    }

    /// Asks for all workers, page by page.
    async fn update(&self, view: &mut View) {
        view.advance();
        let mut after = None;
        loop {
            let asked_at = Instant::now();
            let page = (self.0)(WorkerQuery { after, limit: PAGE, ..WorkerQuery::default() }).await;
            after = page.get(PAGE - 1).map(SeenWorker::key);
            page.into_iter().for_each(|worker| view.record(worker, asked_at));
            if after.is_none() {
                return;
            }
        }
    }
}

impl fmt::Debug for WorkerFinder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("WorkerFinder")
    }
}

/// The tables that the state needs. If it needs none, no node is polled.
#[derive(Debug, PartialEq, Eq)]
struct Tables {
    lists: BTreeSet<WorkerGroup>,
    has_roster: bool,
}

impl Tables {
    fn needed_by(state: &Machine) -> Self {
        let has_workers =
            !state.queue_names_after(None, 1).is_empty() || !state.roster().workers().is_empty();
        let lists = state.every_worker_groups().cloned().collect();
        Self { lists, has_roster: has_workers && state.format_level().0 >= 5 }
    }
}

/// Updates the lists and the roster while this node leads.
#[derive(Debug)]
pub(super) struct WorkersTask<O> {
    leader_handle: O,
    clock: Clock,
    finder: WorkerFinder,
    /// How long a worker can be silent, and a firing can wait, before it is reported.
    grace_period: Span,
    view: View,
}

impl<O: LeaderHandle> LeaderTask for WorkersTask<O> {
    async fn step(&mut self) {
        let tables = Tables::needed_by(&self.leader_handle.state());
        if tables.lists.is_empty() && !tables.has_roster {
            return self.wait_for_change(&tables).await;
        }
        self.finder.update(&mut self.view).await;
        let mut interval = self.view.grace_period() / CHECKS;
        for group in &tables.lists {
            while self.propose(|state| plan_list(state, &self.view, group)).await {}
            interval = interval.min(INTERVAL);
        }
        if tables.has_roster {
            while self.propose(|state| plan_workers(state, &self.view, self.clock.now())).await {}
            self.propose(|state| {
                let plan = || plan_waits(state, &self.view, self.clock.now(), self.grace_period);
                run_blocking_if(state.roster().waits().nth(INLINE).is_some(), plan)
            })
            .await;
        }
        // Whether the interval ends or the tables change, the next step updates them.
        let _ = timeout(interval, self.wait_for_change(&tables)).await;
    }
}

impl<O: LeaderHandle> WorkersTask<O> {
    /// Creates the task for one term as leader.
    pub(super) fn new(leader_handle: O, clock: Clock, finder: WorkerFinder, grace_period: Span) -> Self {
        let view = View::new(Duration::from_millis(grace_period.as_millis()));
        Self { leader_handle, clock, finder, grace_period, view }
    }

    /// Returns true if the state has changed. The next step repeats a proposal that has failed.
    async fn propose(&self, plan: impl FnOnce(&Machine) -> Option<Operation> + Send) -> bool {
        let Some(update) = plan(&self.leader_handle.state()) else { return false };
        let reply = self.leader_handle.propose(self.clock.now(), move |_, _| Some(update));
        matches!(reply.await, Ok(Some(Reply::Changed(true))))
    }

    /// Waits until the state needs other tables. Does not check after every entry, because this is rare.
    async fn wait_for_change(&self, tables: &Tables) {
        let has_changed = || Tables::needed_by(&self.leader_handle.state()) != *tables;
        loop {
            let applied = self.leader_handle.state().applied();
            if has_changed() {
                return;
            }
            self.leader_handle.wait_applied(applied).await;
            if has_changed() {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::worker_registry::{Announcement, WorkerRegistry};

    #[tokio::test(start_paused = true)]
    async fn the_view_has_all_workers_of_a_fleet_with_several_pages() {
        for count in [0, PAGE - 1, PAGE, 2 * PAGE + 1] {
            let registry = WorkerRegistry::default();
            for number in 0..count {
                registry.record(("q".into(), number.to_string().into()), Announcement::default());
            }
            let finder = WorkerFinder::new(move |query| std::future::ready(registry.find(&query)).boxed());
            let mut view = View::new(Duration::from_secs(60));
            finder.update(&mut view).await;
            assert_eq!(view.present().count(), count);
        }
    }
}
