//! The periods of schedules that run after others (`after`).

use serde::{Deserialize, Serialize};

use super::occurrences::{NoCalendars, Occurrences, ParseCache};
use super::spec::{Spec, Window};
use crate::primitives::time::Timestamp;

/// A day, or another period for which a schedule runs once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    /// Its first millisecond.
    pub from: Timestamp,
    /// The first millisecond after it.
    pub until: Timestamp,
}

impl Period {
    /// Returns the period that contains `at`, if periods begin at the times of `spec`. `apply` never calls this.
    pub fn of(spec: &Spec, at: Timestamp, texts: &mut ParseCache) -> Option<Self> {
        let starts =
            Occurrences::from_specs(std::slice::from_ref(spec), &[], Window::default(), &NoCalendars, texts)
                .ok()?;
        Some(Self { from: starts.prev(at.next_millis())?.at, until: starts.next(at)?.at })
    }

    /// Returns true if `at` is inside it.
    pub fn covers(self, at: Timestamp) -> bool {
        (self.from..self.until).contains(&at)
    }

    /// Returns true if both have a millisecond in common.
    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.from < other.until && other.from < self.until
    }
}
