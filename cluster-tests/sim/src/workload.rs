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
mod bad_worker;
pub mod coverage;
pub mod fleet;
pub mod generators;
pub mod names;
mod operations;
mod pings;
pub mod plain;
pub mod pool;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use campanile_testkit::seed::{Rng, Seed};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use self::bad_worker::BadWorker;
use self::names::{SENTINEL_RECIPIENT, SENTINELS};
use self::operations::{Known, Operation};
use super::api_network::ApiNetwork;
use super::clock::SimTime;
use super::history::CallResult;
use super::retrying_client::{Request, RetryingClient};
use super::worker::{self, REAL_WORKERS};

pub use coverage::WANTED;

/// All clients and workers of a run.
pub struct Workload {
    tasks: JoinSet<()>,
    over: Arc<AtomicBool>,
    fault_announced: Arc<Notify>,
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

const CLIENTS: usize = 3;
/// Number of bad workers. There are more of them than queues, so that some compete.
const WORKERS: usize = 7;
/// Number of clients whose requests race with faults.
const RACERS: usize = 3;
/// How long clients and workers may take to finish when the run ends.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts all clients and workers. Clients stop writing at `quiet_from`.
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
        tasks.spawn(BadWorker::new(client(number, "worker"), queue, phases.clone()).run());
    }
    let fault_announced = Arc::new(Notify::new());
    for number in CLIENTS + WORKERS..CLIENTS + WORKERS + RACERS {
        tasks.spawn(Racer::new(client(number, "racer"), phases.clone(), Arc::clone(&fault_announced)).run());
    }
    tasks.spawn(create_sentinels(client(CLIENTS + WORKERS + RACERS, "sentinels"), phases.clone()));
    let first = CLIENTS + WORKERS + RACERS + 1;
    tasks.spawn(create_queued(client(first, "pool"), phases.clone()));
    tasks.spawn(pool::run_bad(client(first + 1, "pool"), phases.clone()));
    for (number, worker) in (first + 2..).zip(REAL_WORKERS) {
        tasks.spawn(worker.run(number, seed.rng(worker.name), api_network.clone(), phases.clone()));
    }
    tasks.spawn(plain::create(client(first + 2 + REAL_WORKERS.len(), "plain"), phases.clone()));
    let first = first + 3 + REAL_WORKERS.len();
    tasks.spawn(fleet::set_timers(client(first, "fleet"), phases.clone()));
    for (number, name) in (first + 1..).zip(fleet::WORKERS) {
        tasks.spawn(fleet::work(client(number, "fleet"), name, phases.clone()));
    }
    tasks.spawn(take_backups(seed.rng("backups"), api_network.clone(), phases));
    Workload { tasks, over, fault_announced }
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
        let _ = api_network.take_backup(node, FINISH_TIMEOUT).await;
    }
}

impl Workload {
    /// Tells the racers that a fault begins after [`FAULT_ANNOUNCED`].
    pub fn announce_fault(&self) {
        self.fault_announced.notify_waiters();
    }

    /// Waits until their current requests have ended, then aborts them.
    pub async fn end(mut self) {
        self.over.store(true, Ordering::Relaxed);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(FINISH_TIMEOUT, all).await.is_err() {
            self.tasks.shutdown().await;
        }
    }
}

impl Phases {
    /// Returns whether the run has ended.
    pub fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Returns whether clients have stopped writing.
    pub fn is_quiet(&self) -> bool {
        self.time.moment() >= self.quiet_from
    }
}

/// A client that runs one operation after another, retries them, and sometimes misuses the API.
struct Client {
    client: RetryingClient,
    phases: Phases,
    known: Known,
}

/// When the first client starts, in milliseconds: before there is a leader.
const START_BETWEEN: (u64, u64) = (500, 4_000);
/// How long before the end of the writes it resumes the queues, in milliseconds.
const RESUME_QUEUES_BEFORE: u64 = 4_000;

impl Client {
    fn new(client: RetryingClient, phases: Phases) -> Self {
        Self { client, phases, known: Known::default() }
    }

    async fn run(mut self) {
        self.client.pause(START_BETWEEN.0, START_BETWEEN.1).await;
        self.open().await;
        while self.phases.time.moment() + RESUME_QUEUES_BEFORE < self.phases.quiet_from {
            let operations = operations::draw(&mut self.client.rng, &self.known, self.phases.time.now());
            for operation in operations {
                let request = match operation {
                    Operation::Send(request) => Some(request),
                    Operation::CancelLatest => self.known.cancel_latest(),
                    Operation::DismissIncident => Some(self.known.dismiss_incident(&mut self.client.rng)),
                };
                if let Some(request) = request {
                    self.do_one(request).await;
                }
            }
            self.client.pause(50, 1_200).await;
        }
        self.close().await;
        while !self.phases.is_over() {
            let read = operations::read(&mut self.client.rng, &self.known);
            self.do_one(read).await;
            self.client.pause(200, 3_000).await;
        }
    }

    /// Creates the queues, calendars and secrets first, because schedules refer to them.
    async fn open(&mut self) {
        let now = self.phases.time.now();
        let number = self.client.number;
        let mut puts = vec![(
            "queues",
            names::QUEUES[number % names::QUEUES.len()],
            generators::limits(&mut self.client.rng),
        )];
        if let Some(name) = names::CALENDARS.get(number) {
            puts.push(("calendars", name, generators::calendar(&mut self.client.rng, now)));
        }
        if let Some(name) = names::SECRETS.get(number) {
            puts.push(("secrets", name, operations::secret(&mut self.client.rng)));
        }
        for (kind, name, body) in puts {
            self.do_one(Request::with("PUT", format!("/v1/{kind}/{name}"), body)).await;
        }
    }

    /// Resumes all queues and workers, because a paused queue would never be drained.
    async fn close(&mut self) {
        let queues = names::QUEUES.iter().map(|queue| format!("/v1/queues/{queue}"));
        for path in queues.chain((0..WORKERS).map(administration::worker_path)) {
            let request = Request::with("POST", format!("{path}/resume"), json!({}));
            if !self.phases.is_quiet() {
                self.do_one(request).await;
            }
        }
    }

    async fn do_one(&mut self, request: Request) {
        if request.method == "GET" {
            let within = self.client.draw_timeout();
            let (outcome, tag) = self.client.send(&request, None, within).await;
            return self.known.learn(&request.path, &outcome, tag);
        }
        // A write without a key is allowed, but never retried. The secret URL of a ping takes no key.
        if self.client.rng.percent(5) || request.path.starts_with("/ping/") {
            let within = self.client.draw_timeout();
            let (outcome, tag) = self.client.send(&request, None, within).await;
            return self.known.learn(&request.path, &outcome, tag);
        }
        let key = self.client.key();
        let (outcome, tag) = self.client.send_until_final(&request, Some(key.clone())).await;
        self.known.learn(&request.path, &outcome, tag);
        if matches!(outcome, CallResult::Ok(..)) && self.client.rng.percent(6) {
            self.repeats(request, key).await;
        }
    }

    /// Repeats an answered request, or sends another request with the same key.
    async fn repeats(&mut self, request: Request, key: String) {
        let request =
            if self.client.rng.percent(40) { operations::with_other_body(request) } else { request };
        self.client.pause(1, 20_000).await;
        if !self.phases.is_quiet() {
            let within = self.client.draw_timeout();
            drop(self.client.send(&request, Some(key), within).await);
        }
    }
}

/// How long before its start a fault is announced. A forwarded write takes about that long.
pub const FAULT_ANNOUNCED: Duration = Duration::from_millis(10);
/// Longer than a node keeps retrying a forwarded write.
const RACER_TIMEOUT: Duration = Duration::from_secs(12);
/// The schedule for triggers and timers, and the one for pings. No other client changes them.
const RACED_JOB: &str = "/v1/schedules/races/job";
const RACED_PING_JOB: &str = "/v1/schedules/races/watched";

/// A client whose requests are in flight when a fault begins. A node then does not learn the result of a write that it
/// has forwarded, and repeats it. Random times would rarely meet these few milliseconds.
///
/// Each request has a mark of its own, which its effect shows in the ledger.
struct Racer {
    client: RetryingClient,
    phases: Phases,
    fault_announced: Arc<Notify>,
}

impl Racer {
    const fn new(client: RetryingClient, phases: Phases, fault_announced: Arc<Notify>) -> Self {
        Self { client, phases, fault_announced }
    }

    async fn run(mut self) {
        loop {
            let idle = self.client.rng.between(Duration::from_secs(1), Duration::from_secs(8));
            if tokio::time::timeout(idle, self.fault_announced.notified()).await.is_ok() {
                self.client.pause(0, FAULT_ANNOUNCED.as_millis() as u64).await;
            }
            if self.phases.is_quiet() {
                return;
            }
            let (request, create) = self.draw();
            let response = match self.client.rng.percent(75) {
                true => self.client.send(&request, None, RACER_TIMEOUT).await,
                false => {
                    let key = self.client.key();
                    self.client.send_until_final(&request, Some(key)).await
                }
            };
            if matches!(response.0, CallResult::Fail(404, _)) {
                self.client.send(&create, None, RACER_TIMEOUT).await;
            }
        }
    }

    /// Returns a request, and the one that creates its schedule.
    fn draw(&mut self) -> (Request, Request) {
        let rng = &mut self.client.rng;
        let create =
            |path: &str, target| Request::with("PUT", path.into(), json!({ "specs": [], "target": target }));
        let job = create(RACED_JOB, json!({ "webhook": { "url": "http://races.example/ok" } }));
        match rng.below(10) {
            0 => (
                pings::end(RACED_PING_JOB, rng),
                create(RACED_PING_JOB, json!({ "ping": { "grace": "5s" } })),
            ),
            1 => (
                Request::with(
                    "PUT",
                    format!("{RACED_JOB}/timers/{}", names::mark(rng)),
                    json!({ "delay": "1s" }),
                ),
                job,
            ),
            _ => (
                Request::with("POST", format!("{RACED_JOB}/trigger"), json!({ "payload": names::mark(rng) })),
                job,
            ),
        }
    }
}

/// Creates the sentinels: schedules that no client changes, with a recipient that accepts every message. One always
/// works, and the others do not.
///
/// An old format version or a full table can delay their creation.
async fn create_sentinels(mut client: RetryingClient, phases: Phases) {
    for (name, mut body) in sentinel_definitions() {
        // Every alert setting is explicit, so that none is inherited from defaults that clients change.
        let on = ["failed", "recovered", "missing", "slow"];
        body["notify"] = json!({ "webhook": SENTINEL_RECIPIENT, "on": on, "after_failures": 1 });
        create(&mut client, &phases, &format!("{SENTINELS}/{name}"), body).await;
    }
}

/// Creates the schedules of the two queues that no client changes.
async fn create_queued(mut client: RetryingClient, phases: Phases) {
    for (queue, definitions) in
        [(pool::QUEUE, &pool::definitions()[..]), (worker::QUEUE, &worker::definitions())]
    {
        for (name, body) in definitions {
            create(&mut client, &phases, &format!("{queue}/{name}"), body.clone()).await;
        }
    }
}

/// Tries to create a schedule until that succeeds, or clients stop writing.
async fn create(client: &mut RetryingClient, phases: &Phases, name: &str, body: Value) {
    let request = Request::with("PUT", format!("/v1/schedules/{name}"), body);
    while !phases.is_quiet() {
        let key = client.key();
        if matches!(client.send_until_final(&request, Some(key)).await.0, CallResult::Ok(..)) {
            break;
        }
        client.pause(2_000, 8_000).await;
    }
}

fn sentinel_definitions() -> [(&'static str, Value); 4] {
    let every = |period: &str| json!([{ "every": period }]);
    let call = |behavior: &str| json!({ "webhook": { "url": format!("http://{behavior}.example/{behavior}"), "timeout": "2s" } });
    let again = json!({ "max_attempts": 100, "initial": "1s", "max": "8s" });
    let all = json!({ "mode": "all", "window": "unlimited" });
    [
        ("steady", json!({ "specs": every("5s"), "target": call("ok"), "retry": again, "catch_up": all })),
        ("fails", json!({ "specs": every("30s"), "target": call("bad"), "retry": { "max_attempts": 1 } })),
        ("stuck", json!({ "specs": every("7s"), "target": call("gone"), "retry": again, "overlap": "skip" })),
        ("unserved", json!({ "specs": every("40s"), "target": { "queue": { "name": "unserved" } } })),
    ]
}
