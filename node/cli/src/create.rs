//! `campanile schedule create`: creates a schedule from flags.

mod args;

use campanile_core::definition::{DeliverTo, ScheduleName};

use super::Io;
use super::args::{Connect, Format};
use super::connection::{payload, print_one, print_typed, print_warnings, typed};
use super::error::{CliError, ExitStatus};
use super::ordered;
use super::summary::Summary;
use campanile_api::action::Action;
use campanile_api::backup::Backup;
use campanile_api::command::{Command, DEFAULT_QUEUE};
use campanile_api::definition::ScheduleDefinition;
use campanile_api::exclusion::Exclusion;
use campanile_api::payload::Payload;
use campanile_api::ping::Ping;
use campanile_api::policy::{CatchUpFields, RetryFields};
use campanile_api::spec::Spec;
use campanile_api::target::{QueueTarget, Target};
use campanile_api::time::DurationText;
use campanile_api::webhook::Webhook;
use campanile_client::draft::NewSchedule;
use campanile_client::{ApiRequest, Client, Error, Precondition};
use campanile_core::time::Span;
use serde_json::json;

pub(super) use args::CreateArgs;
use args::TargetArgs;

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
    let call = ApiRequest::put(draft.path(), draft.to_json()).precondition(Precondition::Absent);
    let response = client.send(&call).await.map_err(|error| exists(&args.name, error))?;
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

fn exists(name: &ScheduleName, error: Error) -> CliError {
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

/// Returns the time limit of the request. Refuses `--timeout` where a reader would take it for the limit of the job.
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
pub(super) fn quote(word: &str) -> String {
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

    use super::*;
    use campanile_api::command::split_words;
    use campanile_core::time::Timestamp;
    use serde_json::{Value, json};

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
        crate::run(start.iter().chain(flags).map(OsString::from), &mut io);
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
