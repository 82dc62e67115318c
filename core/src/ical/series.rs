//! The occurrences of one event, and their length.
//!
//! It does not depend on rules or on the window; `ical::expand` handles both.

use std::collections::BTreeSet;

use super::lines::Line;
use super::value::{IcalDuration, IcalTime};
use crate::cron::wall::{DAY, LocalTime};
use crate::cron::zone::Zone;

/// The starts of the occurrences: dates for an all-day event, otherwise seconds.
pub(super) struct EventOccurrences {
    pub(super) all_day: bool,
    /// Days since 1970-01-01, or seconds since the epoch.
    pub(super) starts: BTreeSet<i64>,
    /// The zone that decides on which date an occurrence is.
    pub(super) zone: String,
}

impl EventOccurrences {
    /// Returns each start with its local date.
    fn by_date(&self, zone: Option<&Zone>) -> impl Iterator<Item = (i64, i64)> + '_ {
        let zone = zone.cloned().filter(|_| !self.all_day);
        self.starts.iter().map(move |start| match &zone {
            Some(zone) => (LocalTime(start + zone.offset_at(*start)).day(), *start),
            None => (*start, *start),
        })
    }

    /// Removes the given occurrences. Ignores those that do not exist, which is common after a change of the rule.
    pub(super) fn leave_out(&mut self, named: &[IcalTime]) {
        let zone = Zone::named(&self.zone).ok();
        let dates: BTreeSet<i64> = named.iter().filter_map(|when| self.named_date(when)).collect();
        if !dates.is_empty() {
            let left_out: Vec<i64> = self
                .by_date(zone.as_ref())
                .filter(|(date, _)| dates.contains(date))
                .map(|(_, start)| start)
                .collect();
            left_out.iter().for_each(|start| _ = self.starts.remove(start));
        }
        if !self.all_day {
            named.iter().filter_map(IcalTime::second).for_each(|second| _ = self.starts.remove(&second));
        }
    }

    /// Returns the date of an exception. Some programs write midnight for an all-day event.
    fn named_date(&self, when: &IcalTime) -> Option<i64> {
        match when {
            IcalTime::Date(date) => Some(*date),
            IcalTime::Local(wall, _) if self.all_day => Some(wall.day()),
            IcalTime::Utc(second) if self.all_day => Some(second.div_euclid(DAY)),
            _ => None,
        }
    }
}

/// Returns the time between a start and an end. The error contains the line and the reason.
pub(super) fn between(
    first: &IcalTime,
    end: Result<IcalTime, String>,
    line: &Line,
) -> Result<IcalDuration, (u32, String)> {
    let end = end.map_err(|error| (line.number, error))?;
    let length = match (first, end) {
        (IcalTime::Date(_), end) => IcalDuration { days: 0, seconds: end.wall().0 - first.wall().0 },
        (_, IcalTime::Date(end)) => IcalDuration { days: 0, seconds: end * DAY - first.wall().0 },
        (_, end) => {
            IcalDuration { days: 0, seconds: end.second().unwrap_or(0) - first.second().unwrap_or(0) }
        }
    };
    if length.seconds < 0 {
        return Err((line.number, "DTEND is before DTSTART".to_owned()));
    }
    Ok(length)
}
