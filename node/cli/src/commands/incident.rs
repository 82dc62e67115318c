//! `campanile incident`: lists and dismisses the open incidents.

use campanile_api::incident::{Incident, IncidentDismissal};
use campanile_client::ApiRequest;
use clap::Subcommand;
use serde_json::json;

use crate::connection::connect;
use crate::connection::response::{list_in, read_as};
use crate::input::args::{RemoteArgs, segment};
use crate::terminal::error::CliError;
use crate::terminal::format::{optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::print_one;
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile incident`.
#[derive(Debug, Subcommand)]
pub(super) enum IncidentCommand {
    /// List the open incidents
    #[command(visible_alias = "list")]
    Ls {
        /// Only schedules and notification channels of this namespace
        #[arg(short, long, value_parser = segment)]
        namespace: Option<String>,
    },
    /// Resolve the alerts of incidents without running anything; a problem that lasts stays listed as dismissed
    Dismiss {
        /// IDs of the incidents
        #[arg(required = true, value_name = "ID", value_parser = segment)]
        ids: Vec<String>,
        /// Only for the schedules of this namespace
        #[arg(short, long, value_parser = segment)]
        namespace: Option<String>,
    },
}

static INCIDENTS: TableSpec<Incident> = TableSpec {
    plural: "open incidents",
    columns: &[
        Column::new("ID", |it: &Incident| shown(&it.id)),
        Column::new("STATE", |it: &Incident| shown(&it.state)),
        Column::new("SUBJECT", |it: &Incident| shown(&it.subject)),
        Column::new("SINCE {zone}", |it: &Incident| optional(it.since)).minor(1),
        Column::new("SCHEDULES", |it: &Incident| shown(&it.schedules.join(","))).minor(1),
        Column::new("PROBLEM", |it: &Incident| shown(it.error.as_ref().unwrap_or(&it.detail))).prose(),
    ],
    name: |it| shown(&it.id),
};

pub(super) async fn run(args: RemoteArgs<IncidentCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        IncidentCommand::Ls { namespace } => {
            let body =
                client.send(&ApiRequest::get("/v1/incidents").query_if("namespace", namespace)).await?.body;
            INCIDENTS.print(io, format, list_in(&body, "items"))?;
            if let Some(more @ 1..) = body["more"].as_u64() {
                io.warn(&format!("the list leaves out {more} more; narrow it with --namespace"));
            }
        }
        IncidentCommand::Dismiss { ids, namespace } => {
            for id in ids {
                let done = loop {
                    let request = ApiRequest::post(format!("/v1/incidents/{id}/dismiss"), json!({}));
                    let body = client.send(&request.query_if("namespace", namespace.as_ref())).await?.body;
                    if read_as::<IncidentDismissal>(&body)?.remaining == 0 {
                        break body;
                    }
                };
                print_one(io, format, &done, &id, |io, _| Ok(writeln!(io.out, "dismissed incident {id}")?))?;
            }
        }
    }
    Ok(())
}
