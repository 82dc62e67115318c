//! `campanile schedule create`: creates a schedule from flags.

use campanile_api::diff::ScheduleDryRun;
use campanile_api::schedule::Warning;
use campanile_api::spec::CronFields;
use campanile_client::draft::NewSchedule;
use campanile_client::{ApiRequest, Client, Error, Precondition};
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::{Span, Timestamp};
use clap::{ArgGroup, Args};
use serde_json::Value;

use super::flags::{self, DefinitionFlags};
use crate::commands::preview;
use crate::connection::response::{Summary, list_in, read_as};
use crate::input::args::{name, span};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::shown;
use crate::terminal::io::Io;
use crate::terminal::local_time::{DAY, wall_clock};
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_one, print_warnings};

const HELP: &str = "Commands run on workers, so start at least one with `campanile worker`.";

/// Flags of which at least one says when the job runs.
const TIMES: [&str; 6] = ["cron", "every", "at", "fixed_delay", "manual", "after"];
/// Flags of which at least one says what runs.
const TARGETS: [&str; 7] = ["command", "words", "url", "secret_url", "queue", "ping", "backup_to"];

/// Arguments of `campanile schedule create`.
#[derive(Debug, Args)]
#[command(
    override_usage = "campanile schedule create <NAME> <--cron|--every|--at|--fixed-delay|--manual|--after> \
    <--command|--url|--queue|--ping|--backup-to|-- CMD...> [OPTIONS]"
)]
#[command(after_help = HELP)]
#[command(group = ArgGroup::new("when").required(true).multiple(true).args(TIMES))]
#[command(group = ArgGroup::new("where").required(true).multiple(true).args(TARGETS))]
pub(crate) struct CreateArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = name)]
    name: ScheduleName,
    /// Timeout of the API request; to limit the job, use --attempt-timeout [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = span, display_order = 100)]
    pub(super) request_timeout: Option<Span>,
    /// Print the definition as YAML instead of creating the schedule
    #[arg(long, display_order = 100)]
    print: bool,
    #[command(flatten)]
    pub(super) flags: DefinitionFlags,
}

pub(super) async fn run(
    client: &Client,
    args: &CreateArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let draft = NewSchedule { name: args.name.clone(), definition: flags::definition(&args.flags, io)? };
    flags::warn_of_drift(&args.flags, args.name.as_str(), io);
    if args.print {
        return print(io, format, &draft);
    }
    let request = ApiRequest::put(draft.path(), draft.to_json()).precondition(Precondition::Absent);
    let is_backup = draft.to_json().pointer("/target/backup").is_some();
    let missing_folder = if is_backup { check_backup_folder(client, request.clone()).await } else { None };
    let response = client.send(&request).await.map_err(|error| explain_conflict(&args.name, error))?;
    print_stored(io, format, &response.body, "created", &args.name)?;
    print_warnings(io, args.name.as_str(), &missing_folder);
    flags::warn_of_unused_retry(&args.flags, args.name.as_str(), &response.body, io);
    Ok(())
}

/// Returns the warning that the folder of a backup is missing, which only a dry run reports. Errors are left to the
/// write that follows.
async fn check_backup_folder(client: &Client, put: ApiRequest) -> Option<Warning> {
    let response = client.send(&put.query("dry_run", "true")).await.ok()?;
    let ScheduleDryRun { warnings, .. } = read_as(&response.body).ok()?;
    warnings.into_iter().find(|warning| warning.code == "no_such_folder")
}

/// Prints what was `done` to a schedule, when it runs, and its warnings.
pub(super) fn print_stored(
    io: &mut Io<'_>,
    format: Format,
    body: &Value,
    done: &str,
    name: &ScheduleName,
) -> Result<(), CliError> {
    print_one(io, format, body, name.as_str(), |io, body| {
        let Summary { status, .. }: Summary = read_as(body)?;
        writeln!(io.out, "{done} {name}")?;
        let next: Vec<Timestamp> = status.next.iter().map(|at| at.0).collect();
        let local = in_local_time(list_in(body, "specs"), &next, &io.zone);
        io.message(&format!("{}{}", shown(&status.text), local.unwrap_or_default()));
        if let Some(next) = status.next.first() {
            let jitter = preview::jitter(body).map(|jitter| format!(", {jitter}")).unwrap_or_default();
            match body["status"]["freeze"].is_null() {
                true => io.message(&format!("next run {next}{jitter}")),
                false => io.message(&format!("next scheduled time {next}; a freeze holds the schedule")),
            }
        }
        Ok(())
    })?;
    print_warnings(io, name.as_str(), &read_as::<Summary>(body)?.into_warnings());
    Ok(())
}

/// Returns a text such as ` (12:00 your time)` if the clocks of a cron expression and of the user differ.
fn in_local_time(specs: &[Value], next: &[Timestamp], own_zone: &str) -> Option<String> {
    let first = *next.first()?;
    let own = wall_clock(first, own_zone)?;
    let mut zones = specs.iter().filter_map(|spec| read_as::<CronFields>(spec).ok()?.time_zone);
    let zone = zones.find(|zone| wall_clock(first, zone) != Some(own))?;
    let time_of_day = |at: Timestamp| wall_clock(at, &zone).map(|wall| wall.rem_euclid(DAY));
    let which = if next.iter().all(|at| time_of_day(*at) == time_of_day(first)) { "" } else { "next at " };
    let minutes = own.rem_euclid(DAY) / 60_000;
    Some(format!(" ({which}{:02}:{:02} your time)", minutes / 60, minutes % 60))
}

fn explain_conflict(name: &ScheduleName, error: Error) -> CliError {
    match error {
        Error::Problem(problem) if problem.code == "already_exists" => CliError::Input {
            exit: ExitStatus::Conflict,
            detail: format!("{name} already exists"),
            hint: format!("`campanile schedule edit {name}` changes it, and takes the same flags"),
        },
        other => other.into(),
    }
}

fn print(io: &mut Io<'_>, format: Format, draft: &NewSchedule) -> Result<(), CliError> {
    // A definition has no table view. Print YAML, which `schedule apply` accepts.
    let format = if format == Format::Table { Format::Yaml } else { format };
    print_one(io, format, &draft.to_json(), draft.name.name(), |io, value| {
        Ok(write!(io.out, "{}", ordered::yaml(value)?)?)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::ffi::OsString;

    use campanile_api::command::split_words;
    use serde_json::json;

    use super::*;
    use crate::commands;

    /// Returns the definition that `create` prints for these flags, or the error.
    fn definition(flags: &[&str]) -> Result<Value, String> {
        print(&[&["--every", "1h"], flags].concat())
    }

    fn print(flags: &[&str]) -> Result<Value, String> {
        let start = ["campanile", "schedule", "create", "a", "--print", "-o", "json"];
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io {
            out: &mut out,
            err: &mut err,
            input: &mut std::io::empty(),
            terminal: false,
            columns: None,
            wide: false,
            color: false,
            now: Timestamp::EPOCH,
            clock: || Timestamp::EPOCH,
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
            "catch_up": {"mode": "latest"}, "overlap": "skip", "concurrency_key": "db",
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
    fn flags_set_the_other_kinds_of_target() {
        for (flags, expected) in [
            ("--ping 15m", json!({"ping": {"grace": "15m"}})),
            (
                "--backup-to /b --keep 3 --attempt-timeout 1h",
                json!({"backup": {"to": "/b", "keep": 3, "timeout": "1h"}}),
            ),
            (
                "--queue q --handler h --every-worker --worker-label a=b",
                json!({"queue": {"name": "q", "handler": "h", "deliver": "every_worker", "worker_labels": {"a": "b"}}}),
            ),
        ] {
            let given = definition(&flags.split_whitespace().collect::<Vec<_>>()).unwrap();
            assert_eq!(given["target"], expected, "{flags}");
        }
        let none = definition(&["--queue", "q", "--catch-up", "none"]).unwrap();
        assert_eq!(none["catch_up"], json!({"mode": "none"}));
    }

    #[test]
    fn a_time_zone_applies_to_weekends_and_dates() {
        let flags = "--queue q --tz Asia/Tokyo --exclude-weekends --start-at 2027-02-01 --end-at 2027-02-03";
        let given = definition(&flags.split_whitespace().collect::<Vec<_>>()).unwrap();
        assert_eq!(given["exclude"][0]["time_zone"], "Asia/Tokyo");
        assert_eq!(
            [&given["start_at"], &given["end_at"]],
            ["2027-01-31T15:00:00Z", "2027-02-03T14:59:59.999Z"]
        );
        assert!(
            definition(&["--queue", "q", "--tz", "Asia/Tokyo"])
                .unwrap_err()
                .contains("--every 2d --anchor 09:00")
        );
    }

    #[test]
    fn an_anchored_interval_of_days_with_a_time_zone_keeps_its_hour() {
        let given = print(&[
            "--every",
            "2d",
            "--anchor",
            "2027-03-24 09:00",
            "--tz",
            "Europe/Berlin",
            "--queue",
            "q",
        ]);
        let rule = json!({"rrule": "FREQ=DAILY;INTERVAL=2", "start": "2027-03-24T09:00:00", "time_zone": "Europe/Berlin"});
        assert_eq!(given.unwrap()["specs"], json!([rule]));
    }

    #[test]
    fn flags_for_another_target_are_rejected() {
        for (flags, expected) in [
            ("", "required arguments were not provided"),
            ("--url http://h --command x", "cannot be used with"),
            ("--command x -- y", "cannot be used with"),
            ("--url http://h --priority 1", "needs a queue"),
            ("--command x --handler h", "cannot be used with"),
            ("--url http://h --handler h", "cannot be used with"),
            ("--queue q --method GET", "does not apply"),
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
