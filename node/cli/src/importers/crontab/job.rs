//! Builds the schedule of a command line: its name, its target and its flags.

use campanile_core::definition::ScheduleName;
use serde_json::{Value, json};

use super::line::{self, Entry};
use super::{CommandTarget, Origin, Reader, exit_code, name, shell, stdin};
use crate::importers::{DerivedName, ImportedSchedule, Severity, hash, lasting_retry, rhythm};
use campanile_api::command::Command;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::spec::Spec;
use campanile_api::webhook::Webhook;
use campanile_client::draft::NewSchedule;

const POSIX_SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

impl Reader<'_> {
    /// Adds the schedule of an entry, or reports why nodes would reject it.
    pub(super) fn add_schedule(&mut self, source: &str, entry: &Entry<'_>, spec: Spec, name: Option<String>) {
        if entry.quiet {
            self.report(
                Severity::Warning,
                Some(1),
                "the leading '-' is not carried over".into(),
                "it disables logging in cron",
            );
        }
        let (flags, command) = line::flags(entry.command);
        let (command, stdin) = stdin::split(command);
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
            ..ScheduleDefinition::default()
        };
        let user = entry.user.or(self.options.user.as_deref());
        match &self.options.target {
            CommandTarget::Webhook(url) => {
                definition.target = Webhook::new(url).into();
                definition.payload = payload(&command, stdin, user).into();
                definition.catch_up = rhythm::catch_up_of_webhook(&spec);
                definition.retry = Some(lasting_retry());
            }
            CommandTarget::Queue(queue) => {
                definition.target = self.command(&command, stdin, user, queue).into();
                definition.catch_up = Some(rhythm::catch_up_of_command(&spec));
                // Cron never starts a command again.
                definition.delivery = Some("at_most_once".to_owned());
                // With the flag, cron mails only the output of failures.
                let events = definition.notify.as_mut().and_then(|notify| notify.on.as_mut());
                events
                    .filter(|_| !flags.contains('n'))
                    .into_iter()
                    .for_each(|events| events.push("output".into()));
            }
        }
        definition.specs = vec![spec];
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

fn description(origin: Origin<'_>) -> String {
    format!("from {} on {}", origin.path, origin.machine)
}

/// Returns six digits that depend only on the file, the times, the user and the command of a line. A change of this
/// function renames all schedules at their next import.
fn fingerprint(origin: Origin<'_>, entry: &Entry<'_>) -> String {
    let parts = [origin.path, entry.when.text(), entry.user.unwrap_or_default(), entry.command];
    let hash = hash::fnv1a(&parts.join("\n"));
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
