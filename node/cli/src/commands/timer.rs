//! `campanile timer`: sets, shows and cancels timers. Also `campanile explain NAME --timer KEY`.

use std::collections::BTreeSet;

use campanile_api::problem::Code;
use campanile_api::timer::{FoundTimers, Timer, TimerBatchResult, TimerExplanation, key_error};
use campanile_client::{ApiRequest, Client, Precondition};
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use clap::{ArgGroup, Args, Subcommand};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::explain::ExplainArgs;
use super::firing;
use crate::connection::response::{Verdict, has_code, read_as};
use crate::connection::{connect, path_of, print_list};
use crate::input::args::{self, RemoteArgs};
use crate::input::files::payload;
use crate::input::time_args;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{self, escape_control, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one, print_typed};
use crate::terminal::table::{Column, TablePrinter, TableSpec, pairs};

/// Subcommands of `campanile timer`.
#[derive(Debug, Subcommand)]
pub(super) enum TimerCommand {
    /// Set a timer, which triggers a schedule once; a timer with the same key is replaced
    Set(SetArgs),
    /// Show a pending timer; with only a key, search all schedules, including timers that have fired or were cancelled
    #[command(aliases = ["show", "describe"])]
    Get {
        /// Name of the schedule, or only a key, to search all schedules for it
        #[arg(value_name = "NAME|KEY")]
        name: String,
        /// Key of the timer
        #[arg(value_name = "KEY", value_parser = key_in_path)]
        key: Option<String>,
    },
    /// List the pending timers of a schedule, soonest first
    #[command(visible_alias = "list")]
    Ls {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = args::name)]
        name: ScheduleName,
        /// Only timers whose key starts with this text, sorted by key
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["from", "until"])]
        prefix: Option<String>,
        /// Only timers that are due at or after this time, such as +1h or tomorrow. HH:MM means its next occurrence
        #[arg(long, value_name = "TIME", value_parser = time_args::timestamp, allow_hyphen_values = true)]
        from: Option<Timestamp>,
        /// Only timers that are due before this time. HH:MM means its next occurrence. A date includes its day
        #[arg(long, value_name = "TIME", value_parser = time_args::exclusive_end, allow_hyphen_values = true)]
        #[arg(alias = "before")]
        until: Option<Timestamp>,
        /// Maximum number of results
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
    },
    /// Cancel timers; exit code 3 if one of the keys has no timer
    Cancel {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = args::name)]
        name: ScheduleName,
        /// Keys of the timers, at most 10,000
        #[arg(required = true, value_name = "KEY", value_parser = key)]
        keys: Vec<String>,
    },
}

/// Arguments of `campanile timer set`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").required(true).args(["delay", "at"]))]
pub(super) struct SetArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    name: ScheduleName,
    /// Key of the timer: any text of 1 to 256 bytes
    #[arg(value_name = "KEY", value_parser = key_in_path)]
    key: String,
    /// Fire after this delay, such as 20m
    #[arg(long = "in", value_name = "DURATION", value_parser = args::span)]
    delay: Option<Span>,
    /// Fire at this time, such as '2026-12-24 18:00'; a past time fires immediately. HH:MM means its next occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::timestamp, allow_hyphen_values = true)]
    at: Option<Timestamp>,
    /// Payload to send instead of the schedule's own: JSON, or @FILE
    #[arg(long, value_name = "JSON")]
    payload: Option<String>,
    /// Do nothing if a timer with this key is already pending
    #[arg(long)]
    if_absent: bool,
    /// Idempotency key, which makes the command safe to retry: for 24 hours, the same key does not set the timer again
    /// [default: random]
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
}

static TIMERS: TableSpec<Timer> = TableSpec {
    plural: "timers",
    columns: &[
        Column::new("KEY {text}", |timer: &Timer| shown(&timer.key)),
        Column::new("AT {zone}", |timer: &Timer| shown(&timer.at)),
        Column::new("PAYLOAD {text}", |timer: &Timer| format::payload(Some(&timer.payload))).prose(),
    ],
    name: |timer| shown(&timer.key),
};

pub(super) async fn run(args: RemoteArgs<TimerCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        TimerCommand::Set(args) => set(&client, args, format, io).await,
        TimerCommand::Get { name: key, key: None } => find(&client, &key, format, io).await,
        TimerCommand::Get { name, key: Some(key) } => {
            let name = args::name(&name).map_err(|why| {
                CliError::usage(format!("{name:?} is not the name of a schedule: {why}"), "")
            })?;
            let timer = client.send(&ApiRequest::get(timer_path(&path_of(&name), &key))).await?.body;
            print_one(io, format, &timer, &key, |io, timer| {
                Ok(pairs(io, overview(name.as_str(), &read_as(timer)?))?)
            })
        }
        TimerCommand::Ls { name, prefix, from, until, limit } => {
            let request = ApiRequest::get(format!("{}/timers", path_of(&name)))
                .query_if("prefix", prefix)
                .query_if("after", from.map(time_args::exclusive_start).map(timestamp_text))
                .query_if("before", until.map(timestamp_text));
            print_list(&client, request, Some(limit), &TIMERS, format, io).await
        }
        TimerCommand::Cancel { name, keys } => cancel(&client, &name, keys, format, io).await,
    }
}

/// Explains what became of a timer.
pub(super) async fn explain(
    args: &ExplainArgs,
    name: &ScheduleName,
    key: &str,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let request = ApiRequest::get(timer_path(&format!("/v1/explain/{name}"), key));
    let explanation = connect(&args.connect)?.send(&request).await?.body;
    let Verdict { verdict, .. } = read_as(&explanation)?;
    print_typed(io, args.output.format, &explanation, &verdict, |io, explanation| {
        print_explanation(io, &explanation)
    })
}

/// Explains the timer with this key in each schedule that has or had one.
async fn find(client: &Client, given: &str, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let key = key(given).map_err(|why| CliError::usage(why, ""))?;
    let body = client.send(&ApiRequest::get("/v1/timers").query("key", &key)).await?.body;
    let FoundTimers { items, complete } = read_as(&body)?;
    if !complete {
        io.message("not all schedules were searched for past timers; `campanile explain NAME --timer KEY` checks one");
    }
    if items.is_empty() {
        return Err(CliError::Input {
            exit: ExitStatus::NotFound,
            detail: format!("no timer has the key {key:?}"),
            hint: "`campanile timer ls NAME` lists the timers of a schedule".into(),
        });
    }
    print_one(io, format, &body, &key, |io, _| {
        items.iter().enumerate().try_for_each(|(index, explanation)| {
            if index > 0 {
                writeln!(io.out)?;
            }
            print_explanation(io, explanation)
        })
    })
}

fn print_explanation(io: &mut Io<'_>, explanation: &TimerExplanation) -> Result<(), CliError> {
    let text = io.wrapped(&io.local_times(&shown(&explanation.text)));
    writeln!(io.out, "{text}")?;
    if let Some(timer) = &explanation.timer {
        writeln!(io.out)?;
        pairs(io, overview(&explanation.schedule, timer))?;
    }
    if !explanation.firings.is_empty() {
        writeln!(io.out)?;
        TablePrinter::new(&firing::FIRINGS, Format::Table).rows(io, &explanation.firings)?;
    }
    Ok(())
}

/// Parses a key that becomes part of a URL path.
pub(super) fn key_in_path(text: &str) -> Result<String, String> {
    match text {
        "." | ".." => Err("a URL cannot contain this key; `timer ls` and `timer cancel` accept it".into()),
        _ => key(text),
    }
}

fn key(text: &str) -> Result<String, String> {
    key_error(text).map_or_else(|| Ok(text.to_owned()), Err)
}

async fn set(client: &Client, args: SetArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let mut body = match args.delay {
        Some(delay) => json!({ "delay": delay.to_string() }),
        None => json!({ "at": args.at.map(timestamp_text) }),
    };
    if let Some(text) = &args.payload {
        body["payload"] = payload(io, text)?;
    }
    let path = timer_path(&path_of(&args.name), &args.key);
    let condition = if args.if_absent { Precondition::Absent } else { Precondition::None };
    let request = ApiRequest::put(&path, body).precondition(condition).key(args.idempotency_key);
    let (done, timer) = match client.send(&request).await {
        Ok(response) => (if response.status == 201 { "set" } else { "moved" }, response.body),
        Err(error) if has_code(&error, Code::AlreadyExists) => {
            match client.send(&ApiRequest::get(path)).await {
                // It has fired in the meantime.
                Err(error) if has_code(&error, Code::NotFound) => ("kept", json!({ "key": args.key })),
                response => ("kept", response?.body),
            }
        }
        Err(error) => return Err(error.into()),
    };
    print_one(io, format, &timer, &args.key, |io, timer| {
        writeln!(io.out, "{done} {}", escape_control(&args.key))?;
        if let Ok(Timer { at, .. }) = read_as(timer) {
            io.message(&format!("it fires at {at}"));
        }
        Ok(())
    })
}

/// Cancels all timers with one request, and reports the keys that had none.
async fn cancel(
    client: &Client,
    name: &ScheduleName,
    mut keys: Vec<String>,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut seen = BTreeSet::new();
    keys.retain(|key| seen.insert(key.clone()));
    let request = ApiRequest::post(format!("{}/timers", path_of(name)), json!({ "cancel": keys }));
    let result: TimerBatchResult = read_as(&client.send(&request).await?.body)?;
    let existed = BTreeSet::from_iter(result.existed);
    let (cancelled, absent): (Vec<_>, Vec<_>) = keys.iter().partition(|key| existed.contains(key.as_str()));
    for key in cancelled {
        let value = json!({ "key": key, "cancelled": true });
        print_one(io, format, &value, key, |io, _| {
            Ok(writeln!(io.out, "cancelled {}", escape_control(key))?)
        })?;
    }
    let Some(first) = absent.first() else { return Ok(()) };
    let more = if absent.len() > 1 { format!(" and {} more", absent.len() - 1) } else { String::new() };
    Err(CliError::Input {
        exit: ExitStatus::NotFound,
        detail: format!("no timer of {name} waits for the key {first:?}{more}"),
        hint: format!("`campanile explain {name} --timer KEY` says whether it has fired"),
    })
}

fn overview(name: &str, timer: &Timer) -> [(&'static str, String); 4] {
    let payload = if timer.payload.0.is_empty() {
        "that of the schedule".into()
    } else {
        format::payload(Some(&timer.payload))
    };
    [
        ("Schedule", shown(&name)),
        ("Key {text}", shown(&timer.key)),
        ("At", shown(&timer.at)),
        ("Payload {text}", payload),
    ]
}

/// Returns the path of a timer below `base`, with the key percent-encoded.
fn timer_path(base: &str, key: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    format!("{base}/timers/{}", utf8_percent_encode(key, ESCAPED))
}
