//! Converts the time fields of a command line to a spec.

use campanile_core::cron::{Cron, CronError, CronErrorKind, open_ended_step};
use campanile_core::time::Span;

use super::line::{Entry, TimeFields};
use super::{Reader, random_range};
use crate::importers::Severity;
use crate::importers::rhythm::cron_spec;
use campanile_api::spec::Spec;

impl Reader<'_> {
    /// Returns when an entry runs, or reports an error and returns `None`.
    pub(super) fn spec(&mut self, entry: &Entry<'_>, every: Option<Span>) -> Option<Spec> {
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
        match Cron::parse(&cron_spec(text, &zone)) {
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
