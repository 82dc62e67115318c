//! `campanile worker`: runs the commands of schedules, or one command for each firing of its queues.
//!
//! ```text
//! worker:      queues (lease, signals) ─▶ dispatch ─▶ pool (starts supervisors)        adopt (what others have left)
//!                                            ▲ messages                                   ▲
//! supervisor:  supervisor (heartbeats, report) ─▶ spool (result) ─────────────────────────┘
//!                  └▶ process (start, wait, stop) ─▶ program, output, limits, tree
//!                                                       └▶ launcher (env_file, systemd)
//! ```
//! Each command has its own supervisor process, which does not need the worker after the start.

mod adopt;
mod archive;
mod cgroup;
mod check_command;
mod dev;
mod dispatch;
mod env;
mod launcher;
mod limits;
mod list;
mod messages;
mod output;
mod platform;
mod pool;
mod printer;
mod process;
mod procfs;
mod program;
mod queues;
mod shutdown;
mod spool;
mod supervisor;
mod tree;
mod users;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use campanile_core::time::Span;
use clap::Args;
use rustix::process::geteuid;

use super::args::{self, Connect};
use super::connection::{connect_worker, duration};
use super::error::{self, CliError};
use super::io::Io;
use archive::OutputArchive;
use campanile_api::command::DEFAULT_QUEUE;
use campanile_client::worker::Options;
use campanile_server::telemetry::{self, Log, LogFormat};
pub use dev::DevWorker;
pub(super) use list::{WorkerCommand, run as run_command};
use messages::Settings;
use printer::Printer;
use program::Program;
use queues::Plan;
use shutdown::ShutdownSignals;
use users::AllowedUsers;

/// Maximum number of commands of schedules at the same time, by default.
const PARALLEL_COMMANDS: usize = 20;

const HELP: &str = "\
Without CMD, the worker runs the command of each schedule in a shell. Standard input is the `stdin` of the
command, or the payload (JSON). A command with a user runs in the home directory of that user. Other users than
that of the worker need --allow-user.

With CMD, the worker runs CMD for each firing, without a shell and with the payload on standard input.

Both get the environment variables CAMPANILE_FIRING (the same in each attempt), _SCHEDULE, _SCHEDULED_AT,
_ATTEMPT, _FENCING_TOKEN (only grows; reject writes with an older one), _QUEUE, _KIND, _RUN, _LEASE, _DEADLINE,
_SUPERVISOR and TRACEPARENT. If the firing has them, they also get CAMPANILE_CAUSE, CAMPANILE_TIMER (the key),
CAMPANILE_PERIOD_FROM and CAMPANILE_PERIOD_UNTIL.

Exit codes of a command: 0 succeeded, others failed. The schedule says which failures are retried (`retry` and
`retry_on`); by default, only exit code 75. If the firing is cancelled, the lease is lost or the command reaches
its timeout, all its processes receive SIGTERM, and SIGKILL after --grace.

Each command has its own supervisor process, so it continues if the worker is killed. It also continues while
the cluster cannot be reached, unless it could then run twice at once against its overlap or concurrency key.

After SIGTERM, SIGINT or SIGHUP, the worker leases no more firings and exits when its commands have ended. A second
signal kills the commands, and other workers retry their firings. A third signal exits at once.";

/// Arguments of `campanile worker`.
#[derive(Debug, Clone, Args)]
#[command(after_help = HELP, args_conflicts_with_subcommands = true)]
pub struct WorkerArgs {
    /// The selected subcommand. Without one, the worker runs commands.
    #[command(subcommand)]
    pub(super) action: Option<WorkerCommand>,
    /// Connection flags.
    #[command(flatten)]
    pub(super) connect: Connect,
    /// Queue to take firings from; repeat it for several
    #[arg(short, long = "queue", value_name = "QUEUE", default_value = DEFAULT_QUEUE)]
    pub(super) queues: Vec<String>,
    /// Maximum number of commands at the same time, for each queue [default: 20, or 1 with CMD]
    #[arg(short, long, value_name = "N", value_parser = concurrency)]
    pub(super) concurrency: Option<usize>,
    /// User that commands can run as; repeat it for several. '*' allows all except root. Needs root
    #[arg(long = "allow-user", value_name = "NAME", conflicts_with = "command")]
    pub(super) allowed_users: Vec<String>,
    /// Take only firings of this namespace; repeat it for several [default: all that the token allows]
    #[arg(long = "namespace", value_name = "NAME", value_parser = args::segment)]
    pub(super) namespaces: Vec<String>,
    /// Lease duration: if this machine is lost, its firings wait this long for another one
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = args::span)]
    pub(super) ttl: Span,
    /// Time between SIGTERM and SIGKILL when a command is stopped
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = args::span)]
    pub(super) grace: Span,
    /// Name of this worker, shown with each attempt. With `deliver: every_worker`, each name gets its own firing
    /// [default: name of the host]
    #[arg(long, value_name = "TEXT")]
    pub(super) name: Option<String>,
    /// Label of this worker, such as gpu=yes; repeat it for several. Schedules can ask for it
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::pair)]
    pub(super) labels: Vec<(String, String)>,
    /// Maximum time to wait for running commands after SIGTERM; then they are stopped and other workers
    /// retry them [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    pub(super) drain_within: Option<Span>,
    /// After a signal, exit at once and leave the running commands to their supervisors
    #[arg(long, conflicts_with = "drain_within")]
    pub(super) detach: bool,
    /// This worker comes and goes, as a container does: do not report it when it is away
    #[arg(long)]
    pub(super) ephemeral: bool,
    /// Directory that keeps results until the cluster has them [default: spool in $STATE_DIRECTORY, or
    /// ~/.local/state/campanile/spool]
    #[arg(long, value_name = "DIR")]
    pub(super) spool: Option<PathBuf>,
    /// Do not print the output of the commands; `campanile logs` shows it in any case
    #[arg(long)]
    pub(super) quiet: bool,
    /// Directory or bucket that keeps the whole output of each attempt. The cluster keeps the first and the last
    /// 64 KiB
    #[arg(long, value_name = "DIR|s3://BUCKET/PREFIX")]
    pub(super) output_archive: Option<String>,
    /// Log level (error, warn, info, debug, trace), or a filter such as info,campanile=debug
    #[arg(long, value_name = "FILTER", default_value = "info", value_parser = level)]
    pub(super) log: String,
    /// Log format
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub(super) log_format: String,
    /// Command to run for each firing, instead of the command of its schedule
    #[arg(last = true, value_name = "CMD")]
    pub(super) command: Vec<OsString>,
}

fn concurrency(text: &str) -> Result<usize, String> {
    const MAX: usize = campanile_client::worker::MAX_CONCURRENCY;
    match text.parse() {
        Ok(number) if (1..=MAX).contains(&number) => Ok(number),
        _ => Err(format!("must be from 1 to {MAX}")),
    }
}

fn level(text: &str) -> Result<String, String> {
    telemetry::check_level(text).map(|()| text.to_owned())
}

/// Maximum delay of the exit while files are still being written.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// Runs a supervisor or a launcher if this process was started as one. Call it before anything else.
#[must_use]
pub fn supervise_if_asked() -> Option<ExitCode> {
    supervisor::supervise_if_asked().or_else(launcher::launch_if_asked)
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
    // Each supervisor opens the archive again.
    args.output_archive.as_deref().map(OutputArchive::open).transpose()?;
    let concurrency = args.concurrency.unwrap_or(match &program {
        Program::Fixed { .. } => 1,
        Program::OfSchedule(_) => PARALLEL_COMMANDS,
    });
    let name = args.name.clone().unwrap_or_else(host_name);
    let (ttl, labels): (_, BTreeMap<String, String>) =
        (duration(args.ttl), args.labels.iter().cloned().collect());
    let options = |queue| Options { concurrency, ttl, labels: labels.clone(), ..Options::new(queue, &name) };
    let plan = Plan {
        client: connect_worker(&args.connect)?,
        queues: args.queues.iter().map(options).collect(),
        namespaces: args.namespaces.clone(),
        is_permanent: !args.ephemeral,
        detaches: args.detach,
        drain_within: args.drain_within.map(duration),
        settings: Settings {
            worker: name.clone(),
            program,
            grace: duration(args.grace),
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

/// Returns what the worker runs. Checks it first, so that no firing is leased in vain.
fn program(args: &WorkerArgs) -> Result<Program, CliError> {
    if let Some((name, arguments)) = args.command.split_first() {
        check_command::check(name)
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
            check_command::check(OsStr::new(tool))
                .map_err(|why| CliError::usage(why, "--allow-user needs getent and setpriv (util-linux)"))?;
        }
    }
    Ok(Program::OfSchedule(AllowedUsers(args.allowed_users.clone())))
}

/// Returns the name of this machine. It stays the same when the worker is started again.
fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
