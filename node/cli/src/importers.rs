//! Converts the jobs of other schedulers to schedules. Every line or field results in a schedule or a diagnostic.
//!
//! ```text
//! crontab ── crontab ─────────────────────────────┐
//! units ── systemd ───────────────────────────────┤
//! YAML ── spanned ── k8s ────┬── go_cron: times ──┴──▶ schedules and diagnostics
//! JSON ── spanned ── dkron ──┘
//! ```
//!
//! This module only transforms data. The command line reads the files and the clock.

pub mod crontab;
pub mod dkron;
mod go_cron;
mod harmful_defaults;
pub mod k8s;
mod labels;
pub(crate) mod names;
mod spanned;
pub mod systemd;

use std::collections::{BTreeMap, BTreeSet};

use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_client::draft::NewSchedule;
use campanile_core::model::definition::{ScheduleName, check_payload};
use campanile_core::primitives::text::NotText;
use campanile_core::primitives::time::{Span, Timestamp};

pub(crate) use spanned::Positions;
pub use spanned::Unreadable;

/// Options that all schedules of an import share.
#[derive(Debug, Clone)]
pub struct ImportOptions {
    /// Namespace of the schedules, already validated. The default is that of the file, or `default`.
    pub namespace: Option<String>,
    /// Where jobs run that are not HTTP requests.
    pub target: CommandTarget,
    /// Time zone of jobs that have none, already validated. The default is UTC, with a diagnostic.
    pub time_zone: Option<String>,
    /// Labels for each schedule. They override those of the file.
    pub labels: BTreeMap<String, String>,
    /// Current time, for warnings about the next year.
    pub now: Timestamp,
}

/// Where imported commands run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandTarget {
    /// On a machine with a worker of this queue.
    Queue(String),
    /// Behind a webhook with this URL, which receives the command as payload.
    Webhook(String),
}

/// Maximum duration of a request to a webhook. `core` rejects more.
const MAX_ATTEMPT_TIME: Span = Span::from_secs(3600);

/// Result of an import.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Import {
    /// The converted schedules, in the order of the file.
    pub schedules: Vec<ImportedSchedule>,
    /// Problems and notes, in the order of the file. Notes about the whole file can be last.
    pub diagnostics: Vec<Diagnostic>,
    /// The names that were derived from commands because the input has none. An earlier import may have stored others.
    pub derived: BTreeMap<ScheduleName, DerivedName>,
    /// The lines that have the time zone of this machine, because nothing names one. An earlier import may have stored another.
    pub in_machine_zone: BTreeSet<usize>,
}

/// The label with the source of an imported job. A line that is in several crontabs has all their sources, separated by commas.
pub(crate) const SOURCE_LABEL: &str = "campanile.source";

/// What a name was made from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DerivedName {
    /// The name of the program alone.
    pub program: String,
    /// The command as the input has it.
    pub command: String,
    /// For a line of a machine, the digits that identify it.
    pub fingerprint: Option<String>,
}

/// A converted schedule and its source.
#[derive(Debug, Clone, PartialEq)]
pub struct ImportedSchedule {
    /// Line number, starting at 1. It is 0 if the input is several files.
    pub line: usize,
    /// Text of the line, or the name of the object.
    pub source: String,
    pub draft: NewSchedule,
}

/// A position in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: Option<usize>,
}

/// A message about a line of the input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// Line number, starting at 1. It is 0 if the detail names the file and the line.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: Option<usize>,
    pub severity: Severity,
    /// What happened, in lower case and without a full stop.
    pub detail: String,
    /// What the user can do, or an empty text.
    pub hint: String,
}

/// How serious a diagnostic is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A note. Nothing is missing.
    Info,
    /// A setting was not converted.
    Warning,
    /// A job was not converted.
    Error,
}

impl ImportOptions {
    /// Returns the webhook that runs jobs, or reports an error that starts with `why` if there is none.
    fn url_for(&self, location: SourceLocation, why: &str, import: &mut Import) -> Option<&str> {
        match &self.target {
            CommandTarget::Webhook(url) => Some(url),
            CommandTarget::Queue(_) => {
                let hint = "set a webhook that runs it with --url";
                import.report(location, Severity::Error, format!("{why}, which needs a webhook"), hint);
                None
            }
        }
    }
}

impl Import {
    /// Turns each schedule that has a bad byte of its file into an error. Such bytes do not matter in the rest of a file.
    fn without_bad_text(mut self) -> Self {
        let is_bad =
            |it: &mut ImportedSchedule| format!("{:?}", it.draft).contains(char::REPLACEMENT_CHARACTER);
        for ImportedSchedule { line, source, .. } in self.schedules.extract_if(.., is_bad).collect::<Vec<_>>()
        {
            let detail = format!("{source} has a value that is not UTF-8 text");
            self.report(SourceLocation { line, column: None }, Severity::Error, &detail, NotText::HINT);
        }
        self
    }

    /// Returns the number of jobs that were not converted.
    pub fn error_count(&self) -> usize {
        self.diagnostics.iter().filter(|remark| remark.severity == Severity::Error).count()
    }

    /// Sorts the diagnostics by line. Diagnostics of one line keep their order.
    fn sorted_by_line(mut self) -> Self {
        self.diagnostics.sort_by_key(|remark| remark.line);
        self
    }

    fn report(
        &mut self,
        location: SourceLocation,
        severity: Severity,
        detail: impl Into<String>,
        hint: impl Into<String>,
    ) {
        let SourceLocation { line, column } = location;
        self.diagnostics.push(Diagnostic {
            line,
            column,
            severity,
            detail: detail.into(),
            hint: hint.into(),
        });
    }

    /// Adds a schedule, or reports an error if nodes would reject it. Returns true if it was added.
    fn add_schedule(&mut self, found: ImportedSchedule) -> bool {
        let location = SourceLocation { line: found.line, column: None };
        if let Err((detail, _)) = check_payload(&found.draft.definition.payload.0) {
            let detail = format!("its payload would have {detail}");
            self.report(location, Severity::Error, detail, "move the command to a file, and run the file");
            return false;
        }
        if let Err((detail, hint)) = check(&found.draft) {
            let detail = if found.line == 0 { format!("{}: {detail}", found.source) } else { detail };
            self.report(location, Severity::Error, detail, hint);
            return false;
        }
        self.schedules.push(found);
        true
    }
}

/// Checks a schedule as nodes do. Returns the first error and its hint.
fn check(draft: &NewSchedule) -> Result<(), (String, String)> {
    let Err(problem) = parse_definition::read(&JsonBody::from_value(draft.to_json()), &draft.name) else {
        return Ok(());
    };
    Err(match problem.errors.into_iter().next() {
        Some(error) => (format!("{}: {}", error.pointer, error.detail), error.hint),
        None => (problem.detail, String::new()),
    })
}

/// Returns the FNV-1a hash of a text. It replaces the random choices of other schedulers, so that a file gives the same
/// schedules on every machine.
pub(crate) fn fnv1a(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
