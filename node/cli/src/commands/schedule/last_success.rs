//! `campanile schedule last-success`: shows, sets or clears the time from which an incremental job continues.

use campanile_api::schedule_commands::LastSuccess;
use campanile_api::time::Rfc3339;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::Timestamp;
use clap::Args;
use serde_json::json;

use crate::connection::path_of;
use crate::connection::response::read_as;
use crate::input::{args, time_args};
use crate::terminal::error::CliError;
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};

/// Arguments of `campanile schedule last-success`.
#[derive(Debug, Args)]
pub(crate) struct LastSuccessArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    name: ScheduleName,
    /// Let the next run continue from this past time, such as -1d. HH:MM means its most recent occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::past_time, allow_hyphen_values = true)]
    set: Option<Timestamp>,
    /// Forget it, so that the next run is like a first one
    #[arg(long, conflicts_with = "set")]
    clear: bool,
}

pub(super) async fn run(
    client: &Client,
    args: LastSuccessArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (name, path) = (&args.name, path_of(&args.name));
    let schedule = client.send(&ApiRequest::get(path.as_str())).await?.body;
    let mut last = LastSuccess { at: read_as(&schedule["status"]["succeeded_for"])? };
    let text = |last: &LastSuccess| last.at.map_or_else(|| "none".to_owned(), |at| at.to_string());
    if args.set.is_some() || args.clear {
        let wanted = LastSuccess { at: args.set.map(Rfc3339) };
        client.send(&ApiRequest::put(format!("{path}/last_success"), json!(wanted))).await?;
        // With the old value, the user can undo a mistake.
        io.message(&format!("{name}: the last success was {}", text(&last)));
        last = wanted;
    }
    print_one(io, format, &json!(last), name.as_str(), |io, _| {
        let shown = io.local_times(&text(&last));
        Ok(writeln!(io.out, "{shown}")?)
    })
}
