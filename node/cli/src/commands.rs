//! The commands, each in its own file, and the code that parses the arguments and calls one of them.
//!
//! ```text
//! args ──▶ command ──▶ client requests ──▶ output
//!             ├── serve, demo, config check, schedule schema: returned to `main`, which runs the server code
//!             └── worker: also returned, because the commands it runs print their own output
//! ```
//!
//! Client commands use only the HTTP API, so they work with any node of any version. They do not depend on Raft or
//! storage. Data goes to standard output, messages go to standard error.

mod agenda;
mod audit;
mod backfill;
mod backup;
mod calendar;
mod cert;
mod changes;
mod cluster;
mod cluster_files;
mod context;
mod dead_letter;
mod explain;
mod export;
mod firing;
mod guess;
mod health;
mod help;
mod import;
mod incident;
mod init;
mod ledger;
mod login;
mod logs;
mod maintenance;
mod namespace;
mod notify;
mod outage;
mod preview;
mod queue;
mod release;
mod report;
mod restore;
mod schedule;
mod secret;
mod status;
mod timer;
mod token;
mod update;
mod verify;

use std::ffi::OsString;
use std::process::ExitCode;

use campanile_core::model::maintenance::MaintenanceKind;
use campanile_process::args::{ConfigCheckArgs, ServeArgs};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::connection::{date_zone, suggest};
use crate::input::args::{self, DemoArgs, RemoteArgs};
use crate::input::time_args;
use crate::terminal::error::{self, CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::local_time;
use crate::worker::{self, WorkerArgs};

/// Arguments of the `campanile` binary.
#[derive(Debug, Parser)]
#[command(
    name = "campanile",
    version,
    about = "Campanile is cron that survives the loss of a machine",
    arg = Arg::new("help-all").long("help-all").action(ArgAction::Help).help("List all commands")
)]
struct Cli {
    /// Read and print times in UTC instead of the local time zone. A TIME can be 08:07, -1h, +30m, now, tomorrow,
    /// 2026-12-24, '2026-12-24 08:07' or RFC 3339
    #[arg(long, global = true)]
    utc: bool,
    /// The selected command.
    #[command(subcommand)]
    command: Command,
}

/// The commands of `campanile`.
#[derive(Debug, Subcommand)]
enum Command {
    /// Try a three-node cluster with sample jobs on this machine; Ctrl-C stops it and removes its data
    Demo(DemoArgs),
    /// Generate the files for a new cluster; these are TLS certificates, node configurations and the first admin token
    Init(init::InitArgs),
    /// Run a node
    Serve(ServeArgs),
    /// Check a node's configuration
    Config {
        /// The selected command.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Sign in to a cluster with single sign-on (SSO, OpenID Connect)
    Login(login::LoginArgs),
    /// Sign out of a cluster
    Logout(login::LogoutArgs),
    /// Show the current user and its permissions
    Whoami(login::WhoamiArgs),
    /// Manage contexts: named clusters with their credentials
    Context {
        /// The selected command.
        #[command(subcommand)]
        command: context::ContextCommand,
    },
    /// Show whether jobs are running and what needs attention; exit code 6 if the cluster cannot run jobs, 9 if
    /// something needs attention (a job that is paused or healthy again does not count)
    Status(status::StatusArgs),
    /// Summarize the runs of the last week; shows what failed, what was missed and what has become slower
    Report(report::ReportArgs),
    /// List and dismiss incidents: open problems, grouped by cause
    Incident(RemoteArgs<incident::IncidentCommand>),
    /// Manage schedules: list, create, edit, pause, trigger
    Schedule(RemoteArgs<schedule::ScheduleCommand>),
    /// Manage timers: delayed one-off runs, each with a key
    Timer(RemoteArgs<timer::TimerCommand>),
    /// Show the upcoming runs of all schedules
    Agenda(agenda::AgendaArgs),
    /// Manage calendars: holidays and other dates to exclude
    Calendar(RemoteArgs<calendar::CalendarCommand>),
    /// Manage backfills: runs for a past time range; `schedule backfill` starts one
    Backfill(RemoteArgs<backfill::BackfillCommand>),
    /// Manage firings (runs): list, inspect, rerun, cancel
    Firing(RemoteArgs<firing::FiringCommand>),
    /// Print the output of a run, or follow it live
    Logs(logs::LogsArgs),
    /// Manage dead letters: runs that failed permanently
    DeadLetter(RemoteArgs<dead_letter::DeadLetterCommand>),
    /// Manage queues: backlog, concurrency and rate limits, pauses
    Queue(RemoteArgs<queue::QueueCommand>),
    /// Manage freezes: maintenance windows that stop scheduled runs
    Freeze(RemoteArgs<maintenance::MaintenanceCommand>),
    /// Manage silences: mute alerts for a while
    #[command(mut_subcommands(maintenance::describe_for_silences))]
    Silence(RemoteArgs<maintenance::MaintenanceCommand>),
    /// List namespaces and set their quotas
    Namespace(RemoteArgs<namespace::NamespaceCommand>),
    /// Manage secrets: passwords, keys and URLs for jobs and alerts
    Secret(RemoteArgs<secret::SecretCommand>),
    /// Manage API tokens and their permissions
    Token(RemoteArgs<token::TokenCommand>),
    /// Show the audit log: who changed what, and when
    Audit(RemoteArgs<audit::AuditCommand>),
    /// Create, renew and show TLS certificates
    Cert {
        /// The selected command.
        #[command(subcommand)]
        command: cert::CertCommand,
    },
    /// Manage and test the notification channels for alerts
    Notify(RemoteArgs<notify::NotifyCommand>),
    /// Start a worker, which runs job commands on this machine
    Worker(WorkerArgs),
    /// Read or export the ledger, the history of all events
    Ledger(ledger::LedgerArgs),
    /// Check that no run is missing or duplicated; reads the ledger of each node, or an export. `-o wide` shows the
    /// counts
    Verify(Box<verify::VerifyArgs>),
    /// Back up the state and the ledger of the cluster to one file
    Backup(backup::BackupArgs),
    /// Restore a backup as a new cluster, or inspect it offline
    Restore(restore::RestoreArgs),
    /// Explain why a job did or did not run, or a cron expression; recurrence rules (RRULE) work too. `-o wide` adds
    /// the decision and the timing of each step
    Explain(explain::ExplainArgs),
    /// Show outages: periods in which no job could start; lists the runs that were late or skipped
    Outage(RemoteArgs<outage::OutageCommand>),
    /// Convert crontabs and other schedulers' jobs to schedules
    Import(import::ImportArgs),
    /// Show and manage the nodes of the cluster
    Cluster(RemoteArgs<cluster::ClusterCommand>),
    /// Check the liveness and readiness of each endpoint; exit code 6 if one fails
    Health(health::HealthArgs),
    /// Print a shell completion script
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Print the version, like --version
    #[command(hide = true)]
    Version,
}

/// The commands of `campanile config`.
#[derive(Debug, Clone, Subcommand)]
enum ConfigCommand {
    /// Validate a configuration as `serve` does; exit code 2 if it has errors
    Check(ConfigCheckArgs),
}

/// A command that the caller of [`run`] must execute, because it needs more than a client.
#[derive(Debug, Clone)]
pub enum ServerCommand {
    /// Run a node.
    Serve(ServeArgs),
    /// Run three nodes and a receiver.
    Demo(DemoArgs),
    /// Validate a configuration.
    ConfigCheck(ConfigCheckArgs),
    /// Print the JSON Schema of schedule files with [`print_schema`], which needs the OpenAPI document.
    Schema,
    /// Process a queue with [`worker`](crate::worker()).
    Worker(Box<WorkerArgs>),
}

/// Result of [`run`].
#[derive(Debug)]
pub enum CliResult {
    /// The command has ended and has printed its output.
    Exit(ExitStatus),
    /// The caller must run this command.
    Local(ServerCommand),
}

/// Returns the definition of the command line, from which its reference page is made.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the command line of this process. Calls `local` for commands that need the server code.
pub fn main(local: impl FnOnce(ServerCommand) -> ExitCode) -> ExitCode {
    match Io::with_process(|io| run(std::env::args_os(), io)) {
        CliResult::Exit(exit) => exit.into(),
        CliResult::Local(command) => local(command),
    }
}

/// Prints the JSON Schema of schedule files, which it derives from the OpenAPI document of the server.
pub fn print_schema(openapi: &serde_json::Value) -> ExitCode {
    Io::with_process(|io| error::finish(schedule::schema::print(openapi, io), io)).into()
}

/// Parses `args`, with the program name first, and runs the command with the streams and clock of
/// `io`.
pub fn run(args: impl IntoIterator<Item = OsString>, io: &mut Io<'_>) -> CliResult {
    let args: Vec<OsString> = args.into_iter().collect();
    let (command, matches) = match parse(&args, io) {
        Ok(parsed) => parsed,
        Err(exit) => return CliResult::Exit(exit),
    };
    if args::is_wide(&matches) {
        (io.wide, io.columns) = (true, None);
    }
    let done = match command {
        Command::Serve(args) => return CliResult::Local(ServerCommand::Serve(args)),
        Command::Demo(args) => return CliResult::Local(ServerCommand::Demo(args)),
        Command::Worker(args) if args.action.is_none() => {
            return CliResult::Local(ServerCommand::Worker(Box::new(args)));
        }
        Command::Config { command: ConfigCommand::Check(args) } => {
            return CliResult::Local(ServerCommand::ConfigCheck(args));
        }
        Command::Schedule(RemoteArgs { command: schedule::ScheduleCommand::Schema, .. }) => {
            return CliResult::Local(ServerCommand::Schema);
        }
        command => client_command(command, &matches, io),
    };
    CliResult::Exit(error::finish(done, io))
}

/// Returns the command, and the arguments of its innermost subcommand. Prints help and errors.
fn parse(args: &[OsString], io: &mut Io<'_>) -> Result<(Command, ArgMatches), ExitStatus> {
    let read = |io: &mut Io<'_>| {
        let parsed = Cli::command().try_get_matches_from(args).and_then(|mut matches| {
            let cli = Cli::from_arg_matches(&matches)?;
            while let Some((_, inner)) = matches.remove_subcommand() {
                matches = inner;
            }
            Ok((cli, matches))
        });
        parsed.map_err(|error| usage(&with_help(error, args), io))
    };
    time_args::set_clock(io.now, &io.zone);
    let (mut cli, mut matches) = read(io)?;
    // The times were read in the time zone of the terminal. If the arguments name another one, read them again.
    if cli.utc {
        io.zone = local_time::UTC.to_owned();
        time_args::set_clock(io.now, &io.zone);
        (cli, matches) = read(io)?;
    } else if time_args::has_read_date() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let found = runtime.map_err(CliError::from).and_then(|it| it.block_on(date_zone::find(&matches)));
        // An unknown zone is left to the command, which has the better error.
        let is_known = |zone: &String| local_time::wall_clock(io.now, zone).is_some();
        if let Some(zone) =
            found.map(|zone| zone.filter(is_known)).map_err(|failure| error::finish(Err(failure), io))?
        {
            time_args::set_date_zone(zone);
            (cli, matches) = read(io)?;
        }
    }
    Ok((cli.command, matches))
}

/// Replaces the default help and suggestions of clap with ours. They are built only on demand, so that other commands do
/// not pay for them.
fn with_help(error: clap::Error, args: &[OsString]) -> clap::Error {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            help::add_to(Cli::command(), args).try_get_matches_from(args).err().unwrap_or(error)
        }
        ErrorKind::InvalidSubcommand => guess::add_hint(error, args),
        _ => error,
    }
}

fn client_command(command: Command, matches: &ArgMatches, io: &mut Io<'_>) -> Result<(), CliError> {
    // A client command waits for one response at a time, so one thread is enough.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = match command {
        Command::Login(args) => runtime.block_on(login::login(args, io)),
        Command::Logout(args) => runtime.block_on(login::logout(args, io)),
        Command::Whoami(args) => runtime.block_on(login::whoami(args, io)),
        Command::Context { command } => runtime.block_on(context::run(command, io)),
        Command::Status(args) => runtime.block_on(status::run(args, io)),
        Command::Report(args) => runtime.block_on(report::run(args, io)),
        Command::Incident(args) => runtime.block_on(incident::run(args, io)),
        Command::Schedule(args) => runtime.block_on(schedule::run(args, io)),
        Command::Timer(args) => runtime.block_on(timer::run(args, io)),
        Command::Agenda(args) => runtime.block_on(agenda::run(args, io)),
        Command::Calendar(args) => runtime.block_on(calendar::run(args, io)),
        Command::Backfill(args) => runtime.block_on(backfill::run(args, io)),
        Command::Firing(args) => runtime.block_on(firing::run(args, io)),
        Command::Logs(args) => runtime.block_on(logs::run(args, io)),
        Command::Worker(WorkerArgs { connect, action: Some(command), .. }) => {
            runtime.block_on(worker::run_subcommand(&connect, command, io))
        }
        Command::DeadLetter(args) => runtime.block_on(dead_letter::run(args, io)),
        Command::Queue(args) => runtime.block_on(queue::run(args, io)),
        Command::Freeze(args) => runtime.block_on(maintenance::run(MaintenanceKind::Freeze, args, io)),
        Command::Silence(args) => runtime.block_on(maintenance::run(MaintenanceKind::Silence, args, io)),
        Command::Namespace(args) => runtime.block_on(namespace::run(args, io)),
        Command::Secret(args) => runtime.block_on(secret::run(args, io)),
        Command::Token(args) => runtime.block_on(token::run(args, io)),
        Command::Audit(args) => runtime.block_on(audit::run(args, io)),
        Command::Init(args) => init::run(&args, io),
        Command::Cert { command } => cert::run(command, io),
        Command::Notify(args) => runtime.block_on(notify::run(args, io)),
        Command::Ledger(args) => runtime.block_on(ledger::run(args, io)),
        Command::Verify(args) => runtime.block_on(verify::run(*args, io)),
        Command::Import(args) => runtime.block_on(import::run(args, io)),
        Command::Cluster(args) => runtime.block_on(cluster::run(args, io)),
        Command::Health(args) => runtime.block_on(health::run(args, io)),
        Command::Backup(args) => runtime.block_on(backup::run(args, io)),
        Command::Restore(args) => restore::run(&args, io),
        Command::Explain(args) => match (explain::schedule_name(&args)?, &args.timer) {
            (Some(name), Some(key)) => runtime.block_on(timer::explain(&args, &name, key, io)),
            (Some(name), None) => runtime.block_on(explain::explain_schedule(&args, &name, io)),
            (None, _) => explain::explain_pattern(&args, io),
        },
        Command::Outage(args) => runtime.block_on(outage::run(args, io)),
        Command::Completions { shell } => completions(shell, io),
        Command::Version => {
            io.out.write_all(Cli::command().render_version().as_bytes()).map_err(CliError::Io)
        }
        Command::Serve(_) | Command::Demo(_) | Command::Worker(_) | Command::Config { .. } => {
            unreachable!("returned to the caller above")
        }
    };
    done.map_err(|failure| runtime.block_on(suggest::add_to(failure, matches)))
}

fn completions(shell: clap_complete::Shell, io: &mut Io<'_>) -> Result<(), CliError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "campanile", &mut script);
    Ok(io.out.write_all(&script)?)
}

/// Prints help and version to standard output, and usage errors to standard error.
fn usage(error: &clap::Error, io: &mut Io<'_>) -> ExitStatus {
    let text = error.render();
    let is_coloured = io.color && (io.terminal || error.use_stderr());
    let text = if is_coloured { text.ansi().to_string() } else { text.to_string() };
    let text = io.columns.map(|columns| help::fit(&text, columns)).unwrap_or(text);
    let (stream, exit): (&mut dyn std::io::Write, ExitStatus) =
        if error.use_stderr() { (&mut *io.err, ExitStatus::Usage) } else { (&mut *io.out, ExitStatus::Done) };
    // A write error cannot be reported: this is the stream for errors.
    let _ = stream.write_all(text.as_bytes()).and_then(|()| stream.flush());
    exit
}
