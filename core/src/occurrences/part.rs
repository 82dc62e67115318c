//! Searches the scheduled times of one spec and skips those that are excluded.

use crate::cron::{Occurrence, SecondSet};
use crate::time::{Span, Timestamp};

use super::count;
use super::mask::CompiledExclusion;
use super::source::CompiledSpec;
use super::work::{BLOCK, SearchBudget};

/// How many times a search skips excluded times of one spec. The first skip covers a minute, later ones a whole day, so
/// the search covers almost three years. A spec without a time in that range counts as excluded forever, at creation
/// and at a tick.
const MAX_JUMPS: u32 = 1_000;

/// How many times exclusions can alternate before the search continues with a set of seconds.
const MAX_TURNS: usize = 16;

/// One spec with its exclusions.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) source: CompiledSpec,
    pub(super) masks: Vec<CompiledExclusion>,
}

impl Part {
    /// Returns the first scheduled time in `(after, until]`.
    pub(super) fn next(&self, after: Timestamp, until: Timestamp, work: &SearchBudget) -> Option<Occurrence> {
        let mut after = after;
        for jump in 0..MAX_JUMPS {
            work.add(1);
            let found = self.source.next(after).filter(|found| found.at <= until)?;
            if !self.covers(found.at) {
                return Some(found);
            }
            work.add(BLOCK);
            let free = self.uncovered_from(found.at)?;
            let next = count::first_of_block(self, free, block_len(jump)).unwrap_or_else(|end| end);
            after = next - Span::from_millis(1);
        }
        None
    }

    /// Returns the last scheduled time in `(after, before)`.
    pub(super) fn prev(&self, before: Timestamp, after: Timestamp) -> Option<Occurrence> {
        let mut before = before;
        for jump in 0..MAX_JUMPS {
            let found = self.source.prev(before).filter(|found| found.at > after)?;
            if !self.covers(found.at) {
                return Some(found);
            }
            let last = count::last_of_block(self, found.at, block_len(jump));
            before = last.map_or_else(|start| start, |last| last.next_millis());
        }
        None
    }

    pub(super) fn covers(&self, at: Timestamp) -> bool {
        self.masks.iter().any(|mask| mask.covers(at))
    }

    /// Returns the first time at or after `at` that no exclusion covers, or `None` if one of them covers everything.
    /// After [`MAX_TURNS`] rounds it returns the time reached so far, which may still be covered.
    fn uncovered_from(&self, at: Timestamp) -> Option<Timestamp> {
        let mut free = at;
        for _ in 0..MAX_TURNS {
            let before = free;
            for mask in &self.masks {
                free = mask.uncovered_from(free)?;
            }
            if free == before {
                break;
            }
        }
        Some(free)
    }
}

/// Returns how many seconds to search after `jump` blocks without a result. Most exclusions cover a few seconds or a few days.
fn block_len(jump: u32) -> u32 {
    (60 << (3 * jump.min(4))).min(SecondSet::MAX_LEN)
}
