//! `campanile schedule watermark`: runs past times again or skips ahead. Shows the number of runs first.

use campanile_api::watermark::SetWatermarkResponse;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use clap::Args;
use serde_json::json;

use crate::connection::path_of;
use crate::connection::response::read_as;
use crate::input::files::confirm;
use crate::input::{args, time_args};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};

/// Arguments of `campanile schedule watermark`.
#[derive(Debug, Args)]
pub(crate) struct SetWatermarkArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    pub(super) name: ScheduleName,
    /// New watermark. A past time reruns everything since then, and a future time skips all runs until then. HH:MM
    /// means its next occurrence
    #[arg(long, value_name = "TIME", value_parser = time_args::timestamp, allow_hyphen_values = true)]
    to: Timestamp,
    /// Count the affected scheduled times, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(
    client: &Client,
    args: SetWatermarkArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let request = |dry_run| {
        let body = json!({ "to": timestamp_text(args.to), "dry_run": dry_run });
        ApiRequest::post(format!("{}/watermark", path_of(&args.name)), body)
    };
    let counts = client.send(&request(true)).await?.body;
    if args.dry_run {
        return print_typed(io, format, &counts, args.name.as_str(), |io, counts| {
            let counted = io.local_times(&describe_counts(&counts));
            Ok(writeln!(io.out, "{counted}")?)
        });
    }
    io.message(&describe_counts(&read_as(&counts)?));
    if io.terminal && !args.yes && !confirm(io)? {
        io.message("cancelled, nothing was changed");
        return Err(CliError::AlreadyReported(ExitStatus::Failed));
    }
    let done = client.send(&request(false)).await?.body;
    print_typed(io, format, &done, args.name.as_str(), |io, done| {
        let summary = io.local_times(&summary(&done));
        Ok(writeln!(io.out, "{summary}")?)
    })
}

fn describe_counts(
    SetWatermarkResponse { watermark, to, direction, fires, skips, .. }: &SetWatermarkResponse,
) -> String {
    let (range, fires, skips) = (format!("from {watermark} to {to}"), optional(*fires), optional(*skips));
    match direction.as_str() {
        "back" => format!("back {range}: {fires} scheduled times run again"),
        _ => format!("ahead {range}: {skips} scheduled times are skipped, {fires} that are due run"),
    }
}

fn summary(done: &SetWatermarkResponse) -> String {
    shown(&match &done.backfill {
        Some(backfill) => format!("{} runs again in {}", done.schedule, backfill.id),
        None => format!("the watermark of {} is {}", done.schedule, done.watermark),
    })
}
