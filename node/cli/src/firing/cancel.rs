//! `campanile firing cancel`: cancels firings by their ids, or all that match a filter.

use campanile_core::cron::parse_timestamp;
use campanile_core::definition::ScheduleName;
use campanile_core::time::Timestamp;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use crate::Io;
use crate::args::{self, Format};
use crate::connection::{name_of, path_of, print_one};
use crate::error::CliError;
use crate::format::field;
use campanile_api::problem::Code;
use campanile_client::{ApiRequest, Client, Error};

/// The states of firings that have not ended.
const UNFINISHED: [&str; 3] = ["queued", "waiting", "running"];

/// Arguments of `campanile firing cancel`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("selection").required(true).multiple(true))]
pub(crate) struct CancelArgs {
    /// Ids of the firings, frg_…
    #[arg(value_name = "ID", group = "selection", conflicts_with_all = ["schedule", "namespace", "queue", "state", "before"])]
    pub(super) ids: Vec<String>,
    /// The firings of this schedule
    #[arg(short, long, value_name = "NAME", value_parser = args::name, group = "selection")]
    schedule: Option<ScheduleName>,
    /// The firings of this namespace
    #[arg(short, long, value_parser = args::segment, group = "selection", conflicts_with = "schedule")]
    namespace: Option<String>,
    /// The firings of the schedules that use this queue
    #[arg(short, long, value_parser = args::segment, group = "selection")]
    queue: Option<String>,
    /// Only firings in this state; repeat it for several [default: queued and waiting]
    #[arg(long, value_name = "STATE", value_parser = UNFINISHED)]
    state: Vec<String>,
    /// Only firings scheduled before this time, such as -1h
    #[arg(long, value_name = "TIME", value_parser = args::past_time, allow_hyphen_values = true)]
    before: Option<Timestamp>,
    /// Show the firings, and cancel nothing
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &CancelArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let is_filter = args.ids.is_empty();
    let ids = if is_filter { matching(client, args).await? } else { args.ids.clone() };
    if ids.is_empty() {
        io.message("no firing matches");
    }
    for id in &ids {
        let (call, done) = match args.dry_run {
            true => (ApiRequest::get(format!("/v1/firings/{id}")), "would cancel"),
            false => (ApiRequest::post(format!("/v1/firings/{id}/cancel"), json!({})), "cancelled"),
        };
        match client.send(&call).await {
            // It has ended since it was listed.
            Err(Error::Problem(problem)) if is_filter && problem.code == Code::Conflict.as_str() => {}
            response => {
                print_one(io, format, &response?.body, id, |io, _| Ok(writeln!(io.out, "{done} {id}")?))?
            }
        }
    }
    Ok(())
}

/// Returns the ids of the firings that match. Those of a schedule are in the order from new to old, so that the
/// cancellation of one does not release a later one.
async fn matching(client: &Client, args: &CancelArgs) -> Result<Vec<String>, CliError> {
    let mut ids = Vec::new();
    for schedule in schedules(client, args).await? {
        let mut left = unfinished(&schedule);
        let mut pages =
            client.pages(ApiRequest::get(format!("/v1/schedules/{}/firings", name_of(&schedule))), None);
        while left > 0
            && let Some(firings) = pages.next().await?
        {
            for firing in
                firings.iter().filter(|firing| UNFINISHED.iter().any(|state| firing["state"] == *state))
            {
                left = left.saturating_sub(1);
                ids.extend(args.selects(firing).then(|| field(firing, "/id")));
            }
        }
    }
    Ok(ids)
}

/// Returns the selected schedules that have unfinished firings.
async fn schedules(client: &Client, args: &CancelArgs) -> Result<Vec<Value>, CliError> {
    let is_selected = |schedule: &Value| {
        let queue =
            schedule.pointer("/target/command/queue").or_else(|| schedule.pointer("/target/queue/name"));
        unfinished(schedule) > 0
            && args.queue.as_deref().is_none_or(|wanted| queue.is_some_and(|queue| queue == wanted))
    };
    if let Some(name) = &args.schedule {
        let schedule = client.send(&ApiRequest::get(path_of(name))).await?.body;
        return Ok(Some(schedule).filter(is_selected).into_iter().collect());
    }
    let mut pages =
        client.pages(ApiRequest::get("/v1/schedules").query_if("namespace", args.namespace.as_ref()), None);
    let mut selected = Vec::new();
    while let Some(schedules) = pages.next().await? {
        selected.extend(schedules.into_iter().filter(is_selected));
    }
    Ok(selected)
}

fn unfinished(schedule: &Value) -> u64 {
    UNFINISHED.iter().filter_map(|state| schedule["status"][state].as_u64()).sum()
}

impl CancelArgs {
    fn selects(&self, firing: &Value) -> bool {
        let has_state = match self.state.as_slice() {
            [] => firing["state"] != "running",
            states => states.iter().any(|state| firing["state"] == **state),
        };
        let scheduled_at = firing["scheduled_at"].as_str().and_then(parse_timestamp);
        has_state && self.before.is_none_or(|before| scheduled_at.is_some_and(|at| at < before))
    }
}
