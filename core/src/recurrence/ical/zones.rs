//! Finds the zone of the tz database for a `TZID`.
//!
//! A known name takes precedence over the rules of a `VTIMEZONE`, which can be out of date. For an unknown name, a zone
//! that behaves like those rules is used. If there is none, the result is a warning.

use std::collections::BTreeMap;

use super::lines::Line;
use super::rule::rule;
use super::value::shown;
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::known_zone;
use crate::recurrence::cron::wall::LocalTime;
use crate::recurrence::cron::zone::{Zone, zone_names};
use crate::recurrence::rrule::basic_wall_since;

/// Zone names that Windows and Outlook write, each with the default zone from CLDR.
const WINDOWS: [(&str, &str); 46] = [
    ("AUS Eastern Standard Time", "Australia/Sydney"),
    ("Alaskan Standard Time", "America/Anchorage"),
    ("Arab Standard Time", "Asia/Riyadh"),
    ("Arabian Standard Time", "Asia/Dubai"),
    ("Argentina Standard Time", "America/Argentina/Buenos_Aires"),
    ("Atlantic Standard Time", "America/Halifax"),
    ("Canada Central Standard Time", "America/Regina"),
    ("Central America Standard Time", "America/Guatemala"),
    ("Central Europe Standard Time", "Europe/Budapest"),
    ("Central European Standard Time", "Europe/Warsaw"),
    ("Central Standard Time", "America/Chicago"),
    ("Central Standard Time (Mexico)", "America/Mexico_City"),
    ("China Standard Time", "Asia/Shanghai"),
    ("E. Africa Standard Time", "Africa/Nairobi"),
    ("E. Australia Standard Time", "Australia/Brisbane"),
    ("E. South America Standard Time", "America/Sao_Paulo"),
    ("Eastern Standard Time", "America/New_York"),
    ("Egypt Standard Time", "Africa/Cairo"),
    ("FLE Standard Time", "Europe/Kiev"),
    ("GMT Standard Time", "Europe/London"),
    ("GTB Standard Time", "Europe/Bucharest"),
    ("Greenwich Standard Time", "Atlantic/Reykjavik"),
    ("Hawaiian Standard Time", "Pacific/Honolulu"),
    ("India Standard Time", "Asia/Kolkata"),
    ("Israel Standard Time", "Asia/Jerusalem"),
    ("Korea Standard Time", "Asia/Seoul"),
    ("Mountain Standard Time", "America/Denver"),
    ("New Zealand Standard Time", "Pacific/Auckland"),
    ("Newfoundland Standard Time", "America/St_Johns"),
    ("Pacific SA Standard Time", "America/Santiago"),
    ("Pacific Standard Time", "America/Los_Angeles"),
    ("Pakistan Standard Time", "Asia/Karachi"),
    ("Romance Standard Time", "Europe/Paris"),
    ("Russian Standard Time", "Europe/Moscow"),
    ("SA Pacific Standard Time", "America/Bogota"),
    ("SE Asia Standard Time", "Asia/Bangkok"),
    ("Singapore Standard Time", "Asia/Singapore"),
    ("South Africa Standard Time", "Africa/Johannesburg"),
    ("Taipei Standard Time", "Asia/Taipei"),
    ("Tokyo Standard Time", "Asia/Tokyo"),
    ("Turkey Standard Time", "Europe/Istanbul"),
    ("US Mountain Standard Time", "America/Phoenix"),
    ("UTC", "UTC"),
    ("W. Australia Standard Time", "Australia/Perth"),
    ("W. Central Africa Standard Time", "Africa/Lagos"),
    ("W. Europe Standard Time", "Europe/Berlin"),
];

/// The longest accepted name, including a prefix.
const LONGEST: usize = 120;

/// How many future changes of each observance must match.
const CHANGES: usize = 10;
/// The maximum number of observances with a rule that has no end. A zone has none or two.
const MAX_RULES: usize = 4;

/// The zones that a text names.
#[derive(Debug, Default)]
pub(super) struct Zones {
    /// The value of `X-WR-TIMEZONE`, for times without a zone.
    pub(super) floating: Option<String>,
    /// The `X-LIC-LOCATION` of each `VTIMEZONE`, or a zone with the same rules, by `TZID`.
    pub(super) locations: BTreeMap<String, String>,
}

impl Zones {
    /// Returns the zone for a time with or without a `TZID`. The error is a message.
    pub(super) fn resolve(&self, tzid: Option<&str>) -> Result<String, String> {
        match tzid {
            Some(tzid) => self
                .locations
                .get(tzid)
                .and_then(|location| known(location))
                .or_else(|| known(tzid))
                .ok_or_else(|| format!("unknown time zone `{}`", shown(tzid))),
            None => {
                self.floating.as_deref().and_then(known).ok_or_else(|| {
                    "a time without a zone, and the text has no known X-WR-TIMEZONE".to_owned()
                })
            }
        }
    }
}

/// Returns the zone for a name from the tz database or from Windows. Removes prefixes that some programs add, as in
/// `/freeassociation.sourceforge.net/Europe/Berlin`.
fn known(name: &str) -> Option<String> {
    let name = name.trim();
    if name.len() > LONGEST {
        return None;
    }
    if let Some((_, zone)) = WINDOWS.iter().find(|(windows, _)| *windows == name) {
        return Some((*zone).to_owned());
    }
    // Outlook writes `(UTC+01:00) Amsterdam, Berlin, Bern`.
    if let Some((_, cities)) = name.strip_prefix('(').and_then(|name| name.split_once(')')) {
        let zone = |city: &str| {
            let end = format!("/{}", city.trim().replace(' ', "_"));
            zone_names().find(|zone| zone.ends_with(&end))
        };
        return cities.split(',').find_map(zone).map(str::to_owned);
    }
    let behind =
        name.match_indices('/').map(|(index, _)| &name[index + 1..]).filter(|rest| rest.contains('/'));
    std::iter::once(name).chain(behind).take(8).find(|name| known_zone(name)).map(str::to_owned)
}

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
pub(super) fn equivalent_zone(observances: &[Observance], now: Timestamp) -> Option<&'static str> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_windows_zone_name_maps_to_a_known_zone() {
        for (name, zone) in WINDOWS {
            assert!(known_zone(zone), "{name}: {zone}");
        }
        assert!(WINDOWS.is_sorted());
    }

    #[test]
    fn zone_name_prefixes_of_other_programs_are_removed() {
        assert_eq!(
            known("/freeassociation.sourceforge.net/Tzfile/Europe/Berlin").as_deref(),
            Some("Europe/Berlin")
        );
        assert_eq!(
            known("/mozilla.org/20050126_1/America/Argentina/Ushuaia").as_deref(),
            Some("America/Argentina/Ushuaia")
        );
        assert_eq!(known("Customized Time Zone"), None);
        assert_eq!(known(""), None);
    }
}
