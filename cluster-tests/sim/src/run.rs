//! Runs one simulation from a seed.
//!
//! ```text
//!   cluster forms ── 8 s ── faults, clients, workers ── faults end ── permanent fault only ── no writes ── final checks
//!   ── a new cluster is restored from one of the backups
//! ```
//! Everything runs on one thread in an order that the seed decides. Time is virtual and advances when no task can run.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use campanile_archive::backup::put;
use campanile_core::machine::Machine;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::mutant::Mutant;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_raft::REMOVED;
use campanile_server::history::read_row;
use campanile_testkit::seed::Seed;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::api_network::{ApiCall, ApiNetwork};
use super::backup::OpenedBackup;
use super::checker::LogChecker;
use super::clock::SimTime;
use super::cluster::SimCluster;
use super::fault::FaultKind;
use super::fault_schedule::{FOUNDERS, FaultSchedule, MACHINES, healed_at};
use super::history::{Backup, CallResult, FinalState, History};
use super::invariants::{self, BACKUPS_OPEN, Bounds, Cause, Findings, RESTORE_CONTINUES, Restore};
use super::nemesis::Nemesis;
use super::network::LinkConditions;
use super::node::SimNode;
use super::node_settings::NodeSettings;
use super::permanent_fault::PermanentFault;
use super::trace::Trace;
use super::{log_capture, workload};

#[derive(Debug, Clone)]
pub struct RunConfig {
    pub seed: u64,
    /// Duration in virtual minutes.
    pub minutes: u64,
    /// Whether events are recorded as text.
    pub verbose: bool,
    /// The enabled kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// Faults to inject instead of those that the seed would draw.
    pub plan: Option<FaultSchedule>,
    /// A bug to enable, if the build has the feature `mutants`.
    pub mutant: Option<Mutant>,
}

impl RunConfig {
    /// Returns the faults of the run.
    pub fn faults(&self) -> FaultSchedule {
        self.plan.clone().unwrap_or_else(|| FaultSchedule::drawn(self.seed, self.minutes, &self.kinds))
    }
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct RunReport {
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
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Number of checks between two comparisons of the nodes' states.
const COMPARE_EVERY: u64 = 80;
/// How many waits of a run are explained at its end.
const MAX_EXPLAINED: usize = 40;
/// Time without faults and writes before the final checks, in milliseconds.
const QUIET: u64 = 40_000;
/// Time from the end of the faults to the permanent fault, in milliseconds. All other faults have ended by then.
const PERMANENT_FAULT_AFTER: u64 = 3_000;

/// With a longer delay of a link or a sync, heartbeats can be too late: the minimum election timeout is 150 ms.
const MAX_TOLERATED_DELAY: Duration = Duration::from_millis(60);

/// The prefixes of a plain and of an encrypted secret.
const SECRET_PREFIXES: [&[u8]; 2] = [b"whsec_", b"enc1:"];
/// The length of a plain secret; see `workload/operations.rs`. That much also identifies an encrypted one.
const SECRET_LENGTH: usize = 38;

/// How long clients and workers use the restored cluster.
const RESTORED_FOR: Duration = Duration::from_secs(12);
/// How much of that time a held cluster waits for its operator.
const HELD_FOR: Duration = Duration::from_secs(4);
/// How long that operator waits before a refused release is sent again.
const RELEASE_RETRY_AFTER: Duration = Duration::from_millis(50);
/// The number of that operator, which no client and no worker has.
const OPERATOR: usize = 999;
/// How long a backup may take without faults.
const BACKUP_WITHIN: Duration = Duration::from_secs(10);

// The names under which violations are reported.
const RECOVERS: &str = "cluster recovers after faults end";
const SECRETS_ERASED: &str = "removed secrets are erased";
const NO_MISMATCH: &str = "no node reports a mismatch";
const NO_SERVER_ERROR: &str = "no internal server error";
/// A node has reported an old copy of its disk, although no such fault was injected.
pub(super) const NO_LOG_GOES_BACK: &str = "no log goes back";
/// A node that was killed has the entries up to its stored commit position, which it applies at its start.
pub(super) const COMMITTED_IS_STORED: &str = "the stored commit position is in the log";
/// A node has stopped, or has not started, for a reason that is not among [`INJECTED_FAULTS`].
pub(super) const STOPS_ONLY_FOR_FAULTS: &str = "a node stops only for an injected fault";

/// How the reasons for which a node may stop name their fault. A kill is not among them: the node must start again.
const INJECTED_FAULTS: [&str; 7] = [
    "no space left",
    "the disk hangs",
    "consensus is stuck",
    "old cop",
    "writes format version",
    "was written by a newer version",
    REMOVED,
];

/// Runs a simulation.
pub fn run(config: &RunConfig) -> RunReport {
    super::mutants::enable(config.mutant);
    let mut rng = Seed(config.seed).rng("real workers");
    campanile_client::runtime::set_random_source(move || rng.next_u64() as u8);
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
    /// The snapshot, the purged index and the last compared state of each node at the last check.
    logs: BTreeMap<(usize, &'static str), Option<LogIndex>>,
    /// The number of committed commands when the nodes were last to be asked for their status.
    steps_at_status: u64,
    checker: LogChecker,
    on_applied: Arc<Notify>,
    // The last field, because the files must exist until everything else is dropped.
    _folder: tempfile::TempDir,
}

impl SimRun {
    fn begin(config: &RunConfig) -> Self {
        let seed = Seed(config.seed);
        let trace = Trace::begin(config.verbose);
        // A random time in 2031, so that runs cover different minutes, hours and days.
        let base = 1_924_992_000_000 + (seed.rng("base").below(365 * 86_400) * 1_000) as i64;
        let time = SimTime::begin(Timestamp::from_millis(base));
        let mut settings = NodeSettings::drawn(&mut seed.rng("settings"));
        if config.faults().faults.iter().any(|fault| fault.kind == FaultKind::DisksSlow) {
            settings.restore_batches();
        }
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
            steps_at_status: 0,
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
        let clients = workload::start(seed, &self.api_network, self.time, quiet_from);
        let healed = healed_at(self.config.minutes);
        let _listening = log_capture::listen(self.trace.clone());
        let mut plan = self.plan.faults.clone().into_iter().peekable();
        let (mut checks, mut is_healed) = (0, false);
        while self.time.moment() < ends {
            let moment = self.time.moment();
            while let Some(fault) = plan.next_if(|fault| fault.at <= moment) {
                clients.announce_fault();
                self.history().faults.push(fault.clone());
                if fault.kind != FaultKind::DisksSlow {
                    self.history().disturbances.push((moment, moment + fault.lasts));
                }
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
            checks += 1;
            if checks % COMPARE_EVERY == 0 {
                self.checker.compare_machines(&self.sim_nodes);
                self.watch_logs();
                self.ask_for_status();
            }
            if is_healed
                && moment > healed + PERMANENT_FAULT_AFTER
                && let Some(permanent) = self.permanent.take_if(|permanent| permanent.inject(&self.nemesis))
            {
                self.history().faults.push(permanent.as_fault(moment));
            }
            if !self.checker.found.is_clean() {
                self.trace.mark();
            }
            // The checker sees an entry in the same millisecond in which the first node has applied it.
            let until = moment + CHECK_INTERVAL.as_millis() as u64;
            while self.time.moment() < until {
                let left = Duration::from_millis(until - self.time.moment());
                if tokio::time::timeout(left, self.on_applied.notified()).await.is_ok() {
                    self.checker.observe_nodes(&self.sim_nodes);
                }
            }
        }
        self.observe_during(clients.end()).await;
        self.explain_waits().await;
        self.take_last_backup().await;
        Box::pin(self.report()).await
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
        for (number, sim_node) in self.sim_nodes.iter().enumerate() {
            sim_node.disk().set_behavior(super::disk::DiskBehavior::default());
            sim_node.clock().set(0, 0);
            sim_node.thaw();
            if number < FOUNDERS || sim_node.starts() > 0 {
                sim_node.start();
            }
        }
        self.history().healed = self.time.moment();
    }

    /// Restarts processes that exited by themselves, as systemd does. The disk of a removed node is wiped instead, and
    /// the node may join later.
    fn supervise(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            if let Some(why) = sim_node.disk().take_defect() {
                self.checker
                    .found
                    .add(COMMITTED_IS_STORED, || format!("machine {}: {why}", sim_node.number()));
            }
            let Some(why) = sim_node.take_end() else { continue };
            if !INJECTED_FAULTS.iter().any(|fault| why.contains(fault)) {
                self.checker
                    .found
                    .add(STOPS_ONLY_FOR_FAULTS, || format!("machine {}: {why}", sim_node.number()));
            }
            if why.contains("old cop") && !sim_node.was_reverted() {
                self.checker.found.add(NO_LOG_GOES_BACK, || format!("machine {}: {why}", sim_node.number()));
            }
            let (sim_node, is_removed) = (sim_node.clone(), why.contains(REMOVED));
            self.trace.note("supervise", &[sim_node.number() as u64], || why);
            if is_removed {
                self.trace.reach("removed node stopped");
            }
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if is_removed { sim_node.replace().await } else { sim_node.start() }
            });
        }
    }

    /// Records the branches that the logs show, snapshots that do not load, and mismatches between nodes.
    fn watch_logs(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let status = running.consensus.status();
            self.term = self.term.max(status.term.0);
            if let Some(why) = running.consensus.unsound_snapshot() {
                self.checker
                    .found
                    .add(BACKUPS_OPEN, || format!("a snapshot of machine {}: {why}", sim_node.number()));
            }
            let replicas = running.consensus.consistency();
            if !replicas.ledger_mismatches.is_empty() || replicas.states.values().any(|it| !it.is_equal) {
                self.checker
                    .found
                    .add(NO_MISMATCH, || format!("machine {}: {replicas:?}", sim_node.number()));
            }
            let compared = replicas.states.values().map(|it| it.index).max();
            let seen = [
                ("states compared", compared),
                ("snapshot taken", status.log.snapshot),
                ("log purged", status.log.purged),
            ];
            for (name, index) in seen {
                if index.is_some() && self.logs.insert((sim_node.number(), name), index) != Some(index) {
                    self.trace.reach(name);
                }
            }
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// Records periods in which no node can have a majority.
    fn watch_quorum(&self, moment: u64) {
        let sync = self.sim_nodes.iter().filter_map(|sim_node| self.quorum_sync(sim_node)).min();
        let works = self.sim_nodes.iter().any(|sim_node| {
            sim_node.disk().behavior().max_sync <= MAX_TOLERATED_DELAY
                && self.quorum_sync(sim_node).is_some_and(|sync| sync <= MAX_TOLERATED_DELAY)
        });
        let mut history = self.history();
        let millis = sync.map(|sync| sync.as_millis() as u64);
        if history.quorum_syncs.last().is_none_or(|(_, before)| *before != millis) {
            history.quorum_syncs.push((moment, millis));
        }
        let last = history.outages.last().copied();
        match last {
            Some((from, to)) if !works && moment - to <= 2 * CHECK_INTERVAL.as_millis() as u64 => {
                *history.outages.last_mut().expect("there is one") = (from, moment);
            }
            _ if !works => history.outages.push((moment, moment)),
            _ => {}
        }
    }

    /// Asks each node whether jobs run, if nothing has been committed since the last time.
    fn ask_for_status(&mut self) {
        let steps = self.checker.steps();
        if std::mem::replace(&mut self.steps_at_status, steps) != steps {
            return;
        }
        for running in self.sim_nodes.iter().filter_map(SimNode::running) {
            let (history, time) = (Arc::clone(&self.history), self.time);
            tokio::spawn(async move {
                let request = Request::get("/v1/cluster?consistency=stale")
                    .body(String::new())
                    .expect("a valid request");
                let asked = time.moment();
                let Some(response) = running.port.send(request).await else { return };
                let status: Value = serde_json::from_slice(&response.body).unwrap_or_default();
                let report = (asked, time.moment(), status["committing"] == true);
                history.lock().status_reports.push(report);
            });
        }
    }

    /// Returns how long a sync takes in the fastest majority of voters that this node can reach, if it can lead them.
    fn quorum_sync(&self, sim_node: &SimNode) -> Option<Duration> {
        let works = |sim_node: &SimNode| {
            let behavior = sim_node.disk().behavior();
            sim_node.running().is_some() && !sim_node.is_frozen() && !behavior.hangs && !behavior.full
        };
        let running = sim_node.running().filter(|_| works(sim_node))?;
        let members = running.consensus.status().members;
        let voters: Vec<&str> = members
            .iter()
            .filter(|member| member.voter)
            .map(|member| member.peer.peer_address.as_str())
            .collect();
        let talks = |other: &&SimNode| {
            let there = self.nemesis.net.conditions(sim_node.address(), other.address());
            let back = self.nemesis.net.conditions(other.address(), sim_node.address());
            other.address() == sim_node.address() || (carries(there) && carries(back))
        };
        let able = self.sim_nodes.iter().filter(|other| works(other)).filter(talks);
        let able = able.filter(|other| voters.contains(&other.address()));
        let mut syncs: Vec<Duration> = able.map(|other| other.disk().behavior().max_sync).collect();
        syncs.sort_unstable();
        syncs.get(voters.len() / 2).copied().filter(|_| voters.contains(&sim_node.address()))
    }

    /// Checks that there is a leader, that every running node is a member and has applied everything, and that no
    /// removed node votes.
    fn check_liveness(&mut self) {
        let running = self.nemesis.leader().and_then(|leader| Some((leader.running()?, leader)));
        let Some((leads, leader)) = running else {
            return self.checker.found.add(RECOVERS, || "there is no leader at the end".into());
        };
        let (leads, members) = (leads.consensus.applied().0, leads.consensus.status().members);
        let is_connected = |sim_node: &&SimNode| {
            let conditions =
                |from: &SimNode, to: &SimNode| self.nemesis.net.conditions(from.address(), to.address());
            !(conditions(&leader, sim_node).cut || conditions(sim_node, &leader).cut)
        };
        // A node that is permanently cut off from the leader waits for another leader.
        for sim_node in self.sim_nodes.iter().filter(|sim_node| sim_node.is_up()).filter(is_connected) {
            let (running, number) = (sim_node.running(), sim_node.number());
            let node = running.as_ref().map(|running| running.consensus.node());
            let replaced = members.iter().find(|member| {
                member.voter && member.peer.peer_address == sim_node.address() && Some(member.node) != node
            });
            if let Some(replaced) = replaced {
                self.checker.found.add(RECOVERS, || {
                    format!("node {} votes, and machine {number} is {node:?}", replaced.node)
                });
            }
            let is_member = members.iter().any(|member| Some(member.node) == node);
            let applied = running.map(|running| running.consensus.applied().0);
            if !is_member || applied.is_none_or(|applied| applied + 50 < leads) {
                self.checker.found.add(RECOVERS, || {
                    format!("machine {number}, node {node:?}, is at {applied:?}, its leader at {leads}")
                });
            }
        }
    }

    /// Checks that no disk contains a secret that was deleted or replaced. Each disk is compared with the state of its
    /// own node, because a disconnected node cannot know of a removal.
    fn check_secrets_erased(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let machine = running.consensus.machine();
            let mut stored = BTreeSet::new();
            // Later entries may never be committed.
            for (_, entry) in sim_node.disk().entries_up_to(machine.applied().0) {
                find_secrets(&entry, &mut stored);
            }
            find_secrets_below(sim_node.disk().folder(), &mut stored);
            for text in stored.difference(&secrets_in_state(&machine)) {
                self.checker
                    .found
                    .add(SECRETS_ERASED, || format!("machine {} still stores {text}", sim_node.number()));
            }
        }
    }

    /// Asks the leader why some of the runs have waited.
    async fn explain_waits(&mut self) {
        let Some(leader) = self.nemesis.leader() else { return };
        let (api_network, waits) =
            (self.api_network.clone(), invariants::long_waits(self.checker.machine(), &self.checker.rows));
        for (id, name) in waits.iter().step_by(waits.len().div_ceil(MAX_EXPLAINED).max(1)) {
            let path = format!("/v1/explain/{name}?at={}", timestamp_text(id.scheduled_at));
            let response = self.observe_during(api_network.probe(leader.number(), &path)).await;
            let CallResult::Ok(_, body) = response.result() else { continue };
            let explanation = serde_json::from_value(body).expect("an explanation");
            match Cause::named_in(&explanation) {
                Some(Cause::Outage) => self.trace.reach("outage explained"),
                Some(Cause::Freeze) => self.trace.reach("freeze explained"),
                Some(Cause::PreviousRun) => self.trace.reach("previous run explained"),
                Some(Cause::NoTaker) => self.trace.reach("missing worker explained"),
                None => {}
            }
            self.history().explanations.push((*id, explanation));
        }
    }

    /// Takes a backup of the leader. The faults have ended by now, so a refusal is a violation.
    async fn take_last_backup(&mut self) {
        let Some(leader) = self.nemesis.leader() else { return };
        let api_network = self.api_network.clone();
        if let Err(why) = self.observe_during(api_network.take_backup(leader.number(), BACKUP_WITHIN)).await {
            self.checker.found.add(BACKUPS_OPEN, || format!("the leader gives no backup at the end: {why}"));
        }
    }

    /// Restores a random backup on new machines as the manual describes, uses that cluster, and checks a backup of a
    /// node that has joined it.
    async fn restore(&mut self, history: &History, rows: &[(u64, EventRow)]) {
        let mut rng = Seed(self.config.seed).rng("restore");
        let opened = history.backups.iter().filter_map(|backup| Some((backup, backup.opened.as_ref().ok()?)));
        let opened: Vec<(&Backup, &OpenedBackup)> = opened.collect();
        if opened.is_empty() {
            return;
        }
        let (backup, opened) = rng.pick(&opened);
        self.trace
            .note("restore", &[opened.index()], || format!("the backup up to entry {}", opened.index()));

        let seed = Seed(rng.next_u64());
        let cluster = SimCluster::new(seed, FOUNDERS, self.settings, self.time, &self.trace);
        let release = rng.pick(&[None, Some("run"), Some("skip")]);
        let later = self.run_restored(seed, &cluster, backup, release).await;
        for why in cluster.sim_nodes.iter().filter_map(|sim_node| sim_node.panicked().or(sim_node.take_end()))
        {
            self.checker.found.add(RESTORE_CONTINUES, || format!("a node has ended: {why}"));
        }
        cluster.sim_nodes.iter().for_each(SimNode::kill);
        self.note_defects(&cluster.api_network.history());

        let tokens = rows.iter().filter_map(|(_, row)| match &row.event {
            Event::AttemptStarted { lease, .. } => Some(lease.fencing_token),
            _ => None,
        });
        if let Ok(later) = &later {
            invariants::check_repeats(rows, opened.index(), &later.rows, &mut self.checker.found);
        }
        let restore =
            Restore { backup: opened.clone(), highest_token: tokens.max(), later, now: self.time.now() };
        invariants::check_restore(&restore, Bounds::default(), &mut self.checker.found);
        self.trace.reach("cluster restored");
    }

    /// With `release`, the cluster is held at first, and an operator then makes that choice.
    async fn run_restored(
        &self,
        seed: Seed,
        cluster: &SimCluster,
        backup: &Backup,
        release: Option<&str>,
    ) -> Result<OpenedBackup, String> {
        let file = cluster.folder.path().join("backup.campanile");
        fs::write(&file, &backup.file).expect("a temporary file can be written");
        let data = cluster.sim_nodes[0].disk().folder();
        put(&file, data, self.time.now(), release.is_some(), drop).map_err(|error| error.to_string())?;
        cluster.sim_nodes.iter().for_each(SimNode::start);

        let ends = self.time.moment() + RESTORED_FOR.as_millis() as u64;
        let clients = workload::start(seed, &cluster.api_network, self.time, ends);
        let end = tokio::time::Instant::now() + RESTORED_FOR;
        if let Some(choice) = release {
            tokio::time::sleep(HELD_FOR).await;
            let call = || ApiCall {
                prefer: None,
                session: None,
                client: OPERATOR,
                node: 0,
                method: "POST",
                path: "/v1/restore/release".into(),
                key: None,
                body: Some(json!({ "gap": choice })),
                within: BACKUP_WITHIN,
            };
            let mut result = cluster.api_network.send(call()).await;
            while matches!(result, CallResult::Fail(429 | 503, _)) && tokio::time::Instant::now() < end {
                tokio::time::sleep(RELEASE_RETRY_AFTER).await;
                result = cluster.api_network.send(call()).await;
            }
            match result {
                CallResult::Ok(..) => self.trace.reach("held restore released"),
                // The network loses some responses. A cluster that stays held is found, because it does not continue.
                CallResult::Unknown => {}
                refused @ CallResult::Fail(..) => {
                    return Err(format!("its hold cannot be released: {refused:?}"));
                }
            }
        }
        tokio::time::sleep_until(end).await;
        clients.end().await;
        cluster.api_network.take_backup(FOUNDERS - 1, BACKUP_WITHIN).await?;
        let backups = &cluster.api_network.history().backups;
        backups.last().expect("the backup was recorded").opened.clone()
    }

    /// Runs the final checks, restores a backup if they pass, and collects the report.
    async fn report(mut self) -> RunReport {
        self.checker.observe_nodes(&self.sim_nodes);
        self.checker.compare_machines(&self.sim_nodes);
        self.check_liveness();
        self.check_secrets_erased();
        let ledgers = self.ledgers();
        let rows = std::mem::take(&mut self.checker.rows);
        let machine = self.checker.machine().clone();
        let history = std::mem::take(&mut *self.history());
        self.note_defects(&history);
        let end = FinalState {
            history: &history,
            machine: &machine,
            rows: &rows,
            ledgers: &ledgers,
            now: self.time.now(),
            moment: self.time.moment(),
        };
        self.checker.end(&end);
        self.sim_nodes.iter().for_each(SimNode::kill);
        // After a violation, the trace must end with the events of this cluster.
        if self.checker.found.is_clean() {
            self.restore(&history, &rows).await;
        }
        if !self.checker.found.is_clean() {
            self.trace.mark();
        }
        let faults = self.nemesis.happened.lock().clone();
        let mut reached = super::coverage::reached(&rows, &history, self.checker.branches());
        reached.extend(self.trace.reached());
        // Each term has at most one leader, and a leader always writes an entry.
        let lost = self.term.saturating_sub(self.checker.terms());
        *reached.entry("election lost").or_default() += lost;
        let counts = [self.checker.steps(), history.calls.len() as u64, history.sends.len() as u64];
        RunReport {
            found: self.checker.found,
            plan: self.plan,
            hash: self.trace.hash(),
            lines: self.trace.lines(),
            before: self.trace.marked(),
            faults,
            reached,
            counts,
        }
    }

    fn note_defects(&mut self, history: &History) {
        for (position, defect) in &history.defects {
            let call = &history.calls[*position];
            self.checker.found.add(NO_SERVER_ERROR, || format!("{} {}: {defect}", call.method, call.path));
        }
    }

    fn ledgers(&mut self) -> BTreeMap<u64, Vec<(u64, EventRow)>> {
        let mut ledgers = BTreeMap::new();
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let (ledger, mut rows, mut after) = (running.consensus.ledger(), Vec::new(), None);
            loop {
                let page = match ledger.read(after, 1_000, 4 << 20) {
                    Ok(page) => page,
                    Err(error) => {
                        self.checker
                            .found
                            .add("a ledger reads", || format!("machine {}: {error}", sim_node.number()));
                        break;
                    }
                };
                let Some(last) = page.last() else { break };
                after = Some(last.position);
                for row in &page {
                    match read_row(row) {
                        Ok(event_row) => rows.push((row.position.index, event_row)),
                        Err(error) => self.checker.found.add("a ledger reads", || {
                            format!("machine {}: row {:?}: {error:?}", sim_node.number(), row.position)
                        }),
                    }
                }
            }
            ledgers.insert(running.consensus.node().0, rows);
        }
        ledgers
    }
}

/// Returns whether heartbeats arrive reliably enough to keep a leader.
fn carries(conditions: LinkConditions) -> bool {
    !conditions.cut && conditions.loss < 50 && conditions.max_delay <= MAX_TOLERATED_DELAY
}

fn secrets_in_state(machine: &Machine) -> BTreeSet<String> {
    let secrets = machine.secrets_after(None).map(|(_, secret)| secret);
    let stored = secrets.flat_map(|secret| {
        let previous = secret.previous.as_ref().map(|(text, _)| text);
        std::iter::once(&secret.current).chain(previous)
    });
    let mut found = BTreeSet::new();
    stored.for_each(|text| find_secrets(text.expose().as_bytes(), &mut found));
    found
}

fn find_secrets_below(folder: &Path, found: &mut BTreeSet<String>) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match path.is_dir() {
            true => find_secrets_below(&path, found),
            false => find_secrets(&fs::read(&path).unwrap_or_default(), found),
        }
    }
}

fn find_secrets(bytes: &[u8], found: &mut BTreeSet<String>) {
    let whole = bytes
        .windows(SECRET_LENGTH)
        .filter(|window| SECRET_PREFIXES.iter().any(|prefix| window.starts_with(prefix)));
    found.extend(whole.map(|text| String::from_utf8_lossy(text).into_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_at_any_offset() {
        let (one, other) = ("whsec_".to_owned() + &"a".repeat(32), "enc1:".to_owned() + &"b".repeat(33));
        let mut found = BTreeSet::new();
        find_secrets(format!("..{one}{other}. whsec_short").as_bytes(), &mut found);
        assert_eq!(found, BTreeSet::from([one, other]));
    }
}
