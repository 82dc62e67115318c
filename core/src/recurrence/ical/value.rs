//! Parses dates, times and durations of RFC 5545.

use super::lines::Line;
use super::zones::Zones;
use crate::recurrence::cron::wall::{DAY, LocalTime};
use crate::recurrence::cron::zone::Zone;
use crate::recurrence::rrule::basic_wall_since;

/// The time of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum IcalTime {
    /// A local date, in days since 1970-01-01.
    Date(i64),
    /// A local time in a zone.
    Local(LocalTime, String),
    /// A time in seconds since the epoch.
    Utc(i64),
}

impl IcalTime {
    /// Parses the value of a line such as `DTSTART;TZID=Europe/Berlin:20261225T090000`. The error is a message.
    pub(super) fn read(line: &Line, zones: &Zones) -> Result<Self, String> {
        Self::one_of(line, &line.value, zones)
    }

    /// Parses one of several values of a line.
    pub(super) fn one_of(line: &Line, text: &str, zones: &Zones) -> Result<Self, String> {
        let (text, basic_wall) = (text.trim(), |text| basic_wall_since(text, 2));
        let error = || format!("`{}` is not a date or time of {}", shown(text), line.name);
        if let Some(text) = text.strip_suffix(['Z', 'z']) {
            return basic_wall(text)
                .filter(|_| text.len() == 15)
                .map(|wall| Self::Utc(wall.0))
                .ok_or_else(error);
        }
        let wall = basic_wall(text).ok_or_else(error)?;
        if text.len() == 8 {
            return Ok(Self::Date(wall.day()));
        }
        zones.resolve(line.parameter("TZID")).map(|zone| Self::Local(wall, zone))
    }

    /// Returns what a clock shows at this time: in its zone, or in UTC.
    pub(super) fn wall(&self) -> LocalTime {
        match self {
            Self::Date(date) => LocalTime::at(*date, 0),
            Self::Local(wall, _) => *wall,
            Self::Utc(second) => LocalTime(*second),
        }
    }

    /// Returns the date of the nearest midnight. Outlook writes whole days as times, also in UTC.
    pub(super) fn nearest_date(&self) -> Self {
        Self::Date(LocalTime(self.wall().0 + DAY / 2).day())
    }

    /// Returns the seconds since the epoch, or `None` for a date.
    pub(super) fn second(&self) -> Option<i64> {
        match self {
            Self::Date(_) => None,
            Self::Local(wall, zone) => Zone::named(zone).ok().map(|zone| zone.first_second(*wall)),
            Self::Utc(second) => Some(*second),
        }
    }
}

/// A duration: calendar days, followed by seconds of elapsed time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct IcalDuration {
    pub(super) days: i64,
    pub(super) seconds: i64,
}

impl IcalDuration {
    /// Parses `P1D`, `PT1H30M` or `P2W`. The limit is ten years; negative values are not valid.
    pub(super) fn read(text: &str) -> Option<Self> {
        const MAX_DAYS: i64 = 3_660;
        let text = text.trim();
        let mut rest = text.strip_prefix('+').unwrap_or(text).strip_prefix(['P', 'p'])?;
        let mut length = Self::default();
        let mut in_time = false;
        if rest.is_empty() {
            return None;
        }
        while !rest.is_empty() {
            if let Some(time) = rest.strip_prefix(['T', 't']).filter(|_| !in_time) {
                (rest, in_time) = (time, true);
                continue;
            }
            let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let number: i64 = rest[..digits].parse().ok().filter(|number| *number <= MAX_DAYS * DAY)?;
            match (rest[digits..].chars().next()?.to_ascii_uppercase(), in_time) {
                ('W', false) => length.days += number * 7,
                ('D', false) => length.days += number,
                ('H', true) => length.seconds += number * 3600,
                ('M', true) => length.seconds += number * 60,
                ('S', true) => length.seconds += number,
                _ => return None,
            }
            rest = &rest[digits + 1..];
        }
        (length.days <= MAX_DAYS && length.seconds <= MAX_DAYS * DAY).then_some(length)
    }
}

/// Shortens a value for a warning.
pub(super) fn shown(text: &str) -> String {
    let short: String = text.chars().take(40).collect();
    let mark = if short.len() < text.len() { "…" } else { "" };
    format!("{}{mark}", short.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_days_and_seconds() {
        for (text, expected) in [
            ("P1D", Some((1, 0))),
            ("P2W", Some((14, 0))),
            ("PT1H30M", Some((0, 5400))),
            ("+P1DT12H", Some((1, 43_200))),
            ("PT0S", Some((0, 0))),
            ("P", None),
            ("-P1D", None),
            ("P1H", None),
            ("PT1D", None),
            ("P1", None),
            ("PTT1H", None),
            ("P99999999999999999999D", None),
            ("P1é", None),
        ] {
            let length = IcalDuration::read(text).map(|length| (length.days, length.seconds));
            assert_eq!(length, expected, "{text}");
        }
    }
}
