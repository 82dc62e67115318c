//! `campanile namespace`: shows what each namespace has, and sets its limits.

use std::path::PathBuf;

use campanile_api::namespace::Namespace;
use campanile_client::{ApiRequest, Precondition};
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;

use super::changes;
use super::update::{etag_of, retry_on_conflict, unchanged};
use crate::connection::{connect, print_list};
use crate::input::args::{self, RemoteArgs};
use crate::input::args::{OrNone, set_field};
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
    /// Set quotas of a namespace; flags that you leave out keep their values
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
    /// Maximum number of schedules, or `none`
    #[arg(long, value_name = "N")]
    schedules: Option<OrNone<u64>>,
    /// Maximum number of pending timers, or `none`
    #[arg(long, value_name = "N")]
    timers: Option<OrNone<u64>>,
    /// Maximum number of queued and running firings, or `none`
    #[arg(long, value_name = "N")]
    firings: Option<OrNone<u64>>,
    /// Remove all quotas
    #[arg(long, conflicts_with_all = ["limits", "file"])]
    none: bool,
    /// YAML or JSON file whose fields `schedules`, `timers` and `firings` replace all quotas; `-` reads standard input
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
    let NamespaceCommand::Limit(LimitArgs { name, schedules, timers, firings, file, none }) = args.command
    else {
        return print_list(&client, ApiRequest::get("/v1/namespaces"), None, &NAMESPACES, format, io).await;
    };
    let replacement = file.map(|file| read_object(io, &file)).transpose()?.or(none.then(|| json!({})));
    let (before, response) = retry_on_conflict(async || {
        let before = changes::find_current(&client, "/v1/namespaces", |item| item["name"] == name).await?;
        let (mut body, condition) = match &replacement {
            Some(body) => (body.clone(), Precondition::None),
            None => (before["limits"].clone(), unchanged(etag_of(&before))),
        };
        for (field, flag) in [("schedules", schedules), ("timers", timers), ("firings", firings)] {
            set_field(&mut body, field, flag);
        }
        let request = ApiRequest::put(format!("/v1/namespaces/{name}/limits"), body).precondition(condition);
        Ok((before, client.send(&request).await?))
    })
    .await?;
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
