//! Local times: the time zone of the terminal, and times as people read them.
//!
//! The API has times in UTC. Tables and messages show them in the time zone of the terminal. JSON and YAML
//! keep UTC.

use std::path::Path;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{known_zone, local_text, parse_timestamp, timestamp_text};

use super::format::seconds;
use super::io::Io;

/// The name of UTC in the tz database.
pub(crate) const UTC: &str = "UTC";
/// Milliseconds of a day.
pub(crate) const DAY: i64 = 86_400_000;

/// Returns the time zone of the terminal: that of the variable `TZ`, or of this machine. The default is UTC.
pub(super) fn terminal_zone() -> String {
    let zone = match std::env::var("TZ") {
        Ok(zone) => Some(zone_of_variable(&zone).to_owned()).filter(|zone| known_zone(zone)),
        Err(_) => machine_zone(),
    };
    zone.filter(|zone| zone != "Etc/UTC").unwrap_or_else(|| UTC.to_owned())
}

/// Returns the name in a value of `TZ`, such as `:Europe/Berlin` or `/usr/share/zoneinfo/Europe/Berlin`.
fn zone_of_variable(value: &str) -> &str {
    let value = value.strip_prefix(':').unwrap_or(value);
    value.split_once("/zoneinfo/").map_or(value, |(_, zone)| zone)
}

/// Returns the time zone of this machine. `None` if it is not configured, as in most containers.
pub(crate) fn machine_zone() -> Option<String> {
    zone_below(Path::new("/"))
}

/// Returns the time zone of the machine whose files are below `root`.
pub(crate) fn zone_below(root: &Path) -> Option<String> {
    let link = std::fs::read_link(root.join("etc/localtime")).ok();
    let linked = link.as_deref().and_then(Path::to_str).and_then(|path| path.split_once("/zoneinfo/"));
    let zone = match linked {
        Some((_, zone)) => zone.to_owned(),
        None => std::fs::read_to_string(root.join("etc/timezone")).ok()?.trim().to_owned(),
    };
    known_zone(&zone).then_some(zone)
}

/// Returns what a clock in `zone` shows at `at`, in milliseconds since it showed 1970-01-01 00:00.
pub(crate) fn wall_clock(at: Timestamp, zone: &str) -> Option<i64> {
    let local = local_text(at, zone)?;
    // The text ends with the offset, such as `+02:00`.
    let wall = local.get(..local.len().checked_sub(6)?)?;
    parse_timestamp(&format!("{wall}Z")).map(Timestamp::as_millis)
}

/// Returns the first time at which a clock in `zone` shows `wall`. If the clock skips it for daylight saving,
/// returns a time that is as long after the change.
pub(crate) fn at_wall_clock(wall: i64, zone: &str) -> Option<Timestamp> {
    let offset = |at: i64| wall_clock(Timestamp::from_millis(at), zone).map(|shown| shown - at);
    let earlier = wall - offset(wall - DAY)?;
    let later = wall - offset(wall + DAY)?;
    let shows_wall = |at: i64| offset(at) == Some(wall - at);
    let at = if !shows_wall(earlier) && shows_wall(later) { later } else { earlier };
    Some(Timestamp::from_millis(at))
}

/// Parses a time as the API writes it.
fn utc_time(text: &str) -> Option<Timestamp> {
    if text.ends_with('Z') { parse_timestamp(text) } else { None }
}

impl Io<'_> {
    /// Returns a text with its times in UTC replaced by local times, such as `2026-12-01T09:00:00+01:00`.
    pub(crate) fn local_times(&self, text: &str) -> String {
        let replaced = text.split_inclusive(char::is_whitespace).map(|word| {
            let time = word.trim_matches(|letter: char| letter.is_whitespace() || ".,;:()".contains(letter));
            match utc_time(time) {
                Some(at) => word.replace(time, &self.local_time(at)),
                None => word.to_owned(),
            }
        });
        replaced.collect()
    }

    /// Formats lines of a detail view: `2026-12-01T09:05:00+01:00 (in 5 min)`.
    pub(super) fn detailed_times(&self, text: &str) -> String {
        let lines = text.split('\n').map(|line| match utc_time(line) {
            Some(at) => match self.distance(at) {
                Some(distance) => format!("{} ({distance})", self.local_time(at)),
                None => self.local_time(at),
            },
            None => self.local_times(line),
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Formats a time for a table whose header names the time zone: `in 25 s`, `10 min ago`, or beyond a day
    /// `2026-12-24 08:07`. Returns other texts unchanged.
    pub(super) fn relative_time(&self, text: &str) -> String {
        match utc_time(text) {
            Some(at) => self.distance(at).unwrap_or_else(|| self.short_time(at)),
            None => text.to_owned(),
        }
    }

    /// Formats a time as the local date and time without the offset. Shows seconds only if they are not zero.
    pub(crate) fn short_time(&self, at: Timestamp) -> String {
        let local = self.local_time(at);
        let time = local.get(11..19).unwrap_or_default();
        format!("{} {}", local.get(..10).unwrap_or_default(), time.strip_suffix(":00").unwrap_or(time))
    }

    fn local_time(&self, at: Timestamp) -> String {
        local_text(at, &self.zone)
            .filter(|local| !local.ends_with("+00:00"))
            .unwrap_or_else(|| timestamp_text(at))
    }

    /// Describes how far away a time is. Returns `None` beyond a day.
    fn distance(&self, at: Timestamp) -> Option<String> {
        let (now, at) = ((self.clock)().as_millis(), at.as_millis());
        let count = (now.abs_diff(at) + 500) / 1_000;
        if count > DAY.unsigned_abs() / 1_000 {
            return None;
        }
        // A distance in minutes or hours is short enough without seconds.
        let length = seconds(if count < 60 { count } else { count - count % 60 });
        Some(match (count, at > now) {
            (0, _) => "now".to_owned(),
            (_, true) => format!("in {length}"),
            (_, false) => format!("{length} ago"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `act` with a clock in Berlin that shows 09:00 on 2026-12-01.
    fn in_berlin<T>(act: impl FnOnce(&Io<'_>) -> T) -> T {
        act(&Io {
            out: &mut std::io::sink(),
            err: &mut std::io::sink(),
            input: &mut std::io::empty(),
            terminal: false,
            columns: None,
            wide: false,
            color: false,
            now: parse_timestamp("2026-12-01T08:00:00Z").expect("a time"),
            clock: || parse_timestamp("2026-12-01T08:00:00Z").expect("a time"),
            zone: "Europe/Berlin".into(),
        })
    }

    #[test]
    fn table_cells_have_relative_times_for_one_day() {
        let cells = [
            ("2026-12-01T08:00:25Z", "in 25 s"),
            ("2026-12-01T07:49:10Z", "10 min ago"),
            ("2026-12-01T11:00:00Z", "in 3 h"),
            ("2026-12-01T09:12:59Z", "in 1 h 12 min"),
            ("2026-12-01T08:00:00.300Z", "now"),
            ("2026-12-02T08:00:00Z", "in 1 d"),
            ("2026-12-24T07:07:00Z", "2026-12-24 08:07"),
            ("2026-07-01T00:00:07Z", "2026-07-01 02:00:07"),
            ("2026-12-01T09:00:00+01:00", "2026-12-01T09:00:00+01:00"),
            ("-", "-"),
        ];
        for (text, shown) in cells {
            assert_eq!(in_berlin(|io| io.relative_time(text)), shown);
        }
    }

    #[test]
    fn texts_have_local_times_with_their_offset() {
        let text =
            "It ran at 2026-12-01T07:00:00.004Z, late (due 2026-12-01T07:00:00Z).\n at=2026-12-01T07:00:00Z";
        let shown = "It ran at 2026-12-01T08:00:00.004+01:00, late (due 2026-12-01T08:00:00+01:00).\n \
            at=2026-12-01T07:00:00Z";
        assert_eq!(in_berlin(|io| io.local_times(text)), shown);
        let details = in_berlin(|io| io.detailed_times("2026-12-01T08:05:00Z\n2027-01-01T00:00:00Z\nby me"));
        assert_eq!(details, "2026-12-01T09:05:00+01:00 (in 5 min)\n2027-01-01T01:00:00+01:00\nby me");
    }

    #[test]
    fn a_wall_clock_time_is_converted_across_a_time_change() {
        for (wall, at) in [
            ("2026-12-24T08:07:00Z", "2026-12-24T07:07:00Z"),
            ("2026-07-01T00:00:00Z", "2026-06-30T22:00:00Z"),
            // Skipped and repeated by daylight saving.
            ("2026-03-29T02:30:00Z", "2026-03-29T01:30:00Z"),
            ("2026-10-25T02:30:00Z", "2026-10-25T00:30:00Z"),
            ("2026-10-25T03:30:00Z", "2026-10-25T02:30:00Z"),
        ] {
            let wall = parse_timestamp(wall).expect("a time").as_millis();
            assert_eq!(at_wall_clock(wall, "Europe/Berlin").map(timestamp_text).as_deref(), Some(at));
        }
    }

    #[test]
    fn the_variable_tz_can_have_a_colon_or_a_path() {
        for value in ["Europe/Berlin", ":Europe/Berlin", "/usr/share/zoneinfo/Europe/Berlin"] {
            assert_eq!(zone_of_variable(value), "Europe/Berlin");
        }
    }
}
