//! The settings of a systemd service that a worker follows. A command with `systemd: true` has them in `run`.
//!
//! The importer builds a [`Service`] and prints it. Nodes parse the text to check it, and workers to run it.

mod condition;
mod line;
pub mod syntax;

use std::fmt;

use campanile_core::primitives::time::Span;

use syntax::{Specifiers, check_path, resolve};

pub use condition::{Condition, PathTest};
pub use line::Line;

/// The names of the signals from 1 on.
const SIGNALS: [&str; 15] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE",
    "ALRM", "TERM",
];
/// The names of exit codes, each list with its first code.
const EXIT_CODES: [(u8, &str); 2] = [
    (0, "SUCCESS FAILURE INVALIDARGUMENT NOTIMPLEMENTED NOPERMISSION NOTINSTALLED NOTCONFIGURED NOTRUNNING"),
    (
        64,
        "USAGE DATAERR NOINPUT NOUSER NOHOST UNAVAILABLE SOFTWARE OSERR OSFILE CANTCREAT IOERR TEMPFAIL PROTOCOL \
         NOPERM CONFIG",
    ),
];

/// What a service runs, when it does so, and what counts as its success.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// The conditions and asserts.
    pub conditions: Vec<Condition>,
    /// `RequiresMountsFor=`: paths whose file systems must be mounted.
    pub mounts: Vec<String>,
    /// `Type=oneshot`.
    pub is_oneshot: bool,
    /// The command lines. Those of one step are in their order.
    pub lines: Vec<(Step, Line)>,
    /// `SuccessExitStatus=`: the further ends that are a success.
    pub successes: Vec<End>,
    /// `WorkingDirectory=`: an absolute path, or `~`. After `-`, it can be missing.
    pub directory: Option<String>,
    /// `Group=`: a name or a number.
    pub group: Option<String>,
    /// `StandardOutput=append:`: the file that gets the output, in place of the firing.
    pub output_file: Option<String>,
    /// `StandardError=`.
    pub errors: ErrorOutput,
    /// `UMask=`.
    pub umask: Option<u32>,
    /// `KillMode=process`: other processes continue after the end.
    pub keeps_processes: bool,
    /// `TimeoutStartSec=`. Zero means no limit.
    pub start_limit: Option<Span>,
    /// `TimeoutStopSec=`. Zero means no limit.
    pub stop_limit: Option<Span>,
    /// `RuntimeMaxSec=`. Zero means no limit.
    pub run_limit: Option<Span>,
}

/// Where the standard error of a service goes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ErrorOutput {
    /// Where its standard output goes.
    #[default]
    WithOutput,
    /// To the output of the firing (`journal`).
    Journal,
    /// To the end of this file.
    File(String),
}

/// The steps of a service, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// `ExecCondition=`.
    Condition,
    /// `ExecStartPre=`.
    StartPre,
    /// `ExecStart=`.
    Start,
    /// `ExecStartPost=`.
    StartPost,
    /// `ExecStop=`, after a success.
    Stop,
    /// `ExecStopPost=`, after any result.
    StopPost,
}

/// How a process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// With this exit code.
    Code(u8),
    /// By this signal.
    Signal(u8),
}

impl Step {
    /// All steps, in their order.
    pub const ALL: [Self; 6] =
        [Self::Condition, Self::StartPre, Self::Start, Self::StartPost, Self::Stop, Self::StopPost];

    /// Returns the key of its lines.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Condition => "ExecCondition",
            Self::StartPre => "ExecStartPre",
            Self::Start => "ExecStart",
            Self::StartPost => "ExecStartPost",
            Self::Stop => "ExecStop",
            Self::StopPost => "ExecStopPost",
        }
    }
}

impl End {
    fn parse(word: &str) -> Result<Self, String> {
        let mut codes = EXIT_CODES.iter().flat_map(|(first, names)| names.split(' ').zip(*first..));
        let code = word.parse().ok().filter(|code| *code == 0 || !word.starts_with('0'));
        let code = code.or_else(|| codes.find(|(name, _)| *name == word).map(|(_, code)| code));
        let name = word.strip_prefix("SIG").unwrap_or(word);
        let signal = SIGNALS.iter().zip(1..).find(|(known, _)| **known == name);
        let end = code.map(Self::Code).or(signal.map(|(_, signal)| Self::Signal(signal)));
        end.ok_or_else(|| format!("`{word}` is not an exit code from 0 to 255, or a signal such as SIGTERM"))
    }
}

impl fmt::Display for End {
    /// Writes the code, or the name of the signal.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Signal(signal @ 1..=15) => out.write_str(SIGNALS[usize::from(signal - 1)]),
            Self::Code(number) | Self::Signal(number) => write!(out, "{number}"),
        }
    }
}

impl Service {
    /// Parses the lines of a command.
    ///
    /// # Errors
    /// Returns the first line that a worker cannot follow, and why.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut service = Self::default();
        let specifiers = |name| Err(format!("`%{name}` has no value here; write the value, or `%%` for `%`"));
        for (number, line) in syntax::lines(text) {
            let set = match syntax::setting(&line) {
                None if matches!(line.as_str(), "[Unit]" | "[Service]") => Ok(()),
                None | Some((_, "")) => Err("it is not a setting such as ExecStart=/opt/backup".to_owned()),
                Some((key, value)) => {
                    service.set(key, value, &specifiers).map_err(|why| format!("{key}: {why}"))
                }
            };
            set.map_err(|why| format!("line {number}: {why}"))?;
        }
        service.check().map(|()| service)
    }

    /// Adds a setting whose value is not empty.
    ///
    /// # Errors
    /// Fails if a worker cannot follow it.
    pub fn set(&mut self, key: &str, value: &str, specifiers: Specifiers<'_>) -> Result<(), String> {
        if let Some(step) = Step::ALL.into_iter().find(|step| step.key() == key) {
            self.lines.extend(Line::parse_all(value, specifiers)?.into_iter().map(|line| (step, line)));
            return Ok(());
        }
        if let Some(kind) = Condition::split_key(key) {
            self.conditions.push(Condition::parse(kind, value, specifiers)?);
            return Ok(());
        }
        match (key, value) {
            ("Type", "oneshot" | "simple" | "exec" | "idle") => self.is_oneshot = value == "oneshot",
            ("Type", _) => {
                return Err("a worker only waits for the end of a process; use Type=oneshot".into());
            }
            ("KillMode", "process" | "none") => self.keeps_processes = true,
            ("KillMode", "control-group" | "mixed") => self.keeps_processes = false,
            ("KillMode", _) => return Err("it must be control-group, mixed, process or none".into()),
            ("SuccessExitStatus", _) => {
                self.successes
                    .extend(value.split_whitespace().map(End::parse).collect::<Result<Vec<_>, _>>()?);
            }
            ("RequiresMountsFor", _) => self.mounts.extend(paths(value, specifiers)?),
            ("WorkingDirectory", _) => {
                let directory = resolve(value, specifiers)?;
                match directory.strip_prefix('-').unwrap_or(&directory) {
                    "~" => {}
                    path => check_path(path)?,
                }
                self.directory = Some(directory);
            }
            ("Group", _) => {
                let group = Some(resolve(value, specifiers)?).filter(|group| super::is_account_name(group));
                self.group = Some(group.ok_or("it is not the name of a group")?);
            }
            ("StandardOutput", _) => self.output_file = Some(appended_file(value, specifiers)?),
            ("StandardError", "journal") => self.errors = ErrorOutput::Journal,
            ("StandardError", _) => self.errors = ErrorOutput::File(appended_file(value, specifiers)?),
            ("UMask", _) => {
                let mask = u32::from_str_radix(value, 8).ok().filter(|mask| *mask <= 0o777);
                self.umask = Some(mask.ok_or("it is not a mask such as 0027")?);
            }
            ("TimeoutStartSec", _) => self.start_limit = Some(syntax::span(value)?),
            ("TimeoutStopSec", _) => self.stop_limit = Some(syntax::span(value)?),
            ("TimeoutSec", _) => [self.start_limit, self.stop_limit] = [Some(syntax::span(value)?); 2],
            ("RuntimeMaxSec", _) => {
                let limit =
                    Some(syntax::span(value)?).filter(|limit| *limit > Span::ZERO || value == "infinity");
                self.run_limit = Some(limit.ok_or("it must be more than zero, or `infinity`")?);
            }
            ("User" | "Environment" | "EnvironmentFile", _) => {
                return Err("use the field `user`, `env` or `env_file` of the command".into());
            }
            _ => return Err("a worker does not know this setting; remove it".into()),
        }
        Ok(())
    }

    /// Checks the settings together.
    ///
    /// # Errors
    /// Fails if they contradict each other.
    pub fn check(&self) -> Result<(), String> {
        let problem = match self.lines_of(Step::Start).count() {
            0 => "it has no ExecStart",
            _ if self.is_oneshot => return Ok(()),
            2.. => "several lines of ExecStart need Type=oneshot",
            _ if self.lines_of(Step::StartPost).next().is_some() => {
                "ExecStartPost would run at the same time as ExecStart; use Type=oneshot"
            }
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }

    /// Returns the command lines of a step.
    pub fn lines_of(&self, step: Step) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(move |(of, _)| *of == step).map(|(_, line)| line)
    }

    /// Returns the time limit for each line of a step.
    #[must_use]
    pub fn limit(&self, step: Step) -> Option<Span> {
        const DEFAULT: Span = Span::from_secs(90);
        let limit = match step {
            Step::Stop | Step::StopPost => self.stop_limit.or(Some(DEFAULT)),
            _ if self.is_oneshot => self.start_limit,
            Step::Start => self.run_limit,
            _ => self.start_limit.or(Some(DEFAULT)),
        };
        limit.filter(|limit| *limit > Span::ZERO)
    }

    /// Returns true if this end of a line is a success.
    #[must_use]
    pub fn is_success(&self, step: Step, end: End) -> bool {
        // These are the usual ways to end a daemon: HUP, INT, PIPE and TERM.
        let ends_daemon =
            !self.is_oneshot && step == Step::Start && matches!(end, End::Signal(1 | 2 | 13 | 15));
        end == End::Code(0) || self.successes.contains(&end) || ends_daemon
    }
}

/// Parses `append:PATH`.
fn appended_file(value: &str, specifiers: Specifiers<'_>) -> Result<String, String> {
    let path =
        resolve(value.strip_prefix("append:").ok_or("write `append:` and the path of a file")?, specifiers)?;
    check_path(&path).map(|()| path)
}

/// Parses a list of absolute paths.
fn paths(mut value: &str, specifiers: Specifiers<'_>) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    while let Some(word) = syntax::take_word(&mut value, syntax::Escapes::Plain)? {
        let path = resolve(&word, specifiers)?;
        check_path(&path)?;
        all.push(path);
    }
    Ok(all)
}

impl fmt::Display for Service {
    /// Writes the lines that [`Service::parse`] reads.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let span = |limit: Span| if limit == Span::ZERO { "infinity".to_owned() } else { limit.to_string() };
        let list = |words: Vec<String>| Some(words.join(" ")).filter(|text| !text.is_empty());
        let append = |path: &String| format!("append:{}", path.replace('%', "%%"));
        let errors = match &self.errors {
            ErrorOutput::WithOutput => None,
            ErrorOutput::Journal => Some("journal".to_owned()),
            ErrorOutput::File(path) => Some(append(path)),
        };
        let settings = [
            ("RequiresMountsFor", list(self.mounts.iter().map(|path| syntax::quote(path)).collect())),
            ("Type", self.is_oneshot.then(|| "oneshot".to_owned())),
            ("Group", self.group.clone()),
            ("WorkingDirectory", self.directory.as_ref().map(|directory| directory.replace('%', "%%"))),
            ("StandardOutput", self.output_file.as_ref().map(append)),
            ("StandardError", errors),
            ("UMask", self.umask.map(|mask| format!("{mask:04o}"))),
            ("KillMode", self.keeps_processes.then(|| "process".to_owned())),
            ("TimeoutStartSec", self.start_limit.map(span)),
            ("TimeoutStopSec", self.stop_limit.map(span)),
            ("RuntimeMaxSec", self.run_limit.map(span)),
            ("SuccessExitStatus", list(self.successes.iter().map(End::to_string).collect())),
        ];
        let mut lines: Vec<String> = self.conditions.iter().map(Condition::to_string).collect();
        lines.extend(settings.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?))));
        for step in Step::ALL {
            lines.extend(self.lines_of(step).map(|line| format!("{}={line}", step.key())));
        }
        out.write_str(&lines.join("\n"))
    }
}
