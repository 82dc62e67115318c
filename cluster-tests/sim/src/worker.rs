//! Runs the real worker of `node/client`, with its polling, its heartbeats, its reports and its failover between nodes.
//! Only its handler and its machine, `worker_host`, are simulated.

use std::sync::Arc;
use std::time::Duration;

use campanile_client::worker::{Job, Options, Outcome, Worker};
use campanile_client::{Client, ClientTls, Endpoint};
use campanile_testkit::seed::Rng;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::api_network::ApiNetwork;
use super::fault_schedule::FOUNDERS;
use super::history::{JobEnd, JobRun};
use super::worker_host::WorkerHost;
use super::workload::{Phases, names, plain, pool};

/// The queue of the schedules in `definitions`, and their namespace.
pub const QUEUE: &str = "real";
/// How long before the run becomes quiet the faults of the links end, in milliseconds.
const LINKS_HEAL_BEFORE: u64 = 10_000;

/// The settings of a real worker.
#[derive(Debug, Clone, Copy)]
pub struct RealWorker {
    pub name: &'static str,
    queue: &'static str,
    concurrency: usize,
    /// In seconds. `None` is the automatic ttl.
    ttl: Option<u64>,
    has_faulty_link: bool,
    /// Whether it is killed and started again, now and then.
    pub is_killed: bool,
}

/// `shared` and `killed` share their queues with bad workers, and run the schedules that clients edit, pause and cancel. The
/// last three run the jobs without policies.
pub const REAL_WORKERS: [RealWorker; 8] = {
    let fixed = RealWorker {
        name: "fixed",
        queue: QUEUE,
        concurrency: 3,
        ttl: Some(12),
        has_faulty_link: true,
        is_killed: false,
    };
    let steady = RealWorker {
        name: "steady",
        queue: plain::QUEUE,
        concurrency: 8,
        ttl: Some(60),
        has_faulty_link: false,
        ..fixed
    };
    [
        fixed,
        RealWorker { name: "auto", concurrency: 2, ttl: None, ..fixed },
        RealWorker {
            name: pool::HEALTHY,
            queue: pool::QUEUE,
            ttl: Some(20),
            has_faulty_link: false,
            ..fixed
        },
        RealWorker { name: "shared", queue: names::QUEUES[1], ttl: Some(6), ..fixed },
        RealWorker { name: "killed", queue: names::QUEUES[0], ttl: Some(5), is_killed: true, ..fixed },
        steady,
        RealWorker { name: plain::FAILING_WORKER, has_faulty_link: true, is_killed: true, ..steady },
        RealWorker { name: "late", queue: plain::LATE_QUEUE, ..steady },
    ]
};

/// Returns the schedules of [`QUEUE`], which no client changes.
pub(super) fn definitions() -> [(&'static str, Value); 4] {
    let job = |every: &str, delivery: &str, overlap: &str| {
        json!({ "specs": [{ "every": every }], "target": { "queue": { "name": QUEUE } }, "delivery": delivery,
            "overlap": overlap })
    };
    let mut with_deadline = job("13s", "at_most_once", "allow");
    with_deadline["deadline"] = "8s".into();
    [
        ("once", job("4s", "at_most_once", "allow")),
        ("once-exclusive", job("7s", "at_most_once", "skip")),
        ("exclusive", job("9s", "at_least_once", "skip")),
        ("with-deadline", with_deadline),
    ]
}

impl RealWorker {
    /// Works until the run ends. `number` is that of the worker among the clients.
    pub(super) async fn run(self, number: usize, mut rng: Rng, api_network: ApiNetwork, phases: Phases) {
        sleep(rng.between(Duration::from_secs(1), Duration::from_secs(5))).await;
        if self.queue == plain::LATE_QUEUE {
            sleep(Duration::from_millis(
                rng.below(phases.quiet_from.saturating_sub(phases.time.moment()).max(1)),
            ))
            .await;
        }
        while !phases.is_over() {
            let lifetime = rng.between(Duration::from_secs(3), Duration::from_secs(60));
            let process = Box::pin(self.run_process(number, rng.fork(), &api_network, &phases));
            if self.is_killed && !phases.is_quiet() {
                let _ = timeout(lifetime, process).await;
            } else {
                process.await;
            }
        }
    }

    async fn run_process(self, number: usize, mut rng: Rng, api_network: &ApiNetwork, phases: &Phases) {
        let faulty_until =
            if self.has_faulty_link { phases.quiet_from.saturating_sub(LINKS_HEAL_BEFORE) } else { 0 };
        // A worker with a long lease is away for up to half of it.
        let longest_partition = self.ttl.map_or(0, |ttl| ttl * 500).max(21_000);
        let host = WorkerHost::new(number, api_network.clone(), rng.fork(), faulty_until, longest_partition);
        let partitions =
            host.partitions().iter().map(|partition| (self.name, partition.start, partition.end));
        api_network.history().partitions.extend(partitions);
        let host = if self.queue == plain::QUEUE { host.without_request_faults() } else { host };
        let endpoint =
            |node| Endpoint::parse(&WorkerHost::endpoint((number + node) % FOUNDERS)).expect("a URL");
        let endpoints = (0..FOUNDERS).map(endpoint).collect();
        let options = campanile_client::Options {
            endpoints,
            token: None,
            timeout: Duration::from_secs(30),
            tls: ClientTls::default(),
        };
        let client = Client::new(options).expect("valid options").on_simulated_host(Arc::new(host));

        let mut options = Options { concurrency: self.concurrency, ..Options::new(self.queue, self.name) };
        options.ttl = self.ttl.map_or(options.ttl, Duration::from_secs);
        let worker = Worker::new(client, options).expect("valid options");
        let worker = if self.ttl.is_some() { worker } else { worker.with_auto_ttl() };

        let rng = std::sync::Mutex::new(rng);
        let handler = |job| {
            let rng = rng.lock().expect("no handler panics").fork();
            self.handle(job, rng, api_network.clone(), phases.clone())
        };
        let stop = CancellationToken::new();
        let stop_at_end = async {
            while !phases.is_over() {
                sleep(Duration::from_millis(500)).await;
            }
            stop.cancel();
        };
        let (result, ()) = tokio::join!(biased; worker.run(handler, stop.clone()), stop_at_end);
        result.unwrap_or_else(|error| panic!("worker {} has given up: {error}", self.name));
    }

    /// Works on a job. Some outlast their first lease, and some fail.
    async fn handle(self, job: Job, mut rng: Rng, api_network: ApiNetwork, phases: Phases) -> Outcome {
        let mut run = RunningJob::start(&job, api_network);
        let long = if self.queue == plain::QUEUE { plain::LONGEST_JOB } else { 15_000 };
        let longest = if rng.percent(15) && !phases.is_quiet() { long } else { 300 };
        let work = sleep(rng.between(Duration::from_millis(10), Duration::from_millis(longest)));
        tokio::select! {
            biased;
            _ = job.cancelled() => {
                run.end = JobEnd::Stopped;
                return Outcome::cancelled();
            }
            () = work => run.end = JobEnd::Finished,
        }
        if self.name != pool::HEALTHY && rng.percent(10) {
            Outcome::retry("try again")
        } else {
            Outcome::succeeded()
        }
    }
}

/// Records a job in the history, and its end when it is dropped.
struct RunningJob {
    api_network: ApiNetwork,
    position: usize,
    end: JobEnd,
}

impl RunningJob {
    fn start(job: &Job, api_network: ApiNetwork) -> Self {
        let firing = job.leased().firing.parse().expect("the id of a firing");
        let run =
            JobRun { firing, attempt: job.leased().attempt, started: api_network.moment(), ended: None };
        let mut history = api_network.history();
        let position = history.job_runs.len();
        history.job_runs.push(run);
        drop(history);
        Self { api_network, position, end: JobEnd::Killed }
    }
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        let ended = Some((self.api_network.moment(), self.end));
        // The final checks take the history away.
        if let Some(run) = self.api_network.history().job_runs.get_mut(self.position) {
            run.ended = ended;
        }
    }
}
