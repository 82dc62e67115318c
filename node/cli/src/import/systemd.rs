//! `campanile import systemd`: its flags, and the next step after an import.

mod load;

use clap::Args;

use super::stored::format_version;
use super::worker_options::WorkerOptions;
use super::{ImportFrom, Source};
use crate::args::{self, Connect};
use crate::connection::connect;
use crate::create::quote;
use crate::error::CliError;
use crate::importers::{Import, systemd};
use crate::io::Io;
use campanile_api::command::DEFAULT_QUEUE;

pub(super) const HELP: &str = "\
FILE is a timer, a directory with timers, or the output of `systemctl cat backup.timer backup.service`. Services and
drop-ins are read from the directory of their timer. If that is one of systemd, such as /etc/systemd/system, they are
also read from its other directories. A disabled timer becomes a paused schedule.

A worker (`campanile worker`) runs the commands by the rules of systemd, without the sandbox of their services. A timer
is not carried over if a setting that decides whether it runs or succeeds would be lost.";

/// Arguments of `campanile import systemd`.
#[derive(Debug, Args)]
pub(crate) struct ImportSystemdArgs {
    /// Shared arguments.
    #[command(flatten)]
    from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    queue: String,
    /// Instance of the timers that are templates, besides those that are enabled; repeat it for several
    #[arg(long, value_name = "NAME")]
    instance: Vec<String>,
    /// Read the units as those of `systemctl --user` of this user [default: their directory tells]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

pub(super) async fn run(
    connection: &Connect,
    args: &ImportSystemdArgs,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let shared = &args.from.shared;
    super::check(shared)?;
    let mut units = load::units(io, &args.from.file, args.user.as_deref())?;
    units.instances.clone_from(&args.instance);
    if shared.apply {
        units.is_for_old_cluster =
            format_version(&connect(connection)?).await.is_some_and(|version| version < 6);
    }
    let import = systemd::convert(&units, &super::options(shared, &args.queue, None, io));
    let next_step = if units.owner.is_some() { next_step_of_user } else { next_step };
    super::carry(connection, &args.from, &Source { items: "timers", next_step }, import, io).await
}

/// Returns how to move the jobs of the system.
fn next_step(import: &Import, is_applied: bool) -> Option<String> {
    Some(steps(import, "systemctl", &WorkerOptions::of(&import.schedules)?.start(is_applied, "as root")))
}

/// Returns how to move the jobs of a user. Their worker has no other rights than that user.
fn next_step_of_user(import: &Import, is_applied: bool) -> Option<String> {
    let start =
        WorkerOptions::of(&import.schedules)?.without_users().start(is_applied, "as the owner of the units");
    Some(steps(import, "systemctl --user", &start))
}

fn steps(import: &Import, systemctl: &str, start: &str) -> String {
    let timers: Vec<String> = import.schedules.iter().map(|found| quote(&found.source)).collect();
    format!(
        "stop the timers, or each job runs twice:\n  {systemctl} disable --now {}\nthen {start}",
        timers.join(" ")
    )
}
