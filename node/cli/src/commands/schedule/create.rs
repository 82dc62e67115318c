//! `campanile schedule create`: creates a schedule from flags.

use campanile_api::action::Action;
use campanile_api::backup::Backup;
use campanile_api::command::{Command, DEFAULT_QUEUE};
use campanile_api::definition::ScheduleDefinition;
use campanile_api::exclusion::Exclusion;
use campanile_api::payload::Payload;
use campanile_api::ping::Ping;
use campanile_api::policy::{AnyCode, CatchUpFields, RetryFields, RetryOnCodes};
use campanile_api::size::ByteSize;
use campanile_api::spec::Spec;
use campanile_api::target::{QueueTarget, Target};
use campanile_api::time::DurationText;
use campanile_api::webhook::Webhook;
use campanile_client::draft::NewSchedule;
use campanile_client::{ApiRequest, Client, Error, Precondition};
use campanile_core::definition::{DeliverTo, Overlap, ScheduleName};
use campanile_core::time::{Span, Timestamp};
use clap::{ArgGroup, Args};
use serde_json::json;

use crate::connection::response::{Summary, typed};
use crate::input::args::{Connect, name, pair, segment, span};
use crate::input::files::payload;
use crate::input::time_args::timestamp;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_one, print_typed, print_warnings};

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
    request_timeout: Option<Span>,
    /// Cron pattern with five fields, or six with seconds first; repeat it for several
    #[arg(long, value_name = "PATTERN")]
    cron: Vec<String>,
    /// Time zone of the patterns, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", default_value = "UTC", requires = "patterns")]
    tz: String,
    /// Interval between runs, aligned to the Unix epoch
    #[arg(long, value_name = "DURATION", value_parser = span)]
    every: Vec<Span>,
    /// A single time, such as '2026-12-24 18:00' or +2h
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    at: Vec<Timestamp>,
    /// Run only when triggered, by timers, or after another schedule
    #[arg(long, conflicts_with_all = ["cron", "every", "at"])]
    manual: bool,
    /// Run once a day, when these schedules have all succeeded
    #[arg(long, value_name = "SCHEDULES", value_delimiter = ',', conflicts_with_all = ["cron", "every", "at", "manual"])]
    after: Vec<String>,
    /// Period of --after in place of the day: a duration, or a cron pattern for its start
    #[arg(long, value_name = "DURATION|PATTERN", requires = "after")]
    period: Option<String>,
    /// Wait for the first success of each schedule of --after in the period, or for its last time [default: first]
    #[arg(long, value_name = "WHICH", value_parser = ["first", "last"], requires = "after")]
    wait_for: Option<String>,
    /// Calendar on whose days the schedule does not run; repeat it for several
    #[arg(long, value_name = "CALENDAR", value_parser = segment)]
    exclude_calendar: Vec<String>,
    /// Do not run on Saturdays and Sundays
    #[arg(long)]
    exclude_weekends: bool,
    /// What happens to an excluded time [default: drop]
    #[arg(long, value_name = "RULE", value_parser = ["drop", "next_day", "previous_day"])]
    if_excluded: Option<String>,
    /// Payload of each firing: JSON, or @FILE. Commands get it on standard input
    #[arg(long, value_name = "JSON")]
    pub(super) payload: Option<String>,
    /// Label of the schedule; repeat it for several
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(super) label: Vec<(String, String)>,
    /// Description of the schedule
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Create the schedule paused; `schedule resume` starts it
    #[arg(long)]
    paused: bool,
    /// What happens after the last scheduled time. A schedule is not deleted while it has a dead letter [default: keep]
    #[arg(long, value_name = "CHOICE", value_parser = ["keep", "delete"])]
    after_completion: Option<String>,
    /// Print the definition instead of sending it
    #[arg(long)]
    print: bool,
    #[command(flatten, next_help_heading = "What to run")]
    target: TargetArgs,
    #[command(flatten, next_help_heading = "Failures, delays and overlaps")]
    policy: PolicyArgs,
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
struct TargetArgs {
    /// Command line that a worker runs in a shell
    #[arg(long, value_name = "LINE")]
    command: Option<String>,
    /// Command that a worker runs without a shell
    #[arg(last = true, value_name = "CMD")]
    words: Vec<String>,
    /// URL of the webhook to call
    #[arg(long, value_name = "URL", conflicts_with_all = NO_WEBHOOK)]
    url: Option<String>,
    /// Queue of the workers that run the command [default: `default`]. Without a command, the workers of the
    /// queue decide what to run
    #[arg(long, value_name = "QUEUE", value_parser = segment)]
    queue: Option<String>,
    /// Run nothing, and expect a request at the URL of `schedule ping-url` within this time, such as 15m
    #[arg(long, value_name = "GRACE", value_parser = span, conflicts_with_all = NO_JOB, conflicts_with = "backup_to")]
    ping: Option<Span>,
    /// Write a backup of the cluster to this directory of a node, or to s3://bucket/prefix
    #[arg(long, value_name = "PLACE", conflicts_with_all = NO_JOB)]
    backup_to: Option<String>,
    /// Number of backups that stay [default: 7]
    #[arg(long, value_name = "N", requires = "backup_to")]
    keep: Option<u32>,
    /// Function of the queue's workers that runs the firings [default: the name of the schedule selects it]
    #[arg(long, value_name = "NAME", value_parser = segment, conflicts_with_all = ["command", "words", "url"])]
    handler: Option<String>,
    /// Priority in the queue, -100 to 100; higher priorities are leased first
    #[arg(long, value_name = "N", conflicts_with = "url", allow_hyphen_values = true)]
    priority: Option<i8>,
    /// Label that a worker must have, such as gpu=yes; repeat it for several
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "url")]
    worker_label: Vec<(String, String)>,
    /// Run on each worker of the queue, instead of one of them
    #[arg(long, conflicts_with = "url")]
    every_worker: bool,
    /// User that runs the command; the worker must allow it [default: the user of the worker]
    #[arg(long, value_name = "NAME", requires = "program")]
    user: Option<String>,
    /// Directory in which the command runs [default: home directory of --user, or directory of the worker]
    #[arg(long, value_name = "DIR", requires = "program")]
    working_dir: Option<String>,
    /// Environment variable of the command; repeat it for several
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair, requires = "program")]
    env: Vec<(String, String)>,
    /// Environment variable that gets the value of a secret; repeat it for several
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "program")]
    secret_env: Vec<(String, String)>,
    /// File on the machine of the worker with further variables, read as by systemd; `-` before it makes it
    /// optional; repeat it for several
    #[arg(long, value_name = "PATH", requires = "program", allow_hyphen_values = true)]
    env_file: Vec<String>,
    /// Standard input of the command [default: the payload]
    #[arg(long, value_name = "TEXT", requires = "program")]
    stdin: Option<String>,
    /// Time limit for one attempt [default: 30s for webhooks, 15m for backups, none for commands]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "timed")]
    attempt_timeout: Option<Span>,
    /// Memory limit for all processes of an attempt together, such as 512MiB [default: no limit]
    #[arg(long, value_name = "SIZE", requires = "program")]
    max_memory: Option<ByteSize>,
    /// Limit for the processor time of all processes of an attempt together [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = span, requires = "program")]
    max_cpu_time: Option<Span>,
    /// Exit codes that count as a success besides 0, such as 1,24
    #[arg(long, value_name = "CODES", value_delimiter = ',', requires = "program")]
    success_codes: Vec<u8>,
    /// HTTP method of the webhook [default: POST]
    #[arg(long, value_name = "METHOD", conflicts_with_all = NO_WEBHOOK)]
    method: Option<String>,
    /// HTTP header of the webhook, as `name: value`
    #[arg(long, value_name = "HEADER", value_parser = header, conflicts_with_all = NO_WEBHOOK)]
    header: Vec<(String, String)>,
    /// HTTP header that gets the value of a secret; repeat it for several
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair, requires = "url")]
    secret_header: Vec<(String, String)>,
    /// Media type of the body of the webhook; a payload that is a JSON string is then sent without its quotes
    #[arg(long, value_name = "TYPE", conflicts_with_all = NO_WEBHOOK)]
    content_type: Option<String>,
}

/// Flags that set the policies of a schedule.
#[derive(Debug, Args)]
struct PolicyArgs {
    /// With at_most_once, a firing never starts again, not after a failure and not if its worker is lost
    /// [default: at_least_once]
    #[arg(long, value_name = "MODE", value_parser = ["at_least_once", "at_most_once"])]
    delivery: Option<String>,
    /// Maximum number of attempts. It also retries every failure of a command, unless --retry-on is set
    /// [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    retry: Option<u32>,
    /// Exit codes after which a command is retried: `any`, or a list such as 1,75 [default: 75, or any with
    /// --retry]
    #[arg(long, value_name = "any|CODES", value_parser = retry_on, conflicts_with = "url")]
    retry_on: Option<RetryOnCodes>,
    /// Time after which an unfinished firing ends, with its waits and retries: a duration or `unlimited`
    #[arg(long, value_name = "DURATION", value_parser = deadline)]
    deadline: Option<String>,
    /// Missed times to run after an outage, however old they are [default: all of the last minute]
    #[arg(long, value_name = "MODE", value_parser = ["all", "latest", "none"])]
    catch_up: Option<String>,
    /// Maximum random delay of each firing: a duration or `auto`
    #[arg(long, value_name = "DURATION", value_parser = jitter)]
    jitter: Option<String>,
    /// What to do if the previous firing is still running
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    overlap: Option<String>,
    /// Schedules with the same key count as one for --overlap
    #[arg(long, value_name = "KEY")]
    concurrency_key: Option<String>,
    /// Schedule to trigger, or URL to call, after a firing has failed; repeat it for several
    #[arg(long, value_name = "SCHEDULE|URL")]
    on_failure: Vec<String>,
    /// Schedule to trigger, or URL to call, after a firing has succeeded; repeat it for several
    #[arg(long, value_name = "SCHEDULE|URL")]
    on_success: Vec<String>,
    /// Report an attempt that takes longer, without stopping it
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

pub(super) async fn run(
    client: &Client,
    args: &CreateArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let draft = draft(args, io)?;
    if args.print {
        return print(io, format, &draft);
    }
    let request = ApiRequest::put(draft.path(), draft.to_json()).precondition(Precondition::Absent);
    let response = client.send(&request).await.map_err(|error| explain_conflict(&args.name, error))?;
    print_typed(io, format, &response.body, args.name.as_str(), |io, schedule: Summary| {
        writeln!(io.out, "created {}", args.name)?;
        if let Some(next) = schedule.status.next.first() {
            io.message(&format!("next run {next}"));
        }
        Ok(())
    })?;
    print_warnings(io, args.name.as_str(), &typed::<Summary>(response.body)?.into_warnings());
    Ok(())
}

fn explain_conflict(name: &ScheduleName, error: Error) -> CliError {
    match error {
        Error::Problem(problem) if problem.code == "already_exists" => CliError::Input {
            exit: ExitStatus::Conflict,
            detail: format!("{name} already exists"),
            hint: "`campanile schedule put -f FILE` replaces it".into(),
        },
        other => other.into(),
    }
}

fn print(io: &mut Io<'_>, format: Format, draft: &NewSchedule) -> Result<(), CliError> {
    // A definition has no table view. Print YAML, which `schedule put` accepts.
    let format = if format == Format::Table { Format::Yaml } else { format };
    print_one(io, format, &draft.to_json(), draft.name.name(), |io, value| {
        Ok(write!(io.out, "{}", ordered::yaml(value)?)?)
    })
}

fn draft(args: &CreateArgs, io: &mut Io<'_>) -> Result<NewSchedule, CliError> {
    let crons = args.cron.iter().map(|pattern| Spec::cron(pattern, &args.tz));
    let everies = args.every.iter().map(|every| Spec::every(*every));
    let ats = args.at.iter().map(|at| Spec::at(*at));
    let payload = args.payload.as_deref().map(|text| payload(io, text)).transpose()?;
    let policy = &args.policy;
    let definition = ScheduleDefinition {
        description: args.description.clone().unwrap_or_default(),
        labels: args.label.iter().cloned().collect(),
        paused: args.paused,
        after_completion: args.after_completion.clone(),
        specs: crons.chain(everies).chain(ats).collect(),
        target: target(&args.target),
        payload: payload.map(Payload::from).unwrap_or_default(),
        overlap: policy.overlap.clone(),
        concurrency_key: policy.concurrency_key.clone(),
        catch_up: policy.catch_up.as_deref().map(catch_up),
        delivery: policy.delivery.clone(),
        jitter: policy.jitter.clone(),
        deadline: policy.deadline.clone(),
        retry: policy.retry.map(|max_attempts| RetryFields { max_attempts, ..RetryFields::default() }),
        retry_on: policy.retry_on.clone(),
        on_failure: follow_ups(&policy.on_failure),
        on_success: follow_ups(&policy.on_success),
        expect_duration: policy.expect_duration.map(DurationText),
        after: args.after.clone(),
        wait_for: args.wait_for.clone(),
        period: args
            .period
            .as_deref()
            .map(|text| text.parse().map_or_else(|_| Spec::cron(text, &args.tz), Spec::every)),
        exclude: exclusions(args),
        if_excluded: args.if_excluded.clone(),
        ..ScheduleDefinition::default()
    };
    Ok(NewSchedule { name: args.name.clone(), definition })
}

/// Returns the timeout of the request. Rejects `--timeout` without `--attempt-timeout`, because it looks like a limit
/// for the job, and is not.
pub(super) fn request_timeout(args: &CreateArgs, connect: &Connect) -> Result<Span, CliError> {
    let limit = connect.timeout;
    if connect.given.timeout && args.target.attempt_timeout.is_none() {
        let Target { queue, ping, .. } = target(&args.target);
        let flag = if queue.is_some() || ping.is_some() { "--deadline" } else { "--attempt-timeout" };
        let hint =
            format!("limit the job with {flag} {limit}, or this request with --request-timeout {limit}");
        return Err(CliError::usage("--timeout does not limit the job", hint));
    }
    Ok(args.request_timeout.unwrap_or(limit))
}

fn target(args: &TargetArgs) -> Target {
    let timeout = args.attempt_timeout.map(DurationText);
    let priority = args.priority.unwrap_or_default();
    if let Some(grace) = args.ping {
        return Target { ping: Some(Ping { grace: Some(DurationText(grace)) }), ..Target::default() };
    }
    if let Some(to) = args.backup_to.clone() {
        return Target { backup: Some(Backup { to, keep: args.keep, timeout }), ..Target::default() };
    }
    if let Some(url) = &args.url {
        let secret_headers = args.secret_header.iter().cloned().collect();
        let headers = args.header.iter().cloned().collect();
        let (method, content_type) = (args.method.clone(), args.content_type.clone());
        return Webhook { method, headers, secret_headers, timeout, content_type, ..Webhook::new(url) }
            .into();
    }
    let queue = args.queue.clone().unwrap_or_else(|| DEFAULT_QUEUE.to_owned());
    let worker_labels = args.worker_label.iter().cloned().collect();
    let deliver = if args.every_worker { DeliverTo::EveryWorker } else { DeliverTo::OneWorker };
    let (run, shell) = match &args.command {
        Some(line) => (line.clone(), true),
        None if args.words.is_empty() => {
            let handler = args.handler.clone();
            return QueueTarget {
                name: queue,
                priority,
                worker_labels,
                deliver,
                handler,
                ..QueueTarget::default()
            }
            .into();
        }
        None => (command_line(&args.words), false),
    };
    let command = Command {
        run,
        shell,
        systemd: false,
        stdin: args.stdin.clone().unwrap_or_default(),
        env: args.env.iter().cloned().collect(),
        secret_env: args.secret_env.iter().cloned().collect(),
        env_file: args.env_file.clone(),
        user: args.user.clone(),
        working_dir: args.working_dir.clone(),
        timeout,
        max_memory: args.max_memory,
        max_cpu_time: args.max_cpu_time.map(DurationText),
        success_codes: args.success_codes.clone(),
        queue,
        priority,
        worker_labels,
        deliver,
    };
    command.into()
}

/// Returns the rule for missed times. It has no time limit, unlike the default of the API.
fn catch_up(mode: &str) -> CatchUpFields {
    let window = if mode == "none" { "" } else { "unlimited" };
    CatchUpFields { mode: mode.to_owned(), window: window.to_owned(), in_queue: false }
}

fn exclusions(args: &CreateArgs) -> Vec<Exclusion> {
    let calendars = args.exclude_calendar.iter().map(|name| json!({ "calendar": name }));
    let weekends = args.exclude_weekends.then(|| json!({ "cron": "* * * * SAT,SUN", "time_zone": args.tz }));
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

/// Returns a text that a shell reads as this one word.
pub(crate) fn quote(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"%+,-./:=@_".contains(&byte);
    match !word.is_empty() && word.bytes().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::ffi::OsString;

    use campanile_api::command::split_words;
    use serde_json::Value;

    use super::*;
    use crate::commands;

    /// Returns the definition that `create` prints for these flags, or the error.
    fn definition(flags: &[&str]) -> Result<Value, String> {
        let start = ["campanile", "schedule", "create", "a", "--every", "1h", "--print", "-o", "json"];
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io {
            out: &mut out,
            err: &mut err,
            input: &mut std::io::empty(),
            terminal: false,
            columns: None,
            color: false,
            now: Timestamp::EPOCH,
            zone: "UTC".into(),
        };
        commands::run(start.iter().chain(flags).map(OsString::from), &mut io);
        serde_json::from_slice(&out).map_err(|_| String::from_utf8(err).unwrap())
    }

    #[test]
    fn a_command_line_runs_in_a_shell_and_words_run_without_one() {
        let line = definition(&["--command", "date | wc"]).unwrap();
        assert_eq!(line["target"], json!({"command": {"run": "date | wc", "queue": "default"}}));
        let words = ["sh", "-c", "echo 'a  b' \"$HOME\"", "", "#x", "a\\b", "x=1"];
        let given = definition(&[["--queue", "night", "--"].as_slice(), &words].concat()).unwrap();
        let command = &given["target"]["command"];
        assert_eq!((&command["shell"], &command["queue"]), (&json!(false), &json!("night")));
        assert_eq!(split_words(command["run"].as_str().unwrap()).unwrap(), words);
    }

    #[test]
    fn flags_set_the_fields_of_a_command() {
        let flags = "--command x --user app --working-dir /srv --env A=1 --env B= --stdin hi \
            --attempt-timeout 2h --priority -5 --max-memory 512MiB --max-cpu-time 90s";
        let given = definition(&flags.split_whitespace().collect::<Vec<_>>()).unwrap();
        let expected = json!({
            "run": "x", "stdin": "hi", "env": {"A": "1", "B": ""}, "user": "app", "working_dir": "/srv",
            "timeout": "2h", "queue": "default", "priority": -5, "max_memory": "512MiB", "max_cpu_time": "1m30s",
        });
        assert_eq!(given["target"]["command"], expected);
    }

    #[test]
    fn flags_set_the_policies() {
        let flags = "--command x --retry 3 --retry-on 1,75 --deadline 90m --catch-up latest --jitter auto \
            --overlap skip --concurrency-key db --on-failure ops/clean-up";
        let mut given = definition(&flags.split_whitespace().collect::<Vec<_>>()).unwrap();
        for field in ["namespace", "name", "specs", "target"] {
            given.as_object_mut().unwrap().remove(field);
        }
        let expected = json!({
            "retry": {"max_attempts": 3}, "retry_on": [1, 75], "deadline": "1h30m", "jitter": "auto",
            "catch_up": {"mode": "latest", "window": "unlimited"}, "overlap": "skip", "concurrency_key": "db",
            "on_failure": {"schedule": "ops/clean-up"},
        });
        assert_eq!(given, expected);
        let called =
            definition(&["--queue", "q", "--on-failure", "https://h/x", "--retry-on", "any"]).unwrap();
        assert_eq!(called["on_failure"], json!({"webhook": {"url": "https://h/x"}}));
        assert_eq!(called["retry_on"], "any");
        let once = definition(&["--command", "x", "--delivery", "at_most_once"]).unwrap();
        assert_eq!(once["delivery"], "at_most_once");
    }

    #[test]
    fn flags_for_another_target_are_rejected() {
        for (flags, expected) in [
            ("", "required arguments were not provided"),
            ("--url http://h --command x", "cannot be used with"),
            ("--command x -- y", "cannot be used with"),
            ("--url http://h --queue q", "cannot be used with"),
            ("--command x --handler h", "cannot be used with"),
            ("--url http://h --handler h", "cannot be used with"),
            ("--queue q --method GET", "cannot be used with"),
            ("--url http://h --env A=1", "required arguments were not provided"),
            ("--queue q --attempt-timeout 5s", "required arguments were not provided"),
            ("--url http://h --retry-on any", "cannot be used with"),
            ("--command x --retry-on 0", "exit codes between 1 and 255"),
            ("--url http://h --max-memory 1GB", "required arguments were not provided"),
            ("--queue q --max-cpu-time 1m", "required arguments were not provided"),
            ("--command x --max-memory 512", "a whole number with a unit"),
            ("--command x --delivery once", "at_most_once"),
            ("--command x --deadline never", "or `unlimited`"),
        ] {
            let error = definition(&flags.split_whitespace().collect::<Vec<_>>()).unwrap_err();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
