//! `campanile restore`: inspects a backup or creates a data directory from it. Works offline.

use std::fs;
use std::path::{Path, PathBuf};

use campanile_archive::backup::{BackupSummary, RestoreError, inspect, put, stage_definitions};
use clap::Args;
use serde_json::json;

use super::release;
use crate::input::args::Output;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{NOTHING, escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::progress::Progress;
use crate::terminal::table::pairs;

/// Arguments of `campanile restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// Backup file to restore
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Data directory for the first node of the new cluster; must be empty or not exist. Start this node
    /// first, then the others with empty directories
    #[arg(long, value_name = "DIR", required_unless_present = "verify_only")]
    data: Option<PathBuf>,
    /// Restore schedules, timers and settings as if they were new, without the history. Use it if a wrong clock has dated
    /// the backup in the future
    #[arg(long, requires = "data")]
    definitions_only: bool,
    /// Start no job until you decide with `campanile cluster release` whether to run or skip the work that was due
    /// since the backup (the default)
    #[arg(long, requires = "data", overrides_with = "no_hold")]
    hold: bool,
    /// Start jobs at once, and run that work again
    #[arg(long, requires = "data")]
    no_hold: bool,
    /// Read the whole backup and show its contents, without restoring it
    #[arg(long, conflicts_with = "data")]
    verify_only: bool,
    #[command(flatten)]
    output: Output,
}

/// The JSON field and the table title under which the path of a backup, or of a restored directory, is printed.
pub(super) const FILE: (&str, &str) = ("file", "File");
const DATA: (&str, &str) = ("data", "Data directory");

pub(super) fn run(args: &RestoreArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let now = io.now;
    let bytes = fs::metadata(&args.file).map_or(0, |file| file.len());
    let mut progress = Progress::default();
    let seen = |read| reading(&mut progress, io, read, bytes);
    let read = match &args.data {
        None => inspect(&args.file, seen),
        Some(data) if args.definitions_only => stage_definitions(&args.file, data, !args.no_hold, seen),
        Some(data) => put(&args.file, data, now, !args.no_hold, seen),
    };
    progress.clear(io);
    let contents = read.map_err(|error| explain_error(&args.file, error))?;
    let Some(data) = &args.data else {
        return print(io, args.output.format, &contents, FILE, &args.file);
    };
    print(io, args.output.format, &contents, DATA, data)?;
    if let Some(gap) =
        contents.gap.as_ref().filter(|gap| args.output.format == Format::Table && gap.schedules > 0)
    {
        writeln!(io.out)?;
        release::print_work(io, gap)?;
    }
    if !args.no_hold {
        io.message("the cluster starts held: no job runs until `campanile cluster release`");
    }
    if args.definitions_only {
        io.message(
            "restored schedules, timers, calendars, queues and secrets; the new cluster starts with an empty ledger",
        );
        io.warn("pauses, freezes and silences that a wrong clock has ended early are not restored; set them again");
    }
    release::print_tokens(io, &contents.tokens);
    let origin = contents.note.as_ref().map(|note| {
        // A node that was cut off has not seen the pages since then.
        (note.cluster.as_str(), note.stale_since.as_ref().unwrap_or(&note.made_at).as_str())
    });
    io.message(&escape_control(&incidents_to_close(origin, args.definitions_only)));
    if !args.definitions_only {
        io.message(
            "`campanile status` lists the incidents that were open at the backup; they page again only after a \
             recovery or `campanile incident dismiss`",
        );
    }
    io.message(&format!(
        "start the node with data_dir {} first: it creates the cluster; start the others with empty directories",
        data.display()
    ));
    Ok(())
}

/// Says which incidents the restored cluster does not know, and so cannot resolve. `origin` is the name of the cluster
/// and the time of the backup.
fn incidents_to_close(origin: Option<(&str, &str)>, definitions_only: bool) -> String {
    let (cluster, time) = origin.unwrap_or(("NAME", "the backup"));
    let which =
        if definitions_only { "all open ones".to_owned() } else { format!("those opened after {time}") };
    format!(
        "you may have to close PagerDuty incidents by hand: {which} with the source \"Campanile cluster {cluster}\""
    )
}

/// Draws a progress bar for reading a file.
pub(super) fn reading(progress: &mut Progress, io: &mut Io<'_>, read: u64, total: u64) {
    progress.draw(io, read as f64 / total.max(1) as f64, "reading the backup");
}

/// Prints the contents of a backup and its location.
pub(super) fn print(
    io: &mut Io<'_>,
    format: Format,
    contents: &BackupSummary,
    (key, title): (&str, &'static str),
    path: &Path,
) -> Result<(), CliError> {
    let (mut value, note) = (json!(contents), contents.note.as_ref());
    value[key] = path.display().to_string().into();
    let rows = [
        (title, shown(&path.display())),
        ("Cluster", optional(note.map(|note| &note.cluster))),
        ("Made at", optional(note.map(|note| &note.made_at))),
        ("Made by", optional(note.map(|note| format!("node {}, version {}", note.node, note.version)))),
        ("May be stale since", optional(note.and_then(|note| note.stale_since.as_ref()))),
        ("Log entry", shown(&contents.index)),
        ("Log time", optional(contents.state.map(|state| state.clock))),
        ("Schedules", optional(contents.state.map(|state| state.schedules))),
        ("Unfinished firings", optional(contents.state.map(|state| state.live_firings))),
        ("Ledger rows", shown(&contents.rows)),
        ("Last row", optional(contents.last_row.as_ref())),
        ("Running hash", shown(&contents.hash)),
        ("Bytes", shown(&contents.bytes)),
    ];
    let rows = rows.into_iter().filter(|(_, text)| text != NOTHING);
    print_one(io, format, &value, &contents.index.to_string(), |io, _| Ok(pairs(io, rows)?))
}

fn explain_error(file: &Path, error: RestoreError) -> CliError {
    match error {
        RestoreError::NotEmpty { .. } => {
            let hint = "use another directory, or move its contents away";
            CliError::Input { exit: ExitStatus::Conflict, detail: error.to_string(), hint: hint.into() }
        }
        RestoreError::Future { .. } => CliError::failed(format!("{}: {error}", file.display()), ""),
        RestoreError::Unreadable { .. } => CliError::usage(error.to_string(), ""),
        RestoreError::Storage(cause) => {
            // Print the whole error chain: only the cause names the full disk or missing directory.
            CliError::failed(format!("{:#}", anyhow::Error::new(cause)), "")
        }
        error => {
            CliError::failed(format!("{}: {error}", file.display()), "use another backup of the cluster")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_incidents_to_close_are_those_that_the_restored_cluster_does_not_know() {
        let origin = Some(("prod", "2027-01-09T06:00:00Z"));
        let expected = "after 2027-01-09T06:00:00Z with the source \"Campanile cluster prod\"";
        assert!(incidents_to_close(origin, false).ends_with(expected));
        assert!(incidents_to_close(origin, true).contains("all open ones"));
    }
}
