//! `campanile cluster`: shows the nodes and their problems, and manages them.

use std::time::{Duration, Instant};

use campanile_api::cluster::{Cluster, ClusterProblem, Node};
use campanile_api::webhook_host::{WebhookHost, WebhookHostList};
use campanile_client::{ApiRequest, Client};
use campanile_core::primitives::time::Timestamp;
use clap::Subcommand;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::release;
use crate::connection::connect;
use crate::connection::response::{list_in, read_as};
use crate::input::args::RemoteArgs;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{self, escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::local_time::DAY;
use crate::terminal::print::{Format, print_one};
use crate::terminal::table::{Column, TableSpec, pairs};

/// Subcommands of `campanile cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// List the nodes with their role, state, replication lag and addresses; exit code 6 if the cluster cannot start
    /// runs
    #[command(aliases = ["nodes", "ls"])]
    Status,
    /// List the hosts that the responding node sends webhooks to, including unresponsive hosts
    Hosts,
    /// Transfer leadership to another node, and wait until it leads
    Transfer {
        /// ID of the new leader [default: chosen by the cluster]
        #[arg(long, value_name = "ID")]
        to: Option<u64>,
    },
    /// Accept a leader's clock that jumped ahead by more than cluster.max_clock_jump; check the clock first, because
    /// the cluster's time never goes back
    AcceptClock,
    /// List the in-doubt work after a restore; with --run or --skip, let jobs start again
    Release(release::ReleaseArgs),
    /// Remove a node permanently; its ID cannot be reused
    Remove {
        /// ID of the node
        #[arg(value_name = "ID")]
        id: u64,
    },
}

const TRANSFER_POLL: Duration = Duration::from_millis(100);
const SEE_STATUS: &str = "see `campanile cluster status`";
/// The status shows certificates that expire within this number of days.
const SHOWN_EXPIRY_DAYS: i64 = 60;

static NODES: TableSpec<Node> = TableSpec {
    plural: "nodes",
    columns: &[
        Column::new("NODE", |node: &Node| shown(&node.id)),
        Column::new("ROLE", |node: &Node| shown(&node.role)),
        Column::new("STATE", state).prose(),
        Column::new("LAG", |node: &Node| optional(node.lag.as_ref())),
        Column::new("ROUND TRIP", |node: &Node| optional(node.round_trip_ms.map(|it| format!("{it} ms"))))
            .minor(4),
        Column::new("CLOCK", |node: &Node| optional(node.clock_offset_ms.map(|it| format!("{it:+} ms"))))
            .minor(6),
        Column::new("FREE DISK", free_disk).minor(5),
        Column::new("VERSION", |node: &Node| optional(node.version.as_ref())),
        Column::new("TZDB", |node: &Node| optional(node.tzdb_version.as_ref())).minor(3),
        Column::new("MAX FORMAT", |node: &Node| optional(node.max_format_version.as_ref())).minor(2),
        Column::new("API", |node: &Node| shown(&node.api_address)),
        Column::new("PEER", |node: &Node| shown(&node.peer_address)).minor(1),
    ],
    name: |node| shown(&node.id),
};

pub(super) async fn run(args: RemoteArgs<ClusterCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        ClusterCommand::Status => status(&client, format, io).await,
        ClusterCommand::Hosts => print_hosts(&client, format, io).await,
        ClusterCommand::Transfer { to } => transfer(&client, to, format, io).await,
        ClusterCommand::AcceptClock => accept_clock(&client, format, io).await,
        ClusterCommand::Release(args) => release::run(&client, &args, format, io).await,
        ClusterCommand::Remove { id } => {
            let response = client.send(&ApiRequest::delete(format!("/v1/cluster/nodes/{id}"))).await?;
            print_one(io, format, &response.body, &id.to_string(), |io, _| {
                Ok(writeln!(io.out, "removed node {id}")?)
            })?;
            io.message(
                "workers, applications and the command line know only the addresses that you gave them: replace that of this \
                 node in CAMPANILE_ENDPOINT, in contexts and in load balancers, before you remove the last node that they know",
            );
            Ok(())
        }
    }
}

/// The part of the cluster status that a transfer changes.
#[derive(Deserialize)]
struct Leadership {
    leader: Option<u64>,
    term: u64,
    #[serde(default)]
    nodes: Vec<Node>,
}

/// Starts a transfer, and waits for its result, because the node only promises to try.
async fn transfer(client: &Client, to: Option<u64>, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let before: Leadership = read_as(&client.send(&stale_status()).await?.body)?;
    let unfit = |id: Option<u64>| before.nodes.iter().find(|node| Some(node.id) == id)?.unfit.as_ref();
    if let (Some(id), Some(why), None) = (to, unfit(to), unfit(before.leader)) {
        let detail = format!("node {id} is not ready, so it would hand the leadership back: {}", why.detail);
        return Err(CliError::Input { exit: ExitStatus::Conflict, detail, hint: SEE_STATUS.into() });
    }
    let request = to.map_or_else(|| json!({}), |to| json!({ "to": to }));
    let mut body = client.send(&ApiRequest::post("/v1/cluster/transfer", request)).await?.body;
    let deadline = Instant::now() + client.timeout();
    let leader = loop {
        let Leadership { leader, term, .. } = read_as(&body)?;
        // A repeated request can find its work done.
        if let Some(leader) = leader.filter(|leader| term > before.term || Some(*leader) == to) {
            break leader;
        }
        if Instant::now() >= deadline {
            let detail = "the transfer has begun, but no new leader is known yet".into();
            return Err(CliError::Input { exit: ExitStatus::TimedOut, detail, hint: SEE_STATUS.into() });
        }
        sleep(TRANSFER_POLL).await;
        body = status_of_quorum(client).await?;
    };
    if to.map_or(Some(leader) == before.leader, |to| to != leader) {
        let successor = to.map_or_else(|| "no other node has".to_owned(), |to| format!("node {to} has not"));
        let detail = format!("{successor} taken over, and node {leader} leads");
        return Err(CliError::Input { exit: ExitStatus::Failed, detail, hint: SEE_STATUS.into() });
    }
    let done = format!("leadership transferred to node {leader}");
    print_one(io, format, &body, &done, |io, _| Ok(writeln!(io.out, "{done}")?))
}

/// Accepts the time that the clock shows now. The request names that time, so that a later jump is not accepted too.
async fn accept_clock(client: &Client, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let cluster: Cluster = read_as(&client.send(&stale_status()).await?.body)?;
    let body = json!({ "clock": cluster.wall_clock });
    let response = client.send(&ApiRequest::post("/v1/cluster/accept-clock", body)).await?;
    let clock = read_as::<Cluster>(&response.body)?.clock.to_string();
    print_one(io, format, &response.body, &clock, |io, _| {
        let clock = io.local_times(&clock);
        Ok(writeln!(io.out, "clock accepted: log time is {clock}")?)
    })
}

/// Returns the request for the cluster. A stale read also works without a quorum, when the user most needs to see which
/// nodes are missing.
pub(super) fn stale_status() -> ApiRequest {
    ApiRequest::get("/v1/cluster").query("consistency", "stale")
}

/// Returns the cluster as a node of the quorum sees it, if there is one, and makes the client use that node. An isolated node
/// believes that no jobs run.
pub(super) async fn status_of_quorum(client: &Client) -> Result<Value, campanile_client::Error> {
    let first = client.send(&stale_status()).await?.body;
    if !first["leader"].is_null() || !client.prefer_ready_node().await {
        return Ok(first);
    }
    Ok(client.try_once(&stale_status()).await.map_or(first, |response| response.body))
}

async fn status(client: &Client, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let first = status_of_quorum(client).await?;
    let body = from_leader(client, &read_as(&first)?).await.unwrap_or(first);
    let cluster: Cluster = read_as(&body)?;
    match format {
        Format::Table => {
            let first = io.wrapped(&format!("{}{}", verdict(&cluster), escape_control(&cluster.summary)));
            writeln!(io.out, "{first}\n")?;
            let rows = summary(&cluster, io.now);
            pairs(io, rows)?;
            writeln!(io.out)?;
            NODES.print_table(io, &cluster.nodes)?;
            print_problems(io, &cluster)?;
        }
        Format::Jsonl | Format::Name => NODES.print(io, format, list_in(&body, "nodes"))?,
        Format::Json | Format::Yaml => print_one(io, format, &body, "", |_, _| Ok(()))?,
    }
    if cluster.committing { Ok(()) } else { Err(not_committing(&cluster)) }
}

/// Returns the sentence before the summary of the nodes, if there is one.
fn verdict(cluster: &Cluster) -> &'static str {
    if cluster.problems.iter().any(|problem| problem.kind == ClusterProblem::RESTORE_HELD) {
        "No jobs start, because the cluster is held after a restore: see `campanile cluster release`. "
    } else if cluster.committing && cluster.problems.iter().any(|it| it.kind == ClusterProblem::JOBS_LATE) {
        "Firings are being committed, but late. "
    } else if cluster.committing {
        "Firings are being committed. "
    } else {
        ""
    }
}

fn not_committing(Cluster { leader, summary, nodes, .. }: &Cluster) -> CliError {
    let name = |node: &Node| format!("node {} ({})", node.id, node.peer_address);
    let missing: Vec<String> = nodes.iter().filter(|node| node.reachable == Some(false)).map(name).collect();
    let summary = summary.as_str();
    let (detail, hint) = match missing.as_slice() {
        _ if leader.is_some() && 2 * missing.len() < nodes.len() => {
            ("the leader commits no firings".into(), summary)
        }
        [] => ("no leader: all nodes respond, but none is elected yet".into(), "try again in a moment"),
        missing => (format!("no leader: there is no quorum (missing: {})", missing.join(", ")), summary),
    };
    CliError::Input { exit: ExitStatus::Unreachable, detail, hint: hint.into() }
}

/// Returns the leader's view of the cluster, because only the leader knows lag and reachability. Tries only
/// the endpoints that the user gave: the leader's advertised address may not be reachable from here.
async fn from_leader(client: &Client, cluster: &Cluster) -> Option<Value> {
    let leader = cluster.leader.filter(|leader| *leader != cluster.node)?;
    // All at the same time, so that a silent node causes no delay.
    let ask = async |index| client.with_endpoint(index).try_once(&stale_status()).await;
    let mut responses: FuturesUnordered<_> = (0..client.endpoints().len()).map(ask).collect();
    while let Some(response) = responses.next().await {
        if let Ok(response) = response
            && read_as(&response.body).is_ok_and(|view: Cluster| view.node == leader)
        {
            return Some(response.body);
        }
    }
    None
}

fn summary(cluster: &Cluster, now: Timestamp) -> Vec<(&'static str, String)> {
    let rows = [
        ("Cluster", shown(&cluster.name)),
        ("Id", optional(cluster.id.as_ref())),
        ("Leader", cluster.leader.map_or("none".into(), |leader| leader.to_string())),
        ("Term", shown(&cluster.term)),
        ("Applied", format!("{} of {}", cluster.applied, cluster.last_log)),
        ("Format version", shown(&cluster.format_version)),
        // In the form that `verify --head` accepts.
        ("Ledger", format!("{}:{}", optional(cluster.ledger.position.as_ref()), shown(&cluster.ledger.hash))),
        ("State check", state_checks(cluster)),
        ("Schedules", shown(&cluster.schedules)),
        ("Unfinished firings", shown(&cluster.live_firings)),
        ("Certificates", expiring_certificates(cluster, now)),
        ("Answered by", format!("node {}, version {}", cluster.node, shown(&cluster.version))),
    ];
    let known = |text: &str| !text.is_empty() && !text.starts_with(format::NOTHING);
    rows.into_iter().filter(|(_, text)| known(text)).collect()
}

/// Returns a line for each node whose certificate expires soon.
fn expiring_certificates(cluster: &Cluster, now: Timestamp) -> String {
    let lines = cluster.nodes.iter().filter_map(|node| {
        let days = (node.certificate_expires_at?.0.as_millis() - now.as_millis()).div_euclid(DAY);
        (days < SHOWN_EXPIRY_DAYS).then(|| match days {
            ..0 => format!("that of node {} has expired", node.id),
            days => format!("that of node {} expires in {days} days", node.id),
        })
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Prints since when each node is not up and why, the snapshots in transit, and then the warnings.
fn print_problems(io: &mut Io<'_>, cluster: &Cluster) -> Result<(), CliError> {
    let problems = cluster.nodes.iter().filter_map(|node| {
        let problem = node.problem.as_ref()?;
        let since = problem.since.map(|at| io.local_times(&format!(" since {at}"))).unwrap_or_default();
        Some(format!("node {} is not up{since}: {}", node.id, shown(&problem.detail)))
    });
    let transfers = cluster.nodes.iter().filter_map(snapshot_transfer);
    let warnings = cluster.warnings.iter().map(|warning| format!("warning: {}", shown(warning)));
    let lines: Vec<String> =
        problems.chain(transfers).chain(warnings).map(|line| io.wrapped(&line)).collect();
    Ok(lines.iter().try_for_each(|line| writeln!(io.out, "\n{line}"))?)
}

fn snapshot_transfer(node: &Node) -> Option<String> {
    let transfer = node.snapshot_transfer.as_ref()?;
    let [sent, total] = [transfer.sent_bytes, transfer.total_bytes].map(|bytes| bytes as f64 / 1e6);
    let pace = transfer.bytes_per_second.zip(transfer.remaining_seconds).map(|(rate, remaining)| {
        format!(" at {:.2} MB/s, about {} remaining", rate as f64 / 1e6, format::seconds(remaining))
    });
    Some(format!(
        "node {} is receiving a snapshot: {sent:.1} of {total:.1} MB{}",
        node.id,
        pace.unwrap_or_default()
    ))
}

fn state(node: &Node) -> String {
    match (&node.problem, node.reachable) {
        (Some(problem), _) => shown(&problem.kind),
        (None, Some(true)) if node.unfit.is_some() => "unfit".to_owned(),
        (None, reachable) => optional(reachable.map(|is_up| if is_up { "up" } else { "down" })),
    }
}

/// Returns how the state of each other node compares with that of the responding one.
fn state_checks(cluster: &Cluster) -> String {
    let others = cluster.nodes.iter().filter(|node| node.id != cluster.node);
    let lines = others.map(|node| {
        let result = match node.state_check {
            Some(check) if check.equal => format!("are equal at entry {}", check.index),
            Some(check) => format!("DIFFER at entry {}", check.index),
            None => "are not compared yet".into(),
        };
        format!("nodes {} and {} {result}", cluster.node, node.id)
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn free_disk(node: &Node) -> String {
    optional(node.free_disk_bytes.map(|bytes| format!("{:.1} GB", bytes as f64 / 1e9)))
}

static HOSTS: TableSpec<WebhookHost> = TableSpec {
    plural: "hosts",
    columns: &[
        Column::new("HOST", |host: &WebhookHost| shown(&host.host)),
        Column::new("IN FLIGHT", |host: &WebhookHost| shown(&host.in_flight)),
        Column::new("WAITING", |host: &WebhookHost| shown(&host.waiting)),
        Column::new("CIRCUIT", |host: &WebhookHost| shown(&host.state)),
        Column::new("FAILURES", |host: &WebhookHost| shown(&host.failures)),
        Column::new("FAILING SINCE {zone}", |host: &WebhookHost| optional(host.failing_since.as_ref()))
            .minor(1),
        Column::new("OPEN UNTIL {zone}", |host: &WebhookHost| optional(host.open_until.as_ref())).minor(2),
    ],
    name: |host| shown(&host.host),
};

/// Shows the hosts of the first node that responds. Each node has its own list.
async fn print_hosts(client: &Client, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let body = client.send(&ApiRequest::get("/v1/hosts")).await?.body;
    if matches!(format, Format::Json | Format::Yaml) {
        return print_one(io, format, &body, "", |_, _| Ok(()));
    }
    HOSTS.print(io, format, list_in(&body, "items"))?;
    if format == Format::Table {
        writeln!(io.err, "as seen by node {}", read_as::<WebhookHostList>(&body)?.node)?;
    }
    Ok(())
}
