//! `campanile report`: whether everything ran in a period, and what has become slower.

use campanile_api::output::grouped;
use campanile_api::stats::{Report, RunTotals, ScheduleReport};
use campanile_api::time::Rfc3339;
use campanile_client::ApiRequest;
use campanile_core::primitives::time::Timestamp;
use clap::Args;

use crate::connection::connect;
use crate::connection::response::list_in;
use crate::input::args::{self, Connect, Output};
use crate::input::time_args;
use crate::terminal::error::CliError;
use crate::terminal::format::{milliseconds, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};
use crate::terminal::table::{Column, TableSpec};

/// Arguments of `campanile report`.
#[derive(Debug, Args)]
pub(super) struct ReportArgs {
    /// Start of the period, such as -30d or 2026-12-01 [default: seven days before its end]
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    from: Option<Timestamp>,
    /// End of the period (exclusive). A date includes its day [default: now]
    #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
    until: Option<Timestamp>,
    /// Only schedules of this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment)]
    namespace: Option<String>,
    /// Only schedules with this label (repeatable; all must match)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    label: Vec<(String, String)>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

static SCHEDULES: TableSpec<ScheduleReport> = TableSpec {
    plural: "schedules",
    columns: &[
        Column::new("SCHEDULE", name),
        Column::new("DUE", |it: &ScheduleReport| grouped(it.runs.due)),
        Column::new("SUCCEEDED", |it: &ScheduleReport| grouped(it.runs.succeeded)).minor(1),
        Column::new("FAILED", |it: &ScheduleReport| grouped(it.runs.failed)),
        Column::new("MISSED", |it: &ScheduleReport| grouped(it.runs.missed)),
        Column::new("OTHER", |it: &ScheduleReport| grouped(others(it))).minor(3).keep_if(|it| others(it) > 0),
        Column::new("MEDIAN (BEFORE)", |it: &ScheduleReport| compared(it, |runs| runs.median_ms)),
        Column::new("LONGEST (BEFORE)", |it: &ScheduleReport| compared(it, |runs| runs.longest_ms)).minor(2),
        Column::new("NOW", |it: &ScheduleReport| shown(&it.state) + if it.slower { ", slower" } else { "" }),
    ],
    name,
};

pub(super) async fn run(args: ReportArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    if args.from.zip(args.until).is_some_and(|(from, until)| from >= until) {
        return Err(CliError::usage("the period is empty", "--from must be earlier than --until"));
    }
    let mut request = ApiRequest::get("/v1/stats/schedules")
        .query_if("after", args.from.map(Rfc3339))
        .query_if("before", args.until.map(Rfc3339))
        .query_if("namespace", args.namespace);
    for (key, value) in &args.label {
        request = request.query("label", &format!("{key}={value}"));
    }
    let body = connect(&args.connect)?.send(&request).await?.body;
    match args.output.format {
        Format::Name => SCHEDULES.print(io, Format::Name, list_in(&body, "schedules")),
        format => print_typed(io, format, &body, "", |io, report: Report| Ok(print(io, &report)?)),
    }
}

fn print(io: &mut Io<'_>, report: &Report) -> std::io::Result<()> {
    let (from, to) = (io.short_time(report.after.0), io.short_time(report.before.0));
    let count =
        |is_counted: fn(&ScheduleReport) -> bool| report.schedules.iter().filter(|it| is_counted(it)).count();
    let (failing, slower) = (count(|it| it.needs_attention), count(|it| it.slower));
    for line in [
        format!("From {from} to {to}: {}.", results(&report.runs)),
        format!("In the period before: {}.", results(&report.previous)),
        format!("Schedules: {failing} with failures, missed runs or a problem now, {slower} slower."),
    ] {
        let line = io.wrapped(&line);
        writeln!(io.out, "{line}")?;
    }
    writeln!(io.out)?;
    SCHEDULES.print_table(io, &report.schedules)?;
    if report.more > 0 {
        io.warn(&format!("the list leaves out {} more; narrow it with --namespace or --label", report.more));
    }
    if let Some(from) = report.history_from {
        io.warn(&format!("the history begins at {}, so earlier runs are not counted", io.short_time(from.0)));
    }
    Ok(())
}

fn results(runs: &RunTotals) -> String {
    let always =
        [(runs.due, "due"), (runs.succeeded, "succeeded"), (runs.failed, "failed"), (runs.missed, "missed")];
    let rare = [
        (runs.skipped, "skipped on purpose"),
        (runs.cancelled, "cancelled"),
        (runs.unfinished, "unfinished"),
    ];
    let parts = always.into_iter().chain(rare.into_iter().filter(|(count, _)| *count > 0));
    parts.map(|(count, what)| format!("{} {what}", grouped(count))).collect::<Vec<_>>().join(", ")
}

/// Returns the number of runs that were skipped on purpose or cancelled, or have not ended.
const fn others(it: &ScheduleReport) -> u64 {
    it.runs.skipped + it.runs.cancelled + it.runs.unfinished
}

fn name(it: &ScheduleReport) -> String {
    shown(it.schedule.as_ref().unwrap_or(&it.uid))
}

/// Returns a duration of the period, with that of the period before in parentheses.
fn compared(it: &ScheduleReport, duration: fn(&RunTotals) -> Option<u64>) -> String {
    let before = duration(&it.previous).map(|millis| format!(" ({})", milliseconds(millis)));
    optional(duration(&it.runs).map(milliseconds)) + &before.unwrap_or_default()
}
