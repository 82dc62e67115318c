//! `campanile namespace`: shows what each namespace has, and sets its limits.

use std::path::PathBuf;

use campanile_api::namespace::Namespace;
use campanile_client::ApiRequest;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;

use super::changes;
use crate::connection::{connect, print_list};
use crate::input::args::{self, RemoteArgs};
use crate::input::manifest::read_object;
use crate::terminal::error::CliError;
use crate::terminal::format::{self, shown};
use crate::terminal::io::Io;
use crate::terminal::print::print_one;
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile namespace`.
#[derive(Debug, Subcommand)]
pub(super) enum NamespaceCommand {
    /// List namespaces with their usage and quotas
    #[command(visible_alias = "list")]
    Ls,
    /// Set the quotas of a namespace; a quota that you leave out is removed
    Limit(LimitArgs),
}

/// Arguments of `campanile namespace limit`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").multiple(true).args(["schedules", "timers", "firings"]))]
#[command(group = ArgGroup::new("given").required(true).multiple(true).args(["schedules", "timers", "firings", "none", "file"]))]
pub(super) struct LimitArgs {
    /// Name of the namespace
    #[arg(value_name = "NAMESPACE", value_parser = args::segment)]
    name: String,
    /// Maximum number of schedules [default: no limit]
    #[arg(long, value_name = "N")]
    schedules: Option<u64>,
    /// Maximum number of pending timers [default: no limit]
    #[arg(long, value_name = "N")]
    timers: Option<u64>,
    /// Maximum number of queued and running firings [default: no limit]
    #[arg(long, value_name = "N")]
    firings: Option<u64>,
    /// Remove all quotas
    #[arg(long, conflicts_with_all = ["limits", "file"])]
    none: bool,
    /// YAML or JSON file with the fields `schedules`, `timers` and `firings`; `-` reads standard input
    #[arg(short, long, value_name = "FILE", conflicts_with = "limits")]
    file: Option<PathBuf>,
}

static NAMESPACES: TableSpec<Namespace> = TableSpec {
    plural: "namespaces",
    columns: &[
        Column::new("NAME", |namespace: &Namespace| shown(&namespace.name)),
        Column::new("SCHEDULES", |it: &Namespace| used(it.schedules, it.limits.schedules)),
        Column::new("TIMERS", |it: &Namespace| used(it.timers, it.limits.timers)),
        Column::new("FIRINGS", |it: &Namespace| used(it.firings, it.limits.firings)),
    ],
    name: |namespace| shown(&namespace.name),
};

pub(super) async fn run(args: RemoteArgs<NamespaceCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let (client, format) = (connect(&args.connect)?, args.output.format);
    let NamespaceCommand::Limit(LimitArgs { name, schedules, timers, firings, file, .. }) = args.command
    else {
        return print_list(&client, ApiRequest::get("/v1/namespaces"), None, &NAMESPACES, format, io).await;
    };
    let body = match file {
        Some(file) => read_object(io, &file)?,
        None => json!({ "schedules": schedules, "timers": timers, "firings": firings }),
    };
    let before = changes::find_current(&client, "/v1/namespaces", |item| item["name"] == name).await?;
    let response = client.send(&ApiRequest::put(format!("/v1/namespaces/{name}/limits"), body)).await?;
    changes::print_replaced(
        io,
        &name,
        &before["limits"],
        &response.body,
        &["schedules", "timers", "firings"],
    );
    print_one(io, format, &response.body, &name, |io, limits| match format::fields(limits, &[]).as_str() {
        "" => Ok(writeln!(io.out, "{name} has no quotas")?),
        limits => Ok(writeln!(io.out, "quotas of {name}: {limits}")?),
    })
}

/// Returns `12`, or `12 of 100` with a limit.
fn used(count: u64, limit: Option<u64>) -> String {
    limit.map_or_else(|| count.to_string(), |max| format!("{count} of {max}"))
}
