//! `campanile agenda`: lists what runs when, over all schedules or over files that are not applied yet.
//!
//! The scheduled times are computed here from the definitions. A cluster with 10,000 schedules therefore
//! needs ten requests, and one for each calendar.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use campanile_api::calendar::read_calendar;
use campanile_api::hold::times_name;
use campanile_api::maintenance::Maintenance;
use campanile_api::object_reader::read;
use campanile_api::output::grouped;
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_api::preview::PreviewParams;
use campanile_api::problem::Code;
use campanile_api::resource::{Resource, Settings};
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::describe::{describe, describe_definition, describe_moves};
use campanile_core::plan::{Forecast, Freezes};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{Kind, Times};
use campanile_core::query::start_estimate::StartEstimator;
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::recurrence::spec::{Exclusion, Spec, Window};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::explain::CalendarMap;
use super::maintenance;
use super::schedule::check::read_valid;
use crate::connection::response::has_code;
use crate::connection::{connect, path_of};
use crate::input::args::{self, Connect, Output};
use crate::input::manifest::Documents;
use crate::input::time_args::{self, TimeText};
use crate::terminal::error::{CliError, problem_to_error};
use crate::terminal::format::{self, escape_control, plural, shown};
use crate::terminal::io::Io;
use crate::terminal::print::Format;
use crate::terminal::table::{Column, TablePrinter, TableSpec};

/// Arguments of `campanile agenda`.
#[derive(Debug, Args)]
pub(super) struct AgendaArgs {
    /// Start of the time range, such as tomorrow or -1h. HH:MM means its next occurrence [default: now]
    #[arg(long, value_name = "TIME", value_parser = time_args::timestamp, allow_hyphen_values = true)]
    from: Option<Timestamp>,
    /// End of the time range (exclusive). HH:MM means its first occurrence after the start. A date includes its day
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse, allow_hyphen_values = true)]
    #[arg(conflicts_with = "length")]
    until: Option<TimeText>,
    /// Length of the time range, at most 366d
    #[arg(long = "for", value_name = "DURATION", value_parser = length, default_value = "24h")]
    length: Span,
    /// Only schedules of this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment)]
    namespace: Option<String>,
    /// Only schedules with this label (repeatable; all must match)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    label: Vec<(String, String)>,
    /// Preview the schedules in these files or directories instead, without applying them; `-` reads standard input
    #[arg(short, long = "file", value_name = "FILE|DIR", num_args = 1..)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

const MAX_LENGTH: Span = Span::from_secs(366 * 86_400);
/// Maximum number of runs of one schedule that are listed one by one. A schedule with more gets one line.
const MAX_LISTED: usize = 24;
/// Maximum number of schedules that are named in one line.
const MAX_NAMED: usize = 5;
/// Number of items that are converted to JSON at once.
const PAGE: usize = 1_000;

fn length(text: &str) -> Result<Span, String> {
    match args::span(text)? {
        length if (Span::from_secs(1)..=MAX_LENGTH).contains(&length) => Ok(length),
        _ => Err("use a duration from 1s to 366d".to_owned()),
    }
}

impl AgendaArgs {
    fn range(&self, now: Timestamp) -> Result<Range<Timestamp>, CliError> {
        let from = self.from.unwrap_or(now);
        let until =
            self.until.as_ref().map_or(from + self.length, |until| until.end_from(from.next_millis()));
        if until <= from || until > from + MAX_LENGTH {
            let hint = "it must be after the start, by at most 366d";
            return Err(CliError::usage("--until is out of range", hint));
        }
        Ok(from..until)
    }
}

/// A line of the table. `-o name` reads it from an [`Entry`], which has no `time`.
#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    time: String,
    schedule: String,
    text: String,
}

static AGENDA: TableSpec<Line> = TableSpec {
    plural: "runs",
    columns: &[
        Column::new("TIME {zone}", |line: &Line| shown(&line.time)),
        Column::new("SCHEDULE", |line: &Line| shown(&line.schedule)),
        Column::new("WHEN", |line: &Line| shown(&line.text)).prose(),
    ],
    name: |entry| shown(&entry.schedule),
};

pub(super) async fn run(args: AgendaArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let mut agenda = Agenda::new(&client, io.now, args.range(io.now)?);
    if args.files.is_empty() {
        agenda.freezes = maintenance::read_all(&client, "/v1/freezes").await?;
        agenda.add_cluster(args.namespace.as_deref(), &args.label, io).await?;
    } else {
        agenda.add_files(&args, io).await?;
    }
    agenda.add_dependents().await?;
    agenda.entries.sort_by(|a, b| a.order().cmp(&b.order()));
    agenda.print(args.output.format, io)
}

/// Collects the runs of schedules in a time range.
struct Agenda<'a> {
    client: &'a Client,
    now: Timestamp,
    /// Start of the range (inclusive).
    from: Timestamp,
    /// End of the range (inclusive).
    until: Timestamp,
    calendars: CalendarMap,
    texts: ParseCache,
    entries: Vec<Entry>,
    /// Number of schedules that do not run because of their state.
    inactive: usize,
    /// The number of schedules with a fixed delay.
    with_delay: usize,
    /// The schedules with `after`, each with the first time at which its state lets it run.
    dependents: Vec<(ScheduleName, Definition, Timestamp)>,
    /// The schedules of the files, which override those with the same name in the cluster.
    in_files: BTreeMap<ScheduleName, Value>,
    freezes: Vec<Maintenance>,
}

/// One run, or all runs of a schedule that runs often.
struct Entry {
    /// The scheduled time of the first run.
    at: Timestamp,
    count: u64,
    schedule: Rc<str>,
    /// The specs in English.
    text: Rc<str>,
    /// The name of the freeze that holds it, and what that does.
    freeze: Option<(String, Times)>,
}

impl<'a> Agenda<'a> {
    fn new(client: &'a Client, now: Timestamp, times: Range<Timestamp>) -> Self {
        Self {
            client,
            now,
            from: times.start,
            until: times.end - Span::from_millis(1),
            calendars: CalendarMap(BTreeMap::new()),
            texts: ParseCache::default(),
            entries: Vec::new(),
            inactive: 0,
            with_delay: 0,
            dependents: Vec::new(),
            in_files: BTreeMap::new(),
            freezes: Vec::new(),
        }
    }

    /// Adds the selected schedules of the cluster.
    async fn add_cluster(
        &mut self,
        namespace: Option<&str>,
        labels: &[(String, String)],
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        let mut request = ApiRequest::get("/v1/schedules").query_if("namespace", namespace);
        for (key, value) in labels {
            request = request.query("label", &format!("{key}={value}"));
        }
        let mut pages = self.client.pages(request, None);
        while let Some(schedules) = pages.next().await? {
            for schedule in &schedules {
                self.add(schedule, &name_of(schedule), io).await?;
            }
        }
        Ok(())
    }

    /// Adds the schedules of files.
    async fn add_files(&mut self, args: &AgendaArgs, io: &mut Io<'_>) -> Result<(), CliError> {
        let Documents { schedules, resources } = read_valid(io, &args.files)?;
        for resource in resources {
            let read =
                Resource::read(JsonBody::from_value(resource.body), self.now).map_err(problem_to_error)?;
            if let (Settings::Calendar(calendar), Some(name)) = (read.settings, read.id.name) {
                self.calendars.0.insert(name.to_string(), calendar);
            }
        }
        for document in schedules {
            let labels = &document.body["labels"];
            let is_selected = args.namespace.as_deref().is_none_or(|name| name == document.name.namespace())
                && args.label.iter().all(|(key, value)| labels[key.as_str()] == value.as_str());
            if is_selected {
                let source = format!("{} ({})", document.name, document.source);
                self.add(&document.body, &source, io).await?;
            }
            self.in_files.insert(document.name, document.body);
        }
        Ok(())
    }

    /// Adds the runs of a schedule. On an error, first prints `source`, so that the user knows which schedule failed.
    async fn add(&mut self, schedule: &Value, source: &str, io: &mut Io<'_>) -> Result<(), CliError> {
        let added = self.add_runs(schedule).await;
        if added.is_err() {
            io.message(&format!("{}:", escape_control(source)));
        }
        added
    }

    async fn add_runs(&mut self, schedule: &Value) -> Result<(), CliError> {
        let Some(from) = self.start_of(schedule) else {
            self.inactive += 1;
            return Ok(());
        };
        if schedule["after"].as_array().is_some_and(|after| !after.is_empty()) {
            let (name, definition) = definition_of(schedule)?;
            self.dependents.push((name, definition, from));
            return Ok(());
        }
        let PreviewParams { specs, exclude, window, .. } = times_of(schedule)?;
        for calendar in exclude.iter().filter_map(Exclusion::calendar) {
            self.fetch_calendar(calendar).await?;
        }
        // Limit the search to the range, but extend it to the end of each freeze, because which times run after a
        // freeze depends on all the times that it holds.
        let ends = self.freezes.iter().map(|freeze| freeze.window.until.0 + Span::from_secs(1));
        let until = ends.fold(self.until, Timestamp::max);
        let window = Window {
            start_at: Some(window.start_at.map_or(from, |start| start.max(from))),
            end_at: Some(window.end_at.map_or(until, |end| end.min(until))),
            ..window
        };
        let mut known = specs.to_vec();
        if let [Spec::FixedDelay(delay, _)] = *known {
            self.with_delay += 1;
            let is_new = schedule["status"].is_null();
            let due = schedule["status"]["next"][0].as_str().and_then(parse_timestamp);
            // The previous run has not ended. It can end now at the earliest.
            let earliest = if is_new { window.start_at } else { Some((self.now + delay).max(from)) };
            known = due.or(earliest).map(Spec::At).into_iter().collect();
        }
        let series = Occurrences::from_specs(&known, &exclude, window, &self.calendars, &mut self.texts)
            .map_err(|bad| CliError::failed(bad.to_string(), ""))?;
        let left = schedule["max_firings"].as_u64().map_or(u64::MAX, |max| {
            max.saturating_sub(schedule["status"]["fired"].as_u64().unwrap_or_default())
        });
        let before = from - Span::from_millis(1);
        let times: Vec<Timestamp> = std::iter::successors(series.next(before), |run| series.next(run.at))
            .map(|run| run.at)
            .take_while(|at| *at <= self.until)
            .take(usize::try_from(left).unwrap_or(usize::MAX).min(MAX_LISTED + 1))
            .collect();
        let text: Rc<str> =
            (describe(&specs, &exclude, &mut self.texts) + describe_moves(window.if_excluded.0)).into();
        let name = name_of(schedule);
        let definition = match self.freezes.is_empty() {
            true => None,
            false => Some(definition_of(schedule)?.1),
        };
        let entry = |at, count| self.entry(&name, definition.as_ref(), Some(&series), (at, count), &text);
        let entries = match times.len() > MAX_LISTED {
            true => vec![entry(times[0], series.count(before, self.until).min(left))],
            false => times.into_iter().map(|at| entry(at, 1)).collect(),
        };
        self.entries.extend(entries);
        Ok(())
    }

    /// Returns an entry with the freeze that holds its time, or one of its times.
    fn entry(
        &self,
        name: &str,
        definition: Option<&Definition>,
        series: Option<&Occurrences>,
        (at, count): (Timestamp, u64),
        text: &Rc<str>,
    ) -> Entry {
        let last = if count > 1 { self.until } else { at };
        let namespace = name.split('/').next().unwrap_or_default();
        let selects = |freeze: &&Maintenance| {
            definition.is_some_and(|it| freeze.window.selector().matches(namespace, it))
        };
        let own = || self.freezes.iter().filter(selects);
        let mut forecast = definition.zip(series).map(|(definition, series)| {
            let mut freezes = Freezes::default();
            for Maintenance { window, .. } in own() {
                let from = window.from.map_or(Timestamp::EPOCH, |from| from.0);
                freezes.add(definition, from..window.until.0, window.deferral());
            }
            Forecast::new(definition, series, freezes)
        });
        let holds = own().filter_map(|Maintenance { name, window, .. }| {
            let (definition, held) = (definition?, window.from.map_or(at, |from| from.0.max(at)));
            if held > last || at >= window.until.0 {
                return None;
            }
            let kind = Kind::of_freeze(window.deferral().is_some());
            let first = series.and_then(|series| series.next(held - Span::from_millis(1)));
            let times = match (&mut forecast, first.filter(|first| first.at < window.until.0)) {
                (Some(forecast), Some(first)) => forecast.outcome(kind, first.at),
                _ => kind.times_of(definition),
            };
            Some((name.clone(), times))
        });
        let freeze = holds.max_by_key(|(_, times)| *times == Times::Skipped);
        Entry { at, count, schedule: name.into(), text: text.clone(), freeze }
    }

    /// Adds the schedules with `after`, at the earliest time at which they can start.
    async fn add_dependents(&mut self) -> Result<(), CliError> {
        let dependents = std::mem::take(&mut self.dependents);
        let mut definitions: BTreeMap<_, _> =
            dependents.iter().map(|(name, own, _)| (name.clone(), own.clone())).collect();
        let mut wanted: Vec<ScheduleName> =
            definitions.values().flat_map(|own| own.upstream().to_vec()).collect();
        while let Some(name) = wanted.pop() {
            if !definitions.contains_key(&name)
                && let Some(definition) = self.upstream(&name).await?
            {
                wanted.extend_from_slice(definition.upstream());
                definitions.insert(name, definition);
            }
        }
        for (name, definition, from) in dependents {
            let text: Rc<str> = describe_definition(&definition, &mut self.texts).into();
            let definition_of = |name: &ScheduleName| definitions.get(name);
            let unlimited = SearchBudget::up_to(u64::MAX);
            let starts = StartEstimator::new(&definition_of, &self.calendars, &mut self.texts, &unlimited)
                .starts(&name, from, self.until);
            let entry = |at, count| self.entry(name.as_str(), Some(&definition), None, (at, count), &text);
            let entries = match starts.len() {
                count if count > MAX_LISTED => vec![entry(starts[0].0, count as u64)],
                _ => starts.into_iter().map(|(at, _)| entry(at, 1)).collect(),
            };
            self.entries.extend(entries);
        }
        Ok(())
    }

    /// Returns the definition of a schedule that another one runs after. `None` if it does not exist or does not run.
    async fn upstream(&mut self, name: &ScheduleName) -> Result<Option<Definition>, CliError> {
        let schedule = match self.in_files.get(name) {
            Some(schedule) => schedule.clone(),
            None => match self.client.send(&ApiRequest::get(path_of(name))).await {
                Err(error) if has_code(&error, Code::NotFound) || has_code(&error, Code::Forbidden) => {
                    return Ok(None);
                }
                response => response?.body,
            },
        };
        if self.start_of(&schedule).is_none() {
            return Ok(None);
        }
        let definition =
            parse_definition::read(&JsonBody::from_value(schedule), name).map_err(problem_to_error)?;
        for calendar in definition.exclude.iter().filter_map(Exclusion::calendar) {
            self.fetch_calendar(calendar).await?;
        }
        Ok(Some(definition))
    }

    /// Returns the first time of the range at which a schedule can run. `None` if its state prevents it.
    fn start_of(&self, schedule: &Value) -> Option<Timestamp> {
        let time = |name: &str| schedule["status"][name].as_str().and_then(parse_timestamp);
        let resumes = time("until");
        let is_paused = schedule["paused"] == true && resumes.is_none();
        if is_paused || matches!(schedule["status"]["state"].as_str(), Some("errored" | "finished")) {
            return None;
        }
        // A watermark in the future skips everything up to it.
        let skipped = resumes.max(time("watermark").filter(|mark| *mark > self.now));
        Some(skipped.map_or(self.from, |skipped| skipped.next_millis().max(self.from)))
    }

    async fn fetch_calendar(&mut self, name: &str) -> Result<(), CliError> {
        if self.calendars.0.contains_key(name) {
            return Ok(());
        }
        let body = self.client.send(&ApiRequest::get(format!("/v1/calendars/{name}"))).await?.body;
        let (calendar, _) =
            read_calendar(body.to_string().as_bytes(), false, self.now).map_err(problem_to_error)?;
        self.calendars.0.insert(name.to_owned(), Arc::new(calendar));
        Ok(())
    }

    fn print(&self, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
        let mut list = TablePrinter::new(&AGENDA, format);
        if format != Format::Table {
            for entries in self.entries.chunks(PAGE) {
                list.page(io, &entries.iter().map(Entry::to_json).collect::<Vec<_>>())?;
            }
            return Ok(list.end(io)?);
        }
        let minutes = self.entries.chunk_by(Entry::shares_line);
        let lines: Vec<Line> = match io.terminal {
            true => minutes.flat_map(|runs| line_for_each(runs, io)).collect(),
            false => minutes.map(|runs| line(runs, io)).collect(),
        };
        list.rows(io, &lines)?;
        let runs = plural(self.entries.iter().map(|entry| entry.count).sum(), "run");
        let schedules: BTreeSet<&str> = self.entries.iter().map(|entry| &*entry.schedule).collect();
        let (schedules, end) =
            (plural(schedules.len() as u64, "schedule"), timestamp_text(self.until.next_millis()));
        let inactive = match self.inactive {
            0 => String::new(),
            count => format!("; not shown: {count} paused, finished or errored"),
        };
        io.message(&format!("{runs} of {schedules} until {end}{inactive}"));
        if self.with_delay > 0 {
            let schedules = plural(self.with_delay as u64, "schedule");
            io.message(&format!(
                "note: {schedules} with a fixed delay: only the next run is listed, with its earliest start"
            ));
        }
        Ok(())
    }
}

impl Entry {
    fn minute(&self) -> i64 {
        self.at.as_millis().div_euclid(60_000)
    }

    /// Returns the sort key. Single runs of a minute stand together.
    fn order(&self) -> (i64, bool, Option<&str>, Timestamp, &str) {
        (
            self.minute(),
            self.count > 1,
            self.freeze.as_ref().map(|(name, _)| &**name),
            self.at,
            &*self.schedule,
        )
    }

    /// Returns true if two single runs belong to the same minute.
    fn shares_line(&self, other: &Self) -> bool {
        self.count == 1 && other.count == 1 && self.minute() == other.minute() && self.freeze == other.freeze
    }

    fn to_json(&self) -> Value {
        let mut value = json!({
            "scheduled_at": timestamp_text(self.at), "schedule": &*self.schedule, "count": self.count,
            "text": &*self.text,
        });
        if let Some((name, times)) = &self.freeze {
            value["hold"] = json!({ "kind": "freeze", "name": name, "times": times_name(*times) });
        }
        value
    }
}

/// Returns the line of the table for the runs of one minute, or for a schedule that runs often.
fn line(runs: &[Entry], io: &Io<'_>) -> Line {
    let first = &runs[0];
    let at = if runs.len() == 1 { first.at } else { Timestamp::from_millis(first.minute() * 60_000) };
    let times = if first.count > 1 { format!("{} runs: ", grouped(first.count)) } else { String::new() };
    let part = if first.count > 1 { "partly " } else { "" };
    let held = first.freeze.as_ref().map_or_else(String::new, |(name, times)| match times {
        Times::Skipped => format!("{part}skipped by the freeze {name}: "),
        Times::CatchUp | Times::Wait | Times::Overlap => format!("{part}held by the freeze {name}: "),
    });
    let schedules = runs.iter().map(|run| &*run.schedule).collect();
    let texts = runs.iter().map(|run| &*run.text).collect();
    let text = format!("{held}{times}{}", listed(&texts, "; "));
    Line { time: io.short_time(at), schedule: listed(&schedules, ", "), text }
}

/// Returns one line for each run of a minute, because a terminal is too narrow for several names in a line. Runs beyond
/// [`MAX_NAMED`] are only counted, unless the output is `-o wide`.
fn line_for_each(runs: &[Entry], io: &Io<'_>) -> Vec<Line> {
    let (named, more) =
        runs.split_at(if io.columns.is_some() { runs.len().min(MAX_NAMED) } else { runs.len() });
    let counted = more.first().map(|next| Line {
        time: io.short_time(next.at),
        schedule: format!("and {} more", more.len()),
        text: "see -o wide".into(),
    });
    named.chunks(1).map(|run| line(run, io)).chain(counted).collect()
}

/// Joins the first texts and counts the others.
fn listed(texts: &BTreeSet<&str>, separator: &str) -> String {
    let first: Vec<&str> = texts.iter().copied().take(MAX_NAMED).collect();
    let more = match texts.len() - first.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("{}{more}", first.join(separator))
}

/// Returns `namespace/name` of a schedule in a file or a response.
fn name_of(schedule: &Value) -> String {
    ["namespace", "name"].map(|part| format::text(&schedule[part])).join("/")
}

fn definition_of(schedule: &Value) -> Result<(ScheduleName, Definition), CliError> {
    let name = args::name(&name_of(schedule)).map_err(|why| CliError::usage(why, ""))?;
    let definition =
        parse_definition::read(&JsonBody::from_value(schedule.clone()), &name).map_err(problem_to_error)?;
    Ok((name, definition))
}

/// Reads the fields of a schedule that its scheduled times depend on.
fn times_of(schedule: &Value) -> Result<PreviewParams, CliError> {
    let fields = ["specs", "exclude", "if_excluded", "start_at", "end_at"];
    let fields: Value = fields.into_iter().map(|name| (name, schedule[name].clone())).collect();
    read(&JsonBody::from_value(fields)).map_err(problem_to_error)
}
