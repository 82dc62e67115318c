//! The services of a running node: the API, the leader's tasks, the dispatcher and the monitors.
//!
//! ```text
//!   serve        ports, signals, exit codes ─┐
//!                                            ├─> NodeServices: App, leader, dispatch, clocks   over Consensus
//!   simulation   simulated machines ─────────┘
//! ```
//! The caller provides everything that comes from the machine or the network, so the simulation runs the same code as
//! production. This module must not open a port, read the environment or end the process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_core::model::timer::TimerLimits;
use campanile_core::plan;
use campanile_raft::runtime::{self, essential};
use campanile_raft::tls::CertificateStore;
use campanile_raft::{ClusterStatus, Consensus, REMOVED};
use futures_util::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::clock_skew::ClockSkewMonitor;
use super::metrics_snapshot::MetricsSource;
use super::raft_cluster::RaftCluster;
use crate::alerting::{self, Notifier, OutputReader, ProblemFinder};
use crate::auth::Authenticator;
use crate::auth::oidc::SignIn;
use crate::auth::secret_cipher::SecretCipher;
use crate::clock::Clock;
use crate::clock::skew::ClockSkewPolicy;
use crate::cluster::handle::ClusterHandle;
use crate::disk::guard::DiskGuard;
use crate::disk::output_store::OutputStore;
use crate::dispatch::{self, DispatchContext, DispatchLimiter, DispatchLimits, webhook};
use crate::egress::EgressPolicy;
use crate::fitness::{FitnessSource, SharedSettings, Statement};
use crate::history::HistoryStore;
use crate::http::{self, App, AppState, BackupServices, ReadyFor};
use crate::leader::{self, LeaderContext, Retention, Shutdown, WorkerFinder};
use crate::metrics::Metrics;
use crate::progress::Progress;
use crate::service::output::OutputQuery;
use crate::service::{Service, ServiceOptions, ServiceParts};

pub use super::clock_skew::stamp_bound;

/// How long requests in flight may take before the leadership is transferred. Most take milliseconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long they may take after that. With the other steps, a stop stays within the minute that our units and manifests allow.
const FINISH_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a leadership transfer may take. After that, the other nodes elect a leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Everything that a node needs to start.
pub struct NodeDependencies {
    pub cluster: String,
    pub clock: Clock,
    /// Limits for the clock. Consensus must use the same ones ([`stamp_bound`]).
    pub guard: ClockSkewPolicy,
    pub plan: plan::PlannerOptions,
    /// How much of the ledger is kept.
    pub retention: Retention,
    /// How many bytes of timers can wait.
    pub timer_limits: TimerLimits,
    /// Whether the node runs with `--dev`.
    pub is_development: bool,
    /// How many webhooks are sent at once.
    pub limits: DispatchLimits,
    /// Restricts the addresses that webhooks may call.
    pub egress: Arc<EgressPolicy>,
    /// Sends webhooks.
    pub sender: webhook::WebhookSender,
    /// The history, read from the ledger of `consensus`.
    pub records: HistoryStore,
    /// Whether this node is the preferred leader. `None` if the cluster has none.
    pub is_preferred_leader: Option<bool>,
    /// Authenticates requests. `None` if no token is configured.
    pub authenticator: Option<Authenticator>,
    /// See [`AppState::trusts_owner`].
    pub trusts_owner: bool,
    /// Signs users in at the OIDC issuer. `None` if no client is configured.
    pub sign_in: Option<Arc<SignIn>>,
    /// The certificate of the API. `None` if it does not use TLS.
    pub api_certificate: Option<Arc<CertificateStore>>,
    /// Creates and restores backups. `None` if there is no disk.
    pub backup: Option<BackupServices>,
    /// Stores the outputs of jobs. `None` if there is no disk.
    pub outputs: Option<OutputStore>,
    /// Sends alerts. `None` sends none.
    pub notifier: Option<Arc<Notifier>>,
    /// Limits the work by the free space of the disk.
    pub disk: DiskGuard,
    /// Encrypts secrets.
    pub secrets: SecretCipher,
    /// The settings that must be the same on all nodes.
    pub shared_settings: SharedSettings,
}

/// The services of a running node. Dropping this does not stop them: call [`NodeServices::stop`] or end the process.
pub struct NodeServices {
    consensus: Consensus,
    cluster: Arc<RaftCluster>,
    app: App,
    dispatch_context: DispatchContext,
    stopping: ShutdownFlag,
    stop: Shutdown,
    leader: JoinHandle<()>,
    dispatch: JoinHandle<()>,
    watch: JoinHandle<()>,
    disk: JoinHandle<()>,
    fitness: JoinHandle<()>,
}

impl NodeServices {
    /// Starts all services on a running `consensus`, in the current async runtime.
    pub fn start(consensus: Consensus, dependencies: NodeDependencies) -> Self {
        let node = consensus.clone();
        node.enter(|| Self::begin(consensus, dependencies))
    }

    fn begin(consensus: Consensus, dependencies: NodeDependencies) -> Self {
        let NodeDependencies { clock, guard, plan, records, retention, .. } = dependencies;
        let (metrics, stopping, stop) = (Metrics::new(), ShutdownFlag::default(), Shutdown::default());
        let clocks = ClockSkewMonitor::new(clock, guard, consensus.clone());
        let writes = dependencies.backup.as_ref().map(|backup| backup.restores.writes().clone());
        let own = Statement {
            secret_keys: dependencies.secrets.key_ids().map(str::to_owned).collect(),
            settings: dependencies.shared_settings,
            ..Statement::default()
        };
        let cluster = RaftCluster::new(
            dependencies.cluster,
            consensus.clone(),
            clocks.clone(),
            own,
            writes.unwrap_or_default(),
        )
        .with_api_certificate(dependencies.api_certificate)
        .with_preferred_leader(dependencies.is_preferred_leader == Some(true));
        let cluster = Arc::new(cluster);
        let options = ServiceOptions {
            plan,
            max_clock_skew: guard.max_ahead,
            timer_limits: dependencies.timer_limits,
            is_development: dependencies.is_development,
            ..ServiceOptions::default()
        };
        let parts = ServiceParts {
            metrics: Some(Arc::clone(&metrics)),
            egress: Some(dependencies.egress),
            outputs: dependencies.outputs.clone(),
            notifier: dependencies.notifier.clone(),
            disk: dependencies.disk.clone(),
            secret_cipher: dependencies.secrets.clone(),
        };
        let now = Arc::new(move || clock.now());
        let service = Arc::new(Service::new(cluster.clone(), records.clone(), now, options, parts));
        let sender = dependencies
            .sender
            .with_outputs(dependencies.outputs)
            .with_secret_cipher(dependencies.secrets.clone());
        let dispatch_context = new_dispatch_context(sender, dependencies.limits, clock, &metrics, &service);
        let dispatch_context = DispatchContext {
            backups: dependencies.backup.as_ref().map(|backup| backup.backups.clone()),
            ..dispatch_context
        };
        let gauges = Arc::new(MetricsSource {
            consensus: consensus.clone(),
            cluster: Arc::clone(&cluster),
            service: Arc::clone(&service),
            dispatch_context: dispatch_context.clone(),
            caught_up_at: OnceLock::new(),
        });
        let app = Arc::new(AppState {
            service: Arc::clone(&service),
            authenticator: dependencies.authenticator,
            trusts_owner: dependencies.trusts_owner,
            sign_in: dependencies.sign_in,
            metrics: Arc::new(move |format| Arc::clone(&gauges).text(format).boxed()),
            hosts: {
                let (limiter, consensus) = (Arc::clone(&dispatch_context.limiter), consensus.clone());
                Arc::new(move || dispatch::hosts::hosts(&limiter, &consensus.machine(), clock.now()))
            },
            not_ready: {
                let (consensus, stopping) = (consensus.clone(), stopping.clone());
                Arc::new(move |purpose| unready_reasons(&consensus, &service, &stopping, purpose))
            },
            observer: Some({
                let metrics = Arc::clone(&metrics);
                Arc::new(move |request| {
                    metrics.record_http_request(request.method, request.route, request.status)
                })
            }),
            backup: dependencies.backup,
        });
        consensus.set_forward_handler(http::forwarded_request_handler(&app));
        let service = Arc::clone(&app.service);
        let workers = WorkerFinder::new(move |query| {
            let service = Arc::clone(&service);
            async move { service.workers.find(&query).await }.boxed()
        });
        let service = Arc::clone(&app.service);
        let problems = Some(ProblemFinder(Arc::new(move || {
            let service = Arc::clone(&service);
            async move { service.cluster_problems().await }.boxed()
        })));
        let stored = Arc::clone(&app.service.outputs);
        let outputs = Some(OutputReader(Arc::new(move |firing| {
            let (stored, query) =
                (Arc::clone(&stored), OutputQuery { firing, attempt: None, from: 0, wait: Duration::ZERO });
            async move { stored.read(query).await.ok().map(|found| found.output.text()) }.boxed()
        })));
        let secrets = Some(dependencies.secrets).filter(|cipher| cipher.key_id().is_some());
        let fitness = FitnessSource::new({
            let cluster = Arc::clone(&cluster);
            move || cluster.fitness()
        });
        if let Some(notifier) = dependencies.notifier.clone() {
            let cluster = Arc::clone(&cluster);
            let watch = alerting::watch_leader(notifier, clock, cluster.node(), move || {
                let (state, status) = (cluster.state(), cluster.status());
                // A leader counts only when it has committed its first entry.
                let has_leader = status.leader.is_some() && state.current_leader().term.0 == status.term;
                (state, has_leader.then(|| cluster.latencies().commit_delay.unwrap_or_default()))
            });
            let watch = stop.stop.clone().run_until_cancelled_owned(watch);
            runtime::spawn(essential("the alert about a missing leader", &stop.stop, watch));
        }
        let (notifier, workers, disk) = (dependencies.notifier, Some(workers), dependencies.disk);
        let leader_context = LeaderContext {
            clock,
            plan,
            records: records.with_workers(Arc::clone(&app.service.workers)),
            retention,
            metrics,
            notifier,
            outputs,
            workers,
            directory: Some(Arc::clone(&app.service.workers)),
            problems,
            disk,
            secrets,
            fitness,
        };
        let leader = leader::run_while_leader(consensus.proposer(), leader_context, stop.clone());
        let leader = runtime::spawn(essential("the leader task", &stop.stop, leader));
        let dispatch = dispatch::run(dispatch_context.clone(), stop.drain.clone(), stop.stop.clone());
        let dispatch = runtime::spawn(essential("the dispatcher", &stop.stop, dispatch));
        let watch = clocks.watch(stop.stop.clone());
        let watch = runtime::spawn(essential("the clock monitor", &stop.stop, watch));
        let disk = Arc::clone(&app.service).watch_disk(stop.stop.clone());
        let disk = runtime::spawn(essential("the disk monitor", &stop.stop, disk));
        let fitness = Arc::clone(&app.service).watch_fitness(stop.stop.clone());
        let fitness = runtime::spawn(essential("the fitness monitor", &stop.stop, fitness));
        runtime::spawn(stop.stop.clone().run_until_cancelled_owned(Arc::clone(&app.service).keep_totals()));
        if dependencies.is_preferred_leader == Some(false) {
            let transfers = stop
                .stop
                .clone()
                .run_until_cancelled_owned(Arc::clone(&app.service).serve_preferred_leader());
            runtime::spawn(essential("the transfer to the preferred leader", &stop.stop, transfers));
        }
        Self {
            consensus,
            cluster,
            app,
            dispatch_context,
            stopping,
            stop,
            leader,
            dispatch,
            watch,
            disk,
            fitness,
        }
    }

    /// Returns the state of the HTTP API.
    pub fn app(&self) -> &App {
        &self.app
    }

    /// Returns the consensus that the services use.
    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// Returns the cluster as this node sees it.
    pub fn cluster(&self) -> Arc<dyn ClusterHandle> {
        Arc::clone(&self.cluster) as Arc<dyn ClusterHandle>
    }

    /// Stops in order: accepts no new work, transfers the leadership, finishes its webhooks, then ends all tasks.
    pub async fn stop(self) {
        self.begin_stopping();
        self.transfer_leadership().await;
        self.finish_webhooks().await;
        self.stop_tasks().await.stop().await;
    }

    /// Reports the stop to readiness checks and ends long polls for work.
    pub(super) fn begin_stopping(&self) {
        self.stopping.begin();
        self.app.service.stopping().cancel();
    }

    /// Waits for requests in flight, then transfers the leadership. The cluster then needs no election timeout.
    pub(super) async fn transfer_leadership(&self) {
        self.stop.drain.cancel();
        let _ = timeout(DRAIN_TIMEOUT, self.dispatch_context.limiter.wait_idle()).await;
        if !self.cluster.is_leader() {
            return;
        }
        match self.cluster.transfer_leadership(None).await {
            Ok(()) => {
                let mut proposer = self.consensus.proposer();
                let left = proposer.wait_for(Option::is_none);
                if timeout(TRANSFER_TIMEOUT, left).await.is_err() {
                    tracing::warn!("the leadership transfer timed out; the other nodes will elect a leader");
                }
            }
            Err(error) => tracing::info!(%error, "cannot transfer the leadership"),
        }
    }

    /// Waits for the responses to the webhooks in flight. Otherwise their receivers would go on working, and get them again.
    pub(super) async fn finish_webhooks(&self) {
        let limiter = &self.dispatch_context.limiter;
        if limiter.in_flight() == 0 {
            return;
        }
        tracing::info!(
            requests = limiter.in_flight(),
            "waiting for webhooks in flight; another signal stops the node now"
        );
        if timeout(FINISH_TIMEOUT, limiter.wait_responses()).await.is_err() {
            tracing::warn!(
                requests = limiter.in_flight(),
                "requests are still in flight; they are retried when their leases expire"
            );
        }
        // The other nodes may have stopped too, so the reports get little time.
        let _ = timeout(DRAIN_TIMEOUT, limiter.wait_idle()).await;
    }

    /// Ends everything except consensus, which may still have to respond to connected clients.
    pub(super) async fn stop_tasks(self) -> Consensus {
        self.stop.stop.cancel();
        // A panic in one of the tasks is already logged. Continue to stop.
        let _ = tokio::join!(self.leader, self.dispatch, self.watch, self.disk, self.fitness);
        self.consensus
    }

    /// Cancels the tasks without waiting. Closing the stores would wait for the disk, which may be what failed. They
    /// stay open, and the process must end.
    pub(super) fn forget(self) {
        self.stop.stop.cancel();
        std::mem::forget(self);
    }
}

fn new_dispatch_context(
    sender: webhook::WebhookSender,
    limits: DispatchLimits,
    clock: Clock,
    metrics: &Arc<Metrics>,
    service: &Service,
) -> DispatchContext {
    let (limiter, attempts) = (Arc::new(DispatchLimiter::new(limits)), TaskTracker::new());
    let (cluster, lease_commands) = (Arc::clone(service.cluster_handle()), service.leases.commands.clone());
    DispatchContext {
        sender,
        backups: None,
        limiter,
        attempts,
        clock,
        metrics: Arc::clone(metrics),
        cluster,
        lease_commands,
    }
}

/// Set when the node begins to stop.
#[derive(Debug, Clone, Default)]
struct ShutdownFlag(Arc<AtomicBool>);

impl ShutdownFlag {
    fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns every reason why the node is not ready for a purpose. Empty if it is.
fn unready_reasons(
    consensus: &Consensus,
    service: &Service,
    stopping: &ShutdownFlag,
    purpose: ReadyFor,
) -> Vec<String> {
    if consensus.is_removed() {
        return vec![REMOVED.to_owned()];
    }
    let status = consensus.status();
    let mut reasons = Vec::new();
    if stopping.has_begun() {
        reasons.push("the node is stopping".to_owned());
    }
    if let Some(why) = consensus.fatal().borrow().as_ref() {
        reasons.push(format!("the node must stop: {why}"));
    }
    if status.leader_with_quorum.is_none() {
        reasons.push(no_quorum(&status));
    }
    reasons.extend(status.address_change.clone());
    if status.watchdogs.steps_down || status.watchdogs.disk_hangs_now && purpose == ReadyFor::Everything {
        reasons.push("the disk hangs: a write to the log has not completed".to_owned());
    }
    let fitness = service.cluster_handle().fitness();
    let unfit = match purpose {
        ReadyFor::Everything => fitness.own.unfit(),
        ReadyFor::Clients => fitness.unfit_for_clients(),
    };
    reasons.extend(unfit.map(|unfit| format!("this node is not ready: {}", unfit.detail)));
    if purpose == ReadyFor::Everything {
        if let Progress::Stopped(why) = service.cluster_handle().progress() {
            reasons.push(why);
        }
        reasons.extend(service.disk_guard().reason());
    }
    reasons
}

/// Returns why there is no leader with a majority.
fn no_quorum(status: &ClusterStatus) -> String {
    let leads = status.leader == Some(status.node);
    match (leads, if leads { status.quorum_age } else { status.leader_age }) {
        _ if status.leader.is_none() => "no leader is known".into(),
        (true, Some(age)) => format!("no majority has answered this leader for {} ms", age.as_millis()),
        (true, None) => "no majority has answered this leader yet".into(),
        (false, Some(age)) => {
            format!("this node has received nothing from a leader for {} ms", age.as_millis())
        }
        (false, None) => "this node has received nothing from a leader since it started".into(),
    }
}
