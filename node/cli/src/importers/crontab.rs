//! Reads crontabs like vixie cron and its descendants. The system format has a user before each command.
//!
//! ```text
//! bytes ── line ──▶ setting ── setting, zone ──▶ environment, time zone and delay of the lines below
//!              └──▶ entry ──── times, job ─────▶ schedule or diagnostic
//! ```
//!
//! Workers run the commands, or a webhook receives them as `{"command": …, "stdin": …}`. Every line that is
//! not blank or a plain comment results in a schedule, applies to the lines below it, or is reported.

mod exit_code;
mod job;
mod line;
mod name;
mod random_range;
mod setting;
mod shell;
mod stdin;
mod times;
mod zone;

use std::collections::BTreeMap;

use campanile_api::notify::Notify;
use campanile_core::text::{self, NotText};
use campanile_core::time::{Span, Timestamp};

use super::CommandTarget;
use super::names::UniqueNames;
use super::{Import, Severity, SourceLocation};
use line::{Entry, FieldCount, Line};
use zone::Zone;

/// Options for reading a crontab.
#[derive(Debug, Clone)]
pub struct CrontabOptions {
    /// Namespace of the schedules, already validated.
    pub namespace: String,
    /// Where the commands run.
    pub target: CommandTarget,
    /// Time zone of the lines above the first `CRON_TZ`. The default is UTC, with a diagnostic.
    pub time_zone: Option<String>,
    /// Time zone of this machine, to suggest it in diagnostics.
    pub machine_zone: Option<String>,
    /// True if there is a user before each command, as in `/etc/crontab`.
    pub system: bool,
    /// User that runs the commands of a crontab without users. The default is the user of the worker.
    pub user: Option<String>,
    /// Labels for each schedule.
    pub labels: BTreeMap<String, String>,
    /// Current time, for warnings about the next year.
    pub now: Timestamp,
}

/// One of the crontabs of a machine.
#[derive(Debug)]
pub(crate) struct MachineCrontab {
    /// Absolute path on the machine.
    pub(crate) path: String,
    /// The owner of a user's crontab. `None` if there is a user before each command.
    pub(crate) user: Option<String>,
    pub(crate) text: Vec<u8>,
}

/// Converts a crontab.
#[must_use]
pub fn read(text: &[u8], options: &CrontabOptions) -> Import {
    read_lines(text, Reader::new(options, None, &mut UniqueNames::default()))
}

/// Converts the crontabs of a machine, each to its own import. The name of a schedule starts with `machine`, which
/// must be a valid name of at most 64 characters. It does not depend on other lines.
pub(crate) fn read_machine(
    machine: &str,
    crontabs: &[MachineCrontab],
    options: &CrontabOptions,
) -> Vec<Import> {
    let mut names = UniqueNames::default();
    let read = |MachineCrontab { path, user, text }: &MachineCrontab| {
        let options = CrontabOptions { system: user.is_none(), user: user.clone(), ..options.clone() };
        read_lines(text, Reader::new(&options, Some(Origin { machine, path }), &mut names))
    };
    crontabs.iter().map(read).collect()
}

fn read_lines(text: &[u8], mut reader: Reader<'_>) -> Import {
    for (number, line) in (1..).zip(text::lines(text)) {
        reader.line = number;
        match line {
            Ok(line) => reader.read(&line),
            Err(NotText { column, .. }) => reader.not_text(column),
        }
    }
    reader.end();
    reader.import
}

/// The place of a crontab that is imported with the others of its machine.
#[derive(Clone, Copy)]
struct Origin<'a> {
    machine: &'a str,
    path: &'a str,
}

/// State of the reader at the current line.
struct Reader<'a> {
    options: &'a CrontabOptions,
    origin: Option<Origin<'a>>,
    line: usize,
    /// Variables for the commands.
    env: BTreeMap<String, String>,
    /// Value of `CRON_TZ`.
    zone: Option<Zone>,
    /// First command line with times in UTC because no time zone is given.
    first_in_utc: Option<usize>,
    /// First command line without `PATH` above it.
    first_without_path: Option<usize>,
    /// Value of `RANDOM_DELAY`.
    delay: Option<Span>,
    /// Recipients in `MAILTO`.
    notify: Option<Notify>,
    /// Name from a `# name:` comment directly above.
    name: Option<String>,
    /// Directive from a `# campanile:` comment above, and its line.
    directive: Option<(usize, Directive)>,
    names: &'a mut UniqueNames,
    import: Import,
}

#[derive(Clone, Copy)]
enum Directive {
    Seconds,
    Every(Span),
    /// A directive that is not understood. The line below is not converted, because its times would be wrong.
    Unknown,
}

impl<'a> Reader<'a> {
    fn new(options: &'a CrontabOptions, origin: Option<Origin<'a>>, names: &'a mut UniqueNames) -> Self {
        Self {
            options,
            origin,
            line: 0,
            env: BTreeMap::new(),
            zone: None,
            first_in_utc: None,
            first_without_path: None,
            delay: None,
            notify: None,
            name: None,
            directive: None,
            names,
            import: Import::default(),
        }
    }

    fn read(&mut self, text: &str) {
        match Line::of(text) {
            Line::Blank => self.name = None,
            Line::Comment => {}
            Line::Name(name) => self.name = Some(name.to_owned()),
            Line::Directive(text) => self.read_directive(text),
            Line::Setting { name, value } => {
                self.name = None;
                self.set(name, value);
            }
            Line::Entry(text) => self.read_entry(text),
        }
    }

    fn read_directive(&mut self, text: &str) {
        self.forget_directive();
        let directive = match text.split_once(char::is_whitespace).map(|(word, rest)| (word, rest.trim())) {
            None if text == "seconds" => Directive::Seconds,
            Some(("every", span)) if span.parse::<Span>().is_ok_and(|span| span >= Span::from_secs(1)) => {
                Directive::Every(span.parse().unwrap_or_default())
            }
            _ => {
                let hint = "use '# campanile: seconds' or '# campanile: every 15m' (at least 1s)";
                self.report(
                    Severity::Warning,
                    None,
                    format!("the directive {text:?} is not understood"),
                    hint,
                );
                Directive::Unknown
            }
        };
        self.directive = Some((self.line, directive));
    }

    fn read_entry(&mut self, text: &str) {
        let name = self.name.take();
        let (when, above) = match self.directive.take() {
            None => (FieldCount::Five, None),
            Some((_, Directive::Seconds)) => (FieldCount::Six, None),
            Some((_, Directive::Every(span))) => (FieldCount::None, Some(span)),
            Some((line, Directive::Unknown)) => {
                self.report_error(
                    None,
                    format!("the directive above it, on line {line}, is not understood"),
                    "",
                );
                return;
            }
        };
        let entry = match Entry::read(text, when, self.options.system) {
            Ok(entry) => entry,
            Err(why) => return self.report_error(None, why.detail, why.hint),
        };
        if let Some(spec) = self.spec(&entry, above) {
            self.add_schedule(text, &entry, spec, name);
        }
    }

    fn not_text(&mut self, column: usize) {
        self.name = None;
        self.directive = None;
        self.report_error(Some(column), "is not UTF-8 text".into(), NotText::HINT);
    }

    /// Reports what applies to the whole file.
    fn end(&mut self) {
        self.forget_directive();
        self.report_missing_path();
        self.report_missing_zone();
    }

    /// Reports a directive that has no command line below it.
    fn forget_directive(&mut self) {
        if let Some((line, directive)) = self.directive.take()
            && !matches!(directive, Directive::Unknown)
        {
            let detail = "the directive has no command line below it";
            self.import.report(SourceLocation { line, column: None }, Severity::Warning, detail, "");
        }
    }

    fn report_error(&mut self, column: Option<usize>, detail: String, hint: impl Into<String>) {
        self.report(Severity::Error, column, detail, hint);
    }

    fn report(&mut self, severity: Severity, column: Option<usize>, detail: String, hint: impl Into<String>) {
        self.import.report(SourceLocation { line: self.line, column }, severity, detail, hint);
    }
}
