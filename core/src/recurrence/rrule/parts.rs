//! The parts of a recurrence rule as sets of numbers, including those that come from its start.
//!
//! They do not depend on the syntax; `rrule::parser` handles that.

use std::collections::BTreeSet;

use crate::recurrence::cron::wall::{LocalTime, Month, weekday};

/// The period by which the rule repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Frequency {
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

impl Frequency {
    /// Returns the name in RFC 5545.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Daily => "DAILY",
            Self::Weekly => "WEEKLY",
            Self::Monthly => "MONTHLY",
            Self::Yearly => "YEARLY",
        }
    }
}

/// The end of the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Never,
    /// After this number of matches.
    Count(u32),
    /// At this local date and time, inclusive.
    Local(LocalTime),
    /// At this time in seconds since the epoch, inclusive.
    Instant(i64),
}

/// A weekday: every one, or only the n-th of its month or year. Negative numbers count from the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Day {
    /// 0 means every one.
    pub(super) nth: i32,
    /// 0 is Sunday.
    pub(super) weekday: u32,
}

/// The parts of a rule. An empty set means that the part was not written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RuleParts {
    pub(super) frequency: Frequency,
    pub(super) interval: u16,
    pub(super) end: End,
    /// The weekday on which weeks begin. 0 is Sunday.
    pub(super) week_start: u32,
    pub(super) months: BTreeSet<i32>,
    pub(super) weeks: BTreeSet<i32>,
    pub(super) year_days: BTreeSet<i32>,
    pub(super) month_days: BTreeSet<i32>,
    pub(super) days: BTreeSet<Day>,
    pub(super) hours: BTreeSet<i32>,
    pub(super) minutes: BTreeSet<i32>,
    pub(super) seconds: BTreeSet<i32>,
    pub(super) positions: BTreeSet<i32>,
}

impl RuleParts {
    /// Returns a rule with this frequency and no other parts.
    pub(super) const fn every(frequency: Frequency) -> Self {
        Self {
            frequency,
            interval: 1,
            end: End::Never,
            week_start: 1,
            months: BTreeSet::new(),
            weeks: BTreeSet::new(),
            year_days: BTreeSet::new(),
            month_days: BTreeSet::new(),
            days: BTreeSet::new(),
            hours: BTreeSet::new(),
            minutes: BTreeSet::new(),
            seconds: BTreeSet::new(),
            positions: BTreeSet::new(),
        }
    }

    /// Adds the day and time of day from the start if the rule has none (RFC 5545, 3.3.10, second to last paragraph).
    /// After that, the start only decides where the rule begins and from where intervals are counted.
    pub(super) fn filled_from(mut self, start: LocalTime) -> Self {
        let (_, month, day, hour, minute, second) = start.parts();
        let no_day = self.month_days.is_empty() && self.days.is_empty() && self.year_days.is_empty();
        match self.frequency {
            Frequency::Yearly if no_day && self.weeks.is_empty() => {
                self.month_days.insert(day as i32);
                if self.months.is_empty() {
                    self.months.insert(month as i32);
                }
            }
            Frequency::Monthly if no_day => {
                self.month_days.insert(day as i32);
            }
            Frequency::Yearly | Frequency::Weekly if no_day => {
                self.days.insert(Day { nth: 0, weekday: weekday(start.day()) });
            }
            _ => {}
        }
        for (set, value) in
            [(&mut self.hours, hour), (&mut self.minutes, minute), (&mut self.seconds, second)]
        {
            if set.is_empty() {
                set.insert(value as i32);
            }
        }
        self
    }

    /// Returns the times of a matching day, in seconds from midnight, ascending.
    pub(super) fn times(&self) -> Vec<u32> {
        let mut times = Vec::new();
        for hour in &self.hours {
            for minute in &self.minutes {
                times.extend(self.seconds.iter().map(|second| (hour * 3600 + minute * 60 + second) as u32));
            }
        }
        times
    }

    /// Returns the number of times per day without listing them.
    pub(super) fn times_a_day(&self) -> usize {
        [&self.hours, &self.minutes, &self.seconds].into_iter().map(|set| set.len().max(1)).product()
    }

    /// Returns whether numbered weekdays are counted in the month and not in the year.
    pub(super) fn counts_in_month(&self) -> bool {
        self.frequency == Frequency::Monthly || !self.months.is_empty()
    }

    /// Returns whether the first day of the week changes the meaning of the rule.
    pub(super) fn depends_on_weeks(&self) -> bool {
        !self.weeks.is_empty()
            || self.frequency == Frequency::Weekly && (self.interval > 1 || !self.positions.is_empty())
    }
}

/// The first period of a rule. Its interval is counted from here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FirstPeriod {
    /// The day of the start, or the first day of its week.
    day: i64,
    /// Months since year 0.
    month: i64,
    year: i64,
}

/// The first period in a year that the interval selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Begins this many days after 1 January. Negative if a week begins in the previous year.
    Day(i64),
    /// Begins in this month, 1 to 12.
    Month(u32),
    Year,
}

impl FirstPeriod {
    pub(super) fn new(parts: &RuleParts, start: LocalTime) -> Self {
        let (month, _) = Month::containing(start.day());
        let day = match parts.frequency {
            Frequency::Weekly => week_of(start.day(), parts.week_start),
            _ => start.day(),
        };
        Self {
            day,
            month: i64::from(month.year) * 12 + i64::from(month.month) - 1,
            year: i64::from(month.year),
        }
    }

    /// Returns the first selected period of a year, or `None` if the interval skips the whole year.
    pub(super) fn phase(&self, parts: &RuleParts, year: i32) -> Option<Phase> {
        let interval = i64::from(parts.interval);
        let first_day = Month { year, month: 1 }.first_day();
        match parts.frequency {
            Frequency::Daily => day_of_year((self.day - first_day).rem_euclid(interval)),
            Frequency::Weekly => {
                let first_week = week_of(first_day, parts.week_start);
                let ahead = (self.day - first_week).rem_euclid(7 * interval);
                day_of_year(first_week + ahead - first_day)
            }
            Frequency::Monthly => {
                let ahead = (self.month - i64::from(year) * 12).rem_euclid(interval);
                (ahead < 12).then_some(Phase::Month(ahead as u32 + 1))
            }
            Frequency::Yearly => {
                (i64::from(year) - self.year).rem_euclid(interval).eq(&0).then_some(Phase::Year)
            }
        }
    }
}

/// Returns `None` if the day is after the end of the year.
fn day_of_year(offset: i64) -> Option<Phase> {
    (offset < 366).then_some(Phase::Day(offset))
}

/// Returns the first day of the week that contains `day`.
pub(super) fn week_of(day: i64, week_start: u32) -> i64 {
    day - i64::from((weekday(day) + 7 - week_start) % 7)
}
