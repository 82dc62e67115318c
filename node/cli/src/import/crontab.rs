//! `campanile import crontab`: its flags, and the next step after an import.

use clap::Args;

use super::ImportFrom;
use super::worker_options::WorkerOptions;
use crate::args;
use crate::importers::crontab::CrontabOptions;
use crate::importers::{Import, ImportOptions};
use crate::io::Io;
use crate::local_time::machine_zone;
use campanile_api::command::DEFAULT_QUEUE;

pub(super) const HELP: &str = "\
Each command line becomes a schedule. A worker (`campanile worker`) runs the command in a shell, with the
variables that are set above the line. With --url, the schedule calls a webhook with {\"command\": …,
\"stdin\": …} instead, and the receiver must run the command. CRON_TZ= lines set the time zone of the lines
below them.

As in cron, a command is never started again (`delivery: at_most_once`), and missed times do not pile up. A line
that runs hourly or less often catches up its latest missed time. `campanile import machine` imports all crontabs
of a machine.

MAILTO gets the output of each run, and an alert if one fails. Unlike cron, Campanile judges a run by its exit
code, so the import adapts lines such as `test … && job` and `flock -n`, and says how.

Comments with a meaning:
  # name: nightly-backup     name of the schedule on the next line
  # campanile: seconds       the next line has six time fields, with seconds first
  # campanile: every 15m     the next line has no time fields and runs at this interval";

/// Arguments of `campanile import crontab`.
#[derive(Debug, Args)]
pub(crate) struct ImportCrontabArgs {
    /// Shared arguments.
    #[command(flatten)]
    pub(super) from: ImportFrom,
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
pub(super) fn options(args: &ImportCrontabArgs, io: &Io<'_>) -> CrontabOptions {
    let ImportOptions { namespace, target, time_zone, labels, now } =
        super::options(&args.from.shared, &args.queue, args.url.as_ref(), io);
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
pub(super) fn next_step(import: &Import, is_applied: bool) -> Option<String> {
    let worker = WorkerOptions::of(&import.schedules)?;
    let start = worker.start(is_applied, "as the owner of the crontab, in the home directory");
    Some(format!("remove these lines from the crontab, or they run twice; {start}"))
}
