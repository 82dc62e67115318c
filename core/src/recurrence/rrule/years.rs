//! Finds the matches of a recurrence rule year by year, without a search from its start.
//!
//! Two years of the same shape have the same matches if the interval selects them at the same offset. The matches of a
//! year are therefore cached by shape and phase. A daily rule has 28 such years; after that, any year costs one lookup.
//! A count over the years 1970 to 9999 adds 8,000 lengths.
//!
//! It does not depend on zones; `cron::search` converts local times.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::engine::{Engine, Shape};
use super::parts::{FirstPeriod, Frequency, Phase, RuleParts};
use crate::recurrence::cron::wall::{DAY, LAST_YEAR, LocalTime, Month};

/// The maximum number of bytes of matches that are cached for one rule. If they are exceeded, the cache is cleared.
pub(super) const KEPT_BYTES: usize = 256 * 1024;
/// The size of a cached year without its matches, in bytes.
const YEAR_BYTES: usize = 64;

type Key = (Shape, Phase);
type Matches = Arc<[u32]>;

/// Every match of a rule from its start to its end.
pub(super) struct YearCache {
    engine: Engine,
    origin: FirstPeriod,
    parts: RuleParts,
    /// Added to each match that the engine finds. Contains only 0 if the engine finds the times itself.
    times: Vec<u32>,
    first: LocalTime,
    last: LocalTime,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    years: BTreeMap<Key, Matches>,
    bytes: usize,
    /// How many years the engine has searched, including those that were removed from the cache.
    found: u64,
}

impl YearCache {
    /// Returns the matches of a complete rule from `first` to `last`, both inclusive. Returns `None` if the engine
    /// rejects it.
    pub(super) fn build(parts: &RuleParts, first: LocalTime, last: LocalTime) -> Option<Self> {
        let times = if parts.positions.is_empty() { parts.times() } else { vec![0] };
        Some(Self {
            engine: Engine::build(parts)?,
            origin: FirstPeriod::new(parts, first),
            parts: parts.clone(),
            times,
            first,
            last: last.min(LocalTime(new_year(LAST_YEAR + 1).0 - 1)),
            kept: Mutex::default(),
        })
    }

    /// Ends the rule after `count` matches. Changes nothing if there are fewer.
    pub(super) fn end_after(&mut self, count: u32) {
        let mut left = u64::from(count);
        for year in self.years(self.first, self.last) {
            let here = self.count(self.first.max(new_year(year))..new_year(year + 1));
            if here >= left {
                let mut walls = std::iter::successors(self.next(self.first.max(new_year(year))), |wall| {
                    self.next(LocalTime(wall.0 + 1))
                });
                self.last = walls.nth(left as usize - 1).unwrap_or(self.last);
                return;
            }
            left -= here;
        }
    }

    /// Returns the first match at or after `from`.
    pub(super) fn next(&self, from: LocalTime) -> Option<LocalTime> {
        let from = from.max(self.first);
        self.years(from, self.last)
            .find_map(|year| {
                let second = (from.0 - new_year(year).0).max(0);
                let found = self.first_from(&self.year(year)?, second)?;
                Some(LocalTime(new_year(year).0 + found))
            })
            .filter(|wall| *wall <= self.last)
    }

    /// Returns the last match at or before `from`.
    pub(super) fn prev(&self, from: LocalTime) -> Option<LocalTime> {
        let from = from.min(self.last);
        self.years(self.first, from)
            .rev()
            .find_map(|year| {
                let found = self.last_to(&self.year(year)?, from.0 - new_year(year).0)?;
                Some(LocalTime(new_year(year).0 + found))
            })
            .filter(|wall| *wall >= self.first)
    }

    /// Returns the number of matches in a range.
    pub(super) fn count(&self, walls: Range<LocalTime>) -> u64 {
        let (from, to) = (walls.start.max(self.first), walls.end.min(LocalTime(self.last.0 + 1)));
        self.years(from, LocalTime(to.0 - 1))
            .filter_map(|year| {
                let matches = self.year(year)?;
                let before = |wall: LocalTime| self.number_before(&matches, wall.0 - new_year(year).0);
                Some(before(to) - before(from))
            })
            .sum()
    }

    /// Calls `take` for each match in a range.
    pub(super) fn each(&self, walls: Range<LocalTime>, mut take: impl FnMut(LocalTime)) {
        let (from, to) = (walls.start.max(self.first), walls.end.min(LocalTime(self.last.0 + 1)));
        let Some(last_time) = self.times.last().map(|time| i64::from(*time)) else { return };
        for year in self.years(from, LocalTime(to.0 - 1)) {
            let Some(matches) = self.year(year) else { continue };
            let new_year = new_year(year).0;
            let (start, end) = (from.0 - new_year, to.0 - new_year);
            let index = matches.partition_point(|base| i64::from(*base) + last_time < start);
            for base in matches[index..].iter().map(|base| i64::from(*base)).take_while(|base| *base < end) {
                let found = self.times.iter().map(|time| base + i64::from(*time));
                found
                    .filter(|second| (start..end).contains(second))
                    .for_each(|second| take(LocalTime(new_year + second)));
            }
        }
    }

    /// Returns how many years the engine has searched. Imports of unknown texts limit this number.
    pub(super) fn found(&self) -> u64 {
        self.kept.lock().found
    }

    /// Returns the years that contain this range, both ends inclusive. Returns none if `from` is after `to`.
    fn years(&self, from: LocalTime, to: LocalTime) -> impl DoubleEndedIterator<Item = i32> + use<> {
        let years = if from <= to { from.parts().0..to.parts().0 + 1 } else { 0..0 };
        let step = if self.parts.frequency == Frequency::Yearly { i32::from(self.parts.interval) } else { 1 };
        let origin = self.first.parts().0;
        // Skip the years that a yearly interval does not select.
        let first = years.start + (origin - years.start).rem_euclid(step);
        (first..years.end).step_by(step as usize)
    }

    fn year(&self, year: i32) -> Option<Matches> {
        let key = (Shape::for_year(year), self.origin.phase(&self.parts, year)?);
        let mut kept = self.kept.lock();
        if let Some(matches) = kept.years.get(&key) {
            return Some(Arc::clone(matches));
        }
        let matches: Matches = self.engine.matches(key.0, key.1).into();
        kept.keep(key, &matches);
        Some(matches)
    }

    fn first_from(&self, matches: &[u32], second: i64) -> Option<i64> {
        let last_time = i64::from(*self.times.last()?);
        let index = matches.partition_point(|base| i64::from(*base) + last_time < second);
        let base = i64::from(*matches.get(index)?);
        let time = self.times.iter().map(|time| base + i64::from(*time)).find(|found| *found >= second)?;
        Some(time)
    }

    fn last_to(&self, matches: &[u32], second: i64) -> Option<i64> {
        let first_time = i64::from(*self.times.first()?);
        let index = matches.partition_point(|base| i64::from(*base) + first_time <= second);
        let base = i64::from(*matches.get(index.checked_sub(1)?)?);
        self.times.iter().rev().map(|time| base + i64::from(*time)).find(|found| *found <= second)
    }

    /// Returns how many matches of a year are before `second`.
    fn number_before(&self, matches: &[u32], second: i64) -> u64 {
        let last_time = self.times.last().map_or(0, |time| i64::from(*time));
        let whole = matches.partition_point(|base| i64::from(*base) + last_time < second);
        let part = matches.get(whole).map_or(0, |base| {
            self.times.partition_point(|time| i64::from(*base) + i64::from(*time) < second)
        });
        (whole * self.times.len() + part) as u64
    }
}

impl Kept {
    fn keep(&mut self, key: Key, matches: &Matches) {
        let bytes = YEAR_BYTES + 4 * matches.len();
        if self.bytes + bytes > KEPT_BYTES {
            *self = Self { found: self.found, ..Self::default() };
        }
        self.bytes += bytes;
        self.found += 1;
        self.years.insert(key, Arc::clone(matches));
    }
}

/// Returns the first local time of a year.
fn new_year(year: i32) -> LocalTime {
    LocalTime(Month { year, month: 1 }.first_day() * DAY)
}
