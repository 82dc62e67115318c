//! `campanile serve`: starts a node from its configuration, and stops it in order.
//!
//! ```text
//!   config ─> ports ─> consensus (log, ledger, snapshots) ─> services (API, leader, dispatch) ─> signal ─> stop
//! ```
//! The ports are opened first, because that fails most often. The API port serves health checks from then on. This
//! module only connects the parts; it knows nothing about schedules.
//!
//! Exit code 2 means that the configuration or the machine needs a fix, which one line describes. Exit code 1 means
//! that a running node had to stop.

mod certificates;
mod clock_skew;
mod error;
mod fitness_view;
mod greeting;
mod metrics_snapshot;
mod node;
mod oidc;
mod open_files;
mod ports;
mod raft_cluster;
mod readiness;
pub mod services;
mod systemd;
mod test_segment_size;
mod tzdata;

use std::process::ExitCode;
use std::time::Duration;

use crate::config::{self, LoadedConfig, ServeArgs};
use crate::telemetry;
use error::ServeError;

/// How long remaining tasks may take to end once the node has stopped.
const QUIET_WITHIN: Duration = Duration::from_millis(500);

/// Runs a node until it receives a signal or must stop.
#[allow(
    clippy::print_stderr,
    reason = "the reason for the exit belongs on the terminal, whatever the log settings are"
)]
pub fn serve(args: &ServeArgs) -> ExitCode {
    match run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("error: {failure}");
            failure.exit_code()
        }
    }
}

fn run(args: &ServeArgs) -> Result<(), ServeError> {
    let LoadedConfig { config, warnings } =
        config::load(args).map_err(|errors| ServeError::Usage(errors.to_string()))?;
    telemetry::start(&config.log);
    for warning in warnings {
        tracing::warn!(warning);
    }
    config.tzdata_dir.as_deref().map(tzdata::install).transpose()?;
    let runtime = runtime()?;
    let ended = runtime.block_on(node::run(config, args));
    // Nothing must be logged after the reason, which is the last line. The wait is short because a thread that waits
    // for a hanging disk must not keep the process alive.
    runtime.shutdown_timeout(QUIET_WITHIN);
    ended
}

/// Creates the async runtime. It has at least two workers, even on one core, because planning a large tick blocks one
/// of them and heartbeats must continue.
fn runtime() -> Result<tokio::runtime::Runtime, ServeError> {
    let workers = std::thread::available_parallelism().map_or(2, usize::from).max(2);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .thread_name("campanile")
        .enable_all()
        .build()
        .map_err(|error| {
            ServeError::Usage(format!("cannot start threads ({error}): raise the process limit of this user"))
        })
}
