//! `campanile cluster release`: lists the work that a restored cluster holds, and runs or skips it.

use campanile_api::restore::{GapWork, RestoreGap};
use campanile_client::{ApiRequest, Client};
use clap::Args;
use serde_json::json;

use crate::connection::response::read_as;
use crate::terminal::error::CliError;
use crate::terminal::format::{escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::table::{Column, TableSpec};

/// Arguments of `campanile cluster release`.
#[derive(Debug, Args)]
pub(super) struct ReleaseArgs {
    /// Let jobs start again, and run the in-doubt work
    #[arg(long, conflicts_with = "skip")]
    run: bool,
    /// Let jobs start again, and skip the in-doubt work; its timers and one-off runs become dead letters
    #[arg(long)]
    skip: bool,
}

static WORK: TableSpec<GapWork> = TableSpec {
    plural: "schedules with work since the backup",
    columns: &[
        Column::new("SCHEDULE", |work: &GapWork| shown(&work.schedule)),
        Column::new("TIMES", |work: &GapWork| shown(&(work.times + work.backfill))),
        Column::new("LAST {zone}", |work: &GapWork| optional(work.last.as_ref())).minor(1),
        Column::new("TIMERS", |work: &GapWork| shown(&work.timers)),
        Column::new("OPEN", |work: &GapWork| shown(&work.unfinished)),
        Column::new("IF RUN", |work: &GapWork| shown(&effect(work))).prose(),
    ],
    name: |work| shown(&work.schedule),
};

pub(super) async fn run(
    client: &Client,
    args: &ReleaseArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let body = client.send(&ApiRequest::get("/v1/restore/gap")).await?.body;
    let gap: RestoreGap = read_as(&body)?;
    print_one(io, format, &body, "", |io, _| print_work(io, &gap))?;
    print_tokens(io, &gap.tokens);
    io.message(
        "at_most_once work that has already ended as unknown is not listed: see `campanile dead-letter ls`",
    );
    if !args.run && !args.skip {
        io.message("the cluster is held; add --run to run this work, or --skip to leave it out");
        return Ok(());
    }
    let (choice, done) = if args.run {
        ("run", "runs, unless it is at_most_once")
    } else {
        ("skip", "is skipped; `campanile dead-letter ls` has its timers and one-off runs")
    };
    client.send(&ApiRequest::post("/v1/restore/release", json!({ "gap": choice }))).await?;
    io.message(&format!("jobs start again, and this work {done}"));
    Ok(())
}

/// Prints the work of a gap as a table.
pub(super) fn print_work(io: &mut Io<'_>, gap: &RestoreGap) -> Result<(), CliError> {
    let title =
        io.local_times(&format!("From {} to {}, the lost cluster may have done this:", gap.from, gap.until));
    writeln!(io.out, "{title}")?;
    WORK.print_table(io, &gap.items)?;
    if gap.schedules > gap.items.len() {
        io.message(&format!("{} more schedules are not shown", gap.schedules - gap.items.len()));
    }
    Ok(())
}

/// Names the tokens that a restore has brought back.
pub(super) fn print_tokens(io: &mut Io<'_>, tokens: &[String]) {
    if !tokens.is_empty() {
        io.warn(&format!(
            "these API tokens are restored as they were at the backup: {}; if you have revoked or rotated one since, \
             revoke it with `campanile token rm NAME`",
            escape_control(&tokens.join(", "))
        ));
    }
}

/// Describes what `--run` would start. Of the scheduled `times`, only the `fires` count: `catch_up` skips the others.
fn effect(work: &GapWork) -> String {
    let result = if work.at_most_once {
        "will not start (at_most_once): unknown, unless still running"
    } else {
        "may run twice"
    };
    let count = work.fires + work.timers + work.unfinished + work.backfill;
    let direct_runs =
        if work.backfill > 0 { format!("{count} (backfill: {})", work.backfill) } else { count.to_string() };
    let follow_ups = format!("each run that follows {}", work.follows.join(" or "));
    let mut parts = vec![match (count, work.follows.is_empty()) {
        (0, true) => "skipped by catch_up".to_owned(),
        (0, false) => format!("{follow_ups} {result}"),
        (_, true) => format!("{direct_runs} {result}"),
        (_, false) => format!("{direct_runs} and {follow_ups} {result}"),
    }];
    parts.extend((!work.keys.is_empty()).then(|| format!("timers {}", work.keys.join(", "))));
    parts.join("; ")
}
