//! `campanile schedule`: calls the subcommands, and implements the short ones.

mod args;
mod list;
mod remove;
mod view;

use campanile_api::health::Dismissal;
use campanile_api::ping::PingUrl;
use campanile_core::cron::timestamp_text;
use campanile_core::definition::ScheduleName;
use campanile_core::time::Timestamp;
use clap::ValueEnum;
use serde_json::{Value, json};

use super::args::{Format, RemoteArgs, Stale};
use super::connection::{connect, given, path_of, print_list, print_one, print_typed, read_as};
use super::error::CliError;
use super::format::shown;
use super::progress::{slow_read, waiting};
use super::summary::Summary;
use super::{Io, apply, backfill, create, diff, edit, preview, put, revisions, trigger, watermark};
use campanile_client::{ApiRequest, Client};

pub(super) use args::ScheduleCommand;
use args::{ScheduleState, Sort};
pub(super) use view::Details;

pub(super) async fn run(mut args: RemoteArgs<ScheduleCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    if let ScheduleCommand::Create(create) = &args.command {
        args.connect.timeout = create::request_timeout(create, &args.connect)?;
    }
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        ScheduleCommand::Ls { namespace, label, state, status, query, sort, limit, as_of, stale } => {
            let is_past = as_of.is_some();
            let call = stale.on(ls(namespace, &label, state, query, sort)
                .query_if("status", status)
                .query_if("as_of", as_of));
            match is_past {
                true => print_list(&client, call, limit, &list::PAST, format, io).await,
                false => print_list(&client, call, limit, &list::CURRENT, format, io).await,
            }
        }
        ScheduleCommand::Get { names, as_of, stale } => get(&client, &names, as_of, stale, format, io).await,
        ScheduleCommand::Put { files, if_match, dry_run } => {
            let mode = if dry_run { put::PutMode::Dry } else { put::PutMode::Real };
            put::run(&client, &files, if_match, mode, format, io).await
        }
        ScheduleCommand::Apply { set, dry_run, yes } => {
            let mode = apply::Mode { dry_run, yes };
            apply::run(&client, &set.files, set.label, mode, format, io).await
        }
        ScheduleCommand::Diff { set } => diff::run(&client, &set.files, set.label, format, io).await,
        ScheduleCommand::Create(args) => create::run(&client, &args, format, io).await,
        ScheduleCommand::Edit(args) => edit::run(&client, &args, format, io).await,
        ScheduleCommand::Rm(args) => remove::run(&client, &args, format, io).await,
        ScheduleCommand::Pause { name, note, until, replace, waiting } => {
            let (end, replace) = (until.map(timestamp_text), replace.then_some(true));
            let body = given(json!({ "note": note, "until": end, "replace": replace, "waiting": waiting }));
            let schedule = act(&client, &name, "pause", body).await?;
            print_typed(io, format, &schedule, name.as_str(), |io, schedule: Summary| {
                let done = longer_pause(&name, &schedule, until).unwrap_or_else(|| format!("paused {name}"));
                Ok(writeln!(io.out, "{done}{}", left_by_pause(&schedule))?)
            })
        }
        ScheduleCommand::Resume { name, catch_up } => {
            let schedule = act(&client, &name, "resume", given(json!({ "catch_up": catch_up }))).await?;
            print_one(io, format, &schedule, name.as_str(), |io, _| Ok(writeln!(io.out, "resumed {name}")?))
        }
        ScheduleCommand::Dismiss { names } => {
            for name in names {
                let done = act(&client, &name, "dismiss", json!({})).await?;
                print_typed(
                    io,
                    format,
                    &done,
                    name.as_str(),
                    |io, Dismissal { dismissed }| match dismissed {
                        true => Ok(writeln!(io.out, "dismissed the failure of {name}")?),
                        false => Ok(writeln!(io.out, "{name} has no failure to dismiss")?),
                    },
                )?;
            }
            Ok(())
        }
        ScheduleCommand::Trigger(args) => trigger::run(&client, args, format, io).await,
        ScheduleCommand::Backfill(args) => backfill::create(&client, args, format, io).await,
        ScheduleCommand::Watermark(args) => watermark::run(&client, args, format, io).await,
        ScheduleCommand::Revisions(args) => revisions::run(&client, args, format, io).await,
        ScheduleCommand::PingUrl { name } => {
            let ping = act(&client, &name, "ping_url", serde_json::json!({})).await?;
            let first = client.endpoints().first().map(ToString::to_string).unwrap_or_default();
            let PingUrl { url, path, .. } = read_as(&ping)?;
            let url = shown(&url.unwrap_or_else(|| format!("{}{path}", first.trim_end_matches('/'))));
            print_one(io, format, &ping, &url, |io, _| Ok(writeln!(io.out, "{url}")?))
        }
        ScheduleCommand::Next { name, count, after } => {
            let call = ApiRequest::get(format!("{}/next", path_of(&name))).query("count", &count);
            let response = client.send(&call.query_if("after", after.map(timestamp_text))).await?;
            preview::print(io, format, &response.body)
        }
    }
}

fn ls(
    namespace: Option<String>,
    labels: &[(String, String)],
    state: Option<ScheduleState>,
    query: Option<String>,
    sort: Sort,
) -> ApiRequest {
    let word = |value: Option<clap::builder::PossibleValue>| value.map(|value| value.get_name().to_owned());
    let mut call = ApiRequest::get("/v1/schedules")
        .query_if("namespace", namespace)
        .query_if("state", state.and_then(|state| word(state.to_possible_value())))
        .query_if("q", query);
    for (key, value) in labels {
        call = call.query("label", &format!("{key}={value}"));
    }
    match sort {
        Sort::Name => call,
        Sort::Next => call.query("sort", "next"),
    }
}

async fn get(
    client: &Client,
    names: &[ScheduleName],
    as_of: Option<String>,
    stale: Stale,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    for (place, name) in names.iter().enumerate() {
        let call = stale.on(ApiRequest::get(path_of(name))).query_if("as_of", as_of.as_ref());
        let response = waiting(client.send(&call), io, slow_read).await?;
        if place > 0 {
            print_separator(io, format)?;
        }
        print_one(io, format, &response.body, name.as_str(), |io, schedule| {
            view::print(io, schedule, response.etag.as_deref())
        })?;
    }
    Ok(())
}

/// Prints the separator between two documents.
pub(super) fn print_separator(io: &mut Io<'_>, format: Format) -> std::io::Result<()> {
    match format {
        Format::Table => writeln!(io.out),
        Format::Yaml => writeln!(io.out, "---"),
        Format::Json | Format::Jsonl | Format::Name => Ok(()),
    }
}

/// Describes the firings that wait although a schedule is paused.
fn left_by_pause(schedule: &Summary) -> String {
    let held = u64::from(schedule.status.held.unwrap_or_default());
    let firings = |count: u64| format!("{count} waiting firing{}", if count == 1 { "" } else { "s" });
    match (schedule.waiting().saturating_sub(held), held) {
        (0, 0) => String::new(),
        (0, held) => format!("; it holds {} until it is resumed", firings(held)),
        (free, _) => {
            format!("; {} will still run, unless you add --waiting hold or --waiting cancel", firings(free))
        }
    }
}

/// Describes the pause of a schedule if it lasts beyond the requested end.
fn longer_pause(name: &ScheduleName, schedule: &Summary, requested: Option<Timestamp>) -> Option<String> {
    let requested = requested.filter(|_| schedule.is_paused())?;
    let end = match schedule.status.until {
        Some(until) if until.0 <= requested => return None,
        Some(until) => format!("until {until}"),
        None => "without an end".to_owned(),
    };
    let note = schedule.status.note.as_ref().filter(|note| !note.is_empty());
    let note = note.map(|note| format!(" ({})", shown(note))).unwrap_or_default();
    Some(format!("{name} stays paused {end}{note}; to end that pause earlier, add --replace"))
}

/// Posts an action, and returns the schedule after it.
async fn act(client: &Client, name: &ScheduleName, verb: &str, body: Value) -> Result<Value, CliError> {
    Ok(client.send(&ApiRequest::post(format!("{}/{verb}", path_of(name)), body)).await?.body)
}
