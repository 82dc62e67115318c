//! Converts the settings of a shell job to a command for workers.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use campanile_core::definition::MAX_DEADLINE;
use campanile_core::time::Span;

use super::{HINT_MACHINE, text_of};
use crate::importers::go_cron::duration;
use crate::importers::spanned::ObjectReader;
use crate::importers::{Import, Severity, SourceLocation};
use campanile_api::command::Command;
use campanile_api::time::DurationText;

/// The values that Go reads as true.
const TRUE: [&str; 6] = ["1", "t", "T", "true", "TRUE", "True"];

/// Returns the command for the workers of `queue`.
pub(super) fn convert(mut config: ObjectReader<'_>, job: &str, queue: &str, import: &mut Import) -> Command {
    let mut setting = |name: &'static str| {
        let entry = config.get(name)?;
        Some((text_of(entry), entry.place)).filter(|(text, _)| !text.is_empty())
    };
    let run = setting("command").map(|(text, _)| text).unwrap_or_default();
    let mut command = Command {
        shell: setting("shell").is_some_and(|(text, _)| TRUE.contains(&text.as_str())),
        stdin: setting("payload").and_then(|(text, at)| stdin(&text, at, import)).unwrap_or_default(),
        env: setting("env").map(|(text, at)| env(&text, at, import)).unwrap_or_default(),
        user: setting("su").map(|(text, at)| user(&text, at, import)),
        working_dir: setting("cwd").and_then(|(text, at)| directory(text, at, import)),
        timeout: setting("timeout").and_then(|(text, at)| timeout(&text, at, import)),
        queue: queue.to_owned(),
        ..Command::new(&run)
    };
    command.env.insert("ENV_JOB_NAME".to_owned(), job.to_owned());
    config.warn_unread(HINT_MACHINE, import);
    command
}

/// Decodes the standard input.
fn stdin(text: &str, at: SourceLocation, import: &mut Import) -> Option<String> {
    let decoded = STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    if decoded.is_none() {
        let detail = "the payload is not a text in base64, so it is not carried over";
        import.report(at, Severity::Warning, detail, "let the command read it from a file");
    }
    decoded
}

/// Parses the variables, a text such as `A=b,C=d`.
fn env(text: &str, at: SourceLocation, import: &mut Import) -> BTreeMap<String, String> {
    let mut env = BTreeMap::new();
    for variable in text.split(',').map(str::trim_start).filter(|variable| !variable.is_empty()) {
        match variable.split_once('=') {
            Some((name, value)) => {
                env.insert(name.to_owned(), value.to_owned());
            }
            None => {
                let detail = format!("the variable {variable:?} has no value, so it is not carried over");
                import.report(at, Severity::Warning, detail, "Dkron ends a value at a comma");
            }
        }
    }
    env
}

/// Returns the user of `user:group`.
fn user(text: &str, at: SourceLocation, import: &mut Import) -> String {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    if !group.is_empty() {
        let detail = format!("the group {group:?} is not carried over");
        import.report(at, Severity::Warning, detail, "the command has all groups of its user");
    }
    user.to_owned()
}

fn directory(text: String, at: SourceLocation, import: &mut Import) -> Option<String> {
    if text.starts_with('/') {
        return Some(text);
    }
    let detail = format!("the cwd {text:?} is not an absolute path, so it is not carried over");
    import.report(at, Severity::Warning, detail, "set \"working_dir\" of the command");
    None
}

fn timeout(text: &str, at: SourceLocation, import: &mut Import) -> Option<DurationText> {
    let Some(limit) = duration(text) else {
        import.report(at, Severity::Warning, format!("the timeout {text:?} is not a duration"), "");
        return None;
    };
    // Zero means no limit.
    (limit > Span::ZERO).then(|| DurationText(limit.clamp(Span::from_secs(1), MAX_DEADLINE)))
}
