//! `campanile demo`: runs three nodes with the schedules of a crontab, and a receiver that prints each delivery.
//! A worker runs some sample commands, so that the dashboard has outputs and a failure.
//!
//! ```text
//!   setup (directory, ports, crontab) ─> 3 node processes ─> leader watch ─> import ─> runner: receiver ─> scoreboard ─> output
//! ```
//! The nodes are separate processes of the same binary, so killing one is a realistic test. The scoreboard uses only
//! what the receiver got. At the end, all processes are stopped and all data is removed.

mod leader_watch;
mod node_process;
mod output;
mod receiver;
mod runner;
mod scoreboard;
mod setup;
mod worker;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use campanile_core::primitives::time::Span;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use campanile_cli::DemoArgs;
use campanile_cli::importers::{Import, Severity};
use campanile_client::{ApiRequest, Client};
use campanile_server::clock::Clock;
use node_process::Node;
use runner::{DemoOptions, DemoRunner};
use scoreboard::Scoreboard;
use setup::Dir;
use worker::Worker;

/// How long the nodes may take to elect a leader. A busy machine can need several seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a run that did not arrive is missing. It covers the lease of a killed node (2 s for the attempt and
/// 10 s to report it), the pause before the retry, and the delivery.
const MISSING_AFTER: Span = Span::from_secs(18);

/// Runs the demo. Returns exit code 1 if a run was missing or duplicated.
#[allow(clippy::print_stderr, reason = "the reason for the exit belongs on the terminal")]
pub(crate) fn run(args: &DemoArgs) -> ExitCode {
    let result = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start threads")
        .and_then(|runtime| runtime.block_on(show(args)));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the demo until it ends or is stopped. Dropping the local variables ends the nodes and then removes the
/// directory.
async fn show(args: &DemoArgs) -> Result<bool> {
    let stop = on_signal()?;
    let dir = Dir::make(args.keep)?;
    let runner = tokio::select! {
        biased;
        () = stop.cancelled() => return Ok(true),
        runner = prepare(args, &dir) => runner?,
    };
    output::print_header();
    let options = DemoOptions { kill_leader_after: args.kill_leader_after, end_after: args.ends_after };
    let clean = runner.run(options, stop).await?;
    let summary = if clean { "no run is missing or duplicated" } else { "a run is missing or duplicated" };
    let data = if args.keep { "the data directory is kept" } else { "all data is removed" };
    output::headline(&format!("finished: {summary}; {data}"));
    Ok(clean)
}

/// Returns a token that is cancelled by Ctrl-C, SIGTERM, or when the terminal is closed.
fn on_signal() -> Result<CancellationToken> {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    let stop = CancellationToken::new();
    for kind in kinds {
        let (mut signal, stop) = (signal(kind).context("cannot listen for signals")?, stop.clone());
        tokio::spawn(async move {
            signal.recv().await;
            stop.cancel();
        });
    }
    Ok(stop)
}

async fn prepare(args: &DemoArgs, dir: &Dir) -> Result<DemoRunner> {
    let clock = Clock::system();
    let (receiver, arrivals) = receiver::start(clock).await.context("cannot open a port for the receiver")?;
    let import = setup::import(args.crontab.as_deref(), &format!("http://{receiver}/run"), clock.now())?;
    let mut nodes = setup::nodes(&dir.path, args.port)?;
    for node in &mut nodes {
        node.start().context("cannot start a node")?;
    }
    print_nodes(dir, &nodes, &receiver.to_string());
    let apis: Vec<String> = nodes.iter().map(|node| node.api.clone()).collect();
    let mut leader = leader_watch::start(&apis, dir.token.as_deref())?;
    wait_for_leader(&mut leader, &mut nodes).await?;
    leader.mark_changed();
    let client = leader_watch::client(&apis, dir.token.as_deref(), Duration::from_secs(10))?;
    let worker = Worker::start(&dir.path, &apis).context("cannot start the worker")?;
    output::print_line(&format!("  worker    pid {:<8} runs commands", worker.pid()));
    put(&client, &import).await?;
    if args.crontab.is_none() {
        let count = worker::put_commands(&client).await?;
        output::print_line(&format!(
            "{count} commands added. One fails on purpose: the dashboard shows why."
        ));
    }
    output::print_line("Press Ctrl-C to stop the nodes and remove their data.");
    let scoreboard = Scoreboard::new(scheduled_times(&import)?, MISSING_AFTER);
    Ok(DemoRunner::new(worker, nodes, scoreboard, clock, arrivals, leader))
}

fn print_nodes(dir: &Dir, nodes: &[Node], receiver: &str) {
    let sign_in = dir.token.as_ref().map(|token| format!("/#token={token}")).unwrap_or_default();
    output::print_line(&format!("Dashboard: {}{sign_in}    (every node serves it)", nodes[0].api));
    if dir.token.is_some() {
        let file = dir.path.join(node_process::TOKEN);
        output::print_line(&format!("For the command line: export CAMPANILE_TOKEN_FILE={}", file.display()));
    }
    output::print_line(&format!("Data and logs are in {}", dir.path.display()));
    for node in nodes {
        let pid = node.pid().unwrap_or_default();
        output::print_line(&format!("  node {}    pid {pid:<8} {}", node.number, node.api));
    }
    output::print_line(&format!("  receiver               http://{receiver}    prints each webhook below"));
}

async fn wait_for_leader(
    leader: &mut tokio::sync::watch::Receiver<Option<leader_watch::LeaderInfo>>,
    nodes: &mut [Node],
) -> Result<()> {
    let since = Instant::now();
    while leader.borrow().is_none() {
        for node in nodes.iter_mut() {
            if let Some((_, status)) = node.ended() {
                bail!(
                    "node {} exited immediately ({status}). The end of its log:\n{}",
                    node.number,
                    node.log_tail()
                );
            }
        }
        if since.elapsed() > ELECTION_TIMEOUT {
            bail!(
                "no leader was elected within {ELECTION_TIMEOUT:?}. The end of the log of node 1:\n{}",
                nodes[0].log_tail()
            );
        }
        // The timeout lets this loop check for dead nodes while there is no leader.
        let _ = tokio::time::timeout(Duration::from_millis(50), leader.changed()).await;
    }
    Ok(())
}

async fn put(client: &Client, import: &Import) -> Result<()> {
    for found in &import.schedules {
        let call = ApiRequest::put(found.draft.path(), found.draft.to_json());
        client.send(&call).await.with_context(|| format!("line {}: {}", found.line, found.source))?;
    }
    output::print_line(&format!(
        "{} schedules imported from a crontab. Notes from the importer:",
        import.schedules.len()
    ));
    for remark in import.diagnostics.iter().filter(|remark| remark.severity != Severity::Info) {
        output::print_wrapped(&format!("line {}: {}", remark.line, remark.detail));
    }
    Ok(())
}

fn scheduled_times(
    import: &Import,
) -> Result<Vec<(String, campanile_core::recurrence::occurrences::Occurrences)>> {
    let with_times = |found: &campanile_cli::importers::ImportedSchedule| {
        Ok((found.draft.name.to_string(), setup::series(&found.draft)?))
    };
    import.schedules.iter().map(with_times).collect()
}
