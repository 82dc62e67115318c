//! Parses the recurrence rules of events and time zones.

use crate::recurrence::cron::wall::{DAY, LocalTime};
use crate::recurrence::cron::zone::day_number;
use crate::recurrence::cron::{CronError, DstGap, DstOverlap};
use crate::recurrence::rrule::{RRuleSpec, Rule};

/// Parses a rule that starts at any time.
pub(super) fn rule(text: &str, start: LocalTime, time_zone: &str) -> Result<Rule, CronError> {
    let start = if start.0 < 0 { start_since_1970(text, start).unwrap_or(start) } else { start };
    let (year, month, day, hour, minute, second) = start.parts();
    Rule::parse(&RRuleSpec {
        rule: text.trim().into(),
        start: format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}").into(),
        time_zone: time_zone.into(),
        dst_gap: DstGap::RunAfter,
        dst_overlap: DstOverlap::First,
    })
}

/// Returns a start from 1970 on at which a rule has the same occurrences as at an earlier `start`. Rules cannot start
/// earlier.
fn start_since_1970(rule: &str, start: LocalTime) -> Option<LocalTime> {
    let rule = rule.to_ascii_uppercase();
    let part =
        |name: &str| rule.trim().split(';').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    let interval =
        part("INTERVAL").map_or(Some(1), |text| text.parse::<u16>().ok()).filter(|interval| *interval > 0)?;
    let interval = i64::from(interval);
    let months = match part("FREQ").filter(|_| part("COUNT").is_none())? {
        "YEARLY" => 12 * interval,
        "MONTHLY" => interval,
        // Any shorter unit divides a week.
        _ => return Some(LocalTime(start.0.rem_euclid(7 * DAY * interval))),
    };
    let (year, month, day, ..) = start.parts();
    let first = (i64::from(year - 1970) * 12 + i64::from(month) - 1).rem_euclid(months);
    // The month must have the day.
    (0..48).map(|step| first + step * months).find_map(|month| {
        let day =
            day_number(1970 + u32::try_from(month / 12).ok()?, u32::try_from(month % 12).ok()? + 1, day)?;
        Some(LocalTime::at(day, start.second_of_day()))
    })
}
