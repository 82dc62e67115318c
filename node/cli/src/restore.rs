//! `campanile restore`: inspects a backup or creates a data directory from it. Works offline.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use super::Io;
use super::args::{Format, Output};
use super::connection::print_one;
use super::error::{CliError, ExitStatus};
use super::format::{self, field};
use super::progress::Progress;
use super::table::pairs;
use campanile_server::archive::backup::{BackupSummary, RestoreError, inspect, put, stage_definitions};

/// Arguments of `campanile restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The backup file
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Data directory for the first node of the new cluster; must be empty or not exist. Start this node
    /// first, then the others with empty directories
    #[arg(long, value_name = "DIR", required_unless_present = "verify_only")]
    pub(super) data: Option<PathBuf>,
    /// Restore only schedules, calendars, queues and secrets, as new ones. Use it if the backup's clock was
    /// wrong and its time is in the future
    #[arg(long, requires = "data")]
    pub(super) definitions_only: bool,
    /// Start no job until `campanile cluster release` says what becomes of the work since the backup
    #[arg(long, requires = "data", conflicts_with = "definitions_only")]
    pub(super) hold: bool,
    /// Read the whole backup and show its contents, without restoring it
    #[arg(long, conflicts_with = "data")]
    pub(super) verify_only: bool,
    /// Output flags.
    #[command(flatten)]
    pub(super) output: Output,
}

pub(super) fn run(args: &RestoreArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let now = io.now;
    let bytes = fs::metadata(&args.file).map_or(0, |file| file.len());
    let mut progress = Progress::default();
    let seen = |read| reading(&mut progress, io, read, bytes);
    let read = match &args.data {
        None => inspect(&args.file, seen),
        Some(data) if args.definitions_only => stage_definitions(&args.file, data, seen),
        Some(data) => put(&args.file, data, now, args.hold, seen),
    };
    progress.clear(io);
    let contents = read.map_err(|unfit| refused(&args.file, unfit))?;
    let Some(data) = &args.data else {
        return print(io, args.output.format, &contents, &json!({ "file": args.file.display().to_string() }));
    };
    print(io, args.output.format, &contents, &json!({ "data": data.display().to_string() }))?;
    if let Some(gap) = &contents.gap {
        if args.output.format == Format::Table && gap.schedules > 0 {
            writeln!(io.out)?;
            super::release::print_work(io, gap)?;
        }
        if args.hold {
            io.message("the cluster starts held; continue with `campanile cluster release`");
        } else if gap.schedules > 0 {
            io.warn("this work runs again at the start; to decide first, empty the directory and restore with --hold");
        }
    }
    if args.definitions_only {
        io.message(
            "restored schedules, calendars, queues and secrets; the new cluster starts with an empty ledger",
        );
    }
    io.message(&format!(
        "start the node with data_dir {} first: it creates the cluster; start the others with empty directories",
        data.display()
    ));
    Ok(())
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
    place: &Value,
) -> Result<(), CliError> {
    let mut value = serde_json::to_value(contents).unwrap_or_default();
    if let (Some(fields), Some(place)) = (value.as_object_mut(), place.as_object()) {
        fields.extend(place.clone());
    }
    let name = contents.index.to_string();
    print_one(io, format, &value, &name, |io, value| Ok(pairs(io, rows(value))?))
}

fn rows(value: &Value) -> Vec<(&'static str, String)> {
    let rows = [
        ("File", field(value, "/file")),
        ("Data directory", field(value, "/data")),
        ("Cluster", field(value, "/note/cluster")),
        ("Made at", field(value, "/note/made_at")),
        ("Made by", by(value)),
        ("Log entry", field(value, "/index")),
        ("Log time", field(value, "/clock")),
        ("Schedules", field(value, "/schedules")),
        ("Unfinished firings", field(value, "/live_firings")),
        ("Ledger rows", field(value, "/rows")),
        ("Last row", field(value, "/last_row")),
        ("Running hash", field(value, "/hash")),
        ("Bytes", field(value, "/bytes")),
    ];
    rows.into_iter().filter(|(_, text)| text != format::NOTHING && !text.is_empty()).collect()
}

fn by(value: &Value) -> String {
    match value.pointer("/note/node").and_then(Value::as_u64) {
        Some(node) => format!("node {node}, version {}", field(value, "/note/version")),
        None => String::new(),
    }
}

fn refused(file: &Path, unfit: RestoreError) -> CliError {
    match unfit {
        RestoreError::NotEmpty { .. } => {
            let hint = "use another directory, or move its contents away";
            CliError::Input { exit: ExitStatus::Conflict, detail: unfit.to_string(), hint: hint.into() }
        }
        RestoreError::Future { .. } | RestoreError::Prerelease => {
            CliError::failed(format!("{}: {unfit}", file.display()), "")
        }
        RestoreError::Unreadable { .. } => CliError::usage(unfit.to_string(), ""),
        RestoreError::Storage(trouble) => {
            // Print the whole error chain: only the cause names the full disk or missing directory.
            CliError::failed(format!("{:#}", anyhow::Error::new(trouble)), "")
        }
        unfit => {
            CliError::failed(format!("{}: {unfit}", file.display()), "use another backup of the cluster")
        }
    }
}
