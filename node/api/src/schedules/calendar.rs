//! Calendars of excluded dates as JSON, and their import from iCalendar files.

use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::text;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::{Calendar as CoreCalendar, CalendarError, date_text};
use campanile_core::recurrence::ical::{self, IcalError, IcalWarning, Titles};
use campanile_core::state::CalendarEntry;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::diff::OccurrenceDiff;
use super::schedule::Warning;
use crate::rules::exclusion::{Date, read_zone, read_zone_in};
use crate::wire::object_reader::{Json, ObjectReader, ValidationErrors, from_json};
use crate::wire::payload::JsonBody;
use crate::wire::problem::{Code, FieldError, Problem};
use crate::wire::time::Rfc3339;

/// Read-only fields of responses. They are accepted and ignored.
const READ_ONLY: [&str; 7] =
    ["name", "users", "updated_at", "updated_by", "import_warnings", "upcoming", "warnings"];
/// The number of dates and spans in `upcoming`.
const UPCOMING: usize = 5;

/// The content of a calendar: dates and time spans, or an iCalendar text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CalendarRequest {
    /// A description for people.
    #[serde(default)]
    pub description: String,
    /// The IANA time zone of the dates. The default is the time zone of the schedule that uses the calendar.
    #[serde(default)]
    pub time_zone: Option<String>,
    /// Without `time_zone`: the IANA time zone of the dates for specs that have none, such as intervals. The default is the
    /// `X-WR-TIMEZONE` of an iCalendar text, or UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_zone: Option<String>,
    /// Whole local days, such as `2026-12-25`.
    #[serde(default)]
    pub dates: Vec<String>,
    /// Time spans.
    #[serde(default)]
    pub spans: Vec<TimeRange>,
    /// An iCalendar text of at most 1 MiB, instead of `dates` and `spans`. Repeating events are expanded until the end
    /// of the tenth year from now.
    #[serde(default)]
    pub ical: Option<String>,
}

/// A time span.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimeRange {
    /// The start of the span, inclusive.
    pub from: Rfc3339,
    /// The end of the span, exclusive.
    pub to: Rfc3339,
}

/// A calendar.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Calendar {
    /// The name of the calendar.
    pub name: String,
    /// A description for people.
    pub description: String,
    /// The IANA time zone of the dates. `null` means the time zone of the schedule that uses the calendar.
    pub time_zone: Option<String>,
    /// Without `time_zone`: the IANA time zone of the dates for specs that have none, such as intervals. The default is the
    /// `X-WR-TIMEZONE` of an iCalendar text, or UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_zone: Option<String>,
    /// Whole local days, such as `2026-12-25`.
    pub dates: Vec<String>,
    /// Time spans.
    pub spans: Vec<TimeRange>,
    /// The number of schedules that use the calendar.
    pub users: u32,
    /// When the calendar was last changed.
    pub updated_at: Rfc3339,
    /// The user who last changed the calendar.
    pub updated_by: String,
    /// Parts of the iCalendar text that were left out or changed. Only in the response of an import.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub import_warnings: Vec<CalendarWarning>,
    /// The next five dates and spans. Only in the response of a `PUT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcoming: Vec<UpcomingExclusion>,
    /// Content that is valid, but often a mistake. Only in the response of a `PUT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// A date or a time span that a calendar will exclude.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UpcomingExclusion {
    /// The whole local day, such as `2026-12-25`. Left out for a span.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
    /// The time span. Left out for a date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<TimeRange>,
    /// The title of its event in an iCalendar text. Titles are not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
}

/// What the response to a `PUT` says about the new content of a calendar.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CalendarNotes {
    /// Parts of an iCalendar text that were left out or changed.
    pub import_warnings: Vec<CalendarWarning>,
    /// The next dates and spans.
    pub upcoming: Vec<UpcomingExclusion>,
    /// A warning if no date or span is in the future, because the calendar then excludes nothing.
    pub warnings: Vec<Warning>,
}

/// A calendar in a list, without its dates and spans.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CalendarSummary {
    /// The name of the calendar.
    pub name: String,
    /// A description for people.
    pub description: String,
    /// The IANA time zone of the dates. `null` means the time zone of the schedule that uses the calendar.
    pub time_zone: Option<String>,
    /// The number of dates.
    pub date_count: usize,
    /// The number of time spans.
    pub span_count: usize,
    /// The number of schedules that use the calendar.
    pub users: u32,
    /// When the calendar was last changed.
    pub updated_at: Rfc3339,
    /// The user who last changed the calendar.
    pub updated_by: String,
}

/// A part of an iCalendar text that was left out or changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CalendarWarning {
    /// The line number, starting at 1. 0 if the warning is about the whole text.
    pub line: u32,
    /// What was left out or changed.
    pub message: String,
}

/// The changes that a new version of a calendar would make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CalendarDryRun {
    /// `created`, `changed` or `unchanged`.
    #[schema(pattern = "^(created|changed|unchanged)$")]
    pub change: String,
    /// The number of dates of the new version.
    pub date_count: usize,
    /// The number of time spans of the new version.
    pub span_count: usize,
    /// The number of schedules that use the calendar.
    pub users: u32,
    /// The number of schedules that were checked: the first 100 by name, or fewer if the check takes too long.
    pub checked: u32,
    /// The checked schedules whose scheduled times would change.
    pub changed_schedules: Vec<ScheduleTimeChange>,
    /// Definitions that are valid, but often a mistake.
    pub warnings: Vec<Warning>,
    /// Parts of the iCalendar text that were left out or changed.
    pub import_warnings: Vec<CalendarWarning>,
    /// The next five dates and spans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcoming: Vec<UpcomingExclusion>,
}

/// The scheduled times of one schedule that a new version of a calendar would change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleTimeChange {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The scheduled times that would be added or removed.
    pub times: OccurrenceDiff,
}

impl Calendar {
    /// Returns the calendar as a response.
    #[must_use]
    pub fn of(name: &str, named: &CalendarEntry, users: u32, notes: CalendarNotes) -> Self {
        let CalendarNotes { import_warnings, upcoming, warnings } = notes;
        let CoreCalendar { description, time_zone, dates, spans, fallback_zone } = &*named.calendar;
        let span = |(from, to): &(Timestamp, Timestamp)| TimeRange { from: Rfc3339(*from), to: Rfc3339(*to) };
        Self {
            name: name.to_owned(),
            description: description.to_string(),
            time_zone: time_zone.as_ref().map(|zone| zone.to_string()),
            fallback_zone: fallback_zone.0.as_deref().map(str::to_owned),
            dates: dates.iter().map(|date| date_text(*date)).collect(),
            spans: spans.iter().map(span).collect(),
            users,
            updated_at: Rfc3339(named.updated_at),
            updated_by: named.updated_by.to_string(),
            import_warnings,
            upcoming,
            warnings,
        }
    }
}

impl CalendarNotes {
    fn new((calendar, import_warnings, titles): &Content, now: Timestamp) -> Self {
        let (dates, spans) = calendar.remaining(now);
        let dates = dates.iter().take(UPCOMING).map(|date| {
            (Timestamp::from_millis(i64::from(*date) * 86_400_000), Some(date_text(*date)), None)
        });
        let spans = spans
            .iter()
            .take(UPCOMING)
            .map(|(from, to)| (*from, None, Some(TimeRange { from: Rfc3339(*from), to: Rfc3339(*to) })));
        let mut all: Vec<_> = dates.chain(spans).collect();
        all.sort_by_key(|(start, ..)| *start);
        let warning = all.is_empty().then(|| Warning {
            code: "nothing_excluded".into(),
            pointer: String::new(),
            message: "no date or span is in the future, so the calendar excludes nothing; put a newer one"
                .into(),
        });
        let upcoming = all.into_iter().take(UPCOMING);
        let upcoming = upcoming.map(|(start, date, span)| UpcomingExclusion {
            date,
            span,
            title: titles.get(&start).cloned(),
        });
        Self {
            import_warnings: import_warnings.clone(),
            upcoming: upcoming.collect(),
            warnings: Vec::from_iter(warning),
        }
    }
}

impl CalendarSummary {
    /// Returns the calendar as an item of a list.
    #[must_use]
    pub fn of(name: &str, named: &CalendarEntry, users: u32) -> Self {
        Self {
            name: name.to_owned(),
            description: named.calendar.description.to_string(),
            time_zone: named.calendar.time_zone.as_ref().map(|zone| zone.to_string()),
            date_count: named.calendar.dates.len(),
            span_count: named.calendar.spans.len(),
            users,
            updated_at: Rfc3339(named.updated_at),
            updated_by: named.updated_by.to_string(),
        }
    }
}

impl From<IcalWarning> for CalendarWarning {
    fn from(warning: IcalWarning) -> Self {
        Self { line: warning.line, message: warning.message }
    }
}

/// Checks the name of a calendar.
///
/// # Errors
/// `invalid_schedule` with the rules for names.
pub fn check_name(name: &str) -> Result<(), Problem> {
    ScheduleName::new("calendar", name).map(|_| ()).map_err(|bad| {
        invalid_calendar(
            "/name",
            format!("the name of a calendar {}", bad.why),
            "1-200 letters, digits, '.', '_' and '-'",
        )
    })
}

/// Reads a calendar from JSON or from an iCalendar text.
///
/// # Errors
/// `unknown_field` or `invalid_schedule` with every error. `bad_request` if the body is neither format.
pub fn read_calendar(
    bytes: &[u8],
    is_ical: bool,
    now: Timestamp,
) -> Result<(CoreCalendar, CalendarNotes), Problem> {
    let content = match is_ical || looks_like_ical(bytes) {
        true => read_ical(bytes, now)?,
        false => read_json(&JsonBody::parse(bytes)?, now)?,
    };
    content.0.check().map_err(|bad| invalid_calendar(pointer_of(&bad), bad.to_string(), hint_of(bad)))?;
    let notes = CalendarNotes::new(&content, now);
    Ok((content.0, notes))
}

/// A calendar, with the warnings and the titles of its import.
type Content = (CoreCalendar, Vec<CalendarWarning>, Titles);

/// Returns true if a file starts like an iCalendar text. No JSON or YAML does.
#[must_use]
pub fn looks_like_ical(file: &[u8]) -> bool {
    let start = text::decode(&file[..file.len().min(1024)]);
    start.trim_ascii_start().get(..15).is_some_and(|head| head.eq_ignore_ascii_case("BEGIN:VCALENDAR"))
}

/// Imports a file. One without a usable event is an error, because it would empty the stored calendar.
fn read_ical(file: &[u8], now: Timestamp) -> Result<Content, Problem> {
    let (calendar, remarks, titles) =
        ical::read(&ical::decode(file), now).map_err(|bad| ical_problem(&bad))?;
    if calendar.dates.is_empty() && calendar.spans.is_empty() {
        let first = remarks.iter().find(|remark| remark.line > 0);
        let first =
            first.map(|remark| format!(" (line {}: {})", remark.line, remark.message)).unwrap_or_default();
        let hint = "correct the file; for an empty calendar, put `dates: []`";
        return Err(invalid_calendar("", format!("no event excludes anything{first}"), hint));
    }
    Ok((calendar, remarks.into_iter().map(CalendarWarning::from).collect(), titles))
}

fn ical_problem(bad: &IcalError) -> Problem {
    let detail = match bad.line {
        Some(line) => format!("line {line}: {}", bad.detail),
        None => bad.detail.clone(),
    };
    invalid_calendar("", detail, &bad.hint)
}

fn read_json(body: &JsonBody, now: Timestamp) -> Result<Content, Problem> {
    let errors = ValidationErrors::default();
    let read = Json::new(body, "", &errors).object(|fields| Some(read_fields(fields, now, &errors)));
    errors.finish(read)
}

fn read_fields(fields: &mut ObjectReader<'_>, now: Timestamp, errors: &ValidationErrors) -> Content {
    fields.ignore(&READ_ONLY);
    let description = fields.read("description");
    let (time_zone, fallback_zone) = (read_zone(fields), read_zone_in(fields, "fallback_zone"));
    let dates: Vec<Date> = fields.read("dates").unwrap_or_default();
    let spans: Vec<TimeRange> = fields.read("spans").unwrap_or_default();
    let Some(text) = fields.text("ical") else {
        let calendar = CoreCalendar {
            description: description.unwrap_or_default(),
            time_zone,
            fallback_zone: Since(fallback_zone),
            dates: dates.into_iter().map(|date| date.0).collect(),
            spans: spans.into_iter().map(|span| (span.from.0, span.to.0)).collect(),
        };
        return (calendar.normalised(), Vec::new(), Titles::new());
    };
    if !dates.is_empty() || !spans.is_empty() {
        fields.add_error("ical", "cannot be combined with dates or spans", "keep one of the two");
    }
    match read_ical(text.as_bytes(), now) {
        Ok((calendar, remarks, titles)) => {
            let description = description.unwrap_or(calendar.description);
            let fallback_zone = Since(fallback_zone.or(calendar.fallback_zone.0));
            (CoreCalendar { description, time_zone, fallback_zone, ..calendar }, remarks, titles)
        }
        Err(problem) => {
            errors.merge_nested("/ical", problem);
            Content::default()
        }
    }
}

from_json!(TimeRange {
    to: "the end of the span (exclusive), such as \"2026-12-01T02:30:00Z\"",
    from: "the start of the span, such as \"2026-12-01T01:30:00Z\"",
} => |span, fields| {
    if span.to <= span.from {
        fields.add_error("to", "the span ends before it starts", "a time after from");
    }
});

/// Returns the JSON pointer of the field that the error is about.
const fn pointer_of(bad: &CalendarError) -> &'static str {
    match bad {
        CalendarError::TooMany | CalendarError::TooLarge => "",
        CalendarError::LongDescription => "/description",
        CalendarError::DateOrder(_) | CalendarError::DateRange(_) => "/dates",
        CalendarError::SpanOrder(_) | CalendarError::SpanRange(_) | CalendarError::SpanParts(_) => "/spans",
    }
}

const fn hint_of(bad: CalendarError) -> &'static str {
    match bad {
        CalendarError::TooMany | CalendarError::TooLarge => {
            "remove old dates, or split the calendar: a schedule can use several"
        }
        CalendarError::LongDescription => "shorten it",
        CalendarError::DateOrder(_) | CalendarError::DateRange(_) => "dates from 1970 to 9999",
        CalendarError::SpanOrder(_) | CalendarError::SpanRange(_) => "times from 1970 to 9999",
        CalendarError::SpanParts(_) => "whole seconds",
    }
}

fn invalid_calendar(pointer: &str, detail: String, hint: &str) -> Problem {
    let error = FieldError { pointer: pointer.to_owned(), detail, hint: hint.to_owned(), column: None };
    Problem::validation(Code::InvalidSchedule, vec![error])
}
