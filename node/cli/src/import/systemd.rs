//! `campanile import systemd`: its flags, the files that it reads, and the next step after an import.

use std::fs;
use std::path::{Path, PathBuf};

use campanile_core::text;
use clap::Args;

use super::ImportFrom;
use super::worker_options::WorkerOptions;
use crate::connection::read_file;
use crate::error::CliError;
use crate::importers::Import;
use crate::{Io, args};
use campanile_api::command::DEFAULT_QUEUE;

pub(super) const HELP: &str = "\
FILE is a timer, a directory with timers, or the output of `systemctl cat backup.timer backup.service`. Services and
drop-ins are read from the directory of their timer. Disabled timers are read too.

A worker (`campanile worker`) runs the commands, without the sandbox and the dependencies of their services.";

/// Arguments of `campanile import systemd`.
#[derive(Debug, Args)]
pub(crate) struct ImportSystemdArgs {
    /// Shared arguments.
    #[command(flatten)]
    pub(super) from: ImportFrom,
    /// Queue of the workers that run the commands
    #[arg(long, value_name = "QUEUE", default_value = DEFAULT_QUEUE, value_parser = args::segment)]
    pub(super) queue: String,
}

/// Returns the units of a timer or a directory as `systemctl cat` prints them. Returns other files as they are.
pub(super) fn load(io: &mut Io<'_>, path: &Path) -> Result<Vec<u8>, CliError> {
    let has = |file: &Path, ending: &str| file.extension().is_some_and(|found| found == ending);
    let (mut units, beside) = match path.is_dir() {
        true => (entries(path).filter(|file| has(file, "timer")).collect(), path.to_owned()),
        false if has(path, "timer") => (vec![path.to_owned()], Path::new(".").join(path).with_file_name("")),
        false => return read_file(io, path),
    };
    let timers = units.len();
    units.extend(entries(&beside).filter(|file| has(file, "service")));
    let mut all = Vec::new();
    for (place, unit) in units.iter().enumerate() {
        let drop_ins = entries(&unit.with_added_extension("d")).filter(|file| has(file, "conf"));
        for file in [unit.clone()].into_iter().chain(drop_ins) {
            // A service that cannot be read matters only if a timer needs it, and is reported as missing then.
            let content = match read_file(io, &file) {
                Err(_) if place >= timers && file == *unit => continue,
                content => text::normalize(&content?),
            };
            all.extend(format!("\n\n# /{}\n", file.display()).bytes().chain(content));
        }
    }
    Ok(all)
}

/// Returns the entries of a directory in the order of their names.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let mut all: Vec<PathBuf> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort();
    all.into_iter()
}

/// Returns how to move the jobs.
pub(super) fn next_step(import: &Import, is_applied: bool) -> Option<String> {
    let start =
        WorkerOptions::of(&import.schedules)?.start(is_applied, "as root, or as the owner of user units");
    let timers: Vec<&str> = import.schedules.iter().map(|found| found.source.as_str()).collect();
    Some(format!(
        "stop the timers, or each job runs twice:\n  systemctl disable --now {}\nthen {start}",
        timers.join(" ")
    ))
}
