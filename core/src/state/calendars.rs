//! The state of calendars and time zones, on which planning depends.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::calendar::Calendar;
use crate::recurrence::occurrences::CalendarLookup;

/// The state of calendars and time zones, on which planning depends.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CalendarState {
    /// The log index of the last change of calendars or time zones. Each plan contains the value that it was
    /// computed with.
    pub changed_at: LogIndex,
    /// The version of the time zone database that leaders use. Empty before the first leader.
    pub tzdb_version: Box<str>,
    /// Set while the next times of all schedules are recomputed after a change.
    pub recompute: Option<RecomputeProgress>,
}

/// The progress of recomputing the next times of all schedules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecomputeProgress {
    /// The last schedule that is done; `None` at the start.
    pub after: Option<ScheduleUid>,
}

/// The number of earlier contents that a calendar keeps, for scheduled times that were undecided when it
/// changed.
pub const KEPT_VERSIONS: usize = 4;

/// A calendar in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarEntry {
    pub calendar: Arc<Calendar>,
    /// The earlier contents, each with the last scheduled time for which it applies. The newest is last. At
    /// most [`KEPT_VERSIONS`].
    pub before: Vec<(Arc<Calendar>, Timestamp)>,
    pub updated_at: Timestamp,
    /// The log index of that change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Box<str>,
}

impl CalendarEntry {
    /// Returns the last scheduled time for which the content may be unknown. Once [`KEPT_VERSIONS`] earlier
    /// contents are kept, older ones may have been removed.
    pub fn forgotten(&self) -> Option<Timestamp> {
        self.before.first().filter(|_| self.before.len() >= KEPT_VERSIONS).map(|(_, last)| *last)
    }
}

impl CalendarLookup for MachineState {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.calendars.get(name).map(|named| named.calendar.clone())
    }

    fn before(&self, name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        self.calendars.get(name).map(|named| named.before.clone()).unwrap_or_default()
    }

    fn version(&self) -> LogIndex {
        self.rules.changed_at
    }
}

impl MachineState {
    pub fn rules(&self) -> &CalendarState {
        &self.rules
    }

    /// Returns the log index of the last change of calendars or time zones.
    pub fn rules_at(&self) -> LogIndex {
        self.rules.changed_at
    }
}
