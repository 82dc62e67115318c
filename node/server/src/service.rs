//! The application layer behind the HTTP API. Reads and writes schedules, runs and the ledger. Does not depend on axum.
//!
//! ```text
//! handler ── api ──▶ core::Definition ── write ──▶ Planner ──▶ ClusterHandle ──▶ Reply ──▶ api
//!                                         read ──▶ barrier ──▶ state, history, ledger ──▶ api
//! ```
//! Only the leader plans writes, before it proposes them. If another command comes first, the write is planned again. A
//! write whose outcome is not known is reported as unknown, never as failed or done.
//!
//! A function whose comment says "Slow" scans the state, searches scheduled times or reads the ledger, so it belongs on
//! a blocking thread (see [`Service::run_blocking`]).
//!
//! A resource without state on the node is a file with methods of [`Service`]. One with state is a type of its own:
//! [`Leases`], [`Outputs`] and [`LedgerStreams`]. These use the [`Replica`], never the service.

mod admission;
pub(crate) mod apply;
pub(crate) mod audit;
pub mod backfills;
mod blocking_queue;
mod bulk;
pub mod calendars;
pub mod cluster;
pub mod dead_letters;
mod diff;
mod disk_watch;
mod dry_run;
pub(crate) mod firing_commands;
mod fitness_watch;
mod former_names;
mod incidents;
mod lease_lookup;
pub mod leases;
pub mod ledger_stream;
pub mod list;
mod maintenance;
pub mod named_resource;
mod namespace_check;
mod notify;
mod one_offs;
pub mod output;
mod pause_impact;
pub(crate) mod pings;
pub mod queues;
pub(crate) mod quotas;
pub mod replica;
pub mod restore;
pub mod schedule_view;
pub mod schedules;
pub mod secrets;
pub(crate) mod team;
pub mod timers;
pub mod tokens;
mod validate;
pub mod verify;
mod watermark;
mod worker_pauses;
pub mod workers;
pub mod write;
pub mod write_with_history;

use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::Problem;
use campanile_core::machine::Machine;
use campanile_core::model::firing::FiringKind;
use campanile_core::model::timer::TimerLimits;
use campanile_core::plan;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::Span;
use campanile_core::primitives::time::Timestamp;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::blocking_queue::BlockingQueue;
use self::leases::Leases;
use self::ledger_stream::LedgerStreams;
use self::output::Outputs;
use self::replica::Replica;
use crate::alerting::Notifier;
use crate::auth::secret_cipher::SecretCipher;
use crate::auth::token_uses::TokenUses;
use crate::clock::Now;
use crate::cluster::handle::ClusterHandle;
use crate::cluster::worker_directory::WorkerDirectory;
use crate::disk::guard::DiskGuard;
use crate::disk::output_store::OutputStore;
use crate::egress::EgressPolicy;
use crate::history::HistoryStore;
use crate::history::cancellation;
use crate::lease_commands::LeaseCommands;
use crate::metrics::Metrics;
use crate::reports::Reports;
use crate::reports::planners::Planners;

/// Timeouts of the service, and the options for planning.
#[derive(Debug, Clone, Copy)]
pub struct ServiceOptions {
    /// Maximum time for a write. When it ends, the outcome is reported as unknown.
    pub write_timeout: Duration,
    /// Maximum time for a read.
    pub read_timeout: Duration,
    /// Interval between keep-alive messages on a ledger stream that has no new rows.
    pub keepalive_interval: Duration,
    /// By how much the clock of a fit node can differ from those of a quorum.
    pub max_clock_skew: Span,
    /// Options for planning. Must equal those of the ticker.
    pub plan: plan::PlannerOptions,
    /// The size limits for pending timers.
    pub timer_limits: TimerLimits,
    /// Whether the node runs with `--dev`, where nobody expects alerts or backups.
    pub is_development: bool,
}

impl Default for ServiceOptions {
    /// The write timeout is longer than the worst measured failover (about 6 s, after a one-way partition).
    fn default() -> Self {
        Self {
            write_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(5),
            keepalive_interval: Duration::from_secs(15),
            max_clock_skew: Span::from_secs(1),
            plan: plan::PlannerOptions::default(),
            timer_limits: TimerLimits::default(),
            is_development: false,
        }
    }
}

/// The parts of a node that the service uses if they exist.
#[derive(Default)]
pub struct ServiceParts {
    /// Counts the runs that users start, and the attempts of workers.
    pub metrics: Option<Arc<Metrics>>,
    /// Rejects definitions whose targets it denies.
    pub egress: Option<Arc<EgressPolicy>>,
    /// Stores outputs of workers on this node.
    pub outputs: Option<OutputStore>,
    /// Sends test alerts, and knows which notification channels it cannot reach.
    pub notifier: Option<Arc<Notifier>>,
    /// Limits writes and firings by the free space of the disk.
    pub disk: DiskGuard,
    pub secret_cipher: SecretCipher,
}

/// The operations that the HTTP handlers call.
pub struct Service {
    pub replica: Arc<Replica>,
    pub leases: Leases,
    pub outputs: Arc<Outputs>,
    pub streams: LedgerStreams,
    cluster: Arc<dyn ClusterHandle>,
    history: HistoryStore,
    planners: Planners,
    long_reads: Arc<BlockingQueue>,
    short_reads: Arc<BlockingQueue>,
    writes: Arc<BlockingQueue>,
    metrics: Option<Arc<Metrics>>,
    /// A queue of its own, so that millions of new timers do not delay heartbeats.
    timer_commands: LeaseCommands,
    staged_timers: Semaphore,
    /// Shared by the writes of queues. One that has met a conflict takes it alone, so that it cannot lose every race.
    queue_writes: tokio::sync::RwLock<()>,
    set_locks: apply::SetLocks,
    pub(crate) workers: Arc<WorkerDirectory>,
    egress: Option<Arc<EgressPolicy>>,
    verify_permit: verify::VerifyPermit,
    pub(crate) large_requests: bulk::LargeRequests,
    notifier: Option<Arc<Notifier>>,
    disk: DiskGuard,
    secret_cipher: SecretCipher,
    token_uses: TokenUses,
}

impl Service {
    /// Creates a service for a cluster, with its history and a clock. Starts tasks in the current runtime.
    pub fn new(
        cluster: Arc<dyn ClusterHandle>,
        history: HistoryStore,
        clock: Now,
        options: ServiceOptions,
        parts: ServiceParts,
    ) -> Self {
        let ServiceParts { metrics, egress, outputs, notifier, disk, secret_cipher } = parts;
        let workers = WorkerDirectory::start(cluster.clone(), clock.clone());
        let history = history.with_clock(clock.clone()).with_workers(workers.clone());
        let (short_reads, writes) = (BlockingQueue::new(MAX_SHORT_READS), BlockingQueue::new(MAX_WRITES));
        let stopping = CancellationToken::new();
        let replica = Arc::new(Replica {
            cluster: cluster.clone(),
            clock: clock.clone(),
            options,
            stopping,
            quorum_watch: Default::default(),
        });
        let outputs = Outputs::new(
            replica.clone(),
            history.clone(),
            short_reads.clone(),
            secret_cipher.clone(),
            outputs,
        );
        let outputs = Arc::new(outputs);
        Self {
            leases: Leases::start(
                replica.clone(),
                history.clone(),
                writes.clone(),
                outputs.clone(),
                workers.clone(),
                secret_cipher.clone(),
                metrics.clone(),
            ),
            outputs,
            streams: LedgerStreams::new(replica.clone(), history.clone()),
            replica,
            timer_commands: LeaseCommands::start(cluster.clone(), clock),
            staged_timers: Semaphore::new(timers::MAX_STAGED),
            queue_writes: Default::default(),
            set_locks: apply::SetLocks::default(),
            cluster,
            history,
            planners: Planners::new(options.plan),
            long_reads: BlockingQueue::new(MAX_LONG_READS),
            short_reads,
            writes,
            metrics,
            workers,
            egress,
            verify_permit: verify::VerifyPermit::default(),
            large_requests: bulk::LargeRequests::default(),
            notifier,
            disk,
            secret_cipher,
            token_uses: TokenUses::default(),
        }
    }

    fn count_fired(&self, kind: FiringKind) {
        if let Some(metrics) = &self.metrics {
            metrics.record_firings(kind, 1);
        }
    }

    pub fn cluster_handle(&self) -> &Arc<dyn ClusterHandle> {
        &self.cluster
    }

    /// Cancelled when this node stops. Requests that wait on this node then end, and the client asks another node.
    pub fn stopping(&self) -> &CancellationToken {
        &self.replica.stopping
    }

    /// The ledger and its index.
    pub fn history_store(&self) -> &HistoryStore {
        &self.history
    }

    /// The reports on the history of this node.
    pub fn reports(&self) -> Reports<'_> {
        Reports { history: &self.history, planners: &self.planners, clock: &self.replica.clock }
    }

    pub fn options(&self) -> &ServiceOptions {
        &self.replica.options
    }

    /// Returns the time that a write may take now.
    pub(crate) fn write_timeout(&self) -> Duration {
        self.replica.write_timeout()
    }

    /// Returns the time of this node's wall clock.
    pub fn now(&self) -> Timestamp {
        (self.replica.clock)()
    }

    /// Runs a long read, such as a search for scheduled times, on a blocking thread. At most 2 run at once, so that
    /// they leave CPU time for other work. If the caller is dropped, the next search or read of the ledger ends the
    /// work.
    ///
    /// Fails with `internal` if `work` panics.
    pub async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let service = self.clone();
        let (work, _guard) = cancellation::cancellable(move || work(&service));
        self.long_reads.try_run(work).await
    }

    /// Keeps the totals of reports up to date, unless there are too many for the memory.
    pub(crate) async fn keep_totals(self: Arc<Self>) {
        loop {
            tokio::time::sleep(TOTALS_INTERVAL).await;
            let refresh = |service: &Self| {
                service.history_store().refresh_totals(&service.cluster_handle().state(), service.now())
            };
            // After an error, a report counts the rows itself, and tells its user if it cannot.
            if self.history_store().has_many_rows()
                && self.run_blocking(refresh).await.is_ok_and(|next| next.is_break())
            {
                return;
            }
        }
    }

    /// Like [`Service::run_blocking`], for reads that take milliseconds, such as a page of schedules. Does not queue
    /// behind long reads.
    pub async fn run_short_read<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        self.run_in(&self.short_reads, work).await
    }

    /// Like [`Service::run_blocking`], for work that a write waits for, such as its plan. Does not queue behind reads.
    pub async fn run_blocking_for_write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        self.run_in(&self.writes, work).await
    }

    async fn run_in<T: Send + 'static>(
        self: &Arc<Self>,
        queue: &Arc<BlockingQueue>,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let service = self.clone();
        queue.try_run(move || work(&service)).await
    }

    /// Waits until a new cluster has raised its format version, because it starts with the previous one, which
    /// could refuse the first write. A cluster with older nodes never raises it, so the wait ends 2 seconds after the
    /// election.
    pub(crate) async fn wait_for_first_format(&self) {
        const MAX_WAIT: Span = Span::from_secs(2);
        let is_raised = |machine: &Machine| machine.format_level() == FormatVersion::NEWEST;
        let machine = self.cluster.state();
        if !is_raised(&machine) && machine.schedule_count() == 0 && self.cluster.raises_format() {
            let left = (machine.current_leader().since + MAX_WAIT).since(self.now()).min(MAX_WAIT);
            self.replica
                .wait_for_state(
                    tokio::time::Instant::now() + Duration::from_millis(left.as_millis()),
                    is_raised,
                )
                .await;
        }
    }

    /// Returns true if this node leads without a majority: it can append entries, but not commit them.
    pub fn has_no_quorum(&self) -> bool {
        !self.cluster.has_majority()
    }
}

const TOTALS_INTERVAL: Duration = Duration::from_secs(60);
const MAX_LONG_READS: usize = 2;
const MAX_SHORT_READS: usize = 4;
/// Maximum number of writes that are validated or planned at once. Most take less than a millisecond.
const MAX_WRITES: usize = 4;

/// How long to wait for a leader change before trying again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it.
    #[default]
    Linearizable,
    /// The read returns this node's state, which may be out of date.
    Stale,
}
