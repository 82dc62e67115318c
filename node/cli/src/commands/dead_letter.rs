//! `campanile dead-letter`: lists, runs again and discards firings that failed for good.

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_api::dead_letter::{DeadLetter, DiscardDeadLettersResponse, RerunDeadLettersResponse};
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use super::firing::id_of;
use crate::connection::response::read_as;
use crate::connection::{connect, print_list, without_nulls};
use crate::input::args::{self, RemoteArgs};
use crate::input::files::confirm_or_fail;
use crate::input::time_args;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{self, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::table::{Column, TableSpec};

/// States of a dead letter.
const STATES: [&str; 3] = ["failed", "timed_out", "unknown"];
/// Flags of [`DeadLetterFilterArgs`]. They are listed because a clap group cannot contain another group.
const FILTER: [&str; 8] = ["schedule", "namespace", "queue", "state", "from", "until", "incident", "failing"];

/// Subcommands of `campanile dead-letter`.
#[derive(Debug, Subcommand)]
pub(super) enum DeadLetterCommand {
    /// List dead letters (runs that failed permanently), newest first
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: DeadLetterFilterArgs,
        /// Maximum number of results
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
    },
    /// Rerun dead letters with the current definition of their schedule, oldest first; `ls` previews the selection
    #[command(override_usage = "campanile dead-letter rerun [OPTIONS] FIRING...\n       \
        campanile dead-letter rerun [OPTIONS] <--schedule|--namespace|--queue|--state|--from|--until|--incident>... [--max N]\n       \
        campanile dead-letter rerun [OPTIONS] <--failing|--all> [--max N]")]
    #[command(alias = "retry")]
    Rerun {
        #[command(flatten)]
        chosen: DeadLetterSelection,
        /// Maximum number of dead letters to rerun; the command reports how many remain
        #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "firings")]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
        max: u32,
        /// Overlap policy for these runs, overriding that of the schedules
        #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
        overlap: Option<String>,
        /// Do not ask before rerunning failures of schedules that have succeeded since
        #[arg(short, long)]
        yes: bool,
    },
    /// Discard dead letters without rerunning them; the ledger keeps their history, and `ls` previews the selection
    #[command(override_usage = "campanile dead-letter discard [OPTIONS] FIRING...\n       \
        campanile dead-letter discard [OPTIONS] <--schedule|--namespace|--queue|--state|--from|--until|--incident>...\n       \
        campanile dead-letter discard [OPTIONS] --all")]
    Discard {
        #[command(flatten)]
        chosen: DeadLetterSelection,
    },
}

/// Selects firings by id, by filter, or with `--all`. Without any of these the command fails.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("chosen").args(FILTER).required(true).multiple(true))]
pub(super) struct DeadLetterSelection {
    /// IDs of the firings, frg_…
    #[arg(value_name = "FIRING", value_parser = firing, group = "chosen", conflicts_with = "filter")]
    firings: Vec<String>,
    #[command(flatten)]
    filter: DeadLetterFilterArgs,
    /// Select all dead letters
    #[arg(long, group = "chosen", conflicts_with_all = ["filter", "firings"])]
    all: bool,
}

/// Selects dead letters that match every given flag.
#[derive(Debug, Args)]
#[group(id = "filter", multiple = true)]
pub(super) struct DeadLetterFilterArgs {
    /// Only dead letters of this schedule
    #[arg(short, long, value_name = "NAME", value_parser = args::name)]
    schedule: Option<ScheduleName>,
    /// Only dead letters of schedules in this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment)]
    namespace: Option<String>,
    /// Only dead letters from this queue
    #[arg(short, long, value_name = "QUEUE", value_parser = args::segment)]
    queue: Option<String>,
    /// Only dead letters in this state
    #[arg(long, value_name = "STATE", value_parser = STATES)]
    state: Option<String>,
    /// Only dead letters that ended at or after this time, such as -1h or yesterday. HH:MM means its most recent
    /// occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    from: Option<Timestamp>,
    /// Only dead letters that ended before this time. HH:MM means its most recent occurrence. A date includes its day
    #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
    #[arg(alias = "before")]
    until: Option<Timestamp>,
    /// Only the failures of this open incident. With `rerun`, it implies --failing
    #[arg(long, value_name = "ID", value_parser = args::segment)]
    incident: Option<String>,
    /// Only the latest failure of each schedule that is still failing
    #[arg(long)]
    failing: bool,
}

/// Validates a firing id, because it becomes part of a URL path.
fn firing(text: &str) -> Result<String, String> {
    match text.strip_prefix("frg_") {
        Some(rest) if !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
            Ok(text.to_owned())
        }
        _ => Err("an id starts with frg_; `campanile dead-letter ls` lists them".to_owned()),
    }
}

const PATH: &str = "/v1/dead_letters";
/// Time limit for one attempt. A node responds after at most 10 seconds with what it has done, so trying
/// another node earlier does not help.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(12);

static LETTERS: TableSpec<DeadLetter> = TableSpec {
    plural: "dead letters",
    columns: &[
        Column::new("ENDED {zone}", |letter: &DeadLetter| shown(&letter.ended_at)),
        Column::new("SCHEDULE", |letter: &DeadLetter| shown(&letter.schedule)),
        Column::new("STATE", |letter: &DeadLetter| shown(&letter.state)).minor(6),
        Column::new("SCHEDULED {zone}", |letter: &DeadLetter| shown(&letter.scheduled_at)).minor(2),
        Column::new("QUEUE", |letter: &DeadLetter| optional(letter.queue.as_ref())).minor(1),
        Column::new("ATTEMPTS", |letter: &DeadLetter| shown(&letter.attempts)).minor(4),
        Column::new("STATUS", |letter: &DeadLetter| optional(letter.status.as_ref())),
        Column::new("FIRING", |letter: &DeadLetter| shown(&letter.firing)).minor(5),
        Column::new("ERROR", |letter: &DeadLetter| {
            optional(letter.error_line.as_ref().or(letter.error.as_ref()))
        })
        .prose(),
        Column::new("TIMER {text}", |letter: &DeadLetter| optional(letter.timer.as_ref())).minor(7),
        Column::new("PAYLOAD {text}", |letter: &DeadLetter| format::payload(letter.payload.as_ref()))
            .minor(3)
            .prose(),
    ],
    name: |letter| shown(&letter.firing),
};

pub(super) async fn run(args: RemoteArgs<DeadLetterCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        DeadLetterCommand::Ls { filter, limit } => {
            print_list(&client, list(&filter), Some(limit), &LETTERS, format, io).await
        }
        DeadLetterCommand::Rerun { mut chosen, max, overlap, yes } if chosen.firings.is_empty() => {
            chosen.filter.failing |= chosen.filter.incident.is_some();
            let letters = preview(&client, &chosen.filter).await?;
            warn_of_recovered(&letters, yes, io)?;
            let named = if chosen.filter.failing { letters.as_slice() } else { &[] };
            let mut body = body_of(&chosen);
            (body["max"], body["overlap"]) = (max.into(), overlap.into());
            rerun_many(&client, without_nulls(body), named, format, io).await
        }
        DeadLetterCommand::Rerun { chosen, overlap, .. } => {
            rerun_each(&client, &chosen.firings, overlap.as_deref(), format, io).await
        }
        DeadLetterCommand::Discard { chosen } if chosen.firings.is_empty() => {
            discard_many(&client, body_of(&chosen), format, io).await
        }
        DeadLetterCommand::Discard { chosen } => discard_each(&client, &chosen.firings, format, io).await,
    }
}

/// Returns the fields of a filter with their names in the API.
fn fields(filter: &DeadLetterFilterArgs) -> [(&'static str, Option<String>); 7] {
    [
        ("schedule", filter.schedule.as_ref().map(ToString::to_string)),
        ("namespace", filter.namespace.clone()),
        ("queue", filter.queue.clone()),
        ("state", filter.state.clone()),
        ("after", filter.from.map(time_args::exclusive_start).map(timestamp_text)),
        ("before", filter.until.map(timestamp_text)),
        ("incident", filter.incident.clone()),
    ]
}

fn list(filter: &DeadLetterFilterArgs) -> ApiRequest {
    let request = fields(filter)
        .into_iter()
        .fold(ApiRequest::get(PATH), |request, (name, value)| request.query_if(name, value));
    request.query_if("failing", filter.failing.then_some(true))
}

/// Returns the dead letters that a re-run selects.
async fn preview(client: &Client, filter: &DeadLetterFilterArgs) -> Result<Vec<DeadLetter>, CliError> {
    let (mut pages, mut letters) = (client.pages(list(filter), None), Vec::new());
    // A token can be allowed to run what it cannot list.
    while let Ok(Some(page)) = pages.next().await {
        letters.extend(read_as::<Vec<DeadLetter>>(&page.into())?);
    }
    Ok(letters)
}

/// Warns if a re-run includes schedules that have recovered, whose later runs may have done the work. A terminal asks.
fn warn_of_recovered(letters: &[DeadLetter], is_confirmed: bool, io: &mut Io<'_>) -> Result<(), CliError> {
    let recovered: Vec<&str> =
        letters.iter().filter(|it| it.succeeded_since).map(|it| &*it.schedule).collect();
    let Some(example) = recovered.first() else { return Ok(()) };
    let warning = format!(
        "{} of these {} firings are of schedules that have succeeded since, such as {}; with --failing, only those that \
         still fail run, each once",
        recovered.len(),
        letters.len(),
        shown(example)
    );
    if io.terminal && !is_confirmed {
        return confirm_or_fail(io, warning, "");
    }
    io.warn(&warning);
    Ok(())
}

/// Builds the request body. `all` and `failing` are set only if the user gave their flags.
fn body_of(chosen: &DeadLetterSelection) -> Value {
    let mut body = Value::from_iter(fields(&chosen.filter));
    body["all"] = chosen.all.then_some(true).into();
    body["failing"] = chosen.filter.failing.then_some(true).into();
    without_nulls(body)
}

async fn rerun_many(
    client: &Client,
    body: Value,
    named: &[DeadLetter],
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let is_for_failing = body["failing"] == true;
    let request = ApiRequest::post(format!("{PATH}/rerun"), body).attempt_timeout(ATTEMPT_TIMEOUT);
    let done = client.send(&request).await?.body;
    print_rerun(io, format, &done, named)?;
    let RerunDeadLettersResponse {
        rerun, refused, notifications, waiting, remaining, remaining_before, ..
    } = read_as(&done)?;
    if is_for_failing && rerun.is_empty() && refused.is_empty() && notifications + waiting == 0 {
        io.message(
            "these schedules have recovered or are paused; `campanile dead-letter ls` lists their failures",
        );
    }
    let mut reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for letter in &refused {
        reasons.entry(shown(&letter.why)).or_default().push(shown(&letter.firing));
    }
    for (why, firings) in reasons {
        match firings.as_slice() {
            [only] => io.message(&format!("{only} was not run: {why}")),
            more => io.message(&format!("{} were not run, such as {}: {why}", more.len(), more[0])),
        }
    }
    if notifications > 0 {
        io.message(&format!(
            "{notifications} were not run: notifications about other firings cannot run again; discard them"
        ));
    }
    if waiting > 0 {
        io.message(&format!(
            "{waiting} start by themselves, when the schedules that they run after have succeeded"
        ));
    }
    print_remaining(
        io,
        remaining,
        &remaining_before.map(|at| format!(" with --until {at}")).unwrap_or_default(),
    );
    if refused.is_empty() { Ok(()) } else { Err(CliError::AlreadyReported(ExitStatus::Failed)) }
}

/// Runs each firing again and continues after a rejection. Prints one summary, in the same form as for
/// many, and returns the exit code of the first failure.
async fn rerun_each(
    client: &Client,
    firings: &[String],
    overlap: Option<&str>,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let body = overlap.map_or_else(|| json!({}), |overlap| json!({ "overlap": overlap }));
    let (mut rerun, mut refused, mut first) = (Vec::new(), Vec::new(), None);
    for firing in firings {
        let request = ApiRequest::post(format!("/v1/firings/{firing}/rerun"), body.clone());
        match client.send(&request).await {
            Ok(response) => rerun.push(json!({ "firing": firing, "as": id_of(&response.body)? })),
            Err(error) => {
                let (why, failure) = (error.to_string(), CliError::Api(error));
                io.message(&format!("{firing}:"));
                failure.print(io);
                first.get_or_insert(failure.exit());
                // Without a response it is not known whether the firing was rejected. The next request
                // would fail too.
                if matches!(
                    failure.exit(),
                    ExitStatus::Unreachable | ExitStatus::TimedOut | ExitStatus::Auth | ExitStatus::Usage
                ) {
                    break;
                }
                refused.push(json!({ "firing": firing, "why": why }));
            }
        }
    }
    let left = firings.len() - rerun.len() - refused.len();
    print_rerun(io, format, &json!({ "rerun": rerun, "refused": refused, "remaining": left }), &[])?;
    first.map_or(Ok(()), |exit| Err(CliError::AlreadyReported(exit)))
}

/// Prints which firings run again and their new ids. `-o name` prints only the new ids, so that a script
/// can wait for them. The line of a firing in `named` starts with its schedule.
fn print_rerun(io: &mut Io<'_>, format: Format, done: &Value, named: &[DeadLetter]) -> Result<(), CliError> {
    let rerun = read_as::<RerunDeadLettersResponse>(done)?.rerun;
    match format {
        Format::Name => rerun.iter().try_for_each(|one| writeln!(io.out, "{}", shown(&one.as_firing)))?,
        _ => print_one(io, format, done, "", |io, _| {
            for one in &rerun {
                if let Some(letter) = named.iter().find(|letter| letter.firing == one.firing) {
                    write!(io.out, "{}: ", shown(&letter.schedule))?;
                }
                writeln!(io.out, "{} runs again as {}", shown(&one.firing), shown(&one.as_firing))?;
            }
            Ok(())
        })?,
    }
    if format == Format::Table && rerun.is_empty() {
        io.message("no firing was run again");
    }
    Ok(())
}

async fn discard_many(client: &Client, body: Value, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let request = ApiRequest::post(format!("{PATH}/discard"), body).attempt_timeout(ATTEMPT_TIMEOUT);
    let done = client.send(&request).await?.body;
    let DiscardDeadLettersResponse { discarded, remaining } = read_as(&done)?;
    // The response has only a count, so there are no names to print.
    if format != Format::Name {
        print_one(io, format, &done, "", |io, _| Ok(writeln!(io.out, "discarded {discarded}")?))?;
    }
    print_remaining(io, remaining, "");
    Ok(())
}

async fn discard_each(
    client: &Client,
    firings: &[String],
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    for firing in firings {
        client.send(&ApiRequest::delete(format!("{PATH}/{firing}"))).await?;
        let value = json!({ "firing": firing, "discarded": true });
        print_one(io, format, &value, firing, |io, _| Ok(writeln!(io.out, "discarded {firing}")?))?;
    }
    Ok(())
}

fn print_remaining(io: &mut Io<'_>, left: u32, flags: &str) {
    if left > 0 {
        io.message(&format!("{left} more remain: run the command again{flags} to continue"));
    }
}
