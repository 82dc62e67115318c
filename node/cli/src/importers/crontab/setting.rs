//! Handles variables of a crontab. Each applies to the lines below it.

use campanile_api::command::check_variable_name;
use campanile_api::notify::{Notify, is_address};
use campanile_core::time::Span;

use super::{CommandTarget, Reader};
use crate::importers::{Severity, SourceLocation};

/// The difference between the mails of cron and Campanile.
const MAIL: &str = "MAILTO gets the output of commands, and a mail if a job fails, recovers or does not start; \
    the recipients of the cluster get nothing about these jobs";
/// The events that `MAILTO` gets, besides the output of commands.
const EVENTS: [&str; 3] = ["failed", "recovered", "missing"];
/// The effect of an empty `MAILTO`.
const NO_MAIL: &str =
    "MAILTO is empty: nobody gets the output, and the recipients of the cluster hear of failures";

impl Reader<'_> {
    /// Applies a line `NAME=value`, or reports that it is not carried over.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        match name {
            "CRON_TZ" => self.zone = self.zone_from(value),
            "RANDOM_DELAY" => self.delay = self.delay_from(value),
            "MAILTO" | "MAILFROM" => self.set_mail(name, value),
            _ => self.set_variable(name, value),
        }
    }

    /// Sets the recipients of mail for the lines below. An empty `MAILTO` is the usual way to stop mail with the output.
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
                "the nodes need a mail server in [smtp]; remove MAILTO to use the recipients of the cluster";
            self.note_once(MAIL, hint);
        } else if users.is_empty() {
            self.note_once(NO_MAIL, "for no messages at all, set `notify: {}` in the schedules");
        }
        self.notify = (!addresses.is_empty()).then(|| Notify {
            on: Some(EVENTS.map(str::to_owned).to_vec()),
            email: addresses.into_iter().map(str::to_owned).collect(),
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
                self.env.insert(name.to_owned(), value.to_owned());
                return;
            }
        };
        self.report(Severity::Warning, None, format!("{name} is not carried over"), hint);
    }

    /// Reports that commands get the `PATH` of the worker. Cron has a shorter one.
    pub(super) fn report_missing_path(&mut self) {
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
