//! Searches for matching local times with croner.
//!
//! croner never sees the user's text or a time zone. It gets a text that is generated from our sets, and a clock
//! without time changes. With time changes, croner 4.0.3 makes mistakes (measured): it treats lists as intervals across
//! a change, and it loses a fixed time in a gap that crosses midnight.
//!
//! The day rule is set explicitly, because croner's default differs. With `L` and `LW` in one list, croner applies only
//! `LW`; such a pattern has no engine. `Pattern` searches instead, and also after year 5000, where croner ends.

use std::cmp::Ordering;
use std::fmt::Write;

use croner::errors::CronError;
use croner::parser::{CronParser, Seconds, Year};
use croner::{CivilDate, CivilDateTime, CivilTime, CronDateTime, Resolution, Weekday};

use super::bits::has;
use super::pattern::{Join, Pattern};
use super::wall::{LocalTime, Month, weekday};

/// The end of croner's calendar (year 5000). A forward search beyond it returns an error. A backward search from beyond
/// it would wrongly return the last match of year 5000.
const END: LocalTime = LocalTime::at(Month { year: 5000, month: 1 }.first_day(), 0);

/// A pattern in croner's form.
pub(super) struct Engine {
    cron: croner::Cron,
}

impl Engine {
    /// Builds the engine. Returns `None` for patterns that croner evaluates wrongly.
    pub(super) fn build(pattern: &Pattern) -> Option<Self> {
        let month_days = &pattern.days.month_days;
        if month_days.last && month_days.last_weekday {
            return None;
        }
        let cron = CronParser::builder()
            .seconds(Seconds::Required)
            .year(Year::Disallowed)
            .dom_and_dow(pattern.days.join == Join::Both)
            .build()
            .parse(&spelled(pattern))
            .ok();
        debug_assert!(cron.is_some(), "croner rejects {}", spelled(pattern));
        cron.map(|cron| Self { cron })
    }

    /// Returns the first match at or after `from`, or `None` if croner finds none.
    pub(super) fn next(&self, from: LocalTime) -> Option<LocalTime> {
        if from >= END {
            return None;
        }
        // An exclusive search from one second earlier, because croner's inclusive search has had bugs.
        let before = Civil(LocalTime(from.0.checked_sub(1)?));
        self.cron.find_next_occurrence(&before, false).ok().map(|found| found.0)
    }

    /// Returns the last match at or before `from`, or `None` if croner finds none.
    pub(super) fn prev(&self, from: LocalTime) -> Option<LocalTime> {
        if from >= END {
            return None;
        }
        let after = Civil(LocalTime(from.0.checked_add(1)?));
        self.cron.find_previous_occurrence(&after, false).ok().map(|found| found.0)
    }
}

/// Writes the pattern as six fields in which every value is a number, so that croner has nothing to interpret.
fn spelled(pattern: &Pattern) -> String {
    let (times, days) = (&pattern.times, &pattern.days);
    let mut text = String::with_capacity(160);
    for (set, top) in [(times.seconds, 59), (times.minutes, 59), (times.hours, 23)] {
        numbers(&mut text, set, top, "");
        close(&mut text);
    }
    numbers(&mut text, days.month_days.plain, 31, "");
    numbers(&mut text, days.month_days.nearest, 31, "W");
    text.push_str(if days.month_days.last { "L," } else { "" });
    text.push_str(if days.month_days.last_weekday { "LW," } else { "" });
    close(&mut text);
    numbers(&mut text, days.months, 12, "");
    close(&mut text);
    numbers(&mut text, days.weekdays.plain, 6, "");
    for (set, nth) in days.weekdays.nth.iter().zip(["#1", "#2", "#3", "#4", "#5"]) {
        numbers(&mut text, *set, 6, nth);
    }
    numbers(&mut text, days.weekdays.last, 6, "L");
    close(&mut text);
    text
}

/// Appends each value of `set` up to `top`, followed by `mark` and a comma.
fn numbers(text: &mut String, set: u64, top: u32, mark: &str) {
    for value in (0..=top).filter(|value| has(set, *value)) {
        // Writing to a string cannot fail.
        let _ = write!(text, "{value}{mark},");
    }
}

/// Replaces the comma at the end of a field with the space between fields.
fn close(text: &mut String) {
    text.pop();
    text.push(' ');
}

/// A clock for croner on which every local time exists exactly once.
#[derive(Clone)]
struct Civil(LocalTime);

impl CronDateTime for Civil {
    fn to_civil(&self) -> CivilDateTime {
        let (year, month, day, hour, minute, second) = self.0.parts();
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(year, month, day),
            CivilTime::from_parts_unchecked(hour, minute, second),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(weekday(self.0.day()))
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let month = Month { year: civil.year(), month: civil.month() };
        let day = month.first_day() + i64::from(civil.day()) - 1;
        let second = civil.hour() * 3600 + civil.minute() * 60 + civil.second();
        Ok(Resolution::Single(Self(LocalTime::at(day, second))))
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.0.checked_add(seconds).map(|moved| Self(LocalTime(moved)))
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::recurrence::cron::pattern::{Days, MonthDays, Times, Weekdays};

    /// Returns a non-empty set of values in `low..=high`: a single one, all, or random ones.
    fn set(low: u32, high: u32) -> impl Strategy<Value = u64> {
        let all = ((1_u64 << (high - low + 1)) - 1) << low;
        prop_oneof![
            (low..=high).prop_map(|value| 1 << value),
            Just(all),
            (low..=high, any::<u64>()).prop_map(move |(value, bits)| bits & all | 1 << value),
        ]
    }

    fn marks(low: u32, high: u32) -> impl Strategy<Value = u64> {
        prop_oneof![4 => Just(0), 1 => (low..=high).prop_map(|value| 1 << value)]
    }

    fn month_days() -> impl Strategy<Value = MonthDays> {
        let none = MonthDays::default;
        prop_oneof![
            4 => set(1, 31).prop_map(move |plain| MonthDays { plain, ..none() }),
            1 => set(1, 31).prop_map(move |nearest| MonthDays { nearest, ..none() }),
            1 => (set(1, 31), set(1, 31)).prop_map(move |(plain, nearest)| MonthDays { plain, nearest, ..none() }),
            1 => marks(1, 31).prop_map(move |plain| MonthDays { plain, last: true, ..none() }),
            1 => marks(1, 31).prop_map(move |nearest| MonthDays { nearest, last_weekday: true, ..none() }),
        ]
    }

    fn weekdays() -> impl Strategy<Value = Weekdays> {
        (set(0, 6), marks(0, 6), marks(0, 6), 0..5_usize, any::<bool>()).prop_map(
            |(plain, nth, last, index, alone)| {
                let mut weekdays = Weekdays { plain, last, ..Weekdays::default() };
                weekdays.nth[index] = nth;
                if alone && (nth | last) != 0 {
                    weekdays.plain = 0;
                }
                weekdays
            },
        )
    }

    fn pattern() -> impl Strategy<Value = Pattern> {
        let times = (set(0, 23), set(0, 59), set(0, 59));
        let join = prop_oneof![Just(Join::Both), Just(Join::Either)];
        (times, set(1, 12), month_days(), weekdays(), join).prop_map(
            |((hours, minutes, seconds), months, month_days, weekdays, join)| Pattern {
                times: Times { hours, minutes, seconds },
                days: Days { months, month_days, weekdays, join },
            },
        )
    }

    /// Returns a second between the years 1 and 5010, most often between 1900 and 2200.
    fn wall() -> impl Strategy<Value = LocalTime> {
        let year = |year| Month { year, month: 1 }.first_day() * crate::recurrence::cron::wall::DAY;
        prop_oneof![
            6 => year(1900)..year(2200),
            1 => year(1)..year(30),
            1 => year(1)..year(4900),
            1 => year(4980)..year(5010),
        ]
        .prop_map(LocalTime)
    }

    // Set PROPTEST_CASES=20000 for a longer run.
    proptest! {
        #[test]
        fn croner_and_the_pattern_find_the_same_local_times(pattern in pattern(), from in wall()) {
            prop_assume!(pattern.days.any());
            let engine = Engine::build(&pattern);
            prop_assert!(engine.is_some(), "croner rejects {}", spelled(&pattern));
            if let Some(engine) = engine {
                if let Some(found) = engine.next(from) {
                    prop_assert_eq!(Some(found), pattern.next(from), "next of {}", spelled(&pattern));
                }
                if let Some(found) = engine.prev(from) {
                    prop_assert_eq!(Some(found), pattern.prev(from), "prev of {}", spelled(&pattern));
                }
            }
        }

        #[test]
        fn croner_finds_a_match_from_any_second_before_2096(pattern in pattern(), second in 0_i64..4_000_000_000) {
            prop_assume!(pattern.days.any());
            let engine = Engine::build(&pattern);
            prop_assert!(engine.as_ref().and_then(|engine| engine.next(LocalTime(second))).is_some());
            prop_assert!(engine.as_ref().and_then(|engine| engine.prev(LocalTime(second))).is_some());
        }

        #[test]
        fn the_count_equals_the_number_of_matches(pattern in pattern(), from in wall(), length in 0_i64..200_000) {
            let to = LocalTime(from.0 + length);
            let steps = std::iter::successors(pattern.next(from), |wall| pattern.next(LocalTime(wall.0 + 1)));
            let steps = steps.take_while(|wall| *wall < to).count();
            prop_assert_eq!(pattern.count(from, to), steps as u64);
        }
    }
}
