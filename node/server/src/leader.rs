//! Runs the background tasks of the leader. They start when this node becomes leader and end when it steps down.
//!
//! ```text
//!   leadership (from consensus) ── Some(handle) ──────────> start the ticker and the other tasks
//!                               ── None, new term, stop ──> cancel and join them
//! ```
//! Consensus provides a handle only after a `LeaderEpoch` entry is committed, never because of a metric. The tasks keep
//! no state that they cannot read again from the state machine. So a new leader starts at once, however many schedules
//! exist. The log rejects proposals of a task that outlives its term.

mod backfills;
mod callers;
mod format_upgrade;
mod ledger_maintenance;
pub(crate) mod outliers;
mod refresh;
mod secrets;
mod ticker;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use campanile_core::plan;
use campanile_raft::runtime::{self, guarded, run_blocking_if, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::alerting::{self, Notifier, OutputReader, Pace, ProblemFinder, Sender};
use crate::auth::secret_cipher::SecretCipher;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::disk::guard::{DiskGuard, DiskLevel};
use crate::fitness::FitnessSource;
use crate::history::HistoryStore;
use crate::metrics::Metrics;
use callers::CallerUpdater;
use format_upgrade::FormatUpgrader;
use refresh::NextRunRefresher;
use secrets::SecretReencryption;
pub(crate) use workers::WorkersTask;

pub use crate::cluster::leadership::LeaderTask;
pub use backfills::BackfillTask;
pub use ledger_maintenance::{LedgerMaintenance, Retention};
pub use outliers::OutlierDetector;
pub use ticker::Ticker;
pub use workers::WorkerFinder;

/// Time between two checks while the disk has too little space.
const PAUSE: Duration = Duration::from_millis(250);

/// Everything that the leader's tasks need.
#[derive(Debug, Clone)]
pub struct LeaderContext {
    pub clock: Clock,
    /// Options for planning that come from the cluster's configuration.
    pub plan: plan::PlannerOptions,
    /// The history of runs, which backfills read.
    pub records: HistoryStore,
    /// How much of the ledger is kept.
    pub retention: Retention,
    /// Counters for ticks and runs.
    pub metrics: Arc<Metrics>,
    /// Sends alerts. With `None`, nothing is sent, and the notices stay in the state.
    pub notifier: Option<Arc<Notifier>>,
    /// Reads long outputs for alerts. With `None`, alerts have only the last lines.
    pub outputs: Option<OutputReader>,
    /// Finds the workers. With `None`, no absence is noticed, and schedules with `deliver: every_worker` stay
    /// undecided.
    pub workers: Option<WorkerFinder>,
    /// Finds other workers for the firings whose lease expires. With `None`, any worker can take the next attempt.
    pub directory: Option<Arc<WorkerDirectory>>,
    /// Finds the problems of the cluster itself. With `None`, none is reported.
    pub problems: Option<ProblemFinder>,
    /// Pauses the ticker and the backfills while the disk has too little space.
    pub disk: DiskGuard,
    /// The keys for secrets. `None` if there are none.
    pub secrets: Option<SecretCipher>,
    /// Tells which nodes are fit, unfit or lost, and in which settings they differ.
    pub fitness: FitnessSource,
}

/// Asks the tasks of a node to stop, in two steps.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    /// Start no more attempts, but continue to tick and settle.
    pub drain: CancellationToken,
    /// Step down and end all tasks.
    pub stop: CancellationToken,
}

/// Runs the leader's tasks whenever this node leads, until `stop`. All tasks have ended when it returns.
pub async fn run_while_leader<O: LeaderHandle>(
    mut leadership: watch::Receiver<Option<O>>,
    context: LeaderContext,
    stop: Shutdown,
) {
    while !stop.stop.is_cancelled() {
        // Clone at once: a borrow that is held across an await would block consensus.
        let leader_handle = leadership.borrow_and_update().clone();
        let scope = leader_handle.map(|leader_handle| LeaderTasks::open(&leader_handle, &context, &stop));
        tokio::select! {
            biased;
            () = stop.stop.cancelled() => {}
            changed = leadership.changed() => if changed.is_err() { stop.stop.cancel() },
        }
        if let Some(scope) = scope {
            scope.close().await;
        }
    }
}

/// The running tasks of one term as leader.
#[derive(Debug)]
struct LeaderTasks {
    end: CancellationToken,
    tasks: TaskTracker,
}

impl LeaderTasks {
    fn open<O: LeaderHandle>(leader_handle: &O, context: &LeaderContext, stop: &Shutdown) -> Self {
        tracing::debug!(
            node = leader_handle.node().0,
            epoch = leader_handle.state().epoch().0,
            "leader tasks started"
        );
        context.metrics.record_leader_change();
        let end = stop.stop.child_token();
        let tasks = TaskTracker::new();
        let ticker =
            Ticker::new(leader_handle.clone(), context.clock, context.plan, Arc::clone(&context.metrics))
                .with_workers(context.directory.clone());
        let refresher = NextRunRefresher::new(leader_handle.clone(), context.clock, context.plan);
        let backfills = BackfillTask::new(
            leader_handle.clone(),
            context.clock,
            context.plan,
            context.records.clone(),
            Arc::clone(&context.metrics),
        );
        let maintenance = LedgerMaintenance::new(
            leader_handle.clone(),
            context.clock,
            context.records.reader(),
            context.retention,
        );
        let upgrader = FormatUpgrader::new(leader_handle.clone(), context.clock);
        let pace = context.notifier.as_ref().map_or_else(Pace::default, |notifier| notifier.pace);
        if let Some(notifier) = &context.notifier {
            let sender = Sender {
                notifier: Arc::clone(notifier),
                records: context.records.clone(),
                outputs: context.outputs.clone(),
            };
            let task = alerting::ProblemTask::new(leader_handle.clone(), context.clock, sender.clone());
            runtime::spawn_on(&tasks, guarded("the reports of health", task.run(end.clone())));
            let metrics = Arc::clone(&context.metrics);
            let task = alerting::NotificationTask::new(leader_handle.clone(), context.clock, sender, metrics);
            runtime::spawn_on(&tasks, guarded("the notifications", task.run(end.clone())));
        }
        if let Some(finder) = &context.problems {
            let task = alerting::ClusterProblemTask::new(
                leader_handle.clone(),
                context.clock,
                finder.clone(),
                pace.grace_period,
            );
            runtime::spawn_on(&tasks, guarded("the reports of the cluster", task.run(end.clone())));
        }
        if let Some(cipher) = &context.secrets {
            let (cipher, fitness) = (cipher.clone(), context.fitness.clone());
            let task = SecretReencryption::new(leader_handle.clone(), context.clock, cipher, fitness);
            runtime::spawn_on(&tasks, guarded("the encryption of secrets", task.run(end.clone())));
        }
        if let Some(finder) = &context.workers {
            let task =
                WorkersTask::new(leader_handle.clone(), context.clock, finder.clone(), pace.grace_period);
            runtime::spawn_on(&tasks, guarded("the view of workers", task.run(end.clone())));
            let task =
                outliers::OutlierTask::new(leader_handle.clone(), context.clock, context.records.clone());
            runtime::spawn_on(&tasks, guarded("the detection of outliers", task.run(end.clone())));
        }
        let ticker = NeedsDiskSpace { task: ticker, disk: context.disk.clone() };
        let backfills = NeedsDiskSpace { task: backfills, disk: context.disk.clone() };
        let callers = CallerUpdater::new(leader_handle.clone(), context.clock, context.plan);
        let callers = NeedsDiskSpace { task: callers, disk: context.disk.clone() };
        runtime::spawn_on(&tasks, guarded("the update of callers", callers.run(end.clone())));
        runtime::spawn_on(&tasks, guarded("the ticker", ticker.run(end.clone())));
        runtime::spawn_on(&tasks, guarded("the ledger maintenance", maintenance.run(end.clone())));
        runtime::spawn_on(&tasks, guarded("the backfill task", backfills.run(end.clone())));
        runtime::spawn_on(&tasks, guarded("the next-run refresher", refresher.run(end.clone())));
        runtime::spawn_on(&tasks, guarded("the format upgrader", upgrader.run(end.clone())));
        Self { end, tasks }
    }

    async fn close(self) {
        self.end.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        tracing::debug!("leader tasks ended");
    }
}

/// Pauses a task that creates firings while the disk has too little space for them.
#[derive(Debug)]
struct NeedsDiskSpace<T> {
    task: T,
    disk: DiskGuard,
}

impl<T: LeaderTask> LeaderTask for NeedsDiskSpace<T> {
    async fn step(&mut self) {
        match self.disk.level() {
            DiskLevel::Critical => sleep(PAUSE).await,
            DiskLevel::Enough | DiskLevel::Low => self.task.step().await,
        }
    }
}
