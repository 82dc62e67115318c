//! `campanile schedule rm`: deletes schedules by their names, or all that match a filter.

use campanile_api::problem::Code;
use campanile_client::{ApiRequest, Client, Precondition};
use campanile_core::model::definition::ScheduleName;
use clap::{ArgGroup, Args};
use serde_json::json;

use super::{ScheduleState, Sort};
use crate::connection::path_of;
use crate::connection::response::{Summary, has_code, list_in, read_as};
use crate::input::args::{name, pair, segment};
use crate::input::files::confirm_or_fail;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::plural;
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::wrap::wrap_command;

/// Arguments of `campanile schedule rm`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("selection").required(true).multiple(true))]
pub(crate) struct RemoveArgs {
    /// Names of the schedules
    #[arg(value_name = "NAME", value_parser = name, group = "selection")]
    #[arg(conflicts_with_all = ["namespace", "label", "state"])]
    names: Vec<ScheduleName>,
    /// Delete the schedules of this namespace
    #[arg(short, long, value_parser = segment, group = "selection")]
    namespace: Option<String>,
    /// Delete the schedules with this label (repeatable; all must match)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = pair, group = "selection")]
    label: Vec<(String, String)>,
    /// Delete the schedules in this state
    #[arg(long, value_enum, group = "selection")]
    state: Option<ScheduleState>,
    /// List the matching schedules without deleting them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation when deleting by filter, or with timers, dead letters or dependents
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &RemoveArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    if args.names.is_empty() {
        return by_filter(client, args, format, io).await;
    }
    let (mut before, mut losses) = (None, Vec::new());
    for name in &args.names {
        let response = client.send(&ApiRequest::get(path_of(name))).await?;
        losses.extend(describe_losses(client, name, &read_as(&response.body)?, &args.names).await?);
        before = response.applied_index;
    }
    if args.yes || args.dry_run {
        losses.iter().for_each(|loss| io.warn(loss));
    } else if !losses.is_empty() {
        confirm_or_fail(io, losses.join("; "), "add --yes to delete anyway; nothing was deleted")?;
    }
    for name in &args.names {
        if !args.dry_run {
            client.send(&ApiRequest::delete(path_of(name))).await?;
        }
        print(io, format, name, args.dry_run)?;
    }
    if let Some(index) = before.filter(|_| io.terminal && !args.dry_run) {
        print_undo(io, &args.names, index);
    }
    Ok(())
}

/// Prints the command that creates schedules again as they were at a log index.
fn print_undo(io: &mut Io<'_>, names: &[ScheduleName], index: u64) {
    let names = names.iter().map(ScheduleName::as_str).collect::<Vec<_>>().join(" ");
    let undo =
        format!("  campanile schedule get {names} --as-of {index} -o yaml | campanile schedule apply -f -");
    io.message("to restore the definitions, without their timers and with new ping URLs:");
    let _ = writeln!(io.err, "{}", wrap_command(&undo, io.columns.unwrap_or(usize::MAX)));
}

/// Describes the pending work that the deletion of a schedule drops, and the dependents that are not deleted with it.
async fn describe_losses(
    client: &Client,
    name: &ScheduleName,
    schedule: &Summary,
    deleted: &[ScheduleName],
) -> Result<Vec<String>, CliError> {
    let letters = ApiRequest::get("/v1/dead_letters").query("schedule", name.as_str()).query("limit", "1");
    let has_letters = !list_in(&client.send(&letters).await?.body, "items").is_empty();
    let mut fired = 0;
    if schedule.waiting() > 0 {
        let mut pages = client
            .pages(ApiRequest::get(format!("{}/firings", path_of(name))).query("state", "queued"), None);
        while let Some(firings) = pages.next().await? {
            fired += firings.iter().filter(|firing| firing["timer"].is_string()).count() as u64;
        }
    }
    let timers = Some(schedule.status.timers.unwrap_or_default() + fired).filter(|count| *count > 0);
    let timers = timers.map(|count| format!("deleting {name} cancels its {}", plural(count, "timer")));
    let letters = has_letters.then(|| format!("deleting {name} discards its dead letters"));
    Ok(timers.into_iter().chain(letters).chain(describe_dependents(name, schedule, deleted)).collect())
}

fn describe_dependents(name: &ScheduleName, schedule: &Summary, deleted: &[ScheduleName]) -> Vec<String> {
    let left = schedule.status.dependents.iter().filter(|it| deleted.iter().all(|name| name.as_str() != *it));
    left.map(|dependent| format!("{dependent} runs after {name}, and does not start without it")).collect()
}

async fn by_filter(
    client: &Client,
    args: &RemoveArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let listed = matching(client, args, io).await?;
    if listed.is_empty() {
        io.message("no schedule was deleted");
    } else if !args.dry_run && !args.yes {
        let schedules = plural(listed.len() as u64, "schedule");
        let question = format!("this deletes {schedules}, and the dead letters of each");
        confirm_or_fail(io, question, "check them with --dry-run, then add --yes")?;
    }
    let (mut result, names) = (Ok(()), Vec::from_iter(listed.iter().map(|(name, _)| name.clone())));
    for (name, version) in &listed {
        // The items of a list have no dependents.
        if let Ok(schedule) = client.send(&ApiRequest::get(path_of(name))).await {
            describe_dependents(name, &read_as(&schedule.body)?, &names)
                .iter()
                .for_each(|loss| io.warn(loss));
        }
        if args.dry_run || delete_unchanged(client, name, version).await? {
            print(io, format, name, args.dry_run)?;
        } else {
            io.message(&format!("kept {name}: it was changed in the meantime"));
            result = Err(CliError::AlreadyReported(ExitStatus::Conflict));
        }
    }
    result
}

/// Returns the schedules to delete, each with its [`version`]. Reports those that match and stay.
async fn matching(
    client: &Client,
    args: &RemoveArgs,
    io: &mut Io<'_>,
) -> Result<Vec<(ScheduleName, String)>, CliError> {
    let mut pages =
        client.pages(super::ls(args.namespace.clone(), &args.label, args.state, None, Sort::Name), None);
    let mut listed = Vec::new();
    while let Some(schedules) = pages.next().await? {
        for schedule in &read_as::<Vec<Summary>>(&schedules.into())? {
            let name = name(&schedule.full_name()).map_err(|why| CliError::failed(why, ""))?;
            match work_left(schedule) {
                Some(why) => io.message(&format!("kept {name}: {why}; delete it by its name")),
                None => listed.push((name, version(schedule))),
            }
        }
    }
    Ok(listed)
}

/// Returns why a filter does not delete a schedule. A one-off is `finished` as soon as its firing exists.
fn work_left(schedule: &Summary) -> Option<&'static str> {
    if schedule.status.timers > Some(0) {
        return Some("it has timers");
    }
    (schedule.status.state == "finished" && schedule.unfinished() > 0)
        .then_some("its last firing has not ended")
}

/// Returns a substitute for the ETag of a schedule, because the items of a list have none.
fn version(Summary { uid, revision, updated_at, status, .. }: &Summary) -> String {
    json!([uid, revision, updated_at, status.state]).to_string()
}

/// Deletes a schedule unless it has changed since it was listed. Returns true if it is gone.
async fn delete_unchanged(client: &Client, name: &ScheduleName, listed: &str) -> Result<bool, CliError> {
    let current = match client.send(&ApiRequest::get(path_of(name))).await {
        Err(error) if has_code(&error, Code::NotFound) => return Ok(true),
        response => response?,
    };
    let schedule = read_as(&current.body)?;
    let is_unchanged = version(&schedule) == listed && work_left(&schedule).is_none();
    let Some(etag) = current.etag.filter(|_| is_unchanged) else { return Ok(false) };
    match client.send(&ApiRequest::delete(path_of(name)).precondition(Precondition::Unchanged(etag))).await {
        Err(error) if has_code(&error, Code::VersionConflict) => Ok(false),
        response => Ok(response.map(|_| true)?),
    }
}

fn print(io: &mut Io<'_>, format: Format, name: &ScheduleName, dry_run: bool) -> Result<(), CliError> {
    let value = json!({ "namespace": name.namespace(), "name": name.name(), "deleted": !dry_run });
    let done = if dry_run { "would delete" } else { "deleted" };
    print_one(io, format, &value, name.as_str(), |io, _| Ok(writeln!(io.out, "{done} {name}")?))
}
