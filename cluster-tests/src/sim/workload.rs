//! The clients and workers of a run.
//!
//! ```text
//!   clients: create resources ── operations, one after another ── resume queues ── only reads
//!   workers: lease ── work ── report a result …              at the end of the run without errors
//!   racers:  wait for a fault ── send a request in the milliseconds before it
//!   backups: of a random node, now and then
//! ```
//! [`names`] has the names of all resources, [`generators`] creates definitions, `operations`, `administration` and
//! `pings` choose the requests, and [`coverage`] lists what a sweep must reach.

mod administration;
mod client;
pub mod coverage;
pub mod generators;
pub mod names;
mod operations;
mod pings;
mod racer;
mod sentinels;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::api_network::ApiNetwork;
use super::clock::SimTime;
use super::retrying_client::RetryingClient;
use super::worker::Worker;
use crate::seed::{Rng, Seed};
use client::Client;
pub use coverage::WANTED;
pub use racer::FAULT_ANNOUNCED;
use racer::Racer;

/// All clients and workers of a run.
pub struct Workload {
    tasks: JoinSet<()>,
    over: Arc<AtomicBool>,
    fault_nears: Arc<Notify>,
}

/// The phases of a run, as clients and workers see them.
#[derive(Clone)]
pub struct Phases {
    /// The true time.
    pub time: SimTime,
    /// When clients stop writing, in virtual milliseconds.
    pub quiet_from: u64,
    over: Arc<AtomicBool>,
}

/// Number of clients.
const CLIENTS: usize = 3;
/// Number of workers. There are more workers than queues, so that some compete.
const WORKERS: usize = 7;
/// Number of clients whose requests race with faults.
const RACERS: usize = 3;
/// How long clients and workers may take to finish when the run ends.
const LAST: Duration = Duration::from_secs(10);

/// Starts all clients and workers. Clients stop writing at `quiet_from`.
#[must_use]
pub fn start(seed: Seed, api_network: &ApiNetwork, time: SimTime, quiet_from: u64) -> Workload {
    let (mut tasks, over) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
    let phases = Phases { time, quiet_from, over: Arc::clone(&over) };
    let client = |number: usize, what: &str| {
        RetryingClient::new(number, seed.rng(&format!("{what} {number}")), api_network.clone())
    };
    for number in 0..CLIENTS {
        tasks.spawn(Client::new(client(number, "client"), phases.clone()).run());
    }
    for number in CLIENTS..CLIENTS + WORKERS {
        let queue = names::QUEUES[number % names::QUEUES.len()];
        tasks.spawn(Worker::new(client(number, "worker"), queue, phases.clone()).run());
    }
    let fault_nears = Arc::new(Notify::new());
    for number in CLIENTS + WORKERS..CLIENTS + WORKERS + RACERS {
        tasks.spawn(Racer::new(client(number, "racer"), phases.clone(), Arc::clone(&fault_nears)).run());
    }
    tasks.spawn(sentinels::create(client(CLIENTS + WORKERS + RACERS, "sentinels"), phases.clone()));
    tasks.spawn(take_backups(seed.rng("backups"), api_network.clone(), phases));
    Workload { tasks, over, fault_nears }
}

/// Takes a backup of a random node about once a minute. A node may refuse because of a fault.
async fn take_backups(mut rng: Rng, api_network: ApiNetwork, phases: Phases) {
    loop {
        let at = phases.time.moment() + 5_000 + rng.below(100_000);
        if at >= phases.quiet_from {
            return;
        }
        tokio::time::sleep(Duration::from_millis(at - phases.time.moment())).await;
        let node = rng.below(api_network.count() as u64) as usize;
        let _ = api_network.take_backup(node, LAST).await;
    }
}

impl Workload {
    /// Tells the racers that a fault begins after [`FAULT_ANNOUNCED`].
    pub fn announce_fault(&self) {
        self.fault_nears.notify_waiters();
    }

    /// Waits until their current requests have ended, then aborts them.
    pub async fn end(mut self) {
        self.over.store(true, Ordering::Relaxed);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(LAST, all).await.is_err() {
            self.tasks.shutdown().await;
        }
    }
}

impl Phases {
    /// Returns whether the run has ended.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Returns whether clients have stopped writing.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.time.moment() >= self.quiet_from
    }
}
