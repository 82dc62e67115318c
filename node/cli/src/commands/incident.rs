//! `campanile incident`: lists, shows and dismisses the open incidents.

use campanile_api::incident::{Incident, IncidentDismissal};
use campanile_client::ApiRequest;
use clap::Subcommand;
use serde_json::json;

use crate::connection::connect;
use crate::connection::response::{list_in, read_as};
use crate::input::args::{RemoteArgs, segment};
use crate::terminal::error::CliError;
use crate::terminal::format::{escape_control, names, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{print_one, print_typed};
use crate::terminal::table::{Column, TableSpec};

const DISMISSED: &str = "dismissed";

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
    /// Show an open incident: its cause, its schedules, and the commands that help
    Get {
        /// ID of the incident
        #[arg(value_name = "ID", value_parser = segment)]
        id: String,
        /// Only the schedules of this namespace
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
        IncidentCommand::Get { id, namespace } => {
            let request =
                ApiRequest::get(format!("/v1/incidents/{id}")).query_if("namespace", namespace.as_ref());
            let body = client.send(&request).await?.body;
            let scope = namespace.map(|namespace| format!(" --namespace {namespace}")).unwrap_or_default();
            print_typed(io, format, &body, &id, |io, incident: Incident| {
                print(io, &incident, &scope, usize::MAX)?;
                writeln!(io.out, "state: {}", shown(&incident.state))?;
                if !incident.machines.is_empty() {
                    writeln!(io.out, "last failed on: {}", shown(&incident.machines.join(", ")))?;
                }
                Ok(())
            })?;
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

/// Prints an incident with at most `max_named` of its schedules. `scope` has the flags that limit a command to the namespace.
pub(super) fn print(
    io: &mut Io<'_>,
    incident: &Incident,
    scope: &str,
    max_named: usize,
) -> std::io::Result<()> {
    let Incident { id, state, subject, detail, error, schedule_count, .. } = incident;
    let note =
        if ["flapping", DISMISSED].contains(&state.as_str()) { format!(", {state}") } else { String::new() };
    let since = incident.since.map(|since| format!(", since {}", io.short_time(since.0))).unwrap_or_default();
    let problem = error.as_ref().map_or_else(|| detail.clone(), |error| format!("{detail}: {error}"));
    let mut lines = vec![format!("{subject}{note}{since}"), io.local_times(&problem)];
    let (verb, others, total) = match incident.schedules.as_slice() {
        [first, blocked @ ..] if first == subject => ("blocks", blocked, schedule_count.saturating_sub(1)),
        all => ("affects", all, *schedule_count),
    };
    if total > 0 {
        lines.push(format!("{verb} {}", names(others, total, max_named)));
    }
    lines.extend(incident.description.as_deref().unwrap_or_default().lines().map(str::to_owned));
    let text = io.wrapped(&lines.iter().map(|line| escape_control(line)).collect::<Vec<_>>().join("\n  "));
    writeln!(io.out, "{text}")?;
    incident.next.iter().try_for_each(|command| writeln!(io.out, "  $ {}", shown(command)))?;
    let is_too_new = incident.since.is_none() && state == "pending";
    if !id.is_empty() && state != DISMISSED && !is_too_new {
        writeln!(io.out, "  $ campanile incident dismiss {}{scope}", shown(id))?;
    }
    Ok(())
}
