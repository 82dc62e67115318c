//! Finds the matches of one year with the rrule crate.
//!
//! The types of rrule and chrono do not leave this module. rrule gets local times as if they were UTC, so its tz data
//! has no effect. Known problems of rrule, and how this module avoids them:
//! - It searches for a rule without a match up to year 10,000. Each year is therefore replaced by the last year of the
//!   same shape before that limit. The last 28 years contain every shape.
//! - It intersects plain and numbered weekdays (`MO,1TU`) instead of combining them. The plain ones are numbered too.
//! - It sometimes gives a wrong number to a week that lies in two years (`BYWEEKNO=-53`). Weeks become days of the
//!   year.
//! - It does not accept -5 for a weekday of a month, or -53 for a weekday of a year. The parser rejects both.

use std::fmt::Write;

use rrule::{RRule, RRuleSet, Unvalidated};

use super::parts::{Day, Frequency, Phase, RuleParts, week_of};
use crate::recurrence::cron::wall::{DAY, Month, weekday};

/// The last year that rrule searches.
const LAST_YEAR: i32 = 10_000;
/// These years contain every shape: one cycle of weekdays and leap days, without a century that breaks it.
const STAND_INS: std::ops::RangeInclusive<i32> = LAST_YEAR - 27..=LAST_YEAR;

const WEEKDAYS: [&str; 7] = ["SU", "MO", "TU", "WE", "TH", "FR", "SA"];

/// The properties of a year that decide on which days a rule matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    /// The weekday of 1 January.
    weekday: u32,
    leap: bool,
    /// Whether the years before and after are leap years. This affects the number of a week that reaches into them.
    after_leap: bool,
    before_leap: bool,
}

impl Shape {
    pub(super) fn for_year(year: i32) -> Self {
        let leap = |year| Month { year, month: 2 }.len() == 29;
        let (after_leap, before_leap) = (leap(year - 1), leap(year + 1));
        Self { weekday: weekday(first_day(year)), leap: leap(year), after_leap, before_leap }
    }

    /// Returns the last year of this shape that rrule can search.
    fn stand_in(self) -> i32 {
        STAND_INS.rev().find(|year| Self::for_year(*year) == self).unwrap_or(LAST_YEAR)
    }
}

/// A rule in the form of the rrule crate, without an end. It has an interval only if a year contains several periods.
pub(super) struct Engine {
    rule: RRule<Unvalidated>,
    parts: RuleParts,
    /// 1970-01-01T00:00:00. The first day of a search is counted from here.
    epoch: RRuleSet,
}

impl Engine {
    /// Builds the engine. Returns `None` if rrule rejects a rule that our parser accepts. The tests found no such rule.
    pub(super) fn build(parts: &RuleParts) -> Option<Self> {
        let text = spelled(parts);
        let rule = text.parse().ok()?;
        let epoch: RRuleSet = "DTSTART:19700101T000000Z\nRRULE:FREQ=DAILY".parse().ok()?;
        let engine = Self { rule, parts: parts.clone(), epoch };
        engine.set_from(engine.rule.clone(), 0)?;
        Some(engine)
    }

    /// Returns the matches in a year of this shape, in seconds from its beginning, ascending. Times of day are included
    /// only if the rule has positions (`BYSETPOS`). Otherwise each match is the midnight of its day.
    pub(super) fn matches(&self, shape: Shape, phase: Phase) -> Vec<u32> {
        let year = shape.stand_in();
        let new_year = first_day(year);
        let from = match phase {
            Phase::Day(offset) => new_year + offset,
            Phase::Month(month) => Month { year, month }.first_day(),
            Phase::Year => new_year,
        };
        let rule = self.rule_of(year);
        let Some(set) = rule.and_then(|rule| self.set_from(rule, from)) else { return Vec::new() };
        let second_of_year = |second: i64| second - new_year * DAY;
        let end = second_of_year(first_day(year + 1) * DAY);
        let seconds = set.into_iter().map(|found| second_of_year(found.timestamp()));
        // The first week can begin in the previous year.
        seconds
            .skip_while(|second| *second < 0)
            .take_while(|second| *second < end)
            .map(|second| second as u32)
            .collect()
    }

    /// Returns the rule with its weeks converted to days of `year`, or `None` if there are no such days.
    fn rule_of(&self, year: i32) -> Option<RRule<Unvalidated>> {
        if self.parts.weeks.is_empty() {
            return Some(self.rule.clone());
        }
        let days = days_of_weeks(&self.parts, year);
        (!days.is_empty()).then(|| self.rule.clone().by_year_day(days))
    }

    fn set_from(&self, rule: RRule<Unvalidated>, day: i64) -> Option<RRuleSet> {
        let ahead = std::time::Duration::from_secs(u64::try_from(day * DAY).ok()?);
        rule.build(*self.epoch.get_dt_start() + ahead).ok()
    }
}

fn first_day(year: i32) -> i64 {
    Month { year, month: 1 }.first_day()
}

/// Returns the days of a year, from 1, that are in the weeks of the rule and match its days of the year, if it has any.
fn days_of_weeks(parts: &RuleParts, year: i32) -> Vec<i16> {
    let (new_year, next) = (first_day(year), first_day(year + 1));
    let length = (next - new_year) as i32;
    let in_weeks = |day: i64| {
        let (week, weeks) = week_of_year(parts.week_start, day, year);
        parts.weeks.contains(&week) || parts.weeks.contains(&(week - weeks - 1))
    };
    let in_days = |number: i32| {
        let days = &parts.year_days;
        days.is_empty() || days.contains(&number) || days.contains(&(number - length - 1))
    };
    let days = (new_year..next).zip(1..).filter(|(day, number)| in_weeks(*day) && in_days(*number));
    days.map(|(_, number)| number as i16).collect()
}

/// Returns the week number of a day in a calendar year, and the number of weeks in the year of that week. The first
/// week of a year is the first one with at least four days in it (RFC 5545, `BYWEEKNO`).
fn week_of_year(week_start: u32, day: i64, year: i32) -> (i32, i32) {
    let first = |year| week_of(first_day(year) + 3, week_start);
    let year = if day >= first(year + 1) {
        year + 1
    } else if day < first(year) {
        year - 1
    } else {
        year
    };
    (((day - first(year)) / 7 + 1) as i32, ((first(year + 1) - first(year)) / 7) as i32)
}

/// Writes the rule as a text that takes nothing from its start.
fn spelled(parts: &RuleParts) -> String {
    // Each search covers one year. With a step of 100 years it ends right after that year.
    let interval = if parts.frequency == Frequency::Yearly { 100 } else { parts.interval };
    let mut text = format!("FREQ={};INTERVAL={interval}", parts.frequency.name());
    // Writing to a string cannot fail.
    let _ = write!(text, ";WKST={}", WEEKDAYS[parts.week_start as usize % 7]);
    for (name, set) in [
        ("BYMONTH", &parts.months),
        ("BYYEARDAY", &parts.year_days),
        ("BYMONTHDAY", &parts.month_days),
        ("BYSETPOS", &parts.positions),
    ] {
        list(&mut text, name, set.iter().map(ToString::to_string));
    }
    list(
        &mut text,
        "BYDAY",
        numbered(parts).into_iter().map(|day| match day {
            Day { nth: 0, weekday } => WEEKDAYS[weekday as usize % 7].to_owned(),
            Day { nth, weekday } => format!("{nth}{}", WEEKDAYS[weekday as usize % 7]),
        }),
    );
    if parts.positions.is_empty() {
        text.push_str(";BYHOUR=0;BYMINUTE=0;BYSECOND=0");
    } else {
        for (name, set) in
            [("BYHOUR", &parts.hours), ("BYMINUTE", &parts.minutes), ("BYSECOND", &parts.seconds)]
        {
            list(&mut text, name, set.iter().map(ToString::to_string));
        }
    }
    text
}

/// Returns the weekdays. If one of them has a number, all get numbers.
fn numbered(parts: &RuleParts) -> Vec<Day> {
    let last = if parts.counts_in_month() { 5 } else { 53 };
    let mixed = parts.days.iter().any(|day| day.nth != 0);
    let spread = |day: &Day| match day.nth {
        0 if mixed => (1..=last).map(|nth| Day { nth, ..*day }).collect(),
        _ => vec![*day],
    };
    parts.days.iter().flat_map(spread).collect()
}

fn list(text: &mut String, name: &str, values: impl Iterator<Item = String>) {
    let values: Vec<String> = values.collect();
    if !values.is_empty() {
        let _ = write!(text, ";{name}={}", values.join(","));
    }
}
