//! `campanile import`: converts jobs of other schedulers. Schedules go to standard output, problems to
//! standard error.
//!
//! This module reads the file, reports problems, and prints or applies the schedules. `crate::importers`
//! parses the formats.

mod crontab;
mod dkron;
mod earlier_names;
mod k8s;
mod machine;
mod secrets;
mod stored;
mod systemd;
mod worker_options;

use std::path::PathBuf;

use campanile_core::cron::known_zone;
use campanile_core::definition::ScheduleName;
use campanile_core::time::Span;
use clap::{Args, Subcommand};

use super::args::{self, Connect};
use super::connection::{connect, read_file};
use super::error::{CliError, ExitStatus};
use super::format::escape_control;
use super::manifest::ScheduleManifest;
use super::{Io, ordered};
use crate::importers::{
    self, CommandTarget, Diagnostic, Import, ImportOptions, ImportedSchedule, Severity, Unreadable,
};
use campanile_api::target::Target;
use campanile_api::time::DurationText;
use crontab::ImportCrontabArgs;
use dkron::ImportDkronArgs;
use k8s::ImportK8sArgs;
use machine::ImportMachineArgs;
use secrets::Secrets;
use stored::Stored;
use systemd::ImportSystemdArgs;

/// Arguments of `campanile import`.
#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// Connection flags.
    #[command(flatten)]
    pub(super) connect: Connect,
    /// The format of the input.
    #[command(subcommand)]
    pub(super) command: ImportCommand,
}

/// Subcommands of `campanile import`.
#[derive(Debug, Subcommand)]
pub(super) enum ImportCommand {
    /// Convert a crontab to schedules (YAML); problems go to standard error
    #[command(after_help = crontab::HELP)]
    Crontab(ImportCrontabArgs),
    /// Convert all crontabs of this machine to schedules (YAML); problems go to standard error
    #[command(after_help = machine::HELP)]
    Machine(ImportMachineArgs),
    /// Convert Kubernetes CronJobs to schedules (YAML); problems go to standard error
    #[command(after_help = k8s::HELP)]
    K8s(ImportK8sArgs),
    /// Convert Dkron jobs to schedules (YAML); problems go to standard error
    #[command(after_help = dkron::HELP)]
    Dkron(ImportDkronArgs),
    /// Convert systemd timers and their services to schedules (YAML); problems go to standard error
    #[command(after_help = systemd::HELP)]
    Systemd(ImportSystemdArgs),
}

/// Arguments of an import of one file.
#[derive(Debug, Args)]
pub(super) struct ImportFrom {
    /// File to import; `-` reads standard input
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Shared arguments.
    #[command(flatten)]
    pub(super) shared: SharedArgs,
}

/// Arguments that all imports share.
#[derive(Debug, Args)]
pub(super) struct SharedArgs {
    /// Namespace of the schedules [default: that of the file, or `default`]
    #[arg(short, long)]
    pub(super) namespace: Option<String>,
    /// Time zone of jobs without one; use the zone of the old machine [default: UTC]
    #[arg(long, value_name = "ZONE")]
    pub(super) tz: Option<String>,
    /// Label to add to each schedule; repeat it for several
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    pub(super) label: Vec<(String, String)>,
    /// Time limit for one attempt, if the file has none
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    pub(super) attempt_timeout: Option<Span>,
    /// Replace passwords, tokens and keys in variables and headers by secrets; --apply stores their values
    #[arg(long)]
    pub(super) secrets: bool,
    /// Create or replace the schedules instead of printing them; one that exists is neither paused nor resumed
    #[arg(long)]
    pub(super) apply: bool,
    /// Also replace schedules of the same name that belong to another queue or machine
    #[arg(long, requires = "apply")]
    pub(super) replace: bool,
    /// Exit with code 1 if a job cannot be converted; with --apply, nothing is applied then
    #[arg(long)]
    pub(super) strict: bool,
}

pub(super) async fn run(args: ImportArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let (from, source, import) = match &args.command {
        ImportCommand::Crontab(given) => {
            let options = crontab::options(given, io);
            let import = read(&given.from, io, |text| Ok(importers::crontab::read(text, &options)))?;
            (&given.from, Source { items: "command lines", next_step: crontab::next_step }, import)
        }
        ImportCommand::K8s(given) => {
            let options = options(&given.from.shared, &given.queue, given.url.as_ref(), io);
            let import = read(&given.from, io, |text| importers::k8s::read(text, &options))?;
            (&given.from, Source { items: "CronJobs", next_step: k8s::next_step }, import)
        }
        ImportCommand::Dkron(given) => {
            let options = options(&given.from.shared, &given.queue, given.url.as_ref(), io);
            let import = read(&given.from, io, |text| importers::dkron::read(text, &options))?;
            (&given.from, Source { items: "jobs", next_step: dkron::next_step }, import)
        }
        ImportCommand::Machine(given) => return machine::run(&args.connect, given, io).await,
        ImportCommand::Systemd(given) => return systemd::run(&args.connect, given, io).await,
    };
    carry(&args.connect, from, &source, import, io).await
}

/// A format, for messages.
struct Source {
    /// What its items are called.
    items: &'static str,
    /// Returns what to do after an import. The second parameter is true if the schedules are applied.
    next_step: fn(&Import, bool) -> Option<String>,
}

/// Checks the arguments, and converts their file.
fn read(
    from: &ImportFrom,
    io: &mut Io<'_>,
    convert: impl FnOnce(&[u8]) -> Result<Import, Unreadable>,
) -> Result<Import, CliError> {
    check(&from.shared)?;
    convert(&read_file(io, &from.file)?).map_err(|why| unreadable(&from.file.display().to_string(), &why))
}

/// Reports the problems of an import, then prints or applies its schedules.
async fn carry(
    connection: &Connect,
    from: &ImportFrom,
    source: &Source,
    mut import: Import,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (shared, file) = (&from.shared, from.file.display().to_string());
    if import.schedules.is_empty() && import.diagnostics.is_empty() {
        return Err(CliError::usage(format!("{file}: nothing to import"), ""));
    }
    bound_attempts(&mut import, shared);
    report(io, &file, source.items, &import);
    let secrets = Secrets::extract(import.schedules.iter_mut(), shared.secrets, io);
    let strictly_lost = shared.strict && import.error_count() > 0;
    if !shared.apply {
        print(io, import.schedules.iter().map(|found| (place(found), found)))?;
        secrets.print_needed(io);
        print_paused(&import, io);
    } else if !strictly_lost && !import.schedules.is_empty() {
        let client = connect(connection)?;
        let mut documents: Vec<_> = import.schedules.iter().map(|found| document(&file, found)).collect();
        earlier_names::keep(&client, &mut documents, &import.derived).await?;
        let stored = Stored::read(&client, &documents).await?;
        if !shared.replace {
            stored.check_queues(&documents)?;
        }
        secrets.store(&client, io).await?;
        stored.replace(&client, documents, None, io).await?;
    }
    if strictly_lost {
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    if let Some(step) = (source.next_step)(&import, shared.apply) {
        print_next_step(io, &step);
    }
    Ok(())
}

/// Prints the problems of a file, and the number of its jobs.
fn report(io: &mut Io<'_>, file: &str, items: &str, import: &Import) {
    for remark in &import.diagnostics {
        print_diagnostic(io, file, remark);
    }
    let (count, lost) = (import.schedules.len(), import.error_count());
    io.message(&format!("{}: {count} {items} carried over, {lost} not", escape_control(file)));
    print_attempts(import, io);
}

fn print_next_step(io: &mut Io<'_>, step: &str) {
    let next = io.paint("36", "next:");
    io.message(&format!("{next} {step}"));
}

fn check(from: &SharedArgs) -> Result<(), CliError> {
    if let Some(Err(bad)) = from.namespace.as_ref().map(|namespace| ScheduleName::new(namespace, "x")) {
        return Err(CliError::usage(format!("--namespace {}", bad.why), ""));
    }
    if let Some(zone) = from.tz.as_ref().filter(|zone| !known_zone(zone)) {
        return Err(CliError::usage(
            format!("--tz {zone:?} is not a time zone"),
            "use a name such as Europe/Berlin",
        ));
    }
    Ok(())
}

fn options(from: &SharedArgs, queue: &str, url: Option<&String>, io: &Io<'_>) -> ImportOptions {
    ImportOptions {
        namespace: from.namespace.clone(),
        target: match url {
            Some(url) => CommandTarget::Webhook(url.clone()),
            None => CommandTarget::Queue(queue.to_owned()),
        },
        time_zone: from.tz.clone(),
        labels: from.label.iter().cloned().collect(),
        now: io.now,
    }
}

fn unreadable(file: &str, why: &Unreadable) -> CliError {
    let place = why.place.map(|place| {
        let column = place.column.map(|column| format!(":{column}")).unwrap_or_default();
        format!("{}{column}:", place.line)
    });
    CliError::usage(format!("{file}:{} {}", place.unwrap_or_default(), why.detail), "")
}

fn bound_attempts(import: &mut Import, from: &SharedArgs) {
    let Some(limit) = from.attempt_timeout else { return };
    for found in &mut import.schedules {
        let timeout = match &mut found.draft.definition.target {
            Target { webhook: Some(webhook), .. } => &mut webhook.timeout,
            Target { command: Some(command), .. } => &mut command.timeout,
            _ => continue,
        };
        timeout.get_or_insert(DurationText(limit));
    }
}

/// Warns about webhooks without a time limit. A job that takes longer than the default of 30 seconds would
/// be aborted and retried, possibly while it still runs.
fn print_attempts(import: &Import, io: &mut Io<'_>) {
    let webhooks = import.schedules.iter().filter_map(|found| found.draft.definition.target.webhook.as_ref());
    let bare = webhooks.filter(|webhook| webhook.timeout.is_none()).count();
    if bare > 0 {
        let note = io.paint("36", "note:");
        io.message(&format!(
            "{note} {bare} of them have no time limit for an attempt: the default of 30s applies"
        ));
        io.message(
            "  hint: use --attempt-timeout 15m, or let the receiver respond first and then run the job",
        );
    }
}

/// Warns that the printed schedules would pause those of an earlier import, whose jobs were disabled since.
fn print_paused(import: &Import, io: &mut Io<'_>) {
    let paused = import.schedules.iter().filter(|found| found.draft.definition.paused).count();
    if paused > 0 {
        let note = io.paint("36", "note:");
        io.message(&format!(
            "{note} {paused} of them are paused, and `schedule apply` pauses those that exist"
        ));
        io.message("  hint: --apply never pauses or resumes a schedule that exists");
    }
}

/// Prints schedules as YAML documents, each below a comment with its place and its source line.
fn print<'a>(
    io: &mut Io<'_>,
    schedules: impl Iterator<Item = (String, &'a ImportedSchedule)>,
) -> Result<(), CliError> {
    for (number, (place, found)) in schedules.enumerate() {
        if number > 0 {
            writeln!(io.out, "---")?;
        }
        writeln!(io.out, "# {}: {}", escape_control(&place), escape_control(&found.source))?;
        write!(io.out, "{}", ordered::yaml(&found.draft.to_json())?)?;
    }
    Ok(())
}

fn place(found: &ImportedSchedule) -> String {
    if found.line == 0 { "unit".to_owned() } else { format!("line {}", found.line) }
}

fn document(file: &str, found: &ImportedSchedule) -> ScheduleManifest {
    let source = if found.line == 0 { found.source.clone() } else { format!("{file}, {}", place(found)) };
    ScheduleManifest { source, name: found.draft.name.clone(), body: found.draft.to_json() }
}

/// Prints a problem in the format of compilers, `crontab:12:3: left out: …`, so that editors can jump to it.
fn print_diagnostic(io: &mut Io<'_>, file: &str, remark: &Diagnostic) {
    let column = remark.column.map(|column| format!(":{column}")).unwrap_or_default();
    let place = if remark.line == 0 { file.to_owned() } else { format!("{file}:{}{column}", remark.line) };
    print_remark(io, &place, remark.severity, &remark.detail, &remark.hint);
}

fn print_remark(io: &mut Io<'_>, place: &str, severity: Severity, detail: &str, hint: &str) {
    let weight = match severity {
        Severity::Error => io.paint("1;31", "not carried over:"),
        Severity::Warning => io.paint("33", "left out:"),
        Severity::Info => io.paint("36", "note:"),
    };
    io.message(&format!("{}: {weight} {}", escape_control(place), escape_control(detail)));
    if !hint.is_empty() {
        io.message(&format!("  hint: {}", escape_control(hint)));
    }
}
