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

mod clock_skew;
mod fitness_view;
mod metrics_snapshot;
mod node;
mod oidc;
mod open_files;
mod ports;
mod raft_cluster;
pub mod services;
mod systemd;
mod test_segment_size;
mod tzdata;

use std::process::ExitCode;
use std::time::Duration;

use campanile_client::outgoing::error_chain;
use campanile_process::telemetry;
use campanile_raft::StartError;
use campanile_storage::StorageError;

use crate::config::{self, LoadedConfig, ServeArgs};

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

/// The reason why a node does not run, which also determines the exit code. Each text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum ServeError {
    /// The configuration or the machine needs a fix first. Exit code 2.
    #[error("{0}")]
    Usage(String),
    /// The node was running or starting, and had to stop. Exit code 1.
    #[error("this node stopped: {0}")]
    Fatal(String),
}

impl ServeError {
    fn exit_code(&self) -> ExitCode {
        match self {
            Self::Usage(_) => ExitCode::from(2),
            Self::Fatal(_) => ExitCode::from(1),
        }
    }
}

impl From<StartError> for ServeError {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Storage(failure) => failure.into(),
            StartError::Configuration(_)
            | StartError::OtherCluster { .. }
            | StartError::Prerelease(_)
            | StartError::OutdatedPeer(_)
            | StartError::Restore(_)
            | StartError::Removed
            | StartError::Format(_) => Self::Usage(error_chain(&error)),
            StartError::Consensus(_) => Self::Fatal(error_chain(&error)),
        }
    }
}

impl From<StorageError> for ServeError {
    fn from(error: StorageError) -> Self {
        Self::Usage(error_chain(&error))
    }
}
