//! Runs one simulation from a seed.
//!
//! ```text
//!   cluster forms ── 8 s ── faults, clients, workers ── faults end ── permanent fault only ── no writes ── final checks
//!   ── a new cluster is restored from one of the backups
//! ```
//! Everything runs on one thread in an order that the seed decides. Time is virtual and advances when no task can run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use campanile_core::id::LogIndex;
use campanile_core::mutant::Mutant;
use campanile_core::time::Timestamp;
use campanile_raft::REMOVED;

use tokio::sync::Notify;

use super::api_network::ApiNetwork;
use super::checker::LogChecker;
use super::clock::SimTime;
use super::cluster::SimCluster;
use super::fault::FaultKind;
use super::fault_schedule::{FOUNDERS, FaultSchedule, MACHINES, healed_at};
use super::history::History;
use super::invariants::{BACKUPS_OPEN, Findings};
use super::log_capture;
use super::nemesis::Nemesis;
use super::node::SimNode;
use super::node_settings::NodeSettings;
use super::permanent_fault::PermanentFault;
use super::trace::Trace;

use super::workload;
use crate::seed::Seed;

mod liveness;
mod report;
mod restore;
mod secret_erasure;

/// Configuration of a run.
#[derive(Debug, Clone)]
pub struct RunConfig {
    /// Its seed.
    pub seed: u64,
    /// Duration in virtual minutes.
    pub minutes: u64,
    /// Whether events are recorded as text.
    pub loud: bool,
    /// The enabled kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// Faults to inject instead of those that the seed would draw.
    pub plan: Option<FaultSchedule>,
    /// A bug to enable, if the build has the feature `mutants`.
    pub mutant: Option<Mutant>,
}

impl RunConfig {
    /// Returns the faults of the run.
    #[must_use]
    pub fn faults(&self) -> FaultSchedule {
        self.plan.clone().unwrap_or_else(|| FaultSchedule::drawn(self.seed, self.minutes, &self.kinds))
    }
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct RunReport {
    /// The violations.
    pub found: Findings,
    /// The planned faults.
    pub plan: FaultSchedule,
    /// A hash of all events, and their number.
    pub hash: (u64, u64),
    /// The last events, if they were recorded.
    pub lines: Vec<String>,
    /// The last events before the first violation, if they were recorded.
    pub before: Vec<String>,
    /// How often each kind of fault was injected.
    pub faults: BTreeMap<FaultKind, u64>,
    /// How often each branch was reached, by name.
    pub reached: BTreeMap<&'static str, u64>,
    /// The number of committed commands, API calls and webhook requests.
    pub counts: [u64; 3],
}

/// Interval between two checks of the log.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Number of checks between two comparisons of the nodes' states.
const COMPARE_EVERY: u64 = 80;
/// Time without faults and writes before the final checks, in milliseconds.
const QUIET: u64 = 40_000;
/// Time from the end of the faults to the permanent fault, in milliseconds. All other faults have ended by then.
const LASTING_AFTER: u64 = 3_000;
/// Name of the violation if a node stops because of an old copy that nobody has made.
pub(super) const NO_LOG_GOES_BACK: &str = "no log goes back";

/// Runs a simulation.
///
/// # Panics
/// If the temporary directory or the runtime cannot be created.
#[must_use]
pub fn run(config: &RunConfig) -> RunReport {
    super::mutants::enable(config.mutant);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime on one thread");
    let report = runtime.block_on(async { Box::pin(SimRun::begin(config).run()).await });
    drop(runtime);
    report
}

struct SimRun {
    config: RunConfig,
    settings: NodeSettings,
    trace: Trace,
    time: SimTime,
    sim_nodes: Arc<Vec<SimNode>>,
    history: Arc<Mutex<History>>,
    nemesis: Nemesis,
    api_network: ApiNetwork,
    plan: FaultSchedule,
    /// The permanent fault, until it is injected.
    permanent: Option<PermanentFault>,
    /// The highest term of any node.
    term: u64,
    /// The snapshot and the purged index of each node at the last check.
    logs: BTreeMap<(usize, &'static str), Option<LogIndex>>,
    checker: LogChecker,
    on_applied: Arc<Notify>,
    // The last field, because the files must exist until everything else is dropped.
    _folder: tempfile::TempDir,
}

impl SimRun {
    fn begin(config: &RunConfig) -> Self {
        let seed = Seed(config.seed);
        let trace = Trace::begin(config.loud);
        // A random time in 2031, so that runs cover different minutes, hours and days.
        let base = 1_924_992_000_000 + (seed.rng("base").below(365 * 86_400) * 1_000) as i64;
        let time = SimTime::begin(Timestamp::from_millis(base));
        let settings = NodeSettings::drawn(&mut seed.rng("settings"));
        let SimCluster { sim_nodes, net, api_network, history, on_applied, folder } =
            SimCluster::new(seed, MACHINES, settings, time, &trace);
        let nemesis = Nemesis {
            sim_nodes: Arc::clone(&sim_nodes),
            founders: FOUNDERS,
            net,
            trace: trace.clone(),
            rng: Arc::new(Mutex::new(seed.rng("strike"))),
            happened: Arc::default(),
        };
        let plan = config.faults();
        let permanent = plan.permanent;
        let checker = LogChecker::new(MACHINES, settings.capacities, time, trace.clone());
        Self {
            config: config.clone(),
            settings,
            trace,
            time,
            sim_nodes,
            history,
            nemesis,
            api_network,
            plan,
            permanent,
            term: 0,
            logs: BTreeMap::new(),
            checker,
            on_applied,
            _folder: folder,
        }
    }

    async fn run(mut self) -> RunReport {
        let seed = Seed(self.config.seed);
        self.sim_nodes[..FOUNDERS].iter().for_each(SimNode::start);
        let ends = self.config.minutes * 60_000;
        let quiet_from = ends.saturating_sub(QUIET);
        let parties = workload::start(seed, &self.api_network, self.time, quiet_from);
        let healed = healed_at(self.config.minutes);
        let _listening = log_capture::listen(self.trace.clone());
        let mut plan = self.plan.faults.clone().into_iter().peekable();
        let (mut looks, mut is_healed) = (0, false);
        while self.time.moment() < ends {
            let moment = self.time.moment();
            while let Some(fault) = plan.next_if(|fault| fault.at <= moment) {
                parties.announce_fault();
                let nemesis = self.nemesis.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(workload::FAULT_ANNOUNCED).await;
                    nemesis.inject(fault).await;
                });
            }
            if !is_healed && moment >= healed {
                is_healed = true;
                self.heal();
            }
            self.supervise();
            self.watch_quorum(moment);
            self.checker.observe_nodes(&self.sim_nodes);
            looks += 1;
            if looks % COMPARE_EVERY == 0 {
                self.checker.compare_machines(&self.sim_nodes);
                self.watch_logs();
            }
            if is_healed && moment > healed + LASTING_AFTER {
                self.permanent = self.permanent.take().filter(|permanent| !permanent.inject(&self.nemesis));
            }
            if !self.checker.found.is_clean() {
                self.trace.mark();
            }
            // The checker sees an entry in the same millisecond in which the first node has applied it.
            let until = moment + LOOK_EVERY.as_millis() as u64;
            while self.time.moment() < until {
                let left = Duration::from_millis(until - self.time.moment());
                if tokio::time::timeout(left, self.on_applied.notified()).await.is_ok() {
                    self.checker.observe_nodes(&self.sim_nodes);
                }
            }
        }
        self.observe_during(parties.end()).await;
        self.take_last_backup().await;
        self.report().await
    }

    /// Checks the log until some work has ended.
    async fn observe_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                () = self.on_applied.notified() => self.checker.observe_nodes(&self.sim_nodes),
            }
        }
    }

    /// Ends all faults. Faults that last longer have no effect afterwards.
    fn heal(&mut self) {
        self.trace.note("healed", &[], String::new);
        self.nemesis.net.clear();
        for (place, sim_node) in self.sim_nodes.iter().enumerate() {
            sim_node.disk().behave(super::disk::DiskBehavior::default());
            sim_node.clock().set(0, 0);
            sim_node.thaw();
            if place < FOUNDERS || sim_node.starts() > 0 {
                sim_node.start();
            }
        }
        self.history().healed = self.time.moment();
    }

    /// Restarts processes that exited by themselves, as systemd does. The disk of a removed node is wiped instead, and
    /// the node may join later.
    fn supervise(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            let Some(why) = sim_node.take_end() else { continue };
            if why.contains("old cop") && !sim_node.was_reverted() {
                self.checker.found.add(NO_LOG_GOES_BACK, || format!("machine {}: {why}", sim_node.place()));
            }
            let (sim_node, is_removed) = (sim_node.clone(), why.contains(REMOVED));
            self.trace.note("supervise", &[sim_node.place() as u64], || why);
            if is_removed {
                self.trace.reach("removed node stopped");
            }
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if is_removed { sim_node.replace().await } else { sim_node.start() }
            });
        }
    }

    /// Records the branches that the logs show, and snapshots that do not load.
    fn watch_logs(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let status = running.consensus.status();
            self.term = self.term.max(status.term.0);
            if let Some(why) = running.consensus.unsound_snapshot() {
                self.checker
                    .found
                    .add(BACKUPS_OPEN, || format!("a snapshot of machine {}: {why}", sim_node.place()));
            }
            let seen = [("snapshot taken", status.log.snapshot), ("log purged", status.log.purged)];
            for (name, index) in seen {
                if index.is_some() && self.logs.insert((sim_node.place(), name), index) != Some(index) {
                    self.trace.reach(name);
                }
            }
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
