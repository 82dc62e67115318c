//! Arguments of `campanile schedule create`.

use campanile_core::definition::{Overlap, ScheduleName};
use campanile_core::time::{Span, Timestamp};
use clap::{ArgGroup, Args};

use crate::args::{name, pair, segment, span, timestamp};
use campanile_api::policy::{AnyCode, RetryOnCodes};
use campanile_api::size::ByteSize;

const HELP: &str = "A worker (`campanile worker`) must be running to run commands.";

/// Arguments of `campanile schedule create`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
#[command(group = ArgGroup::new("when").required(true).multiple(true).args(["cron", "every", "at", "manual", "after"]))]
#[command(group = ArgGroup::new("patterns").multiple(true).args(["cron", "period"]))]
pub(crate) struct CreateArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = name)]
    pub(super) name: ScheduleName,
    /// Time limit for this request; the job has --attempt-timeout [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = span, display_order = 100)]
    pub(super) request_timeout: Option<Span>,
    /// Cron pattern with five fields, or six with seconds first; repeat it for several
    #[arg(long, value_name = "PATTERN")]
    pub(super) cron: Vec<String>,
    /// Time zone of the patterns, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", default_value = "UTC", requires = "patterns")]
    pub(super) tz: String,
    /// Interval between runs, aligned to the Unix epoch
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(super) every: Vec<Span>,
    /// A single time, such as '2026-12-24 18:00' or +2h
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    pub(super) at: Vec<Timestamp>,
    /// Run only when triggered, by timers, or after another schedule
    #[arg(long, conflicts_with_all = ["cron", "every", "at"])]
    pub(super) manual: bool,
    /// Run once a day, when these schedules have all succeeded
    #[arg(long, value_name = "SCHEDULES", value_delimiter = ',', conflicts_with_all = ["cron", "every", "at", "manual"])]
    pub(super) after: Vec<String>,
    /// Period of --after in place of the day: a duration, or a cron pattern for its start
    #[arg(long, value_name = "DURATION|PATTERN", requires = "after")]
    pub(super) period: Option<String>,
    /// Wait for the first success of each schedule of --after in the period, or for its last time [default: first]
    #[arg(long, value_name = "WHICH", value_parser = ["first", "last"], requires = "after")]
    pub(super) wait_for: Option<String>,
    /// Calendar on whose days the schedule does not run; repeat it for several
    #[arg(long, value_name = "CALENDAR", value_parser = segment)]
    pub(super) exclude_calendar: Vec<String>,
    /// Do not run on Saturdays and Sundays
    #[arg(long)]
    pub(super) exclude_weekends: bool,
    /// What happens to an excluded time [default: drop]
    #[arg(long, value_name = "RULE", value_parser = ["drop", "next_day", "previous_day"])]
    pub(super) if_excluded: Option<String>,
    /// Payload of each firing: JSON, or @FILE. Commands get it on standard input
    #[arg(long, value_name = "JSON")]
    pub(super) payload: Option<String>,
    /// Label of the schedule; repeat it for several
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(super) label: Vec<(String, String)>,
    /// Description of the schedule
    #[arg(long, value_name = "TEXT")]
    pub(super) description: Option<String>,
    /// Create the schedule paused; `schedule resume` starts it
    #[arg(long)]
    pub(super) paused: bool,
    /// What happens after the last scheduled time. A schedule is not deleted while it has a dead letter [default: keep]
    #[arg(long, value_name = "CHOICE", value_parser = ["keep", "delete"])]
    pub(super) after_completion: Option<String>,
    /// Print the definition instead of sending it
    #[arg(long)]
    pub(super) print: bool,
    /// The command, webhook or queue.
    #[command(flatten, next_help_heading = "What to run")]
    pub(super) target: TargetArgs,
    /// The policies.
    #[command(flatten, next_help_heading = "Failures, delays and overlaps")]
    pub(super) policy: PolicyArgs,
}

/// Flags of which at least one is required.
const TARGETS: [&str; 6] = ["command", "words", "url", "queue", "ping", "backup_to"];
/// Flags that have no effect on a ping or a backup.
const NO_JOB: [&str; 11] = [
    "command",
    "words",
    "url",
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
const NO_WEBHOOK: [&str; 3] = ["command", "words", "queue"];

/// Flags that set the target of a schedule.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("where").required(true).multiple(true).args(TARGETS))]
#[command(group = ArgGroup::new("program").args(["command", "words"]))]
#[command(group = ArgGroup::new("timed").multiple(true).args(["command", "words", "url", "backup_to"]))]
pub(crate) struct TargetArgs {
    /// Command line that a worker runs in a shell
    #[arg(long, value_name = "LINE")]
    pub(super) command: Option<String>,
    /// Command that a worker runs without a shell
    #[arg(last = true, value_name = "CMD")]
    pub(super) words: Vec<String>,
    /// URL of the webhook to call
    #[arg(long, value_name = "URL", conflicts_with_all = NO_WEBHOOK)]
    pub(super) url: Option<String>,
    /// Queue of the workers that run the command [default: `default`]. Without a command, the workers of the
    /// queue decide what to run
    #[arg(long, value_name = "QUEUE", value_parser = segment)]
    pub(super) queue: Option<String>,
    /// Run nothing, and expect a request at the URL of `schedule ping-url` within this time, such as 15m
    #[arg(long, value_name = "GRACE", value_parser = span, conflicts_with_all = NO_JOB, conflicts_with = "backup_to")]
    pub(super) ping: Option<Span>,
    /// Write a backup of the cluster to this directory of a node, or to s3://bucket/prefix
    #[arg(long, value_name = "PLACE", conflicts_with_all = NO_JOB)]
    pub(super) backup_to: Option<String>,
    /// Number of backups that stay [default: 7]
    #[arg(long, value_name = "N", requires = "backup_to")]
    pub(super) keep: Option<u32>,
    /// Function of the queue's workers that runs the firings [default: the name of the schedule selects it]
    #[arg(long, value_name = "NAME", value_parser = segment, conflicts_with_all = ["command", "words", "url"])]
    pub(super) handler: Option<String>,
    /// Priority in the queue, -100 to 100; higher priorities are leased first
    #[arg(long, value_name = "N", conflicts_with = "url", allow_hyphen_values = true)]
    pub(super) priority: Option<i8>,
    /// Label that a worker must have, such as gpu=yes; repeat it for several
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "url")]
    pub(super) worker_label: Vec<(String, String)>,
    /// Run on each worker of the queue, instead of one of them
    #[arg(long, conflicts_with = "url")]
    pub(super) every_worker: bool,
    /// User that runs the command; the worker must allow it [default: the user of the worker]
    #[arg(long, value_name = "NAME", requires = "program")]
    pub(super) user: Option<String>,
    /// Directory in which the command runs [default: home directory of --user, or directory of the worker]
    #[arg(long, value_name = "DIR", requires = "program")]
    pub(super) working_dir: Option<String>,
    /// Environment variable of the command; repeat it for several
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair, requires = "program")]
    pub(super) env: Vec<(String, String)>,
    /// Environment variable that gets the value of a secret; repeat it for several
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "program")]
    pub(super) secret_env: Vec<(String, String)>,
    /// File on the machine of the worker with further variables, read as by systemd; `-` before it makes it
    /// optional; repeat it for several
    #[arg(long, value_name = "PATH", requires = "program", allow_hyphen_values = true)]
    pub(super) env_file: Vec<String>,
    /// Standard input of the command [default: the payload]
    #[arg(long, value_name = "TEXT", requires = "program")]
    pub(super) stdin: Option<String>,
    /// Time limit for one attempt [default: 30s for webhooks, 15m for backups, none for commands]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "timed")]
    pub(super) attempt_timeout: Option<Span>,
    /// Memory limit for all processes of an attempt together, such as 512MiB [default: no limit]
    #[arg(long, value_name = "SIZE", requires = "program")]
    pub(super) max_memory: Option<ByteSize>,
    /// Limit for the processor time of all processes of an attempt together [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "program")]
    pub(super) max_cpu_time: Option<Span>,
    /// Exit codes that count as a success besides 0, such as 1,24
    #[arg(long, value_name = "CODES", value_delimiter = ',', requires = "program")]
    pub(super) success_codes: Vec<u8>,
    /// HTTP method of the webhook [default: POST]
    #[arg(long, value_name = "METHOD", conflicts_with_all = NO_WEBHOOK)]
    pub(super) method: Option<String>,
    /// HTTP header of the webhook, as `name: value`
    #[arg(long, value_name = "HEADER", value_parser = header, conflicts_with_all = NO_WEBHOOK)]
    pub(super) header: Vec<(String, String)>,
    /// HTTP header that gets the value of a secret; repeat it for several
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "url")]
    pub(super) secret_header: Vec<(String, String)>,
    /// Media type of the body of the webhook; a payload that is a JSON string is then sent without its quotes
    #[arg(long, value_name = "TYPE", conflicts_with_all = NO_WEBHOOK)]
    pub(super) content_type: Option<String>,
}

/// Flags that set the policies of a schedule.
#[derive(Debug, Args)]
pub(crate) struct PolicyArgs {
    /// With at_most_once, a firing never starts again, not after a failure and not if its worker is lost
    /// [default: at_least_once]
    #[arg(long, value_name = "MODE", value_parser = ["at_least_once", "at_most_once"])]
    pub(super) delivery: Option<String>,
    /// Maximum number of attempts. It also retries every failure of a command, unless --retry-on is set
    /// [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) retry: Option<u32>,
    /// Exit codes after which a command is retried: `any`, or a list such as 1,75 [default: 75, or any with
    /// --retry]
    #[arg(long, value_name = "any|CODES", value_parser = retry_on, conflicts_with = "url")]
    pub(super) retry_on: Option<RetryOnCodes>,
    /// Time after which an unfinished firing ends, with its waits and retries: a duration or `unlimited`
    #[arg(long, value_name = "DURATION", value_parser = deadline)]
    pub(super) deadline: Option<String>,
    /// Missed times to run after an outage, however old they are [default: all of the last minute]
    #[arg(long, value_name = "MODE", value_parser = ["all", "latest", "none"])]
    pub(super) catch_up: Option<String>,
    /// Maximum random delay of each firing: a duration or `auto`
    #[arg(long, value_name = "DURATION", value_parser = jitter)]
    pub(super) jitter: Option<String>,
    /// What to do if the previous firing is still running
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    pub(super) overlap: Option<String>,
    /// Schedules with the same key count as one for --overlap
    #[arg(long, value_name = "KEY")]
    pub(super) concurrency_key: Option<String>,
    /// Schedule to trigger, or URL to call, after a firing has failed; repeat it for several
    #[arg(long, value_name = "SCHEDULE|URL")]
    pub(super) on_failure: Vec<String>,
    /// Schedule to trigger, or URL to call, after a firing has succeeded; repeat it for several
    #[arg(long, value_name = "SCHEDULE|URL")]
    pub(super) on_success: Vec<String>,
    /// Report an attempt that takes longer, without stopping it
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(super) expect_duration: Option<Span>,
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
