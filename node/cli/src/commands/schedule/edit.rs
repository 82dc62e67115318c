//! `campanile schedule edit`: opens a schedule in an editor, shows the changes, asks, and stores them.
//!
//! ```text
//! get ─▶ editor ─▶ dry run ─▶ changes, question ─▶ put with If-Match
//!          ▲          │
//!          └── error, as comments at the top
//! ```
//! If the changes are not stored, the file stays, and its path is printed.

use std::path::Path;

use campanile_api::diff::ScheduleDryRun;
use campanile_client::{ApiRequest, Client, Error, Precondition};
use campanile_core::definition::ScheduleName;
use clap::Args;
use serde_json::Value;
use tokio::process::Command;

use super::apply;
use super::put::{PutMode, put_each};
use crate::connection::path_of;
use crate::connection::response::typed;
use crate::input::args;
use crate::input::files::confirm;
use crate::input::manifest::{ScheduleManifest, read_text};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_warnings};

/// Arguments of `campanile schedule edit`.
#[derive(Debug, Args)]
pub(crate) struct EditArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME", value_parser = args::name)]
    pub(super) name: ScheduleName,
    /// Store the changes without asking
    #[arg(short, long)]
    yes: bool,
}

/// Name of the edited file in errors.
const FILE: &str = "this file";
/// Start of the lines that this command adds. YAML reads them as comments.
const NOTE: &str = "#!";
const HELP: &str = "Save the file and close the editor to see the changes. An empty file cancels.";

pub(super) async fn run(
    client: &Client,
    args: &EditArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let name = &args.name;
    let response = client.send(&ApiRequest::get(path_of(name))).await?;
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
        let original = yaml(schedule)?;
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
                return Err(CliError::usage(detail, "`campanile schedule put` creates another schedule"));
            }
            _ => return Err(CliError::usage("the file must have one schedule", "")),
        };
        let request = ApiRequest::put(path_of(self.name), document.body.clone())
            .precondition(self.condition.clone())
            .query("dry_run", "true");
        let changes = typed(self.client.send(&request).await?.body)?;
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
                color: io.color,
                now: io.now,
                zone: io.zone.clone(),
            },
            self.name.as_str(),
            changes.clone(),
        )?;
        print_warnings(io, self.name.as_str(), &changes.warnings);
        if !yes && !confirm(io)? {
            return Err(CliError::AlreadyReported(ExitStatus::Failed));
        }
        put_each(self.client, &[document], &self.condition, PutMode::Real, format, io).await
    }
}

/// Returns the definition of a schedule as YAML, without unset fields and those that only responses have.
fn yaml(schedule: &Value) -> Result<String, CliError> {
    let document = read_text(FILE, &schedule.to_string())?.pop();
    let mut body = document.map(|document| document.body).unwrap_or_default();
    if let Value::Object(fields) = &mut body {
        fields.retain(|_, value| !value.is_null());
    }
    Ok(ordered::yaml(&body)?)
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
        color: false,
        now: io.now,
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
