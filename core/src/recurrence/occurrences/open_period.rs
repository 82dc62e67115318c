//! The periods between exclusions, for runs that start later than their scheduled time.

use super::Occurrences;
use super::exclusion::CompiledExclusion;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::SecondSet;
use crate::recurrence::period::Period;

/// How far one search looks.
const HORIZON: Span = Span::from_secs(SecondSet::MAX_LEN as u64);
/// How many exclusions can follow each other before a search stops.
const MAX_ROUNDS: usize = 64;

impl Occurrences {
    /// Returns the first period from `at` on that no exclusion covers. The period can last longer than the result says,
    /// and the result is empty if the search has to continue at its start.
    pub fn open_period(&self, at: Timestamp) -> Period {
        let mut from = at;
        for _ in 0..MAX_ROUNDS {
            match self.exclusions().try_fold(from, |from, exclusion| exclusion.uncovered_from(from)) {
                Some(free) if free == from => {
                    return Period {
                        from,
                        until: self.first_excluded(from, HORIZON).unwrap_or(from + HORIZON),
                    };
                }
                Some(free) => from = free,
                None => return Period { from: at + HORIZON, until: at + HORIZON },
            }
        }
        Period { from, until: from }
    }

    /// Returns the first excluded second after that of `at`, if there is one within this time and within a day.
    pub fn first_excluded(&self, at: Timestamp, within: Span) -> Option<Timestamp> {
        self.exclusions().next()?;
        let seconds = within.min(HORIZON).as_millis().div_ceil(1_000) as u32;
        let mut covered = SecondSet::new(at.as_millis().div_euclid(1_000) + 1, seconds);
        self.exclusions().for_each(|exclusion| exclusion.cover(&mut covered, 0));
        covered.first_set().map(|second| Timestamp::from_millis(second * 1_000))
    }

    /// Excluded dates count in the time zone of each spec.
    fn exclusions(&self) -> impl Iterator<Item = &CompiledExclusion> {
        self.parts.iter().flat_map(|part| &part.masks)
    }
}
