//! Runs the demo: prints deliveries, restarts dead nodes, and counts runs.
//!
//! One loop handles all events. It does nothing to keep the cluster available: that is what the demo shows.

use std::time::{Duration, Instant};

use anyhow::Result;
use campanile_core::primitives::time::{Span, Timestamp};
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior, interval_at, sleep_until};
use tokio_util::sync::CancellationToken;

use super::leader_watch::LeaderInfo;
use super::node_process::Node;
use super::output;
use super::scoreboard::{Delivery, Scoreboard};
use super::worker::Worker;
use campanile_server::clock::Clock;

/// Time between two checks for dead processes.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long a dead node stays down. Long enough to see that the others continue.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time between two summaries.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);
/// A year, for timers that are not set.
const NEVER: Duration = Duration::from_secs(60 * 60 * 24 * 365);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct DemoOptions {
    /// When to kill the leader, once.
    pub(super) kill_leader_after: Option<Span>,
    /// When to end the demo.
    pub(super) end_after: Option<Span>,
}

pub(super) struct DemoRunner {
    /// Is dropped before the nodes, so that it can report its last results.
    _worker: Worker,
    pub(super) nodes: Vec<Node>,
    pub(super) scoreboard: Scoreboard,
    pub(super) clock: Clock,
    pub(super) arrivals: mpsc::Receiver<Delivery>,
    pub(super) leader_updates: watch::Receiver<Option<LeaderInfo>>,
    leader: Option<LeaderInfo>,
    leaderless_since: Option<Instant>,
    to_start: Vec<(usize, Instant)>,
    started: Instant,
    /// The last scheduled time that counts. Set when the time limit is reached.
    until: Option<Timestamp>,
}

enum Event {
    Arrived(Delivery),
    LeaderChanged,
    CheckNodes,
    Count,
    KillLeader,
    TimeLimit,
    Interrupted,
}

impl DemoRunner {
    pub(super) fn new(
        worker: Worker,
        nodes: Vec<Node>,
        scoreboard: Scoreboard,
        clock: Clock,
        arrivals: mpsc::Receiver<Delivery>,
        leader_updates: watch::Receiver<Option<LeaderInfo>>,
    ) -> Self {
        Self {
            _worker: worker,
            nodes,
            scoreboard,
            clock,
            arrivals,
            leader_updates,
            leader: None,
            leaderless_since: None,
            to_start: Vec::new(),
            started: Instant::now(),
            until: None,
        }
    }

    /// Runs until `stop` or the time limit. Returns true if no run was missing or duplicated.
    pub(super) async fn run(mut self, options: DemoOptions, stop: CancellationToken) -> Result<bool> {
        let mut check = every(CHECK_INTERVAL);
        let mut count = every(SUMMARY_INTERVAL);
        let kill = sleep_until(at(self.started, options.kill_leader_after));
        let end = sleep_until(at(self.started, options.end_after));
        tokio::pin!(kill, end);
        let (mut may_kill, mut may_end) = (true, true);
        loop {
            let event = tokio::select! {
                biased;
                () = stop.cancelled() => Event::Interrupted,
                Some(arrival) = self.arrivals.recv() => Event::Arrived(arrival),
                Ok(()) = self.leader_updates.changed() => Event::LeaderChanged,
                () = &mut kill, if may_kill => Event::KillLeader,
                () = &mut end, if may_end => Event::TimeLimit,
                _ = check.tick() => Event::CheckNodes,
                _ = count.tick() => Event::Count,
            };
            match event {
                Event::Arrived(arrival) => self.arrived(&arrival),
                Event::LeaderChanged => self.leader_changed(),
                Event::CheckNodes => self.check_nodes()?,
                Event::Count => self.count(self.clock.now()),
                Event::KillLeader => {
                    may_kill = false;
                    self.kill_leader()?;
                }
                Event::TimeLimit => {
                    may_end = false;
                    self.until = Some(self.clock.now());
                }
                Event::Interrupted => return Ok(self.end()),
            }
            if self.is_over() {
                return Ok(self.end());
            }
        }
    }

    fn arrived(&mut self, arrival: &Delivery) {
        self.scoreboard.record(arrival);
        output::firing(arrival);
    }

    /// Prints the new leader, if it changed.
    fn leader_changed(&mut self) {
        let leader = *self.leader_updates.borrow_and_update();
        if let Some(leader) =
            leader.filter(|leader| self.leader.is_none_or(|before| before.epoch < leader.epoch))
        {
            let node = &self.nodes[leader.index];
            let pid = node.pid().map_or_else(|| "?".to_owned(), |pid| pid.to_string());
            let failover = self
                .leaderless_since
                .take()
                .map(|since| format!(", after a failover of {}", Span::from(since.elapsed())));
            output::headline(&format!(
                "node {} (pid {pid}) is the leader{}\nto test a failover: kill -9 {pid}",
                leader.node,
                failover.unwrap_or_default()
            ));
            self.leader = Some(leader);
        }
    }

    fn check_nodes(&mut self) -> Result<()> {
        for index in 0..self.nodes.len() {
            if let Some((pid, status)) = self.nodes[index].ended() {
                self.died(index, pid, &describe_exit(status));
            }
        }
        let now = Instant::now();
        while let Some(waiting) = self.to_start.iter().position(|(_, at)| *at <= now) {
            let (index, _) = self.to_start.swap_remove(waiting);
            let node = &mut self.nodes[index];
            node.start()?;
            let pid = node.pid().unwrap_or_default();
            output::headline(&format!("node {} (pid {pid}) was restarted with its data", node.number));
        }
        Ok(())
    }

    fn died(&mut self, index: usize, pid: u32, how: &str) {
        let was_leader = self.leader.is_some_and(|leader| leader.index == index);
        let role = if was_leader { ", the leader," } else { "" };
        output::headline(&format!("node {} (pid {pid}){role} {how}", self.nodes[index].number));
        if was_leader {
            self.leaderless_since.get_or_insert_with(Instant::now);
        }
        self.to_start.push((index, Instant::now() + RESTART_DELAY));
    }

    fn kill_leader(&mut self) -> Result<()> {
        let Some(leader) = self.leader else { return Ok(()) };
        self.leaderless_since = Some(Instant::now());
        Ok(self.nodes[leader.index].kill()?)
    }

    fn count(&self, until: Timestamp) {
        // The leader is up, unless it has just been killed.
        let dashboard = &self.nodes[self.leader.map_or(0, |leader| leader.index)].api;
        output::scores(
            self.started.elapsed().as_secs(),
            dashboard,
            self.scoreboard.scores(until, self.clock.now()),
        );
    }

    /// Returns true if the time limit is reached and every run up to then has arrived or is missing.
    fn is_over(&self) -> bool {
        self.until.is_some_and(|until| {
            self.scoreboard.scores(until, self.clock.now()).all(|(_, score)| score.on_the_way == 0)
        })
    }

    fn end(&self) -> bool {
        let now = self.clock.now();
        let until = self.until.unwrap_or(now);
        self.count(until);
        self.scoreboard.scores(until, now).all(|(_, score)| score.is_clean())
    }
}

fn every(period: Duration) -> Interval {
    let mut interval = interval_at(tokio::time::Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

fn at(start: Instant, after: Option<Span>) -> tokio::time::Instant {
    (start + after.map_or(NEVER, |span| Duration::from_millis(span.as_millis()).min(NEVER))).into()
}

fn describe_exit(status: std::process::ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.signal(), status.code()) {
        (Some(9), _) => "was killed".to_owned(),
        (Some(signal), _) => format!("was stopped by signal {signal}"),
        (None, Some(code)) => format!("exited with code {code}"),
        (None, None) => "exited".to_owned(),
    }
}
