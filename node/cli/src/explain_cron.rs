//! `campanile explain` for a cron pattern or a recurrence rule. Works offline.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use campanile_core::calendar::{Calendar, parse_date};
use campanile_core::cron::{
    CronError, CronErrorKind, DayMatch, DstGap, DstOverlap, local_text, timestamp_text,
};
use campanile_core::id::LogIndex;
use campanile_core::occurrences::{CalendarLookup, Occurrences, ParseCache, SpecList};
use campanile_core::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};
use campanile_core::time::Timestamp;
use campanile_core::{describe, ical};
use clap::Args;
use serde_json::{Value, json};

use super::args::{self, Connect, Output};
use super::connection::read_file;
use super::error::{CliError, ExitStatus};
use super::{Io, format, preview, timer};

/// Arguments of `campanile explain`.
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// Cron pattern (five fields, six with seconds first, or a nickname such as @daily), recurrence rule
    /// (RRULE:FREQ=…), or name of a schedule to explain its firings
    #[arg(value_name = "CRON|RRULE|NAMESPACE/NAME")]
    pub(super) cron: String,
    /// Scheduled time to explain, such as '2026-12-24 08:07'. 08:07 is the last one [default: the most
    /// recent scheduled time]
    #[arg(long, value_name = "TIME", value_parser = args::past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["start", "exclude", "after"])]
    pub(super) at: Option<Timestamp>,
    /// Explain what became of the timer with this key
    #[arg(long, value_name = "KEY", value_parser = timer::key_in_path)]
    #[arg(conflicts_with_all = ["at", "start", "exclude", "after"])]
    pub(super) timer: Option<String>,
    /// Local start time of a recurrence rule, such as 2026-01-30T09:00:00
    #[arg(long, value_name = "LOCAL")]
    pub(super) start: Option<String>,
    /// Exclude times: a pattern, dates (2026-12-25,2026-12-26) or a file FILE.ics; repeat it for several
    #[arg(long, value_name = "PATTERN|DATES|FILE.ics")]
    pub(super) exclude: Vec<String>,
    /// Time zone, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    pub(super) tz: String,
    /// Number of scheduled times to show
    #[arg(short, long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(super) count: u16,
    /// Show scheduled times after this time. 08:07 is the next one [default: now]
    #[arg(long, value_name = "TIME", value_parser = args::timestamp, allow_hyphen_values = true)]
    pub(super) after: Option<Timestamp>,
    /// If both day fields are restricted, match days that fit either (any) or both (all)
    #[arg(long, value_name = "MODE", value_parser = ["any", "all"], default_value = "any")]
    pub(super) day_match: String,
    /// What to do with a fixed local time that is skipped by daylight saving
    #[arg(long, value_name = "MODE", value_parser = ["run_after", "skip"], default_value = "run_after")]
    pub(super) dst_gap: String,
    /// Which pass to use for a fixed local time that occurs twice
    #[arg(long, value_name = "MODE", value_parser = ["first", "second", "both"], default_value = "first")]
    pub(super) dst_overlap: String,
    /// Connection flags.
    #[command(flatten)]
    pub(super) connect: Connect,
    /// Output flags.
    #[command(flatten)]
    pub(super) output: Output,
}

/// File extension of iCalendar exclusions.
const ICAL: &str = ".ics";

pub(super) fn run(args: &ExplainArgs, io: &mut Io<'_>) -> Result<(), CliError> {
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
            "--start is only for recurrence rules, not for cron patterns",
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
            Exclusion::Cron(Box::new(CronSpec {
                text: text.as_str().into(),
                time_zone: args.tz.as_str().into(),
                day_match: DayMatch::Any,
                dst_gap: DstGap::RunAfter,
                dst_overlap: DstOverlap::First,
            }))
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
        io.message(&format::escape_control(&format!("{path}:{}: {}", remark.line, remark.message)));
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
    let after = args.after.unwrap_or(io.now);
    let all = std::iter::successors(series.next(after), |last| series.next(last.at));
    let next: Vec<Value> = all
        .take(usize::from(args.count))
        .map(|next| json!({ "scheduled_at": timestamp_text(next.at), "local": local_text(next.at, &args.tz), "note": next.note.as_str() }))
        .collect();
    let found = match spec {
        Spec::Cron(cron) => texts.cron(cron).map(|cron| cron.warnings(io.now)),
        Spec::RRule(rule) => texts.rule(rule).map(|rule| rule.warnings(io.now)),
        Spec::Every { .. } | Spec::At(_) => Ok(Vec::new()),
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
    io.message(&format!("{word} {}", format::escape_control(&error.detail)));
    if let (CronErrorKind::Cron, Some(column)) = (error.kind, error.column) {
        // Escaping makes the text longer, so measure the escaped text before the column.
        let before = format::escape_control(&text.chars().take(column as usize - 1).collect::<String>());
        io.message(&format!("  {}", format::escape_control(text)));
        io.message(&format!("  {}^ column {column}", " ".repeat(before.chars().count())));
    }
    if !error.hint.is_empty() {
        io.message(&format!("  hint: {}", format::escape_control(&error.hint)));
    }
}
