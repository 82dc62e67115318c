//! `campanile ledger`: prints and exports ledger events in log order.

use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use campanile_api::ledger::LedgerEvent;
use campanile_api::suggest::did_you_mean;
use campanile_archive::download_check::ArchiveChecker;
use campanile_client::{self, ApiRequest, Client, Error, StreamEvent};
use campanile_core::model::definition::ScheduleName;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::Value;

use super::backup::PartialFile;
use crate::commands::export::require_complete;
use crate::connection::connect;
use crate::input::args::{self, Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{fields, text};
use crate::terminal::io::Io;
use crate::terminal::print::Format;
use crate::terminal::progress::Progress;
use crate::terminal::table::{Column, TablePrinter, TableSpec};

/// Maximum number of rows per request.
const PAGE: usize = 1000;

/// Redraw interval of the progress bar.
const DRAW_EVERY: Duration = Duration::from_millis(200);

const EXPORT_HINT: &str = "export again, or use another node";
const INCOMPLETE: &str = "the export is incomplete, so discard its output; `campanile ledger export FILE` creates the file only if it is complete";

/// Arguments of `campanile ledger`.
#[derive(Debug, Args)]
pub(super) struct LedgerArgs {
    #[command(flatten)]
    connect: Connect,
    /// The selected subcommand.
    #[command(subcommand)]
    command: LedgerCommand,
}

/// Subcommands of `campanile ledger`.
#[derive(Debug, Subcommand)]
enum LedgerCommand {
    /// Print the newest events; with --follow, also new ones as they arrive
    Tail {
        /// Number of past events to print first
        #[arg(short = 'n', long, value_name = "N", default_value_t = 20, conflicts_with = "after")]
        lines: usize,
        /// Start after this ledger position (INDEX.N), instead of with the newest events
        #[arg(long, value_name = "POSITION")]
        after: Option<String>,
        #[command(flatten)]
        filter: EventFilterArgs,
        /// Keep printing until Ctrl-C
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Write all events of the ledger to a file or to standard output
    Export {
        /// Selects the events; jsonl only.
        #[command(flatten)]
        filter: EventFilterArgs,
        /// Only events after this position (index.n); jsonl only
        #[arg(long, value_name = "POSITION")]
        after: Option<String>,
        /// Output format
        #[arg(short = 'o', long = "output", value_enum, default_value_t)]
        format: ExportFormat,
        /// File to write. It is created or replaced only if the export is complete [default: standard output]
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

/// Selects events that match every given flag.
#[derive(Debug, Clone, Default, Args)]
struct EventFilterArgs {
    /// Only events of these types, such as fired or skipped (repeatable, or comma-separated)
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_parser = event_type)]
    types: Vec<String>,
    /// Only events of this schedule, including deleted schedules of the same name
    #[arg(short, long, value_name = "NAME", value_parser = args::name)]
    schedule: Option<ScheduleName>,
}

/// Formats of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum ExportFormat {
    /// One JSON value per line
    #[default]
    Jsonl,
    /// One file with checksums, which `campanile verify` reads
    Segments,
}

impl EventFilterArgs {
    fn selects_all(&self) -> bool {
        self.types.is_empty() && self.schedule.is_none()
    }
}

fn event_type(text: &str) -> Result<String, String> {
    match LedgerEvent::EVENT_TYPES.contains(&text) {
        true => Ok(text.to_owned()),
        false => Err(format!("unknown event type: {}", did_you_mean(text, LedgerEvent::EVENT_TYPES))),
    }
}

/// The rows stay JSON, so that the table shows every field of every event, also those of a later release.
static ROWS: TableSpec<Value> = TableSpec {
    plural: "events",
    columns: &[
        Column::new("POSITION", |row: &Value| text(&row["position"])),
        Column::new("AT", |row: &Value| text(&row["at"])),
        Column::new("TYPE", |row: &Value| text(&row["type"])),
        Column::new("EVENT", |row: &Value| fields(row, &["position", "at", "type", "hash", "definition"]))
            .prose(),
    ],
    name: |row| text(&row["position"]),
};

pub(super) async fn run(args: LedgerArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    match args.command {
        LedgerCommand::Export { after, filter, format, file } => {
            if format == ExportFormat::Segments && (after.is_some() || !filter.selects_all()) {
                return Err(CliError::usage(
                    "an export in segments always has every event",
                    "leave out --after, --type and --schedule, or write JSON lines with -o jsonl",
                ));
            }
            let query = LedgerQuery { client: &client, filter };
            if let Some(file) = file.as_deref().filter(|file| *file != Path::new("-")) {
                return query.export_to_file(after, format, file, io).await;
            }
            query.export(after, format, io).await.inspect_err(|error| {
                if !matches!(error.exit(), ExitStatus::Done | ExitStatus::Usage) {
                    io.warn(INCOMPLETE);
                }
            })
        }
        LedgerCommand::Tail { lines, after, filter, follow, output } => {
            // A stream has no end, so a JSON document could not be closed.
            let format = if follow && output.format == Format::Json { Format::Jsonl } else { output.format };
            let mut list = TablePrinter::new(&ROWS, format);
            let query = LedgerQuery { client: &client, filter };
            let position = match after {
                Some(after) => query.read_after(Some(after), |rows| list.page(io, rows)).await?,
                None => query.print_newest(lines, &mut list, io).await?,
            };
            if follow { query.print_stream(position, &mut list, io).await } else { Ok(list.end(io)?) }
        }
    }
}

/// Reads the events of a filter from the cluster.
struct LedgerQuery<'a> {
    client: &'a Client,
    filter: EventFilterArgs,
}

struct LedgerPage {
    rows: Vec<Value>,
    /// Start of the next page.
    next: Option<String>,
    /// Log index that the responding node had applied.
    applied: Option<u64>,
}

impl LedgerQuery<'_> {
    async fn export(
        &self,
        after: Option<String>,
        format: ExportFormat,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        if format == ExportFormat::Segments {
            return export_segments(self.client, io).await;
        }
        let mut list = TablePrinter::new(&ROWS, Format::Jsonl);
        let print = |rows: &[Value]| {
            require_complete(rows, "ledger tail")?;
            list.page(io, rows)
        };
        self.read_after(after, print).await?;
        Ok(list.end(io)?)
    }

    /// Exports under a temporary name first, because JSON lines have no end marker that would reveal a truncated file.
    async fn export_to_file(
        &self,
        after: Option<String>,
        format: ExportFormat,
        file: &Path,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        // The rename would replace a link itself, and /dev/stdout can be a link to a regular file.
        if file.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(CliError::usage(
                format!("{} is not a regular file", file.display()),
                "name a regular file; for a pipe, a device or a link, use `campanile ledger export > FILE`",
            ));
        }
        let partial = PartialFile::create(file)?;
        let mut out = BufWriter::new(partial.file.try_clone()?);
        let mut redirected = Io {
            out: &mut out,
            err: &mut *io.err,
            input: &mut *io.input,
            terminal: false,
            columns: io.columns,
            wide: io.wide,
            color: io.color,
            now: io.now,
            clock: io.clock,
            zone: io.zone.clone(),
        };
        self.export(after, format, &mut redirected).await?;
        redirected.out.flush()?;
        partial.finish(file)
    }

    /// Prints the newest events. Returns a position after which to continue.
    async fn print_newest(
        &self,
        lines: usize,
        list: &mut TablePrinter<Value>,
        io: &mut Io<'_>,
    ) -> Result<Option<String>, CliError> {
        let (newest, end) = self.newest(lines).await?;
        list.page(io, &newest[newest.len().saturating_sub(lines)..])?;
        // The printed rows cover the log up to `end`, or up to the last row if it is later.
        let last = newest.last().and_then(position_of).filter(|last| end < index_of(last));
        Ok(last.or(end.map(|end| end.to_string())))
    }

    /// Prints new events as they arrive. Returns only with an error that a retry cannot fix.
    async fn print_stream(
        &self,
        after: Option<String>,
        list: &mut TablePrinter<Value>,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        let schedule = self.filter.schedule.as_ref().map(ToString::to_string);
        let mut stream = self.client.follow(campanile_client::LedgerFilter {
            after,
            types: self.filter.types.clone(),
            schedule,
        });
        loop {
            match stream.next().await {
                Ok(StreamEvent::Row { row, .. }) => list.page(io, &[row])?,
                Ok(StreamEvent::Progress { .. }) => {}
                Ok(StreamEvent::Lagging { rows }) => {
                    io.message(&format!("output is too slow: about {rows} events are waiting to be printed"));
                }
                Err(error) if error.is_retryable() => io.message(&format!("{error}; retrying")),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads all events after a position, page by page. Returns the position of the last one.
    async fn read_after(
        &self,
        mut position: Option<String>,
        mut on_page: impl FnMut(&[Value]) -> Result<(), CliError>,
    ) -> Result<Option<String>, CliError> {
        loop {
            let LedgerPage { rows, next, .. } = self.page(position.as_deref(), PAGE).await?;
            on_page(&rows)?;
            position = next.clone().or(rows.last().and_then(position_of)).or(position);
            if next.is_none() {
                return Ok(position);
            }
        }
    }

    /// Returns at least the newest `count` rows, or all if there are fewer, and the log index up to which
    /// they are complete. One log entry can produce no row or many rows, so this searches back from the end
    /// in growing steps.
    async fn newest(&self, count: usize) -> Result<(Vec<Value>, Option<u64>), CliError> {
        let Some(end) = self.page(None, 1).await?.applied else {
            return Ok((self.all_after(None, count).await?, None));
        };
        let mut back = (count as u64).max(16);
        loop {
            let start = end.saturating_sub(back);
            let found = match self.all_after((start > 0).then(|| format!("{start}.0")), count).await {
                Err(Error::Problem(problem)) if problem.code == "watch_expired" => None,
                found => Some(found?),
            };
            match found {
                Some(rows) if rows.len() >= count || start == 0 => return Ok((rows, Some(end))),
                Some(_) => back = back.saturating_mul(4),
                // Retention has deleted rows in this range, so read everything that is left.
                None => return Ok((self.all_after(None, count).await?, Some(end))),
            }
        }
    }

    /// Returns the last `count` rows after a position, and up to one page more.
    async fn all_after(&self, mut position: Option<String>, count: usize) -> Result<Vec<Value>, Error> {
        let mut kept: Vec<Value> = Vec::new();
        loop {
            let LedgerPage { rows, next, .. } = self.page(position.as_deref(), PAGE).await?;
            if rows.len() + kept.len() > count + PAGE {
                kept.drain(..kept.len().saturating_sub(count));
            }
            kept.extend(rows);
            if next.is_none() {
                return Ok(kept);
            }
            position = next;
        }
    }

    async fn page(&self, after: Option<&str>, limit: usize) -> Result<LedgerPage, Error> {
        let types = self.filter.types.join(",");
        let request = ApiRequest::get("/v1/ledger")
            .query("limit", &limit)
            .query_if("after", after)
            .query_if("type", (!types.is_empty()).then_some(types))
            .query_if("schedule", self.filter.schedule.as_ref());
        let mut response = self.client.send(&request).await?;
        let Some(Value::Array(rows)) = response.body.get_mut("items").map(Value::take) else {
            return Err(Error::InvalidConfig("the node's response is not a list of events".into()));
        };
        let next = response.body["next_page_token"].as_str().map(str::to_owned);
        Ok(LedgerPage { rows, next, applied: response.applied_index })
    }
}

fn position_of(row: &Value) -> Option<String> {
    row.get("position").and_then(Value::as_str).map(str::to_owned)
}

/// Returns the log index of a row.
fn index_of(position: &str) -> Option<u64> {
    position.split('.').next()?.parse().ok()
}

/// Writes the export to standard output. Fails if the download is incomplete or the checksums do not match.
async fn export_segments(client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
    if io.terminal {
        return Err(CliError::usage(
            "an export in segments is binary data, which a terminal cannot show",
            "send it to a file: campanile ledger export -o segments ledger.archive",
        ));
    }
    let mut download = client.download(&ApiRequest::get("/v1/ledger/export")).await?;
    let checker = ArchiveChecker::start()?;
    let (mut progress, mut drawn) = (Progress::default(), None::<Instant>);
    let ended = loop {
        let chunk = match download.chunk().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        };
        io.out.write_all(&chunk)?;
        if !checker.feed(chunk) {
            break Ok(());
        }
        if drawn.is_none_or(|drawn| drawn.elapsed() >= DRAW_EVERY) {
            let (share, rows) = checker.progress();
            progress.draw(io, share, &format!("{rows} events"));
            drawn = Some(Instant::now());
        }
    };
    progress.clear(io);
    io.out.flush()?;
    let checked = checker.end();
    ended?;
    let summary =
        checked.map_err(|error| CliError::failed(format!("the export is damaged: {error}"), EXPORT_HINT))?;
    let end = summary.end.map(|end| format!(" up to {end}")).unwrap_or_default();
    io.message(&format!("{} events{end}, complete", summary.rows));
    if let Some(head) = summary.head {
        io.message(&format!("store this hash apart from the file, and verify the file with --head {head}"));
    }
    Ok(())
}
