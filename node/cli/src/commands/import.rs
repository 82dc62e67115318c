//! `campanile import`: converts jobs of other schedulers. Schedules go to standard output, problems to
//! standard error.
//!
//! This module reads the file, reports problems, and prints or applies the schedules. `crate::importers`
//! parses the formats.

mod earlier_names;
mod machine;
mod secrets;
mod source;
mod stored;
mod systemd;
mod worker_options;

use std::collections::BTreeMap;
use std::path::PathBuf;

use campanile_api::command::DEFAULT_QUEUE;
use campanile_api::target::Target;
use campanile_api::time::DurationText;
use campanile_core::model::definition::{MAX_LABELS, ScheduleName};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::known_zone;
use clap::{Args, Subcommand};

use crate::connection::connect;
use crate::importers::crontab::{self, CrontabOptions};
use crate::importers::k8s::{self, cronjob_of};
use crate::importers::{
    CommandTarget, Diagnostic, Import, ImportOptions, ImportedSchedule, SOURCE_LABEL, Severity, Unreadable,
    dkron,
};
use crate::input::args::{self, Connect};
use crate::input::files::read_file;
use crate::input::manifest::ScheduleManifest;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{escape_control, plural};
use crate::terminal::io::Io;
use crate::terminal::local_time::machine_zone;
use crate::terminal::ordered;
use machine::ImportMachineArgs;
use secrets::Secrets;
use source::ImportSource;
use stored::{Stored, refuse};
use systemd::ImportSystemdArgs;
use worker_options::WorkerOptions;

/// Arguments of `campanile import`.
#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    connect: Connect,
    /// The format of the input.
    #[command(subcommand)]
    command: ImportCommand,
}

/// Subcommands of `campanile import`.
#[derive(Debug, Subcommand)]
enum ImportCommand {
    /// Convert a crontab to schedules (YAML); problems go to standard error
    #[command(after_help = CRONTAB_HELP)]
    Crontab(ImportCrontabArgs),
    /// Convert all crontabs of this machine to schedules (YAML); problems go to standard error
    #[command(after_help = machine::HELP)]
    Machine(ImportMachineArgs),
    /// Convert Kubernetes CronJobs to schedules (YAML); problems go to standard error
    #[command(after_help = K8S_HELP)]
    K8s(ImportK8sArgs),
    /// Convert Dkron jobs to schedules (YAML); problems go to standard error
    #[command(after_help = DKRON_HELP)]
    Dkron(ImportDkronArgs),
    /// Convert systemd timers and their services to schedules (YAML); problems go to standard error
    #[command(after_help = systemd::HELP)]
    Systemd(ImportSystemdArgs),
}

/// Arguments of an import of one file.
#[derive(Debug, Args)]
struct ImportFrom {
    /// File to import; `-` reads standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Name of this input, such as its machine; the import names its jobs that are gone, and replaces none of another source [default for a crontab: its host, path and user]
    #[arg(long, value_name = "NAME", value_parser = args::segment)]
    source: Option<String>,
    #[command(flatten)]
    shared: SharedArgs,
}

/// Arguments that all imports share.
#[derive(Debug, Args)]
struct SharedArgs {
    /// Namespace of the schedules [default: the namespace in the file, or `default`]
    #[arg(short, long)]
    namespace: Option<String>,
    /// Time zone for jobs that name none; use the zone of the machine that ran them [default: that of this machine for a crontab, otherwise UTC]
    #[arg(long, alias = "timezone", value_name = "ZONE")]
    tz: Option<String>,
    /// Label to add to each schedule (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    label: Vec<(String, String)>,
    /// Timeout of each attempt, for jobs that have none
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    attempt_timeout: Option<Span>,
    /// Move passwords, tokens and keys from variables, headers and URLs into secrets; --apply stores their values (the default)
    #[arg(long, overrides_with = "no_secrets")]
    secrets: bool,
    /// Leave them in the schedules
    #[arg(long)]
    no_secrets: bool,
    /// Create or replace the schedules instead of printing them; existing schedules are neither paused nor resumed
    #[arg(long)]
    apply: bool,
    /// Also replace schedules of the same name that belong to another queue, machine or user, or run another command
    #[arg(long, requires = "apply")]
    replace: bool,
    /// Exit with code 1, and apply nothing, if a job cannot be converted
    #[arg(long)]
    strict: bool,
}

pub(super) async fn run(args: ImportArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let mut source = None;
    let (from, format, import) = match &args.command {
        ImportCommand::Crontab(given) => {
            let options = crontab_options(given, io);
            let ImportFrom { file, source: stated, shared } = &given.from;
            let import = read(&given.from, io, |text| {
                source = Some(ImportSource::new(
                    stated.as_deref(),
                    (file, text),
                    given.user.as_deref(),
                    shared.replace,
                ));
                Ok(crontab::read(text, &options))
            })?;
            (
                &given.from,
                Format { item: "command line", defaults: UNLIKE_CRON, next_step: next_step_for_crontab },
                import,
            )
        }
        ImportCommand::K8s(given) => {
            let options = options(&given.from.shared, &given.queue, given.url.as_ref(), io);
            let import = read(&given.from, io, |text| k8s::read(text, &options))?;
            (
                &given.from,
                Format { item: "CronJob", defaults: UNLIKE_K8S, next_step: next_step_for_k8s },
                import,
            )
        }
        ImportCommand::Dkron(given) => {
            let options = options(&given.from.shared, &given.queue, given.url.as_ref(), io);
            let import = read(&given.from, io, |text| dkron::read(text, &options))?;
            (
                &given.from,
                Format { item: "job", defaults: UNLIKE_DKRON, next_step: next_step_for_dkron },
                import,
            )
        }
        ImportCommand::Machine(given) => return machine::run(&args.connect, given, io).await,
        ImportCommand::Systemd(given) => return systemd::run(&args.connect, given, io).await,
    };
    print_or_apply(&args.connect, from, (&format, source.as_ref()), import, io).await
}

/// How the defaults differ from a source, and how to get its behaviour.
type Difference = (&'static str, &'static str);

const UNLIKE_CRON: Difference = (
    "unlike in cron, a run waits for the previous one, and the latest missed run starts after an outage",
    "for a job that must do neither, set `overlap: allow` and `catch_up: {mode: none}`",
);
const UNLIKE_SYSTEMD: Difference = (
    "unless a timer says Persistent=false, its latest missed run starts after an outage",
    "for a job that must not start late, set `catch_up: {mode: none}`",
);
const UNLIKE_DKRON: Difference =
    ("unlike in Dkron, the latest missed run starts after an outage", UNLIKE_SYSTEMD.1);
const UNLIKE_K8S: Difference = (
    "each CronJob keeps its policies, but unlike in Kubernetes, a run is also missed while no worker takes it",
    "run two workers",
);

/// A format, for messages.
struct Format {
    /// What one of its jobs is called.
    item: &'static str,
    defaults: Difference,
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
async fn print_or_apply(
    connection: &Connect,
    from: &ImportFrom,
    (format, source): (&Format, Option<&ImportSource>),
    mut import: Import,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (shared, file) = (&from.shared, from.file.display().to_string());
    if import.schedules.is_empty() && import.diagnostics.is_empty() {
        return Err(CliError::usage(format!("{file}: nothing to import"), ""));
    }
    set_attempt_timeout(&mut import, shared);
    for found in &mut import.schedules {
        found.draft.definition.labels.extend(from.source.clone().map(|name| (SOURCE_LABEL.to_owned(), name)));
    }
    report(io, &file, format.item, &import);
    if !import.schedules.is_empty() {
        print_difference(io, format.defaults);
    }
    let fails_strict = shared.strict && import.error_count() > 0;
    if !shared.apply {
        let secrets = Secrets::extract(import.schedules.iter_mut(), !shared.no_secrets, io);
        print(io, import.schedules.iter().map(|found| (describe_line(found), found)))?;
        secrets.print_needed(io);
        warn_of_paused(&import, io);
    } else if !fails_strict && !import.schedules.is_empty() {
        apply(connection, from, source, &mut import, io).await?;
    }
    if fails_strict {
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    if let Some(step) = (format.next_step)(&import, shared.apply) {
        print_next_step(io, &step);
    }
    Ok(())
}

/// Stores the schedules and their secrets, unless that could replace another job.
async fn apply(
    connection: &Connect,
    from: &ImportFrom,
    source: Option<&ImportSource>,
    import: &mut Import,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (client, shared, file) = (connect(connection)?, &from.shared, &from.file.display().to_string());
    let mut documents: Vec<_> = import.schedules.iter().map(|found| document(file, found)).collect();
    let beside = stored::list_beside(&client, &documents).await?;
    let renamed =
        source.map(|source| earlier_names::rename(&mut documents, &import.derived, &beside, Some(source)));
    let earlier_names::Outcome { ambiguous, unmatched } = renamed.unwrap_or_default();
    if source.is_none() && from.source.is_none() {
        stored::keep_sources(&mut documents, &beside);
    }
    stored::keep_zones(import, &documents, &beside, io);
    let stored = Stored::among(beside, &documents)?;
    if !shared.replace {
        stored.check_queues(&documents)?;
        stored.check_sources(from.source.as_deref(), &documents)?;
        let hint = "if you have edited the line, add --replace, and from now on name the crontab with --source NAME; if it is \
                    another job, write `# name: NAME` above it";
        refuse("the import would replace schedules that may be other jobs", &ambiguous, hint)?;
    }
    // A secret is named after its schedule, so with the derived name it could replace the secret of another job.
    for (found, renamed) in import.schedules.iter_mut().zip(&documents) {
        let (labels, sources) =
            (&mut found.draft.definition.labels, renamed.body["labels"][SOURCE_LABEL].as_str());
        labels.extend(
            sources.filter(|_| labels.len() < MAX_LABELS).map(|it| (SOURCE_LABEL.to_owned(), it.to_owned())),
        );
        found.draft.name = renamed.name.clone();
    }
    let secrets = Secrets::extract(import.schedules.iter_mut(), !shared.no_secrets, io);
    secrets.store(&client, io).await?;
    for (old, found) in documents.iter_mut().zip(&import.schedules) {
        let formerly = old.body.get("formerly").cloned();
        *old = document(file, found);
        formerly.into_iter().for_each(|names| old.body["formerly"] = names);
    }
    let namespace = documents.first().map_or("", |first| first.name.namespace());
    let mut gone: Vec<String> = unmatched.iter().map(|name| format!("{namespace}/{name}")).collect();
    if let (None, Some(stated)) = (source, &from.source) {
        gone = stored::others_of_source(&client, stated, shared.namespace.as_deref(), &documents).await?;
    }
    stored.replace(&client, documents, None, io).await?;
    let (item, other) =
        if source.is_some() { ("line", "unless another crontab has its line, ") } else { ("job", "") };
    for name in gone {
        io.warn(&escape_control(&format!("{name} still runs, but no {item} of {file} matches it")));
        io.message(&format!("  hint: {other}remove it: campanile schedule rm {name}"));
    }
    Ok(())
}

/// Prints the problems of a file, and the number of its jobs.
fn report(io: &mut Io<'_>, file: &str, item: &str, import: &Import) {
    for remark in &import.diagnostics {
        print_diagnostic(io, file, remark);
    }
    let (count, lost) = (plural(import.schedules.len() as u64, item), import.error_count());
    io.message(&format!("{}: {count} carried over, {lost} not", escape_control(file)));
    warn_of_default_timeout(import, io);
}

fn print_difference(io: &mut Io<'_>, (detail, hint): Difference) {
    let note = io.paint("36", "note:");
    io.message(&format!("{note} {detail}"));
    io.message(&format!("  hint: {hint}"));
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
    let location = why.location.map(|location| {
        let column = location.column.map(|column| format!(":{column}")).unwrap_or_default();
        format!("{}{column}:", location.line)
    });
    CliError::usage(format!("{file}:{} {}", location.unwrap_or_default(), why.detail), "")
}

fn set_attempt_timeout(import: &mut Import, from: &SharedArgs) {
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
fn warn_of_default_timeout(import: &Import, io: &mut Io<'_>) {
    let webhooks = import.schedules.iter().filter_map(|found| found.draft.definition.target.webhook.as_ref());
    let bare = webhooks.filter(|webhook| webhook.timeout.is_none()).count();
    if bare > 0 {
        let note = io.paint("36", "note:");
        let have = if bare == 1 { "has" } else { "have" };
        io.message(&format!(
            "{note} {bare} of them {have} no time limit for an attempt: the default of 30s applies"
        ));
        io.message(
            "  hint: use --attempt-timeout 15m, or let the receiver respond first and then run the job",
        );
    }
}

/// Warns that the printed schedules would pause those of an earlier import, whose jobs were disabled since.
fn warn_of_paused(import: &Import, io: &mut Io<'_>) {
    let paused = import.schedules.iter().filter(|found| found.draft.definition.paused).count();
    if paused > 0 {
        let note = io.paint("36", "note:");
        let are = if paused == 1 { "is" } else { "are" };
        io.message(&format!(
            "{note} {paused} of them {are} paused, and `schedule apply` pauses those that exist"
        ));
        io.message("  hint: --apply never pauses or resumes a schedule that exists");
    }
}

/// Prints schedules as YAML documents, each below a comment with its location and its source line.
fn print<'a>(
    io: &mut Io<'_>,
    schedules: impl Iterator<Item = (String, &'a ImportedSchedule)>,
) -> Result<(), CliError> {
    for (number, (location, found)) in schedules.enumerate() {
        if number > 0 {
            writeln!(io.out, "---")?;
        }
        writeln!(io.out, "# {}: {}", escape_control(&location), escape_control(&found.source))?;
        write!(io.out, "{}", ordered::yaml(&found.draft.to_json())?)?;
    }
    Ok(())
}

fn describe_line(found: &ImportedSchedule) -> String {
    if found.line == 0 { "unit".to_owned() } else { format!("line {}", found.line) }
}

fn document(file: &str, found: &ImportedSchedule) -> ScheduleManifest {
    let source =
        if found.line == 0 { found.source.clone() } else { format!("{file}, {}", describe_line(found)) };
    ScheduleManifest { source, name: found.draft.name.clone(), body: found.draft.to_json() }
}

/// Prints a problem in the format of compilers, `crontab:12:3: left out: …`, so that editors can jump to it.
fn print_diagnostic(io: &mut Io<'_>, file: &str, remark: &Diagnostic) {
    let column = remark.column.map(|column| format!(":{column}")).unwrap_or_default();
    let location = if remark.line == 0 { file.to_owned() } else { format!("{file}:{}{column}", remark.line) };
    print_remark(io, &location, remark.severity, &remark.detail, &remark.hint);
}

fn print_remark(io: &mut Io<'_>, location: &str, severity: Severity, detail: &str, hint: &str) {
    let label = match severity {
        Severity::Error => io.paint("1;31", "not carried over:"),
        Severity::Warning => io.paint("33", "left out:"),
        Severity::Info => io.paint("36", "note:"),
    };
    io.message(&format!("{}: {label} {}", escape_control(location), escape_control(detail)));
    if !hint.is_empty() {
        io.message(&format!("  hint: {}", escape_control(hint)));
    }
}

const CRONTAB_HELP: &str = "\
Each command line becomes a schedule. A worker (`campanile worker`) runs the command in a shell, with the
variables that are set above the line. With --url, the schedule calls a webhook with {\"command\": …,
\"stdin\": …} instead, and the receiver must run the command. CRON_TZ= lines set the time zone of the lines
below them.

As in cron, a command is never started again (`delivery: at_most_once`). Unlike in cron, a run waits for the
previous one, and the latest missed run starts late, except for a reboot or a framework's dispatcher.
`campanile import machine` imports all crontabs of a machine.

MAILTO gets the output of each run, and an alert if one fails. Unlike cron, Campanile treats a non-zero exit
code as a failure, so the import adapts lines such as `test … && job` and `flock -n`, and reports each change.

Special comments:
  # name: nightly-backup     name of the schedule on the next line
  # campanile: seconds       the next line has six time fields, with seconds first
  # campanile: every 15m     the next line has no time fields and runs at this interval";

/// Arguments of `campanile import crontab`.
#[derive(Debug, Args)]
struct ImportCrontabArgs {
    #[command(flatten)]
    from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    queue: String,
    /// Call this webhook with each command; no worker is needed
    #[arg(long, value_name = "URL", conflicts_with = "queue")]
    url: Option<String>,
    /// Read the format of /etc/crontab, which has a user before each command
    #[arg(long)]
    system: bool,
    /// User that runs the commands: the owner of the crontab [default: the user of the worker]
    #[arg(long, value_name = "NAME", conflicts_with = "system")]
    user: Option<String>,
}

/// Returns the options for the importer.
fn crontab_options(args: &ImportCrontabArgs, io: &Io<'_>) -> CrontabOptions {
    let ImportOptions { namespace, target, time_zone, labels, now } =
        options(&args.from.shared, &args.queue, args.url.as_ref(), io);
    CrontabOptions {
        namespace: namespace.unwrap_or_else(|| "default".to_owned()),
        target,
        time_zone,
        machine_zone: machine_zone(),
        system: args.system,
        user: args.user.clone(),
        labels,
        now,
    }
}

/// Returns how to run the imported commands. `None` if no worker is needed.
fn next_step_for_crontab(import: &Import, is_applied: bool) -> Option<String> {
    let worker = WorkerOptions::for_schedules(&import.schedules)?;
    let start = worker.start(is_applied, "as the owner of the crontab, in the home directory");
    Some(format!("remove the imported lines from the crontab, or they run twice,\nthen {start}"))
}

const K8S_HELP: &str = "\
Reads YAML or JSON manifests, also lists: `kubectl get cronjobs -A -o yaml | campanile import k8s -`.

Each CronJob becomes a schedule. On each run, a worker in Kubernetes starts a Job from the CronJob, prints
its logs and waits for it. The CronJob stays there as the template, with its containers, volumes and secrets.
Import the CronJobs before you suspend them: a suspended CronJob becomes a paused schedule. A later --apply
neither pauses nor resumes the schedules that exist.

With --url, the schedule calls a webhook instead, and the receiver must run the containers. It gets
{\"containers\": [{\"image\": …, \"command\": …, \"args\": …}]}.";

/// Arguments of `campanile import k8s`.
#[derive(Debug, Args)]
struct ImportK8sArgs {
    #[command(flatten)]
    from: ImportFrom,
    /// Queue of the workers that start the Jobs
    #[arg(long, value_name = "QUEUE", default_value = "kubernetes", value_parser = args::segment)]
    queue: String,
    /// Call this webhook with the containers of each CronJob; no worker is needed
    #[arg(long, value_name = "URL", conflicts_with = "queue")]
    url: Option<String>,
}

/// Returns how to move the imported CronJobs. `None` if no worker is needed.
fn next_step_for_k8s(import: &Import, is_applied: bool) -> Option<String> {
    let definitions = import.schedules.iter().map(|found| &found.draft.definition);
    let mut active: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut queue = None;
    for definition in definitions {
        let Some((namespace, name)) = cronjob_of(definition) else { continue };
        queue = definition.target.command.as_ref().map(|command| &command.queue);
        if !definition.paused {
            active.entry(namespace).or_default().push(name);
        }
    }
    let queue = queue?;
    let mut steps = String::new();
    if !active.is_empty() {
        steps.push_str("suspend the CronJobs, so that Kubernetes no longer starts them:\n");
    }
    for (namespace, names) in active {
        let names = names.join(" ");
        steps.push_str(&format!(
            "  kubectl -n {namespace} patch cronjob {names} -p '{{\"spec\":{{\"suspend\":true}}}}'\n"
        ));
    }
    if !steps.is_empty() {
        steps.push_str("then ");
    }
    if !is_applied {
        steps.push_str("run `campanile schedule apply -f FILE` with this output,\nthen ");
    }
    Some(format!("{steps}start a worker for the queue {queue} in Kubernetes (deploy/kubernetes/worker.yaml)"))
}

const DKRON_HELP: &str = "\
Reads one job, a list of jobs, or {\"jobs\": […]}: `curl -s $DKRON/v1/jobs | campanile import dkron -`.

A worker (`campanile worker`) runs the jobs of the shell executor. A job of the http executor becomes a
schedule that sends the same request. A job with a `parent_job` becomes the follow-up of that schedule.

With --url, all jobs but HTTP requests call a webhook instead, and the receiver must run them. It gets
{\"command\": …}, or {\"executor\": …, \"config\": …} for other executors.";

/// Arguments of `campanile import dkron`.
#[derive(Debug, Args)]
struct ImportDkronArgs {
    #[command(flatten)]
    from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    queue: String,
    /// Call this webhook for all jobs that are not HTTP requests; no worker is needed
    #[arg(long, value_name = "URL", conflicts_with = "queue")]
    url: Option<String>,
}

/// Returns how to run the imported commands. `None` if no worker is needed.
fn next_step_for_dkron(import: &Import, is_applied: bool) -> Option<String> {
    Some(WorkerOptions::for_schedules(&import.schedules)?.start(is_applied, "as the user of the Dkron agent"))
}

#[cfg(test)]
mod tests {
    use campanile_core::primitives::time::Timestamp;

    use super::*;

    fn step(target: CommandTarget, is_applied: bool) -> Option<String> {
        let jobs = [("a", "x", false), ("a", "y", true), ("b", "z", false), ("a", "w", false)];
        let manifest = |(namespace, name, suspended): (&str, &str, bool)| {
            format!(
                "---\nkind: CronJob\nmetadata: {{namespace: {namespace}, name: {name}}}\n\
                 spec: {{schedule: '@daily', suspend: {suspended}}}\n"
            )
        };
        let options = ImportOptions {
            namespace: None,
            target,
            time_zone: None,
            labels: [].into(),
            now: Timestamp::EPOCH,
        };
        let import = k8s::read(jobs.map(manifest).concat().as_bytes(), &options).expect("valid YAML");
        next_step_for_k8s(&import, is_applied)
    }

    #[test]
    fn the_next_steps_suspend_the_active_cron_jobs_before_a_worker_starts() {
        let expected = "suspend the CronJobs, so that Kubernetes no longer starts them:
  kubectl -n a patch cronjob x w -p '{\"spec\":{\"suspend\":true}}'
  kubectl -n b patch cronjob z -p '{\"spec\":{\"suspend\":true}}'
then start a worker for the queue q in Kubernetes (deploy/kubernetes/worker.yaml)";
        assert_eq!(step(CommandTarget::Queue("q".into()), true).as_deref(), Some(expected));
        assert_eq!(step(CommandTarget::Webhook("http://a".into()), true), None);
    }
}
