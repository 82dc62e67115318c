//! `campanile schedule edit`: changes a schedule with flags. Without flags, it opens the schedule in an editor, shows
//! the changes, asks, and stores them.
//!
//! ```text
//! get ─▶ editor ─▶ dry run ─▶ changes, question ─▶ put with If-Match
//!          ▲          │
//!          └── error, as comments at the top
//! ```
//! If the changes are not stored, the file stays, and its path is printed.

use std::io::Write;
use std::path::Path;

use campanile_api::diff::ScheduleDryRun;
use campanile_api::payload::{JsonBody, Payload};
use campanile_api::shortest::shorten;
use campanile_client::{ApiRequest, ApiResponse, Client, Error, Precondition};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::task::APPLICATION;
use campanile_core::primitives::time::Span;
use clap::builder::Resettable;
use clap::{Args, Id};
use serde::Serialize;
use serde_json::Value;
use tokio::process::Command;

use super::apply;
use super::create::print_stored;
use super::flags::{
    DefinitionFlags, change, check_timeout, warn_of_drift, warn_of_kept_codes, warn_of_unused_retry,
};
use crate::commands::changes;
use crate::commands::update::retry_on_conflict;
use crate::connection::response::{Summary, read_as};
use crate::connection::{path_of, without_nulls};
use crate::input::args;
use crate::input::files::{confirm, payload};
use crate::input::manifest::{ScheduleManifest, VERSION_FIELDS, read_text};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_one, print_warnings};

const FLAGS_HELP: &str = "\
A flag that you leave out keeps its current value, but a policy that has its default follows the new times and target.
--cron, --every, --at and --fixed-delay replace all times of the schedule. Labels, variables, files with variables, headers and exclusions are added to
the existing ones; use the editor to remove one. The command prints each field that it has changed.";

/// Arguments of `campanile schedule edit`. A flag such as `--env` needs no `--command` here, because the schedule can
/// already have one.
#[derive(Debug, Args)]
#[command(after_help = FLAGS_HELP, mut_args(|arg| arg.requires(Resettable::<Id>::Reset)))]
pub(crate) struct EditArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    name: ScheduleName,
    /// Save the changes from the editor without asking for confirmation
    #[arg(short, long, display_order = 100)]
    yes: bool,
    /// Reset overlap, catch-up, delivery, retries and the timeout of a webhook to their defaults, before other flags apply
    #[arg(long, display_order = 99)]
    reset_policies: bool,
    /// Timeout of each API request; to limit the job, use --attempt-timeout [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = args::span, display_order = 100)]
    pub(super) request_timeout: Option<Span>,
    #[command(flatten)]
    pub(super) flags: DefinitionFlags,
}

/// The labels that name the application which declares a schedule. The second is for the rows of django-celery-beat.
const OWNER_LABELS: [&str; 2] = [APPLICATION, "celery.database"];
/// Name of the edited file in errors.
const FILE: &str = "this file";
/// Start of the lines that this command adds. YAML reads them as comments.
const NOTE: &str = "#!";
const HELP: &str = "Save the file and close the editor to see the changes. An empty file cancels.";

pub(super) async fn run(
    client: &Client,
    args: &EditArgs,
    given_timeout: Option<Span>,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let name = &args.name;
    let response = client.send(&ApiRequest::get(path_of(name))).await?;
    check_timeout(&args.flags, given_timeout, &response.body, io)?;
    if let Some(application) = OWNER_LABELS.iter().find_map(|label| response.body["labels"][label].as_str()) {
        io.warn(&format!(
            "the application {application:?} declares {name}, and undoes this edit at its next start; change the schedule in \
             its code or its settings"
        ));
    }
    if !args.flags.is_empty() || args.reset_policies {
        let payload =
            args.flags.payload.as_ref().map(|text| payload(io, text)).transpose()?.map(Payload::from);
        let mut first = Some(response);
        return retry_on_conflict(async || {
            let current = match first.take() {
                Some(response) => response,
                None => client.send(&ApiRequest::get(path_of(name))).await?,
            };
            edit_with_flags(client, (args, payload.clone()), &current, format, io).await
        })
        .await;
    }
    let condition = response.etag.map_or(Precondition::None, Precondition::Unchanged);
    let prefix = format!("campanile-{}-", name.name());
    let file = tempfile::Builder::new().prefix(&prefix).suffix(".yaml").tempfile()?;
    let edit = Edit { client, name, condition, path: file.path() };
    let stored = match edit.changed_schedule(&response.body, io).await {
        Ok(Some(changed)) => edit.store(changed, args.yes, format, io).await,
        Ok(None) => {
            io.message("nothing was changed");
            Ok(())
        }
        Err(failure) => Err(failure),
    };
    let Err(failure) = stored else { return Ok(()) };
    failure.print(io);
    let (_, path) = file.keep().map_err(std::io::Error::from)?;
    io.message(&format!("nothing was stored; your text is in {}", path.display()));
    Err(CliError::AlreadyReported(failure.exit()))
}

async fn edit_with_flags(
    client: &Client,
    (args, payload): (&EditArgs, Option<Payload>),
    ApiResponse { body: schedule, etag, .. }: &ApiResponse,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    #[derive(Serialize)]
    struct DefinitionWithPayload {
        #[serde(flatten)]
        fields: Value,
        payload: Payload,
    }

    let (mut old, path) = (definition(schedule)?, path_of(&args.name));
    let had_payload = old.as_object_mut().and_then(|fields| fields.remove("payload")).is_some();
    if args.reset_policies {
        campanile_api::edit::reset_policies(&mut old);
    }
    let fields = without_nulls(change::apply(&args.flags, &args.name, old)?);
    let payload = match payload {
        Some(payload) => payload,
        None if had_payload => exact_payload(client, &path).await?,
        None => Payload::default(),
    };
    let body =
        serde_json::to_string(&DefinitionWithPayload { fields, payload }).map_err(std::io::Error::from)?;
    let condition = etag.clone().map_or(Precondition::None, Precondition::Unchanged);
    let request = ApiRequest::put_text(path, body, "application/json").precondition(condition);
    let stored = client.send(&request).await?.body;
    changes::print_for_schedule(io, args.name.as_str(), schedule, &stored);
    let is_same = ["revision", "paused"].iter().all(|field| stored[field] == schedule[field]);
    print_stored(io, format, &stored, if is_same { "unchanged" } else { "updated" }, &args.name)?;
    warn_of_unused_retry(&args.flags, args.name.as_str(), &stored, io);
    warn_of_drift(&args.flags, args.name.as_str(), io);
    warn_of_kept_codes(&args.flags, args.name.as_str(), &stored, io);
    Ok(())
}

/// Reads the payload of a schedule as text, because parsing it would rewrite its escape sequences.
async fn exact_payload(client: &Client, path: &str) -> Result<Payload, CliError> {
    let mut bytes = Vec::new();
    client.download_into(path, |chunk| bytes.write_all(chunk)).await?;
    let body = JsonBody::parse(&bytes).map_err(|problem| CliError::failed(problem.detail, ""))?;
    Ok(Payload(body.payload))
}

struct Edit<'a> {
    client: &'a Client,
    name: &'a ScheduleName,
    /// The version that the user edits.
    condition: Precondition,
    path: &'a Path,
}

/// A valid definition, and the response to its dry run.
struct ChangedSchedule {
    document: ScheduleManifest,
    changes: ScheduleDryRun,
}

impl Edit<'_> {
    /// Opens the editor until the text is valid. Returns `None` if the user changed nothing.
    async fn changed_schedule(
        &self,
        schedule: &Value,
        io: &mut Io<'_>,
    ) -> Result<Option<ChangedSchedule>, CliError> {
        let mut fields = definition(schedule)?;
        shorten(&mut fields, self.name);
        let original = ordered::yaml(&fields)?;
        let (mut last, mut shown) = (original.clone(), with_notes(HELP, &original));
        loop {
            std::fs::write(self.path, &shown)?;
            open_editor(self.path, io).await?;
            // Some editors replace the file, so read it by its path.
            let edited = campanile_api::text_file::read(self.path)?;
            let text = without_notes(&edited);
            if text == original || text.trim().is_empty() {
                return Ok(None);
            }
            if text == last {
                return Err(CliError::failed("the text still has the error that its first lines show", ""));
            }
            match self.dry_run(text).await {
                Ok(same) if same.changes.change == "unchanged" => return Ok(None),
                Ok(changed) => return Ok(Some(changed)),
                Err(failure) if is_fixable_by_editing(&failure) => shown = with_error(&failure, text, io),
                Err(failure) => return Err(failure),
            }
            last = text.to_owned();
        }
    }

    /// Checks a text, and returns the changes that it would make.
    async fn dry_run(&self, text: &str) -> Result<ChangedSchedule, CliError> {
        let mut documents = read_text(FILE, text)?;
        let document = match (documents.pop(), documents.len()) {
            (Some(document), 0) if document.name == *self.name => document,
            (Some(document), 0) => {
                let detail = format!("the name is {} instead of {}", document.name, self.name);
                return Err(CliError::usage(detail, "`campanile schedule apply` creates another schedule"));
            }
            _ => return Err(CliError::usage("the file must have one schedule", "")),
        };
        let request = ApiRequest::put(path_of(self.name), document.body.clone())
            .precondition(self.condition.clone())
            .query("dry_run", "true");
        let changes = read_as(&self.client.send(&request).await?.body)?;
        Ok(ChangedSchedule { document, changes })
    }

    /// Shows the changes, asks, and stores them.
    async fn store(
        &self,
        changed: ChangedSchedule,
        yes: bool,
        format: Format,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        let ChangedSchedule { document, changes } = changed;
        // The changes are part of the prompt, so they go to standard error.
        apply::print_dry_run(
            &mut Io {
                out: &mut *io.err,
                err: &mut std::io::sink(),
                input: &mut std::io::empty(),
                terminal: io.terminal,
                columns: io.columns,
                wide: io.wide,
                color: io.color,
                now: io.now,
                clock: io.clock,
                zone: io.zone.clone(),
            },
            self.name.as_str(),
            changes.clone(),
        )?;
        print_warnings(io, self.name.as_str(), &changes.warnings);
        if !yes && !confirm(io)? {
            return Err(CliError::AlreadyReported(ExitStatus::Failed));
        }
        let request = ApiRequest::put(path_of(self.name), document.body).precondition(self.condition.clone());
        let stored = self.client.send(&request).await?.body;
        print_one(io, format, &stored, self.name.as_str(), |io, _| {
            Ok(writeln!(io.out, "updated {}", self.name)?)
        })?;
        print_warnings(io, self.name.as_str(), &read_as::<Summary>(&stored)?.into_warnings());
        Ok(())
    }
}

/// Returns the definition of a schedule, without unset fields and those that only responses have.
fn definition(schedule: &Value) -> Result<Value, CliError> {
    let document = read_text(FILE, &schedule.to_string())?.pop();
    let mut body = document.map(|document| document.body).unwrap_or_default();
    // The request has the entity tag instead.
    VERSION_FIELDS.into_iter().for_each(|field| body[field] = Value::Null);
    Ok(without_nulls(body))
}

/// Runs the editor of the user and waits for its end.
async fn open_editor(path: &Path, io: &mut Io<'_>) -> Result<(), CliError> {
    let setting = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let editor = setting("VISUAL").or_else(|| setting("EDITOR")).unwrap_or_else(|| "vi".to_owned());
    io.out.flush()?;
    // The setting can have arguments, such as `code --wait`, so a shell runs it.
    let mut command = Command::new("/bin/sh");
    command.arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(path);
    let status = command.status().await?;
    match status.success() {
        true => Ok(()),
        false => Err(CliError::failed(
            format!("the editor `{editor}` ended with {status}"),
            "set another one with the variable EDITOR",
        )),
    }
}

/// Returns true if a change of the text can fix the error.
fn is_fixable_by_editing(failure: &CliError) -> bool {
    match failure {
        CliError::Input { .. } => true,
        CliError::Api(Error::Problem(problem)) => matches!(problem.status, 400 | 413 | 422),
        _ => false,
    }
}

/// Returns a text with an error as comments at the top.
fn with_error(failure: &CliError, text: &str, io: &Io<'_>) -> String {
    let noted = with_notes(&message_of(failure, io), text);
    // The added comments shift the line of a syntax error, so parse again to get the line number that the user will
    // see.
    match read_text(FILE, &noted) {
        Err(moved) => with_notes(&message_of(&moved, io), text),
        Ok(_) => noted,
    }
}

/// Returns what an error prints.
fn message_of(failure: &CliError, io: &Io<'_>) -> String {
    let mut message = Vec::new();
    failure.print(&mut Io {
        out: &mut std::io::sink(),
        err: &mut message,
        input: &mut std::io::empty(),
        terminal: false,
        columns: None,
        wide: false,
        color: false,
        now: io.now,
        clock: io.clock,
        zone: io.zone.clone(),
    });
    String::from_utf8_lossy(&message).into_owned()
}

fn with_notes(message: &str, text: &str) -> String {
    let notes: String = message.lines().map(|line| format!("{NOTE} {line}\n")).collect();
    notes + text
}

/// Returns a text without the notes at its start.
fn without_notes(text: &str) -> &str {
    let mut rest = text;
    while rest.starts_with(NOTE) {
        rest = rest.split_once('\n').map_or("", |(_, rest)| rest);
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_removed_from_the_start_only() {
        let text = "name: a\n#! mine\n";
        assert_eq!(without_notes(&with_notes("one\ntwo", text)), text);
        assert_eq!(without_notes("#! all"), "");
    }
}
