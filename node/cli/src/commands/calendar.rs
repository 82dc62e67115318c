//! `campanile calendar`: manages named exclusions that schedules share.

use std::path::{Path, PathBuf};

use campanile_api::calendar::{
    Calendar, CalendarDryRun, CalendarSummary, TimeRange, UpcomingExclusion, looks_like_ical,
};
use campanile_client::{ApiRequest, Client, Precondition};
use campanile_core::model::definition::ScheduleName;
use campanile_core::recurrence::ical;
use clap::{Args, Subcommand};
use serde_json::Value;

use super::schedule::apply;
use crate::connection::response::read_as;
use crate::connection::{check_exist, connect, print_list, remove_each};
use crate::input::args::RemoteArgs;
use crate::input::files::{check_text, read_file};
use crate::input::yaml;
use crate::terminal::error::CliError;
use crate::terminal::format::{NOTHING, escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{self, Format, print_one, print_typed, print_warnings};
use crate::terminal::table::{Column, TableSpec, pairs};

/// Subcommands of `campanile calendar`.
#[derive(Debug, Subcommand)]
pub(super) enum CalendarCommand {
    /// List calendars
    #[command(visible_alias = "list")]
    Ls {
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
    },
    /// Show calendars; `put` accepts the output of `-o yaml`
    #[command(aliases = ["show", "describe"])]
    Get {
        /// Names of the calendars
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<String>,
    },
    /// Create or replace a calendar from an iCalendar file (.ics), or from YAML or JSON with dates and spans
    Put(CalendarPutArgs),
    /// Delete calendars that no schedule uses
    #[command(visible_alias = "delete")]
    Rm {
        /// Names of the calendars
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<String>,
    },
}

/// Arguments of `campanile calendar put`.
#[derive(Debug, Args)]
pub(super) struct CalendarPutArgs {
    /// Name of the calendar
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,
    /// File with the calendar; `-` reads standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Show which scheduled times would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Replace the calendar only if it still has this ETag
    #[arg(long, value_name = "ETAG")]
    if_match: Option<String>,
}

/// Validates a calendar name, because it becomes part of a URL path.
fn name(text: &str) -> Result<String, String> {
    match ScheduleName::new("calendar", text) {
        Ok(_) => Ok(text.to_owned()),
        Err(bad) => Err(format!("the name {}", bad.why)),
    }
}

static CALENDARS: TableSpec<CalendarSummary> = TableSpec {
    plural: "calendars",
    columns: &[
        Column::new("NAME", |calendar: &CalendarSummary| shown(&calendar.name)),
        Column::new("DATES", |calendar: &CalendarSummary| shown(&calendar.date_count)),
        Column::new("SPANS", |calendar: &CalendarSummary| shown(&calendar.span_count)).minor(1),
        Column::new("USERS", |calendar: &CalendarSummary| shown(&calendar.users)),
        Column::new("ZONE", |calendar: &CalendarSummary| optional(calendar.time_zone.as_ref())),
        Column::new("DESCRIPTION", |calendar: &CalendarSummary| shown(&calendar.description))
            .minor(2)
            .prose(),
    ],
    name: |calendar| shown(&calendar.name),
};

pub(super) async fn run(args: RemoteArgs<CalendarCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        CalendarCommand::Ls { limit } => {
            print_list(&client, ApiRequest::get("/v1/calendars"), limit, &CALENDARS, format, io).await
        }
        CalendarCommand::Get { names } => get(&client, &names, format, io).await,
        CalendarCommand::Put(args) => put(&client, &args, format, io).await,
        CalendarCommand::Rm { names } => {
            check_exist(&client, names.iter().map(|name| path_of(name))).await?;
            remove_each(&client, &names, path_of, format, io, |name| format!("deleted {name}")).await
        }
    }
}

fn path_of(name: &str) -> String {
    format!("/v1/calendars/{name}")
}

async fn get(client: &Client, names: &[String], format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    for (index, name) in names.iter().enumerate() {
        let response = client.send(&ApiRequest::get(path_of(name))).await?;
        if index > 0 {
            print::print_separator(io, format)?;
        }
        print_typed(io, format, &response.body, name, |io, calendar| {
            Ok(pairs(io, overview(&calendar, response.etag.as_deref()))?)
        })?;
    }
    Ok(())
}

fn overview(calendar: &Calendar, etag: Option<&str>) -> Vec<(&'static str, String)> {
    let rows = [
        ("Name", shown(&calendar.name)),
        ("Description", shown(&calendar.description)),
        ("Zone", optional(calendar.time_zone.as_ref())),
        ("Dates", shown(&calendar.dates.join(", "))),
        ("Spans", calendar.spans.iter().map(range).collect::<Vec<_>>().join(", ")),
        ("Users", shown(&calendar.users)),
        ("Updated", format!("{} by {}", calendar.updated_at, shown(&calendar.updated_by))),
        ("ETag", etag.unwrap_or_default().to_owned()),
    ];
    rows.into_iter().filter(|(_, text)| !matches!(text.as_str(), "" | NOTHING)).collect()
}

fn range(TimeRange { from, to }: &TimeRange) -> String {
    format!("{from} to {to}")
}

async fn put(
    client: &Client,
    args: &CalendarPutArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let condition = args.if_match.clone().map_or(Precondition::None, Precondition::Unchanged);
    let request = put_request(io, &args.name, &args.file)?
        .precondition(condition)
        .query_if("dry_run", args.dry_run.then_some("true"));
    let response = client.send(&request).await?;
    let name = &args.name;
    print_one(io, format, &response.body, name, |io, body| match args.dry_run {
        true => print_dry_run(io, name, &read_as(body)?),
        false => {
            let done = if response.status == 201 { "created" } else { "put" };
            Ok(writeln!(io.out, "{done} {name}")?)
        }
    })?;
    let (upcoming, warnings, remarks) = match args.dry_run {
        true => read_as(&response.body)
            .map(|it: CalendarDryRun| (it.upcoming, it.warnings, it.import_warnings))?,
        false => {
            read_as(&response.body).map(|it: Calendar| (it.upcoming, it.warnings, it.import_warnings))?
        }
    };
    if format == Format::Table {
        print_upcoming(io, &upcoming);
    }
    print_warnings(io, name, &warnings);
    for remark in remarks {
        let line = if remark.line == 0 { String::new() } else { format!(":{}", remark.line) };
        io.message(&escape_control(&format!("{}{line}: {}", args.file.display(), remark.message)));
    }
    Ok(())
}

/// Builds the request for a file. YAML is converted to JSON.
fn put_request(io: &mut Io<'_>, name: &str, file: &Path) -> Result<ApiRequest, CliError> {
    let (bytes, shown) = (read_file(io, file)?, file.display());
    if file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("ics")) || looks_like_ical(&bytes) {
        let text = ical::decode(&bytes);
        if text.len() > ical::MAX_TEXT {
            let hint =
                "export fewer years, or split it into several calendars: a schedule can use more than one";
            return Err(CliError::usage(format!("{shown} is larger than 1 MiB"), hint));
        }
        return Ok(ApiRequest::put_text(path_of(name), text, "text/calendar"));
    }
    let text = campanile_core::primitives::text::decode(&bytes);
    let documents = yaml::parse_values(&text);
    let mut documents = documents.map_err(|error| CliError::usage(format!("{shown}: {error}"), ""))?;
    documents.retain(|document| !document.is_null());
    match <[Value; 1]>::try_from(documents) {
        Ok([body]) => check_text(file, &text, &body).map(|()| ApiRequest::put(path_of(name), body)),
        Err(_) => Err(CliError::usage(
            format!("{shown} must have one calendar"),
            "for an empty one, write `dates: []`",
        )),
    }
}

/// Prints the next excluded days and spans, so that the user can check a calendar that somebody else has published.
fn print_upcoming(io: &mut Io<'_>, upcoming: &[UpcomingExclusion]) {
    for (index, next) in upcoming.iter().enumerate() {
        let when = optional(next.span.as_ref().map(range).or(next.date.clone()));
        let title = next.title.as_ref().map(|title| format!("  {}", shown(title))).unwrap_or_default();
        io.message(&format!("{:<15}{when}{title}", if index == 0 { "excluded next:" } else { "" }));
    }
}

fn print_dry_run(io: &mut Io<'_>, name: &str, would: &CalendarDryRun) -> Result<(), CliError> {
    let CalendarDryRun { change, date_count, span_count, users, checked, .. } = would;
    writeln!(io.out, "{name}: {}, {date_count} dates, {span_count} spans", shown(change))?;
    let moved = would.changed_schedules.len();
    writeln!(io.out, "schedules that use it: {users}; checked: {checked}; with other run times: {moved}")?;
    for changed in &would.changed_schedules {
        writeln!(io.out, "~ {}", shown(&changed.schedule))?;
        apply::print_time_changes(io, Some(&changed.times))?;
    }
    io.message("dry run: nothing was changed");
    Ok(())
}
