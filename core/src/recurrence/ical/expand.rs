//! Converts events to the dates and time spans that they exclude.
//!
//! The work is limited for any input. Rules are expanded within a window of years. All of them together make at most
//! [`MAX_STARTS`] occurrences from [`MAX_RULES`] rules.

use std::collections::{BTreeMap, BTreeSet};

use super::component::{Components, Event};
use super::lines::Line;
use super::rule::rule;
use super::value::{IcalDuration, IcalTime, shown};
use super::zones::Zones;
use super::{IcalError, IcalWarnings, invalid};
use crate::primitives::time::Timestamp;
use crate::recurrence::calendar::{Calendar, date_text, parse_date};
use crate::recurrence::cron::timestamp_text;
use crate::recurrence::cron::wall::{DAY, LocalTime, Month};
use crate::recurrence::cron::zone::Zone;

/// How many years after `now` rules are expanded.
pub const YEARS_AHEAD: i32 = 10;
/// The maximum number of occurrences of all events, before equal ones are merged. This is four times the size of a
/// calendar.
const MAX_STARTS: usize = 20_000;
/// The maximum number of rules in one text. Each takes less than a millisecond.
const MAX_RULES: usize = 2_000;
/// The maximum number of invalid rules in one text. It can take tens of milliseconds to find that a rule never matches.
const MAX_WRONG_RULES: usize = 50;
/// The maximum number of years that the engine may search for all rules together, at ten microseconds each.
const MAX_YEARS_FOUND: u64 = 100_000;
/// The maximum number of days of one all-day event.
const MAX_DAYS: i64 = 3_660;

/// The maximum number of titles that are kept.
const MAX_TITLES: usize = 100;

/// The titles of the next events, by their start. A date starts at midnight in UTC.
pub type Titles = BTreeMap<Timestamp, String>;

/// The exclusions that were found so far.
pub(super) struct Expansion<'a> {
    zones: &'a Zones,
    /// The period in which rules are expanded, in seconds since the epoch.
    window: (i64, i64),
    /// Occurrences that another event replaces: for each uid, the lines that name them.
    replaced: BTreeMap<&'a str, Vec<&'a Line>>,
    dates: Vec<i32>,
    spans: Vec<(Timestamp, Timestamp)>,
    now: Timestamp,
    titles: Titles,
    starts: usize,
    rules: usize,
    wrong_rules: usize,
    years_found: u64,
    /// The first line of a rule that continues after the window, and of one that began before it.
    cut: (Option<u32>, Option<u32>),
}

impl<'a> Expansion<'a> {
    pub(super) fn new(components: &'a Components, now: Timestamp) -> Self {
        let mut replaced: BTreeMap<&str, Vec<&Line>> = BTreeMap::new();
        for event in &components.events {
            if let Some(line) = &event.recurrence_id {
                replaced.entry(&event.uid).or_default().push(line);
            }
        }
        let zones = &components.zones;
        Self {
            zones,
            window: window(now),
            replaced,
            dates: Vec::new(),
            spans: Vec::new(),
            now,
            titles: Titles::new(),
            starts: 0,
            rules: 0,
            wrong_rules: 0,
            years_found: 0,
            cut: (None, None),
        }
    }

    /// Adds the exclusions of one event.
    pub(super) fn add(&mut self, event: &'a Event, warnings: &mut IcalWarnings) -> Result<(), IcalError> {
        if event.cancelled {
            warnings.add(event.line, format!("{} is cancelled and was left out", event.label()));
            return Ok(());
        }
        let Some(start) = &event.start else {
            warnings.add(event.line, format!("{} has no DTSTART and was left out", event.label()));
            return Ok(());
        };
        let first = match IcalTime::read(start, self.zones) {
            Ok(first) => first,
            Err(error) => {
                warnings.add(start.number, format!("{error}: {} was left out", event.label()));
                return Ok(());
            }
        };
        let is_rounded = self.has_days_as_times(event, &first);
        let first = if is_rounded { first.nearest_date() } else { first };
        if event.free && !matches!(first, IcalTime::Date(_)) {
            warnings.add(event.line, format!("{} is marked as free and was left out", event.label()));
            return Ok(());
        }
        let Some(length) = self.length(event, &first, is_rounded, warnings) else { return Ok(()) };
        let mut series = self.series(event, &first, warnings)?;
        self.added(event, &mut series, warnings);
        self.left_out(event, &mut series, warnings);
        self.exclude(event, &series, length, warnings)
    }

    /// Returns true for an all-day event that has times: it is marked so, or is free from midnight to midnight.
    fn has_days_as_times(&self, event: &Event, first: &IcalTime) -> bool {
        let is_midnight =
            |time: &IcalTime| matches!(time, IcalTime::Local(wall, _) if wall.second_of_day() == 0);
        let end = event.end.as_ref().and_then(|end| IcalTime::read(end, self.zones).ok());
        let spans_days = is_midnight(first) && end.is_some_and(|end| is_midnight(&end) && end != *first);
        !matches!(first, IcalTime::Date(_)) && (event.all_day || event.free && spans_days)
    }

    /// Returns all exclusions, and adds the warnings that apply to all rules.
    pub(super) fn finish(self, warnings: &mut IcalWarnings) -> (Calendar, Titles) {
        let text = |second: i64| timestamp_text(Timestamp::from_millis(second * 1000));
        if let Some(line) = self.cut.0 {
            warnings.add(
                line,
                format!("rules are expanded until {}: import again before then", text(self.window.1)),
            );
        }
        if let Some(line) = self.cut.1 {
            warnings.add(line, format!("occurrences of rules before {} were left out", text(self.window.0)));
        }
        (Calendar { dates: self.dates, spans: self.spans, ..Calendar::default() }.normalised(), self.titles)
    }

    /// Returns the length of each occurrence, or `None` if the event excludes nothing.
    fn length(
        &self,
        event: &Event,
        first: &IcalTime,
        is_rounded: bool,
        warnings: &mut IcalWarnings,
    ) -> Option<IcalDuration> {
        let all_day = matches!(first, IcalTime::Date(_));
        let length = match (&event.end, &event.duration) {
            (Some(line), _) => {
                let end = IcalTime::read(line, self.zones);
                between(first, end.map(|end| if is_rounded { end.nearest_date() } else { end }), line)
            }
            (None, Some(line)) => IcalDuration::read(&line.value)
                .ok_or_else(|| (line.number, format!("`{}` is not a DURATION", shown(&line.value)))),
            (None, None) => Ok(IcalDuration { days: i64::from(all_day), seconds: 0 }),
        };
        match length {
            // Part of a day counts as a whole day.
            Ok(length) if all_day => {
                let days = length.days + (length.seconds + DAY - 1) / DAY;
                // Some programs write the start date as the end date.
                Some(IcalDuration { days: days.max(1), seconds: 0 })
            }
            Ok(IcalDuration { days: 0, seconds: 0 }) => {
                warnings.add(event.line, format!("{} has no duration and excludes nothing", event.label()));
                None
            }
            Ok(length) => Some(length),
            Err((line, error)) if all_day => {
                warnings.add(line, format!("{error}: one day of {} is used", event.label()));
                Some(IcalDuration { days: 1, seconds: 0 })
            }
            Err((line, error)) => {
                warnings.add(line, format!("{error}: {} was left out", event.label()));
                None
            }
        }
    }

    /// Returns the first occurrence and those of the rules.
    fn series(
        &mut self,
        event: &Event,
        first: &IcalTime,
        warnings: &mut IcalWarnings,
    ) -> Result<EventOccurrences, IcalError> {
        let (wall, zone, start) = match first {
            IcalTime::Date(date) => (LocalTime::at(*date, 0), "UTC".to_owned(), *date),
            IcalTime::Local(wall, zone) => (*wall, zone.clone(), first.second().unwrap_or(wall.0)),
            IcalTime::Utc(second) => (LocalTime(*second), "UTC".to_owned(), *second),
        };
        let all_day = matches!(first, IcalTime::Date(_));
        let mut series = EventOccurrences { all_day, starts: BTreeSet::from([start]), zone };
        for line in &event.rules {
            if event.recurrence_id.is_some() {
                warnings.add(line.number, "a rule on a single changed occurrence was left out");
                continue;
            }
            self.walk(line, wall, &mut series, event, warnings);
            if self.rules > MAX_RULES
                || self.wrong_rules > MAX_WRONG_RULES
                || self.years_found > MAX_YEARS_FOUND
            {
                let detail = "there are too many rules, or too many invalid ones";
                return Err(invalid(Some(line.number), detail, "split it, or write plain dates"));
            }
        }
        Ok(series)
    }

    /// Adds the occurrences of one rule that are in the window.
    fn walk(
        &mut self,
        line: &Line,
        start: LocalTime,
        series: &mut EventOccurrences,
        event: &Event,
        warnings: &mut IcalWarnings,
    ) {
        self.rules += 1;
        let rule = match rule(&line.value, start, &series.zone) {
            Ok(rule) => rule,
            Err(error) => {
                self.wrong_rules += 1;
                let label = event.label();
                return warnings.add(
                    line.number,
                    format!("the rule of {label} was left out, its first occurrence is kept: {error}"),
                );
            }
        };
        let (from, to) = self.window;
        let before = Timestamp::from_millis(from * 1000 - 1);
        if rule.prev(before.next_millis()).is_some() {
            self.cut.1.get_or_insert(line.number);
        }
        let mut last = before;
        while let Some(found) = rule.next(last) {
            let second = found.at.as_millis().div_euclid(1000);
            if second >= to {
                self.cut.0.get_or_insert(line.number);
                break;
            }
            if series.starts.len() > MAX_STARTS {
                break;
            }
            series.starts.insert(if series.all_day { second.div_euclid(DAY) } else { second });
            last = found.at;
        }
        self.years_found += rule.years_found();
    }

    /// Adds the occurrences from `RDATE`.
    fn added(&mut self, event: &Event, series: &mut EventOccurrences, warnings: &mut IcalWarnings) {
        for (line, text) in
            event.rdates.iter().flat_map(|line| line.value.split(',').map(move |text| (line, text)))
        {
            let (text, period) = text.split_once('/').map_or((text, None), |(start, end)| (start, Some(end)));
            let when = IcalTime::one_of(line, text, self.zones);
            if let (Ok(when), Some(end)) = (&when, period) {
                match self.period(line, when, end) {
                    Some(span) => self.spans.push(span),
                    None => warnings.add(
                        line.number,
                        format!("`{}` is not a period of RDATE and was left out", shown(text)),
                    ),
                }
                continue;
            }
            let start = match &when {
                Ok(IcalTime::Date(date)) if series.all_day => Ok(*date),
                Ok(timed) if !series.all_day => {
                    timed.second().ok_or_else(|| format!("`{}` is a date among times", shown(text)))
                }
                Ok(_) => Err(format!("`{}` is a time among dates", shown(text))),
                Err(error) => Err(error.clone()),
            };
            match start {
                Ok(start) if series.starts.len() <= MAX_STARTS => {
                    series.starts.insert(start);
                }
                Ok(_) => {}
                Err(error) => warnings.add(line.number, format!("{error}: left out of {}", event.label())),
            }
        }
    }

    fn period(&self, line: &Line, start: &IcalTime, end: &str) -> Option<(Timestamp, Timestamp)> {
        let second = start.second()?;
        let end = match IcalDuration::read(end) {
            Some(length) => second + length.days * DAY + length.seconds,
            None => IcalTime::one_of(line, end, self.zones).ok()?.second()?,
        };
        (second < end).then(|| (instant(second), instant(end)))
    }

    /// Removes the dates of `EXDATE` and the occurrences that another event replaces.
    fn left_out(&mut self, event: &'a Event, series: &mut EventOccurrences, warnings: &mut IcalWarnings) {
        let mut named = Vec::new();
        for (line, text) in
            event.exdates.iter().flat_map(|line| line.value.split(',').map(move |text| (line, text)))
        {
            match IcalTime::one_of(line, text, self.zones) {
                Ok(when) => named.push(when),
                Err(error) => {
                    warnings.add(line.number, format!("{error}: not left out of {}", event.label()))
                }
            }
        }
        // Only one event uses the replacements. Two recurring events with one uid come from two programs; each counts
        // once.
        let replaced =
            if event.recurrence_id.is_none() { self.replaced.remove(event.uid.as_str()) } else { None };
        for line in replaced.into_iter().flatten() {
            if line.parameter("RANGE").is_some() {
                warnings.add(line.number, "RANGE is not supported: only this one occurrence is changed");
            }
            match IcalTime::read(line, self.zones) {
                Ok(when) => named.push(when),
                Err(error) => {
                    warnings.add(line.number, format!("{error}: the occurrence that it changes is kept"))
                }
            }
        }
        series.leave_out(&named);
    }

    /// Converts the occurrences to dates or time spans.
    fn exclude(
        &mut self,
        event: &Event,
        series: &EventOccurrences,
        length: IcalDuration,
        warnings: &mut IcalWarnings,
    ) -> Result<(), IcalError> {
        let each = if series.all_day { length.days.clamp(1, MAX_DAYS) as usize } else { 1 };
        self.starts += series.starts.len() * each;
        if self.starts > MAX_STARTS {
            let detail = format!("the events make more than {MAX_STARTS} dates and spans");
            return Err(invalid(Some(event.line), detail, "remove old events, or split it"));
        }
        if series.all_day && length.days > MAX_DAYS {
            warnings.add(
                event.line,
                format!("{} is longer than {MAX_DAYS} days: only the first ones are used", event.label()),
            );
        }
        let zone = Zone::named(&series.zone).ok();
        let mut outside = false;
        for start in &series.starts {
            if series.all_day {
                let days = (*start..*start + each as i64).filter_map(|day| i32::try_from(day).ok());
                let (kept, rest): (Vec<i32>, Vec<i32>) =
                    days.partition(|day| parse_date(&date_text(*day)).is_some());
                for day in &kept {
                    self.name(event, i64::from(*day) * DAY, (i64::from(*day) + 2) * DAY);
                }
                self.dates.extend(kept);
                outside |= rest.iter().any(|day| *day > 0);
                continue;
            }
            let moved = match &zone {
                Some(zone) if length.days > 0 => {
                    zone.first_second(LocalTime(*start + zone.offset_at(*start) + length.days * DAY))
                }
                _ => *start,
            };
            self.name(event, *start, moved + length.seconds);
            self.spans.push((instant((*start).max(0)), instant(moved + length.seconds)));
        }
        if outside {
            warnings.add(event.line, format!("days of {} beyond the year 9999 were left out", event.label()));
        }
        Ok(())
    }

    /// Remembers the title of an occurrence that has not ended.
    fn name(&mut self, event: &Event, start: i64, end: i64) {
        if instant(end) > self.now && !event.title.is_empty() {
            self.titles.entry(instant(start)).or_insert_with(|| event.title.clone());
            if self.titles.len() > MAX_TITLES {
                self.titles.pop_last();
            }
        }
    }
}

fn instant(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1000)
}

/// Returns the period in which rules are expanded. It covers whole years, so that two imports on one day give the same
/// result.
fn window(now: Timestamp) -> (i64, i64) {
    let (year, ..) = LocalTime(now.as_millis().div_euclid(1000)).parts();
    let new_year = |year: i32| Month { year: year.clamp(1970, 9998), month: 1 }.first_day() * DAY;
    (new_year(year.saturating_sub(1)), new_year(year.saturating_add(YEARS_AHEAD + 1)))
}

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
    fn leave_out(&mut self, named: &[IcalTime]) {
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
