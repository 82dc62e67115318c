//! `campanile queue`: shows waiting and leased firings, and manages the limits of queues.

use std::path::PathBuf;
use std::str::FromStr;

use campanile_api::merge_patch::merge;
use campanile_api::queue::{Queue, ThrottledHost};
use campanile_api::time::DurationText;
use campanile_client::{ApiRequest, Client};
use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;
use serde_json::{Value, json};

use super::changes;
use super::update::{retry_on_conflict, unchanged};
use crate::connection::response::list_in;
use crate::connection::{connect, print_list, remove_each, without_nulls};
use crate::input::args::{self, RemoteArgs};
use crate::input::args::{OrNone, set_field};
use crate::input::manifest::read_object;
use crate::terminal::error::CliError;
use crate::terminal::format::{self, joined, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_separator, print_typed};
use crate::terminal::table::{Column, TableSpec, pairs};

/// Subcommands of `campanile queue`.
#[derive(Debug, Subcommand)]
pub(super) enum QueueCommand {
    /// List queues with their backlog, running firings and limits
    #[command(visible_alias = "list")]
    Ls {
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
    },
    /// Show queues
    #[command(aliases = ["show", "describe"])]
    Get {
        /// Names of the queues
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
    /// Set the limits, the order or the allowed namespaces of a queue; flags that you leave out keep their values
    Put(QueuePutArgs),
    /// Reset the limits, order and namespaces of queues, and resume them; their firings are kept
    #[command(visible_alias = "delete")]
    Rm {
        /// Names of the queues
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
    /// Pause a queue; firings that are already running continue
    Pause {
        /// Name of the queue
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
        /// Reason for the pause, shown with the queue
        #[arg(long, value_name = "TEXT")]
        note: String,
    },
    /// Resume a paused queue
    Resume {
        /// Name of the queue
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
    },
}

/// Arguments of `campanile queue put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub(super) struct QueuePutArgs {
    /// Name of the queue
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// Concurrency limit: maximum number of running (leased) firings, or `none`
    #[arg(long, value_name = "N", group = "limits")]
    max_in_flight: Option<OrNone<u32>>,
    /// Maximum number of running firings with the same concurrency key; a new queue allows 1
    #[arg(long = "per-key", value_name = "N", group = "limits")]
    max_in_flight_per_key: Option<u32>,
    /// Most firings that start in any period of this length, such as 10/1s or 600/1h, or `none`
    #[arg(long, value_name = "N/DURATION", group = "limits")]
    rate: Option<OrNone<Rate>>,
    /// Firings that can start at once after an idle period, on top of the rate, or `none`; with 1, starts are evenly spaced
    #[arg(long, value_name = "N", group = "limits")]
    burst: Option<OrNone<u32>>,
    /// Order among firings of the same priority: `fifo` is the oldest first, and `fair` serves namespaces round robin, and
    /// the schedules of each
    #[arg(long, value_name = "ORDER", value_parser = ["fifo", "fair", "default"], group = "limits")]
    order: Option<String>,
    /// Namespace whose schedules may use the queue (repeatable, or comma-separated)
    #[arg(long = "namespace", short, value_name = "NAMESPACE", value_delimiter = ',', value_parser = args::segment, group = "limits")]
    namespaces: Vec<String>,
    /// Let the schedules of all namespaces use the queue
    #[arg(long, group = "limits", conflicts_with = "namespaces")]
    all_namespaces: bool,
    /// YAML or JSON file that replaces all settings; `-` reads standard input
    #[arg(short, long, value_name = "FILE", group = "limits")]
    #[arg(conflicts_with_all = ["max_in_flight", "max_in_flight_per_key", "rate", "burst", "order", "namespaces", "all_namespaces"])]
    file: Option<PathBuf>,
    /// Change the queue only if it still has this ETag, which `get` shows
    #[arg(long, value_name = "ETAG")]
    if_match: Option<String>,
}

/// Maximum number of leases per period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Rate {
    count: u32,
    per: DurationText,
}

/// Parses a rate such as `10/1s`. The node checks the allowed range.
impl FromStr for Rate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('/').map(|(count, per)| (count.trim().parse(), args::span(per.trim()))) {
            Some((Ok(count), Ok(per))) => Ok(Self { count, per: DurationText(per) }),
            _ => Err("use a rate such as 10/1s, which means 10 leases per second"),
        }
    }
}

static QUEUES: TableSpec<Queue> = TableSpec {
    plural: "queues",
    columns: &[
        Column::new("NAME", |queue: &Queue| shown(&queue.name)),
        Column::new("STATE", |queue: &Queue| shown(&queue.state)),
        Column::new("WAITING", |queue: &Queue| shown(&queue.depth)),
        Column::new("LEASED", |queue: &Queue| shown(&queue.leased)),
        Column::new("OLDEST {zone}", |queue: &Queue| optional(queue.oldest_waiting_since.as_ref())),
        Column::new("MAX", |queue: &Queue| optional(queue.max_in_flight.as_ref())).minor(4),
        Column::new("PER KEY", |queue: &Queue| shown(&queue.max_in_flight_per_key)).minor(2),
        Column::new("RATE", |queue: &Queue| optional(rate(queue))).minor(3),
        Column::new("NAMESPACES", |queue: &Queue| joined(&queue.namespaces, "all")).minor(1),
        Column::new("ORDER", |queue: &Queue| optional(queue.order.as_ref())).minor(1),
        Column::new("NOTE", |queue: &Queue| optional(note(queue))).minor(5).prose(),
    ],
    name: |queue| shown(&queue.name),
};

fn note(queue: &Queue) -> Option<String> {
    if let Some(pause) = &queue.paused {
        return Some(pause.note.clone());
    }
    let (first, others) = queue.throttled.split_first()?;
    let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
    Some(describe_throttle(first) + &more)
}

fn describe_throttle(ThrottledHost { namespace, host, until, .. }: &ThrottledHost) -> String {
    format!("{host} has asked {namespace} to wait until {until}")
}

pub(super) async fn run(args: RemoteArgs<QueueCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        QueueCommand::Ls { limit } => {
            print_list(&client, ApiRequest::get("/v1/queues"), limit, &QUEUES, format, io).await
        }
        QueueCommand::Get { names } => get(&client, &names, format, io).await,
        QueueCommand::Put(args) => put(&client, args, format, io).await,
        QueueCommand::Rm { names } => {
            remove_each(&client, &names, path_of, format, io, |name| {
                format!("reset the limits of {name}; its firings stay")
            })
            .await
        }
        QueueCommand::Pause { name, note } => {
            let request = ApiRequest::post(format!("{}/pause", path_of(&name)), json!({ "note": note }));
            let response = client.send(&request).await?;
            print_typed(io, format, &response.body, &name, |io, queue: Queue| {
                Ok(writeln!(io.out, "paused {name}, {} leased firings continue", queue.leased)?)
            })
        }
        QueueCommand::Resume { name } => {
            let request = ApiRequest::post(format!("{}/resume", path_of(&name)), json!({}));
            let response = client.send(&request).await?;
            print_typed(io, format, &response.body, &name, |io, queue: Queue| {
                Ok(writeln!(io.out, "resumed {name}, {} firings wait", queue.depth)?)
            })
        }
    }
}

/// Returns the URL path of a queue. The name is validated, so it needs no escaping.
fn path_of(name: &str) -> String {
    format!("/v1/queues/{name}")
}

async fn get(client: &Client, names: &[String], format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    for (index, name) in names.iter().enumerate() {
        let response = client.send(&ApiRequest::get(path_of(name))).await?;
        if index > 0 {
            print_separator(io, format)?;
        }
        print_typed(io, format, &response.body, name, |io, queue| {
            Ok(pairs(io, overview(&queue, response.etag.as_deref()))?)
        })?;
    }
    Ok(())
}

/// Returns the rows of a queue's table view, without unset limits.
fn overview(queue: &Queue, etag: Option<&str>) -> Vec<(&'static str, String)> {
    let paused = queue.paused.as_ref().map(|it| format!("since {} by {}: {}", it.at, it.by, shown(&it.note)));
    let updated = queue.updated_at.map(|at| format!("{at} by {}", optional(queue.updated_by.as_ref())));
    let rows = [
        ("Name", shown(&queue.name)),
        ("State", shown(&queue.state)),
        ("Paused", optional(paused)),
        ("Throttled", joined(&queue.throttled.iter().map(describe_throttle).collect::<Vec<_>>(), "")),
        ("Waiting", shown(&queue.depth)),
        ("Oldest", optional(queue.oldest_waiting_since.as_ref())),
        ("Available at", optional(queue.next_available_at.as_ref())),
        ("Leased", shown(&queue.leased)),
        ("Max leased", optional(queue.max_in_flight.as_ref())),
        ("Max per key", shown(&queue.max_in_flight_per_key)),
        ("Rate", optional(rate(queue))),
        ("Order", optional(queue.order.as_ref())),
        ("Namespaces", joined(&queue.namespaces, "")),
        ("Updated", updated.unwrap_or("never, default limits".into())),
        ("ETag", etag.unwrap_or_default().to_owned()),
    ];
    rows.into_iter().filter(|(_, text)| !matches!(text.as_str(), "" | format::NOTHING)).collect()
}

async fn put(client: &Client, args: QueuePutArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let file = args.file.as_ref().map(|file| read_object(io, file)).transpose()?;
    let change = async || {
        let current = client.send(&ApiRequest::get(path_of(&args.name))).await?;
        // The API keeps the order and the namespaces that a request leaves out.
        let body = match &file {
            Some(file) => {
                merge(json!({ "order": "default", "namespaces": [] }), &without_nulls(file.clone()))
            }
            None => with_flags(current.body.clone(), &args),
        };
        let condition = unchanged(args.if_match.as_deref().or(current.etag.as_deref()));
        let response =
            client.send(&ApiRequest::put(path_of(&args.name), body).precondition(condition)).await?;
        Ok((current.body, response))
    };
    let (before, response) =
        if args.if_match.is_some() { change().await } else { retry_on_conflict(change).await }?;
    if response.status != 201 {
        let fields = ["max_in_flight", "max_in_flight_per_key", "rate", "burst", "order", "namespaces"];
        changes::print_replaced(io, &args.name, &before, &response.body, &fields);
    }
    if removes_a_namespace(&before, &response.body)
        && response.body["depth"].as_u64().is_some_and(|depth| depth > 0)
    {
        io.warn("the firings of a namespace that is no longer listed keep waiting, until you list it again or cancel them");
    }
    print_typed(io, format, &response.body, &args.name, |io, queue| {
        let done = if response.status == 201 { "created" } else { "put" };
        Ok(writeln!(io.out, "{done} {}: {}", args.name, limits(&queue))?)
    })
}

fn with_flags(mut queue: Value, args: &QueuePutArgs) -> Value {
    set_field(&mut queue, "max_in_flight", args.max_in_flight);
    set_field(&mut queue, "max_in_flight_per_key", args.max_in_flight_per_key);
    // A burst cannot outlive its rate. One that stands for a whole period of it must not exceed a lower rate either.
    let whole_period = queue["burst"].as_u64().filter(|burst| queue["rate"]["count"] == *burst);
    let ends_burst =
        args.rate.is_some_and(|OrNone(rate)| rate.is_none_or(|rate| whole_period > Some(rate.count.into())));
    set_field(&mut queue, "rate", args.rate);
    set_field(&mut queue, "burst", args.burst.or(ends_burst.then_some(OrNone(None))));
    set_field(&mut queue, "order", args.order.as_ref());
    set_field(
        &mut queue,
        "namespaces",
        (args.all_namespaces || !args.namespaces.is_empty()).then_some(&args.namespaces),
    );
    queue
}

/// Returns true if a namespace can no longer use a queue. An empty list allows all.
fn removes_a_namespace(before: &Value, after: &Value) -> bool {
    let [before, after] = [before, after].map(|queue| list_in(queue, "namespaces"));
    !after.is_empty() && (before.is_empty() || before.iter().any(|name| !after.contains(name)))
}

/// Describes all limits of a queue in one line.
fn limits(queue: &Queue) -> String {
    let max = queue.max_in_flight.map_or("no limit on leases".into(), |max| format!("at most {max} leased"));
    let rate = rate(queue).map_or("no rate limit".into(), |rate| format!("at most {rate}"));
    let only = if queue.namespaces.is_empty() { "" } else { ", only for " };
    let order = queue.order.as_ref().map(|order| format!(", in {} order", shown(order))).unwrap_or_default();
    format!(
        "{max}, {} per key, {rate}{order}{only}{}",
        queue.max_in_flight_per_key,
        joined(&queue.namespaces, "")
    )
}

/// Returns the rate in the form that `put` accepts, and its burst if one is set.
fn rate(queue: &Queue) -> Option<String> {
    let burst = queue.burst.map(|burst| format!(" (burst {burst})")).unwrap_or_default();
    queue.rate.map(|rate| format!("{}/{}{burst}", rate.count, rate.per))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_number_in_a_duration() {
        let read = |text: &str| text.parse().map(|Rate { count, per }| (count, per.0.as_millis()));
        assert_eq!(read("10/1s"), Ok((10, 1_000)));
        assert_eq!(read("600 / 1h"), Ok((600, 3_600_000)));
        for bad in ["", "10", "10/", "/1s", "x/1s", "10/s", "-1/1s", "10/1s/1s"] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
    }
}
