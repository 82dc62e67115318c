//! Runs a cluster for months of virtual time without faults or edits, while clocks change to and from daylight saving
//! time.
//!
//! ```text
//!   cluster forms ─ schedules created ─ every hour: read ledgers and logs ─ every tenth day: restart a node ─ final checks
//! ```
//! The nodes are the same as in other runs. The long time shows anything that grows without limit. The checker
//! therefore keeps no data for single firings: it counts them, and knows the next time of each schedule.
//!
//! Schedules, entries and requests are processed as in production, but periodic work is slower: with a heartbeat of 50
//! ms, sixty days would need two hundred million heartbeats, an hour of real time, and a quarter more for the checks of
//! clocks, disks and peers.

mod compaction_checker;
mod ledger_checker;
mod memory;
mod receiver;
mod schedule_model;
mod wall_clocks;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_server::leader::Retention;
use campanile_storage::ledger::Head;
use campanile_testkit::seed::Seed;
use tokio::sync::Notify;

use self::compaction_checker::CompactionChecker;
use self::ledger_checker::LedgerChecker;
use self::memory::Memory;
use self::receiver::Receiver;
use self::schedule_model::ScheduleModel;
use super::clock::{NodeClock, SimTime};
use super::disk::{Disk, folder};
use super::invariants::Findings;
use super::network::SimNetwork;
use super::node::{Environment, SimNode};
use super::node_settings::NodeSettings;
use super::trace::Trace;

pub use compaction_checker::CompactionStats;
pub use ledger_checker::Counted;

// The names under which violations are reported.
const EQUAL: &str = "ledgers match";
const SERVES: &str = "every node serves";
const PUT: &str = "every schedule is put";
const SENT: &str = "every firing is sent once, and not before its time";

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

/// The heartbeat interval of the long run: 40 times that of production.
pub const HEARTBEAT: Duration = Duration::from_secs(2);
/// With this heartbeat, periodic checks are as frequent as in production. They slow down half as much as the heartbeat.
const UNSCALED_HEARTBEAT: Duration = Duration::from_millis(100);

/// Timeout in seconds for steps that need at most an election.
const RESTART_TIMEOUT_SECS: u64 = 120;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SoakConfig {
    /// The seed. It decides the schedules and all delays.
    pub seed: u64,
    /// The first day, counted from 2031-03-01.
    pub begins: u64,
    /// Duration in virtual days. The run must end within [`SEASON`] days after 2031-03-01.
    pub days: u64,
    pub schedules: usize,
    /// Heartbeat interval of the leader. All other periodic work scales with it (see [`HEARTBEAT`]).
    pub heartbeat: Duration,
}

#[derive(Debug, Default, Clone)]
pub struct Report {
    pub found: Findings,
    /// The ledger figures of each node.
    pub counted: Vec<Counted>,
    /// The compaction figures of each node.
    pub kept: Vec<CompactionStats>,
    /// Number of requests that the receivers got.
    pub sent: u64,
    /// Maximum lateness of a request.
    pub latest: Span,
    /// Zones whose offset changed during the run.
    pub changes: Vec<&'static str>,
    /// The resident size of this process in bytes: the first sample that counts, the maximum, and the last.
    pub memory: Option<[u64; 3]>,
}

/// Runs the cluster and calls `observe` with a line for each day. Panics if the run would end after the [`SEASON`].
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
        let sim_nodes = addresses.iter().enumerate().map(|(number, address)| {
            let environment = Environment {
                net: net.clone(),
                webhook_transport: Arc::new(receivers.clone()),
                messages: None,
                trace: trace.clone(),
                peers: Arc::clone(&peers),
                settings: node_settings(config.heartbeat),
                on_applied: Arc::new(Notify::new()),
            };
            let data = folder.path().join(format!("machine-{number}"));
            let disk = Disk::new(number as u64, &data, seed.rng(&format!("disk {number}")), trace.clone());
            let rng = seed.rng(&format!("machine {number}"));
            SimNode::new(number, address, disk, NodeClock::accurate(time), environment, rng)
        });
        let sim_nodes = sim_nodes.collect();
        let models = schedule_model::generate(config.schedules, &mut seed.rng("team"));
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
                    let number = (day / RESTARTS) as usize % NODES;
                    self.restart(number).await;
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
        for number in 0..self.models.len() {
            let path = format!("/v1/schedules/{}", name(number));
            let body = self.models[number].definition(number % 7).to_string();
            let Some(running) = self.sim_nodes[number % NODES].running() else { continue };
            let request = Request::put(path).header("content-type", "application/json").body(body);
            match running.port.send(request.expect("a valid request")).await {
                Some(response) if response.status < 300 => {}
                other => self.found.add(PUT, || format!("{}: {other:?}", name(number))),
            }
        }
    }

    fn run_hourly_checks(&mut self) {
        let now = self.time.now();
        for (number, sim_node) in self.sim_nodes.iter().enumerate() {
            let Some(running) = sim_node.running() else {
                let why = sim_node.take_end();
                self.found.add(SERVES, || format!("node {number} does not: {why:?}"));
                continue;
            };
            if let Some(why) = sim_node.panicked() {
                self.found.add(SERVES, || format!("node {number}: {why}"));
            }
            let (ledger_checker, ledger) = (&mut self.ledger_checkers[number], running.consensus.ledger());
            ledger_checker.read(&ledger, now, &mut self.found);
            ledger_checker.check_complete(now, &mut self.found);
            self.compaction[number].update(&running.consensus.status(), &ledger);
        }
    }

    fn finish(mut self) -> Report {
        self.run_hourly_checks();
        let (now, days, settings) = (self.time.now(), self.config.days, node_settings(self.config.heartbeat));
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

    /// Restarts a node as an operator would: transfers the leadership, stops the process, and starts it again.
    async fn restart(&mut self, number: usize) {
        self.transfer_leadership(number).await;
        self.sim_nodes[number].kill();
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.sim_nodes[number].start();
        for _ in 0..RESTART_TIMEOUT_SECS {
            if self.sim_nodes[number].running().is_some() && self.sim_nodes.iter().any(is_leader) {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.found.add(SERVES, || format!("node {number} was started again and does not serve"));
    }

    async fn transfer_leadership(&self, number: usize) {
        let sim_node = &self.sim_nodes[number];
        let Some(running) = sim_node.running().filter(|_| is_leader(sim_node)) else { return };
        let Some(to) = running.consensus.status().successor(|_| true) else { return };
        let consensus = running.consensus.clone();
        // The loop below detects a failed transfer.
        let _ = running.process.spawn(async move { consensus.transfer(to).await }).await;
        for _ in 0..RESTART_TIMEOUT_SECS {
            if !is_leader(sim_node) && self.sim_nodes.iter().any(is_leader) {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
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
fn name(number: usize) -> String {
    format!("quiet/job-{number:04}")
}

fn is_leader(sim_node: &SimNode) -> bool {
    sim_node.running().is_some_and(|running| running.consensus.proposer().borrow().is_some())
}

fn head(sim_node: &SimNode) -> Option<Head> {
    Some(sim_node.running()?.consensus.ledger().head())
}

/// Returns the settings for a heartbeat interval. Election timeouts scale with it. Logs and ledgers are kept for days
/// instead of weeks, so that a run of sixty days shows their retention.
fn node_settings(heartbeat: Duration) -> NodeSettings {
    let poll_slowdown = heartbeat.as_millis() / UNSCALED_HEARTBEAT.as_millis();
    NodeSettings {
        snapshot_every: 5_000,
        keep_entries: 1_000,
        erase_every: Duration::from_secs(60),

        max_ahead: Span::from_secs(1),
        retention: Retention {
            age: Span::from_secs(5 * 24 * 3_600),
            poll_interval: Duration::from_secs(60),
            ..Retention::default()
        },
        segment_bytes: 1 << 20,
        poll_slowdown: u32::try_from(poll_slowdown).unwrap_or(u32::MAX).max(1),
        heartbeat,
        election_min: 3 * heartbeat,
        election_max: 6 * heartbeat,
        ..NodeSettings::default()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(counted) = self.counted.first() else { return Ok(()) };
        writeln!(out, "hands were put in {}", self.changes.join(", "))?;
        writeln!(
            out,
            "{} fired, {} sent; decided {} ms and sent {} ms after its scheduled time at most",
            counted.fired,
            self.sent,
            counted.latest.as_millis(),
            self.latest.as_millis()
        )?;
        for (node, (counted, kept)) in self.counted.iter().zip(&self.kept).enumerate() {
            let mib = kept.held >> 20;
            writeln!(
                out,
                "node {node}: entry {}, purged to {}, {} images; {} rows read, {} of them dropped since; at most {} files, \
                 {mib} MiB, of the ledger",
                kept.last, kept.purged, kept.snapshots, counted.rows, kept.dropped, kept.files
            )?;
        }
        if let Some([first, peak, last]) = self.memory {
            let [first, peak, last] = [first, peak, last].map(|bytes| bytes >> 20);
            let days = memory::WARM_UP_DAYS;
            writeln!(out, "{first} MiB resident after {days} days, {peak} at most since, {last} at the end")?;
        }
        for (name, what) in &self.found.details {
            writeln!(out, "FOUND {name}: {what}")?;
        }
        Ok(())
    }
}

/// Short runs. `make soak` does the long one.
#[cfg(test)]
mod tests {
    use super::ledger_checker::{MISSING, UNEXPECTED};
    use super::schedule_model::Recurrence;
    use super::*;

    fn config(days: u64) -> SoakConfig {
        // Suitable for a debug build. The run starts a day before daylight saving time begins in New York.
        SoakConfig { seed: 1, begins: 7, days, schedules: 30, heartbeat: Duration::from_secs(60) }
    }

    #[test]
    fn long_two_days_with_a_clock_change_have_no_violation() {
        let report = run(&config(2), |_| ());
        assert!(report.found.is_clean(), "{report}");
        assert_eq!(report.changes, ["America/New_York"]);
        assert!(report.counted[0].fired > 500, "{report}");
        assert_eq!(report.counted[0].fired, report.sent);
    }

    #[test]
    fn a_wrong_schedule_model_finds_missing_and_unexpected_firings() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let report = runtime.expect("a runtime").block_on(async {
            let mut soak = Soak::begin(&config(1));
            // Change a schedule in the cluster, but not in the checker.
            let model = soak.models.iter_mut().find(|model| model.recurrence == Recurrence::Each(15));
            model.expect("a schedule that fires every 15 minutes").recurrence = Recurrence::Hourly(7);
            soak.run(|_| ()).await
        });
        let mut names: Vec<&str> = report.found.details.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names, [MISSING, UNEXPECTED], "{report}");
    }
}
