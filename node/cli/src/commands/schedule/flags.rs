//! The flags that define a schedule, which `schedule create` and `schedule edit` share. `change` maps them to fields.

pub(super) mod change;

use campanile_api::action::Action;
use campanile_api::defaults;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::exclusion::Exclusion;
use campanile_api::payload::Payload;
use campanile_api::policy::{AnyCode, RetryOnCodes};
use campanile_api::schedule::Warning;
use campanile_api::size::ByteSize;
use campanile_api::spec::{RuleFields, Spec};
use campanile_api::time::Rfc3339;
use campanile_api::webhook::Webhook;
use campanile_core::model::definition::Overlap;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::local_text;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use crate::input::args::{pair, segment, span};
use crate::input::files::payload;
use crate::input::time_args::{TimeText, inclusive_end, timestamp};
use crate::terminal::error::CliError;
use crate::terminal::io::Io;
use crate::terminal::local_time::{DAY, wall_clock};
use crate::terminal::print::print_warnings;
use crate::terminal::shell::quote;

/// Flags that set the fields of a schedule. The default value means that no flag was given.
#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct DefinitionFlags {
    /// Cron expression with five fields, or six with seconds first (repeatable)
    #[arg(long, value_name = "EXPRESSION")]
    cron: Vec<String>,
    /// IANA time zone of the cron expression, the weekends and the dates, such as Europe/Berlin. With --every in whole days
    /// and --anchor, the job keeps its local time of day [default for a new schedule: UTC]
    #[arg(long, alias = "timezone", value_name = "ZONE")]
    tz: Option<String>,
    /// Run at this interval, such as 15m, aligned to --anchor, --start-at or the Unix epoch (repeatable)
    #[arg(long, value_name = "DURATION", value_parser = span)]
    every: Vec<Span>,
    /// Run once at this time, such as '2026-12-24 18:00' or +2h (repeatable)
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    at: Vec<Timestamp>,
    /// Run at once, and then this long after the end of each run, such as 10m; not for retries, whose delays a file sets
    #[arg(long, value_name = "DURATION", value_parser = span, conflicts_with_all = ["cron", "every", "at", "manual", "after", "anchor"])]
    fixed_delay: Option<Span>,
    /// Count the intervals from this time, also backwards unless you add --start-at;
    /// `--at now --every 7d --anchor now` runs now, and then every week
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse)]
    anchor: Option<TimeText>,
    /// Do not run before this time
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    start_at: Option<Timestamp>,
    /// Do not run after this time. A date includes its day
    #[arg(long, value_name = "TIME", value_parser = inclusive_end)]
    end_at: Option<Timestamp>,
    /// Run only when triggered: by hand, by a timer, or as a follow-up of another schedule
    #[arg(long, conflicts_with_all = ["cron", "every", "at"])]
    manual: bool,
    /// Run once a day, as soon as all of these upstream schedules have succeeded (comma-separated)
    #[arg(long, value_name = "SCHEDULES", value_delimiter = ',', conflicts_with_all = ["cron", "every", "at", "manual"])]
    after: Vec<String>,
    /// Run once per this period instead of once a day, with --after: a duration, or a cron expression for the start of
    /// each period
    #[arg(long, value_name = "DURATION|CRON", requires = "after")]
    period: Option<String>,
    /// With --after, wait for the first successful run of each upstream schedule in the period, or for its last
    /// scheduled run [default: first]
    #[arg(long, value_name = "WHICH", value_parser = ["first", "last"], requires = "after")]
    wait_for: Option<String>,
    /// Do not run on the days of this calendar (repeatable)
    #[arg(long, value_name = "CALENDAR", value_parser = segment)]
    exclude_calendar: Vec<String>,
    /// Do not run on Saturdays and Sundays
    #[arg(long)]
    exclude_weekends: bool,
    /// Drop a run that falls on an excluded day, or move it to the next or previous allowed day [default: drop]
    #[arg(long, value_name = "RULE", value_parser = ["drop", "next_day", "previous_day"])]
    if_excluded: Option<String>,
    /// Payload of each run: JSON, or @FILE. A command receives it on standard input
    #[arg(long, value_name = "JSON")]
    pub(super) payload: Option<String>,
    /// Label of the schedule (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,
    /// Description of the schedule
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Pause the schedule; `schedule resume` starts it
    #[arg(long)]
    paused: bool,
    /// Keep or delete the schedule after its last run; it is not deleted while it has a dead letter [default: keep]
    #[arg(long, value_name = "CHOICE", value_parser = ["keep", "delete"])]
    after_completion: Option<String>,
    #[command(flatten, next_help_heading = "What to run")]
    target: TargetArgs,
    #[command(flatten, next_help_heading = "Failures, delays and overlaps")]
    policy: PolicyArgs,
}

impl DefinitionFlags {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true if all intervals are whole days, and no cron expression needs the time zone.
    fn counts_days(&self) -> bool {
        let is_days =
            |every: &Span| *every > Span::ZERO && every.as_millis().is_multiple_of(DAY.unsigned_abs());
        self.cron.is_empty() && !self.every.is_empty() && self.every.iter().all(is_days)
    }

    /// Returns the local date and time from which days are counted, if the intervals are to keep their time of day.
    fn local_anchor(&self) -> Option<String> {
        let zone = self.tz.as_deref().filter(|_| self.counts_days())?;
        let at = self.anchor.as_ref()?.next_in(Some(zone));
        // The node reports an unknown zone.
        let text = local_text(at, zone).unwrap_or_else(|| Rfc3339(at).to_string());
        Some(text.chars().take("2027-01-01T09:00:00".len()).collect())
    }
}

/// Flags that have no effect on a ping or a backup.
const NO_JOB: [&str; 12] = [
    "command",
    "words",
    "url",
    "secret_url",
    "queue",
    "handler",
    "priority",
    "worker_label",
    "every_worker",
    "method",
    "header",
    "content_type",
];
/// Flags that have no effect on a webhook.
const NO_WEBHOOK: [&str; 2] = ["command", "words"];

/// Flags that set the target of a schedule.
#[derive(Debug, Default, PartialEq, Args)]
#[command(group = ArgGroup::new("program").args(["command", "words"]))]
#[command(group = ArgGroup::new("webhook").args(["url", "secret_url"]))]
#[command(group = ArgGroup::new("timed").multiple(true).args(["command", "words", "url", "secret_url", "backup_to"]))]
struct TargetArgs {
    /// Command line that a worker runs in a shell
    #[arg(long, value_name = "LINE")]
    command: Option<String>,
    /// Command and arguments that a worker runs without a shell
    #[arg(last = true, value_name = "CMD")]
    words: Vec<String>,
    /// URL of the webhook to call
    #[arg(long, value_name = "URL", conflicts_with_all = NO_WEBHOOK)]
    url: Option<String>,
    /// Secret with the URL of the webhook to call
    #[arg(long, value_name = "SECRET", value_parser = segment, conflicts_with_all = NO_WEBHOOK)]
    secret_url: Option<String>,
    /// Queue whose workers run the job; without a command, their own handlers run it. For a webhook, the queue whose
    /// limits apply to it [default for workers: `default`]
    #[arg(long, alias = "webhook-queue", value_name = "QUEUE", value_parser = segment)]
    queue: Option<String>,
    /// Take the webhook out of its queue
    #[arg(long, conflicts_with_all = ["queue", "priority"])]
    no_webhook_queue: bool,
    /// Create a heartbeat monitor (dead man's switch): run nothing, and alert unless the URL from `schedule ping-url`
    /// is requested within this grace period, such as 15m
    #[arg(long, value_name = "GRACE", value_parser = span, conflicts_with_all = NO_JOB, conflicts_with = "backup_to")]
    ping: Option<Span>,
    /// Back up the cluster on each run, to this directory on a node or to s3://bucket/prefix
    #[arg(long, value_name = "DIR|URL", conflicts_with_all = NO_JOB)]
    backup_to: Option<String>,
    /// Number of backups to keep [default: 7]
    #[arg(long, value_name = "N", requires = "backup_to")]
    keep: Option<u32>,
    /// Name of the SDK handler that runs the job [default: chosen by the name of the schedule]
    #[arg(long, value_name = "NAME", value_parser = segment, conflicts_with_all = ["command", "words", "url", "secret_url"])]
    handler: Option<String>,
    /// Priority in the queue, from -100 to 100; higher priorities run first [default: 0]
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    priority: Option<i8>,
    /// Label that a worker must have, such as gpu=yes (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with_all = ["url", "secret_url"])]
    worker_label: Vec<(String, String)>,
    /// Run on every worker of the queue, instead of on one
    #[arg(long, conflicts_with_all = ["url", "secret_url"])]
    every_worker: bool,
    /// User that runs the command; the worker must allow it [default: the user of the worker]
    #[arg(long, value_name = "NAME", requires = "program")]
    user: Option<String>,
    /// Working directory of the command [default: the home directory of --user, or the worker's directory]
    #[arg(long, value_name = "DIR", requires = "program")]
    working_dir: Option<String>,
    /// Environment variable of the command (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair, requires = "program")]
    env: Vec<(String, String)>,
    /// Environment variable that gets the value of a secret (repeatable)
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "program")]
    secret_env: Vec<(String, String)>,
    /// File on the worker's machine with more variables, like systemd's EnvironmentFile; a leading `-` makes it
    /// optional (repeatable)
    #[arg(long, value_name = "PATH", requires = "program", allow_hyphen_values = true)]
    env_file: Vec<String>,
    /// Standard input of the command [default: the payload]
    #[arg(long, value_name = "TEXT", requires = "program")]
    stdin: Option<String>,
    /// Timeout of each attempt [default: for webhooks until the next run, from 1m to 10m; 15m for backups; none for
    /// commands]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "timed")]
    attempt_timeout: Option<Span>,
    /// Memory limit for all processes of an attempt together, such as 512MiB [default: no limit]
    #[arg(long, value_name = "SIZE", requires = "program")]
    max_memory: Option<ByteSize>,
    /// CPU time limit for all processes of an attempt together [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "program")]
    max_cpu_time: Option<Span>,
    /// Exit codes that count as a success besides 0, such as 1,24
    #[arg(long, value_name = "CODES", value_delimiter = ',', requires = "program")]
    success_codes: Vec<u8>,
    /// HTTP method of the webhook [default: POST]
    #[arg(long, value_name = "METHOD", conflicts_with_all = NO_WEBHOOK)]
    method: Option<String>,
    /// HTTP header of the webhook, as `name: value` (repeatable)
    #[arg(long, value_name = "HEADER", value_parser = header, conflicts_with_all = NO_WEBHOOK)]
    header: Vec<(String, String)>,
    /// HTTP header that gets the value of a secret (repeatable)
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "webhook")]
    secret_header: Vec<(String, String)>,
    /// Content type of the webhook request; a payload that is a JSON string is then sent without its quotes
    #[arg(long, value_name = "TYPE", conflicts_with_all = NO_WEBHOOK)]
    content_type: Option<String>,
}

/// Flags that set the policies of a schedule.
#[derive(Debug, Default, PartialEq, Args)]
struct PolicyArgs {
    /// Give a function the policies of a command, so that it starts at most once
    #[arg(long, value_name = "NAME", value_parser = [defaults::CRON], conflicts_with = "ping")]
    preset: Option<String>,
    /// Delivery guarantee. With at_most_once, a run is never retried, even if it fails or its worker is lost [default: a
    /// command starts at most once unless it exits with 75; webhooks and functions are retried]
    #[arg(long, value_name = "MODE", value_parser = ["at_least_once", "at_most_once"])]
    delivery: Option<String>,
    /// Maximum number of attempts, with exponential backoff between them. Without this flag, a failed command is
    /// retried only after exit code 75 [default: 20, which take about an hour, or until the next run]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    retry: Option<u32>,
    /// Exit codes after which a command is retried: `any`, or a list such as 1,75 [default: 75, or any with
    /// --retry]
    #[arg(long, value_name = "any|CODES", value_parser = retry_on, conflicts_with_all = ["url", "secret_url"])]
    retry_on: Option<RetryOnCodes>,
    /// Time limit for a whole run, including queueing and retries: a duration or `unlimited`
    #[arg(long, value_name = "DURATION", value_parser = deadline)]
    deadline: Option<String>,
    /// Which missed runs to start after an outage, however old they are; `all` includes those of a pause [default: latest]
    #[arg(long, value_name = "MODE", value_parser = ["all", "latest", "none"])]
    catch_up: Option<String>,
    /// Maximum random delay of each run: a duration or `auto`
    #[arg(long, value_name = "DURATION", value_parser = jitter)]
    jitter: Option<String>,
    /// What to do if the previous run is still active (concurrency policy) [default: auto, with which the next
    /// run waits]
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    overlap: Option<String>,
    /// Apply --overlap across all schedules that have this key
    #[arg(long, value_name = "KEY")]
    concurrency_key: Option<String>,
    /// Schedule to trigger, or URL to call, after a run has failed (repeatable)
    #[arg(long, value_name = "SCHEDULE|URL")]
    on_failure: Vec<String>,
    /// Schedule to trigger, or URL to call, after a run has succeeded (repeatable)
    #[arg(long, value_name = "SCHEDULE|URL")]
    on_success: Vec<String>,
    /// Alert if an attempt takes longer than this, without stopping it
    #[arg(long, value_name = "DURATION", value_parser = span)]
    expect_duration: Option<Span>,
}

/// Parses `name: value`.
fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once(':') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("use a header such as 'x-env: prod'".to_owned()),
    }
}

/// Parses `any`, or exit codes with commas between them.
fn retry_on(text: &str) -> Result<RetryOnCodes, String> {
    if text == "any" {
        return Ok(RetryOnCodes::Any(AnyCode::Any));
    }
    let codes: Option<Vec<u8>> =
        text.split(',').map(|code| code.trim().parse::<u8>().ok().filter(|code| *code > 0)).collect();
    let codes = codes.map(RetryOnCodes::Codes);
    codes.ok_or_else(|| "use `any`, or exit codes between 1 and 255 such as 1,75".to_owned())
}

fn deadline(text: &str) -> Result<String, String> {
    span_or("unlimited", text)
}

fn jitter(text: &str) -> Result<String, String> {
    span_or("auto", text)
}

/// Parses a duration or the given word.
fn span_or(word: &str, text: &str) -> Result<String, String> {
    if text == word {
        return Ok(text.to_owned());
    }
    span(text).map(|span| span.to_string()).map_err(|hint| format!("{hint}, or `{word}`"))
}

/// Returns the definition of a new schedule.
pub(super) fn definition(args: &DefinitionFlags, io: &mut Io<'_>) -> Result<ScheduleDefinition, CliError> {
    change::check_new_target(&args.target)?;
    let payload = args.payload.as_deref().map(|text| payload(io, text)).transpose()?;
    let fields = change::new_definition(args)?;
    Ok(ScheduleDefinition { payload: payload.map(Payload::from).unwrap_or_default(), ..fields })
}

fn specs(args: &DefinitionFlags, zone: &str) -> Vec<Spec> {
    let crons = args.cron.iter().map(|expression| Spec::cron(expression, zone));
    let everies = args.every.iter().map(|every| match args.local_anchor() {
        None => Spec::every(*every),
        Some(start) => Spec::Rule(RuleFields {
            rrule: format!("FREQ=DAILY;INTERVAL={}", every.as_millis() / DAY.unsigned_abs()),
            start,
            time_zone: Some(zone.to_owned()),
            dst_gap: None,
            dst_overlap: None,
        }),
    });
    crons
        .chain(everies)
        .chain(args.at.iter().map(|at| Spec::at(*at)))
        .chain(args.fixed_delay.map(Spec::fixed_delay))
        .collect()
}

fn period(args: &DefinitionFlags, zone: &str) -> Option<Spec> {
    args.period.as_deref().map(|text| text.parse().map_or_else(|_| Spec::cron(text, zone), Spec::every))
}

/// Rejects `--timeout` without `--attempt-timeout`, because it looks like a limit for the job, and is not. Without other
/// flags it is valid, and gets a warning. `stored` is the schedule that is edited, or null.
pub(super) fn check_timeout(
    args: &DefinitionFlags,
    timeout: Option<Span>,
    stored: &Value,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let Some(limit) = timeout.filter(|_| args.target.attempt_timeout.is_none()) else { return Ok(()) };
    let flag = if change::has_attempt_timeout(&args.target, &stored["target"]) {
        "--attempt-timeout"
    } else {
        "--deadline"
    };
    let (detail, hint) = (
        "--timeout does not limit the job",
        format!("limit the job with {flag} {limit}, or this request with --request-timeout {limit}"),
    );
    if args.is_empty() {
        io.warn(&format!("{detail}; {hint}"));
        return Ok(());
    }
    Err(CliError::usage(detail, hint))
}

/// Warns if an interval of whole days will not keep the time of day of its anchor on the user's clock.
pub(super) fn warn_of_drift(args: &DefinitionFlags, name: &str, io: &mut Io<'_>) {
    let Some(anchor) = args.anchor.as_ref().filter(|_| args.counts_days() && args.tz.is_none()) else {
        return;
    };
    let (first, zone) = (anchor.next_in(None), &io.zone);
    let offset = |weeks: u64| {
        let at = first + Span::from_secs(weeks * 7 * 86_400);
        wall_clock(at, zone).map(|wall| wall - at.as_millis())
    };
    if (1..=52).any(|weeks| offset(weeks) != offset(0)) {
        io.warn(&format!(
            "{name}: a day of an interval has 24 hours, so the job's local time shifts when the clocks change for daylight \
             saving; add --tz {zone} to keep it"
        ));
    }
}

/// Warns if the stored schedule rules out `--retry`.
pub(super) fn warn_of_unused_retry(args: &DefinitionFlags, name: &str, stored: &Value, io: &mut Io<'_>) {
    if args.policy.retry.is_some_and(|attempts| attempts > 1) && stored["delivery"] == "at_most_once" {
        let message = "with at_most_once, a failed run is not retried; set --delivery at_least_once".into();
        print_warnings(io, name, [&Warning { code: "no_effect".into(), pointer: "/retry".into(), message }]);
    }
}

/// Warns about exit codes that an edit has kept, where the same flags of `schedule create` would give others.
pub(super) fn warn_of_kept_codes(args: &DefinitionFlags, name: &str, stored: &Value, io: &mut Io<'_>) {
    let Some(command) = stored["target"].get("command") else { return };
    let DefinitionFlags { policy, target, .. } = args;
    let wants_retries = policy.retry.is_some_and(|attempts| attempts > 1);
    if wants_retries && policy.retry_on.is_none() && stored["retry_on"].is_array() {
        let codes = &stored["retry_on"];
        io.warn(&format!(
            "{name}: only the exit codes {codes} are retried; --retry-on any retries every failure"
        ));
    }
    let has_new_command = target.command.is_some() || !target.words.is_empty();
    if has_new_command && target.success_codes.is_empty() && command["success_codes"].is_array() {
        let codes = &command["success_codes"];
        io.warn(&format!(
            "{name}: the exit codes {codes} still count as a success; --success-codes 0 removes them"
        ));
    }
}

fn exclusions(args: &DefinitionFlags, zone: &str) -> Vec<Exclusion> {
    let calendars = args.exclude_calendar.iter().map(|name| json!({ "calendar": name }));
    let weekends = args.exclude_weekends.then(|| json!({ "cron": "* * * * SAT,SUN", "time_zone": zone }));
    calendars.chain(weekends).filter_map(|exclusion| serde_json::from_value(exclusion).ok()).collect()
}

fn follow_ups(texts: &[String]) -> Option<Action> {
    let mut all: Vec<Action> = texts.iter().map(|text| follow_up(text)).collect();
    if all.len() > 1 { Some(Action { all: Some(all), ..Action::default() }) } else { all.pop() }
}

/// Returns the follow-up for a URL or the name of a schedule.
fn follow_up(text: &str) -> Action {
    if text.contains("://") {
        Action { webhook: Some(Webhook::new(text)), ..Action::default() }
    } else {
        Action { schedule: Some(text.to_owned()), ..Action::default() }
    }
}

/// Returns a command line that is split into the same words again.
fn command_line(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}
