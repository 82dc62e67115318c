//! Prints one response, or the warnings in it, in the output format that the user has selected.

use std::collections::BTreeMap;

use campanile_api::schedule::Warning;
use clap::ValueEnum;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::CliError;
use super::format::{escape_control, shown};
use super::io::Io;
use super::ordered;

/// Maximum number of schedules for which the same warning is printed separately.
const MAX_REPEATED_WARNINGS: usize = 3;

/// Output formats of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    /// Table with columns
    #[default]
    Table,
    /// A single JSON document
    Json,
    /// YAML; `schedule apply` accepts what `schedule get` prints
    Yaml,
    /// One JSON value per line
    Jsonl,
    /// Names only, one per line
    Name,
}

/// Prints a value in the given format. `table` prints the table view, `name` is the output of `-o name`.
pub(crate) fn print_one(
    io: &mut Io<'_>,
    format: Format,
    value: &Value,
    name: &str,
    table: impl FnOnce(&mut Io<'_>, &Value) -> Result<(), CliError>,
) -> Result<(), CliError> {
    match format {
        Format::Table => table(io, value)?,
        Format::Json => writeln!(io.out, "{}", ordered::json(value)?)?,
        Format::Jsonl => writeln!(io.out, "{value}")?,
        Format::Yaml => write!(io.out, "{}", ordered::yaml(value)?)?,
        Format::Name => writeln!(io.out, "{}", escape_control(name))?,
    }
    Ok(())
}

/// Like [`print_one`], for a table view that reads the value as a type.
pub(crate) fn print_typed<T: DeserializeOwned>(
    io: &mut Io<'_>,
    format: Format,
    value: &Value,
    name: &str,
    table: impl FnOnce(&mut Io<'_>, T) -> Result<(), CliError>,
) -> Result<(), CliError> {
    print_one(io, format, value, name, |io, value| {
        table(io, T::deserialize(value).map_err(|error| CliError::unreadable(&error))?)
    })
}

/// Prints the warnings of a response about `subject`.
pub(crate) fn print_warnings<'a>(
    io: &mut Io<'_>,
    subject: &str,
    warnings: impl IntoIterator<Item = &'a Warning>,
) {
    for Warning { pointer, message, .. } in warnings {
        let prefix = escape_control(format!("{subject} {pointer}").trim());
        io.warn(&format!("{prefix}{}{}", if prefix.is_empty() { "" } else { ": " }, shown(message)));
    }
}

/// Prints warnings about several schedules, each with its schedule. A warning that more than three of them
/// have is printed once.
pub(crate) fn print_warnings_of_set(io: &mut Io<'_>, warnings: Vec<(String, Warning)>) {
    let mut indexes = BTreeMap::new();
    let mut groups: Vec<(Warning, Vec<String>)> = Vec::new();
    for (schedule, warning) in warnings {
        let index =
            *indexes.entry((warning.pointer.clone(), warning.message.clone())).or_insert(groups.len());
        if index == groups.len() {
            groups.push((warning, Vec::new()));
        }
        groups[index].1.push(schedule);
    }
    for (warning, schedules) in groups {
        if schedules.len() > MAX_REPEATED_WARNINGS {
            print_warnings(io, &format!("{} and {} more", schedules[0], schedules.len() - 1), [&warning]);
        } else {
            schedules.iter().for_each(|schedule| print_warnings(io, schedule, [&warning]));
        }
    }
}

/// Prints the separator between two documents.
pub(crate) fn print_separator(io: &mut Io<'_>, format: Format) -> std::io::Result<()> {
    match format {
        Format::Table => writeln!(io.out),
        Format::Yaml => writeln!(io.out, "---"),
        Format::Json | Format::Jsonl | Format::Name => Ok(()),
    }
}
