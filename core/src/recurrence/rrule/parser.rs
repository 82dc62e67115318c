//! Parses the text of a recurrence rule. Rejects everything that RFC 5545 does not allow, with the column and a hint.
//!
//! It must also reject every combination of parts that the engine rejects, because the engine does not report where or
//! why. It does not interpret a rule; `rrule::parts` does.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::parts::{Day, End, Frequency, RuleParts};
use crate::recurrence::cron::token::Token;
use crate::recurrence::cron::wall::LocalTime;
use crate::recurrence::cron::zone::day_number;
use crate::recurrence::cron::{CronError, CronErrorKind};

/// The longest rule, in characters.
pub const MAX_LENGTH: usize = 512;
/// The largest `COUNT`.
pub const MAX_COUNT: u32 = 10_000;
/// The largest `INTERVAL`.
pub const MAX_INTERVAL: u16 = 1_000;
/// The maximum number of times of day, the product of `BYHOUR`, `BYMINUTE` and `BYSECOND`: every five minutes.
pub const MAX_TIMES: usize = 288;

/// Returns an error in a rule.
pub(super) fn refuse(column: Option<u32>, detail: impl Into<String>, hint: impl Into<String>) -> CronError {
    CronError { kind: CronErrorKind::Cron, column, detail: detail.into(), hint: hint.into() }
}

/// Parses a rule.
pub(super) fn read(text: &str) -> Result<RuleParts, CronError> {
    let rule = whole(text)?;
    let mut parts = RuleParts::every(Frequency::Daily);
    let mut seen: BTreeSet<String> = BTreeSet::new();
    let mut columns = Vec::new();
    for token in rule.items(';') {
        let (name, value) = token.split('=').ok_or_else(|| not_a_part(token))?;
        let upper = name.text.to_ascii_uppercase();
        if value.text.is_empty() {
            return Err(
                value.refuse(format!("{upper} has no value"), "write a value after `=`, or remove the part")
            );
        }
        if !seen.insert(upper.clone()) {
            return Err(name
                .refuse(format!("{upper} occurs twice"), "write each part once, with its values as a list"));
        }
        part(&mut parts, &upper, name, value)?;
        columns.push((upper, name.column));
    }
    if !seen.contains("FREQ") {
        return Err(rule.refuse("the rule has no FREQ", "begin with FREQ=DAILY, WEEKLY, MONTHLY or YEARLY"));
    }
    let column = |name: &str| columns.iter().find(|(known, _)| known == name).map(|(_, column)| *column);
    check_combination(&parts, column)?;
    Ok(parts)
}

/// Returns the text as one token, without a leading `RRULE:`.
fn whole(text: &str) -> Result<Token<'_>, CronError> {
    let one_rule = "write one rule only: the start has its own field, and `exclude` removes dates";
    if text.chars().count() > MAX_LENGTH {
        return Err(refuse(
            None,
            format!("the rule is longer than {MAX_LENGTH} characters"),
            "write two rules",
        ));
    }
    if let Some(index) = text.chars().position(|letter| !letter.is_ascii() || letter.is_ascii_control()) {
        let column = Some(index as u32 + 1);
        let letter = text.chars().nth(index).unwrap_or_default();
        return Err(match letter {
            '\n' | '\r' => refuse(column, "the rule has more than one line", one_rule),
            _ => {
                refuse(column, format!("unexpected character `{}`", letter.escape_debug()), "use ASCII only")
            }
        });
    }
    let upper = text.to_ascii_uppercase();
    if ["DTSTART", "DTEND", "EXDATE", "EXRULE", "RDATE"].iter().any(|name| upper.starts_with(name)) {
        let name = &upper[..upper.find([':', ';', '=']).unwrap_or(upper.len())];
        return Err(refuse(Some(1), format!("{name} is not part of a rule"), one_rule));
    }
    let skip = if upper.starts_with("RRULE:") { 6 } else { 0 };
    if text.len() == skip {
        return Err(refuse(Some(1), "the rule is empty", "write, for example, `FREQ=MONTHLY;BYDAY=-1FR`"));
    }
    Ok(Token { text: &text[skip..], column: skip as u32 + 1 })
}

fn not_a_part(token: Token<'_>) -> CronError {
    let detail = if token.text.is_empty() {
        "an empty part".to_owned()
    } else {
        format!("`{}` is not a part", token.text)
    };
    token.refuse(detail, "write parts as `NAME=value`, separated by `;`")
}

/// Parses one part and stores it in `parts`.
fn part(parts: &mut RuleParts, upper: &str, name: Token<'_>, value: Token<'_>) -> Result<(), CronError> {
    match upper {
        "FREQ" => parts.frequency = frequency(value)?,
        "INTERVAL" => parts.interval = number(value, 1..=i32::from(MAX_INTERVAL), "INTERVAL")? as u16,
        "COUNT" => {
            parts.end = end(parts, name, End::Count(number(value, 1..=MAX_COUNT as i32, "COUNT")? as u32))?
        }
        "UNTIL" => parts.end = end(parts, name, until(value)?)?,
        "WKST" => parts.week_start = weekday(value)?,
        "BYSECOND" => parts.seconds = numbers(value, 0..=59, upper)?,
        "BYMINUTE" => parts.minutes = numbers(value, 0..=59, upper)?,
        "BYHOUR" => parts.hours = numbers(value, 0..=23, upper)?,
        "BYMONTH" => parts.months = numbers(value, 1..=12, upper)?,
        "BYWEEKNO" => parts.weeks = numbers(value, -53..=53, upper)?,
        "BYYEARDAY" => parts.year_days = numbers(value, -366..=366, upper)?,
        "BYMONTHDAY" => parts.month_days = numbers(value, -31..=31, upper)?,
        "BYSETPOS" => parts.positions = numbers(value, -366..=366, upper)?,
        "BYDAY" => parts.days = value.items(',').map(day).collect::<Result<_, _>>()?,
        "DTSTART" | "DTEND" | "EXDATE" | "EXRULE" | "RDATE" => {
            return Err(name.refuse(
                format!("{upper} is not part of a rule"),
                "the start has its own field, and `exclude` removes dates",
            ));
        }
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn unknown(name: Token<'_>) -> CronError {
    let hint = match name.text.to_ascii_uppercase().as_str() {
        "BYEASTER" | "RSCALE" | "SKIP" => {
            "only the parts of RFC 5545 are supported; list the dates in a calendar instead"
        }
        "BYWEEKDAY" => "use BYDAY for weekdays",
        "TZID" => "the time zone has its own field",
        _ => {
            "the parts are FREQ, INTERVAL, COUNT, UNTIL, WKST, BYMONTH, BYWEEKNO, BYYEARDAY, BYMONTHDAY, BYDAY, BYHOUR, \
              BYMINUTE, BYSECOND and BYSETPOS"
        }
    };
    name.refuse(format!("unknown part `{}`", name.text), hint)
}

fn frequency(value: Token<'_>) -> Result<Frequency, CronError> {
    match value.text.to_ascii_uppercase().as_str() {
        "DAILY" => Ok(Frequency::Daily),
        "WEEKLY" => Ok(Frequency::Weekly),
        "MONTHLY" => Ok(Frequency::Monthly),
        "YEARLY" => Ok(Frequency::Yearly),
        finer @ ("HOURLY" | "MINUTELY" | "SECONDLY") => Err(value.refuse(
            format!("FREQ={finer} is finer than a day"),
            "use an `every` or a `cron` spec, or DAILY with BYHOUR and BYMINUTE",
        )),
        _ => {
            Err(value
                .refuse(format!("unknown FREQ `{}`", value.text), "write DAILY, WEEKLY, MONTHLY or YEARLY"))
        }
    }
}

/// Returns the end of the rule. Fails if the rule already has one.
fn end(parts: &RuleParts, name: Token<'_>, end: End) -> Result<End, CronError> {
    match parts.end {
        End::Never => Ok(end),
        _ => Err(name.refuse("the rule has both COUNT and UNTIL", "write one of the two")),
    }
}

/// Parses a number in a range. Zero is not allowed if the range has negative numbers.
fn number(value: Token<'_>, range: RangeInclusive<i32>, name: &str) -> Result<i32, CronError> {
    let (low, high) = (*range.start(), *range.end());
    let allowed = match low {
        low if low < 0 => format!("from {low} to {high}, without 0"),
        low => format!("from {low} to {high}"),
    };
    let digits = match value.text.strip_prefix(['+', '-']) {
        Some(digits) if low < 0 => digits,
        _ => value.text,
    };
    let is_number = (1..=9).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    value
        .text
        .parse()
        .ok()
        .filter(|number| is_number && range.contains(number) && (low >= 0 || *number != 0))
        .ok_or_else(|| {
            value.refuse(
                format!("`{}` is no value of {name}", value.text),
                format!("write a number {allowed}"),
            )
        })
}

fn numbers(value: Token<'_>, range: RangeInclusive<i32>, name: &str) -> Result<BTreeSet<i32>, CronError> {
    value.items(',').map(|token| number(token, range.clone(), name)).collect()
}

fn weekday(value: Token<'_>) -> Result<u32, CronError> {
    ["SU", "MO", "TU", "WE", "TH", "FR", "SA"]
        .iter()
        .position(|name| name.eq_ignore_ascii_case(value.text))
        .map(|index| index as u32)
        .ok_or_else(|| {
            value.refuse(format!("`{}` is not a weekday", value.text), "write MO, TU, WE, TH, FR, SA or SU")
        })
}

/// Parses `FR`, `1MO` or `-1FR`.
fn day(value: Token<'_>) -> Result<Day, CronError> {
    let index = value.text.len().saturating_sub(2);
    let (nth, name) = value.text.split_at(index);
    let weekday = weekday(Token { text: name, column: value.column + index as u32 })?;
    let nth = if nth.is_empty() { 0 } else { number(Token { text: nth, ..value }, -53..=53, "BYDAY")? };
    Ok(Day { nth, weekday })
}

/// Parses `20261224T090000Z`, `20261224T090000` or `20261224`.
fn until(value: Token<'_>) -> Result<End, CronError> {
    let error = || {
        value.refuse(
            format!("`{}` is no value of UNTIL", value.text),
            "write 20261224T090000Z for UTC, 20261224T090000 for local time, or 20261224 for a whole day",
        )
    };
    let upper = value.text.to_ascii_uppercase();
    let (local, instant) = match upper.strip_suffix('Z') {
        Some(local) => (local, true),
        None => (upper.as_str(), false),
    };
    let wall = basic_wall(local).ok_or_else(error)?;
    match (instant, local.len()) {
        (true, 15) => Ok(End::Instant(wall.0)),
        (false, 15) => Ok(End::Local(wall)),
        (false, _) => Ok(End::Local(LocalTime(wall.0 + 86_399))),
        (true, _) => Err(error()),
    }
}

/// Parses `20261224T090000` or `20261224`, the forms of iCalendar. The first valid year is 1970.
pub(crate) fn basic_wall(text: &str) -> Option<LocalTime> {
    basic_wall_since(text, 1970)
}

/// Like [`basic_wall`], with another first year.
pub(crate) fn basic_wall_since(text: &str, first_year: u32) -> Option<LocalTime> {
    let digits = |range: std::ops::Range<usize>| -> Option<u32> {
        let digits = text.get(range)?;
        digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
    };
    let day = day_number(digits(0..4).filter(|year| *year >= first_year)?, digits(4..6)?, digits(6..8)?)?;
    match text.len() {
        8 => Some(LocalTime::at(day, 0)),
        15 if text.as_bytes()[8] == b'T' => clock(day, digits(9..11)?, digits(11..13)?, digits(13..15)?),
        _ => None,
    }
}

/// Parses a start such as `2026-01-30T09:00:00`. Years 1970 to 9999 are valid.
pub(super) fn start(text: &str) -> Result<LocalTime, CronError> {
    extended_wall(text).ok_or_else(|| CronError {
        kind: CronErrorKind::Start,
        column: None,
        detail: format!(
            "`{}` is not a local date and time",
            text.chars().take(40).collect::<String>().escape_debug()
        ),
        hint:
            "write a date between 1970 and 9999 and a time without an offset, such as `2026-01-30T09:00:00`"
                .to_owned(),
    })
}

fn extended_wall(text: &str) -> Option<LocalTime> {
    let shape = |(index, byte): (usize, u8)| match index {
        4 | 7 => byte == b'-',
        10 => byte == b'T',
        13 | 16 => byte == b':',
        _ => byte.is_ascii_digit(),
    };
    if text.len() != 19 || !text.bytes().enumerate().all(shape) {
        return None;
    }
    let number = |range: std::ops::Range<usize>| text[range].parse::<u32>().ok();
    let day = day_number(number(0..4).filter(|year| *year >= 1970)?, number(5..7)?, number(8..10)?)?;
    clock(day, number(11..13)?, number(14..16)?, number(17..19)?)
}

fn clock(day: i64, hour: u32, minute: u32, second: u32) -> Option<LocalTime> {
    (hour < 24 && minute < 60 && second < 60).then(|| LocalTime::at(day, hour * 3600 + minute * 60 + second))
}

/// Fails if parts cannot be combined, by RFC 5545 section 3.3.10 or by the limits of the engine. `column` returns the
/// position of a part.
fn check_combination(parts: &RuleParts, column: impl Fn(&str) -> Option<u32>) -> Result<(), CronError> {
    let rules = [by_period(parts), numbered_days(parts), positions(parts), times(parts), impossible(parts)];
    match rules.into_iter().flatten().next() {
        None => Ok(()),
        Some(PartError { part, detail, hint }) => Err(refuse(column(part), detail, hint)),
    }
}

struct PartError {
    part: &'static str,
    detail: String,
    hint: String,
}

fn part_error(part: &'static str, detail: impl Into<String>, hint: impl Into<String>) -> Option<PartError> {
    Some(PartError { part, detail: detail.into(), hint: hint.into() })
}

/// Checks parts that RFC 5545 allows with some frequencies only.
fn by_period(parts: &RuleParts) -> Option<PartError> {
    let name = parts.frequency.name();
    let yearly = parts.frequency == Frequency::Yearly;
    if !yearly && !parts.weeks.is_empty() {
        return part_error(
            "BYWEEKNO",
            format!("BYWEEKNO cannot be used with FREQ={name}"),
            "use FREQ=YEARLY",
        );
    }
    if !yearly && !parts.year_days.is_empty() {
        return part_error(
            "BYYEARDAY",
            format!("BYYEARDAY cannot be used with FREQ={name}"),
            "use FREQ=YEARLY",
        );
    }
    if parts.frequency == Frequency::Weekly && !parts.month_days.is_empty() {
        let hint = "use FREQ=DAILY with BYDAY and BYMONTHDAY, or FREQ=MONTHLY";
        return part_error("BYMONTHDAY", "BYMONTHDAY cannot be used with FREQ=WEEKLY", hint);
    }
    None
}

/// Checks numbered weekdays such as `1MO`.
fn numbered_days(parts: &RuleParts) -> Option<PartError> {
    let numbered = || parts.days.iter().filter(|day| day.nth != 0);
    numbered().next()?;
    if !matches!(parts.frequency, Frequency::Monthly | Frequency::Yearly) {
        let detail = format!("a numbered weekday cannot be used with FREQ={}", parts.frequency.name());
        return part_error("BYDAY", detail, "use FREQ=MONTHLY or FREQ=YEARLY, or remove the number");
    }
    if !parts.weeks.is_empty() {
        return part_error("BYDAY", "a numbered weekday cannot be used with BYWEEKNO", "remove the number");
    }
    let range = if parts.counts_in_month() { -4..=5 } else { -52..=53 };
    let outside = numbered().find(|day| !range.contains(&day.nth))?;
    let period = if parts.counts_in_month() { "month" } else { "year" };
    let hint = match outside.nth {
        -5 => "the fifth from the end is one of the days -29 to -31: add BYMONTHDAY=-31,-30,-29 to the plain weekday"
            .to_owned(),
        _ => format!("write a number from {} to {}", range.start(), range.end()),
    };
    part_error("BYDAY", format!("{} is not a valid weekday number in a {period}", outside.nth), hint)
}

fn positions(parts: &RuleParts) -> Option<PartError> {
    let far = parts.positions.iter().map(|position| position.abs()).max()?;
    let sets = [
        &parts.months,
        &parts.weeks,
        &parts.year_days,
        &parts.month_days,
        &parts.hours,
        &parts.minutes,
        &parts.seconds,
    ];
    if parts.days.is_empty() && sets.iter().all(|set| set.is_empty()) {
        let hint = "add BYDAY or another part with the days to count";
        return part_error("BYSETPOS", "BYSETPOS has nothing to count", hint);
    }
    // The limits of rrule.
    let max = match parts.frequency {
        Frequency::Daily | Frequency::Yearly => 366,
        Frequency::Weekly => 53,
        Frequency::Monthly => 31,
    };
    let near = parts.positions.iter().map(|position| position.unsigned_abs() as usize).min()?;
    if parts.frequency == Frequency::Daily && near > parts.times_a_day() {
        let hint =
            "BYSETPOS counts the times of one day; for the n-th day use FREQ=WEEKLY, MONTHLY or YEARLY";
        return part_error("BYSETPOS", "a day has fewer times than BYSETPOS counts", hint);
    }
    if far <= max {
        return None;
    }
    let detail = format!("BYSETPOS is at most {max} with FREQ={}", parts.frequency.name());
    part_error("BYSETPOS", detail, "name the days or times themselves")
}

fn times(parts: &RuleParts) -> Option<PartError> {
    if parts.times_a_day() <= MAX_TIMES {
        return None;
    }
    let part = if parts.minutes.len() > parts.hours.len() { "BYMINUTE" } else { "BYHOUR" };
    let detail = format!("more than {MAX_TIMES} times a day");
    part_error(part, detail, "use a `cron` or an `every` spec for such short intervals")
}

/// Checks for days that no given month has. This is the most common rule that never matches, so it gets its own error.
fn impossible(parts: &RuleParts) -> Option<PartError> {
    let longest = |month: &i32| match month {
        2 => 29,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let max = parts.months.iter().map(longest).max()?;
    let least = parts.month_days.iter().map(|day| day.abs()).min()?;
    (least > max).then_some(())?;
    let detail = format!("no month of BYMONTH has a day {least}");
    part_error("BYMONTHDAY", detail, "write -1 for the last day of a month, or remove the month")
}
