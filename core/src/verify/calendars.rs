//! Tracks calendars with their earlier contents, and time zone versions, from the ledger rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::definition::Definition;
use crate::primitives::id::LogIndex;
use crate::primitives::time::Timestamp;
use crate::recurrence::calendar::Calendar;
use crate::recurrence::cron::tzdb_version;
use crate::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache};
use crate::recurrence::spec::Exclusion;

/// The number of earlier contents of a calendar that planners know. A scheduled time that is decided after
/// more changes is checked as planners see it. Planners use [`crate::state::KEPT_VERSIONS`]; a test compares
/// the two.
const KEPT_VERSIONS: usize = 4;

/// The calendars and time zones at the current row.
#[derive(Debug, Default)]
pub(super) struct CalendarTracker {
    calendars: BTreeMap<Box<str>, Versions>,
    /// The number of changes. Shows whether cached scheduled times are outdated.
    changes: u64,
    texts: ParseCache,
    /// Time zone versions that leaders used and this program does not have.
    other_zones: Vec<Box<str>>,
}

#[derive(Debug)]
struct Versions {
    now: Arc<Calendar>,
    /// Each with the last scheduled time for which it applies. The newest is last.
    before: Vec<(Arc<Calendar>, Timestamp)>,
}

impl CalendarLookup for CalendarTracker {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.calendars.get(name).map(|known| known.now.clone())
    }

    fn before(&self, name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        self.calendars.get(name).map(|known| known.before.clone()).unwrap_or_default()
    }

    fn version(&self) -> LogIndex {
        LogIndex(self.changes)
    }
}

impl CalendarTracker {
    pub(super) fn remove(&mut self, name: &str) {
        self.calendars.remove(name);
    }

    /// Sets a calendar to the content in a checkpoint.
    pub(super) fn set_from_checkpoint(
        &mut self,
        name: &str,
        calendar: &Arc<Calendar>,
        before: &[(Arc<Calendar>, Timestamp)],
    ) {
        let known = self.calendars.get(name);
        if known.is_none_or(|known| known.now != *calendar || known.before != before) {
            self.calendars.insert(name.into(), Versions { now: calendar.clone(), before: before.into() });
            self.changes += 1;
        }
    }

    /// Changes a calendar. The previous content still applies to scheduled times up to `at`.
    pub(super) fn put(&mut self, name: &str, calendar: &Arc<Calendar>, at: Timestamp) {
        let before = self.calendars.remove(name).map(|known| {
            let mut before = known.before;
            before.push((known.now, at));
            before.drain(..before.len().saturating_sub(KEPT_VERSIONS));
            before
        });
        let now = calendar.clone();
        self.calendars.insert(name.into(), Versions { now, before: before.unwrap_or_default() });
        self.changes += 1;
    }

    /// Records a time zone version that differs from this program's.
    pub(super) fn compare(&mut self, zones: &str) {
        let is_ours = zones.is_empty() || tzdb_version().is_some_and(|ours| *ours == *zones);
        if !is_ours && !self.other_zones.iter().any(|known| **known == *zones) {
            self.other_zones.push(zones.into());
        }
    }

    /// Returns the last scheduled time for which planners may not know the content of the calendars.
    pub(super) fn forgotten(&self, definition: &Definition) -> Option<Timestamp> {
        let names = definition.exclude.iter().filter_map(Exclusion::calendar);
        let before = names.filter_map(|name| Some(&self.calendars.get(name)?.before));
        before.filter(|before| before.len() >= KEPT_VERSIONS).map(|before| before[0].1).max()
    }

    /// Returns true if the scheduled times were computed before the last change.
    pub(super) fn is_old(&self, series: &Occurrences) -> bool {
        series.rules_at() != self.version()
    }

    /// Returns the scheduled times of a definition, or `None` if it cannot be evaluated here.
    pub(super) fn series(&mut self, definition: &Definition) -> Option<Occurrences> {
        let mut texts = std::mem::take(&mut self.texts);
        let series = Occurrences::from_definition(definition, self, &mut texts);
        self.texts = texts;
        series.ok()
    }

    /// Returns a warning if leaders used other time zone data than this program.
    pub(super) fn zones_differ(&self) -> Option<String> {
        let ours = tzdb_version().unwrap_or_else(|| "data without a version".into());
        let others = self.other_zones.join(", ");
        (!others.is_empty()).then(|| {
            format!("leaders used time zone data {others}, but this program has {ours}: scheduled times can differ")
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_verifier_keeps_as_many_calendar_versions_as_planners() {
        assert_eq!(super::KEPT_VERSIONS, crate::state::KEPT_VERSIONS);
    }
}
