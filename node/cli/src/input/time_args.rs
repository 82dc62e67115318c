//! Parses times on the command line: `08:07`, `-1h`, `tomorrow`, `2026-12-24`, or RFC 3339.
//!
//! Times without an offset are in the time zone of the terminal, but a date alone is in that of the schedule, if the command
//! names one. clap calls a parser with the text alone, so the clock of the command is a variable of its thread.

use std::cell::{Cell, RefCell};

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;

use crate::terminal::local_time::{DAY, at_wall_clock, wall_clock};

thread_local! {
    /// The current time and the time zone of the terminal.
    static CLOCK: RefCell<(Timestamp, String)> = const { RefCell::new((Timestamp::EPOCH, String::new())) };
    /// The time zone of dates, if it is not that of the terminal.
    static DATE_ZONE: RefCell<Option<String>> = const { RefCell::new(None) };
    static HAS_READ_DATE: Cell<bool> = const { Cell::new(false) };
}

/// Sets the current time and the time zone for the parsers on this thread.
pub(crate) fn set_clock(now: Timestamp, zone: &str) {
    CLOCK.set((now, zone.to_owned()));
    DATE_ZONE.set(None);
    HAS_READ_DATE.set(false);
}

/// Sets the time zone of the dates that have no time.
pub(crate) fn set_date_zone(zone: String) {
    DATE_ZONE.set(Some(zone));
}

/// Returns true if a parser has read such a date since the clock was set.
pub(crate) fn has_read_date() -> bool {
    HAS_READ_DATE.get()
}

/// The day of a time without a date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Nearest {
    /// The last time that a clock showed it.
    Past,
    /// The next time that a clock shows it.
    Future,
}

/// Parses a time that is usually in the future. `08:07` is the next one.
pub(crate) fn timestamp(text: &str) -> Result<Timestamp, String> {
    parse_with_clock(text, Nearest::Future)
}

/// Parses a time that is usually in the past. `08:07` is the last one.
pub(crate) fn past_time(text: &str) -> Result<Timestamp, String> {
    parse_with_clock(text, Nearest::Past)
}

/// Like [`timestamp`], for the exclusive end of a range. A date includes its day.
pub(crate) fn exclusive_end(text: &str) -> Result<Timestamp, String> {
    after_day(text).map_or_else(|| timestamp(text), Ok)
}

/// Like [`past_time`], for the exclusive end of a range. A date includes its day.
pub(crate) fn past_exclusive_end(text: &str) -> Result<Timestamp, String> {
    after_day(text).map_or_else(|| past_time(text), Ok)
}

/// Like [`timestamp`], for an inclusive end. A date includes its day.
pub(crate) fn inclusive_end(text: &str) -> Result<Timestamp, String> {
    after_day(text).map_or_else(|| timestamp(text), |next| Ok(next - Span::from_millis(1)))
}

/// If a text names a day, returns the start of the next one.
fn after_day(text: &str) -> Option<Timestamp> {
    let text = text.trim();
    let (now, zone) = clock_for(text);
    // Not every day has 24 hours.
    at_wall_clock((day_of(text, now, &zone)? + 1) * DAY, &zone)
}

/// Returns the current time, and the time zone of a text.
fn clock_for(text: &str) -> (Timestamp, String) {
    let (now, zone) = CLOCK.with_borrow(Clone::clone);
    let is_date = date(text).is_some();
    HAS_READ_DATE.set(is_date || has_read_date());
    (now, DATE_ZONE.with_borrow(|own| own.clone().filter(|_| is_date)).unwrap_or(zone))
}

/// Returns the exclusive start of a range, as the API expects it. `--from` includes its time.
pub(crate) fn exclusive_start(from: Timestamp) -> Timestamp {
    from - Span::from_millis(1)
}

/// A valid time whose day depends on other arguments if it has no date.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TimeText {
    text: String,
    last: Timestamp,
}

impl TimeText {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        past_time(text).map(|last| Self { text: text.trim().to_owned(), last })
    }

    /// Returns the time. `08:07` is the last one.
    pub(crate) const fn last(&self) -> Timestamp {
        self.last
    }

    /// Returns the inclusive end of a range in the past. A date includes its day, so it sets no end until that is over.
    pub(crate) fn past_end(&self, now: Timestamp) -> Option<Timestamp> {
        after_day(&self.text)
            .map_or(Some(self.last), |next| (next <= now).then(|| next - Span::from_millis(1)))
    }

    /// Like [`Self::next_from`], for the exclusive end of a range. A date includes its day.
    pub(crate) fn end_from(&self, start: Timestamp) -> Timestamp {
        after_day(&self.text).unwrap_or_else(|| self.next_from(start))
    }

    /// Returns the time. `08:07` is the next one, and a time without an offset is in `zone`, or else the terminal's.
    pub(crate) fn next_in(&self, zone: Option<&str>) -> Timestamp {
        let (now, own) = clock_for(&self.text);
        parse(&self.text, Nearest::Future, now, zone.unwrap_or(&own)).unwrap_or(self.last)
    }

    /// Returns the time. `08:07` is the first one from `start` on.
    pub(crate) fn next_from(&self, start: Timestamp) -> Timestamp {
        let has_no_date = self.text.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
        let next = CLOCK.with_borrow(|(_, zone)| local(&self.text, Nearest::Future, start, zone));
        next.filter(|_| has_no_date).unwrap_or(self.last)
    }
}

fn parse_with_clock(text: &str, nearest: Nearest) -> Result<Timestamp, String> {
    let (now, zone) = clock_for(text.trim());
    parse(text.trim(), nearest, now, &zone).ok_or_else(|| {
        "use a time such as 08:07, -1h, +30m, now, tomorrow, 2026-12-24, '2026-12-24 08:07' or \
         2026-12-24T08:07:00+01:00"
            .to_owned()
    })
}

fn parse(text: &str, nearest: Nearest, now: Timestamp, zone: &str) -> Option<Timestamp> {
    let span = |text: &str| text.parse::<Span>().ok();
    match text.as_bytes().first()? {
        b'-' => return span(&text[1..]).map(|ago| now - ago),
        b'+' => return span(&text[1..]).map(|ahead| now + ahead),
        _ if text == "now" => return Some(now),
        _ => {}
    }
    with_offset(text).or_else(|| local(text, nearest, now, zone))
}

/// Parses RFC 3339. The seconds can be left out.
fn with_offset(text: &str) -> Option<Timestamp> {
    parse_timestamp(text).or_else(|| {
        let (minute, offset) = text.split_at_checked(16)?;
        parse_timestamp(&format!("{minute}:00{offset}"))
    })
}

/// Parses a date such as `2026-12-24`, and returns the number of days since 1970.
fn date(text: &str) -> Option<i64> {
    Some(parse_timestamp(&format!("{text}T00:00:00Z"))?.as_millis().div_euclid(DAY))
}

/// Like [`date`], and also parses `today`, `tomorrow` and `yesterday`.
fn day_of(text: &str, now: Timestamp, zone: &str) -> Option<i64> {
    let today = wall_clock(now, zone)?.div_euclid(DAY);
    match text {
        "today" => Some(today),
        "tomorrow" => Some(today + 1),
        "yesterday" => Some(today - 1),
        _ => date(text),
    }
}

/// Parses a local date, a local time, or both.
fn local(text: &str, nearest: Nearest, now: Timestamp, zone: &str) -> Option<Timestamp> {
    let (date, time) = match text.split_once([' ', 'T']) {
        Some((date, time)) => (Some(date), time),
        None if text.contains(':') => (None, text),
        None => (Some(text), "00:00"),
    };
    let day = day_of(date.unwrap_or("today"), now, zone)?;
    // `8:07` is `08:07:00`.
    let seconds = if time.matches(':').count() == 1 { ":00" } else { "" };
    let time = parse_timestamp(&format!("1970-01-01T{time:0>5}{seconds}Z"))?.as_millis();
    let at = |day: i64| at_wall_clock(day * DAY + time, zone);
    match (date, nearest, at(day)?) {
        (None, Nearest::Past, found) if found > now => at(day - 1),
        (None, Nearest::Future, found) if found < now => at(day + 1),
        (_, _, found) => Some(found),
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::recurrence::cron::timestamp_text;

    use super::*;

    /// Parses a text in Berlin on 2026-12-01 at 09:00:30.
    fn in_berlin(text: &str, nearest: Nearest) -> Option<String> {
        let now = parse_timestamp("2026-12-01T08:00:30Z");
        parse(text, nearest, now?, "Europe/Berlin").map(timestamp_text)
    }

    #[test]
    fn times_are_local_unless_they_have_an_offset() {
        for (text, at) in [
            ("now", "2026-12-01T08:00:30Z"),
            ("-1h", "2026-12-01T07:00:30Z"),
            ("+1d30m", "2026-12-02T08:30:30Z"),
            ("today", "2026-11-30T23:00:00Z"),
            ("tomorrow", "2026-12-01T23:00:00Z"),
            ("yesterday 8:07", "2026-11-30T07:07:00Z"),
            ("2026-07-01", "2026-06-30T22:00:00Z"),
            ("2026-12-24 08:07", "2026-12-24T07:07:00Z"),
            ("2026-12-24T08:07:09", "2026-12-24T07:07:09Z"),
            ("2026-12-24T08:07Z", "2026-12-24T08:07:00Z"),
            ("2026-12-24 08:07:00-05:00", "2026-12-24T13:07:00Z"),
        ] {
            for nearest in [Nearest::Past, Nearest::Future] {
                assert_eq!(in_berlin(text, nearest).as_deref(), Some(at), "{text}");
            }
        }
    }

    #[test]
    fn a_time_without_a_date_is_the_nearest_in_the_direction_of_the_flag() {
        for (text, past, future) in [
            ("08:07", "2026-12-01T07:07:00Z", "2026-12-02T07:07:00Z"),
            ("09:00:30", "2026-12-01T08:00:30Z", "2026-12-01T08:00:30Z"),
            ("23:30", "2026-11-30T22:30:00Z", "2026-12-01T22:30:00Z"),
        ] {
            assert_eq!(in_berlin(text, Nearest::Past).as_deref(), Some(past), "{text}");
            assert_eq!(in_berlin(text, Nearest::Future).as_deref(), Some(future), "{text}");
        }
    }

    #[test]
    fn a_date_as_an_end_includes_its_day_in_the_zone_of_the_schedule() {
        let now = parse_timestamp("2027-03-29T08:00:00Z").expect("a time");
        let text = |at: Result<Timestamp, String>| timestamp_text(at.expect("a time"));
        set_clock(now, "Asia/Tokyo");
        assert_eq!(text(past_exclusive_end("yesterday")), "2027-03-28T15:00:00Z");
        assert_eq!(text(exclusive_end("2027-03-28 08:00")), "2027-03-27T23:00:00Z");
        assert!(!has_read_date());
        set_date_zone("Europe/Berlin".to_owned());
        // That day has 23 hours.
        assert_eq!(text(timestamp("2027-03-28")), "2027-03-27T23:00:00Z");
        assert_eq!(text(inclusive_end("2027-03-28")), "2027-03-28T21:59:59.999Z");
        assert_eq!(text(inclusive_end("2027-03-28 08:00")), "2027-03-27T23:00:00Z");
        let past_end = |text| TimeText::parse(text).expect("a time").past_end(now).map(timestamp_text);
        assert_eq!(
            [past_end("2027-03-28"), past_end("2027-03-29")],
            [Some("2027-03-28T21:59:59.999Z".into()), None]
        );
        assert!(has_read_date());
    }

    #[test]
    fn other_texts_are_rejected() {
        for text in [
            "",
            "-",
            "+x",
            "someday",
            "8",
            "25:00",
            "08:60",
            "2026-02-30",
            "2026-12-24 ",
            "24.12.2026",
            "08:07+01:00",
            "2026-12-24T08:07:00+1",
            "-1h é",
            "é",
        ] {
            assert_eq!(in_berlin(text, Nearest::Past), None, "{text:?}");
        }
    }
}
