//! Reads crontabs like vixie cron and its descendants. The system format has a user before each command.
//!
//! ```text
//! bytes ── line ──▶ setting ──▶ environment, time zone and delay of the lines below
//!              └──▶ entry ────▶ schedule or diagnostic
//! ```
//!
//! Workers run the commands, or a webhook receives them as `{"command": …, "stdin": …}`. Every line that is
//! not blank or a plain comment results in a schedule, applies to the lines below it, or is reported.

pub(crate) mod exit_code;
mod line;
mod name;
mod random_range;
mod shell;

use std::collections::BTreeMap;

use campanile_api::command::{Command, check_variable_name, looks_unexpanded};
use campanile_api::definition::ScheduleDefinition;
use campanile_api::notify::{Notify, is_address};
use campanile_api::spec::Spec;
use campanile_api::webhook::Webhook;
use campanile_client::draft::NewSchedule;
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::text::{self, NotText};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::CronSpec;
use campanile_core::recurrence::cron::{Cron, CronError, CronErrorKind, known_zone, open_ended_step};
use serde_json::{Value, json};

use super::names::UniqueNames;
use super::{
    CommandTarget, DerivedName, Import, ImportedSchedule, Severity, SourceLocation, harmful_defaults,
};
use crate::terminal::local_time::wall_clock;
use line::{Entry, FieldCount, Line, TimeFields};

/// The difference between the mails of cron and Campanile.
const MAIL: &str = "MAILTO gets the output of commands, and a mail if a job fails, recovers or does not start; \
    the cluster's notification channels get their alerts too";
/// The events that `MAILTO` gets, besides the output of commands.
const EVENTS: [&str; 3] = ["failed", "recovered", "missing"];
/// The effect of an empty `MAILTO`.
const NO_MAIL: &str =
    "MAILTO is empty: nobody gets the output, and failures go to the cluster's notification channels";

const POSIX_SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

/// Options for reading a crontab.
#[derive(Debug, Clone)]
pub struct CrontabOptions {
    /// Namespace of the schedules, already validated.
    pub namespace: String,
    /// Where the commands run.
    pub target: CommandTarget,
    /// Time zone of the lines above the first `CRON_TZ`. The default is `machine_zone`, with a diagnostic.
    pub time_zone: Option<String>,
    /// Time zone of this machine. The default is UTC.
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
        read_lines(text, Reader::new(&options, Some(CrontabOrigin { machine, path }), &mut names))
    };
    crontabs.iter().map(read).collect()
}

fn read_lines(text: &[u8], mut reader: Reader<'_>) -> Import {
    let text = text::decode(text);
    for (number, line) in (1..).zip(text.split('\n')) {
        reader.line = number;
        // The words leave out comments, also one at the end of a command, which its shell ignores.
        let words = shlex::split(line).map_or_else(|| line.to_owned(), |words| words.join(" "));
        match text.check(&words) {
            Ok(()) => reader.read(line),
            Err(_) => reader.not_text(line),
        }
    }
    reader.end();
    reader.import
}

/// Where a crontab comes from, if it is imported together with the others of its machine.
#[derive(Clone, Copy)]
struct CrontabOrigin<'a> {
    machine: &'a str,
    path: &'a str,
}

/// State of the reader at the current line.
struct Reader<'a> {
    options: &'a CrontabOptions,
    origin: Option<CrontabOrigin<'a>>,
    line: usize,
    /// Variables for the commands.
    env: BTreeMap<String, String>,
    /// Value of `CRON_TZ`.
    zone: Option<Zone>,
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

/// Value of `CRON_TZ` for the lines below it.
#[derive(Clone)]
enum Zone {
    Known(String),
    /// Set on this line to an unknown time zone. The lines below it are not converted.
    Unknown(usize),
}

#[derive(Clone, Copy)]
enum Directive {
    Seconds,
    Every(Span),
    /// A directive that is not understood. The line below is not converted, because its times would be wrong.
    Unknown,
}

impl<'a> Reader<'a> {
    fn new(
        options: &'a CrontabOptions,
        origin: Option<CrontabOrigin<'a>>,
        names: &'a mut UniqueNames,
    ) -> Self {
        Self {
            options,
            origin,
            line: 0,
            env: BTreeMap::new(),
            zone: None,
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
        match Line::parse(text) {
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

    fn not_text(&mut self, line: &str) {
        self.name = None;
        self.directive = None;
        let column = line.find(char::REPLACEMENT_CHARACTER).map(|offset| offset + 1);
        self.report_error(column, "is not UTF-8 text".into(), NotText::HINT);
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

/// Variables. Each applies to the lines below it.
impl Reader<'_> {
    /// Applies a line `NAME=value`, or reports that it is not carried over.
    fn set(&mut self, name: &str, value: &str) {
        match name {
            "CRON_TZ" => self.zone = self.zone_from(value),
            "RANDOM_DELAY" => self.delay = self.delay_from(value),
            "MAILTO" | "MAILFROM" => self.set_mail(name, value),
            _ => self.set_variable(name, value),
        }
    }

    /// Sets the recipients of mail for the lines below. An empty `MAILTO` is the usual way to stop cron from mailing
    /// the output.
    fn set_mail(&mut self, name: &str, value: &str) {
        // Cron passes it to the commands too. Scripts can use it as an address.
        self.env.insert(name.to_owned(), value.to_owned());
        if name == "MAILFROM" {
            let detail = "MAILFROM is not carried over: all mail has the same sender".to_owned();
            return self.report(Severity::Warning, None, detail, "set smtp.from on the nodes");
        }
        let value = self.expanded(value);
        let words = value.split(',').map(str::trim).filter(|word| !word.is_empty());
        let (addresses, users): (Vec<&str>, Vec<&str>) =
            words.partition(|word| is_address(word) && !word.contains('$'));
        if let Some(user) = users.first() {
            let detail = format!("MAILTO: {user:?} is not an e-mail address");
            let hint = "write it as user@example.com and import the crontab again";
            self.report(Severity::Warning, None, detail, hint);
        }
        if !addresses.is_empty() {
            let hint =
                "the nodes need a mail server in [smtp]; to alert only MAILTO, remove `notify.inherit`";
            self.note_once(MAIL, hint);
        } else if users.is_empty() {
            self.note_once(NO_MAIL, "to disable all alerts, set `notify: {}` in the schedules");
        }
        self.notify = (!addresses.is_empty()).then(|| Notify {
            on: Some(EVENTS.map(str::to_owned).to_vec()),
            email: addresses.into_iter().map(str::to_owned).collect(),
            inherit: true,
            ..Notify::default()
        });
    }

    /// Replaces `$NAME` and `${NAME}` with the variables above and the user, as cronie does in `MAILTO`.
    fn expanded(&self, value: &str) -> String {
        let mut parts = value.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part
                .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
                .unwrap_or(part.len());
            let braced = part.strip_prefix('{').and_then(|part| part.split_once('}'));
            let (name, rest) = braced.unwrap_or(part.split_at(end));
            let user = self.options.user.as_ref().filter(|_| matches!(name, "USER" | "LOGNAME"));
            expanded += &user
                .or(self.env.get(name))
                .map_or_else(|| format!("${part}"), |value| format!("{value}{rest}"));
        }
        expanded
    }

    fn note_once(&mut self, detail: &str, hint: &str) {
        if !self.import.diagnostics.iter().any(|note| note.detail == detail) {
            self.report(Severity::Info, None, detail.to_owned(), hint);
        }
    }

    /// Adds a variable to the environment of the commands. Like cron, does not expand `$` in the value.
    fn set_variable(&mut self, name: &str, value: &str) {
        if name == "TZ" {
            // Vixie cron and its descendants, such as Debian's cron and cronie, pass TZ only to the commands.
            let detail = "TZ applies to the commands, not to their times".to_owned();
            self.report(Severity::Info, None, detail, "if your cron uses it for both, rename it to CRON_TZ");
        }
        let hint = match self.options.target {
            CommandTarget::Webhook(_) => "set it where the commands run",
            CommandTarget::Queue(_) if name == "LOGNAME" => {
                "cron replaces it too: it is the name of the user"
            }
            CommandTarget::Queue(_) if check_variable_name(name).is_err() => {
                "use letters, digits and '_', without CAMPANILE_ at the start"
            }
            CommandTarget::Queue(_) => {
                if looks_unexpanded(value) {
                    let detail = format!("`$` and `~` in the value of {name} are not expanded, as in cron");
                    self.report(Severity::Info, None, detail, "write out what they stand for");
                }
                self.env.insert(name.to_owned(), value.to_owned());
                return;
            }
        };
        self.report(Severity::Warning, None, format!("{name} is not carried over"), hint);
    }

    /// Reports that commands get the `PATH` of the worker. Cron has a shorter one.
    fn report_missing_path(&mut self) {
        let Some(line) = self.first_without_path else { return };
        let detail = "no PATH is set, so the commands get that of the worker; cron uses /usr/bin:/bin";
        let hint =
            "to run exactly the same programs, add PATH=/usr/bin:/bin to the crontab and import it again";
        self.import.report(SourceLocation { line, column: None }, Severity::Info, detail, hint);
    }

    /// Parses a maximum delay in minutes, as in cronie. Zero disables it.
    fn delay_from(&mut self, value: &str) -> Option<Span> {
        match value.parse::<u32>() {
            Ok(0) => None,
            Ok(minutes) => {
                let delay = Span::from_secs(u64::from(minutes) * 60);
                let detail =
                    format!("RANDOM_DELAY becomes jitter: a new delay of at most {delay} for each run");
                self.report(Severity::Info, None, detail, "cronie uses the same delay until it restarts");
                Some(delay)
            }
            Err(_) => {
                let detail = format!("RANDOM_DELAY: {value:?} is not a number of minutes");
                self.report(Severity::Warning, None, detail, "runs are not delayed");
                None
            }
        }
    }
}

/// The time zone of each line, and where crons disagree about it.
impl Reader<'_> {
    /// Returns the time zone of the current line, or reports an error and returns `None`.
    fn current_zone(&mut self) -> Option<String> {
        match (self.zone.clone(), &self.options.time_zone) {
            (Some(Zone::Known(zone)), _) => Some(zone),
            (Some(Zone::Unknown(line)), _) => {
                self.report_error(None, format!("unknown time zone, set on line {line}"), "");
                None
            }
            (None, Some(zone)) => Some(zone.clone()),
            (None, None) => {
                self.import.in_machine_zone.insert(self.line);
                Some(self.machine_zone().to_owned())
            }
        }
    }

    fn machine_zone(&self) -> &str {
        self.options.machine_zone.as_deref().filter(|zone| *zone != "Etc/UTC").unwrap_or("UTC")
    }

    /// Reports which time zone was assumed, with the flag that corrects it.
    fn report_missing_zone(&mut self) {
        let Some(&line) = self.import.in_machine_zone.first() else { return };
        let detail =
            format!("no time zone is given, so new jobs get that of this machine, {}", self.machine_zone());
        let hint = "if the crontab is from another machine, name its zone, as in --tz Europe/Berlin";
        self.import.report(SourceLocation { line, column: None }, Severity::Info, detail, hint);
    }

    /// Parses the value of `CRON_TZ`. An empty one selects the time zone of the machine again.
    fn zone_from(&mut self, value: &str) -> Option<Zone> {
        if value.is_empty() {
            return None;
        }
        if !known_zone(value) {
            let detail = format!("CRON_TZ: {value:?} is not a time zone");
            self.report(Severity::Warning, None, detail, "use an IANA name such as Europe/Berlin");
            return Some(Zone::Unknown(self.line));
        }
        let options = self.options;
        let machine = options.time_zone.as_deref().or(options.machine_zone.as_deref()).unwrap_or("UTC");
        if value != machine {
            let detail = format!("CRON_TZ: the lines below it run by the time of {value}, as in cronie");
            let hint = match shift(value, machine, options.now) {
                Some(shift) => format!(
                    "Debian's cron ignores CRON_TZ, and runs them {shift} if its machine is in {machine}: \
                     remove the line to keep that"
                ),
                None => format!(
                    "Debian's cron ignores CRON_TZ; there is no difference now if its machine is in {machine}"
                ),
            };
            self.report(Severity::Info, None, detail, hint);
        }
        Some(Zone::Known(value.to_owned()))
    }
}

/// Returns how much earlier or later a job runs by the time of `machine` than by that of `zone`.
fn shift(zone: &str, machine: &str, now: Timestamp) -> Option<String> {
    let (there, here) = (wall_clock(now, zone)?, wall_clock(now, machine)?);
    let distance = Span::from_millis(there.abs_diff(here));
    match there.cmp(&here) {
        std::cmp::Ordering::Less => Some(format!("{distance} earlier")),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => Some(format!("{distance} later")),
    }
}

/// The time fields of a command line.
impl Reader<'_> {
    /// Returns when an entry runs, or reports an error and returns `None`.
    fn spec(&mut self, entry: &Entry<'_>, every: Option<Span>) -> Option<Spec> {
        if let Some(every) = every {
            return Some(Spec::every(every));
        }
        if entry.when.text().eq_ignore_ascii_case("@reboot") {
            self.report_error(
                None,
                "@reboot is not supported: a schedule has times, and does not see when a machine starts"
                    .into(),
                "start the command with systemd, or keep cron running with only such lines",
            );
            return None;
        }
        let zone = self.current_zone()?;
        // Machines with the same line get different times, as in cron.
        let seed = format!("{}{}", self.origin.map_or("", |origin| origin.machine), entry.command);
        let chosen = random_range::resolve_ranges(entry.when.text(), &seed);
        let is_random = chosen.is_some();
        let text = &ending_on_sunday(chosen.as_deref().unwrap_or(entry.when.text()));
        match Cron::parse(&CronSpec::new(text, &zone)) {
            Ok(cron) => {
                self.advise(&cron, entry.when.text(), is_random.then_some(text));
                Some(Spec::cron(text, &zone))
            }
            Err(error) => {
                // Columns of a rewritten text do not match the line.
                self.report_cron_error(
                    &entry.when,
                    CronError { column: error.column.filter(|_| chosen.is_none()), ..error },
                );
                None
            }
        }
    }

    fn advise(&mut self, cron: &Cron, given: &str, chosen: Option<&str>) {
        if let Some(written) = chosen {
            let detail = format!("cron chooses a random time from {given:?}; the schedule uses {written:?}");
            self.report(Severity::Info, None, detail, "change it if necessary");
        }
        let days = given.rsplit(' ').next().unwrap_or_default().to_ascii_lowercase();
        if days.contains("-sun") && !days.contains("sun-sun") || ending_on_sunday(given) != given {
            let detail =
                format!("the schedule runs on {days:?}, as in cronie since March 2025; older crons do not");
            self.report(Severity::Info, None, detail, "check whether the job has run on these days");
        }
        if let Some(step) = open_ended_step(given) {
            let detail = format!(
                "`{step}` runs to the end of its field; Debian's cron rejects a crontab with such a step"
            );
            self.report(Severity::Info, None, detail, "check whether these jobs have run before");
        }
        for warning in cron.warnings(self.options.now) {
            self.report(Severity::Info, None, warning.message, "");
        }
    }

    fn report_cron_error(&mut self, when: &TimeFields, error: CronError) {
        let column = match error.kind {
            CronErrorKind::Cron => error.column.map(|column| when.column_in_line(column as usize)),
            CronErrorKind::Zone | CronErrorKind::Start => None,
        };
        self.report_error(column, error.detail, error.hint);
    }
}

/// Writes ranges of weekdays such as `6-0` as `6-7`.
fn ending_on_sunday(fields: &str) -> String {
    let Some((before, weekdays)) = fields.rsplit_once(' ') else { return fields.to_owned() };
    let item = |item: &str| match item.as_bytes() {
        [first @ b'1'..=b'6', b'-', b'0'] => format!("{}-7", char::from(*first)),
        _ => item.to_owned(),
    };
    format!("{before} {}", weekdays.split(',').map(item).collect::<Vec<_>>().join(","))
}

/// The schedule of a command line: its name, its target and its flags.
impl Reader<'_> {
    /// Adds the schedule of an entry, or reports why nodes would reject it.
    fn add_schedule(&mut self, source: &str, entry: &Entry<'_>, spec: Spec, name: Option<String>) {
        if entry.quiet {
            self.report(
                Severity::Warning,
                Some(1),
                "the leading '-' is not carried over".into(),
                "it disables logging in cron",
            );
        }
        let (flags, command) = line::flags(entry.command);
        let (command, stdin) = line::split_stdin(command);
        if command.contains(r"\\") {
            let detail =
                r"the command keeps `\\`, as in cronie; Debian's cron replaces it with `\`".to_owned();
            self.report(Severity::Info, None, detail, r"to run what Debian's cron runs, write `\` instead");
        }
        if stdin.is_some() && (command.ends_with('+') || shell::commands(&command).is_none()) {
            let detail =
                "the command ends at the first `%`, as in cron, and the rest is its input".to_owned();
            self.report(Severity::Info, None, detail, r"write `\%` if it belongs to the command");
        }
        let name = self.name_of(name, entry, &command);
        let mut definition = ScheduleDefinition {
            description: self.origin.map(description).unwrap_or_default(),
            labels: self.options.labels.clone(),
            jitter: self.delay.map(|delay| delay.to_string()),
            notify: self.notify.clone(),
            specs: vec![spec],
            ..ScheduleDefinition::default()
        };
        let user = entry.user.or(self.options.user.as_deref());
        match &self.options.target {
            CommandTarget::Webhook(url) => {
                definition.target = Webhook::new(url).into();
                definition.payload = payload(&command, stdin, user).into();
            }
            CommandTarget::Queue(queue) => {
                definition.target = self.command(&command, stdin, user, queue).into();
                if let Some(overlap) = exit_code::overlap_for_lock(&command) {
                    definition.overlap = Some(overlap.to_owned());
                    let detail = format!(
                        "the schedule gets `overlap: {overlap}`, so that a run that hangs under flock is reported"
                    );
                    self.report(Severity::Info, None, detail, "");
                }
                // With the flag, cron mails only the output of failures.
                let events = definition.notify.as_mut().and_then(|notify| notify.on.as_mut());
                events
                    .filter(|_| !flags.contains('n'))
                    .into_iter()
                    .for_each(|events| events.push("output".into()));
            }
        }
        // A lock or the flag -s says what the author wants.
        let can_overlap = definition.overlap.is_none() && !flags.contains('s');
        let of_overlap =
            can_overlap.then(|| harmful_defaults::adapt_to_cron(&command, &mut definition)).flatten();
        for detail in
            of_overlap.into_iter().chain(harmful_defaults::adapt_shutdown(&command, &mut definition))
        {
            self.report(Severity::Info, None, detail, "");
        }
        for flag in flags.chars() {
            self.apply_flag(flag, &mut definition);
        }
        let draft = NewSchedule { name, definition };
        let source = source.trim().to_owned();
        self.import.add_schedule(ImportedSchedule { line: self.line, source, draft });
    }

    /// Returns a command for workers. Like in cron, it has the variables above it and runs in `HOME`.
    fn command(&mut self, run: &str, stdin: Option<String>, user: Option<&str>, queue: &str) -> Command {
        if !self.env.contains_key("PATH") {
            self.first_without_path.get_or_insert(self.line);
        }
        let is_posix = |shell: &String| POSIX_SHELLS.contains(&shell.rsplit('/').next().unwrap_or_default());
        if self.env.get("SHELL").is_none_or(|shell| shell.ends_with("/sh"))
            && exit_code::has_test_of_bash(run)
        {
            let detail = "its condition needs bash, so it fails where /bin/sh is dash, as it does in cron";
            self.report(Severity::Info, None, detail.into(), "write SHELL=/bin/bash above the line");
        }
        if run.contains("/proc/1/fd/") {
            let detail = "its output goes to process 1, which works only for root in a container, and hides it from the logs";
            self.report(
                Severity::Info,
                None,
                detail.into(),
                "remove the redirection; the worker records the output",
            );
        }
        let mut command = Command::new(run);
        if self.env.get("SHELL").is_none_or(is_posix) {
            let adapted = exit_code::adapt(run);
            adapted
                .notes
                .into_iter()
                .for_each(|(detail, hint)| self.report(Severity::Info, None, detail, hint));
            (command.run, command.success_codes) = (adapted.run, adapted.success_codes);
        }
        Command {
            stdin: stdin.unwrap_or_default(),
            env: self.env.clone(),
            user: user.map(str::to_owned),
            working_dir: self.env.get("HOME").filter(|home| home.starts_with('/')).cloned(),
            queue: queue.to_owned(),
            ..command
        }
    }

    /// Applies a flag before the command, as in OpenBSD and FreeBSD.
    fn apply_flag(&mut self, flag: char, definition: &mut ScheduleDefinition) {
        match flag {
            's' => definition.overlap = Some("skip".to_owned()),
            'n' => {}
            _ => self.report(
                Severity::Warning,
                None,
                format!("the flag -{flag} is not carried over"),
                "it disables logging in cron",
            ),
        }
    }

    fn name_of(&mut self, requested: Option<String>, entry: &Entry<'_>, command: &str) -> ScheduleName {
        let prefix = self.origin.map(|origin| format!("{}.", origin.machine)).unwrap_or_default();
        if let Some(requested) = requested.map(|name| format!("{prefix}{name}")) {
            match ScheduleName::new(&self.options.namespace, &requested) {
                Ok(_) if self.names.is_free(&self.options.namespace, &requested) => {
                    return self.names.reserve(&self.options.namespace, &requested);
                }
                Ok(_) => {
                    let name = self.names.reserve(&self.options.namespace, &requested);
                    let detail = format!(
                        "the name {requested} is already used above; this schedule is named {}",
                        name.name()
                    );
                    self.report(Severity::Info, None, detail, "");
                    return name;
                }
                Err(bad) => {
                    let detail =
                        format!("the name {requested:?} {}; a name was made from the command", bad.why);
                    self.report(Severity::Info, None, detail, "");
                }
            }
        }
        let (program, words) = name::from_command(command).unzip();
        let fingerprint = self.origin.map(|origin| fingerprint(origin, entry));
        let wanted = match &fingerprint {
            Some(fingerprint) => format!("{prefix}{}-{fingerprint}", words.as_deref().unwrap_or("line")),
            None => words.unwrap_or_else(|| format!("line-{}", self.line)),
        };
        let name = self.names.reserve(&self.options.namespace, &wanted);
        let program = program.unwrap_or_else(|| "line".to_owned());
        self.import
            .derived
            .insert(name.clone(), DerivedName { program, command: command.to_owned(), fingerprint });
        name
    }
}

fn description(origin: CrontabOrigin<'_>) -> String {
    format!("from {} on {}", origin.path, origin.machine)
}

/// Returns six digits that depend only on the file, the times, the user and the command of a line. A change of this
/// function renames all schedules at their next import.
fn fingerprint(origin: CrontabOrigin<'_>, entry: &Entry<'_>) -> String {
    let parts = [origin.path, entry.when.text(), entry.user.unwrap_or_default(), entry.command];
    let hash = super::fnv1a(&parts.join("\n"));
    format!("{:06x}", (hash >> 24) ^ (hash & 0x00ff_ffff))
}

/// Returns the payload for a webhook that runs the command.
fn payload(command: &str, stdin: Option<String>, user: Option<&str>) -> Value {
    let mut payload = json!({ "command": command });
    if let Some(stdin) = stdin {
        payload["stdin"] = stdin.into();
    }
    if let Some(user) = user {
        payload["user"] = user.into();
    }
    payload
}

#[cfg(test)]
mod tests {
    use campanile_core::recurrence::cron::parse_timestamp;

    use super::*;

    #[test]
    fn the_shift_is_the_difference_between_the_two_clocks() {
        let now = parse_timestamp("2026-12-01T00:00:00Z").expect("a time");
        for (zone, machine, expected) in [
            ("America/New_York", "Europe/Vienna", Some("6h earlier")),
            ("Asia/Kolkata", "UTC", Some("5h30m later")),
            ("Europe/Berlin", "Europe/Vienna", None),
        ] {
            assert_eq!(shift(zone, machine, now).as_deref(), expected, "{zone} {machine}");
        }
    }
}
