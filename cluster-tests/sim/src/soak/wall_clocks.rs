//! Time zone offsets for the season of the run. They are written down from the rules of each country and not read from
//! a library, because the product uses one.

use campanile_core::primitives::time::Timestamp;

/// Milliseconds per minute.
pub(super) const MINUTE: i64 = 60_000;

/// A time zone whose offset changes at most once in the season.
#[derive(Debug)]
pub(super) struct Zone {
    /// Its IANA name.
    pub(super) name: &'static str,
    /// Offset to UTC in minutes before the change.
    before: i64,
    /// Time of the change, in milliseconds of UTC.
    changes: i64,
    /// Offset to UTC in minutes after the change.
    after: i64,
}

/// The real times of a wall time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RealTimes {
    /// The wall time occurs once.
    Once(i64),
    /// The wall time is skipped at this time.
    Skipped(i64),
    /// The wall time occurs twice.
    Twice(i64, i64),
}

/// The first time in the table: 2031-03-01T00:00:00Z.
pub(super) const FROM: i64 = 1_930_089_600_000;
/// The end of the table: 2031-09-01T00:00:00Z, before clocks change back in the north.
pub(super) const TO: i64 = FROM + 184 * 24 * 60 * MINUTE;

/// Returns the time this many days and hours after [`FROM`].
const fn at(days: i64, hours: i64) -> i64 {
    FROM + (days * 24 + hours) * 60 * MINUTE
}

/// Returns a zone without daylight saving time.
const fn fixed(name: &'static str, minutes: i64) -> Zone {
    Zone { name, before: minutes, changes: TO, after: minutes }
}

/// All zones of the run.
pub(super) const ZONES: [Zone; 6] = [
    fixed("UTC", 0),
    // The last Sunday of March, the 30th, at 01:00 UTC.
    Zone { name: "Europe/Berlin", before: 60, changes: at(29, 1), after: 120 },
    // The second Sunday of March, the 9th, at 02:00 local time.
    Zone { name: "America/New_York", before: -300, changes: at(8, 7), after: -240 },
    // The first Sunday of April, the 6th, at 02:00 local time: back by half an hour.
    Zone { name: "Australia/Lord_Howe", before: 660, changes: at(35, 15), after: 630 },
    // The first Sunday of April from the 2nd on, the 6th, at 03:00 UTC: the last hour of Saturday occurs twice.
    Zone { name: "America/Santiago", before: -180, changes: at(36, 3), after: -240 },
    fixed("Asia/Kathmandu", 345),
];

impl Zone {
    /// Returns the local time, in milliseconds since 1970-01-01T00:00 local time.
    pub(super) fn wall(&self, at: i64) -> i64 {
        at + MINUTE * if at < self.changes { self.before } else { self.after }
    }

    /// Returns the real times of a local time.
    pub(super) fn real_times(&self, wall: i64) -> RealTimes {
        let (first, second) = (wall - self.before * MINUTE, wall - self.after * MINUTE);
        match (first < self.changes, second >= self.changes) {
            (true, true) if first != second => RealTimes::Twice(first, second),
            (true, _) => RealTimes::Once(first),
            (false, true) => RealTimes::Once(second),
            (false, false) => RealTimes::Skipped(self.changes),
        }
    }

    /// Returns whether the offset changes in this period.
    pub(super) fn changes_between(&self, from: Timestamp, to: Timestamp) -> bool {
        self.before != self.after && (from.as_millis()..to.as_millis()).contains(&self.changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a local time of the season.
    fn wall(day: i64, hour: i64, minute: i64) -> i64 {
        at(day, hour) + minute * MINUTE
    }

    #[test]
    fn wall_times_are_skipped_or_repeated_at_clock_changes() {
        let [_, berlin, york, howe, santiago, _] = &ZONES;
        assert_eq!(berlin.real_times(wall(29, 2, 30)), RealTimes::Skipped(at(29, 1)));
        assert_eq!(berlin.real_times(wall(29, 3, 0)), RealTimes::Once(at(29, 1)));
        assert_eq!(york.real_times(wall(8, 2, 30)), RealTimes::Skipped(at(8, 7)));
        assert_eq!(york.real_times(wall(7, 2, 30)), RealTimes::Once(at(7, 7) + 30 * MINUTE));
        let half = 30 * MINUTE;
        assert_eq!(
            howe.real_times(wall(36, 1, 45)),
            RealTimes::Twice(at(35, 15) - half / 2, at(35, 15) + half / 2)
        );
        assert_eq!(
            santiago.real_times(wall(35, 23, 30)),
            RealTimes::Twice(at(36, 2) + half, at(36, 3) + half)
        );
        assert_eq!(ZONES[0].real_times(wall(3, 4, 5)), RealTimes::Once(wall(3, 4, 5)));
    }

    #[test]
    fn the_season_begins_on_a_saturday() {
        // 1970-01-01 was a Thursday.
        assert_eq!(FROM.rem_euclid(24 * 60 * MINUTE), 0);
        assert_eq!((FROM / (24 * 60 * MINUTE) + 4) % 7, 6);
    }
}
