//! `campanile outage`: times in which no job could start, and the firings that were late or skipped because of them.

use campanile_api::outage::{Outage, OutageImpact};
use campanile_client::{ApiRequest, Client};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use clap::Subcommand;

use crate::connection::{connect, print_list};
use crate::input::args::RemoteArgs;
use crate::input::time_args;
use crate::terminal::error::CliError;
use crate::terminal::format::{NOTHING, key_values, milliseconds, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};
use crate::terminal::table::{Column, TableSpec, pairs};

/// Subcommands of `campanile outage`.
#[derive(Debug, Subcommand)]
pub(super) enum OutageCommand {
    /// List outages (periods in which no job could start), newest first
    #[command(visible_alias = "list")]
    Ls {
        /// Only outages that ended at or after this time, such as -1h or yesterday. HH:MM means its most recent
        /// occurrence
        #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
        from: Option<Timestamp>,
        /// Only outages that ended before this time. HH:MM means its most recent occurrence. A date includes its day
        #[arg(long, value_name = "TIME", value_parser = time_args::past_exclusive_end, allow_hyphen_values = true)]
        #[arg(alias = "before")]
        until: Option<Timestamp>,
        /// Maximum number of results
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
    },
    /// Show an outage and the schedules that were late or skipped
    #[command(aliases = ["show", "describe"])]
    Get {
        /// ID of the outage: its ledger position, INDEX.N
        #[arg(value_name = "ID")]
        id: String,
    },
}

static OUTAGES: TableSpec<Outage> = TableSpec {
    plural: "outages of more than 1 s",
    columns: &[
        Column::new("ID", |outage: &Outage| shown(&outage.id)),
        Column::new("FROM {zone}", |outage: &Outage| shown(&outage.from)),
        Column::new("TO {zone}", |outage: &Outage| shown(&outage.to)).minor(2),
        Column::new("LENGTH", |outage: &Outage| milliseconds(outage.length_ms)),
        Column::new("LEADER", |outage: &Outage| optional(outage.next_leader.map(|leader| leader.node)))
            .minor(1),
        Column::new("LATE", |outage: &Outage| shown(&outage.late.firings)),
        Column::new("MAX", |outage: &Outage| optional(outage.late.max_ms.map(milliseconds))),
        Column::new("SKIPPED", |outage: &Outage| shown(&key_values(&outage.skipped))),
    ],
    name: |outage| shown(&outage.id),
};

static AFFECTED: TableSpec<OutageImpact> = TableSpec {
    plural: "affected schedules",
    columns: &[
        Column::new("SCHEDULE", |it: &OutageImpact| optional(it.schedule.as_ref())),
        Column::new("LATE", |it: &OutageImpact| shown(&it.late)),
        Column::new("MAX", |it: &OutageImpact| optional(it.max_ms.map(milliseconds))),
        Column::new("SKIPPED", |it: &OutageImpact| shown(&it.skipped)),
    ],
    name: |it| optional(it.schedule.as_ref()),
};

pub(super) async fn run(args: RemoteArgs<OutageCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        OutageCommand::Ls { from, until, limit } => {
            let mut request = ApiRequest::get("/v1/outages");
            for (name, instant) in [("after", from.map(time_args::exclusive_start)), ("before", until)] {
                if let Some(instant) = instant {
                    request = request.query(name, &timestamp_text(instant));
                }
            }
            print_list(&client, request, Some(limit), &OUTAGES, format, io).await
        }
        OutageCommand::Get { id } => get(&client, &id, format, io).await,
    }
}

async fn get(client: &Client, id: &str, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let outage = client.send(&ApiRequest::get(format!("/v1/outages/{}", path_part(id)?))).await?.body;
    print_typed(io, format, &outage, id, |io, outage| table(io, &outage))
}

/// Checks that an id is a ledger position (digits and one dot), because it becomes part of a URL path.
fn path_part(id: &str) -> Result<&str, CliError> {
    let is_position = id.split_once('.').is_some_and(|(index, n)| {
        [index, n].iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
    });
    match is_position {
        true => Ok(id),
        false => {
            Err(CliError::usage(format!("{id:?} is not an outage id"), "`campanile outage ls` lists the ids"))
        }
    }
}

fn table(io: &mut Io<'_>, outage: &Outage) -> Result<(), CliError> {
    let rows = [
        ("Outage", shown(&outage.id)),
        ("From", shown(&outage.from)),
        ("To", shown(&outage.to)),
        ("Length", milliseconds(outage.length_ms)),
        ("Led before", optional(outage.previous_leader.map(|leader| leader.node))),
        (
            "Led after",
            optional(
                outage.next_leader.map(|it| format!("{}, term {}, epoch {}", it.node, it.term, it.epoch)),
            ),
        ),
        ("Late firings", shown(&outage.late.firings)),
        ("Median", optional(outage.late.median_ms.map(milliseconds))),
        ("Max", optional(outage.late.max_ms.map(milliseconds))),
        ("Skipped", shown(&key_values(&outage.skipped))),
    ];
    pairs(io, rows.into_iter().filter(|(_, text)| text != NOTHING))?;
    if !outage.schedules.is_empty() {
        writeln!(io.out)?;
        AFFECTED.print_table(io, &outage.schedules)?;
    }
    if outage.more_schedules > 0 {
        io.message(&format!("and {} more schedules", outage.more_schedules));
    }
    if !outage.complete {
        io.message("only the first ledger rows after the outage were searched: there may be more");
    }
    Ok(())
}
