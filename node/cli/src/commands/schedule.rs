//! `campanile schedule`: calls the subcommands, and implements the short ones.

pub(super) mod apply;
pub(super) mod check;
mod create;
mod edit;
mod export;
mod flags;
mod last_success;
mod remove;
pub(super) mod schema;
mod view;
mod watermark;

use std::path::PathBuf;

use campanile_api::health::Dismissal;
use campanile_api::overview::CONDITIONS;
use campanile_api::ping::PingUrl;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};

use super::backfill::{self, CreateBackfillArgs};
use super::cluster::stale_status;
use super::firing::fire;
use super::preview;
use crate::commands::export::require_complete;
use crate::connection::response::{Summary, list_in, read_as};
use crate::connection::{connect, path_of, print_list, without_nulls};
use crate::input::args::{RemoteArgs, Stale, as_of, name, pair, segment};
use crate::input::files::payload;
use crate::input::time_args::{self, timestamp};
use crate::terminal::error::CliError;
use crate::terminal::format::{plural, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one, print_separator, print_typed};
use crate::terminal::progress::{slow_read, with_status_line};
use crate::terminal::table::TablePrinter;
use apply::ApplyArgs;
use check::CheckArgs;
use create::CreateArgs;
use edit::EditArgs;
use last_success::LastSuccessArgs;
use remove::RemoveArgs;
use view::REVISIONS;
use watermark::SetWatermarkArgs;

/// Subcommands of `campanile schedule`. A name is `namespace/name`; the default namespace is
/// `default`.
#[derive(Debug, Subcommand)]
pub(super) enum ScheduleCommand {
    /// List schedules with their state and next run
    #[command(visible_alias = "list")]
    Ls {
        /// Only schedules of this namespace
        #[arg(short, long, value_parser = segment)]
        namespace: Option<String>,
        /// Only schedules with this label (repeatable; all must match)
        #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair)]
        label: Vec<(String, String)>,
        /// Only schedules in this state
        #[arg(long, value_enum)]
        state: Option<ScheduleState>,
        /// Only schedules with this condition: `unhealthy` if its runs fail or do not happen, `waiting` if no worker
        /// picks up its runs or one of its workers is offline
        #[arg(long, value_name = "CONDITION", value_parser = CONDITIONS.map(|(name, _)| name), conflicts_with = "as_of")]
        status: Option<String>,
        /// Only schedules whose name contains this text
        #[arg(short, long, value_name = "TEXT")]
        query: Option<String>,
        /// Sort order
        #[arg(long, value_enum, default_value_t)]
        sort: Sort,
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
        /// Show the list as it was at a past time (such as -1h) or log index, in order of creation
        #[arg(long, value_name = "TIME|INDEX", value_parser = as_of, conflicts_with = "sort")]
        #[arg(allow_hyphen_values = true)]
        as_of: Option<String>,
        #[command(flatten)]
        stale: Stale,
    },
    /// Show schedules; `-o wide` adds the cron expression, uid and ETag, and `-o yaml` prints a file for `apply`
    #[command(aliases = ["show", "describe"])]
    Get {
        /// Names of the schedules
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<ScheduleName>,
        /// Show the schedules as they were at a past time (such as -1h) or log index, even if they have been deleted
        /// since
        #[arg(long, value_name = "TIME|INDEX", value_parser = as_of, allow_hyphen_values = true)]
        as_of: Option<String>,
        #[command(flatten)]
        stale: Stale,
    },
    /// The same as `apply` without --prune
    #[command(hide = true)]
    Put {
        /// File or directory; `-` reads standard input
        #[arg(short, long = "file", value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Replace the schedule only if it still has this ETag, which `get -o wide` shows; needs a single document
        #[arg(long, value_name = "ETAG")]
        if_match: Option<String>,
        /// Show changed fields and scheduled times, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Check files without a cluster, and report every error and warning with its line
    Check(CheckArgs),
    /// Create or replace schedules from files and directories, atomically, with the calendars, queues, quotas and channels in them
    Apply {
        #[command(flatten)]
        set: ApplyArgs,
        /// Show changed fields and scheduled times, without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Do not ask before --prune deletes more than 10 % of the schedules with the label
        #[arg(short, long, requires = "prune")]
        yes: bool,
    },
    /// Show what `apply` would change; exit code 1 if there are changes
    Diff {
        #[command(flatten)]
        set: ApplyArgs,
    },
    /// Print the schedules, calendars, queues, quotas and notification channels as a file for `apply`, without the defaults
    Export {
        /// Only what this namespace has, and the calendars and queues that its schedules use
        #[arg(short, long, value_parser = segment)]
        namespace: Option<String>,
    },
    /// Print the JSON Schema of schedule files, with which editors complete and check them
    Schema,
    /// Create a schedule from flags; fails if it exists
    Create(Box<CreateArgs>),
    /// Change a schedule with the flags of `create`, or without flags in an editor (VISUAL or EDITOR)
    Edit(Box<EditArgs>),
    /// Delete schedules and their timers, by name or by filter; a filter skips schedules that have timers, finished
    /// schedules whose last run has not ended, and schedules that change meanwhile (exit code 4)
    #[command(visible_alias = "delete")]
    Rm(RemoveArgs),
    /// Pause a schedule
    Pause {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Reason for the pause, shown with the schedule
        #[arg(long, value_name = "TEXT")]
        note: Option<String>,
        /// Resume automatically at this time, such as tomorrow or +2h. HH:MM means its next occurrence
        #[arg(long, value_name = "TIME", value_parser = timestamp)]
        until: Option<Timestamp>,
        /// Shorten an existing pause that has no end or ends later; otherwise the longer pause stays
        #[arg(long, requires = "until")]
        replace: bool,
        /// What happens to runs that are already waiting: let them run, hold them until the resume, or cancel them
        /// [default: skip the scheduled runs that a later one makes up for, and hold the others]
        #[arg(long, value_name = "CHOICE", value_parser = ["run", "hold", "cancel"])]
        waiting: Option<String>,
    },
    /// Resume a paused schedule
    Resume {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Start the runs that were missed during the pause, as the catch-up policy allows [default: only with
        /// automatic_backfill or a fixed delay]
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
        catch_up: Option<bool>,
    },
    /// Resolve the alert of a failed schedule without running it again; its next failure alerts again
    Dismiss {
        /// Names of the schedules
        #[arg(required = true, value_name = "NAME", value_parser = name)]
        names: Vec<ScheduleName>,
    },
    /// Run a schedule once, now or for a past scheduled time
    #[command(visible_alias = "run")]
    Trigger(TriggerArgs),
    /// Run a schedule for a past time range; scheduled times that already ran are skipped unless you add --refire
    Backfill(CreateBackfillArgs),
    /// Move the watermark (the last scheduled time that was handled) to rerun the past or to skip ahead
    #[command(hide = true)]
    Watermark(SetWatermarkArgs),
    /// Show, set or clear the last success, from which an incremental job continues
    LastSuccess(LastSuccessArgs),
    /// List the revisions of a schedule's definition, newest first
    Revisions(RevisionsArgs),
    /// Show the next runs, with local times and daylight saving time (DST) changes
    Next {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
        /// Number of runs to show
        #[arg(short, long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
        count: u16,
        /// Start at this time. HH:MM means its next occurrence [default: now]
        #[arg(long, value_name = "TIME", value_parser = timestamp, allow_hyphen_values = true)]
        from: Option<Timestamp>,
    },
    /// Print the secret ping URL of a heartbeat monitor (a schedule created with --ping)
    PingUrl {
        /// Name of the schedule
        #[arg(value_name = "NAME", value_parser = name)]
        name: ScheduleName,
    },
}

/// Schedule states to filter by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum ScheduleState {
    /// Runs at its scheduled times
    Active,
    /// Paused by a user, or automatically after repeated failures
    Paused,
    /// Its scheduled times cannot be computed
    Errored,
    /// Has no more scheduled times
    Finished,
}

/// Sort orders of `schedule ls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(super) enum Sort {
    /// By name
    #[default]
    Name,
    /// By next run
    Next,
}

/// Arguments of `campanile schedule trigger`.
#[derive(Debug, Args)]
pub(super) struct TriggerArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = name)]
    name: ScheduleName,
    /// Payload to send instead of the schedule's own: JSON, or @FILE. By default, such a run starts beside any other
    #[arg(long, value_name = "JSON")]
    payload: Option<String>,
    /// Overlap policy for this run, overriding that of the schedule
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    overlap: Option<String>,
    /// Run for this past scheduled time, even if it has already run. HH:MM means its most recent occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    scheduled_at: Option<Timestamp>,
    /// Wait for the result, up to --timeout; exit code 7 on timeout, 8 if the run failed on any worker
    #[arg(long)]
    wait: bool,
    /// Idempotency key, which makes the command safe to retry: for 24 hours, the same key returns the same firing
    /// [default: random]
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
}

/// Arguments of `campanile schedule revisions`.
#[derive(Debug, Args)]
pub(super) struct RevisionsArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = name)]
    name: ScheduleName,
    /// Maximum number of results [default: all]
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
}

pub(super) async fn run(mut args: RemoteArgs<ScheduleCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    if let ScheduleCommand::Check(check) = &args.command {
        return check::run(check, args.output.format, io);
    }
    let given_timeout = args.connect.given.timeout.then_some(args.connect.timeout);
    let request_timeout = match &args.command {
        ScheduleCommand::Create(create) => {
            flags::check_timeout(&create.flags, given_timeout, &Value::Null, io)?;
            create.request_timeout
        }
        ScheduleCommand::Edit(edit) => edit.request_timeout,
        _ => None,
    };
    args.connect.timeout = request_timeout.unwrap_or(args.connect.timeout);
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        ScheduleCommand::Ls { namespace, label, state, status, query, sort, limit, as_of, stale } => {
            let is_past = as_of.is_some();
            let request = stale.apply_to(
                ls(namespace, &label, state, query, sort).query_if("status", status).query_if("as_of", as_of),
            );
            if format == Format::Yaml {
                return export(&client, request, limit, io).await;
            }
            match is_past {
                true => print_list(&client, request, limit, &view::PAST_SCHEDULES, format, io).await,
                false => print_list(&client, request, limit, &view::SCHEDULES, format, io).await,
            }
        }
        ScheduleCommand::Get { names, as_of, stale } => get(&client, &names, as_of, stale, format, io).await,
        ScheduleCommand::Put { files, if_match, dry_run } => {
            let set = ApplyArgs::without_prune(files);
            apply::apply(&client, set, apply::Mode { dry_run, yes: true, if_match }, format, io).await
        }
        ScheduleCommand::Apply { set, dry_run, yes } => {
            apply::apply(&client, set, apply::Mode { dry_run, yes, if_match: None }, format, io).await
        }
        ScheduleCommand::Diff { set } => apply::diff(&client, set, format, io).await,
        ScheduleCommand::Schema => unreachable!("returned to the caller as a `ServerCommand`"),
        ScheduleCommand::Check(_) => unreachable!("it needs no connection"),
        ScheduleCommand::Export { namespace } => export::run(&client, namespace, format, io).await,
        ScheduleCommand::Create(args) => create::run(&client, &args, format, io).await,
        ScheduleCommand::Edit(args) => edit::run(&client, &args, given_timeout, format, io).await,
        ScheduleCommand::Rm(args) => remove::run(&client, &args, format, io).await,
        ScheduleCommand::Pause { name, note, until, replace, waiting } => {
            let (end, replace) = (until.map(timestamp_text), replace.then_some(true));
            let body =
                without_nulls(json!({ "note": note, "until": end, "replace": replace, "waiting": waiting }));
            let schedule = act(&client, &name, "pause", body).await?;
            print_typed(io, format, &schedule, name.as_str(), |io, schedule: Summary| {
                let done = longer_pause(&name, &schedule, until).unwrap_or_else(|| format!("paused {name}"));
                Ok(writeln!(io.out, "{done}{}", left_by_pause(&schedule))?)
            })
        }
        ScheduleCommand::Resume { name, catch_up } => {
            let schedule =
                act(&client, &name, "resume", without_nulls(json!({ "catch_up": catch_up }))).await?;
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
        ScheduleCommand::Trigger(args) => trigger(&client, args, format, io).await,
        ScheduleCommand::Backfill(args) => backfill::create(&client, args, format, io).await,
        ScheduleCommand::Watermark(args) => watermark::run(&client, args, format, io).await,
        ScheduleCommand::LastSuccess(args) => last_success::run(&client, args, format, io).await,
        ScheduleCommand::Revisions(args) => list_revisions(&client, args, format, io).await,
        ScheduleCommand::PingUrl { name } => {
            let ping = act(&client, &name, "ping_url", serde_json::json!({})).await?;
            let first = client.endpoints().first().map(ToString::to_string).unwrap_or_default();
            let PingUrl { url, path, .. } = read_as(&ping)?;
            let url = shown(&url.unwrap_or_else(|| format!("{}{path}", first.trim_end_matches('/'))));
            warn_if_url_names_one_node(&client, &url, io).await;
            print_one(io, format, &ping, &url, |io, _| Ok(writeln!(io.out, "{url}")?))
        }
        ScheduleCommand::Next { name, count, from } => {
            let after = from.map(time_args::exclusive_start);
            let request = ApiRequest::get(format!("{}/next", path_of(&name))).query("count", &count);
            let response = client.send(&request.query_if("after", after.map(timestamp_text))).await?;
            if format != Format::Table {
                return preview::print(io, format, &response.body);
            }
            // The response has only the scheduled times, so the rest takes another request.
            let schedule = client.send(&ApiRequest::get(path_of(&name))).await?.body;
            if schedule["status"]["next_after_run"] == true {
                let text = shown(&response.body["text"].as_str().unwrap_or_default());
                return Ok(writeln!(
                    io.out,
                    "{text}\n\nThe next time is known when the present run has ended."
                )?);
            }
            preview::print(io, format, &response.body)?;
            if let Some(jitter) = preview::jitter(&schedule) {
                io.message(&format!("each run starts at its scheduled time, {jitter}"));
            }
            Ok(())
        }
    }
}

/// Prints schedules as a file that can be applied. Prints nothing if the token may not see all that is in them.
async fn export(
    client: &Client,
    request: ApiRequest,
    limit: Option<u64>,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (mut pages, mut all) = (client.pages(request, limit), Vec::new());
    while let Some(schedules) = with_status_line(pages.next(), io, slow_read).await? {
        require_complete(&schedules, "schedule ls -o json")?;
        all.extend(schedules);
    }
    let mut list = TablePrinter::new(&view::SCHEDULES, Format::Yaml);
    list.page(io, &all)?;
    Ok(list.end(io)?)
}

fn ls(
    namespace: Option<String>,
    labels: &[(String, String)],
    state: Option<ScheduleState>,
    query: Option<String>,
    sort: Sort,
) -> ApiRequest {
    let word = |value: Option<clap::builder::PossibleValue>| value.map(|value| value.get_name().to_owned());
    let mut request = ApiRequest::get("/v1/schedules")
        .query_if("namespace", namespace)
        .query_if("state", state.and_then(|state| word(state.to_possible_value())))
        .query_if("q", query);
    for (key, value) in labels {
        request = request.query("label", &format!("{key}={value}"));
    }
    match sort {
        Sort::Name => request,
        Sort::Next => request.query("sort", "next"),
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
    for (index, name) in names.iter().enumerate() {
        let request = stale.apply_to(ApiRequest::get(path_of(name))).query_if("as_of", as_of.as_ref());
        let response = with_status_line(client.send(&request), io, slow_read).await?;
        if index > 0 {
            print_separator(io, format)?;
        }
        print_one(io, format, &response.body, name.as_str(), |io, schedule| {
            view::print(io, schedule, response.etag.as_deref())
        })?;
    }
    Ok(())
}

/// Describes what a pause has done with the firings that were waiting.
fn left_by_pause(schedule: &Summary) -> String {
    let held = u64::from(schedule.status.held.unwrap_or_default());
    let firings = |count: u64| plural(count, "waiting firing");
    let last = schedule.status.last.as_ref();
    let has_skipped = last.is_some_and(|it| it.state == "skipped" && it.ended_at == schedule.updated_at);
    let skipped = if has_skipped { "; the runs that were waiting are skipped" } else { "" };
    let rest = match (schedule.waiting().saturating_sub(held), held) {
        (0, 0) => String::new(),
        (0, held) => format!("; it holds {} until it is resumed", firings(held)),
        (free, _) => format!("; {} will still run", firings(free)),
    };
    format!("{skipped}{rest}")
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

/// Warns if a ping URL has the address of one of several nodes. A token that cannot read the cluster gets no warning.
async fn warn_if_url_names_one_node(client: &Client, url: &str, io: &mut Io<'_>) {
    let Ok(cluster) = client.send(&stale_status()).await else { return };
    let nodes = list_in(&cluster.body, "nodes");
    let addresses = nodes.iter().filter_map(|node| node["api_address"].as_str());
    if nodes.len() > 1 && addresses.filter(|address| url.starts_with(&format!("{address}/"))).count() == 1 {
        io.warn(
            "this URL names one node, so pings fail while that node is down; set api.public_url to an address that \
             reaches all nodes, such as a load balancer",
        );
    }
}

async fn trigger(
    client: &Client,
    args: TriggerArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut body = json!({});
    if let Some(text) = &args.payload {
        body["payload"] = payload(io, text)?;
    }
    if let Some(overlap) = &args.overlap {
        body["overlap"] = overlap.clone().into();
    }
    if let Some(scheduled_at) = args.scheduled_at {
        body["scheduled_at"] = timestamp_text(scheduled_at).into();
    }
    let request =
        ApiRequest::post(format!("{}/trigger", path_of(&args.name)), body).key(args.idempotency_key);
    fire(client, &request, args.wait, &format!("triggered {}", args.name), format, io).await
}

async fn list_revisions(
    client: &Client,
    args: RevisionsArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let request = ApiRequest::get(format!("{}/revisions", path_of(&args.name)));
    print_list(client, request, args.limit, &REVISIONS, format, io).await
}
