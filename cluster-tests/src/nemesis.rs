//! Kills and pauses real processes, by a plan that is drawn from the seed before the cluster starts.
//!
//! This module is the only one in the tests that lets time pass without waiting for a condition.

use std::fmt;
use std::time::Duration;

use campanile_testkit::seed::Seed;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::Cluster;
use crate::receiver::Call;
use crate::workers::Workers;

/// Longer than any lease of a node in these tests: a timeout of 1 s and the 10 s that a node reserves for its report.
const PAST_A_NODES_LEASE: Duration = Duration::from_millis(12_500);
/// How many of the latest calls are used to find the busiest node.
const RECENT: usize = 100;

/// Kills the current leader and starts it again later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderKill {
    /// Time from the start of the test.
    pub after: Duration,
    /// Time until the node is started again.
    pub down: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Leader,
    /// The node, other than the leader, that sent most of the latest calls.
    Holder,
    Worker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// `SIGKILL`, and a restart later.
    Killed,
    /// `SIGSTOP`, and `SIGCONT` after the leases have expired.
    Stopped,
}

/// A fault of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessFault {
    /// Time since the end of the previous fault.
    pub after: Duration,
    pub target: Target,
    pub action: Action,
    /// How long it lasts.
    pub lasts: Duration,
}

/// Plans `count` kills within `span`: one at a random point of each equal part, with the restart well before the next
/// kill. A majority therefore runs at every kill.
pub fn plan_leader_kills(seed: Seed, span: Duration, count: u32) -> Vec<LeaderKill> {
    let mut rng = seed.rng("kills");
    let part = span / count.max(1);
    let draw = |number| LeaderKill {
        after: part * number + rng.between(part / 10, part / 2),
        down: rng.between(part / 50, part / 4),
    };
    (0..count).map(draw).collect()
}

/// Runs the plan and waits until `span` is over. Returns the nodes that were killed, in order.
pub async fn run_leader_kills(cluster: &mut Cluster, kills: &[LeaderKill], span: Duration) -> Vec<usize> {
    let started = Instant::now();
    let mut killed = Vec::new();
    for kill in kills {
        sleep_until(started + kill.after).await;
        let leader = cluster.leader().await;
        let pid = cluster.pid(leader);
        cluster.kill(leader);
        let died = Instant::now();
        print_line(&format!("{:>6.2} s  killed the leader: node {leader}, pid {pid:?}", seconds(started)));
        sleep_until(died + kill.down).await;
        cluster.spawn(leader);
        cluster.wait_ready_of(leader).await;
        print_line(&format!(
            "{:>6.2} s  node {leader} is back, pid {:?}",
            seconds(started),
            cluster.pid(leader)
        ));
        killed.push(leader);
    }
    sleep_until(started + span).await;
    killed
}

impl fmt::Display for LeaderKill {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "kill -9 of the leader at {:?}, down for {:?}", self.after, self.down)
    }
}

fn seconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64()
}

#[allow(clippy::print_stderr, reason = "the test harness shows it when the test fails")]
fn print_line(line: &str) {
    eprintln!("{line}");
}

/// Plans to kill the leader, another node and a worker, and to stop each until its leases have expired. The six faults
/// occur in random order and one at a time, so that a majority always runs.
pub fn plan_process_faults(seed: Seed, past_a_workers_lease: Duration) -> Vec<ProcessFault> {
    let mut rng = seed.rng("strikes");
    let mut faults = Vec::new();
    for target in [Target::Leader, Target::Holder, Target::Worker] {
        for action in [Action::Killed, Action::Stopped] {
            let least = match (action, target) {
                (Action::Killed, _) => Duration::from_millis(100),
                (Action::Stopped, Target::Worker) => past_a_workers_lease,
                (Action::Stopped, _) => PAST_A_NODES_LEASE,
            };
            let after = rng.between(Duration::from_millis(500), Duration::from_millis(2_500));
            let lasts = rng.between(least, least + Duration::from_secs(1));
            faults.push(ProcessFault { after, target, action, lasts });
        }
    }
    for last in (1..faults.len()).rev() {
        faults.swap(last, rng.below(last as u64 + 1) as usize);
    }
    faults
}

/// Runs the faults one after another. `calls` returns the calls that have arrived, to find the busiest node.
pub async fn run_process_faults(
    cluster: &mut Cluster,
    workers: &mut Workers,
    calls: impl Fn() -> Vec<Call>,
    faults: &[ProcessFault],
) {
    for (number, fault) in faults.iter().enumerate() {
        sleep(fault.after).await;
        match fault.target {
            Target::Worker => fail_worker(cluster, workers, number % workers.count(), fault).await,
            Target::Leader => {
                let leader = cluster.leader().await;
                fail_node(cluster, leader, fault).await;
            }
            Target::Holder => {
                let holder = holder(cluster, &calls()).await;
                fail_node(cluster, holder, fault).await;
            }
        }
    }
}

async fn fail_node(cluster: &mut Cluster, node: usize, fault: &ProcessFault) {
    print_line(&format!("node {node}: {fault}"));
    match fault.action {
        Action::Killed => {
            cluster.kill(node);
            sleep(fault.lasts).await;
            cluster.spawn(node);
        }
        Action::Stopped => {
            cluster.pause(node);
            sleep(fault.lasts).await;
            cluster.resume(node);
        }
    }
    cluster.wait_ready_of(node).await;
}

async fn fail_worker(cluster: &Cluster, workers: &mut Workers, worker: usize, fault: &ProcessFault) {
    print_line(&format!("worker {worker}: {fault}"));
    match fault.action {
        Action::Killed => {
            workers.kill(worker);
            sleep(fault.lasts).await;
            workers.start(cluster, worker);
        }
        Action::Stopped => {
            workers.pause(worker);
            sleep(fault.lasts).await;
            workers.resume(worker);
        }
    }
}

/// Returns the node, other than the leader, that sent most of the latest calls.
async fn holder(cluster: &mut Cluster, calls: &[Call]) -> usize {
    let leader = cluster.leader().await;
    let recent = &calls[calls.len().saturating_sub(RECENT)..];
    let mut best = None;
    for node in cluster.node_numbers().filter(|node| *node != leader) {
        let id = cluster.status(node).await.map_or(String::new(), |view| view["node"].to_string());
        let count = recent.iter().filter(|call| call.node == id).count();
        best = best.max(Some((count, node)));
    }
    best.map_or(leader, |(_, node)| node)
}

impl fmt::Display for ProcessFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            Action::Killed => "killed",
            Action::Stopped => "stopped",
        };
        write!(
            out,
            "the {:?} is {action} for {:?}, {:?} after the one before",
            self.target, self.lasts, self.after
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_killed_leader_restarts_before_the_next_kill() {
        for seed in 0..100 {
            let kills = plan_leader_kills(Seed(seed), Duration::from_secs(90), 5);
            assert_eq!(kills.len(), 5);
            for pair in kills.windows(2) {
                assert!(pair[0].after + pair[0].down < pair[1].after, "seed {seed}: {pair:?}");
            }
            assert_eq!(kills, plan_leader_kills(Seed(seed), Duration::from_secs(90), 5), "seed {seed}");
        }
    }

    #[test]
    fn each_process_fault_occurs_once_and_stops_outlast_leases() {
        let past = Duration::from_secs(3);
        for seed in 0..50 {
            let faults = plan_process_faults(Seed(seed), past);
            for target in [Target::Leader, Target::Holder, Target::Worker] {
                for action in [Action::Killed, Action::Stopped] {
                    let of_it = |fault: &&ProcessFault| (fault.target, fault.action) == (target, action);
                    assert_eq!(faults.iter().filter(of_it).count(), 1, "seed {seed}");
                }
            }
            let stops = faults.iter().filter(|fault| fault.action == Action::Stopped);
            assert!(stops.into_iter().all(|stop| stop.lasts >= past), "seed {seed}: {faults:?}");
        }
    }
}
