//! `campanile notify`: tests the messages that people get about failed runs.

use campanile_core::definition::ScheduleName;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Io;
use super::args::{self, Format, RemoteArgs};
use super::connection::{connect, print_one};
use super::error::{CliError, ExitStatus};
use super::format::{NOTHING, field};
use super::table::{Column, TablePrinter, TableSpec};
use campanile_client::{ApiRequest, Client};

/// Subcommands of `campanile notify`.
#[derive(Debug, Subcommand)]
pub(super) enum NotifyCommand {
    /// Send a test message to the recipients of a schedule, a namespace or the cluster
    Test(NotifyTestArgs),
}

/// Arguments of `campanile notify test`.
#[derive(Debug, Args)]
pub(super) struct NotifyTestArgs {
    /// Name of a schedule [default: test the recipients of the cluster]
    #[arg(value_name = "NAME", value_parser = args::name)]
    pub(super) name: Option<ScheduleName>,
    /// Test the recipients of this namespace
    #[arg(short, long, value_name = "NAMESPACE", value_parser = args::segment, conflicts_with = "name")]
    pub(super) namespace: Option<String>,
}

static RESULTS: TableSpec = TableSpec {
    plural: "recipients",
    columns: &[
        Column { title: "CHANNEL", format: |result| field(result, "/channel") },
        Column { title: "RECIPIENT", format: |result| field(result, "/recipient") },
        Column { title: "RESULT", format: outcome },
    ],
    name: |result| field(result, "/recipient"),
};

pub(super) async fn run(args: RemoteArgs<NotifyCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    match args.command {
        NotifyCommand::Test(test_args) => test(&client, &test_args, args.output.format, io).await,
    }
}

async fn test(
    client: &Client,
    args: &NotifyTestArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut body = json!({});
    if let Some(name) = &args.name {
        body["schedule"] = name.to_string().into();
    }
    if let Some(namespace) = &args.namespace {
        body["namespace"] = namespace.clone().into();
    }
    let response = client.send(&ApiRequest::post("/v1/notify/test", body)).await?.body;
    let results = response.get("items").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    if matches!(format, Format::Json | Format::Yaml) {
        print_one(io, format, &response, "", |_, _| Ok(()))?;
    } else if !results.is_empty() {
        let mut list = TablePrinter::new(&RESULTS, format);
        list.page(io, results)?;
        list.end(io)?;
    }
    if results.is_empty() {
        let hint = "set notify in the schedule, or a [[notify]] table in the configuration of the nodes";
        return Err(CliError::failed("there are no recipients", hint));
    }
    match results.iter().all(|result| field(result, "/error") == NOTHING) {
        true => Ok(()),
        false => Err(CliError::AlreadyReported(ExitStatus::Failed)),
    }
}

fn outcome(result: &Value) -> String {
    match field(result, "/error").as_str() {
        NOTHING => "accepted".to_owned(),
        error => error.to_owned(),
    }
}
