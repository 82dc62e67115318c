//! Describes a recurrence rule in English.
//!
//! The description must be exact and complete: two rules of one zone with the same description have the same scheduled
//! times. A rule without a short form is described part by part.

use std::collections::BTreeSet;

use super::compiled::CompiledRule;
use super::parts::{Day, End, Frequency, RuleParts};
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::describe::{self, MONTHS, WEEK, join, runs};
use crate::recurrence::cron::wall::{LocalTime, clock_text};
use crate::recurrence::cron::{DstGap, DstOverlap, timestamp_text};

/// The maximum number of times of day that are listed one by one.
const MAX_CLOCKS: usize = 6;

/// Returns the whole sentence, without a full stop.
pub(super) fn describe(rule: &CompiledRule) -> String {
    let parts = &rule.filled;
    let mut text = days(parts);
    text.push_str(&format!(" at {}", clocks(parts)));
    if !parts.positions.is_empty() {
        let positions: Vec<String> = parts.positions.iter().map(|nth| ordinal(*nth)).collect();
        text.push_str(&format!(
            ", of these only the {} of each {}",
            join(&positions, "and"),
            unit(parts.frequency)
        ));
    }
    if parts.depends_on_weeks() {
        text.push_str(&format!(", with weeks that begin on {}", weekday(parts.week_start)));
    }
    let (zone, from) = (describe::zone_name(rule.zone.name()), start(parts, rule.start));
    format!("{text}, {zone}, from {from}{}{}", end(parts.end), changes(rule))
}

/// Describes the behaviour at time changes, if it is not the default.
fn changes(rule: &CompiledRule) -> String {
    let gap = (rule.dst_gap == DstGap::Skip).then_some("not run when clocks skip it");
    let overlap = match rule.dst_overlap {
        DstOverlap::First => None,
        DstOverlap::Second => Some("run the second time only when clocks repeat it"),
        DstOverlap::Both => Some("run both times when clocks repeat it"),
    };
    let parts: Vec<&str> = gap.into_iter().chain(overlap).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) }
}

/// Returns a text such as `Every Monday` or `On the last Friday of every month`.
fn days(parts: &RuleParts) -> String {
    let RuleParts { frequency, interval, months, weeks, year_days, .. } = parts;
    let plain = *interval == 1 && weeks.is_empty() && year_days.is_empty();
    let weekdays_only = parts.month_days.is_empty() && !parts.days.is_empty();
    let of_months = if months.is_empty() { "every month".to_owned() } else { month_names(months) };
    let every_year = if months.is_empty() { "" } else { " every year" };
    match (frequency, on_days(parts)) {
        (Frequency::Daily | Frequency::Weekly, Some(_)) if plain && weekdays_only => {
            let in_months = if months.is_empty() { String::new() } else { format!(" in {of_months}") };
            format!("Every {}{in_months}", join(&weekdays(parts, WeekdayStyle::Bare), "and"))
        }
        (Frequency::Daily | Frequency::Monthly, Some(on)) if plain => {
            format!("On {}{every_year}", with_period(&on, &of_months))
        }
        (Frequency::Yearly, Some(on)) if plain && !months.is_empty() => {
            format!("On {}{every_year}", with_period(&on, &of_months))
        }
        (_, on) => part_by_part(parts, on),
    }
}

/// Adds the period, as in `day 13 of every month, but only when that is Friday`. It follows the first of two
/// conditions.
fn with_period(on: &str, period: &str) -> String {
    match on.split_once(", but") {
        Some((first, rest)) => format!("{first} of {period}, but{rest}"),
        None => format!("{on} of {period}"),
    }
}

/// Lists every condition in the order in which RFC 5545 applies them.
fn part_by_part(parts: &RuleParts, on: Option<String>) -> String {
    let unit = unit(parts.frequency);
    let mut text = match parts.interval {
        1 => format!("Every {unit}"),
        n => format!("Every {n} {unit}s"),
    };
    if !parts.months.is_empty() {
        // A step of several days, weeks or months can skip the named months. A step of years cannot.
        let filter = parts.interval > 1 && parts.frequency != Frequency::Yearly;
        let (before, behind) = if filter { (", but only", ",") } else { ("", "") };
        text.push_str(&format!("{before} in {}{behind}", month_names(&parts.months)));
    }
    if !parts.weeks.is_empty() {
        text.push_str(&format!(" in {} of the year", counted("week", &parts.weeks)));
    }
    if !parts.year_days.is_empty() {
        text.push_str(&format!(" on {} of the year", counted("day", &parts.year_days)));
    }
    let Some(on) = on else { return text.trim_end_matches(',').to_owned() };
    let filter = !parts.year_days.is_empty() || parts.frequency == Frequency::Daily;
    text.push_str(if filter { ", but only on " } else { " on " });
    let period = if parts.month_days.is_empty() {
        parts.days.iter().any(|day| day.nth != 0).then(|| period(parts))
    } else {
        Some("the month")
    };
    text.push_str(&period.map_or(on.clone(), |period| with_period(&on, period)));
    text.replace(",,", ",")
}

/// Returns the period in which numbered weekdays are counted.
fn period(parts: &RuleParts) -> &'static str {
    if parts.counts_in_month() { "the month" } else { "the year" }
}

/// Describes the days of the month and of the week. Returns `None` if the rule has neither.
fn on_days(parts: &RuleParts) -> Option<String> {
    let dates = counted("day", &parts.month_days);
    let each = matches!(parts.frequency, Frequency::Monthly | Frequency::Yearly);
    match (parts.month_days.is_empty(), parts.days.is_empty()) {
        (true, true) => None,
        (false, true) => Some(dates),
        (true, false) => {
            Some(join(&weekdays(parts, if each { WeekdayStyle::Every } else { WeekdayStyle::Bare }), "and"))
        }
        (false, false) => Some(format!(
            "{dates}, but only when that is {}",
            join(&weekdays(parts, WeekdayStyle::Full), "or")
        )),
    }
}

/// How a weekday is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WeekdayStyle {
    /// `Friday`.
    Bare,
    /// `every Friday`, for use next to numbered weekdays.
    Every,
    /// `Friday`, or `the last Friday of the month` with its period.
    Full,
}

/// Returns texts such as `Monday to Friday` and `the last Friday`.
fn weekdays(parts: &RuleParts, how: WeekdayStyle) -> Vec<String> {
    let plain = |weekday: u32| parts.days.contains(&Day { nth: 0, weekday });
    let every = if how == WeekdayStyle::Every { "every " } else { "" };
    let behind = if how == WeekdayStyle::Full { format!(" of {}", period(parts)) } else { String::new() };
    let mut names = runs(WEEK.iter().map(|(weekday, name)| (plain(*weekday), format!("{every}{name}"))));
    let mut numbered: Vec<&Day> = parts.days.iter().filter(|day| day.nth != 0).collect();
    numbered.sort_by_key(|day| (day.nth < 0, day.nth.abs(), (day.weekday + 6) % 7));
    names.extend(
        numbered.into_iter().map(|day| format!("the {} {}{behind}", ordinal(day.nth), weekday(day.weekday))),
    );
    names
}

fn weekday(number: u32) -> &'static str {
    WEEK[(number as usize + 6) % 7].1
}

fn month_names(months: &BTreeSet<i32>) -> String {
    join(&runs((1..).zip(MONTHS).map(|(number, name)| (months.contains(&number), name.to_owned()))), "and")
}

/// Returns a text such as `days 1 to 3 and 15 and the last day`. Negative numbers become ordinals.
fn counted(unit: &str, set: &BTreeSet<i32>) -> String {
    let positive = set.range(1..).count();
    let numbers = runs((1..=366).map(|number| (set.contains(&number), number.to_string())));
    let mut parts = match positive {
        0 => Vec::new(),
        1 => vec![format!("{unit} {}", numbers.join(""))],
        _ => vec![format!("{unit}s {}", join(&numbers, "and"))],
    };
    parts.extend(set.range(..0).rev().map(|nth| format!("the {} {unit}", ordinal(*nth))));
    join(&parts, "and")
}

/// Returns `09:00 and 17:00`, or lists seconds, minutes and hours if there are more than [`MAX_CLOCKS`] times.
fn clocks(parts: &RuleParts) -> String {
    let times = parts.times();
    if times.len() <= MAX_CLOCKS {
        let clocks: Vec<String> =
            times.iter().map(|time| clock_text(time / 3600, time / 60 % 60, time % 60)).collect();
        return join(&clocks, "and");
    }
    let mut lists = Vec::new();
    if !parts.seconds.iter().eq([0].iter()) {
        lists.push(unsigned("second", &parts.seconds));
    }
    lists.push(unsigned("minute", &parts.minutes));
    lists.push(unsigned("hour", &parts.hours));
    lists.join(" of ")
}

fn unsigned(unit: &str, set: &BTreeSet<i32>) -> String {
    let numbers = runs((0..60).map(|number| (set.contains(&number), number.to_string())));
    let plural = if set.len() == 1 { "" } else { "s" };
    format!("{unit}{plural} {}", join(&numbers, "and"))
}

const fn unit(frequency: Frequency) -> &'static str {
    match frequency {
        Frequency::Daily => "day",
        Frequency::Weekly => "week",
        Frequency::Monthly => "month",
        Frequency::Yearly => "year",
    }
}

/// Returns an ordinal such as `first`, `20th`, `last` or `second to last`.
fn ordinal(nth: i32) -> String {
    let number = nth.abs();
    let text = match number {
        1 if nth < 0 => return "last".to_owned(),
        1 => "first".to_owned(),
        2 => "second".to_owned(),
        3 => "third".to_owned(),
        4 => "fourth".to_owned(),
        5 => "fifth".to_owned(),
        _ => match (number % 100, number % 10) {
            (11..=13, _) => format!("{number}th"),
            (_, 1) => format!("{number}st"),
            (_, 2) => format!("{number}nd"),
            (_, 3) => format!("{number}rd"),
            _ => format!("{number}th"),
        },
    };
    if nth < 0 { format!("{text} to last") } else { text }
}

/// Returns the start date. Adds the time if the rule has an earlier time on that day.
fn start(parts: &RuleParts, start: LocalTime) -> String {
    let text = start.text();
    let all_of_the_day = parts.times().first().is_some_and(|first| *first >= start.second_of_day());
    if all_of_the_day { text[..10].to_owned() } else { text }
}

fn end(end: End) -> String {
    match end {
        End::Never => String::new(),
        End::Count(1) => ", once".to_owned(),
        End::Count(count) => format!(", {count} times"),
        End::Local(wall) if wall.second_of_day() == 86_399 => {
            format!(", until the end of {}", &wall.text()[..10])
        }
        End::Local(wall) => format!(", until {}", wall.text()),
        End::Instant(second) => format!(", until {}", timestamp_text(Timestamp::from_millis(second * 1000))),
    }
}
