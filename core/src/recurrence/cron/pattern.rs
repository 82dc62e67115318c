//! The meaning of a cron pattern as bit sets: which seconds of a day and which days of a month match.
//!
//! It does not depend on zones, daylight saving or text. `cron::engine` (croner) does the ordinary search. These sets
//! do what croner cannot: count without a search, look inside a gap, and search beyond croner's range.

use super::bits::{at_or_above, below, has, highest, lower, lowest, size};
use super::wall::{LAST_YEAR, LocalTime, Month, weekday};

/// The sets of one cron pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pattern {
    pub(super) times: Times,
    pub(super) days: Days,
}

/// The matching seconds of a matching day: the product of three sets, with bit `n` for value `n`. No set is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Times {
    pub(super) hours: u64,
    pub(super) minutes: u64,
    pub(super) seconds: u64,
}

/// The matching days.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Days {
    /// Bits 1 to 12.
    pub(super) months: u64,
    pub(super) month_days: MonthDays,
    pub(super) weekdays: Weekdays,
    /// Whether a day must be in both sets or in either.
    pub(super) join: Join,
}

/// How the two day fields combine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Join {
    /// Both fields must match. A `*` field matches every day, so an unrestricted field also uses this rule.
    Both,
    /// One matching field is enough. Applies if both are restricted (POSIX).
    Either,
}

/// The day-of-month field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct MonthDays {
    /// Bits 1 to 31: plain days.
    pub(super) plain: u64,
    /// Bits 1 to 31: `nW`, the weekday (Monday to Friday) nearest to day n, within the month.
    pub(super) nearest: u64,
    /// `L`.
    pub(super) last: bool,
    /// `LW`.
    pub(super) last_weekday: bool,
}

/// The day-of-week field; bit 0 is Sunday.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Weekdays {
    /// Bits 0 to 6: each of these weekdays in the month.
    pub(super) plain: u64,
    /// `n#m`: index m - 1 has the weekdays whose m-th occurrence in the month matches.
    pub(super) nth: [u64; 5],
    /// `nL`: the weekdays whose last occurrence in the month matches.
    pub(super) last: u64,
}

impl Pattern {
    /// Returns the first match at or after `from`, up to the end of year 9999.
    pub(super) fn next(&self, from: LocalTime) -> Option<LocalTime> {
        let day = from.day();
        if let Some(second) = self.times.next(from.second_of_day())
            && self.days.contains(day)
        {
            return Some(LocalTime::at(day, second));
        }
        Some(LocalTime::at(self.days.next(day + 1)?, self.times.first()))
    }

    /// Returns the last match at or before `from`, down to year 1.
    pub(super) fn prev(&self, from: LocalTime) -> Option<LocalTime> {
        let day = from.day();
        if let Some(second) = self.times.prev(from.second_of_day())
            && self.days.contains(day)
        {
            return Some(LocalTime::at(day, second));
        }
        Some(LocalTime::at(self.days.prev(day - 1)?, self.times.last()))
    }

    /// Returns whether this local time matches.
    pub(super) fn contains(&self, wall: LocalTime) -> bool {
        self.times.has(wall.second_of_day()) && self.days.contains(wall.day())
    }

    /// Returns the number of matches in `from..to`.
    pub(super) fn count(&self, from: LocalTime, to: LocalTime) -> u64 {
        if from >= to {
            return 0;
        }
        let (first, last) = (from.day(), to.day());
        let before_from = self.part_of_day(first, from.second_of_day());
        let before_to = self.part_of_day(last, to.second_of_day());
        // Whole days from `first` up to `last` (exclusive), plus the part of `last`, minus what precedes `from`.
        self.days.count(first, last) * self.times.per_day() + before_to - before_from
    }

    /// Returns the number of matches on `day` before `second`.
    fn part_of_day(&self, day: i64, second: u32) -> u64 {
        if self.days.contains(day) { self.times.before(second) } else { 0 }
    }
}

impl Times {
    /// Returns the first matching second of the day.
    pub(super) fn first(&self) -> u32 {
        lowest(self.hours) * 3600 + lowest(self.minutes) * 60 + lowest(self.seconds)
    }

    /// Returns the last matching second of the day.
    pub(super) fn last(&self) -> u32 {
        highest(self.hours) * 3600 + highest(self.minutes) * 60 + highest(self.seconds)
    }

    /// Returns whether this second of the day matches.
    pub(super) fn has(self, second: u32) -> bool {
        has(self.hours, second / 3600)
            && has(self.minutes, second / 60 % 60)
            && has(self.seconds, second % 60)
    }

    /// Returns the number of matching seconds in a matching day.
    pub(super) fn per_day(&self) -> u64 {
        size(self.hours) * self.per_hour()
    }

    /// Returns the number of matching seconds in a matching hour.
    pub(super) fn per_hour(&self) -> u64 {
        size(self.minutes) * size(self.seconds)
    }

    /// Returns the first match at or after second `from` of the day.
    fn next(&self, from: u32) -> Option<u32> {
        let (hour, minute, second) = (from / 3600, from / 60 % 60, from % 60);
        if has(self.hours, hour) {
            if has(self.minutes, minute)
                && let Some(found) = at_or_above(self.seconds, second)
            {
                return Some(hour * 3600 + minute * 60 + found);
            }
            if let Some(found) = at_or_above(self.minutes, minute + 1) {
                return Some(hour * 3600 + found * 60 + lowest(self.seconds));
            }
        }
        let found = at_or_above(self.hours, hour + 1)?;
        Some(found * 3600 + lowest(self.minutes) * 60 + lowest(self.seconds))
    }

    /// Returns the last match at or before second `from` of the day.
    fn prev(&self, from: u32) -> Option<u32> {
        let (hour, minute, second) = (from / 3600, from / 60 % 60, from % 60);
        if has(self.hours, hour) {
            if has(self.minutes, minute)
                && let Some(found) = below(self.seconds, second + 1)
            {
                return Some(hour * 3600 + minute * 60 + found);
            }
            if let Some(found) = below(self.minutes, minute) {
                return Some(hour * 3600 + found * 60 + highest(self.seconds));
            }
        }
        let found = below(self.hours, hour)?;
        Some(found * 3600 + highest(self.minutes) * 60 + highest(self.seconds))
    }

    /// Returns the number of matches before second `end` of the day.
    fn before(&self, end: u32) -> u64 {
        let (hour, minute, second) = (end / 3600, end / 60 % 60, end % 60);
        let mut count = size(self.hours & lower(hour)) * self.per_hour();
        if has(self.hours, hour) {
            count += size(self.minutes & lower(minute)) * size(self.seconds);
            if has(self.minutes, minute) {
                count += size(self.seconds & lower(second));
            }
        }
        count
    }
}

impl Days {
    /// Returns whether any day matches. Checks 400 years, after which the calendar repeats, weekdays included.
    pub(super) fn any(&self) -> bool {
        let mut month = Month { year: 2000, month: 1 };
        while month.year < 2400 {
            if self.in_month(month) != 0 {
                return true;
            }
            month = month.next();
        }
        false
    }

    /// Returns whether `day` (since 1970-01-01) matches.
    pub(super) fn contains(&self, day: i64) -> bool {
        let (month, day_of_month) = Month::containing(day);
        has(self.in_month(month), day_of_month)
    }

    /// Returns the first matching day at or after `from`.
    fn next(&self, from: i64) -> Option<i64> {
        let (mut month, mut day) = Month::containing(from);
        while month.year <= LAST_YEAR {
            if let Some(found) = at_or_above(self.in_month(month), day) {
                return Some(month.first_day() + i64::from(found) - 1);
            }
            (month, day) = (month.next(), 1);
        }
        None
    }

    /// Returns the last matching day at or before `from`.
    fn prev(&self, from: i64) -> Option<i64> {
        let (mut month, mut day) = Month::containing(from);
        while month.year >= 1 {
            if let Some(found) = below(self.in_month(month), day + 1) {
                return Some(month.first_day() + i64::from(found) - 1);
            }
            (month, day) = (month.prev(), 31);
        }
        None
    }

    /// Returns the number of matching days in `from..to`.
    fn count(&self, from: i64, to: i64) -> u64 {
        let (mut month, first) = Month::containing(from);
        let (end, rest) = Month::containing(to);
        if month == end {
            return size(self.in_month(month) & lower(rest) & !lower(first));
        }
        let mut count = size(self.in_month(month) & !lower(first));
        loop {
            month = month.next();
            if month == end {
                return count + size(self.in_month(month) & lower(rest));
            }
            count += size(self.in_month(month));
        }
    }

    /// Returns the matching days of one month, with bit n for day n.
    pub(super) fn in_month(&self, month: Month) -> u64 {
        if !has(self.months, month.month) {
            return 0;
        }
        let by_date = self.month_days.in_month(month);
        let by_weekday = self.weekdays.in_month(month);
        match self.join {
            Join::Both => by_date & by_weekday,
            Join::Either => by_date | by_weekday,
        }
    }
}

impl MonthDays {
    fn in_month(&self, month: Month) -> u64 {
        let last = month.len();
        let mut days = self.plain & lower(last + 1);
        if self.last {
            days |= 1 << last;
        }
        if self.last_weekday {
            days |= 1 << nearest_weekday(month, last);
        }
        let mut nearest = self.nearest & lower(last + 1);
        while nearest != 0 {
            days |= 1 << nearest_weekday(month, lowest(nearest));
            nearest &= nearest - 1;
        }
        days
    }
}

/// Returns the day from Monday to Friday that is nearest to `day` in the same month.
fn nearest_weekday(month: Month, day: u32) -> u32 {
    match weekday(month.first_day() + i64::from(day) - 1) {
        6 if day == 1 => 3,
        6 => day - 1,
        0 if day == month.len() => day - 2,
        0 => day + 1,
        _ => day,
    }
}

impl Weekdays {
    fn in_month(&self, month: Month) -> u64 {
        if self.plain == 0b111_1111 {
            return lower(month.len() + 1) & !1;
        }
        let on_the_first = weekday(month.first_day());
        (0..7).fold(0, |days, weekday| {
            days | self.on_weekday(weekday, 1 + (weekday + 7 - on_the_first) % 7, month)
        })
    }

    /// Returns the matching days of one weekday. `first` is its first occurrence in the month.
    fn on_weekday(&self, weekday: u32, first: u32, month: Month) -> u64 {
        const WEEKLY: u64 = 1 | 1 << 7 | 1 << 14 | 1 << 21 | 1 << 28;
        let all = (WEEKLY << first) & lower(month.len() + 1);
        let mut days = if has(self.plain, weekday) { all } else { 0 };
        for (nth, weekdays) in (0..).zip(self.nth) {
            if has(weekdays, weekday) {
                days |= all & (1 << (first + 7 * nth));
            }
        }
        if has(self.last, weekday) {
            days |= 1 << highest(all);
        }
        days
    }
}
