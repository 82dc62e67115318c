//! Converts a service to a command for workers.

use campanile_api::command::Command;
use campanile_api::time::DurationText;
use campanile_core::definition::MAX_DEADLINE;
use campanile_core::time::Span;

use super::unit::Unit;
use super::{exec, span};
use crate::importers::{Import, Severity};

/// Returns the command of the service `name`, or why it is not carried over.
pub(super) fn convert(
    name: &str,
    unit: &mut Unit,
    queue: &str,
    import: &mut Import,
) -> Result<Command, String> {
    if let Some(dynamic) = unit.last("Service", "DynamicUser").filter(|setting| setting.is_true()) {
        return Err(dynamic.error("workers have no temporary users; replace it with User="));
    }
    let mut command = Command { queue: queue.to_owned(), ..Command::new(&script(name, unit, import)?) };
    for setting in unit.all("Service", "Environment") {
        let words = exec::words(&setting, name)?;
        command.env.extend(
            words
                .iter()
                .filter_map(|word| word.split_once('='))
                .map(|(key, value)| (key.into(), value.into())),
        );
    }
    let mut text =
        |key: &str| unit.last("Service", key).map(|setting| exec::specifiers(&setting, name)).transpose();
    command.user = text("User")?;
    let directory = text("WorkingDirectory")?.unwrap_or_else(|| "/".to_owned());
    command.working_dir =
        Some(directory.trim_start_matches('-').to_owned()).filter(|directory| directory != "~");
    // The start of a oneshot service is its whole work.
    let is_oneshot = unit.last("Service", "Type").is_some_and(|kind| kind.value == "oneshot");
    let keys: &[&str] = if is_oneshot { &["TimeoutSec", "TimeoutStartSec"] } else { &["RuntimeMaxSec"] };
    for setting in keys.iter().filter_map(|key| unit.last("Service", key)) {
        let limit = Some(span::parse(&setting)?).filter(|limit| *limit > Span::ZERO);
        command.timeout = limit.map(|limit| DurationText(limit.clamp(Span::from_secs(1), MAX_DEADLINE)));
    }
    Ok(command)
}

/// Returns all command lines of a service as one for `sh`.
fn script(name: &str, unit: &mut Unit, import: &mut Import) -> Result<String, String> {
    let mut steps = Vec::new();
    for setting in unit.all("Service", "EnvironmentFile") {
        let path = exec::specifiers(&setting, name)?;
        let file = exec::quoted(path.trim_start_matches('-'));
        let read = format!("set -a && . {file} && set +a");
        steps.push(if path.starts_with('-') { format!("if [ -e {file} ]; then {read}; fi") } else { read });
        let hint = "its values with spaces need quotes, and the user of the command must be able to read it";
        setting.report(Severity::Info, "is read by the shell", hint, import);
    }
    for setting in unit.all("Service", "ExecCondition") {
        steps.push(format!("{{ {} || exit 0; }}", exec::line(&setting, name)?));
    }
    let [before, main, after] =
        ["ExecStartPre", "ExecStart", "ExecStartPost"].map(|key| unit.all("Service", key));
    if main.is_empty() {
        return Err(format!("{name}: it has no ExecStart"));
    }
    for setting in [before, main, after].concat() {
        steps.push(exec::line(&setting, name)?);
    }
    Ok(steps.join(" && "))
}
