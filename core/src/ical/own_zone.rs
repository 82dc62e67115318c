//! Finds a zone of the tz database that behaves like a `VTIMEZONE` with an unknown name.

use super::lines::Line;
use super::rule::rule;
use crate::cron::wall::LocalTime;
use crate::cron::zone::{Zone, zone_names};
use crate::rrule::basic_wall_since;
use crate::time::Timestamp;

/// How many future changes of each observance must match.
const CHANGES: usize = 10;
/// The most observances with a rule that has no end. A zone has none or two.
const MAX_RULES: usize = 4;

/// A `STANDARD` or `DAYLIGHT` component: when the clocks change, and between which offsets.
#[derive(Debug, Default)]
pub(super) struct Observance {
    start: Option<LocalTime>,
    from: i64,
    to: i64,
    rule: Option<String>,
}

impl Observance {
    /// Stores a property.
    pub(super) fn add(&mut self, line: &Line) {
        let value = line.value.trim();
        match line.name.as_str() {
            "DTSTART" => self.start = basic_wall_since(value, 2),
            "TZOFFSETFROM" => self.from = offset(value).unwrap_or(i64::MAX),
            "TZOFFSETTO" => self.to = offset(value).unwrap_or(i64::MAX),
            "RRULE" if !value.to_ascii_uppercase().contains("UNTIL=") => self.rule = Some(value.to_owned()),
            _ => {}
        }
    }

    /// Returns the next changes: the second, and the offsets before and after it.
    fn changes(&self, now: Timestamp) -> Option<Vec<(i64, i64, i64)>> {
        let rule = rule(self.rule.as_deref()?, self.start?, "UTC").ok()?;
        let walls = std::iter::successors(rule.next(now), |last| rule.next(last.at)).take(CHANGES);
        Some(
            walls
                .map(|wall| ((wall.at.as_millis() / 1000).saturating_sub(self.from), self.from, self.to))
                .collect(),
        )
    }
}

/// Returns the first zone that has the same offsets from now on.
pub(super) fn equivalent(observances: &[Observance], now: Timestamp) -> Option<&'static str> {
    let changing = observances.iter().filter(|one| one.rule.is_some() && one.from != one.to).take(MAX_RULES);
    let changes = changing.map(|one| one.changes(now)).collect::<Option<Vec<_>>>()?.concat();
    let offset = observances.iter().max_by_key(|one| one.start)?.to;
    let matches = |zone: Zone| {
        let period = zone.segment_at(now.as_millis() / 1000);
        let has = |(at, from, to): &(i64, i64, i64)| {
            zone.offset_at(at.saturating_sub(1)) == *from && zone.offset_at(*at) == *to
        };
        if changes.is_empty() {
            period.offset == offset && period.closed.is_none()
        } else {
            changes.iter().all(has)
        }
    };
    zone_names().find(|name| Zone::named(name).is_ok_and(&matches))
}

/// Parses an offset such as `+0530` to seconds.
fn offset(text: &str) -> Option<i64> {
    let number: i64 = text.get(..5)?.parse().ok()?;
    Some(number / 100 * 3600 + number % 100 * 60)
}
