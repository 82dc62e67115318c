//! Reads files, standard input, and the answer to a confirmation prompt.

use std::io::Read;
use std::path::Path;

use campanile_core::primitives::text::{self, NotText, Text};
use serde_json::Value;

use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;

/// Maximum size of an input file. A list of 100,000 schedules with their status has about 120 MiB.
const MAX_FILE: u64 = 256 * 1024 * 1024;

/// Maximum length of an answer to a prompt, in bytes.
const MAX_ANSWER: usize = 64;

/// Reads a file, or standard input for `-`. Fails above 256 MiB.
pub(crate) fn read_file(io: &mut Io<'_>, path: &Path) -> Result<Vec<u8>, CliError> {
    let cannot_read =
        |error: std::io::Error| CliError::usage(format!("cannot read {}: {error}", path.display()), "");
    let bytes = read_at_most(io, path, MAX_FILE + 1).map_err(cannot_read)?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(CliError::usage(
            format!("{} is larger than 256 MiB", path.display()),
            "split it into several files",
        ));
    }
    Ok(bytes)
}

/// Reads a text file, or standard input for `-`.
pub(crate) fn read_text_file(io: &mut Io<'_>, path: &Path) -> Result<Text, CliError> {
    Ok(text::decode(&read_file(io, path)?))
}

/// Fails if a value from the text of a file has a bad byte.
pub(crate) fn check_text(path: &Path, text: &Text, value: &Value) -> Result<(), CliError> {
    text.check(&value.to_string()).map_err(|error| not_text(path, error))
}

pub(crate) fn not_text(path: &Path, NotText { line }: NotText) -> CliError {
    CliError::usage(format!("{}: line {line} is not UTF-8 text", path.display()), NotText::HINT)
}

/// Reads at most `limit` bytes of a file, or of standard input for `-`.
pub(crate) fn read_at_most(io: &mut Io<'_>, path: &Path, limit: u64) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        (&mut *io.input).take(limit).read_to_end(&mut bytes)?;
    } else {
        std::fs::File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Parses a payload flag: JSON, or `@FILE` with a JSON file.
pub(crate) fn payload(io: &mut Io<'_>, text: &str) -> Result<Value, CliError> {
    let json = match text.strip_prefix('@') {
        Some(path) => {
            read_text_file(io, path.as_ref())?.into_value().map_err(|it| not_text(path.as_ref(), it))?
        }
        None => text.to_owned(),
    };
    let payload = serde_json::from_str(&json).map_err(|error| {
        CliError::usage(
            format!("the payload is not JSON at line {} column {}", error.line(), error.column()),
            "a string needs quotes: --payload '\"text\"'",
        )
    })?;
    super::json::check_keys(&json).map_err(|why| CliError::usage(format!("in the payload, {why}"), ""))?;
    Ok(payload)
}

/// Fails unless the user confirms `question`. Without a terminal it fails with `hint`.
pub(crate) fn confirm_or_fail(io: &mut Io<'_>, question: String, hint: &str) -> Result<(), CliError> {
    if !io.terminal {
        return Err(CliError::usage(question, hint));
    }
    io.message(&question);
    if confirm(io)? {
        return Ok(());
    }
    io.message("cancelled, nothing was changed");
    Err(CliError::AlreadyReported(ExitStatus::Failed))
}

/// Asks for confirmation on standard error and reads one line. Only `y` and `yes` confirm.
pub(crate) fn confirm(io: &mut Io<'_>) -> Result<bool, CliError> {
    let _ = io.err.write_all(b"continue? [y/N] ").and_then(|()| io.err.flush());
    let (mut line, mut byte) = (Vec::new(), [0]);
    while line.len() < MAX_ANSWER && io.input.read(&mut byte)? == 1 && byte[0] != b'\n' {
        line.push(byte[0]);
    }
    let answer = String::from_utf8_lossy(&line).trim().to_ascii_lowercase();
    Ok(matches!(answer.as_str(), "y" | "yes"))
}
