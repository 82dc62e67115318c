//! `campanile audit`: shows who changed the cluster, when, from where, and what.

use std::collections::BTreeMap;

use campanile_api::time::Rfc3339;
use campanile_client::ApiRequest;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use crate::connection::{connect, print_list};
use crate::input::args::{self, RemoteArgs};
use crate::input::time_args;
use crate::terminal::error::CliError;
use crate::terminal::format::{NOTHING, joined, shown, text};
use crate::terminal::io::Io;
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile audit`.
#[derive(Debug, Subcommand)]
pub(super) enum AuditCommand {
    /// List the changes that users made, newest first
    #[command(visible_alias = "list")]
    Ls(AuditListArgs),
}

/// Arguments of `campanile audit ls`.
#[derive(Debug, Args)]
pub(super) struct AuditListArgs {
    /// Only changes by this user: the name of a token, or an SSO user name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only changes in this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment)]
    namespace: Option<String>,
    /// Only this operation, such as put_schedule
    #[arg(long, value_name = "OPERATION")]
    operation: Option<String>,
    /// Only changes at or after this time, such as -1d or yesterday
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    #[arg(alias = "since")]
    from: Option<Timestamp>,
    /// Only changes before this time. A date includes its day
    #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
    until: Option<Timestamp>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: u64,
}

/// Maximum number of names in a table cell. The JSON output has all changes.
const MAX_SHOWN: usize = 3;
/// Fields that name what a change is about, the most readable first.
const SUBJECTS: [&str; 8] =
    ["schedule", "name", "target", "peer_address", "firing", "backfill", "node", "uid"];

/// An entry whose changes can be events of a later release.
#[derive(Deserialize)]
struct Entry {
    position: String,
    at: Rfc3339,
    user: String,
    address: String,
    node: u64,
    operation: String,
    changes: Vec<Value>,
    more_changes: u64,
    /// The names of the schedules in `changes`, by uid.
    #[serde(default)]
    schedules: BTreeMap<String, String>,
    /// The changed fields of those schedules, by uid.
    #[serde(default)]
    fields: BTreeMap<String, Vec<String>>,
}

static ENTRIES: TableSpec<Entry> = TableSpec {
    plural: "changes",
    columns: &[
        Column::new("AT {zone}", |entry: &Entry| shown(&entry.at)),
        Column::new("USER", |entry: &Entry| shown(&entry.user)),
        Column::new("ADDRESS", |entry: &Entry| shown(&entry.address)).minor(2),
        Column::new("NODE", |entry: &Entry| shown(&entry.node)).minor(1),
        Column::new("OPERATION", |entry: &Entry| shown(&entry.operation)),
        Column::new("CHANGED", changed).prose(),
    ],
    name: |entry| shown(&entry.position),
};

pub(super) async fn run(args: RemoteArgs<AuditCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let AuditCommand::Ls(filter) = args.command;
    let request = ApiRequest::get("/v1/audit")
        .query_if("user", filter.user)
        .query_if("namespace", filter.namespace)
        .query_if("operation", filter.operation)
        .query_if("since", filter.from.map(timestamp_text))
        .query_if("until", filter.until.map(timestamp_text));
    print_list(&client, request, Some(filter.limit), &ENTRIES, args.output.format, io).await
}

/// Returns the names of what an entry changed, each once.
fn changed(entry: &Entry) -> String {
    let mut names: Vec<String> = Vec::new();
    for change in &entry.changes {
        let uid = change["uid"].as_str().unwrap_or_default();
        let fields =
            entry.fields.get(uid).filter(|it| !it.is_empty()).map(|it| format!(" ({})", joined(it, "")));
        let schedule = entry.schedules.get(uid).map(|name| shown(name) + &fields.unwrap_or_default());
        let name = schedule.or_else(|| SUBJECTS.iter().find_map(|subject| change.get(subject)).map(text));
        names.extend(name.filter(|name| !names.contains(name)));
    }
    let hidden = names.len().saturating_sub(MAX_SHOWN) as u64 + entry.more_changes;
    names.truncate(MAX_SHOWN);
    match (names.as_slice(), hidden) {
        ([], _) => NOTHING.to_owned(),
        (names, 0) => names.join(", "),
        (names, hidden) => format!("{} and {hidden} more", names.join(", ")),
    }
}
