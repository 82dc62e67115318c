//! `campanile explain`: explains a cron expression or a recurrence rule offline, or asks the cluster why a schedule
//! ran or did not run.

mod summary;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use campanile_api::explain::{Explanation, LatencyStep};
use campanile_api::firing::Firing;
use campanile_api::page::Page;
use campanile_client::ApiRequest;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::describe;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::{Calendar, parse_date};
use campanile_core::recurrence::cron::{
    CronError, CronErrorKind, DayMatch, DstGap, DstOverlap, local_text, timestamp_text,
};
use campanile_core::recurrence::ical;
use campanile_core::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache, SpecList};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};
use clap::Args;
use serde_json::{Value, json};

use super::{preview, timer};
use crate::connection::response::{Verdict, read_as};
use crate::connection::{connect, path_of};
use crate::input::args::{Connect, Output};
use crate::input::files::read_file;
use crate::input::time_args;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{NOTHING, escape_control, milliseconds, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::print_typed;
use crate::terminal::table::{Column, TableSpec, pairs};

/// Arguments of `campanile explain`.
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// Name of a schedule, to explain one of its runs; or a cron expression (five fields, six with seconds first, or a
    /// nickname such as @daily) or recurrence rule (RRULE:FREQ=…), to list its next times
    #[arg(value_name = "CRON|RRULE|NAMESPACE/NAME")]
    cron: String,
    /// Scheduled time to explain, such as '2026-12-24 08:07'. HH:MM means its most recent occurrence [default: the most
    /// recent scheduled time]
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["start", "exclude", "from"])]
    pub(super) at: Option<Timestamp>,
    /// Explain what happened to the timer with this key
    #[arg(long, value_name = "KEY", value_parser = timer::key_in_path)]
    #[arg(conflicts_with_all = ["at", "start", "exclude", "from"])]
    pub(super) timer: Option<String>,
    /// Local start time of a recurrence rule, such as 2026-01-30T09:00:00
    #[arg(long, value_name = "LOCAL")]
    start: Option<String>,
    /// Times to exclude: a cron expression, dates (2026-12-25,2026-12-26) or an iCalendar file (repeatable)
    #[arg(long, value_name = "CRON|DATES|FILE.ics")]
    exclude: Vec<String>,
    /// IANA time zone of the expression, such as Europe/Berlin
    #[arg(long, alias = "timezone", value_name = "ZONE", default_value = "UTC")]
    tz: String,
    /// Number of scheduled times to show
    #[arg(short, long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    count: u16,
    /// Show the scheduled times of an expression from this time on. HH:MM means its next occurrence [default: now]
    #[arg(long, value_name = "TIME", value_parser = time_args::timestamp, allow_hyphen_values = true)]
    from: Option<Timestamp>,
    /// If both day of month and day of week are restricted, match days that fit either field (any) or both (all)
    #[arg(long, value_name = "MODE", value_parser = ["any", "all"], default_value = "any")]
    day_match: String,
    /// What to do with a local time that does not exist because of daylight saving time (DST)
    #[arg(long, value_name = "MODE", value_parser = ["run_after", "skip"], default_value = "run_after")]
    dst_gap: String,
    /// Which occurrence to use for a local time that DST repeats
    #[arg(long, value_name = "MODE", value_parser = ["first", "second", "both"], default_value = "first")]
    dst_overlap: String,
    #[command(flatten)]
    pub(super) connect: Connect,
    #[command(flatten)]
    pub(super) output: Output,
}

/// File extension of iCalendar exclusions.
const ICAL: &str = ".ics";

pub(super) fn explain_pattern(args: &ExplainArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let spec = spec(args)?;
    let (exclude, files) = exclusions(args, io)?;
    let mut texts = ParseCache::default();
    let series =
        Occurrences::from_specs(std::slice::from_ref(&spec), &exclude, Window::default(), &files, &mut texts);
    match series {
        Ok(series) => preview::print(
            io,
            args.output.format,
            &preview_json(args, &spec, &exclude, &series, &mut texts, io),
        ),
        Err(bad) => {
            let text = match bad.list {
                SpecList::Specs => &args.cron,
                SpecList::Exclude => &args.exclude[bad.index],
            };
            print_error(io, text, &bad.error);
            Err(CliError::AlreadyReported(ExitStatus::Failed))
        }
    }
}

/// Parses a recurrence rule if the text starts with `RRULE:` or `FREQ=`, otherwise a cron pattern.
fn spec(args: &ExplainArgs) -> Result<Spec, CliError> {
    let upper = args.cron.trim_start().to_ascii_uppercase();
    let dst_gap = if args.dst_gap == "skip" { DstGap::Skip } else { DstGap::RunAfter };
    let dst_overlap = match args.dst_overlap.as_str() {
        "second" => DstOverlap::Second,
        "both" => DstOverlap::Both,
        _ => DstOverlap::First,
    };
    let is_rule = upper.starts_with("RRULE:") || upper.starts_with("FREQ=");
    match (&args.start, is_rule) {
        (Some(start), true) => Ok(Spec::RRule(Box::new(RRuleSpec {
            rule: args.cron.trim_start().into(),
            start: start.as_str().into(),
            time_zone: args.tz.as_str().into(),
            dst_gap,
            dst_overlap,
        }))),
        (None, true) => Err(CliError::usage(
            "a recurrence rule needs a local start time",
            "add --start 2026-01-30T09:00:00",
        )),
        (Some(_), false) => Err(CliError::usage(
            "--start is only for recurrence rules, not for cron expressions",
            "remove --start",
        )),
        (None, false) => Ok(Spec::Cron(Box::new(CronSpec {
            text: args.cron.as_str().into(),
            time_zone: args.tz.as_str().into(),
            day_match: if args.day_match == "all" { DayMatch::All } else { DayMatch::Any },
            dst_gap,
            dst_overlap,
        }))),
    }
}

/// Calendars by name. The name of a calendar that was read from a file is its path.
pub(super) struct CalendarMap(pub(super) BTreeMap<String, Arc<Calendar>>);

impl CalendarLookup for CalendarMap {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.0.get(name).cloned()
    }

    fn version(&self) -> LogIndex {
        LogIndex(0)
    }
}

/// Parses each exclusion as dates, an iCalendar file or a cron pattern.
fn exclusions(args: &ExplainArgs, io: &mut Io<'_>) -> Result<(Vec<Exclusion>, CalendarMap), CliError> {
    let (mut exclude, mut files) = (Vec::new(), CalendarMap(BTreeMap::new()));
    for text in &args.exclude {
        let dates: Option<Vec<i32>> = text.split(',').map(|date| parse_date(date.trim())).collect();
        exclude.push(if let Some(mut dates) = dates {
            dates.sort_unstable();
            dates.dedup();
            Exclusion::Dates { dates: dates.into(), time_zone: None }
        } else if text.to_ascii_lowercase().ends_with(ICAL) {
            files.0.insert(text.clone(), Arc::new(calendar(io, text)?));
            Exclusion::Calendar { name: text.as_str().into(), time_zone: None }
        } else {
            Exclusion::Cron(Box::new(CronSpec::new(text, &args.tz)))
        });
    }
    Ok((exclude, files))
}

fn calendar(io: &mut Io<'_>, path: &str) -> Result<Calendar, CliError> {
    let text = ical::decode(&read_file(io, Path::new(path))?);
    let (calendar, remarks, _) = ical::read(&text, io.now).map_err(|bad| {
        let line = bad.line.map(|line| format!(":{line}")).unwrap_or_default();
        CliError::usage(format!("{path}{line}: {bad}"), bad.hint)
    })?;
    for remark in remarks {
        io.message(&escape_control(&format!("{path}:{}: {}", remark.line, remark.message)));
    }
    Ok(calendar)
}

/// Builds the same document as `POST /v1/preview`.
fn preview_json(
    args: &ExplainArgs,
    spec: &Spec,
    exclude: &[Exclusion],
    series: &Occurrences,
    texts: &mut ParseCache,
    io: &Io<'_>,
) -> Value {
    let after = args.from.map_or(io.now, time_args::exclusive_start);
    let all = std::iter::successors(series.next(after), |last| series.next(last.at));
    let next: Vec<Value> = all
        .take(usize::from(args.count))
        .map(|next| json!({ "scheduled_at": timestamp_text(next.at), "local": local_text(next.at, &args.tz), "note": next.note.as_str() }))
        .collect();
    let found = match spec {
        Spec::Cron(cron) => texts.cron(cron).map(|cron| cron.warnings(io.now)),
        Spec::RRule(rule) => texts.rule(rule).map(|rule| rule.warnings(io.now)),
        Spec::Every { .. } | Spec::At(_) | Spec::FixedDelay(..) => Ok(Vec::new()),
    };
    let mut warnings: Vec<Value> = found
        .unwrap_or_default()
        .iter()
        .map(|warning| json!({ "code": warning.code, "message": warning.message }))
        .collect();
    if next.is_empty() && !exclude.is_empty() {
        warnings
            .push(json!({ "code": "all_excluded", "message": "the exclusions remove every scheduled time" }));
    }
    json!({ "text": describe::describe(std::slice::from_ref(spec), exclude, texts), "next": next, "warnings": warnings })
}

/// Prints a parse error, with a marker under the column of a cron pattern.
fn print_error(io: &mut Io<'_>, text: &str, error: &CronError) {
    let word = io.paint("1;31", "error:");
    io.message(&format!("{word} {}", escape_control(&error.detail)));
    if let (CronErrorKind::Cron, Some(column)) = (error.kind, error.column) {
        // Escaping makes the text longer, so measure the escaped text before the column.
        let before = escape_control(&text.chars().take(column as usize - 1).collect::<String>());
        io.message(&format!("  {}", escape_control(text)));
        io.message(&format!("  {}^ column {column}", " ".repeat(before.chars().count())));
    }
    if !error.hint.is_empty() {
        io.message(&format!("  hint: {}", escape_control(&error.hint)));
    }
}

static STEPS: TableSpec<LatencyStep> = TableSpec {
    plural: "steps",
    columns: &[
        Column::new("STEP", |step: &LatencyStep| shown(&step.to)),
        Column::new("ATTEMPT", |step: &LatencyStep| optional(step.attempt.as_ref())),
        Column::new("AT", |step: &LatencyStep| shown(&step.at)).minor(1),
        Column::new("TOOK", |step: &LatencyStep| milliseconds(step.ms)),
        Column::new("REASON", |step: &LatencyStep| optional(step.cause.as_ref())).prose(),
    ],
    name: |step| shown(&step.to),
};

/// Returns the schedule to explain, or `None` if the argument is a pattern or a rule.
///
/// With `--at` or `--timer` it must be a schedule. Otherwise, every valid name is a schedule: patterns have spaces or
/// start with `@`, and rules have a `=`.
pub(super) fn schedule_name(args: &ExplainArgs) -> Result<Option<ScheduleName>, CliError> {
    let text = args.cron.trim();
    let flag = args.at.map(|_| "--at").or(args.timer.as_ref().map(|_| "--timer"));
    match (ScheduleName::parse(text), flag) {
        (Ok(name), _) => Ok(Some(name)),
        (Err(bad), Some(flag)) => Err(CliError::usage(
            format!("{flag} needs a schedule, but {text:?} is not a name: the {} {}", bad.segment, bad.why),
            format!("use a name such as billing/invoice-run, or remove {flag} to explain a cron expression"),
        )),
        (Err(_), None) => Ok(None),
    }
}

pub(super) async fn explain_schedule(
    args: &ExplainArgs,
    name: &ScheduleName,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let base = ApiRequest::get(format!("/v1/explain/{}/{}", name.namespace(), name.name()));
    let request = base.clone().query_if("at", args.at.map(timestamp_text));
    let mut explanation = client.send(&request).await?.body;
    let Verdict { mut verdict, nearest } = read_as(&explanation)?;
    let mut last_timer = None;
    // The current time is rarely a scheduled time. Explain the last run or scheduled time, or else the next one.
    if args.at.is_none() && verdict == "not_scheduled" {
        let request = ApiRequest::get(format!("{}/firings", path_of(name))).query("limit", &1);
        let runs: Page<Firing> = read_as(&client.send(&request).await?.body)?;
        let last = nearest.before.max(runs.items.first().map(|run| run.scheduled_at));
        last_timer = runs.items.into_iter().next().filter(|run| run.timer.is_some());
        for time in [last, nearest.after].into_iter().flatten() {
            let candidate = client.send(&base.clone().query("at", &time)).await?.body;
            let found = read_as::<Verdict>(&candidate)?.verdict;
            if found != "not_created" {
                (explanation, verdict) = (candidate, found);
                break;
            }
        }
    }
    print_typed(io, args.output.format, &explanation, &verdict, |io, explanation| {
        match last_timer.as_ref().filter(|_| verdict == "not_scheduled") {
            _ if io.wide => print_details(io, &explanation),
            Some(run) => print_timer_run(io, name, run),
            None => Ok(summary::print(io, &explanation)?),
        }
    })
}

/// Describes the latest run of a schedule that has only timers, and so no scheduled time to explain.
fn print_timer_run(io: &mut Io<'_>, name: &ScheduleName, run: &Firing) -> Result<(), CliError> {
    let key = run.timer.as_deref().unwrap_or_default();
    let reason = run.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let text = format!(
        "The latest run of {name} is that of the timer {key:?}. Its state is {}{reason}. To explain another timer, add --timer KEY.",
        run.state
    );
    let text = io.wrapped(&io.local_times(&escape_control(&text)));
    Ok(writeln!(io.out, "{text}")?)
}

/// Prints the whole explanation, for `-o wide`.
fn print_details(io: &mut Io<'_>, explanation: &Explanation) -> Result<(), CliError> {
    let text = io.wrapped(&io.local_times(&escape_control(&explanation.text)));
    writeln!(io.out, "{text}\n")?;
    let rows = [
        ("Schedule", shown(&explanation.schedule)),
        ("At", shown(&explanation.at)),
        ("In its zone {text}", optional(explanation.local.as_ref())),
        ("Verdict", shown(&explanation.verdict)),
        ("Revision", optional(explanation.definition.as_ref().map(|definition| definition.revision))),
        ("Watermark before", optional(explanation.watermark)),
        ("Nearest before", optional(explanation.nearest.before)),
        ("Nearest after", optional(explanation.nearest.after)),
        ("Firing", optional(explanation.firings.first().map(|firing| &firing.id))),
        ("Outage", optional(explanation.outage.as_ref().map(|outage| &outage.id))),
    ];
    pairs(io, rows.into_iter().filter(|(_, text)| text != NOTHING))?;
    if !explanation.latency.is_empty() {
        writeln!(io.out)?;
        STEPS.print_table(io, &explanation.latency)?;
    }
    Ok(())
}
