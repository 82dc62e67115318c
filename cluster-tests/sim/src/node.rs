//! A simulated node: an address, a disk, a clock, and a process if one is running.
//!
//! ```text
//!   start ─> Process ─> Consensus::start ─> NodeServices  the same parts as `campanile serve` without ports and signals
//!   kill, power cut, freeze: the process, at once         fatal: the process exits by itself and is started again
//! ```
//!
//! A node can also be started with an old copy of its disk, or with the disk of another cluster.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use campanile_core::plan;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Span;
use campanile_raft::runtime::{SimProcess, watch};
use campanile_raft::{Absence, Consensus, Options};
use campanile_server::alerting::{Notifier, PostJson};
use campanile_server::auth::secret_cipher::SecretCipher;
use campanile_server::clock::Clock;
use campanile_server::clock::skew::ClockSkewPolicy;
use campanile_server::config::{Config, EncryptionKey, NotifyRule, ServeArgs, load_from};
use campanile_server::disk::backup::BackupService;
use campanile_server::dispatch::transport::WebhookTransport;
use campanile_server::dispatch::{DispatchLimits, webhook};
use campanile_server::egress::{EgressPolicy, EgressRules};
use campanile_server::history::{HISTORY_KEYS, HistoryStore};
use campanile_server::http::BackupServices;
use campanile_server::run::services::{self, NodeDependencies, NodeServices};
use campanile_server::service::restore::RestoreService;
use campanile_storage::ledger::{MaintenanceMode, Options as LedgerOptions};
use campanile_testkit::seed::Rng;
use parking_lot::{Mutex, MutexGuard};
use tempfile::TempDir;
use tokio::sync::Notify;

use super::clock::NodeClock;
use super::disk::{Disk, DiskCopy};
use super::network::SimNetwork;
use super::node_settings::NodeSettings;
use super::port::Port;
use super::trace::Trace;

/// The configuration of all nodes. Every notice has a recipient, unless its schedule or its namespace says otherwise.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    // A development node without a token would draw one from the seed that happens to come first.
    let folder = TempDir::new().expect("a temporary directory");
    std::fs::write(folder.path().join("admin.token"), "0".repeat(48)).expect("the directory is writable");
    let args = ServeArgs { dev: true, data_dir: Some(folder.path().into()), ..ServeArgs::default() };
    let loaded = load_from(Vec::new(), &args);
    let mut config = loaded.expect("the default configuration is valid").config;
    config.cluster.name = "simulated".into();
    config.api.public_url = Some("http://campanile.example".into());
    config.pagerduty.url = "http://pagerduty.example/ok".into();
    config.notify =
        vec![NotifyRule { webhook: Some("http://operators.example/ok".into()), ..NotifyRule::default() }];
    config
});

/// A node. Clones share the same state.
#[derive(Clone)]
pub struct SimNode(Arc<Inner>);

struct Inner {
    number: usize,
    address: String,
    disk: Disk,
    clock: &'static NodeClock,
    environment: Environment,
    rng: Mutex<Rng>,
    state: Mutex<NodeState>,
}

/// The process of a node.
#[derive(Default)]
struct NodeState {
    process: Option<SimProcess>,
    frozen: bool,
    running: Option<RunningNode>,
    /// Why the last process exited by itself.
    ended: Option<String>,
    starts: u64,
    /// What is known of the content of its disk.
    disk_contents: Option<DiskContents>,
    /// The applied index of the last process when it ended.
    applied: Option<u64>,
    /// No process is started on this node anymore.
    given_up: bool,
    /// The newest format version of the earlier release that it runs.
    older: Option<FormatVersion>,
    /// The disk of another cluster that it runs with. The checker and the clients do not see such a process.
    foreign_disk: Option<Disk>,
    /// The id whose disk was replaced by an old copy. The cluster may remove it at any time.
    reverted: Option<NodeId>,
}

#[derive(Clone)]
pub struct RunningNode {
    pub process: SimProcess,
    /// Its API port.
    pub port: Port,
    pub consensus: Consensus,
}

/// What all nodes of a run share.
#[derive(Clone)]
pub struct Environment {
    pub net: SimNetwork,
    /// The connection to the webhook receivers.
    pub webhook_transport: Arc<dyn WebhookTransport>,
    /// The connection to the notification channels. Without it, the nodes have no notifier.
    pub messages: Option<PostJson>,
    pub trace: Trace,
    /// The peer addresses of all nodes that may take part.
    pub peers: Arc<Vec<String>>,
    pub settings: NodeSettings,
    /// Notified whenever a node has applied an entry.
    pub on_applied: Arc<Notify>,
}

/// The owner of a disk, and the sets of voters in its log.
#[derive(Debug, Clone)]
struct DiskContents {
    node: NodeId,
    /// The sets of voters. Each needs a majority.
    voters: Vec<Vec<NodeId>>,
}

/// Breaks the reference cycle of a node's forward handler when its process is killed. Otherwise its files would stay
/// open, and a long sweep would run out of file descriptors.
struct ForwardHandlerGuard(Consensus);

impl Drop for ForwardHandlerGuard {
    fn drop(&mut self) {
        self.0.clear_forward_handler();
    }
}

impl SimNode {
    /// Creates a node without a process.
    pub fn new(
        number: usize,
        address: &str,
        disk: Disk,
        clock: &'static NodeClock,
        environment: Environment,
        rng: Rng,
    ) -> Self {
        environment.net.add_host(address, number as u64);
        let (rng, state) = (Mutex::new(rng), Mutex::default());
        Self(Arc::new(Inner { number, address: address.to_owned(), disk, clock, environment, rng, state }))
    }

    /// Returns its number, from 0.
    pub fn number(&self) -> usize {
        self.0.number
    }

    /// Returns its peer address.
    pub fn address(&self) -> &str {
        &self.0.address
    }

    pub fn disk(&self) -> &Disk {
        &self.0.disk
    }

    pub fn settings(&self) -> &NodeSettings {
        &self.0.environment.settings
    }

    pub fn clock(&self) -> &'static NodeClock {
        self.0.clock
    }

    /// Returns the running node, once it has started.
    pub fn running(&self) -> Option<RunningNode> {
        self.state().running.clone()
    }

    /// Returns what is known of its disk; `None` after it was wiped.
    fn disk_contents(&self) -> Option<DiskContents> {
        let now = self.running().as_ref().map(DiskContents::from_node);
        let state = self.state();
        now.or_else(|| state.disk_contents.clone()).filter(|contents| Some(contents.node) != state.reverted)
    }

    /// Returns whether it has a process, even if that has not started yet.
    pub fn is_up(&self) -> bool {
        self.state().process.is_some()
    }

    /// Returns whether its process is stopped.
    pub fn is_frozen(&self) -> bool {
        self.state().frozen
    }

    /// Returns how often a process was started.
    pub fn starts(&self) -> u64 {
        self.state().starts
    }

    /// Returns why its process exited by itself, only once.
    pub fn take_end(&self) -> Option<String> {
        self.state().ended.take()
    }

    /// Returns the applied index of the last process when it ended, only once.
    pub fn take_applied(&self) -> Option<u64> {
        self.state().applied.take()
    }

    /// Starts a process unless one is running.
    pub fn start(&self) {
        let mut state = self.state();
        if state.process.is_some() || state.given_up {
            return;
        }
        let seed = self.0.rng.lock().next_u64();
        let process = SimProcess::seeded(seed).with_poll_slowdown(self.0.environment.settings.poll_slowdown);
        state.starts += 1;
        state.process = Some(process.clone());
        drop(state);
        self.0
            .environment
            .trace
            .note("start", &[self.0.number as u64], || format!("machine {}", self.0.number));
        let (sim_node, own) = (self.clone(), process.clone());
        process.spawn(async move { sim_node.run(own).await });
    }

    /// Ends the process immediately, as `SIGKILL` does.
    pub fn kill(&self) {
        if let Some(process) = self.mark_dead("kill") {
            process.kill();
            self.0.disk.killed();
        }
    }

    /// Ends the process and loses unsynced data.
    pub async fn cut_power(&self) {
        let Some(process) = self.mark_dead("power") else { return };
        process.kill();
        // Give the tasks time to drop what they hold before the disk is changed.
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.0.disk.power_lost();
    }

    /// Replaces the node by one with an empty disk.
    pub async fn replace(&self) {
        self.kill();
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.0
            .environment
            .trace
            .note("wipe", &[self.0.number as u64], || format!("machine {}", self.0.number));
        self.state().disk_contents = None;
        self.0.disk.wipe().expect("the files of a simulated node can be removed");
    }

    /// Kills the node and never starts it again.
    pub fn give_up(&self) {
        self.kill();
        self.state().given_up = true;
    }

    /// Selects the release from the next start on: an earlier one by its newest format version, or the current one. An
    /// earlier release also lacks a time zone.
    pub fn set_release(&self, older: Option<FormatVersion>) {
        self.state().older = older;
    }

    /// Stops the process.
    pub fn freeze(&self) {
        let mut state = self.state();
        if let Some(process) = &state.process {
            process.freeze();
            state.frozen = true;
        }
    }

    /// Continues the process.
    pub fn thaw(&self) {
        let mut state = self.state();
        state.frozen = false;
        if let Some(process) = &state.process {
            process.thaw();
        }
    }

    /// Returns the panic message of a task of its process.
    pub fn panicked(&self) -> Option<String> {
        self.state().process.as_ref().and_then(SimProcess::panicked)
    }

    fn mark_dead(&self, how: &'static str) -> Option<SimProcess> {
        let mut state = self.state();
        let process = state.process.take()?;
        state.frozen = false;
        state.foreign_disk.iter().for_each(Disk::killed);
        let running = state.running.take();
        let applied = running.as_ref().map(|running| running.consensus.applied().0);
        state.applied = state.applied.max(applied);
        state.disk_contents =
            running.as_ref().map(DiskContents::from_node).or_else(|| state.disk_contents.take());
        drop(state);
        self.0.environment.net.close_port(&self.0.address);
        self.0.environment.trace.note(how, &[self.0.number as u64], || format!("machine {}", self.0.number));
        Some(process)
    }

    /// Starts the node, serves, and exits if it must.
    async fn run(self, process: SimProcess) {
        let started = self.begin(&process).await;
        let _guard = started.as_ref().ok().map(|life| ForwardHandlerGuard(life.consensus().clone()));
        let end = match started {
            Ok(life) if self.is_foreign() => return self.assert_never_joins(life.consensus()).await,
            Ok(life) => {
                let mut fatal = life.consensus().fatal();
                let running = RunningNode {
                    process: process.clone(),
                    port: Port::open(&process, campanile_server::http::router(life.app().clone())),
                    consensus: life.consensus().clone(),
                };
                self.state().running = Some(running);
                process.spawn(self.clone().on_applied(life.consensus().changes()));
                let reason = fatal.wait_for(Option::is_some).await;
                reason.map_or_else(|ended| ended.to_string(), |reason| reason.clone().unwrap_or_default())
            }
            Err(error) => format!("it does not start: {:#}", anyhow::Error::from(error)),
        };
        // Run this outside the process, because a process cannot wait for its own end.
        let sim_node = self.clone();
        let over = async move {
            if let Some(process) = sim_node.mark_dead("end") {
                process.kill();
                sim_node.0.disk.killed();
                sim_node.0.environment.trace.note("ended", &[sim_node.0.number as u64], || end.clone());
                sim_node.state().ended = Some(end);
            }
        };
        tokio::spawn(over);
        std::future::pending::<()>().await;
    }

    async fn on_applied(self, mut changes: watch::Receiver<campanile_core::primitives::id::LogIndex>) {
        while changes.changed().await.is_ok() {
            self.0.environment.on_applied.notify_one();
        }
    }

    async fn begin(&self, process: &SimProcess) -> Result<NodeServices, campanile_raft::StartError> {
        let clock = Clock::from_source(self.0.clock).without_leaps();
        let settings = &self.0.environment.settings;
        let guard = ClockSkewPolicy { max_ahead: settings.max_ahead, max_jump: settings.max_jump };
        let listener = self.0.environment.net.listener(&self.0.address, process);
        let consensus = Consensus::start(self.options(clock, guard), listener).await?;
        let lacks_zone = self.state().older.map(|_| super::node_settings::NEW_ZONE);
        let (notifier, secrets) = self.configured();
        let data = self.0.disk.folder().to_owned();
        let backups = BackupService::new(consensus.clone(), "simulated".into(), clock, data.clone());
        let setting = NodeDependencies {
            cluster: "simulated".into(),
            clock,
            guard,
            plan: plan::PlannerOptions { lacks_zone, ..plan::PlannerOptions::default() },
            retention: settings.retention,
            timer_limits: campanile_core::model::timer::TimerLimits::default(),
            is_development: false,
            limits: DispatchLimits { in_flight: 256, per_host: 64 },
            egress: Arc::new(EgressPolicy::new(EgressRules::default(), Arc::new(Vec::new))),
            sender: webhook::WebhookSender::with_transport(Arc::clone(&self.0.environment.webhook_transport)),
            records: HistoryStore::new(consensus.ledger()),
            is_preferred_leader: None,
            authenticator: None,
            trusts_owner: false,
            sign_in: None,
            api_certificate: None,
            backup: Some(BackupServices { backups, restores: RestoreService::new(data) }),
            outputs: None,
            notifier,
            disk: Default::default(),
            shared_settings: Default::default(),
            secrets,
        };
        Ok(NodeServices::start(consensus, setting))
    }

    fn options(&self, clock: Clock, guard: ClockSkewPolicy) -> Options {
        let (environment, wall) = (&self.0.environment, Arc::new(move || clock.now()));
        let segment_bytes = environment.settings.segment_bytes;
        let disk = self.state().foreign_disk.clone().unwrap_or_else(|| self.0.disk.clone());
        let defaults = Options::new("simulated", disk.folder(), &self.0.address, wall);
        Options {
            api_address: format!("http://{}", self.0.address),
            peers: environment.peers.to_vec(),
            timestamp_limit: services::stamp_bound(guard),
            tzdb_version: campanile_core::recurrence::cron::tzdb_version(),
            snapshot_every_entries: environment.settings.snapshot_every,
            keep_entries: environment.settings.keep_entries,
            erase_every: environment.settings.erase_every,
            hash_state_every: Span::from_secs(6 * u64::from(environment.settings.poll_slowdown)),
            heartbeat: environment.settings.heartbeat,
            election_min: environment.settings.election_min,
            election_max: environment.settings.election_max,
            ledger: LedgerOptions {
                segment_bytes,
                maintenance: MaintenanceMode::Inline,
                keys: HISTORY_KEYS,
                limits: environment.settings.ledger_limits,
            },
            limits: environment.settings.limits,
            open_log: disk.opener(),
            start_log: disk.starter(),
            network: Some(environment.net.from(&self.0.address)),
            max_format: self.state().older.unwrap_or(FormatVersion::NEWEST),
            capacities: environment.settings.capacities,
            ..defaults
        }
    }

    fn state(&self) -> MutexGuard<'_, NodeState> {
        self.0.state.lock()
    }

    /// Returns the notifier and the cipher for a new process, which the product builds from its configuration file.
    ///
    /// If there are keys, the cluster is in the middle of their rotation: all nodes have both, and each start draws the
    /// one that encrypts. So leaders encrypt the secrets again.
    fn configured(&self) -> (Option<Arc<Notifier>>, SecretCipher) {
        let (environment, mut config) = (&self.0.environment, CONFIG.clone());
        if environment.settings.has_secret_keys {
            let order = self.0.rng.lock().pick(&[[1, 2], [2, 1]]);
            config.secrets.keys = order.map(|byte| EncryptionKey::from([byte; 32])).to_vec();
        }
        let notifier = environment.messages.clone().map(|post_json| {
            let notifier = Notifier::new(&config, &[], post_json).expect("the recipients are valid");
            Arc::new(notifier.with_pace(environment.settings.pace))
        });
        (notifier, SecretCipher::new(&config.secrets.keys))
    }

    /// Returns nodes with the addresses of these, but with empty disks and a network of their own, and their folder.
    pub(super) fn twins(originals: &[Self], mut rng: Rng) -> (Vec<Self>, TempDir) {
        let (folder, environment) = (super::disk::folder(), &originals[0].0.environment);
        let (net, trace) = (SimNetwork::new(rng.fork(), environment.trace.clone()), &environment.trace);
        let environment = Environment { net, on_applied: Arc::default(), ..environment.clone() };
        let twin = |original: &Self| {
            let number = original.number();
            let disk =
                Disk::new(number as u64, &folder.path().join(number.to_string()), rng.fork(), trace.clone());
            Self::new(number, original.address(), disk, original.clock(), environment.clone(), rng.fork())
        };
        (originals.iter().map(twin).collect(), folder)
    }

    /// Restarts the node with the disk of another cluster, or with its own.
    pub(super) fn restart_with(&self, foreign_disk: Option<Disk>) {
        self.kill();
        self.state().foreign_disk = foreign_disk;
        self.start();
    }

    /// Replaces the disk of the stopped node with this id by a copy.
    pub(super) fn put_back(&self, copy: &DiskCopy, node: NodeId) {
        self.state().reverted = Some(node);
        self.0.disk.put_back(copy);
    }

    /// Returns whether it was ever started from an old copy.
    pub(super) fn was_reverted(&self) -> bool {
        self.state().reverted.is_some()
    }

    fn is_foreign(&self) -> bool {
        self.state().foreign_disk.is_some()
    }

    /// Watches a node that runs with the disk of another cluster, and panics if it ever follows a leader. Never
    /// returns.
    async fn assert_never_joins(&self, consensus: &Consensus) {
        loop {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let status = consensus.status();
            assert!(status.leader_age.is_none(), "a node with the disk of another cluster follows a leader");
            let mut absences = status.members.iter().filter_map(|member| member.absence.as_ref());
            if absences.any(|(why, _)| matches!(why, Absence::Foreign(_))) {
                self.0.environment.trace.reach("foreign disk rejected");
            }
        }
    }
}

impl DiskContents {
    fn from_node(running: &RunningNode) -> Self {
        Self { node: running.consensus.node(), voters: running.consensus.status().voters }
    }
}

/// Returns whether a majority of the voters still has its disk if this one is wiped. A committed entry may be on a bare
/// majority, so losing more could lose it.
pub(super) fn can_lose_disk(sim_nodes: &[SimNode], sim_node: &SimNode) -> bool {
    let others = sim_nodes.iter().filter(|other| other.number() != sim_node.number());
    let kept: Vec<NodeId> =
        others.filter_map(SimNode::disk_contents).map(|disk_contents| disk_contents.node).collect();
    let leaders = sim_nodes.iter().filter_map(SimNode::running).filter_map(|running| {
        let term = running.consensus.proposer().borrow().as_ref()?.term();
        Some((term, running.consensus.status().voters))
    });
    let sets = match leaders.max_by_key(|(term, _)| *term) {
        Some((_, voters)) => voters,
        // If the voters are unknown, use all that any log contains.
        None => sim_nodes
            .iter()
            .filter_map(SimNode::disk_contents)
            .flat_map(|disk_contents| disk_contents.voters)
            .collect(),
    };
    let keeps = |set: &Vec<NodeId>| 2 * set.iter().filter(|voter| kept.contains(voter)).count() > set.len();
    sets.iter().all(keeps)
}
