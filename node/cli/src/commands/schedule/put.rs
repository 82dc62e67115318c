//! `campanile schedule put`: creates or replaces schedules from files, one request per document. Only a set can rename, so
//! files with `formerly` are applied as one.

use std::path::PathBuf;

use campanile_api::diff::ScheduleDryRun;
use campanile_client::{ApiRequest, ApiResponse, Client, Precondition};
use campanile_core::model::definition::ScheduleName;
use serde::Deserialize;

use super::apply;
use crate::commands::changes;
use crate::commands::update::{retry_on_conflict, unchanged};
use crate::connection::path_of;
use crate::connection::response::{Summary, read_as};
use crate::input::manifest::{ScheduleManifest, StoredVersion};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format;
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one, print_typed, print_warnings_of_set};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PutMode {
    Real,
    Dry,
}

pub(super) async fn run(
    client: &Client,
    files: &[PathBuf],
    if_match: Option<String>,
    mode: PutMode,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let documents = super::check::read_valid(io, files)?;
    if if_match.is_some() && (documents.schedules.len() > 1 || !documents.resources.is_empty()) {
        return Err(CliError::usage("--if-match needs a single schedule, but the input has several", ""));
    }
    if !documents.resources.is_empty()
        || documents.schedules.iter().any(|it| it.body.get("formerly").is_some())
    {
        if if_match.is_some() {
            return Err(CliError::usage(
                "--if-match does not work with `formerly`",
                "rename the schedule without --if-match first",
            ));
        }
        return apply::put_all(client, documents, mode == PutMode::Dry, format, io).await;
    }
    let condition = if_match.map_or(Precondition::None, Precondition::Unchanged);
    put_each(client, &documents.schedules, &condition, mode, format, io).await
}

/// Puts each document and continues after a rejection. Returns the exit code of the first failure.
async fn put_each(
    client: &Client,
    documents: &[ScheduleManifest],
    condition: &Precondition,
    mode: PutMode,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut first_failure: Option<ExitStatus> = None;
    let mut warnings = Vec::new();
    for document in documents {
        match put_one(client, document, condition, mode, io).await {
            Ok(response) => {
                print_result(document, &response, mode, format, io)?;
                let found = match mode {
                    PutMode::Dry => read_as::<ScheduleDryRun>(&response.body)?.warnings,
                    PutMode::Real => read_as::<Summary>(&response.body)?.into_warnings(),
                };
                warnings.extend(found.into_iter().map(|warning| (document.name.to_string(), warning)));
            }
            Err(failure) => {
                io.message(&format!("{} ({}):", document.name, format::escape_control(&document.source)));
                failure.print(io);
                first_failure.get_or_insert(failure.exit());
                // These failures would repeat for every document.
                if matches!(
                    failure.exit(),
                    ExitStatus::Unreachable | ExitStatus::TimedOut | ExitStatus::Auth | ExitStatus::Usage
                ) {
                    break;
                }
            }
        }
    }
    print_warnings_of_set(io, warnings);
    first_failure.map_or(Ok(()), |exit| Err(CliError::AlreadyReported(exit)))
}

/// Sends one document, and prints what it has changed, because a field that it leaves out returns to its default.
async fn put_one(
    client: &Client,
    document: &ScheduleManifest,
    condition: &Precondition,
    mode: PutMode,
    io: &mut Io<'_>,
) -> Result<ApiResponse, CliError> {
    let path = path_of(&document.name);
    let request = ApiRequest::put(path.as_str(), document.body.clone()).precondition(condition.clone());
    let dry_run = async || client.send(&request.clone().query("dry_run", "true")).await;
    let copy_of = document.copy_of.as_ref().filter(|_| *condition == Precondition::None);
    if mode == PutMode::Dry && copy_of.is_none() {
        return Ok(dry_run().await?);
    }
    let (before, response) = retry_on_conflict(async || {
        let (before, etag) = changes::read_current(client, &path).await?;
        let current = StoredVersion::deserialize(&before).ok();
        // A file that is put a second time changes nothing, and so undoes nothing.
        if let Some((copy, current)) =
            copy_of.zip(current).filter(|(copy, current)| copy.is_outdated_by(current))
            && dry_run().await?.body["change"] != "unchanged"
        {
            return Err(outdated(&document.name, copy.revision, current.revision));
        }
        let response = match (mode, copy_of) {
            (PutMode::Dry, _) => dry_run().await,
            (PutMode::Real, Some(_)) => {
                client.send(&request.clone().precondition(unchanged(etag.as_deref()))).await
            }
            (PutMode::Real, None) => client.send(&request).await,
        };
        match response {
            // The version that the user has named does not come back.
            Err(error) if copy_of.is_none() => Ok((before, Err(error))),
            response => Ok((before, Ok(response?))),
        }
    })
    .await?;
    let response = response?;
    if mode == PutMode::Real && response.status != 201 {
        changes::print_for_schedule(io, document.name.as_str(), &before, &response.body);
    }
    Ok(response)
}

fn outdated(name: &ScheduleName, in_file: u32, current: u32) -> CliError {
    CliError::Input {
        exit: ExitStatus::Conflict,
        detail: format!(
            "the file is a copy of revision {in_file}, and would undo the changes up to revision {current}"
        ),
        hint: format!(
            "edit the output of `campanile schedule get {name} -o yaml`, or remove `revision` from the file to replace them"
        ),
    }
}

/// Prints the result of one document, or of its dry run.
fn print_result(
    document: &ScheduleManifest,
    response: &ApiResponse,
    mode: PutMode,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let name = document.name.as_str();
    if mode == PutMode::Dry {
        return print_typed(io, format, &response.body, name, |io, would| {
            apply::print_dry_run(io, name, would)
        });
    }
    let done = if response.status == 201 { "created" } else { "put" };
    print_one(io, format, &response.body, name, |io, _| Ok(writeln!(io.out, "{done} {name}")?))
}
