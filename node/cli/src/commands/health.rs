//! `campanile health`: checks whether each node is alive and ready. Made for container probes and scripts.

use std::time::{Duration, Instant};

use campanile_client::{ApiRequest, Client, Error};
use campanile_core::primitives::time::Span;
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::connection::connect;
use crate::input::args::{self, Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{optional, shown};
use crate::terminal::io::Io;
use crate::terminal::table::{Column, TableSpec};

/// Arguments of `campanile health`.
#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
    /// Check only liveness, not readiness
    #[arg(long)]
    live: bool,
    /// Retry for up to this long, until every endpoint passes
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    wait: Option<Span>,
}

/// Polling interval of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum time for the response of a node. While a new node waits for the others, it accepts connections and
/// sends no response.
const MAX_RESPONSE: Duration = Duration::from_secs(5);

/// The result for one endpoint.
#[derive(Serialize, Deserialize)]
struct Checked {
    endpoint: String,
    health: String,
    detail: Option<String>,
}

static NODES: TableSpec<Checked> = TableSpec {
    plural: "endpoints",
    columns: &[
        Column::new("ENDPOINT", |node: &Checked| shown(&node.endpoint)),
        Column::new("HEALTH", |node: &Checked| shown(&node.health)),
        Column::new("DETAIL", |node: &Checked| optional(node.detail.as_ref())).prose(),
    ],
    name: |node| shown(&node.endpoint),
};

pub(super) async fn run(args: HealthArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let client = client.with_timeout(client.timeout().min(MAX_RESPONSE));
    let deadline = args.wait.map(|wait| Instant::now() + Duration::from(wait));
    let nodes = loop {
        let nodes = check_nodes(&client, args.live).await;
        if nodes.iter().all(is_healthy)
            || deadline.is_none_or(|deadline| Instant::now() + POLL_INTERVAL >= deadline)
        {
            break nodes;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    NODES.print(io, args.output.format, &Vec::from_iter(nodes.iter().map(|node| json!(node))))?;
    if nodes.iter().all(is_healthy) {
        Ok(())
    } else {
        Err(CliError::AlreadyReported(ExitStatus::Unreachable))
    }
}

fn is_healthy(node: &Checked) -> bool {
    matches!(node.health.as_str(), "ready" | "live")
}

async fn check_nodes(client: &Client, live: bool) -> Vec<Checked> {
    let mut nodes = Vec::new();
    for (index, endpoint) in client.endpoints().iter().enumerate() {
        let (path, healthy) = if live { ("/livez", "live") } else { ("/readyz", "ready") };
        let (health, detail) = match client.with_endpoint(index).try_once(&ApiRequest::get(path)).await {
            Ok(_) => (healthy, None),
            Err(error) => classify_error(&error),
        };
        nodes.push(Checked { endpoint: endpoint.to_string(), health: health.into(), detail });
    }
    nodes
}

fn classify_error(error: &Error) -> (&'static str, Option<String>) {
    match error {
        Error::Problem(problem) => ("not_ready", Some(problem.to_string())),
        Error::UnexpectedResponse { status: 503, .. } => ("not_ready", None),
        Error::Unreachable { tried } | Error::TimedOut { tried, .. } => {
            ("unreachable", tried.last().map(|tried| tried.why.clone()))
        }
        Error::UnexpectedResponse { .. } | Error::InvalidConfig(_) | Error::Interrupted { .. } => {
            ("unknown", Some(error.to_string()))
        }
    }
}
