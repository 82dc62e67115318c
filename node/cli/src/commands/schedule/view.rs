//! The table views of schedules: the list, one schedule, and its revisions.

use campanile_api::as_of::{LogPosition, ScheduleStatusAsOf};
use campanile_api::health::Health;
use campanile_api::hold::Hold;
use campanile_api::policy::RetryOnCodes;
use campanile_api::schedule::ScheduleStatus;
use campanile_api::spec::CronFields;
use campanile_api::target::Target;
use campanile_api::time::Rfc3339;
use campanile_core::query::health::State;
use serde::Deserialize;
use serde_json::Value;

use crate::commands::maintenance::describe;
use crate::commands::preview;
use crate::connection::response::{Summary, read_as};
use crate::terminal::error::CliError;
use crate::terminal::format::{self, NOTHING, joined, key_values, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::print_warnings;
use crate::terminal::table::{Column, TableSpec, pairs};

pub(super) type Current = Summary;
pub(super) type Past = Summary<ScheduleStatusAsOf>;

pub(super) static SCHEDULES: TableSpec<Current> = TableSpec {
    plural: "schedules",
    columns: &[
        Column::new("NAME", Current::full_name),
        Column::new("STATE", state),
        Column::new("NEXT {zone}", next_run),
        Column::new("LAST {zone}", |it: &Current| {
            optional(it.status.last.as_ref().map(|last| last.scheduled_at))
        })
        .minor(2),
        Column::new("RESULT", result).prose(),
        Column::new("WHEN", |it: &Current| when(it, &it.status.text)).minor(1).prose(),
    ],
    name: Current::full_name,
};

/// The list with `--as-of`. It has no results, but the same columns, for scripts that count them.
pub(super) static PAST_SCHEDULES: TableSpec<Past> = TableSpec {
    plural: "schedules",
    columns: &[
        Column::new("NAME", Past::full_name),
        Column::new("STATE", |it: &Past| shown(&it.status.state)),
        Column::new("NEXT {zone}", |it: &Past| optional(it.status.next.first())),
        Column::new("LAST {zone}", |_: &Past| NOTHING.to_owned()).minor(1),
        Column::new("RESULT", |_: &Past| NOTHING.to_owned()).minor(1),
        Column::new("WHEN", |it: &Past| when(it, &it.status.text)).prose(),
    ],
    name: Past::full_name,
};

/// Returns the specs in English, and the handler if there is one.
fn when<Status>(schedule: &Summary<Status>, text: &str) -> String {
    shown(&text)
        + &schedule.target.handler().map(|it| format!(" (handler {})", shown(&it))).unwrap_or_default()
}

/// Returns the state, and says if a freeze holds the schedule.
fn state(Summary { status, .. }: &Current) -> String {
    shown(&status.state) + if status.freeze.is_some() { ", frozen" } else { "" }
}

/// Returns the next scheduled time or the time of the next timer, whichever is first.
fn next_run(Summary { status, .. }: &Current) -> String {
    if status.next_after_run && status.next_timer_at.is_none() {
        return "after this run".into();
    }
    optional(status.next.first().into_iter().chain(&status.next_timer_at).min_by_key(|time| time.0))
}

/// Returns the health, or the last result of a healthy schedule. Counts timers and unfinished firings.
fn result(schedule: &Current) -> String {
    let status = &schedule.status;
    let unhealthy =
        status.health.as_deref().filter(|it| it.state != State::Healthy.as_str()).map(with_reason);
    let count = |count: u64, word: &str| (count > 0).then(|| format!("{count} {word}"));
    let parts = [
        unhealthy.or_else(|| status.last.as_ref().map(|last| last.state.clone())),
        count(status.running.into(), "running"),
        count(schedule.waiting(), "waiting"),
        status.timers.and_then(|timers| count(timers, if timers == 1 { "timer" } else { "timers" })),
    ];
    shown(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// What views show of a schedule besides its [`Summary`]. The fields with JSON are shown whatever they contain, so that
/// a spec or a target from a later release is visible.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    description: String,
    specs: Vec<Value>,
    start_at: Option<Rfc3339>,
    end_at: Option<Rfc3339>,
    target: Value,
    payload: Value,
    overlap: Option<String>,
    catch_up: Value,
    delivery: Option<String>,
    retry: Value,
    retry_on: Option<RetryOnCodes>,
    updated_by: Option<String>,
    as_of: Option<LogPosition>,
    exists_now: bool,
}

impl Details {
    /// Formats the specs as a user would write them, without default options.
    fn specs(&self) -> String {
        self.specs.iter().map(spec).collect::<Vec<_>>().join("; ")
    }

    /// Returns the retry policy that is in effect, and the failures to which it applies.
    fn retries(&self) -> (String, String) {
        let policy = format::fields(&self.retry, &[]);
        if !self.target["ping"].is_null() {
            ("none".to_owned(), String::new())
        } else if self.delivery.as_deref() != Some("at_most_once") {
            (policy, optional(self.retry_on.as_ref().map(retry_on)))
        } else if self.target["webhook"].is_null() && self.retry["auto"] == true {
            (policy, "only when the job asks for it, as with exit code 75".to_owned())
        } else if self.target["webhook"].is_null() {
            ("none, because it runs at most once".to_owned(), String::new())
        } else {
            (policy, "a request that could not be sent".to_owned())
        }
    }

    /// Describes the target: the webhook, the queue or the command.
    fn target(&self) -> String {
        shown(&match read_as(&self.target).unwrap_or_default() {
            Target { webhook: Some(it), .. } => {
                let queue = it.queue.map(|queue| format!(", in queue {queue}")).unwrap_or_default();
                let priority =
                    it.priority.map(|priority| format!(", priority {priority}")).unwrap_or_default();
                let url = it.secret_url.map_or(it.url, |name| format!("the URL in the secret {name}"));
                format!("{} {url}{queue}{priority}", it.method.as_deref().unwrap_or("POST"))
            }
            Target { queue: Some(it), .. } => format!("queue {}, priority {}", it.name, it.priority),
            Target { command: Some(it), .. } => format!("{}, in queue {}", it.run, it.queue),
            Target { ping: Some(it), .. } => format!("a ping within {}", optional(it.grace)),
            Target { backup: Some(it), .. } => format!("backup to {}, keeps {}", it.to, optional(it.keep)),
            Target { .. } => format::text(&self.target),
        })
    }
}

/// Prints a current or a past schedule without its unset fields, and then its warnings.
pub(super) fn print(io: &mut Io<'_>, body: &Value, etag: Option<&str>) -> Result<(), CliError> {
    // A current status has all the fields of a past one.
    let (schedule, details): (Summary<ScheduleStatusAsOf>, Details) = (read_as(body)?, read_as(body)?);
    let current = details.as_of.is_none().then(|| read_as::<Summary>(body)).transpose()?;
    let (status, current) = (&schedule.status, current.as_ref().map(|current| &current.status));
    let now = |show: fn(&ScheduleStatus) -> String| current.map(show).unwrap_or_default();
    let health = current.and_then(|current| current.health.as_deref());
    let holds = current.map(|current| current.holds.as_slice()).unwrap_or_default();
    let deleted = if details.exists_now { "" } else { "; deleted since then" };
    let if_wide = |text: String| if io.wide { text } else { String::new() };
    let jitter = preview::jitter(body).filter(|_| !status.next.is_empty());
    let mut next: Vec<String> = status.next.iter().map(|at| with_hold(*at, holds)).chain(jitter).collect();
    next.extend((body["status"]["next_after_run"] == true).then(|| "after this run".to_owned()));
    let (retry, retried_failures) = details.retries();
    let rows = [
        ("Name", schedule.full_name()),
        ("State", shown(&status.state)),
        ("Health", optional(health.map(with_reason))),
        ("Since", optional(health.and_then(|health| health.since))),
        ("Look at", optional(health.and_then(|health| health.firing.as_ref()))),
        ("Note", optional(status.note.as_ref())),
        ("Until", optional(status.until)),
        ("Freeze", now(|it| optional(it.freeze.as_deref().map(describe)))),
        ("Silence", now(|it| optional(it.silence.as_deref().map(describe)))),
        ("When", shown(&status.text)),
        ("Specs", if_wide(details.specs())),
        ("Next", next.join("\n")),
        ("Waits for", now(|it| optional(it.period.as_ref().map(|period| period.missing.join(","))))),
        ("Timers", now(|it| optional(it.timers))),
        ("Next timer", now(|it| optional(it.next_timer_at))),
        ("Last", now(|it| optional(it.last.as_ref().map(|it| format!("{} {}", it.state, it.scheduled_at))))),
        ("Failures in a row", now(|it| shown(&it.consecutive_failures))),
        ("Running", now(|it| shown(&it.running))),
        ("Queued", now(|it| shown(&it.queued))),
        ("Waiting", now(|it| shown(&it.waiting))),
        ("Held", now(|it| optional(it.held))),
        ("No worker since", now(|it| optional(it.waiting_since))),
        ("Reason", now(|it| optional(it.waiting_reason.as_ref()))),
        ("Workers away", now(|it| joined(&it.away_workers, ""))),
        ("Failing on", now(|it| joined(&it.failing_workers, ""))),
        ("Target", details.target()),
        ("Handler", optional(schedule.target.handler())),
        ("Payload", format::text(&details.payload)),
        ("Overlap", optional(details.overlap.as_ref())),
        ("Catch-up", format::fields(&details.catch_up, &[])),
        ("Delivery", optional(details.delivery.as_ref())),
        ("Retry", retry),
        ("Retry on", retried_failures),
        ("Window", [details.start_at, details.end_at].map(optional).join(" to ")),
        ("Labels", key_values(&schedule.labels)),
        ("Description", shown(&details.description)),
        ("Revision", shown(&schedule.revision)),
        ("Uid", if_wide(shown(&schedule.uid))),
        (
            "Updated",
            format!("{} by {}", optional(schedule.updated_at), optional(details.updated_by.as_ref())),
        ),
        ("As of", optional(details.as_of.map(|it| format!("entry {}, {}{deleted}", it.index, it.at)))),
        ("ETag", if_wide(etag.unwrap_or_default().to_owned())),
    ];
    pairs(io, rows.into_iter().filter(|(_, text)| !matches!(text.as_str(), "" | NOTHING | "- to -")))?;
    print_warnings(
        io,
        &schedule.full_name(),
        current.and_then(|it| it.warnings.as_ref()).into_iter().flatten(),
    );
    Ok(())
}

/// Returns the state of the health with its reason.
fn with_reason(Health { state, detail, .. }: &Health) -> String {
    detail.as_ref().map_or_else(|| state.clone(), |detail| format!("{state}: {detail}"))
}

/// Returns a scheduled time with the hold that covers it.
fn with_hold(at: Rfc3339, holds: &[Hold]) -> String {
    let covers = |hold: &&Hold| hold.from <= Some(at) && hold.until.is_none_or(|until| at < until);
    let hold = holds.iter().filter(covers).max_by_key(|hold| hold.times == "skipped");
    hold.map_or_else(|| at.to_string(), |hold| format!("{at}, {}", preview::held(hold)))
}

/// Describes the failures after which a command is retried.
fn retry_on(failures: &RetryOnCodes) -> String {
    let RetryOnCodes::Codes(codes) = failures else { return "any failure".to_owned() };
    format!("exit code {}", codes.iter().map(u8::to_string).collect::<Vec<_>>().join(", "))
}

fn spec(spec: &Value) -> String {
    let Ok(CronFields { cron, time_zone, day_match, dst_gap, dst_overlap }) = read_as(spec) else {
        let from_epoch = spec["anchor"] == "1970-01-01T00:00:00Z";
        return format::fields(spec, if from_epoch { &["anchor"] } else { &[] });
    };
    let mut text = format!("{cron} in {}", optional(time_zone));
    for (option, value, usual) in [
        ("day_match", day_match, "any"),
        ("dst_gap", dst_gap, "run_after"),
        ("dst_overlap", dst_overlap, "first"),
    ] {
        text.extend(value.filter(|value| value != usual).map(|value| format!(", {option} {value}")));
    }
    shown(&text)
}

/// A revision whose definition can be from a later release.
#[derive(Deserialize)]
pub(super) struct Revision {
    revision: u32,
    at: Option<Rfc3339>,
    by: Option<String>,
    position: Option<String>,
    definition: Details,
}

pub(super) static REVISIONS: TableSpec<Revision> = TableSpec {
    plural: "revisions",
    columns: &[
        Column::new("REVISION", |revision: &Revision| shown(&revision.revision)),
        Column::new("AT {zone}", |revision: &Revision| optional(revision.at.as_ref())),
        Column::new("BY", |revision: &Revision| optional(revision.by.as_ref())),
        Column::new("POSITION", |revision: &Revision| optional(revision.position.as_ref())).minor(1),
        Column::new("SPECS", |revision: &Revision| revision.definition.specs()).prose(),
        Column::new("TARGET", |revision: &Revision| revision.definition.target()).minor(2).prose(),
    ],
    name: |revision| shown(&revision.revision),
};
