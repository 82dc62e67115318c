//! The `campanile` command line: one binary for nodes, users and operators.
//!
//! Each module uses only those above it. Start at [`run`], which parses the arguments and calls a command.

// What a command prints: streams, errors and exit codes, tables, documents and local times.
mod terminal;
pub use terminal::error::ExitStatus;
pub use terminal::io::Io;
pub use terminal::wrap::wrap;

// What a command reads: shared flags, times, files and manifests.
mod input;
pub use input::args::DemoArgs;

// How a command reaches a cluster: contexts, sign-ins, and reading responses.
mod connection;

// Converts the jobs of cron, systemd, Kubernetes and Dkron to schedules.
pub mod importers;

// Runs the commands of schedules, each under its own supervisor process.
mod worker;
pub use worker::{DevWorker, ENV_VARIABLES, EnvVariable, WorkerArgs, main as worker, supervise_if_asked};

// One file for each command.
mod commands;
pub use commands::{CliResult, ServerCommand, command, main, print_schema, run};
