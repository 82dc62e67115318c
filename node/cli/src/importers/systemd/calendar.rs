//! Parses the calendar events of `OnCalendar=` into the values of their fields (systemd.time(7)).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{known_zone, timestamp_text};

/// The values that a field matches.
pub(super) type Values = BTreeSet<u32>;

pub(super) const WEEKDAYS: [&str; 7] =
    ["MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY", "SUNDAY"];
/// The years that systemd knows.
pub(super) const YEARS: RangeInclusive<u32> = 1970..=2199;
const SHORTHANDS: [(&str, &str); 8] = [
    ("minutely", "*:*"),
    ("hourly", "*:0"),
    ("daily", "0:0"),
    ("weekly", "Mon"),
    ("monthly", "*-1"),
    ("quarterly", "1,4,7,10-1"),
    ("semiannually semi-annually biannually bi-annually", "1,7-1"),
    ("yearly annually anually", "1-1"),
];
const MICROS: u32 = 1_000_000;
const UNKNOWN: &str = "it is not a calendar event such as `Mon..Fri *-*-* 09:00`";

/// A time matches if all its fields do.
#[derive(Debug, Clone)]
pub(super) struct Event {
    /// Monday is 0.
    pub(super) weekdays: Values,
    pub(super) years: Values,
    pub(super) months: Values,
    pub(super) days: Values,
    /// True if the days count from the end of the month, whose last day is 1.
    pub(super) from_end: bool,
    pub(super) hours: Values,
    pub(super) minutes: Values,
    pub(super) seconds: Values,
    /// True if a second was rounded down.
    pub(super) has_fraction: bool,
    pub(super) zone: Option<String>,
}

/// What the numbers of a field mean.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Year,
    FromEnd,
    Micros,
}

impl Event {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let mut words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
        let is_utc = |word: &str| word.eq_ignore_ascii_case("UTC");
        let zone = words.pop_if(|last| is_utc(last) || known_zone(last));
        let zone = zone.map(|zone| if is_utc(zone) { "UTC" } else { zone }.to_owned());
        if let [word] = words.as_mut_slice() {
            if let Some(seconds) = word.strip_prefix('@') {
                let at = Timestamp::from_millis(i64::from(digits(seconds).ok_or(UNKNOWN)?) * 1000);
                return Self::parse(&timestamp_text(at).replace('T', " ").replace('Z', " UTC"));
            }
            let is_named = |names: &str| names.split(' ').any(|name| name.eq_ignore_ascii_case(word));
            if let Some((_, meaning)) = SHORTHANDS.iter().find(|(names, _)| is_named(names)) {
                *word = meaning;
            }
        }
        Self::fields(words, zone).ok_or(UNKNOWN)
    }

    /// Parses `[weekdays] [date] [time]`.
    fn fields(mut words: Vec<&str>, zone: Option<String>) -> Option<Self> {
        words.first()?;
        let time = words.pop_if(|last| last.contains(':')).unwrap_or("0:0");
        let date = words.pop_if(|last| !last.starts_with(char::is_alphabetic)).unwrap_or("*-*");
        let weekdays = match words[..] {
            [] => (0..7).collect(),
            [word] => weekdays(word)?,
            _ => return None,
        };
        let (start, day) = date.rsplit_once(['-', '~'])?;
        let (year, month) = start.split_once('-').unwrap_or(("*", start));
        let from_end = date.contains('~') && day != "*";
        let (hour, minute, second) = match time.split(':').collect::<Vec<_>>()[..] {
            [hour, minute] => (hour, minute, "0"),
            [hour, minute, second] => (hour, minute, second),
            _ => return None,
        };
        let micros = field(second, 0..=60 * MICROS - 1, Kind::Micros)?;
        Some(Self {
            weekdays,
            years: field(year, YEARS, Kind::Year)?,
            months: field(month, 1..=12, Kind::Plain)?,
            days: if from_end {
                field(day, 1..=28, Kind::FromEnd)?
            } else {
                field(day, 1..=31, Kind::Plain)?
            },
            from_end,
            hours: field(hour, 0..=23, Kind::Plain)?,
            minutes: field(minute, 0..=59, Kind::Plain)?,
            seconds: micros.iter().map(|micros| micros / MICROS).collect(),
            has_fraction: micros.iter().any(|micros| micros % MICROS > 0),
            zone,
        })
    }
}

fn weekdays(word: &str) -> Option<Values> {
    let day = |name: &str| {
        let is_named =
            |whole: &str| name.eq_ignore_ascii_case(whole) || name.eq_ignore_ascii_case(&whole[..3]);
        WEEKDAYS.into_iter().zip(0..).find(|(whole, _)| is_named(whole)).map(|(_, day)| day)
    };
    let mut days = Values::new();
    for item in word.strip_suffix(',').unwrap_or(word).split(',') {
        let (from, to) = item.split_once("..").or_else(|| item.split_once('-')).unwrap_or((item, item));
        days.extend(Some(day(from)?..=day(to)?).filter(|range| !range.is_empty())?);
    }
    Some(days)
}

/// Parses `*`, or a list of values, ranges and repetitions.
fn field(text: &str, all: RangeInclusive<u32>, kind: Kind) -> Option<Values> {
    let unit = if kind == Kind::Micros { MICROS } else { 1 };
    if text == "*" {
        return Some(all.step_by(unit as usize).collect());
    }
    let number = |text: &str| if kind == Kind::Micros { micros(text) } else { digits(text) };
    let value = |text: &str| {
        let value = match (kind, number(text)?) {
            (Kind::Year, short @ ..70) => short + 2000,
            (Kind::Year, short @ 70..100) => short + 1900,
            (_, value) => value,
        };
        Some(value)
    };
    let mut values = Values::new();
    for item in text.split(',') {
        let (range, step) = item.split_once('/').map_or((item, None), |(range, step)| (range, Some(step)));
        let by = step.map_or(Some(unit), number).filter(|by| *by >= unit)?;
        let (from, to) = match (range.split_once(".."), step) {
            (Some((from, to)), _) => (value(from)?, value(to)?),
            (None, None) => (value(range)?, value(range)?),
            // Without an end, it must repeat at least once. From the end of the month, it runs towards that end.
            (None, Some(_)) if kind == Kind::FromEnd => {
                let first = value(range).filter(|first| *first > by)?;
                ((first - 1) % by + 1, first)
            }
            (None, Some(_)) => {
                (value(range).filter(|from| from.saturating_add(by) <= *all.end())?, *all.end())
            }
        };
        let last = from + to.checked_sub(from)? / by * by;
        if !all.contains(&from) || !all.contains(&last) {
            return None;
        }
        values.extend((from..=last).step_by(by as usize));
    }
    Some(values)
}

fn digits(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// Parses seconds with a fraction.
fn micros(text: &str) -> Option<u32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let fraction = digits(&format!("{fraction:0<6.6}")).filter(|_| is_fraction)?;
    digits(whole)?.checked_mul(MICROS)?.checked_add(fraction)
}
