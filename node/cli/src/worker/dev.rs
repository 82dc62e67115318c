//! The worker of `campanile serve --dev --worker`, in the process of the test node.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use campanile_api::command::DEFAULT_QUEUE;
use campanile_client::worker::Options;
use campanile_client::{ApiRequest, Client};
use campanile_process::telemetry::Log;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::messages::Settings;
use super::program::Program;
use super::queues::{Plan, work};
use super::shutdown::ShutdownSignals;
use super::users::AllowedUsers;
use super::{LAST_OUTPUT, PARALLEL_COMMANDS, host_name};
use crate::terminal::error::CliError;
use crate::terminal::io::Io;

/// Duration of a lease. If the node is killed, it retries its commands this long after they started.
const TTL: Duration = Duration::from_secs(10);
/// Time between SIGTERM and SIGKILL when the node is stopped.
const GRACE: Duration = Duration::from_secs(5);
/// Time between two checks whether the node is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A worker for the queue `default` of the node in the same process.
#[derive(Debug)]
pub struct DevWorker {
    node_ended: CancellationToken,
    thread: JoinHandle<()>,
}

impl DevWorker {
    /// Starts a thread that waits until the node is ready, and then runs commands. A signal that stops the node
    /// also stops the commands. Their supervisors log as `log` says.
    pub fn start(client: Client, log: Log) -> io::Result<Self> {
        let node_ended = CancellationToken::new();
        let ended = node_ended.clone();
        let thread = thread::Builder::new().name("worker".into()).spawn(move || {
            if let Err(error) = run(client, log, &ended) {
                Io::with_process(|io| error.print(io));
            }
        })?;
        Ok(Self { node_ended, thread })
    }

    /// Stops the commands that still run, and waits until they have ended. Call it after the node has ended.
    pub fn stop(self) {
        self.node_ended.cancel();
        // The message of a panic was already printed.
        let _ = self.thread.join();
    }
}

fn run(client: Client, log: Log, node_ended: &CancellationToken) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(run_commands(client, log, node_ended));
    runtime.shutdown_timeout(LAST_OUTPUT);
    done
}

async fn run_commands(client: Client, log: Log, node_ended: &CancellationToken) -> Result<(), CliError> {
    tokio::select! {
        biased;
        () = node_ended.cancelled() => return Ok(()),
        () = node_is_ready(&client) => {}
    }
    let worker = host_name();
    let options =
        Options { concurrency: PARALLEL_COMMANDS, ttl: TTL, ..Options::new(DEFAULT_QUEUE, &worker) };
    let settings = Settings {
        worker,
        program: Program::OfSchedule(AllowedUsers(Vec::new())),
        grace: GRACE,
        prints: true,
        archive: None,
        spool: None,
        log,
        ends_with_worker: true,
    };
    let plan = Plan {
        client,
        queues: vec![options],
        namespaces: Vec::new(),
        is_permanent: false,
        has_auto_ttl: false,
        detaches: false,
        drain_within: Some(Duration::ZERO),
        settings,
    };
    let shutdown = ShutdownSignals::default();
    // Without the node no outcome can be reported, so wait only until the commands have ended.
    let commands_ended = async {
        node_ended.cancelled().await;
        shutdown.stop.cancel();
        shutdown.commands_ended().await;
    };
    tokio::select! {
        done = work(plan, &shutdown) => done,
        () = commands_ended => Ok(()),
    }
}

async fn node_is_ready(client: &Client) {
    loop {
        // Wait first: if the port belongs to another node, this node exits immediately, and the worker must not use the
        // other one.
        sleep(POLL_INTERVAL).await;
        if client.try_once(&ApiRequest::get("/readyz")).await.is_ok() {
            return;
        }
    }
}
