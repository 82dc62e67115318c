//! `campanile verify`: checks that the ledger accounts for every scheduled time.
//!
//! It checks the ledgers of the nodes, or an export or backup in a file. A file is checked in this process,
//! without a cluster.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_api::cluster::Cluster;
use campanile_api::verify::{self as api, ChainReport, MAX_WAIT, VerifyFailure, VerifyReport};
use campanile_archive::verify::{ArchiveSource, OpenArchiveError, TrustedHead, VerifyRequest, verify};
use campanile_client::{ApiRequest, Client, Endpoint, Error, ProblemResponse};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_core::verify::Scope;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::stale_status;
use crate::connection::connect;
use crate::connection::response::read_as;
use crate::input::args::{self, Connect, Output};
use crate::input::time_args::{self, TimeText};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{escape_control, key_values, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::progress::Progress;
use crate::terminal::table::{Column, TableSpec};

/// Arguments of `campanile verify`.
#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// Export (`ledger export -o segments`) or backup to check offline, instead of the cluster
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Only schedules of this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment)]
    namespace: Option<String>,
    /// Check only runs scheduled at or after this time, such as -1h or yesterday. HH:MM means its most recent
    /// occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    from: Option<Timestamp>,
    /// Check only runs scheduled up to and including this time or day. If it is later than the last row of FILE, the rows
    /// missing at the end are reported [default: now, or the end of FILE]
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse, allow_hyphen_values = true)]
    until: Option<TimeText>,
    /// Wait until the leader has handled all scheduled times up to now, up to --timeout; exit code 7 on timeout
    #[arg(long, conflicts_with = "file")]
    wait: bool,
    /// Ledger position and hash that you saved earlier from `cluster status`, and that the ledger must contain
    /// (repeatable)
    #[arg(long = "head", value_name = "INDEX.N:HASH", value_delimiter = ',')]
    heads: Vec<TrustedHead>,
    /// Check only the nodes at the given endpoints, instead of all nodes
    #[arg(long, conflicts_with = "file")]
    only: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

/// Time that a node gets to respond after its wait has ended.
const WAIT_MARGIN: Duration = Duration::from_secs(5);

/// Maximum number of violations in the table view. Other formats show all.
const MAX_SHOWN: usize = 20;

static VIOLATIONS: TableSpec<VerifyFailure> = TableSpec {
    plural: "violations",
    columns: &[
        Column::new("VIOLATION", |one: &VerifyFailure| shown(&one.fault)),
        Column::new("POSITION", |one: &VerifyFailure| optional(one.position.as_ref())),
        Column::new("SCHEDULE", schedule),
        Column::new("SCHEDULED", |one: &VerifyFailure| optional(one.scheduled_at.as_ref())).minor(1),
        Column::new("DETAIL", |one: &VerifyFailure| shown(&one.detail)).prose(),
    ],
    name: |one| optional(one.position.as_ref()),
};

/// Returns the schedule name, or the uid if no row contains the name.
fn schedule(violation: &VerifyFailure) -> String {
    optional(violation.schedule.as_ref().or(violation.uid.as_ref()))
}

pub(super) async fn run(args: VerifyArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let format = args.output.format;
    if let Some(file) = &args.file {
        let report = verify_file(file, build_request(&args, io.now), io)?;
        print_one(io, format, &json!(report), word(Some(&report)), |io, _| {
            match !io.wide && is_all_well(&report) {
                true => print_summary(io, &report, 1),
                false => print_report(io, &escape_control(&file.display().to_string()), &report),
            }
        })?;
        return exit_status(&[Some(report)], args.wait);
    }
    let client = connect(&args.connect)?;
    let nodes = if args.only {
        (0..client.endpoints().len()).map(|index| client.with_endpoint(index)).collect()
    } else {
        each_node(&client).await?
    };
    let mut checked = Vec::new();
    for node in nodes {
        let address = node.endpoints()[0].to_string();
        let (report, body) = match verify_node(&node, &args, &address, io).await {
            Ok(body) => (Ok(read_as(&body)?), body),
            Err(error) if error.is_retryable() => {
                (Err(error.to_string()), json!({ "address": address, "error": error.to_string() }))
            }
            Err(error) => return Err(error.into()),
        };
        checked.push(CheckedNode { address, report, body });
    }
    let reports: Vec<_> = checked.iter().map(|node| node.report.clone().ok()).collect();
    let are_compared = are_compared(&reports);
    match format {
        Format::Json | Format::Yaml => {
            print_one(io, format, &checked.into_iter().map(|node| node.body).collect(), "", |_, _| Ok(()))?;
        }
        Format::Table
            if !io.wide
                && are_compared
                && reports.iter().all(|report| report.as_ref().is_some_and(is_all_well)) =>
        {
            // The node that is furthest behind limits what holds for all of them.
            if let Some(report) = reports.iter().flatten().min_by_key(|report| report.until) {
                print_summary(io, report, reports.len())?;
            }
        }
        _ => checked.iter().try_for_each(|node| print_node(io, format, node))?,
    }
    check_heads(&reports)?;
    if !are_compared && args.heads.is_empty() && reports.iter().flatten().all(|report| report.clean) {
        io.warn(
            "the ledgers were not compared with each other, because the nodes do not reach each other; to compare \
             them, pass the Ledger line of `campanile cluster status` to --head",
        );
    }
    exit_status(&reports, args.wait)
}

/// Returns an error if two clean ledgers end at the same position with different hashes. Nodes that have not
/// compared their ledgers cannot report that themselves.
fn check_heads(reports: &[Option<VerifyReport>]) -> Result<(), CliError> {
    let heads = || reports.iter().flatten().filter(|it| it.clean).filter_map(|it| it.chain.head.as_ref());
    match heads().find(|one| heads().any(|other| one.position == other.position && one.hash != other.hash)) {
        None => Ok(()),
        Some(head) => Err(CliError::failed(
            format!("the ledgers of the nodes differ at or before position {}", shown(&head.position)),
            "replace the node whose hash differs from that of the majority",
        )),
    }
}

/// Returns true if one node has found its ledger equal to those of all others that were verified.
fn are_compared(reports: &[Option<VerifyReport>]) -> bool {
    let all = || reports.iter().flatten();
    let matches = |one: &VerifyReport, other: &VerifyReport| {
        one.chain.head == other.chain.head
            || one.node == other.node
            || one.matching_nodes.iter().flatten().any(|node| Some(*node) == other.node)
    };
    all().any(|one| all().all(|other| matches(one, other)))
}

/// The report of a node, or why it has given none.
struct CheckedNode {
    address: String,
    report: Result<VerifyReport, String>,
    body: Value,
}

fn print_node(io: &mut Io<'_>, format: Format, node: &CheckedNode) -> Result<(), CliError> {
    let CheckedNode { address, report, body } = node;
    print_one(io, format, body, word(report.as_ref().ok()), |io, _| match report {
        Ok(report) => print_report(io, address, report),
        Err(why) => {
            io.message(&format!("{} {address}: {}", io.paint("1;31", "not verified:"), escape_control(why)));
            Ok(())
        }
    })
}

/// Returns true if a report has neither violations nor reservations, so that one line can stand for it.
fn is_all_well(report: &VerifyReport) -> bool {
    report.clean
        && report.chain.rows > 0
        && report.unverified == 0
        && report.up_to_date != Some(false)
        && report.zones_differ.is_none()
}

fn print_summary(io: &mut Io<'_>, report: &VerifyReport, nodes: usize) -> Result<(), CliError> {
    let until = report.until.map(|until| format!(", up to {}", io.short_time(until.0))).unwrap_or_default();
    let nodes = if nodes > 1 { format!(" ({nodes} nodes)") } else { String::new() };
    writeln!(io.out, "ok: every scheduled time is accounted for{until}{nodes}")?;
    print_open_end(io, report)
}

/// Returns an error if any ledger has violations or is empty, then if a node did not respond, then if times
/// are undecided. An empty ledger has no violations, but proves nothing.
fn exit_status(reports: &[Option<VerifyReport>], waited: bool) -> Result<(), CliError> {
    if reports.iter().flatten().any(|report| !report.clean || report.chain.rows == 0) {
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    if reports.contains(&None) {
        return Err(CliError::AlreadyReported(ExitStatus::Unreachable));
    }
    if waited && reports.iter().flatten().any(|report| report.pending > 0 || report.up_to_date == Some(false))
    {
        return Err(CliError::AlreadyReported(ExitStatus::TimedOut));
    }
    Ok(())
}

fn build_request(args: &VerifyArgs, now: Timestamp) -> VerifyRequest {
    let namespaces = args.namespace.as_deref().into_iter().map(Into::into).collect();
    let after = args.from.map(time_args::exclusive_start);
    let scope = Scope {
        namespaces,
        after,
        until: args.until.as_ref().and_then(|until| until.past_end(now)),
        ..Scope::default()
    };
    VerifyRequest { scope, heads: args.heads.clone() }
}

fn verify_file(path: &Path, request: VerifyRequest, io: &mut Io<'_>) -> Result<VerifyReport, CliError> {
    let cannot = |why: String| format!("{} cannot be verified: {why}", path.display());
    let cannot_read =
        |error: std::io::Error| CliError::usage(format!("cannot read {}: {error}", path.display()), "");
    let file = File::open(path).map_err(cannot_read)?;
    let bytes = file.metadata().map_err(cannot_read)?.len();
    let archive = ArchiveSource::open(file, bytes).map_err(|error| match error {
        OpenArchiveError::JsonLines => {
            CliError::usage(cannot(error.to_string()), "export it with `campanile ledger export -o segments`")
        }
        OpenArchiveError::Foreign(_) => {
            CliError::usage(cannot(error.to_string()), "use an export or a backup of a cluster")
        }
        OpenArchiveError::Flawed(_) => CliError::failed(cannot(error.to_string()), ""),
    })?;
    let mut bar = Progress::default();
    let found = verify(archive, request, |progress| {
        bar.draw(io, fraction(progress.done, progress.total), "of the file");
        true
    });
    bar.clear(io);
    let found = found.map_err(|aborted| CliError::usage(cannot(aborted.to_string()), ""))?;
    Ok(found.report())
}

fn fraction(done: u64, total: u64) -> f64 {
    if total == 0 { 0.0 } else { done as f64 / total as f64 }
}

/// Returns a client for each node, using the API addresses that the cluster reports.
async fn each_node(client: &Client) -> Result<Vec<Client>, CliError> {
    let cluster: Cluster = read_as(&client.send(&stale_status()).await?.body)?;
    let addresses = cluster.nodes.iter().map(|node| &node.api_address).filter(|it| !it.is_empty());
    let clients: Vec<Client> =
        addresses.map(|address| Ok(client.at(Endpoint::parse(address)?))).collect::<Result<_, CliError>>()?;
    // Without reported addresses, use the first endpoint.
    Ok(if clients.is_empty() { vec![client.with_endpoint(0)] } else { clients })
}

async fn verify_node(client: &Client, args: &VerifyArgs, at: &str, io: &mut Io<'_>) -> Result<Value, Error> {
    let heads = args.heads.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let call = ApiRequest::get("/v1/verify")
        .query_if("namespace", args.namespace.as_ref())
        .query_if("after", args.from.map(time_args::exclusive_start).map(timestamp_text))
        .query_if("until", args.until.as_ref().and_then(|until| until.past_end(io.now)).map(timestamp_text))
        .query_if("head", (!heads.is_empty()).then_some(heads))
        .query_if("wait", args.wait.then(|| args.connect.timeout.min(MAX_WAIT)))
        .attempt_timeout(Duration::from(args.connect.timeout) + WAIT_MARGIN);
    let mut bar = Progress::default();
    let report = client
        .stream_events(&call, |event, data| match event {
            "progress" => {
                let api::Progress { rows, of } = read_as(&data).ok()?;
                bar.draw(io, fraction(rows, of), &format!("of {of} rows at {at}"));
                None
            }
            "verdict" => Some(Ok(data)),
            "problem" => {
                let problem: ProblemResponse = serde_json::from_value(data).unwrap_or_default();
                Some(Err(Error::Problem(Box::new(problem))))
            }
            _ => None,
        })
        .await;
    bar.clear(io);
    report
}

fn word(report: Option<&VerifyReport>) -> &'static str {
    if report.is_some_and(|report| report.clean) { "clean" } else { "not clean" }
}

/// Prints the table view of a report.
fn print_report(io: &mut Io<'_>, source: &str, report: &VerifyReport) -> Result<(), CliError> {
    let prefix = report.node.map(|node| format!("node {node} at ")).unwrap_or_default();
    if report.chain.rows == 0 {
        return print_empty(io, &format!("{prefix}{source}"), report);
    }
    let verdict = if report.clean {
        "every scheduled time is accounted for"
    } else if report.chain.ok && report.violations.iter().all(|violation| violation.fault == "chain") {
        "its ledger DIFFERS from that of another node"
    } else {
        "NOT every scheduled time is accounted for"
    };
    let until = report.until.map(|until| format!(", up to {until}")).unwrap_or_default();
    writeln!(io.out, "{prefix}{source}: {verdict}{until}")?;
    print_open_end(io, report)?;
    let VerifyReport { schedules, decided, fired, timers_fired, timers_waiting, .. } = *report;
    let skipped = if report.skipped.is_empty() { "none".to_owned() } else { key_values(&report.skipped) };
    let manual = report.unscheduled.saturating_sub(timers_fired.unwrap_or(0));
    writeln!(
        io.out,
        "  {schedules} schedules: {decided} scheduled times decided, {fired} fired; skipped: {skipped}; \
         manual runs: {manual}"
    )?;
    if timers_fired.or(timers_waiting).is_some() {
        writeln!(
            io.out,
            "  timers: {} fired, {} waiting",
            timers_fired.unwrap_or(0),
            timers_waiting.unwrap_or(0)
        )?;
    }
    let VerifyReport { missing, doubled, phantom, early, never_started, out_of_order, .. } = report;
    writeln!(
        io.out,
        "  missing {missing}, doubled {doubled}, phantom {phantom}, early {early}, \
         never_started {never_started}, out_of_order {out_of_order}"
    )?;
    let VerifyReport { pending, undelivered, unverified, .. } = report;
    writeln!(
        io.out,
        "  not violations: pending {pending}, undelivered {undelivered}, unverified {unverified}"
    )?;
    print_chain(io, &report.chain)?;
    if let Some(differ) = &report.zones_differ {
        io.warn(&escape_control(differ));
    }
    print_violations(io, &report.violations)
}

/// Prints which scheduled times the report does not cover yet, and when to try again.
fn print_open_end(io: &mut Io<'_>, report: &VerifyReport) -> Result<(), CliError> {
    if report.up_to_date == Some(false) {
        writeln!(
            io.out,
            "  not checked: later times, because no leader confirms that this node has the newest rows"
        )?;
    }
    let count = match report.pending {
        0 => return Ok(()),
        1 => "1 scheduled time after that, which is".to_owned(),
        count => format!("{count} scheduled times after that, which are"),
    };
    let remedy = match (report.node, report.retry_at) {
        (Some(_), Some(retry_at)) => format!("use --wait, or verify again at {retry_at}"),
        _ => "the ledger ends before that".to_owned(),
    };
    writeln!(io.out, "  not checked: {count} not decided yet; {remedy}")?;
    Ok(())
}

/// Prints why there are no rows to check.
fn print_empty(io: &mut Io<'_>, source: &str, report: &VerifyReport) -> Result<(), CliError> {
    let (why, remedy) = match &report.chain.broken {
        Some(broken) => (escape_control(&broken.why), "export again, or use another node"),
        None => ("the ledger has no rows".to_owned(), "a node that has just joined receives its rows soon"),
    };
    writeln!(io.out, "{source}: NOTHING was checked: {why}")?;
    io.message(&format!("{} {remedy}", io.paint("1", "hint:")));
    print_violations(io, &report.violations)
}

fn print_chain(io: &mut Io<'_>, chain: &ChainReport) -> Result<(), CliError> {
    let ChainReport { ok, head, rows, compared, heads, breaks, .. } = chain;
    let head = match head {
        Some(head) => format!("ends at {}:{}", shown(&head.position), shown(&head.hash)),
        None => "has no row".to_owned(),
    };
    let state = if *ok { "intact".to_owned() } else { format!("BROKEN (breaks: {breaks})") };
    let given = if *heads == 0 { String::new() } else { format!("; given heads found: {heads}") };
    writeln!(
        io.out,
        "  hash chain of {rows} rows {state}, {head}; {compared} hashes of leaders compared{given}"
    )?;
    Ok(())
}

fn print_violations(io: &mut Io<'_>, violations: &[VerifyFailure]) -> Result<(), CliError> {
    if !violations.is_empty() {
        VIOLATIONS.print_table(io, &violations[..violations.len().min(MAX_SHOWN)])?;
    }
    if violations.len() > MAX_SHOWN {
        io.message(&format!("and {} more: use -o json to see all", violations.len() - MAX_SHOWN));
    }
    Ok(())
}
