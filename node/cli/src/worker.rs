//! `campanile worker`: runs the commands of schedules, or one command for each firing of its queues.
//!
//! ```text
//! worker:      queues (lease, signals) ─▶ dispatch ─▶ spawner ─▶ fork_server           adopt (what others have left)
//!                                            ▲ messages                                   ▲
//! supervisor:  supervisor (heartbeats, report) ─▶ spool (result) ─────────────────────────┘
//!                  └▶ process (start, wait, stop) ─▶ program, limits, tree
//!                                                       └▶ launcher (env_file, systemd)
//! ```
//! Each command has its own supervisor process, which does not need the worker after the start.

mod adopt;
mod archive;
mod cgroup;
mod dev;
mod dispatch;
mod env;
mod fork_server;
mod launcher;
mod limits;
mod machine_shutdown;
mod manage;
mod messages;
mod os_limits;
mod platform;
mod printer;
mod process;
mod procfs;
mod program;
mod queues;
mod shutdown;
mod spawner;
mod spool;
mod supervisor;
mod tree;
mod users;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use campanile_api::command::DEFAULT_QUEUE;
use campanile_api::lease::DEFAULT_TTL;
use campanile_client::worker::Options;
use campanile_core::primitives::time::Span;
use campanile_process::telemetry::{self, Log, LogFormat};
use clap::Args;
use rustix::process::geteuid;

use crate::connection::connect_worker;
use crate::input::args::{self, Connect};
use crate::terminal::error::{self, CliError};
use crate::terminal::io::Io;
use archive::OutputArchive;
use messages::Settings;
use printer::Printer;
use program::Program;
use queues::Plan;
use shutdown::ShutdownSignals;
use users::AllowedUsers;

pub use dev::DevWorker;
pub use env::{ENV_VARIABLES, EnvVariable};
pub(crate) use manage::{WorkerCommand, run_subcommand};

/// Maximum number of commands of schedules at the same time, by default.
const PARALLEL_COMMANDS: usize = 20;

const HELP: &str = "\
Without CMD, the worker runs the command of each schedule in a shell. Standard input is the `stdin` of the
command, or the payload (JSON). A command with a user runs in the home directory of that user. To run commands as
another user than the worker's own, add --allow-user.

With CMD, the worker runs CMD for each firing, without a shell and with the payload on standard input.

Exit codes of a command: 0 succeeded, others failed. The schedule says which failures are retried (`retry` and
`retry_on`); by default, only exit code 75. If the firing is cancelled, the lease is lost or the command reaches
its timeout, all its processes receive SIGTERM, and SIGKILL after --grace.

Each command has its own supervisor process, so it continues if the worker is killed. It also continues while
the cluster cannot be reached, unless a second run could then violate its overlap policy or concurrency key.

After SIGTERM, SIGINT or SIGHUP, the worker leases no more firings and exits when its commands have ended. A second
signal kills the commands; only those with retries start again. A third signal exits immediately.";

/// Maximum delay of the exit while files are still being written.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// Arguments of `campanile worker`.
#[derive(Debug, Clone, Args)]
#[command(after_help = help(), args_conflicts_with_subcommands = true)]
pub struct WorkerArgs {
    /// The selected subcommand. Without one, the worker runs commands.
    #[command(subcommand)]
    pub(crate) action: Option<WorkerCommand>,
    #[command(flatten)]
    pub(crate) connect: Connect,
    /// Queue to take jobs from (repeatable)
    #[arg(short, long = "queue", value_name = "QUEUE", default_value = DEFAULT_QUEUE)]
    queues: Vec<String>,
    /// Maximum number of concurrent commands per queue [default: 20, or 1 with CMD]
    #[arg(short, long, value_name = "N", value_parser = concurrency)]
    concurrency: Option<usize>,
    /// User that commands may run as (repeatable); '*' allows everyone except root. The worker must run as root
    #[arg(long = "allow-user", value_name = "NAME", conflicts_with = "command")]
    allowed_users: Vec<String>,
    /// Take only jobs of this namespace (repeatable) [default: all namespaces that the token allows]
    #[arg(long = "namespace", value_name = "NAME", value_parser = args::segment)]
    namespaces: Vec<String>,
    /// Lease duration: if this machine is lost, its jobs are retried elsewhere after this long. With `auto`, a lease grows
    /// with the age of its job, from 6s to 60s
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = ttl)]
    ttl: Ttl,
    /// Time between SIGTERM and SIGKILL when a command is stopped
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = args::span)]
    grace: Span,
    /// Name of this worker, shown with each attempt. With `deliver: every_worker`, each name gets its own run [default:
    /// the host name]
    #[arg(long, value_name = "TEXT")]
    pub(crate) name: Option<String>,
    /// Label of this worker, such as gpu=yes, which schedules can require with --worker-label (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::pair)]
    labels: Vec<(String, String)>,
    /// Maximum time to wait for running commands after SIGTERM; then they are stopped, and only those with
    /// retries start again [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    drain_within: Option<Span>,
    /// On a signal, exit immediately and let running commands finish under their supervisors
    #[arg(long, conflicts_with = "drain_within")]
    detach: bool,
    /// Do not alert when this worker goes offline, for example because it runs in an autoscaled container
    #[arg(long)]
    ephemeral: bool,
    /// Directory that buffers results until the cluster has received them [default: spool in $STATE_DIRECTORY, or
    /// ~/.local/state/campanile/spool]
    #[arg(long, value_name = "DIR")]
    spool: Option<PathBuf>,
    /// Do not print the output of the commands; `campanile logs` still shows it
    #[arg(long)]
    quiet: bool,
    /// Directory or S3 bucket for the complete output of each attempt; the cluster keeps only the first and the last 64
    /// KiB
    #[arg(long, value_name = "DIR|s3://BUCKET/PREFIX")]
    output_archive: Option<String>,
    /// Log level (error, warn, info, debug, trace), or a filter such as info,campanile=debug
    #[arg(long, value_name = "FILTER", default_value = "info", value_parser = level)]
    log: String,
    /// Log format
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    log_format: String,
    /// Command to run for each firing, instead of the command of its schedule
    #[arg(last = true, value_name = "CMD")]
    pub(crate) command: Vec<OsString>,
}

fn help() -> String {
    let width = ENV_VARIABLES.iter().map(|variable| variable.name.len()).max().unwrap_or_default();
    let rows =
        ENV_VARIABLES.map(|EnvVariable { name, description, .. }| format!("  {name:width$}  {description}"));
    format!("{HELP}\n\nEnvironment variables of each command, with or without CMD:\n{}", rows.join("\n"))
}

fn concurrency(text: &str) -> Result<usize, String> {
    const MAX: usize = campanile_client::worker::MAX_CONCURRENCY;
    match text.parse() {
        Ok(number) if (1..=MAX).contains(&number) => Ok(number),
        _ => Err(format!("must be from 1 to {MAX}")),
    }
}

/// The value of `--ttl`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ttl {
    Fixed(Span),
    Auto,
}

fn ttl(text: &str) -> Result<Ttl, String> {
    match text {
        "auto" => Ok(Ttl::Auto),
        _ => args::span(text).map(Ttl::Fixed).map_err(|hint| format!("{hint}, or auto")),
    }
}

fn level(text: &str) -> Result<String, String> {
    telemetry::check_level(text).map(|()| text.to_owned())
}

/// Runs a fork server, a supervisor, a launcher or the stop of all commands if this process was started as one. Call it before anything else,
/// because a process that forks must not have started a thread.
#[must_use]
pub fn supervise_if_asked() -> Option<ExitCode> {
    supervisor::supervise_if_asked()
        .or_else(launcher::launch_if_asked)
        .or_else(machine_shutdown::stop_commands_if_asked)
}

/// Runs the worker until it is stopped.
#[must_use]
pub fn main(args: &WorkerArgs) -> ExitCode {
    let done = run(args);
    Io::with_process(|io| error::finish(done, io)).into()
}

fn run(args: &WorkerArgs) -> Result<(), CliError> {
    let program = program(args)?;
    let format = if args.log_format == "json" { LogFormat::Json } else { LogFormat::Text };
    let log = Log { level: args.log.clone(), format };
    // Only check the archive here: the supervisors write to it.
    args.output_archive.as_deref().map(OutputArchive::open).transpose()?;
    let concurrency = args.concurrency.unwrap_or(match &program {
        Program::Fixed { .. } => 1,
        Program::OfSchedule(_) => PARALLEL_COMMANDS,
    });
    let name = args.name.clone().unwrap_or_else(host_name);
    let ttl = Duration::from(if let Ttl::Fixed(ttl) = args.ttl { ttl } else { DEFAULT_TTL });
    let labels: BTreeMap<String, String> = args.labels.iter().cloned().collect();
    let options = |queue| Options { concurrency, ttl, labels: labels.clone(), ..Options::new(queue, &name) };
    let plan = Plan {
        client: connect_worker(&args.connect)?,
        queues: args.queues.iter().map(options).collect(),
        namespaces: args.namespaces.clone(),
        is_permanent: !args.ephemeral,
        has_auto_ttl: args.ttl == Ttl::Auto,
        detaches: args.detach,
        drain_within: args.drain_within.map(Duration::from),
        settings: Settings {
            worker: name.clone(),
            program,
            grace: args.grace.into(),
            prints: !args.quiet,
            archive: args.output_archive.clone(),
            spool: Some(args.spool.clone().unwrap_or_else(spool::default_directory)),
            log,
            ends_with_worker: false,
        },
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let log = Printer::start_log(&plan.settings.log);
    let done = runtime.block_on(queues::work(plan, &ShutdownSignals::default()));
    runtime.shutdown_timeout(LAST_OUTPUT);
    log.flush();
    done
}

/// Returns what the worker runs. Checks it first, so that the worker leases no firing that it cannot start.
fn program(args: &WorkerArgs) -> Result<Program, CliError> {
    if let Some((name, arguments)) = args.command.split_first() {
        program::check_program(name)
            .map_err(|why| CliError::usage(why, "use the name of a program, not a shell command line"))?;
        return Ok(Program::Fixed { name: name.clone(), arguments: arguments.to_vec() });
    }
    if !args.allowed_users.is_empty() {
        if !platform::IS_LINUX {
            let hint = "without it, the worker runs commands as its own user";
            return Err(CliError::usage("--allow-user needs a worker on Linux", hint));
        }
        if !geteuid().is_root() {
            let hint = "without it, the worker runs commands as its own user";
            return Err(CliError::usage("--allow-user needs a worker that runs as root", hint));
        }
        for tool in ["getent", "setpriv"] {
            program::check_program(OsStr::new(tool))
                .map_err(|why| CliError::usage(why, "--allow-user needs getent and setpriv (util-linux)"))?;
        }
    }
    Ok(Program::OfSchedule(AllowedUsers(args.allowed_users.clone())))
}

/// Returns the name of this machine. It stays the same when the worker is started again.
pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
