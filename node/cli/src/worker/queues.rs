//! Works on the queues of a worker until it is stopped.
//!
//! The first signal drains, the second kills the commands, the third exits.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use campanile_client::worker::{Options, Worker, WorkerStats};
use campanile_client::{Client, Error};
use campanile_process::signals::Signals;
use futures_util::future::join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use super::adopt::Adopter;
use super::dispatch::Dispatcher;
use super::messages::Settings;
use super::shutdown::ShutdownSignals;
use super::spawner::Spawner;
use super::tree::Reaper;
use super::{platform, spool};
use crate::terminal::error::{CliError, ExitStatus};

/// Maximum delay of the exit while supervisors store and print the last outputs. They may end with the worker.
const LAST_OUTPUTS: Duration = Duration::from_secs(60);

/// What a worker does.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) client: Client,
    pub(super) queues: Vec<Options>,
    pub(super) namespaces: Vec<String>,
    pub(super) is_permanent: bool,
    pub(super) has_auto_ttl: bool,
    /// True if a signal leaves the commands to their supervisors.
    pub(super) detaches: bool,
    /// Commands that still run this long after the start of the shutdown are stopped.
    pub(super) drain_within: Option<Duration>,
    pub(super) settings: Settings,
}

/// Runs the firings of all queues until a signal, or until `shutdown` says so.
/// Returns the error of a queue that cannot be used, or of a command that cannot be started. Fails without a
/// message if a command was stopped before its end.
pub(super) async fn work(plan: Plan, shutdown: &ShutdownSignals) -> Result<(), CliError> {
    let workers = workers(&plan)?;
    platform::check_process_list()?;
    if let Some(directory) = &plan.settings.spool
        && let Err(error) = spool::prepare(directory)
    {
        let spool = directory.display();
        tracing::warn!(%spool, %error, "results are kept only in memory: set --spool to a writable directory");
    }
    let slots: usize = plan.queues.iter().map(|options| options.concurrency).sum();
    let spawner = Arc::new(Spawner::new(&plan.client, plan.settings.clone())?);
    let (reaper, signals) = (Reaper::new()?, handle_signals(&plan, shutdown)?);
    let queues: Vec<&str> = plan.queues.iter().map(|options| options.queue.as_str()).collect();
    let concurrency = slots / queues.len();
    tracing::info!(
        queues = queues.join(", "),
        concurrency,
        cgroups = spawner.has_cgroups(),
        "worker started"
    );
    log_unusual_umask();
    let running = async {
        spawner.prepare().await;
        let done = join_all(
            workers.iter().zip(queues).map(|(worker, queue)| run(worker, queue, &spawner, shutdown)),
        )
        .await;
        shutdown.finishing.close();
        if !shutdown.detach.is_cancelled() && timeout(LAST_OUTPUTS, shutdown.finishing.wait()).await.is_err()
        {
            tracing::warn!(outputs = shutdown.finishing.len(), "the last outputs are not archived yet");
        }
        done
    };
    let done = tokio::select! {
        biased;
        () = signals => return Err(CliError::AlreadyReported(ExitStatus::Failed)),
        done = running => done,
        never = limit_drain(plan.drain_within, shutdown) => match never {},
        never = reap(reaper) => match never {},
    };
    let (mut settled, mut unsettled) = (0, 0);
    for totals in done {
        let totals = totals?;
        settled += totals.settled;
        unsettled += totals.lost;
    }
    tracing::info!(settled, unsettled, "worker stopped");
    if let Some(why) = shutdown.spawn_error() {
        return Err(CliError::failed(why, "fix the command, then start the worker again"));
    }
    if shutdown.has_interrupted() { Err(CliError::AlreadyReported(ExitStatus::Failed)) } else { Ok(()) }
}

/// Commands inherit the umask, so an imported crontab line can create files with other permissions than under cron.
fn log_unusual_umask() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let umask = status.lines().find_map(|line| line.strip_prefix("Umask:")).map(str::trim);
    if let Some(umask) = umask.filter(|umask| *umask != "0022") {
        tracing::info!(umask, "commands inherit this umask, while cron usually has 0022");
    }
}

fn workers(plan: &Plan) -> Result<Vec<Worker>, Error> {
    let worker = |options: &Options| {
        let worker = Worker::new(plan.client.with_timeout(plan.client.timeout()), options.clone())?;
        let worker = if plan.has_auto_ttl { worker.with_auto_ttl() } else { worker };
        let worker = worker.with_privileges(plan.settings.program.is_privileged());
        Ok(worker.with_namespaces(&plan.namespaces).with_permanence(plan.is_permanent))
    };
    plan.queues.iter().map(worker).collect()
}

/// Runs the firings of one queue. If the queue cannot be used, stops the others too.
async fn run(
    worker: &Worker,
    queue: &str,
    spawner: &Arc<Spawner>,
    shutdown: &ShutdownSignals,
) -> Result<WorkerStats, Error> {
    let adopter = Arc::new(Adopter::new(spawner.clone(), queue.to_owned(), worker.attempts().clone()));
    adopter.scan_at_start().await;
    let dispatcher = Arc::new(Dispatcher {
        spawner: spawner.clone(),
        adopter: adopter.clone(),
        shutdown: shutdown.clone(),
    });
    let done = tokio::select! {
        biased;
        done = worker.serve(|grant, entry| Box::pin(dispatcher.clone().run(grant, entry)), &shutdown.stop) => done,
        never = adopter.watch() => match never {},
    };
    // A worker that detaches is about to be replaced, and should get the firings for its name meanwhile.
    if !shutdown.detach.is_cancelled() {
        worker.sign_off().await;
    }
    done
}

/// Listens for signals. The future follows them, and returns after the third.
fn handle_signals(plan: &Plan, shutdown: &ShutdownSignals) -> std::io::Result<impl Future<Output = ()>> {
    // SIGHUP keeps its effect under `nohup`, and on a node in the same process.
    let drains_on_hangup = !platform::ignores_hangup() && !plan.settings.ends_with_worker;
    let mut hangup = drains_on_hangup.then(|| signal(SignalKind::hangup())).transpose()?;
    let mut signals = Signals::listen()?;
    Ok(async move {
        let mut count = 0;
        loop {
            let signal = tokio::select! {
                signal = signals.received() => signal,
                // A terminal that closes can send it twice, and must not kill commands.
                Some(()) = async { hangup.as_mut()?.recv().await }, if count == 0 => "SIGHUP",
            };
            count += 1;
            shutdown.stop.cancel();
            match count {
                _ if plan.detaches => {
                    tracing::info!(signal, "detaching: no new firings, running commands continue");
                    shutdown.detach.cancel();
                }
                1 => tracing::info!(
                    signal,
                    "draining: no new firings, waiting for running commands (a second signal kills them)"
                ),
                2 => {
                    tracing::info!(signal, "killing the commands; only those with retries start again");
                    shutdown.orders.kill.cancel();
                }
                _ => return tracing::info!(signal, "exiting"),
            }
        }
    })
}

/// Stops the commands `drain_within` after the shutdown has begun.
async fn limit_drain(drain_within: Option<Duration>, shutdown: &ShutdownSignals) -> Infallible {
    shutdown.stop.cancelled().await;
    if let Some(limit) = drain_within {
        sleep(limit).await;
        if !shutdown.running.is_empty() {
            tracing::warn!(
                "drain timeout reached: stopping the commands; only those with retries start again"
            );
        }
        shutdown.orders.terminate.cancel();
    }
    std::future::pending().await
}

/// Collects children that have ended. As process 1 of a container, the worker also gets all orphans.
async fn reap(mut reaper: Reaper) -> Infallible {
    loop {
        Reaper::reap(|_, _| {});
        reaper.changed().await;
    }
}
