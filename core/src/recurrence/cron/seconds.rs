//! The scheduled times in one block of time, as a set of seconds. Unions and exclusions of many specs are counted
//! without a search in any of them.
//!
//! The results must agree exactly with `cron::search`, including its rules for time changes.

use super::DstEffect;
use super::bits::{has, highest, lower, lowest, size};
use super::pattern::{Days, Times};
use super::search::LocalPattern;
use super::wall::{DAY, LocalTime};
use super::zone::{FIRST, LAST, OffsetPeriod, Zone};

#[cfg(test)]
mod tests;

#[cfg(test)]
thread_local! {
    static MADE: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// A set of seconds within one block of time, in UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SecondSet {
    first: i64,
    len: u32,
    /// Bit n of word w is the second `first + 64 w + n`. Bits beyond `len` stay 0.
    words: Vec<u64>,
}

impl SecondSet {
    /// The longest block, in seconds: one day, which takes 10 KB.
    pub(crate) const MAX_LEN: u32 = DAY as u32;

    /// Returns an empty set for the block `first .. first + len`, in seconds since the Unix epoch.
    ///
    /// # Panics
    /// Panics if `len` is greater than [`SecondSet::MAX_LEN`].
    pub(crate) fn new(first: i64, len: u32) -> Self {
        assert!(len <= Self::MAX_LEN, "a block of {len} seconds is too long");
        #[cfg(test)]
        MADE.with(|made| made.set(made.get() + u64::from(len)));
        Self { first, len, words: vec![0; len.div_ceil(64) as usize] }
    }

    /// Returns the first second of the block.
    pub(crate) const fn first(&self) -> i64 {
        self.first
    }

    /// Returns the first second after the block.
    pub(crate) const fn end(&self) -> i64 {
        self.first.saturating_add(self.len as i64)
    }

    /// Adds a second. Ignores seconds outside the block.
    pub(crate) fn insert(&mut self, second: i64) {
        if let Some((word, bit)) = self.word_and_bit(second) {
            self.words[word] |= 1 << bit;
        }
    }

    /// Adds a range of seconds. Ignores seconds outside the block.
    pub(crate) fn insert_range(&mut self, seconds: std::ops::Range<i64>) {
        let (mut second, end) = (seconds.start.max(self.first), seconds.end.min(self.end()));
        while second < end {
            let offset = usize::try_from(second - self.first).unwrap_or(0);
            let (word, bit) = (offset / 64, offset % 64);
            let len = (64 - bit as i64).min(end - second);
            self.words[word] |= (u64::MAX >> (64 - len)) << bit;
            second += len;
        }
    }

    /// Adds the seconds that are a whole number of steps away from `anchor`. It computes them without a search, because
    /// each catch-up tick does this for each spec and a day of seconds.
    pub(crate) fn insert_steps(&mut self, anchor: i64, step: i64) {
        // Both differences fit: they are within one step, and steps are positive.
        let ahead = (anchor.rem_euclid(step) - self.first.rem_euclid(step)).rem_euclid(step);
        let len = i64::from(self.len);
        let mut offset = ahead;
        while offset < len {
            self.words[offset as usize / 64] |= 1 << (offset % 64);
            offset = offset.saturating_add(step);
        }
    }

    /// Returns the first second in the set.
    pub(crate) fn first_set(&self) -> Option<i64> {
        let (word, bits) = self.words.iter().enumerate().find(|(_, bits)| **bits != 0)?;
        Some(self.first + word as i64 * 64 + i64::from(lowest(*bits)))
    }

    /// Returns the last second in the set.
    pub(crate) fn last(&self) -> Option<i64> {
        let (word, bits) = self.words.iter().enumerate().rev().find(|(_, bits)| **bits != 0)?;
        Some(self.first + word as i64 * 64 + i64::from(highest(*bits)))
    }

    /// Returns how many seconds the sets made by this thread cover. Tests use it to measure the cost of a search.
    #[cfg(test)]
    pub(crate) fn made() -> u64 {
        MADE.with(std::cell::Cell::get)
    }

    /// Returns whether the set contains a second.
    #[cfg(test)]
    pub(crate) fn contains(&self, second: i64) -> bool {
        self.word_and_bit(second).is_some_and(|(word, bit)| self.words[word] >> bit & 1 == 1)
    }

    /// Adds all seconds of another set of the same block.
    pub(crate) fn union(&mut self, other: &Self) {
        self.each_word(other, |word, other| word | other);
    }

    /// Removes all seconds of another set of the same block.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.each_word(other, |word, other| word & !other);
    }

    /// Returns the number of seconds in the set.
    pub(crate) fn count(&self) -> u64 {
        self.words.iter().map(|word| size(*word)).sum()
    }

    fn each_word(&mut self, other: &Self, join: impl Fn(u64, u64) -> u64) {
        assert_eq!((self.first, self.len), (other.first, other.len), "the sets cover different blocks");
        for (word, other) in self.words.iter_mut().zip(&other.words) {
            *word = join(*word, *other);
        }
    }

    fn word_and_bit(&self, second: i64) -> Option<(usize, u32)> {
        let offset =
            u32::try_from(second.checked_sub(self.first)?).ok().filter(|offset| *offset < self.len)?;
        Some((offset as usize / 64, offset % 64))
    }

    /// Adds `second + n` for each bit n of `seconds`. All of them must be in the block.
    fn insert_bits(&mut self, second: i64, seconds: &[u64]) {
        let Some((word, bit)) = self.word_and_bit(second) else { return };
        let mut carried = 0;
        for (word, bits) in self.words[word..].iter_mut().zip(seconds.iter().chain([&0])) {
            *word |= bits << bit | carried;
            // Two shifts, because a single shift by 64 is not allowed.
            carried = bits >> 1 >> (63 - bit);
        }
    }

    /// Adds the seconds in `from..to` whose local time matches. The range must lie in the block and in `segment`.
    pub(super) fn insert_walls(
        &mut self,
        days: &Days,
        times: Times,
        segment: &OffsetPeriod,
        from: i64,
        to: i64,
    ) {
        if from >= to {
            return;
        }
        let hour = hour_of(times);
        let (first, last) = (segment.wall(from), segment.wall(to - 1));
        for day in (first.day()..=last.day()).filter(|day| days.contains(*day)) {
            let midnight = LocalTime::at(day, 0);
            let low = (first.0 - midnight.0).max(0) as u32;
            let high = (last.0 - midnight.0).min(DAY - 1) as u32;
            self.insert_times(times, &hour, segment.second(midnight), low, high);
        }
    }

    /// Adds the matching seconds in `low..=high` of a day. `midnight` is its first second. Whole hours are added at
    /// once.
    fn insert_times(&mut self, times: Times, hour: &Hour, midnight: i64, low: u32, high: u32) {
        for start in (low / 3600..=high / 3600).filter(|hour| has(times.hours, *hour)).map(|hour| hour * 3600)
        {
            if low <= start && start + 3599 <= high {
                self.insert_bits(midnight + i64::from(start), hour);
            } else {
                self.insert_part_of_hour(times, midnight, low.max(start), high.min(start + 3599));
            }
        }
    }

    /// Adds the seconds `low..=high` of a matching hour.
    fn insert_part_of_hour(&mut self, times: Times, midnight: i64, low: u32, high: u32) {
        for minute in (low / 60..=high / 60).filter(|minute| has(times.minutes, minute % 60)) {
            let start = minute * 60;
            let skipped = low.saturating_sub(start);
            let seconds = times.seconds & lower((high - start + 1).min(60)) & !lower(skipped);
            self.insert_bits(midnight + i64::from(start + skipped), &[seconds >> skipped]);
        }
    }
}

/// The matching seconds of a matching hour, in the layout of a [`SecondSet`].
type Hour = [u64; 57];

fn hour_of(times: Times) -> Hour {
    let mut hour = [0; 57];
    for minute in (0..60).filter(|minute| has(times.minutes, *minute)) {
        let (word, bit) = (minute as usize * 60 / 64, minute * 60 % 64);
        hour[word] |= times.seconds << bit;
        if bit > 4 {
            hour[word + 1] |= times.seconds >> (64 - bit);
        }
    }
    hour
}

/// Adds every scheduled time of the block that is before `end`. `insert` adds the matches in the seconds `from..to` of
/// one offset period.
pub(crate) fn fill_scheduled_times<W: LocalPattern>(
    cron: &W,
    into: &mut SecondSet,
    end: i64,
    insert: impl Fn(&mut SecondSet, &OffsetPeriod, i64, i64),
) {
    each_segment(cron.zone(), into, end, |into, segment, from, to| {
        let dropped = super::search::dropped(cron, segment);
        let (pass, rest) = (dropped.start.clamp(from, to), dropped.end.clamp(from, to));
        insert(into, segment, from, pass);
        insert(into, segment, rest, to);
        if from == segment.start() && cron.gap_effect(segment) == Some(DstEffect::MovedFromGap) {
            into.insert(from);
        }
    });
}

/// Calls `part` for each offset period in the block, with the seconds `from..to` that lie in it and before `end`.
pub(super) fn each_segment(
    zone: &Zone,
    into: &mut SecondSet,
    end: i64,
    part: impl Fn(&mut SecondSet, &OffsetPeriod, i64, i64),
) {
    let (mut from, end) = (into.first().max(FIRST), into.end().min(end).min(LAST + 1));
    while from < end {
        let segment = zone.segment_at(from);
        let to = segment.end().min(end);
        part(into, &segment, from, to);
        from = to;
    }
}
