//! `campanile firing`: shows the runs of schedules, runs them again or cancels them. Other commands use it to wait for
//! a firing and to describe it.

use std::cmp::Reverse;
use std::time::Duration;

use campanile_api::firing::{Attempt, DecisionInfo, Firing, LeaseHolder, RerunPlan};
use campanile_api::output::is_cut;
use campanile_api::problem::Code;
use campanile_api::released_texts::CommandEnd;
use campanile_api::time::Rfc3339;
use campanile_client::{ApiRequest, Client, Error};
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use clap::{ArgGroup, Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::connection::response::{Summary, Verdict, has_code, list_in, read_as};
use crate::connection::{connect, path_of, print_list};
use crate::input::args::{self, RemoteArgs, Stale};
use crate::input::files::payload;
use crate::input::time_args;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{self, escape_control, milliseconds, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one, print_typed};
use crate::terminal::progress::{slow_read, with_status_line};
use crate::terminal::table::{Column, TableSpec, pairs};

/// Maximum number of firings that are searched for the latest one that was not skipped.
const MAX_SEARCHED: u64 = 100;

const FINAL_STATES: [&str; 6] = ["succeeded", "failed", "timed_out", "cancelled", "unknown", "skipped"];
const FIRST_POLL: Duration = Duration::from_millis(100);
const SLOWEST_POLL: Duration = Duration::from_secs(2);
/// Maximum wait for the output of a stopped job. The output arrives after the firing has ended.
const LATE_OUTPUT: Duration = Duration::from_secs(3);

/// Lateness from which it is shown by default, in milliseconds.
pub(super) const NOTABLY_LATE_MS: u64 = 1_000;

/// The states of firings that have not ended.
const UNFINISHED: [&str; 3] = ["queued", "waiting", "running"];

/// Arguments of `campanile firing rerun`.
#[derive(Debug, Args)]
pub(super) struct RerunArgs {
    /// ID of the firing (frg_…), or the name of a schedule to select its latest firing
    #[arg(value_name = "ID|NAME")]
    id: String,
    /// Payload to send: JSON, or @FILE [default: the payload of the original trigger, or else of the schedule]
    #[arg(long, value_name = "JSON")]
    payload: Option<String>,
    /// Overlap policy for this run, overriding that of the schedule
    #[arg(long, value_name = "MODE", value_parser = Overlap::NAMES)]
    overlap: Option<String>,
    /// Rerun even if an upstream schedule has not succeeded [default: rerun the upstream schedule first]
    #[arg(long)]
    ignore_upstream: bool,
    /// Wait for the result, up to --timeout; exit code 7 on timeout, 8 if the new firing failed
    #[arg(long)]
    wait: bool,
    /// Idempotency key, which makes the command safe to retry: for 24 hours, the same key returns the same firing
    /// [default: random]
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
}

/// Subcommands of `campanile firing`.
#[derive(Debug, Subcommand)]
pub(super) enum FiringCommand {
    /// List firings (runs), newest first
    #[command(visible_alias = "list")]
    Ls {
        /// Only firings of this schedule, including skipped scheduled times
        #[arg(short, long, value_name = "NAME", value_parser = args::name)]
        schedule: Option<ScheduleName>,
        /// Only firings of this namespace
        #[arg(short, long, value_parser = args::segment, conflicts_with = "schedule")]
        namespace: Option<String>,
        /// Only firings in this state: queued, waiting, running, succeeded, failed, timed_out, cancelled,
        /// unknown, skipped
        #[arg(long, value_name = "STATE")]
        state: Option<String>,
        /// Only firings with an attempt on this worker, or on a process of this host
        #[arg(long, value_name = "NAME")]
        worker: Option<String>,
        /// Only firings scheduled at or after this time, such as -1h or yesterday. HH:MM means its most recent
        /// occurrence
        #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
        from: Option<Timestamp>,
        /// Only firings scheduled before this time. HH:MM means its most recent occurrence. A date includes its day
        #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
        #[arg(alias = "before")]
        until: Option<Timestamp>,
        /// Maximum number of results
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
        #[command(flatten)]
        stale: Stale,
    },
    /// Show a firing with its attempts, results and output; `-o wide` adds which leader started it
    #[command(aliases = ["show", "describe"])]
    Get {
        /// ID of the firing (frg_…), or the name of a schedule to select its latest firing
        #[arg(value_name = "ID|NAME")]
        id: String,
        #[command(flatten)]
        stale: Stale,
    },
    /// Run a firing again with the current definition of its schedule
    #[command(alias = "retry")]
    Rerun(RerunArgs),
    /// Cancel queued or running firings, by ID or by filter; results that arrive later are rejected
    Cancel(CancelArgs),
}

/// Arguments of `campanile firing cancel`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("selection").required(true).multiple(true))]
pub(super) struct CancelArgs {
    /// IDs of the firings, frg_…
    #[arg(value_name = "ID", group = "selection", conflicts_with_all = ["schedule", "namespace", "queue", "state", "until"])]
    ids: Vec<String>,
    /// Cancel the firings of this schedule
    #[arg(short, long, value_name = "NAME", value_parser = args::name, group = "selection")]
    schedule: Option<ScheduleName>,
    /// Cancel the firings of this namespace
    #[arg(short, long, value_parser = args::segment, group = "selection", conflicts_with = "schedule")]
    namespace: Option<String>,
    /// Cancel the firings of all schedules that use this queue; with --schedule, those of its firings that are in this queue
    #[arg(short, long, value_parser = args::segment, group = "selection")]
    queue: Option<String>,
    /// Only firings in this state (repeatable) [default: queued and waiting]
    #[arg(long, value_name = "STATE", value_parser = UNFINISHED)]
    state: Vec<String>,
    /// Only firings scheduled before this time, such as -1h. A date includes its day
    #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
    #[arg(alias = "before")]
    until: Option<Timestamp>,
    /// List the matching firings without cancelling them
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: RemoteArgs<FiringCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        FiringCommand::Ls { schedule, namespace, state, worker, from, until, limit, stale } => {
            let after = from.map(time_args::exclusive_start);
            let unfiltered =
                schedule.clone().filter(|_| state.is_none() && worker.is_none() && after.or(until).is_none());
            let path = schedule
                .map_or_else(|| "/v1/firings".to_owned(), |name| format!("{}/firings", path_of(&name)));
            let request = stale
                .apply_to(ApiRequest::get(path))
                .query_if("namespace", namespace)
                .query_if("state", state)
                .query_if("worker", worker)
                .query_if("after", after.map(timestamp_text))
                .query_if("before", until.map(timestamp_text));
            match (print_list(&client, request, Some(limit), &FIRINGS, format, io).await, unfiltered) {
                (Err(CliError::Api(error)), Some(name)) => {
                    let mut firings = find_after_deletion(&client, &name, error).await?;
                    if let Some(now) = firings[0]["schedule"].as_str().filter(|now| *now != name.as_str()) {
                        let (detail, hint) =
                            (format!("{name} was renamed to {now}"), format!("use --schedule {now}"));
                        return Err(CliError::Input { exit: ExitStatus::NotFound, detail, hint });
                    }
                    firings.truncate(limit as usize);
                    io.message(&format!(
                        "{name} was deleted; these are the firings of its last scheduled time"
                    ));
                    FIRINGS.print(io, format, &firings)
                }
                (result, _) => result,
            }
        }
        FiringCommand::Get { id, stale } => {
            let id = with_status_line(resolve(&client, &id, stale), io, slow_read).await?;
            let request = stale.apply_to(ApiRequest::get(format!("/v1/firings/{id}")));
            let firing = with_status_line(client.send(&request), io, slow_read).await?.body;
            print_typed(io, format, &firing, &id, |io, firing| print_firing(io, &firing))
        }
        FiringCommand::Rerun(args) => rerun(&client, args, format, io).await,
        FiringCommand::Cancel(args) => {
            args.ids.iter().try_for_each(|id| check_id(id))?;
            cancel(&client, &args, format, io).await
        }
    }
}

/// Returns the firings of a one-off schedule that was deleted after its last scheduled time, newest first. `error` is
/// the response to the request for its firings, and is returned in every other case.
pub(super) async fn find_after_deletion(
    client: &Client,
    name: &ScheduleName,
    error: Error,
) -> Result<Vec<Value>, Error> {
    if !has_code(&error, Code::NotFound) {
        return Err(error);
    }
    // Only explanations find a deleted schedule by its name without reading the whole ledger.
    let request = ApiRequest::get(format!("/v1/explain/{name}"));
    let Ok(mut explanation) = client.send(&request).await else { return Err(error) };
    if let Some(last) = read_as(&explanation.body).ok().and_then(|it: Verdict| it.nearest.before) {
        explanation = client.send(&request.query("at", &last)).await?;
    }
    let mut firings = list_in(&explanation.body, "firings").to_vec();
    firings.sort_by_cached_key(|firing| Reverse(read_as(firing).ok().map(|it: Firing| it.run)));
    if firings.is_empty() { Err(error) } else { Ok(firings) }
}

async fn rerun(client: &Client, args: RerunArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let id = resolve(client, &args.id, Stale::default()).await?;
    if id != args.id {
        io.message(&format!("the latest firing of {} is {id}", args.id));
    }
    let mut body = json!({});
    if let Some(text) = &args.payload {
        body["payload"] = payload(io, text)?;
    }
    if let Some(overlap) = args.overlap {
        body["overlap"] = overlap.into();
    }
    let path = format!("/v1/firings/{id}/rerun");
    if args.ignore_upstream {
        body["ignore_upstream"] = true.into();
    }
    // The request itself reports every error.
    if let Some(plan) = client.send(&ApiRequest::get(&path)).await.ok().and_then(|it| read_as(&it.body).ok())
    {
        rerun_effect(&plan, args.ignore_upstream).iter().for_each(|text| io.message(&escape_control(text)));
    }
    let request = ApiRequest::post(path, body).key(args.idempotency_key);
    fire(client, &request, args.wait, "started again", format, io).await
}

/// Describes what a re-run does besides the firing itself.
fn rerun_effect(plan: &RerunPlan, ignores_upstream: bool) -> Option<String> {
    let (missing, then) = (plan.missing.join(" and "), plan.then.join(", "));
    let first: Vec<&str> = plan.runs.iter().map(|run| &*run.schedule).collect();
    match &plan.running {
        Some(other) if missing.is_empty() => Some(format!("it is already running again as {other}")),
        _ if missing.is_empty() => None,
        _ if ignores_upstream && then.is_empty() => Some(format!("it runs without {missing}")),
        _ if ignores_upstream => Some(format!("it runs without {missing}, and then starts {then}")),
        _ if first.is_empty() => None,
        _ => Some(format!(
            "{} runs again first; this one starts by itself after the success",
            first.join(" and ")
        )),
    }
}

/// Returns a firing id, or for the name of a schedule, the id of its latest firing that was not skipped.
async fn resolve(client: &Client, given: &str, stale: Stale) -> Result<String, CliError> {
    let Some(name) = args::name(given).ok().filter(|_| !given.starts_with("frg_")) else {
        return check_id(given).map(|()| given.to_owned());
    };
    let mut pages = client
        .pages(stale.apply_to(ApiRequest::get(format!("{}/firings", path_of(&name)))), Some(MAX_SEARCHED));
    while let Some(firings) = pages.next().await? {
        let firings: Vec<Firing> = read_as(&firings.into())?;
        if let Some(Firing { id, .. }) = firings.into_iter().find(|firing| firing.state != "skipped") {
            return check_id(&id).map(|()| id);
        }
    }
    Err(CliError::Input {
        exit: ExitStatus::NotFound,
        detail: format!("{name} has no recent firing"),
        hint: format!("see `campanile firing ls --schedule {name}`"),
    })
}

/// Validates a firing id, because it becomes part of a URL path.
fn check_id(id: &str) -> Result<(), CliError> {
    let plain =
        id.strip_prefix("frg_").is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let hint = "an id starts with frg_; `campanile firing ls` lists them";
    if plain { Ok(()) } else { Err(CliError::usage(format!("{id:?} is not a firing id"), hint)) }
}

/// Sends a request that creates a firing. With `wait`, waits for its result, at most for the client's timeout.
pub(super) async fn fire(
    client: &Client,
    request: &ApiRequest,
    wait: bool,
    done: &str,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut body = client.send(request).await?.body;
    let id = id_of(&body)?;
    if !wait {
        return print_one(io, format, &body, &id, |io, _| {
            // Scripts read the id, so standard output has nothing else.
            let id = escape_control(&id);
            writeln!(io.out, "{id}")?;
            let waits = body["reason"].as_str().filter(|_| body["state"] == "waiting");
            let waits = waits
                .map(|reason| format!(", but it {}", escape_control(reason.trim_start_matches("it "))))
                .unwrap_or_default();
            io.message(&format!("{done}{waits}; follow it with `campanile logs {id} --follow`"));
            Ok(())
        });
    }
    io.message(&format!("{done}, waiting for {}", escape_control(&id)));
    let limit = client.timeout();
    let all = match timeout(limit, wait_for_all(client, &mut body)).await {
        Ok(ended) => ended?,
        Err(_) => {
            let firing: Firing = read_as(&body)?;
            let detail = format!(
                "{} has not ended after {}: {}",
                optional(firing.schedule.as_ref()),
                Span::from(limit),
                describe_progress(&firing)
            );
            let id = shown(&firing.id);
            let hint =
                format!("it continues: see `campanile firing get {id}`, or wait longer with --timeout 10m");
            return Err(CliError::Input { exit: ExitStatus::TimedOut, detail, hint });
        }
    };
    if all.len() > 1 {
        for firing in &all {
            let result = if firing.worker_was_away { "away".to_owned() } else { shown(&firing.state) };
            io.message(&format!("{}: {result} ({})", optional(firing.worker.as_ref()), shown(&firing.id)));
        }
    }
    let id = id_of(&body)?;
    let output = poll_until(client, &id, &mut body, |firing| !awaits_output(firing));
    // Missing output does not change the result, so a timeout is ignored here.
    let _ = timeout(LATE_OUTPUT, output).await;
    let firing: Firing = read_as(&body)?;
    print_one(io, format, &body, &id, |io, _| print_firing(io, &firing))?;
    match firing.state.as_str() {
        "succeeded" => Ok(()),
        _ => {
            io.message(&describe_failure(&firing));
            Err(CliError::AlreadyReported(ExitStatus::FiringFailed))
        }
    }
}

/// Waits for the new firing in `body` and for those of the other workers, and returns them all.
///
/// While it waits, `body` is the firing that has not ended. Afterwards it is the one that decides the result: the first
/// that has failed, or else the first of all.
async fn wait_for_all(client: &Client, body: &mut Value) -> Result<Vec<Firing>, CliError> {
    let mut bodies = vec![body.clone()];
    bodies.extend(firings_of_other_workers(client, &read_as(&bodies[0])?).await?);
    let mut all: Vec<Firing> = Vec::new();
    for next in &mut bodies {
        let id = id_of(next)?;
        *body = next.take();
        // A machine that is away can take days to return.
        poll_until(client, &id, body, |firing| has_ended(firing) || firing.worker_was_away).await?;
        all.push(read_as(body)?);
        *next = body.take();
    }
    let failed = all.iter().position(|firing| firing.state != "succeeded" && !firing.worker_was_away);
    *body = bodies.swap_remove(failed.unwrap_or(0));
    Ok(all)
}

/// Returns the firings that `deliver: every_worker` has created together with `first`, which alone is in the response.
async fn firings_of_other_workers(client: &Client, first: &Firing) -> Result<Vec<Value>, CliError> {
    let (Some(schedule), Some(_)) = (&first.schedule, &first.worker) else { return Ok(Vec::new()) };
    let margin = Span::from_secs(1);
    let request = ApiRequest::get(format!("/v1/schedules/{schedule}/firings"))
        .query("after", &timestamp_text(first.scheduled_at.0 - margin))
        .query("before", &timestamp_text(first.scheduled_at.0 + margin));
    let (mut pages, mut others) = (client.pages(request, None), Vec::new());
    while let Some(page) = pages.next().await? {
        for body in page {
            let firing: Firing = read_as(&body)?;
            if firing.decided.index == first.decided.index && firing.id != first.id {
                others.push(body);
            }
        }
    }
    // The list has the newest first.
    others.reverse();
    Ok(others)
}

/// Returns the id of a new firing. Reads nothing else, because the firing exists even if this release cannot parse the
/// rest.
pub(super) fn id_of(firing: &Value) -> Result<String, CliError> {
    #[derive(Deserialize)]
    struct Created {
        id: String,
    }
    Ok(read_as::<Created>(firing)?.id)
}

/// Returns true if the firing is in a final state.
pub(super) fn has_ended(firing: &Firing) -> bool {
    FINAL_STATES.contains(&firing.state.as_str())
}

/// Polls the firing at growing intervals until `is_wanted` returns true. The caller sets a time limit.
async fn poll_until(
    client: &Client,
    id: &str,
    body: &mut Value,
    is_wanted: fn(&Firing) -> bool,
) -> Result<(), CliError> {
    let mut wait = FIRST_POLL;
    while !is_wanted(&read_as(body)?) {
        tokio::time::sleep(wait).await;
        wait = (wait * 3 / 2).min(SLOWEST_POLL);
        match client.send(&ApiRequest::get(format!("/v1/firings/{id}"))).await {
            Ok(response) => *body = response.body,
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn cancel(client: &Client, args: &CancelArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let is_filter = args.ids.is_empty();
    let ids = if is_filter { firings_to_cancel(client, args).await? } else { args.ids.clone() };
    if ids.is_empty() {
        io.message("no firing matches");
    }
    for id in &ids {
        let (request, done) = match args.dry_run {
            true => (ApiRequest::get(format!("/v1/firings/{id}")), "would cancel"),
            false => (ApiRequest::post(format!("/v1/firings/{id}/cancel"), json!({})), "cancelled"),
        };
        match client.send(&request).await {
            // It has ended since it was listed.
            Err(Error::Problem(problem)) if is_filter && problem.code == Code::Conflict.as_str() => {}
            response => {
                print_one(io, format, &response?.body, id, |io, _| Ok(writeln!(io.out, "{done} {id}")?))?
            }
        }
    }
    Ok(())
}

/// Returns the ids of the firings that match, newest first within a schedule, because cancelling an older firing first
/// would let the next one start.
async fn firings_to_cancel(client: &Client, args: &CancelArgs) -> Result<Vec<String>, CliError> {
    let mut ids = Vec::new();
    for schedule in schedules_with_unfinished(client, args).await? {
        let mut left = schedule.unfinished();
        let mut pages =
            client.pages(ApiRequest::get(format!("/v1/schedules/{}/firings", schedule.full_name())), None);
        while left > 0
            && let Some(firings) = pages.next().await?
        {
            let firings: Vec<Firing> = read_as(&firings.into())?;
            for firing in firings.iter().filter(|firing| UNFINISHED.contains(&firing.state.as_str())) {
                left = left.saturating_sub(1);
                ids.extend(args.selects(firing).then(|| shown(&firing.id)));
            }
        }
    }
    Ok(ids)
}

/// Returns the selected schedules that have unfinished firings.
async fn schedules_with_unfinished(client: &Client, args: &CancelArgs) -> Result<Vec<Summary>, CliError> {
    if let Some(name) = &args.schedule {
        return Ok(vec![read_as(&client.send(&ApiRequest::get(path_of(name))).await?.body)?]);
    }
    let is_selected = |schedule: &Summary| {
        schedule.unfinished() > 0
            && args.queue.as_deref().is_none_or(|it| schedule.target.limiting_queue() == Some(it))
    };
    let mut pages =
        client.pages(ApiRequest::get("/v1/schedules").query_if("namespace", args.namespace.as_ref()), None);
    let mut selected = Vec::new();
    while let Some(schedules) = pages.next().await? {
        selected.extend(read_as::<Vec<Summary>>(&schedules.into())?.into_iter().filter(is_selected));
    }
    Ok(selected)
}

impl CancelArgs {
    fn selects(&self, firing: &Firing) -> bool {
        // A firing stays in its queue when its schedule moves.
        if self.schedule.is_some() && self.queue.is_some() && firing.queue != self.queue {
            return false;
        }
        let has_state = match self.state.as_slice() {
            [] => firing.state != "running",
            states => states.contains(&firing.state),
        };
        has_state && self.until.is_none_or(|until| firing.scheduled_at.0 < until)
    }
}

pub(super) static FIRINGS: TableSpec<Firing> = TableSpec {
    plural: "firings",
    columns: &[
        Column::new("SCHEDULED {zone}", |firing: &Firing| shown(&firing.scheduled_at)),
        Column::new("SCHEDULE", |firing: &Firing| optional(firing.schedule.as_ref())),
        Column::new("STATE", state).prose(),
        Column::new("KIND {text}", kind).minor(1),
        Column::new("LATE", lateness)
            .minor(3)
            .keep_if(|firing| firing.start_delay_ms >= Some(NOTABLY_LATE_MS)),
        Column::new("TOOK", duration).minor(2),
        Column::new("ATTEMPTS", |firing: &Firing| shown(&firing.counted_attempts())).minor(2),
        Column::new("FIRING", |firing: &Firing| shown(&firing.id)).minor(4),
        Column::new("REASON", reason).prose(),
    ],
    name: |firing| shown(&firing.id),
};

/// Prints a firing and the output of each attempt.
fn print_firing(io: &mut Io<'_>, firing: &Firing) -> Result<(), CliError> {
    pairs(io, overview(firing, io.wide))?;
    if firing.state == "failed" && firing.attempts.last().is_some_and(|attempt| attempt.requeued) {
        let schedule = optional(firing.schedule.as_ref());
        writeln!(
            io.out,
            "\nIt may have been re-run automatically: campanile firing ls --schedule {schedule}"
        )?;
    }
    for Attempt { number, output, .. } in &firing.attempts {
        let Some(output) = non_empty(output.as_deref()) else { continue };
        writeln!(io.out, "\nOutput of attempt {number}:")?;
        output.lines().try_for_each(|line| writeln!(io.out, "  {}", escape_control(line)))?;
        if is_cut(output) {
            writeln!(
                io.out,
                "  (the whole output: campanile logs {} --attempt {number})",
                shown(&firing.id)
            )?;
        }
    }
    Ok(())
}

/// Describes how a firing failed.
pub(super) fn describe_failure(firing: &Firing) -> String {
    let schedule = optional(firing.schedule.as_ref());
    let last = firing.attempts.last();
    let reason =
        non_empty(last.and_then(|last| last.error.as_deref())).or(non_empty(firing.reason.as_deref()));
    let reason = reason.map(|reason| format!(": {}", escape_control(reason))).unwrap_or_default();
    let stopped_at = last.filter(|last| is_by_worker(last)).and_then(|last| last.settled_at);
    match (firing.state.as_str(), stopped_at) {
        ("timed_out", Some(at)) => {
            format!(
                "{schedule} was stopped by its timeout or deadline after {}",
                between(firing.decided.at, at)
            )
        }
        ("timed_out", None) => format!("{schedule} timed out{reason}"),
        ("cancelled", _) => format!("{schedule} was cancelled{reason}"),
        ("unknown", _) => format!("the result of {schedule} is unknown{reason}"),
        (state, _) => format!("{schedule} {}{reason}", escape_control(state)),
    }
}

/// Describes what an unfinished firing is waiting for or doing.
fn describe_progress(firing: &Firing) -> String {
    let running = firing.attempts.last().filter(|last| last.settled_at.is_none());
    match (running, firing.waits_until, non_empty(firing.reason.as_deref()).map(escape_control)) {
        (Some(last), ..) => {
            format!("attempt {} is running {} since {}", last.number, holder(last), last.started_at)
        }
        (None, None, None) => "it has not been sent yet".to_owned(),
        (None, None, Some(reason)) => reason,
        (None, Some(until), None) => format!("it starts at {until}"),
        (None, Some(_), Some(hold)) if firing.attempts.is_empty() => hold,
        (None, Some(until), Some(reason)) => {
            // While a retry is held, the reason describes the hold and not the failure.
            let error = firing.error.as_deref().map_or(reason, escape_control);
            format!("the last attempt failed ({error}), and the next one starts at {until}")
        }
    }
}

/// Returns true if the output of the last attempt can still arrive. A worker that was stopped reports it
/// after the attempt has ended.
fn awaits_output(firing: &Firing) -> bool {
    firing.attempts.last().is_some_and(|last| {
        is_by_worker(last)
            && matches!(last.outcome.as_deref(), Some("lease_ended" | "cancelled"))
            && last.output.is_none()
    })
}

/// Formats the result of an attempt: `running`, `failed (503): no room`, `failed with exit code 3`.
pub(super) fn attempt_result(attempt: &Attempt) -> String {
    let outcome = match attempt.outcome.as_deref() {
        None => "running",
        _ if attempt.is_refusal() && !attempt.requeued => "refused to start it",
        // Workers report `failed`. `refused` is the word for a receiver that rejects a webhook permanently.
        Some("refused") if is_by_worker(attempt) => "failed",
        Some(outcome) => outcome,
    };
    let status = attempt.status.map(|status| format!(" ({status})")).unwrap_or_default();
    escape_control(&match non_empty(attempt.error.as_deref()) {
        None => format!("{outcome}{status}"),
        Some(error) if let Some(CommandEnd::Exit(_)) = CommandEnd::parse(error) => {
            format!("{outcome}{status} with {error}")
        }
        Some(error) => format!("{outcome}{status}: {error}"),
    })
}

fn non_empty(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

pub(super) fn is_by_worker(attempt: &Attempt) -> bool {
    matches!(attempt.holder, LeaseHolder::Worker(_))
}

fn between(from: Rfc3339, to: Rfc3339) -> String {
    milliseconds(to.0.since(from.0).as_millis())
}

/// Returns the rows of a firing's table view, without the output of its attempts.
fn overview(firing: &Firing, is_wide: bool) -> Vec<(&'static str, String)> {
    let mut rows = vec![
        ("Firing", shown(&firing.id)),
        ("Schedule", optional(firing.schedule.as_ref())),
        ("Scheduled time", shown(&firing.scheduled_at)),
        ("Run", optional(Some(firing.run).filter(|run| is_wide || *run > 0))),
        ("State", state(firing)),
        ("Reason", optional(firing.reason.as_ref())),
        ("Error", optional(firing.error.as_ref().filter(|error| firing.reason.as_ref() != Some(error)))),
        ("Hint", optional(hint(firing))),
        ("Kind", shown(&firing.kind)),
        ("Worker", optional(firing.worker.as_ref())),
        ("Timer {text}", optional(firing.timer.as_ref())),
        ("Payload {text}", format::payload(firing.payload.as_ref())),
        ("Backfill", optional(firing.backfill.as_ref())),
        ("Cause", optional(firing.cause.as_ref())),
        ("Decided", optional(is_wide.then(|| decision(&firing.decided)))),
        ("Late", lateness(firing)),
        ("Waits until", optional(firing.waits_until)),
        ("Cancel requested", optional(firing.cancel_requested_at)),
        ("No follow-up", optional(firing.not_followed.as_ref().map(|skipped| &skipped.reason))),
        ("Discarded", optional(firing.discarded.as_ref().map(|discarded| discarded.at))),
    ];
    rows.extend(firing.attempts.iter().map(|attempt| ("Attempt", attempt_line(attempt))));
    rows.into_iter().filter(|(_, text)| text != format::NOTHING).collect()
}

/// Returns a likely cause of a failure that leaves no message.
fn hint(firing: &Firing) -> Option<&'static str> {
    let error = firing.attempts.last()?.error.as_deref()?;
    (CommandEnd::parse(error) == Some(CommandEnd::Signal(9)))
        .then_some("the kernel sends signal 9 when memory runs out; see `dmesg` on that machine")
}

/// Describes a decision, with its leader if that is known.
fn decision(DecisionInfo { at, index, term, node }: &DecisionInfo) -> String {
    let leader = node.map(|node| format!(" by node {node}, term {}", optional(*term))).unwrap_or_default();
    format!("{at}{leader}, log index {index}")
}

fn holder(attempt: &Attempt) -> String {
    match &attempt.holder {
        LeaseHolder::Worker(worker) => format!("by worker {}", escape_control(worker)),
        LeaseHolder::Node(node) => format!("on node {node}"),
    }
}

/// Formats an attempt as one line: `1 on node 2, started …, ended after 33.5 s, failed (503): no room`.
fn attempt_line(attempt: &Attempt) -> String {
    let mut text = format!("{} {}, started {}", attempt.number, holder(attempt), attempt.started_at);
    let sent = match is_by_worker(attempt) {
        // If a worker reports no start time, the node stores that of the lease.
        true => (attempt.sent_at.filter(|at| *at != attempt.started_at), "command started"),
        false => (attempt.sent_at, "sent"),
    };
    for (end, word) in [sent, (attempt.ended_at(), "ended")] {
        text.extend(end.map(|end| format!(", {word} after {}", between(attempt.started_at, end))));
    }
    format!("{text}, {}", attempt_result(attempt))
}

/// Returns why a firing has not succeeded. Falls back to the HTTP status or the reason, because the
/// response of a webhook may have nothing but a status.
fn reason(firing: &Firing) -> String {
    match firing.attempts.last().and_then(|last| last.status) {
        _ if firing.error.is_some() && !matches!(&*firing.state, "queued" | "waiting" | "running") => {
            optional(firing.error.as_ref())
        }
        Some(status) if firing.reason.is_none() && firing.state != "succeeded" => {
            format!("HTTP status {status}")
        }
        _ => optional(firing.reason.as_ref()),
    }
}

/// Returns the state. For a row of skipped times it includes their number.
fn state(firing: &Firing) -> String {
    let skipped = firing.skipped.as_ref().filter(|skipped| skipped.count > 1);
    shown(&firing.state) + &skipped.map(|it| format!(" × {} since {}", it.count, it.from)).unwrap_or_default()
}

/// Returns the kind, with the key of its timer, and with the worker if the firing is only for this one.
fn kind(firing: &Firing) -> String {
    let key = firing.timer.as_ref().map(|key| format!(" {key}")).unwrap_or_default();
    let worker = firing.worker.as_ref().map(|worker| format!(" on {worker}")).unwrap_or_default();
    escape_control(&format!("{}{key}{worker}", firing.kind))
}

/// Returns the time until the first attempt, if there is one.
/// Returns how long the last attempt has taken, if it has ended.
fn duration(firing: &Firing) -> String {
    let took = |last: &Attempt| Some(last.ended_at()?.0.since(last.sent_at.unwrap_or(last.started_at).0));
    optional(firing.attempts.last().and_then(took).map(|span| milliseconds(span.as_millis())))
}

fn lateness(firing: &Firing) -> String {
    optional(firing.start_delay_ms.map(milliseconds))
}
