//! `campanile audit`: shows who changed the cluster, when, from where, and what.

use std::collections::BTreeMap;

use campanile_api::ledger::LedgerEvent;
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
use crate::terminal::format::{NOTHING, joined, plural, shown, text};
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
        Column::new("OPERATION", |entry: &Entry| shown(&entry.operation)).minor(3),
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
        let described =
            LedgerEvent::deserialize(change).ok().and_then(|event| describe(event, schedule.as_deref()));
        let name = described.map(|words| shown(&words)).or(schedule);
        let name = name.or_else(|| SUBJECTS.iter().find_map(|subject| change.get(subject)).map(text));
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

/// Says what has happened to a setting, in the words of the command that does it. The operation says that for a schedule.
fn describe(event: LedgerEvent, schedule: Option<&str>) -> Option<String> {
    let flag = |name: &str, value: Option<String>| value.map(|value| format!("--{name} {value}"));
    let each = |name: &str, values: Vec<String>| {
        values.into_iter().map(|value| format!("--{name} {value}")).collect::<Vec<_>>()
    };
    let (command, details) = match event {
        LedgerEvent::CalendarPut { name, dates, spans, .. } => {
            let size = format!("({}, {})", plural(dates as u64, "date"), plural(spans as u64, "span"));
            (format!("calendar put {name}"), vec![size])
        }
        LedgerEvent::CalendarDeleted { name, .. } => (format!("calendar rm {name}"), Vec::new()),
        LedgerEvent::QueuePut {
            name,
            max_in_flight,
            max_in_flight_per_key,
            rate,
            burst,
            order,
            namespaces,
            ..
        } => {
            let limits = [
                flag("max-in-flight", max_in_flight.map(|max| max.to_string())),
                flag("per-key", (max_in_flight_per_key != 1).then(|| max_in_flight_per_key.to_string())),
                flag("rate", rate.map(|rate| format!("{}/{}", rate.count, rate.per.0))),
                flag("burst", burst.map(|burst| burst.to_string())),
                flag("order", order),
            ];
            (
                format!("queue put {name}"),
                limits.into_iter().flatten().chain(each("namespace", namespaces)).collect(),
            )
        }
        LedgerEvent::QueueDeleted { name, .. } => (format!("queue rm {name}"), Vec::new()),
        LedgerEvent::QueuePaused { name, .. } => (format!("queue pause {name}"), Vec::new()),
        LedgerEvent::QueueResumed { name, .. } => (format!("queue resume {name}"), Vec::new()),
        LedgerEvent::SecretPut { name, .. } => (format!("secret put {name}"), Vec::new()),
        LedgerEvent::SecretDeleted { name, .. } => (format!("secret rm {name}"), Vec::new()),
        LedgerEvent::TokenCreated { name, scopes, namespaces, .. } => {
            (format!("token create {name}"), [each("scope", scopes), each("namespace", namespaces)].concat())
        }
        LedgerEvent::TokenRotated { name, .. } => (format!("token rotate {name}"), Vec::new()),
        LedgerEvent::TokenDeleted { name, .. } => (format!("token rm {name}"), Vec::new()),
        LedgerEvent::MaintenancePut { kind, name, window, .. } => {
            let labels = window.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            let flags = [
                flag("namespace", window.namespace),
                flag("schedule", window.schedule),
                flag("from", window.from.map(|from| from.to_string())),
                flag("until", Some(window.until.to_string())),
            ];
            (
                format!("{kind} put {name}"),
                each("label", labels).into_iter().chain(flags.into_iter().flatten()).collect(),
            )
        }
        LedgerEvent::MaintenanceDeleted { kind, name, .. } => (format!("{kind} rm {name}"), Vec::new()),
        LedgerEvent::LimitsSet { namespace, limits, .. } => {
            let all =
                [("schedules", limits.schedules), ("timers", limits.timers), ("firings", limits.firings)];
            let flags: Vec<_> = all
                .into_iter()
                .filter_map(|(name, max)| flag(name, max.map(|max| max.to_string())))
                .collect();
            (
                format!("namespace limit {namespace}"),
                if flags.is_empty() { vec!["(none)".into()] } else { flags },
            )
        }
        LedgerEvent::RecipientsSet { namespace, removed, channels, .. } => {
            let channels = (!channels.is_empty()).then(|| format!("({})", channels.join(", ")));
            let command = if removed { "notify rm" } else { "notify put" };
            (command.into(), [flag("namespace", namespace), channels].into_iter().flatten().collect())
        }
        LedgerEvent::LastSuccessSet { to, .. } => {
            let change = flag("set", to.map(|to| to.to_string())).unwrap_or_else(|| "--clear".into());
            (format!("schedule last-success {}", schedule?), vec![change])
        }
        LedgerEvent::RestoreReleased { skipped, .. } => {
            ("cluster release".into(), vec![if skipped { "--skip" } else { "--run" }.into()])
        }
        _ => return None,
    };
    Some([vec![command], details].concat().join(" "))
}
