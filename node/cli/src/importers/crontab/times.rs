//! Converts the time fields of a command line to a spec.

use campanile_core::cron::{Cron, CronError, CronErrorKind};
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
        let text = chosen.as_deref().unwrap_or(entry.when.text());
        match Cron::parse(&cron_spec(text, &zone)) {
            Ok(cron) => {
                self.advise(&cron, entry.when.text(), text);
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

    fn advise(&mut self, cron: &Cron, given: &str, written: &str) {
        if given != written {
            let detail = format!("cron chooses a random time from {given:?}; the schedule uses {written:?}");
            self.report(Severity::Info, None, detail, "change it if necessary");
        }
        let days = given.rsplit(' ').next().unwrap_or_default().to_ascii_lowercase();
        if days.contains("-sun") && !days.contains("sun-sun") {
            let detail = format!("cron never runs on {days:?}, because Sunday is 0 in it; the schedule runs");
            self.report(Severity::Info, None, detail, "delete it if the job is not needed");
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
