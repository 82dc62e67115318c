//! `campanile import machine`: imports all crontabs of a machine together.
//!
//! ```text
//! files ──▶ importers::crontab ──▶ YAML, or Update ──▶ Steps
//! ```

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use campanile_client::Client;
use clap::Args;

use super::stored::{self, Stored, refuse};
use super::worker_options::WorkerOptions;
use super::{SharedArgs, earlier_names, secrets};
use crate::connection::response::Summary;
use crate::connection::{connect, with_context};
use crate::importers::crontab::{CrontabOptions, read_machine};
use crate::importers::{self, CommandTarget, Import, Severity};
use crate::input::args::{self, Connect};
use crate::input::manifest::ScheduleManifest;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::local_time::zone_below;
use crate::terminal::shell::quote;
use crate::worker::host_name;
use files::Crontabs;

pub(super) const HELP: &str = "\
Reads the files that cron reads: /etc/crontab, /etc/cron.d and the crontabs of all users. This needs root. Each
line is converted as by `campanile import crontab`. Its schedule has a name such as web-1.backup-3fa2c1 and the
label cron-machine=web-1.

The first --apply creates the schedules paused, because cron still runs their commands. It prints the commands
that start a worker and switch from cron, and those to roll back. A later --apply updates the schedules, and
deletes those whose crontab line was removed.";

/// The label with the name of the machine.
const NAME_LABEL: &str = "cron-machine";
/// The label that tells machines with the same name apart.
const ID_LABEL: &str = "cron-machine-id";
/// Maximum length of the name of a machine, as in Linux.
const MAX_NAME: usize = 64;

/// Arguments of `campanile import machine`.
#[derive(Debug, Args)]
#[command(mut_arg("namespace", |arg| arg.help("Namespace of the schedules [default: `default`]")))]
#[command(mut_arg("tz", |arg| arg.help("Time zone of lines without CRON_TZ [default: that of the machine]")))]
pub(super) struct ImportMachineArgs {
    /// Name of the machine, used as the prefix of each schedule name [default: the host name]
    #[arg(long, value_name = "NAME", value_parser = machine_name)]
    name: Option<String>,
    /// Queue of the worker that runs the commands [default: the name of the machine]
    #[arg(long, value_name = "QUEUE", value_parser = args::segment)]
    queue: Option<String>,
    /// Root directory of the machine, such as a mounted disk or a copy [default: /]
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    #[command(flatten)]
    shared: SharedArgs,
    /// Delete the schedules of removed crontab lines, even if that is more than 10 % of the machine's schedules
    #[arg(short, long, requires = "apply")]
    yes: bool,
}

/// The machine, with the namespace and the queue of its schedules.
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
    let machine = Machine::identify(args, root)?;
    let mut imports = convert(&machine, &crontabs, &args.shared, root, io);
    let all = imports.iter_mut().flat_map(|(_, import)| &mut import.schedules);
    let secrets = secrets::Secrets::extract(all, !args.shared.no_secrets, io);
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
    let Some(worker) = WorkerOptions::for_schedules(schedules().map(|(_, found)| found)) else {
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
        let beside = stored::list_beside(&client, &documents).await?;
        earlier_names::rename(&mut documents, &derived, &beside, None);
        let update = Update::prepare(&client, &machine, documents, beside).await?;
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
        super::set_attempt_timeout(import, shared);
        super::report(io, file, "command line", import);
    }
    for remark in &crontabs.remarks {
        let file = files::below(root, &remark.path).display().to_string();
        super::print_remark(io, &file, remark.severity, &remark.detail, remark.hint);
    }
    if imports.iter().any(|(_, import)| !import.schedules.is_empty()) {
        super::print_difference(io, super::UNLIKE_CRON);
    }
    imports
}

/// Fails if a file could not be read, because its jobs would stop when cron is switched off, and an update would delete
/// their schedules.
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
    fn identify(args: &ImportMachineArgs, root: &Path) -> Result<Self, CliError> {
        let own = || args.root.is_none().then(host_name);
        let name = args.name.clone().or_else(|| first_line(root, "/etc/hostname")).or_else(own);
        let hint = "name the machine with --name";
        let name =
            name.ok_or_else(|| CliError::usage(format!("{} has no etc/hostname", root.display()), hint))?;
        machine_name(&name).map_err(|why| CliError::usage(format!("host name {name:?}: {why}"), hint))?;
        Ok(Self {
            id: first_line(root, "/etc/machine-id").map(|id| format!("{:08x}", importers::fnv1a(&id))),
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
    if text.len() > MAX_NAME || text.starts_with('-') {
        return Err(format!("the name must have at most {MAX_NAME} characters, and not start with '-'"));
    }
    args::segment(text)
}

/// The schedules that a machine has, and those that it gets.
struct Update<'a> {
    machine: &'a Machine,
    old: BTreeMap<String, Summary>,
    new: Vec<ScheduleManifest>,
    /// The schedules with the names of the new ones, also without the label of the machine.
    stored: Stored,
}

impl<'a> Update<'a> {
    async fn prepare(
        client: &Client,
        machine: &'a Machine,
        new: Vec<ScheduleManifest>,
        beside: Vec<serde_json::Value>,
    ) -> Result<Self, CliError> {
        let old = stored::list(client, "label", &machine.selector()).await?;
        Ok(Self { machine, old, stored: Stored::among(beside, &new)?, new })
    }

    /// Fails if the update would replace or delete the schedules of another machine.
    fn check_owner(&self) -> Result<(), CliError> {
        let Machine { name, id, namespace, queue } = self.machine;
        let others = self.old.iter().filter_map(|(schedule, old)| {
            let ids = old.labels.get(ID_LABEL).zip(id.as_deref());
            let difference = if ids.is_some_and(|(old, new)| old != new) {
                "another /etc/machine-id".to_owned()
            } else if old.namespace != **namespace {
                "another namespace".to_owned()
            } else if old.target.queue() != Some(queue) {
                format!("queue {}", old.target.queue().unwrap_or("none"))
            } else {
                return None;
            };
            Some(format!("{schedule} ({difference})"))
        });
        let hint = "if this is another machine, give it its own --name; otherwise use the --namespace and --queue \
                    of the last import, or add --replace";
        refuse(&format!("a machine named {name} already has schedules"), &others.collect::<Vec<_>>(), hint)?;
        self.stored.check_queues(&self.new)
    }

    /// Fails if the update would delete more than one schedule, and more than 10 %. That happens if the crontabs
    /// were removed after the switch.
    fn check_deletions(&self) -> Result<(), CliError> {
        let kept: BTreeSet<String> = self.new.iter().map(stored::present_name).collect();
        let gone: Vec<String> = self.old.keys().filter(|name| !kept.contains(*name)).cloned().collect();
        if gone.len() <= 1 || gone.len() * 10 <= self.old.len() {
            return Ok(());
        }
        let problem = format!("{} of {} schedules no longer have their line", gone.len(), self.old.len());
        refuse(&problem, &gone, "add --yes to delete them; a line that was changed gets a new schedule")
    }

    /// Returns true if the schedules run instead of cron.
    fn is_switched(&self) -> bool {
        self.old.values().any(|old| !old.is_paused())
    }

    /// Stores the schedules, and deletes those without a line. Before the switch, new schedules are paused.
    async fn apply(mut self, client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
        let is_switched = self.is_switched();
        for document in self.new.iter_mut().filter(|document| !is_switched && !self.stored.has(document)) {
            document.body["paused"] = true.into();
        }
        self.stored
            .replace(client, self.new, Some((NAME_LABEL.to_owned(), self.machine.name.clone())), io)
            .await
    }
}

const LOST_LINES: &str = " Lines that are not carried over then no longer run: move them first.";

/// Builds the commands that move a machine from cron to its schedules, and back. Each indented line can be pasted into
/// a shell.
struct Steps<'a> {
    machine: &'a Machine,
    worker: WorkerOptions<'a>,
    /// The worker reaches the cluster as the import does.
    connection: &'a Connect,
    /// The name of the service of cron.
    cron: &'static str,
    /// True if a line has no schedule.
    has_lost_lines: bool,
}

impl Steps<'_> {
    /// Returns the step after the schedules were printed.
    fn before_apply(&self) -> String {
        let all = self.all("campanile schedule apply -f FILE");
        format!(
            "save this output as FILE, or import again with --apply to create paused schedules. Then:\n{all}"
        )
    }

    /// Returns the steps while cron still runs the commands.
    fn while_paused(&self) -> String {
        let all = self.all(&self.for_each_schedule("resume"));
        format!("the schedules are paused, because cron still runs their commands. To switch:\n{all}")
    }

    /// Returns the step after an update of schedules that run. New lines can need other options of the worker.
    fn after_update(&self) -> String {
        let Machine { queue, .. } = self.machine;
        format!(
            "if /etc/campanile/cron-{queue}.env lacks a part of this line, correct it and run \
             `sudo systemctl restart campanile-cron@{queue}`:\n  {}",
            self.worker_options()
        )
    }

    /// Returns all steps. The command `activate` makes the schedules run.
    fn all(&self, activate: &str) -> String {
        let Machine { name, namespace, queue, .. } = self.machine;
        let (cron, service) = (self.cron, self.service_files());
        let pause = self.for_each_schedule("pause --waiting cancel");
        let left = if self.has_lost_lines { LOST_LINES } else { "" };
        format!(
            "\
1. Create the queue and the token of the worker. This needs the scope admin:
  campanile queue put {queue} --namespace {namespace}
  (umask 077; campanile token create cron-{queue} --scope worker:{queue} --namespace {namespace} > cron-{queue}.token)
2. Start the worker on {name}, and check that it is listed:
  test -s cron-{queue}.token && sudo install -m 0600 cron-{queue}.token /etc/campanile/ && rm cron-{queue}.token
{service}
  sudo systemctl enable --now campanile-cron@{queue}
  sleep 5; campanile worker ls --queue {queue}
3. Switch cron off and the schedules on, early in a minute. Keep the crontabs.{left}
  sudo systemctl disable --now {cron}
  {activate}
To roll back:
  {pause}
  sudo systemctl enable --now {cron}
  sudo systemctl disable --now campanile-cron@{queue}
When the worker is listed as away, after about a minute:
  campanile worker forget {name} --queue {queue}"
        )
    }

    /// Returns the commands that write the settings of the service.
    fn service_files(&self) -> String {
        let Connect { endpoints, ca_file, cert_file, key_file, .. } = self.connection;
        let stem = format!("/etc/campanile/cron-{}", self.machine.queue);
        let mut commands = Vec::new();
        let mut settings = vec![format!("CAMPANILE_ENDPOINT={}", endpoints.join(","))];
        for (file, variable, end, mode) in [
            (ca_file, "CAMPANILE_CA_FILE", "ca.pem", "0644"),
            (cert_file, "CAMPANILE_CERT_FILE", "cert.pem", "0644"),
            (key_file, "CAMPANILE_KEY_FILE", "key.pem", "0600"),
        ] {
            let Some(file) = file.as_deref().map(Path::to_string_lossy) else { continue };
            commands.push(format!("  sudo install -m {mode} {} {stem}.{end}", quote(&file)));
            settings.push(format!("{variable}={stem}.{end}"));
        }
        settings.push(self.worker_options());
        let settings: Vec<String> = settings.iter().map(|setting| quote(setting)).collect();
        commands.push(format!("  printf '%s\\n' {} | sudo tee {stem}.env", settings.join(" ")));
        commands.join("\n")
    }

    fn worker_options(&self) -> String {
        format!("WORKER_OPTIONS=--name {} {}", self.machine.name, self.worker.flags())
    }

    fn for_each_schedule(&self, command: &str) -> String {
        let label = self.machine.selector();
        format!("campanile schedule ls --label {label} -o name | xargs -n 1 campanile schedule {command}")
    }
}
