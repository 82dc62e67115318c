//! `campanile freeze` and `campanile silence`: hold schedules, or mute the messages about them, for a time.

use std::path::PathBuf;

use campanile_core::cron::timestamp_text;
use campanile_core::maintenance::MaintenanceKind;
use campanile_core::time::{Span, Timestamp};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use super::Io;
use super::args::{self, RemoteArgs};
use super::connection::{connect, print_list, print_one, remove_each};
use super::error::{CliError, ExitStatus};
use super::format::{self, field};
use super::manifest::read_object;
use super::table::{Column, TableSpec};
use campanile_client::ApiRequest;

/// Subcommands of `campanile freeze` and `campanile silence`.
#[derive(Debug, Subcommand)]
pub(super) enum MaintenanceCommand {
    /// List those that are planned or active, and some that have ended
    #[command(visible_alias = "list")]
    Ls,
    /// Create one, or replace it to change its end
    Put(MaintenancePutArgs),
    /// End and delete them
    #[command(visible_alias = "delete")]
    Rm {
        /// Their names
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
}

/// Arguments of `put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true).args(["namespace", "label", "all", "file"]))]
#[command(group = ArgGroup::new("end").required(true).args(["until", "length", "file"]))]
pub(super) struct MaintenancePutArgs {
    /// Its name. With a token for some namespaces, begin it with one of them, such as shop.migration
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// Select the schedules of this namespace
    #[arg(short, long, value_parser = args::segment)]
    namespace: Option<String>,
    /// Select the schedules with this label; repeat it to require several
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    label: Vec<(String, String)>,
    /// Select all schedules
    #[arg(long, conflicts_with_all = ["namespace", "label"])]
    all: bool,
    /// Start. 22:00 is the next one [default: now]
    #[arg(long, value_name = "TIME", value_parser = args::timestamp)]
    from: Option<Timestamp>,
    /// End
    #[arg(long, value_name = "TIME", value_parser = args::timestamp)]
    until: Option<Timestamp>,
    /// Length from the start, such as 2h
    #[arg(long = "for", value_name = "DURATION", value_parser = args::span)]
    length: Option<Span>,
    /// The reason
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// YAML or JSON file with namespace, labels, from, until and note; `-` reads standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["namespace", "label", "all", "from", "note"])]
    file: Option<PathBuf>,
}

const COLUMNS: &[Column] = &[
    Column { title: "NAME", format: |window| field(window, "/name") },
    Column { title: "STATE", format: |window| field(window, "/state") },
    Column { title: "SCHEDULES", format: selected },
    Column { title: "FROM {zone}", format: |window| field(window, "/from") },
    Column { title: "UNTIL {zone}", format: |window| field(window, "/until") },
    Column { title: "BY", format: |window| field(window, "/updated_by") },
    Column { title: "NOTE", format: |window| field(window, "/note") },
];
static FREEZES: TableSpec =
    TableSpec { plural: "freezes", columns: COLUMNS, name: |window| field(window, "/name") };
static SILENCES: TableSpec =
    TableSpec { plural: "silences", columns: COLUMNS, name: |window| field(window, "/name") };

pub(super) async fn run(
    kind: MaintenanceKind,
    args: RemoteArgs<MaintenanceCommand>,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (client, format) = (connect(&args.connect)?, args.output.format);
    let table = if kind == MaintenanceKind::Freeze { &FREEZES } else { &SILENCES };
    let list = format!("/v1/{}", table.plural);
    match args.command {
        MaintenanceCommand::Ls => print_list(&client, ApiRequest::get(list), None, table, format, io).await,
        MaintenanceCommand::Put(put) => {
            let response =
                client.send(&ApiRequest::put(format!("{list}/{}", put.name), body(&put, io)?)).await?;
            print_one(io, format, &response.body, &put.name, |io, window| {
                let line = format!("{} {} for {}", kind.as_str(), describe(window), selected(window));
                let line = io.local_times(&line).to_string();
                Ok(writeln!(io.out, "{line}")?)
            })
        }
        MaintenanceCommand::Rm { names } => {
            // One page has them all, because a cluster has only some hundred.
            let all = client.send(&ApiRequest::get(&list).query("limit", "1000")).await?.body;
            let exists = |name: &String| {
                all["items"].as_array().into_iter().flatten().any(|window| window["name"] == **name)
            };
            if let Some(name) = names.iter().find(|name| !exists(name)) {
                let kind = kind.as_str();
                let (detail, hint) =
                    (format!("there is no {kind} {name}"), format!("`campanile {kind} ls` lists them"));
                return Err(CliError::Input { exit: ExitStatus::NotFound, detail, hint });
            }
            remove_each(
                &client,
                &names,
                |name| format!("{list}/{name}"),
                format,
                io,
                |name| format!("deleted {name}"),
            )
            .await
        }
    }
}

fn body(args: &MaintenancePutArgs, io: &mut Io<'_>) -> Result<Value, CliError> {
    if let Some(file) = &args.file {
        return read_object(io, file);
    }
    let until = args.until.or_else(|| Some(args.from.unwrap_or(io.now) + args.length?));
    let labels: Value = args.label.iter().cloned().collect();
    Ok(json!({
        "namespace": args.namespace, "labels": labels, "note": args.note,
        "from": args.from.map(timestamp_text), "until": until.map(timestamp_text),
    }))
}

/// Returns the name and the time of a window. Empty if there is none.
pub(super) fn describe(window: &Value) -> String {
    let [name, from, until] = ["/name", "/from", "/until"].map(|pointer| field(window, pointer));
    if window.is_object() { format!("{name} from {from} until {until}") } else { String::new() }
}

/// Describes the schedules that a window selects.
fn selected(window: &Value) -> String {
    match (window["namespace"].as_str(), format::fields(&window["labels"], &[]).as_str()) {
        (None, "") => "all".to_owned(),
        (None, labels) => labels.to_owned(),
        (Some(namespace), labels) => {
            format!("{}/* {labels}", format::escape_control(namespace)).trim_end().to_owned()
        }
    }
}
