//! `campanile import machine`: imports all crontabs of a machine together.
//!
//! ```text
//! files ──▶ importers::crontab ──▶ YAML, or update ──▶ steps
//! ```

mod files;
mod steps;
mod update;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;

use super::SharedArgs;
use super::worker_options::WorkerOptions;
use crate::args::{self, Connect};
use crate::connection::{connect, with_context};
use crate::error::{CliError, ExitStatus};
use crate::importers::crontab::{CrontabOptions, read_machine};
use crate::importers::{CommandTarget, Import, Severity, hash};
use crate::io::Io;
use crate::local_time::zone_below;
use files::Crontabs;
use steps::Steps;
use update::Update;

pub(super) const HELP: &str = "\
Reads the files that cron reads: /etc/crontab, /etc/cron.d and the crontabs of all users. This needs root. Each
line is converted as by `campanile import crontab`. Its schedule has a name such as web-1.backup-3fa2c1 and the
label cron-machine=web-1.

The first --apply creates the schedules paused, because cron still runs their commands. It prints the commands
that start a worker and switch from cron, and those of the way back. A later --apply updates the schedules, and
deletes those whose line is gone.";

/// The label with the name of the machine.
const NAME_LABEL: &str = "cron-machine";
/// The label that tells machines with the same name apart.
const ID_LABEL: &str = "cron-machine-id";
/// Maximum length of the name of a machine, as in Linux.
const LONGEST_NAME: usize = 64;

/// Arguments of `campanile import machine`.
#[derive(Debug, Args)]
#[command(mut_arg("namespace", |arg| arg.help("Namespace of the schedules [default: `default`]")))]
#[command(mut_arg("tz", |arg| arg.help("Time zone of lines without CRON_TZ [default: that of the machine]")))]
pub(crate) struct ImportMachineArgs {
    /// Name of the machine, which starts the name of each schedule [default: the host name]
    #[arg(long, value_name = "NAME", value_parser = machine_name)]
    name: Option<String>,
    /// Queue of the worker that runs the commands [default: the name of the machine]
    #[arg(long, value_name = "QUEUE", value_parser = args::segment)]
    queue: Option<String>,
    /// Directory with the files of the machine, such as a mounted disk or a copy [default: /]
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// Shared arguments.
    #[command(flatten)]
    shared: SharedArgs,
    /// Delete the schedules of lines that are gone, even if they are more than 10 % of those of the machine
    #[arg(short, long, requires = "apply")]
    yes: bool,
}

/// The machine, and its place in the cluster.
struct Machine {
    name: String,
    /// A hash of `/etc/machine-id`, which itself is confidential.
    id: Option<String>,
    namespace: String,
    queue: String,
}

pub(super) async fn run(
    connection: &Connect,
    args: &ImportMachineArgs,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    super::check(&args.shared)?;
    let root = args.root.as_deref().unwrap_or(Path::new("/"));
    let crontabs = Crontabs::read(root)?;
    let machine = Machine::of(args, root)?;
    let mut imports = convert(&machine, &crontabs, &args.shared, root, io);
    let all = imports.iter_mut().flat_map(|(_, import)| &mut import.schedules);
    let secrets = super::Secrets::extract(all, args.shared.secrets, io);
    let schedules = || {
        let files = imports.iter();
        files.flat_map(|(file, import)| import.schedules.iter().map(move |found| (file, found)))
    };
    if !args.shared.apply {
        super::print(io, schedules().map(|(file, found)| (format!("{file}, line {}", found.line), found)))?;
        secrets.print_needed(io);
    }
    check_readable(&crontabs)?;
    let has_lost_lines = imports.iter().any(|(_, import)| import.error_count() > 0);
    if args.shared.strict && has_lost_lines {
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    let Some(worker) = WorkerOptions::of(schedules().map(|(_, found)| found)) else {
        let hint = "no line in etc/crontab, etc/cron.d or var/spool/cron below it gives a schedule";
        return Err(CliError::usage(format!("{}: nothing to import", root.display()), hint));
    };
    let flags = &with_context(connection)?;
    let steps =
        Steps { machine: &machine, worker, connection: flags, cron: crontabs.cron.service(), has_lost_lines };
    let mut step = steps.before_apply();
    if args.shared.apply {
        let client = connect(connection)?;
        let mut documents: Vec<_> = schedules().map(|(file, found)| super::document(file, found)).collect();
        let derived = imports.iter().flat_map(|(_, import)| import.derived.clone()).collect();
        super::earlier_names::keep(&client, &mut documents, &derived).await?;
        let update = Update::prepare(&client, &machine, documents).await?;
        if !args.shared.replace {
            update.check_owner()?;
        }
        if !args.yes {
            update.check_deletions()?;
        }
        step = if update.is_switched() { steps.after_update() } else { steps.while_paused() };
        secrets.store(&client, io).await?;
        update.apply(&client, io).await?;
    }
    super::print_next_step(io, &step);
    Ok(())
}

/// Converts the crontabs and reports all problems. Returns each import with the path of its file.
fn convert(
    machine: &Machine,
    crontabs: &Crontabs,
    shared: &SharedArgs,
    root: &Path,
    io: &mut Io<'_>,
) -> Vec<(String, Import)> {
    let options = CrontabOptions {
        namespace: machine.namespace.clone(),
        target: CommandTarget::Queue(machine.queue.clone()),
        time_zone: shared.tz.clone().or_else(|| zone_below(root)),
        machine_zone: None,
        system: false,
        user: None,
        labels: shared.label.iter().cloned().chain(machine.labels()).collect(),
        now: io.now,
    };
    let paths = crontabs.files.iter().map(|file| files::below(root, &file.path).display().to_string());
    let mut imports: Vec<_> = paths.zip(read_machine(&machine.name, &crontabs.files, &options)).collect();
    for (file, import) in &mut imports {
        super::bound_attempts(import, shared);
        super::report(io, file, "command lines", import);
    }
    for remark in &crontabs.remarks {
        let file = files::below(root, &remark.path).display().to_string();
        super::print_remark(io, &file, remark.severity, &remark.detail, remark.hint);
    }
    imports
}

/// Fails if a file could not be read. Its jobs would end with cron, and an update would delete their schedules.
fn check_readable(crontabs: &Crontabs) -> Result<(), CliError> {
    match crontabs.remarks.iter().filter(|remark| remark.severity == Severity::Error).count() {
        0 => Ok(()),
        count => Err(CliError::failed(
            format!("the import is incomplete, because {count} of the files and directories cannot be read"),
            "correct what the messages above say, or run the import as root: sudo -E campanile import machine",
        )),
    }
}

impl Machine {
    fn of(args: &ImportMachineArgs, root: &Path) -> Result<Self, CliError> {
        let own =
            || args.root.is_none().then(|| rustix::system::uname().nodename().to_string_lossy().into_owned());
        let name = args.name.clone().or_else(|| first_line(root, "/etc/hostname")).or_else(own);
        let hint = "name the machine with --name";
        let name =
            name.ok_or_else(|| CliError::usage(format!("{} has no etc/hostname", root.display()), hint))?;
        machine_name(&name).map_err(|why| CliError::usage(format!("host name {name:?}: {why}"), hint))?;
        Ok(Self {
            id: first_line(root, "/etc/machine-id").map(|id| format!("{:08x}", hash::fnv1a(&id))),
            namespace: args.shared.namespace.clone().unwrap_or_else(|| "default".to_owned()),
            queue: args.queue.clone().unwrap_or_else(|| name.clone()),
            name,
        })
    }

    fn labels(&self) -> BTreeMap<String, String> {
        let id = self.id.clone().map(|id| (ID_LABEL.to_owned(), id));
        [(NAME_LABEL.to_owned(), self.name.clone())].into_iter().chain(id).collect()
    }

    /// Returns the label that selects the schedules of the machine.
    fn selector(&self) -> String {
        format!("{NAME_LABEL}={}", self.name)
    }
}

/// Returns the first line of a file that is not blank or a comment.
fn first_line(root: &Path, path: &str) -> Option<String> {
    let text = files::text(root, path)?;
    text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned)
}

fn machine_name(text: &str) -> Result<String, String> {
    if text.len() > LONGEST_NAME || text.starts_with('-') {
        return Err(format!("the name must have at most {LONGEST_NAME} characters, and not start with '-'"));
    }
    args::segment(text)
}
