//! Writes the log of the process to standard error: one event per decision, with ids as fields.
//!
//! Use `info` for events that an operator may want to see later, and `debug` for details.

use serde::{Deserialize, Serialize};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt;

/// Settings of the log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Log {
    /// A filter: `info`, or `info,campanile_server::dispatch=debug`.
    pub level: String,
    /// Format of the lines.
    pub format: LogFormat,
}

/// The format of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
}

/// Starts logging for the whole process. A second call changes nothing.
pub fn start(log: &Log) {
    start_with(log, std::io::stderr);
}

/// As [`start`], but writes each line to a writer from `writer`.
pub fn start_with<W: std::io::Write>(log: &Log, writer: impl Fn() -> W + Send + Sync + 'static) {
    let filter = filter(&log.level).unwrap_or_else(|_| EnvFilter::new("info"));
    let builder = fmt().with_env_filter(filter).with_writer(writer);
    // This fails if a subscriber is already set, for example by a test or by another node in the same process.
    let _ = match log.format {
        LogFormat::Text => builder.with_ansi(false).try_init().map_err(|_| ()),
        LogFormat::Json => builder.json().flatten_event(true).try_init().map_err(|_| ()),
    };
}

/// Checks the level of a [`Log`].
///
/// Returns a text that says what to write instead.
pub fn check_level(level: &str) -> Result<(), String> {
    filter(level)
        .map(|_| ())
        .map_err(|why| format!("{level:?} is not a filter ({why}); write error, warn, info, debug or trace"))
}

fn filter(level: &str) -> Result<EnvFilter, String> {
    // An unknown word would be treated as the name of a module, and nothing would be logged.
    let words = ["error", "warn", "info", "debug", "trace", "off"];
    let bare = level.split(',').filter(|part| !part.contains(['=', '[', ':']));
    if let Some(unknown) =
        bare.map(str::trim).find(|part| !words.contains(&part.to_ascii_lowercase().as_str()))
    {
        return Err(format!("{unknown:?} is not a level"));
    }
    // Our own messages cover what openraft logs at `info`.
    let quiet = if level.contains("openraft") { String::new() } else { ",openraft=error".to_owned() };
    EnvFilter::try_new(format!("{level}{quiet}")).map_err(|error| error.to_string())
}
