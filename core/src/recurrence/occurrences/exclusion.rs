//! Exclusions in a form that can test times.

use std::sync::Arc;

use super::{CalendarLookup, ParseCache, SpecError, SpecList};
use crate::primitives::time::Timestamp;
use crate::recurrence::calendar::Calendar;
use crate::recurrence::cron::{Cron, CronError, CronErrorKind, SecondSet, known_zone};
use crate::recurrence::spec::Exclusion;

/// A compiled exclusion.
#[derive(Debug, Clone)]
pub(super) enum CompiledExclusion {
    Cron(Cron),
    Dates(Dates),
    /// A calendar that was changed: each version with the last time for which it applies, in order.
    Versions(Vec<(Timestamp, Dates)>),
}

/// A calendar in a time zone.
#[derive(Debug, Clone)]
pub(super) struct Dates {
    calendar: Arc<Calendar>,
    time_zone: Box<str>,
}

impl CompiledExclusion {
    /// Compiles all exclusions for a spec in `time_zone`.
    pub(super) fn all(
        exclude: &[Exclusion],
        time_zone: Option<&str>,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Vec<Self>, SpecError> {
        let mask = |(index, exclusion)| {
            Self::compile(exclusion, time_zone, calendars, texts).map_err(|error| SpecError {
                list: SpecList::Exclude,
                index,
                error,
            })
        };
        exclude.iter().enumerate().map(mask).collect()
    }

    fn compile(
        exclusion: &Exclusion,
        time_zone: Option<&str>,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Self, CronError> {
        match exclusion {
            Exclusion::Cron(cron) => texts.cron(cron).map(Self::Cron),
            Exclusion::Dates { dates, time_zone: own } => {
                let calendar = Calendar { dates: dates.to_vec(), ..Calendar::default() };
                Dates::new(Arc::new(calendar), own.as_deref(), time_zone).map(Self::Dates)
            }
            Exclusion::Calendar { name, time_zone: own } => {
                let calendar = calendars.calendar(name).ok_or_else(|| no_calendar(name))?;
                let mut all = calendars.before(name);
                if all.is_empty() {
                    return Dates::new(calendar, own.as_deref(), time_zone).map(Self::Dates);
                }
                all.push((calendar, Timestamp::NEVER));
                let version = |(calendar, last)| Ok((last, Dates::new(calendar, own.as_deref(), time_zone)?));
                all.into_iter().map(version).collect::<Result<_, _>>().map(Self::Versions)
            }
        }
    }

    pub(super) fn covers(&self, at: Timestamp) -> bool {
        match self {
            Self::Cron(cron) => cron.excludes(at),
            Self::Dates(dates) => dates.covers(at),
            Self::Versions(versions) => {
                versions.iter().find(|(last, _)| at <= *last).is_some_and(|(_, dates)| dates.covers(at))
            }
        }
    }

    /// Returns the first time at or after `at` that is not covered.
    pub(super) fn uncovered_from(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Cron(cron) => cron.uncovered_from(at),
            Self::Dates(dates) => Some(dates.uncovered_from(at)),
            Self::Versions(versions) => {
                let mut free = at;
                for (last, dates) in versions {
                    if free <= *last {
                        let found = dates.uncovered_from(free);
                        if found <= *last {
                            return Some(found);
                        }
                        free = last.next_millis();
                    }
                }
                Some(free)
            }
        }
    }

    /// Adds every covered second of the block. `millis` is the position of the scheduled times within their second.
    pub(super) fn cover(&self, into: &mut SecondSet, millis: i64) {
        match self {
            Self::Cron(cron) => cron.cover(into),
            Self::Dates(dates) => dates.cover(into, into.first(), into.end()),
            Self::Versions(versions) => {
                let mut from = into.first();
                for (last, dates) in versions {
                    let first_after = (last.as_millis().saturating_sub(millis)).div_euclid(1000) + 1;
                    let to = first_after.clamp(from, into.end());
                    dates.cover(into, from, to);
                    from = to;
                }
            }
        }
    }
}

impl Dates {
    /// Returns a calendar for a spec in `time_zone`. The zone of the exclusion (`own`) comes before that of the
    /// calendar.
    fn new(
        mut calendar: Arc<Calendar>,
        own: Option<&str>,
        time_zone: Option<&str>,
    ) -> Result<Self, CronError> {
        if own.is_some() && calendar.time_zone.is_some() {
            Arc::make_mut(&mut calendar).time_zone = None;
        }
        let time_zone = own.or(time_zone).or(calendar.fallback_zone.0.as_deref()).unwrap_or("UTC");
        let zone = calendar.time_zone.as_deref().unwrap_or(time_zone);
        if known_zone(zone) {
            return Ok(Self { time_zone: time_zone.into(), calendar });
        }
        Err(CronError {
            kind: CronErrorKind::Zone,
            column: None,
            detail: format!("{zone:?} is not a time zone"),
            hint: "write an IANA name, such as Europe/Berlin".into(),
        })
    }

    fn covers(&self, at: Timestamp) -> bool {
        self.calendar.resolve(&self.time_zone).is_ok_and(|cover| cover.excludes(at))
    }

    fn uncovered_from(&self, at: Timestamp) -> Timestamp {
        self.calendar.resolve(&self.time_zone).map_or(at, |cover| cover.next_allowed(at))
    }

    /// Adds the covered seconds in `from..to`.
    fn cover(&self, into: &mut SecondSet, from: i64, to: i64) {
        let Ok(cover) = self.calendar.resolve(&self.time_zone) else { return };
        cover.ranges(from, to).for_each(|range| into.insert_range(range));
    }
}

fn no_calendar(name: &str) -> CronError {
    CronError {
        kind: CronErrorKind::Cron,
        column: None,
        detail: format!("there is no calendar {name:?}"),
        hint: "create the calendar before the schedules that use it".into(),
    }
}
