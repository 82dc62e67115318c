//! Runs a cluster for months of virtual time without faults or edits, while clocks change to and from daylight saving
//! time.
//!
//! ```text
//!   cluster forms ─ schedules created ─ every hour: read ledgers and logs ─ every tenth day: restart a node ─ final checks
//! ```
//! The nodes are the same as in other runs. The long time shows anything that grows without limit. The checker
//! therefore keeps no data for single firings: it counts them, and knows the next time of each schedule.

mod compaction_checker;
mod ledger_checker;
mod memory;
mod planned_restart;
mod receiver;
mod report;
mod schedule_model;
mod schedules;
mod settings;
mod wall_clocks;

use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use campanile_core::time::Timestamp;
use campanile_storage::ledger::Head;
use tokio::sync::Notify;

use super::clock::{NodeClock, SimTime};
use super::disk::Disk;
use super::disk::folder;
use super::invariants::Findings;
use super::network::SimNetwork;
use super::node::{Environment, SimNode};
use super::trace::Trace;
use crate::seed::Seed;

use compaction_checker::CompactionChecker;
pub use compaction_checker::CompactionStats;
pub use ledger_checker::Counted;
use ledger_checker::LedgerChecker;
use memory::Memory;
use receiver::Receiver;
pub use report::Report;
use schedule_model::ScheduleModel;
pub use settings::HEARTBEAT;

/// Name of the violations that this file finds.
const EQUAL: &str = "ledgers match";
const SERVES: &str = "every node serves";
const PUT: &str = "every schedule is put";
const SENT: &str = "every firing is sent once, and not before its time";

/// Number of nodes.
const NODES: usize = 3;
/// Milliseconds per hour.
const HOUR: u64 = 3_600_000;
/// Hours per day.
const DAY: u64 = 24;
/// Days between two restarts.
const RESTARTS: u64 = 10;
/// Three days before daylight saving time begins in New York, the first change of the season.
pub const BEGINS: u64 = 5;
/// Last day of the season. The table of zones does not contain the changes after it.
pub const SEASON: u64 = 180;

/// Configuration of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SoakConfig {
    /// The seed. It decides the schedules and all delays.
    pub seed: u64,
    /// The first day, counted from 2031-03-01.
    pub begins: u64,
    /// Duration in virtual days. The run must end within [`SEASON`] days after 2031-03-01.
    pub days: u64,
    /// Number of schedules.
    pub schedules: usize,
    /// Heartbeat interval of the leader. All other periodic work scales with it (see [`HEARTBEAT`]).
    pub heartbeat: Duration,
}

/// Runs the cluster and calls `observe` with a line for each day.
///
/// # Panics
/// If the run would end after the [`SEASON`], or the temporary directory or the runtime cannot be created.
#[must_use]
pub fn run(config: &SoakConfig, observe: impl FnMut(&str)) -> Report {
    assert!(config.begins + config.days <= SEASON, "a quiet run ends within {SEASON} days");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime on one thread");
    runtime.block_on(async { Soak::begin(config).run(observe).await })
}

struct Soak {
    config: SoakConfig,
    time: SimTime,
    sim_nodes: Vec<SimNode>,
    models: Vec<ScheduleModel>,
    ledger_checkers: Vec<LedgerChecker>,
    compaction: Vec<CompactionChecker>,
    receivers: Receiver,
    memory: Memory,
    found: Findings,
    // The last field, because the files must exist until everything else is dropped.
    _folder: tempfile::TempDir,
}

impl Soak {
    fn begin(config: &SoakConfig) -> Self {
        let seed = Seed(config.seed);
        let trace = Trace::begin(false);
        let time =
            SimTime::begin(Timestamp::from_millis(wall_clocks::FROM + (config.begins * DAY * HOUR) as i64));
        let folder = folder();
        let net = SimNetwork::new(seed.rng("net"), trace.clone());
        let receivers = Receiver::new(time);
        let addresses: Vec<String> = (1..=NODES).map(|n| format!("machine-{n}:7400")).collect();
        let peers = Arc::new(addresses.clone());
        let sim_nodes = addresses.iter().enumerate().map(|(place, address)| {
            let environment = Environment {
                net: net.clone(),
                exit: Arc::new(receivers.clone()),
                messages: None,
                trace: trace.clone(),
                peers: Arc::clone(&peers),
                settings: settings::settings(config.heartbeat),
                on_applied: Arc::new(Notify::new()),
            };
            let data = folder.path().join(format!("machine-{place}"));
            let disk = Disk::new(place as u64, &data, seed.rng(&format!("disk {place}")), trace.clone());
            let rng = seed.rng(&format!("machine {place}"));
            SimNode::new(place, address, disk, NodeClock::right(time), environment, rng)
        });
        let sim_nodes = sim_nodes.collect();
        let models = schedules::of(config.schedules, &mut seed.rng("team"));
        let names = || (0..config.schedules).map(name);
        let ledger_checkers =
            (0..NODES).map(|node| LedgerChecker::new(node, models.clone(), names())).collect();
        Self {
            config: *config,
            time,
            sim_nodes,
            models,
            ledger_checkers,
            compaction: (0..NODES).map(|_| CompactionChecker::default()).collect(),
            receivers,
            memory: Memory::default(),
            found: Findings::default(),
            _folder: folder,
        }
    }

    async fn run(mut self, mut observe: impl FnMut(&str)) -> Report {
        self.sim_nodes.iter().for_each(SimNode::start);
        self.wait_for_all().await;
        self.put_all().await;
        let began = self.time.moment();
        for day in 1..=self.config.days {
            for hour in 1..=DAY {
                let until = began + ((day - 1) * DAY + hour) * HOUR;
                self.pass(until).await;
                if hour == 3 && day % RESTARTS == 0 {
                    let place = (day / RESTARTS) as usize % NODES;
                    self.restart(place).await;
                }
                self.run_hourly_checks();
            }
            self.memory.sample(day, memory::resident());
            observe(&self.line(day));
        }
        // Wait until all firings have ended.
        tokio::time::sleep(Duration::from_secs(90)).await;
        self.finish()
    }

    /// Lets time pass, and drops the recorded log changes, which are not checked here.
    async fn pass(&self, until: u64) {
        while self.time.moment() < until {
            let left = Duration::from_millis(until - self.time.moment());
            tokio::time::sleep(left.min(Duration::from_secs(600))).await;
            self.sim_nodes.iter().for_each(|sim_node| drop(sim_node.disk().take_changes()));
        }
    }

    async fn wait_for_all(&self) {
        let serves = |sim_node: &SimNode| sim_node.running().is_some();
        while !(self.sim_nodes.iter().all(serves) && self.sim_nodes.iter().any(is_leader)) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Creates the schedules, a third on each node.
    async fn put_all(&mut self) {
        for place in 0..self.models.len() {
            let path = format!("/v1/schedules/{}", name(place));
            let body = self.models[place].definition(place % 7).to_string();
            let Some(running) = self.sim_nodes[place % NODES].running() else { continue };
            let request = Request::put(path).header("content-type", "application/json").body(body);
            match running.port.send(request.expect("a valid request")).await {
                Some(response) if response.status < 300 => {}
                other => self.found.add(PUT, || format!("{}: {other:?}", name(place))),
            }
        }
    }

    /// Runs the hourly checks.
    fn run_hourly_checks(&mut self) {
        let now = self.time.now();
        for (place, sim_node) in self.sim_nodes.iter().enumerate() {
            let Some(running) = sim_node.running() else {
                let why = sim_node.take_end();
                self.found.add(SERVES, || format!("node {place} does not: {why:?}"));
                continue;
            };
            if let Some(why) = sim_node.panicked() {
                self.found.add(SERVES, || format!("node {place}: {why}"));
            }
            let (ledger_checker, ledger) = (&mut self.ledger_checkers[place], running.consensus.ledger());
            ledger_checker.read(&ledger, now, &mut self.found);
            ledger_checker.is_whole(now, &mut self.found);
            self.compaction[place].update(&running.consensus.status(), &ledger);
        }
    }

    fn finish(mut self) -> Report {
        self.run_hourly_checks();
        let (now, days, settings) =
            (self.time.now(), self.config.days, settings::settings(self.config.heartbeat));
        let heads: Vec<Option<Head>> = self.sim_nodes.iter().map(head).collect();
        if heads.iter().any(|head| head.is_none() || *head != heads[0]) {
            self.found.add(EQUAL, || format!("{heads:?}"));
        }
        for (node, compaction) in self.compaction.iter().enumerate() {
            compaction.check(node, days, &settings, &mut self.found);
        }
        self.memory.check(&mut self.found);
        let written = heads.iter().map(|head| head.map_or(0, |head| head.rows));
        let counted: Vec<Counted> = self.ledger_checkers.iter().map(LedgerChecker::counted).collect();
        for ((ledger_checker, counts), written) in self.ledger_checkers.into_iter().zip(&counted).zip(written)
        {
            if counts.rows != written {
                self.found.add(ledger_checker::READS, || format!("{} of {written} rows", counts.rows));
            }
            check_ends(&ledger_checker, counts, self.config.schedules, &mut self.found);
            ledger_checker.finish(&mut self.found);
        }
        let (seen, attempts) = (self.receivers.seen(), counted[0].attempts);
        if seen.requests != attempts || seen.early > 0 {
            self.found.add(SENT, || format!("{attempts} attempts began, and the receivers: {seen:?}"));
        }
        self.sim_nodes.iter().for_each(SimNode::kill);
        let changed = wall_clocks::ZONES.iter().filter(|zone| zone.changes_between(self.time.base, now));
        Report {
            found: self.found,
            counted,
            kept: self.compaction.iter().map(CompactionChecker::kept).collect(),
            sent: seen.requests,
            latest: seen.latest,
            changes: changed.map(|zone| zone.name).collect(),
            memory: self.memory.counted(),
        }
    }

    fn line(&self, day: u64) -> String {
        let (counted, kept) = (self.ledger_checkers[0].counted(), self.compaction[0].kept());
        format!(
            "day {day:>3}: {} fired, {} rows, entry {} (purged to {}), {} files of the ledger, {} MiB resident",
            counted.fired,
            counted.rows,
            kept.last,
            kept.purged,
            kept.files,
            memory::resident() >> 20,
        )
    }
}

/// Checks that every schedule was found, and that every firing succeeded at the first attempt.
fn check_ends(ledger_checker: &LedgerChecker, counts: &Counted, schedules: usize, found: &mut Findings) {
    if ledger_checker.schedules() != schedules {
        found.add(PUT, || format!("a ledger has {} of {schedules} schedules", ledger_checker.schedules()));
    }
    if counts.fired == 0 || counts.attempts != counts.fired || counts.ended != counts.fired {
        found.add(SENT, || format!("{counts:?}"));
    }
}

/// Returns the name of a schedule, `namespace/name`.
fn name(place: usize) -> String {
    format!("quiet/job-{place:04}")
}

fn is_leader(sim_node: &SimNode) -> bool {
    sim_node.running().is_some_and(|running| running.consensus.proposer().borrow().is_some())
}

fn head(sim_node: &SimNode) -> Option<Head> {
    Some(sim_node.running()?.consensus.ledger().head())
}

#[cfg(test)]
mod tests;
