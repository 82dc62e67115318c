//! Calendars as they were at an earlier time, with the previous versions that were kept then.

use std::cell::RefCell;
use std::sync::Arc;

use campanile_core::calendar::Calendar;
use campanile_core::event::Event;
use campanile_core::id::LogIndex;
use campanile_core::occurrences::CalendarLookup;
use campanile_core::state::KEPT_VERSIONS;
use campanile_core::time::Timestamp;
use campanile_storage::history::Order;

use super::position::LogPosition;
use crate::history::HistoryStore;
use crate::history::changes::until_index;
use crate::history::index_keys::calendar_named;
use campanile_api::problem::Problem;

/// The calendars at an earlier time, with the previous versions that were kept then.
pub(super) struct PastCalendars<'a> {
    history: &'a HistoryStore,
    position: LogPosition,
    /// The first error of a lookup.
    failed: RefCell<Option<Problem>>,
}

/// A calendar and its previous versions, oldest first. Each previous version has the last time for which it applies.
type Versions = (Arc<Calendar>, Vec<(Arc<Calendar>, Timestamp)>);

impl<'a> PastCalendars<'a> {
    pub(super) fn new(history: &'a HistoryStore, position: LogPosition) -> Self {
        Self { history, position, failed: RefCell::default() }
    }

    /// Returns the first error, if a lookup has failed.
    pub(super) fn close(self) -> Result<(), Problem> {
        self.failed.into_inner().map_or(Ok(()), Err)
    }

    fn versions(&self, name: &str) -> Option<Versions> {
        self.read(name).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        })
    }

    fn read(&self, name: &str) -> Result<Option<Versions>, Problem> {
        let mut known = CalendarHistory::default();
        let window = until_index(self.position.index);
        for row in self.history.rows(calendar_named(name), window, Order::Descending) {
            let row = row?;
            if known.apply_event(name, row.at, row.event) {
                break;
            }
        }
        Ok(known.versions())
    }
}

impl CalendarLookup for PastCalendars<'_> {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.versions(name).map(|(calendar, _)| calendar)
    }

    fn before(&self, name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        self.versions(name).map(|(_, before)| before).unwrap_or_default()
    }

    fn version(&self) -> LogIndex {
        LogIndex(self.position.index)
    }
}

/// Collects the versions of a calendar from ledger rows, newest first.
#[derive(Debug, Default)]
struct CalendarHistory {
    current: Option<Arc<Calendar>>,
    /// When the next (older) version was replaced.
    replaced_at: Option<Timestamp>,
    /// Previous versions, newest first.
    before: Vec<(Arc<Calendar>, Timestamp)>,
}

impl CalendarHistory {
    /// Applies a row. Returns true if older rows are not needed.
    fn apply_event(&mut self, wanted: &str, at: Timestamp, event: Event) -> bool {
        match event {
            Event::CalendarPut { name, calendar, .. } if *name == *wanted => {
                self.add(calendar);
                self.replaced_at = Some(at);
                self.before.len() >= KEPT_VERSIONS
            }
            Event::CalendarCheckpoint { name, calendar, before } if *name == *wanted => {
                self.add(calendar);
                self.before.extend(before.into_iter().rev());
                self.before.truncate(KEPT_VERSIONS);
                true
            }
            // A calendar that was deleted and created again has no versions from before.
            Event::CalendarDeleted { name, .. } => *name == *wanted,
            _ => false,
        }
    }

    fn add(&mut self, calendar: Arc<Calendar>) {
        match (self.current.is_some(), self.replaced_at) {
            (true, Some(replaced_at)) => self.before.push((calendar, replaced_at)),
            _ => self.current = Some(calendar),
        }
    }

    fn versions(mut self) -> Option<Versions> {
        self.before.reverse();
        self.current.map(|current| (current, self.before))
    }
}
