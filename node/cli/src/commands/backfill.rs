//! `campanile schedule backfill` and `campanile backfill`: run past time ranges again.

use std::time::{Duration, Instant};

use campanile_api::backfill::{Backfill, BackfillDryRun};
use campanile_api::time::Rfc3339;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::connection::response::read_as;
use crate::connection::{connect, print_list, without_nulls};
use crate::input::args::{self, RemoteArgs};
use crate::input::time_args::{self, TimeText};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{self, escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};
use crate::terminal::progress::Progress;
use crate::terminal::table::{Column, TableSpec, pairs};

/// Arguments of `campanile schedule backfill`.
#[derive(Debug, Args)]
pub(super) struct CreateBackfillArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    pub(super) name: ScheduleName,
    /// Start of the range (inclusive), such as -1d or yesterday. HH:MM means its most recent occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    from: Timestamp,
    /// End of the range (inclusive). A date includes its day, and HH:MM means its most recent occurrence [default: the last scheduled time that has
    /// been handled]
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse, allow_hyphen_values = true)]
    until: Option<TimeText>,
    /// Also repeat the scheduled times that have already run
    #[arg(long)]
    refire: bool,
    /// Overlap policy for the runs of the backfill [default: that of the schedule if it is auto or allow, otherwise
    /// queue_all]
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    pub(super) overlap: Option<String>,
    /// Minimum time between the starts of two runs
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    pace: Option<Span>,
    /// Maximum number of runs that are queued or running at a time [default: 10]
    #[arg(long, value_name = "N")]
    max_in_flight: Option<u32>,
    /// Count the runs without starting them
    #[arg(long)]
    dry_run: bool,
    /// Wait for all runs, up to --timeout; exit code 7 on timeout, 8 if a run failed
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) wait: bool,
    /// Idempotency key, which makes the command safe to retry: for 24 hours, the same key returns the same backfill
    /// [default: random]
    #[arg(long, value_name = "TEXT")]
    pub(super) idempotency_key: Option<String>,
}

/// Subcommands of `campanile backfill`.
#[derive(Debug, Subcommand)]
pub(super) enum BackfillCommand {
    /// List backfills, newest first
    #[command(visible_alias = "list")]
    Ls {
        /// Only backfills of this schedule
        #[arg(short, long, value_name = "NAME", value_parser = args::name)]
        schedule: Option<ScheduleName>,
        /// Only backfills in this state
        #[arg(long, value_name = "STATE", value_parser = ["running", "completed", "cancelled", "failed"])]
        state: Option<String>,
        /// Maximum number of results
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
    },
    /// Show a backfill and its progress
    #[command(aliases = ["show", "describe"])]
    Get {
        /// ID of the backfill, bkf_…
        #[arg(value_name = "ID")]
        id: String,
    },
    /// Cancel a backfill; firings that have started continue
    Cancel {
        /// ID of the backfill, bkf_…
        #[arg(value_name = "ID")]
        id: String,
    },
}

const PATH: &str = "/v1/backfills";
const FIRST_POLL: Duration = Duration::from_millis(100);
const SLOWEST_POLL: Duration = Duration::from_secs(1);

static BACKFILLS: TableSpec<Backfill> = TableSpec {
    plural: "backfills",
    columns: &[
        Column::new("BACKFILL", |backfill: &Backfill| shown(&backfill.id)),
        Column::new("SCHEDULE", |backfill: &Backfill| shown(&backfill.schedule)),
        Column::new("STATE", |backfill: &Backfill| shown(&backfill.state)),
        Column::new("DONE", percent),
        Column::new("FIRED", |backfill: &Backfill| shown(&backfill.fired)).minor(4),
        Column::new("IN FLIGHT", |backfill: &Backfill| shown(&backfill.in_flight)).minor(3),
        Column::new("FAILED", |backfill: &Backfill| shown(&backfill.failed)),
        Column::new("AFTER", |backfill: &Backfill| shown(&backfill.after)).minor(2),
        Column::new("UNTIL", |backfill: &Backfill| shown(&backfill.until)).minor(1),
    ],
    name: |backfill| shown(&backfill.id),
};

pub(super) async fn run(args: RemoteArgs<BackfillCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        BackfillCommand::Ls { schedule, state, limit } => {
            let request = ApiRequest::get(PATH)
                .query_if("schedule", schedule.as_ref().map(|name| name.as_str()))
                .query_if("state", state);
            print_list(&client, request, Some(limit), &BACKFILLS, format, io).await
        }
        BackfillCommand::Get { id } => {
            let backfill = client.send(&ApiRequest::get(path_of(&id)?)).await?.body;
            print_typed(io, format, &backfill, &id, |io, backfill| Ok(pairs(io, overview(&backfill))?))
        }
        BackfillCommand::Cancel { id } => {
            let backfill = client.send(&ApiRequest::delete(path_of(&id)?)).await?.body;
            print_typed(io, format, &backfill, &id, |io, backfill: Backfill| {
                Ok(writeln!(io.out, "{} is {}", escape_control(&id), shown(&backfill.state))?)
            })
        }
    }
}

/// Creates a backfill. Prints the number of firings first, so that the user sees it before anything runs.
pub(super) async fn create(
    client: &Client,
    args: CreateBackfillArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut body = body_of(&args, io.now);
    body["dry_run"] = true.into();
    let counts = client.send(&ApiRequest::post(PATH, body.clone())).await?.body;
    if args.dry_run {
        return print_typed(io, format, &counts, args.name.as_str(), |io, counts| {
            let counts = io.local_times(&describe_counts(&counts));
            Ok(writeln!(io.out, "{counts}")?)
        });
    }
    io.message(&describe_counts(&read_as(&counts)?));
    body["dry_run"] = false.into();
    let request = ApiRequest::post(PATH, body).key(args.idempotency_key);
    let mut backfill = client.send(&request).await?.body;
    let id = shown(&read_as::<Backfill>(&backfill)?.id);
    if args.wait {
        backfill = wait_for_end(client, &id, client.timeout(), io).await?;
    }
    print_typed(io, format, &backfill, &id, |io, backfill| {
        if args.wait { Ok(pairs(io, overview(&backfill))?) } else { Ok(writeln!(io.out, "{id}")?) }
    })?;
    if args.wait { check_result(&read_as(&backfill)?, io) } else { Ok(()) }
}

fn body_of(args: &CreateBackfillArgs, now: Timestamp) -> Value {
    let after = time_args::exclusive_start(args.from);
    let until = args.until.as_ref().and_then(|until| until.past_end(now));
    without_nulls(json!({
        "schedule": args.name.as_str(), "after": timestamp_text(after), "until": until.map(timestamp_text),
        "refire": args.refire.then_some(true), "overlap": args.overlap, "pace": args.pace.map(|it| it.to_string()),
        "max_in_flight": args.max_in_flight,
    }))
}

fn describe_counts(
    BackfillDryRun { instants, after, until, would_fire, already_fired, .. }: &BackfillDryRun,
) -> String {
    let range = describe_range(*after, *until);
    format!("{instants} scheduled times {range}: {would_fire} would run, {already_fired} have already run")
}

/// Describes a range with an exclusive start. If `--from` has set it, names the time that the user gave.
fn describe_range(after: Rfc3339, until: Rfc3339) -> String {
    match after.0.next_millis() {
        from if from.as_millis() % 1_000 == 0 => format!("from {} up to {until}", Rfc3339(from)),
        _ => format!("after {after} up to {until}"),
    }
}

/// Polls the backfill, at growing intervals, until it and its firings have ended.
async fn wait_for_end(
    client: &Client,
    id: &str,
    limit: Duration,
    io: &mut Io<'_>,
) -> Result<Value, CliError> {
    let deadline = Instant::now() + limit;
    let (mut wait, mut bar) = (FIRST_POLL, Progress::default());
    let path = path_of(id)?;
    loop {
        let body = client.send(&ApiRequest::get(path.clone())).await.map(|response| response.body);
        let backfill = match body.map_err(CliError::from).and_then(|body| Ok((read_as(&body)?, body))) {
            Ok((backfill, _)) if is_running(&backfill) => backfill,
            ended => {
                bar.clear(io);
                return Ok(ended?.1);
            }
        };
        let words = format!("{} fired, {} in flight", backfill.fired, backfill.in_flight);
        bar.draw(io, backfill.progress, &words);
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            bar.clear(io);
            let (id, done) = (escape_control(id), percent(&backfill));
            let detail =
                format!("{id} has not ended after {}: {done} of the range, {words}", Span::from(limit));
            let hint =
                format!("it continues: see `campanile backfill get {id}`, or wait longer with --timeout 24h");
            return Err(CliError::Input { exit: ExitStatus::TimedOut, detail, hint });
        }
        tokio::time::sleep(wait.min(left)).await;
        wait = (wait * 3 / 2).min(SLOWEST_POLL);
    }
}

fn is_running(backfill: &Backfill) -> bool {
    backfill.state == "running" || backfill.in_flight > 0
}

fn check_result(backfill: &Backfill, io: &mut Io<'_>) -> Result<(), CliError> {
    let (state, failed) = (shown(&backfill.state), backfill.failed);
    if state != "completed" {
        io.message(&format!("the backfill is {state}: {}", optional(backfill.reason.as_ref())));
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    if failed > 0 {
        io.message(&format!("{failed} firings of the backfill failed"));
        return Err(CliError::AlreadyReported(ExitStatus::FiringFailed));
    }
    Ok(())
}

/// Returns the URL path of a backfill. Validates the id, because it must not change the path.
fn path_of(id: &str) -> Result<String, CliError> {
    let digits = id.strip_prefix("bkf_").filter(|digits| !digits.is_empty());
    if digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit())) {
        return Ok(format!("{PATH}/{id}"));
    }
    let hint = "an id is bkf_ and a number; `campanile backfill ls` lists them";
    Err(CliError::usage(format!("{id:?} is not a backfill id"), hint))
}

/// Returns the rows of a backfill's table view.
fn overview(backfill: &Backfill) -> Vec<(&'static str, String)> {
    let Backfill { after, until, instants, position, in_flight, max_in_flight, created_at, .. } = backfill;
    let rows = [
        ("Backfill", shown(&backfill.id)),
        ("Schedule", shown(&backfill.schedule)),
        ("State", shown(&backfill.state)),
        ("Reason", optional(backfill.reason.as_ref())),
        ("Range", describe_range(*after, *until)),
        ("Done", format!("{} of {instants} scheduled times, up to {position}", percent(backfill))),
        ("Fired", shown(&backfill.fired)),
        ("Already run", shown(&backfill.already_fired)),
        ("Skipped", shown(&backfill.skipped)),
        ("In flight", format!("{in_flight} of at most {max_in_flight}")),
        ("Succeeded", shown(&backfill.succeeded)),
        ("Failed", shown(&backfill.failed)),
        ("Fires again", shown(&backfill.refire)),
        ("Overlap", shown(&backfill.overlap)),
        ("Pace", shown(&backfill.pace)),
        ("Created", format!("{created_at} by {}", shown(&backfill.created_by))),
        ("Ended", optional(backfill.ended_at.as_ref())),
    ];
    rows.into_iter().filter(|(_, text)| text != format::NOTHING).collect()
}

fn percent(backfill: &Backfill) -> String {
    format!("{:.0} %", (backfill.progress * 100.0).floor())
}
