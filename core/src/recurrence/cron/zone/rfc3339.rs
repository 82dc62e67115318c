//! Parses and prints timestamps as RFC 3339.
//!
//! It does not use jiff, because every `Timestamp` must have a text and jiff ends in year 9999. jiff also accepts texts
//! that RFC 3339 does not allow.

use crate::primitives::time::Timestamp;
use crate::recurrence::cron::wall::{LocalTime, Month};

/// Returns a timestamp as RFC 3339 in UTC, such as `2026-12-01T02:30:00Z`. Milliseconds appear only if they are not
/// zero.
///
/// RFC 3339 has no text for years outside 0 to 9999. They get a sign and at least six digits, as in ISO 8601.
pub fn timestamp_text(at: Timestamp) -> String {
    let mut text = wall_text(at.as_millis());
    text.push('Z');
    text
}

/// Returns the local time at an offset in seconds, followed by the offset.
///
/// RFC 3339 allows only whole minutes, but offsets before about 1930 have seconds. The seconds are removed from both
/// the offset and the local time, so that the text still means the same time.
pub(super) fn text_with_offset(at: Timestamp, offset: i64) -> String {
    let minutes = offset / 60;
    let text = wall_text(at.as_millis().saturating_add(minutes * 60_000));
    let sign = if minutes < 0 { '-' } else { '+' };
    format!("{text}{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)
}

/// Returns date and time for milliseconds since the epoch. Does not use `format!`, which took 2 % of the CPU time when
/// schedules were created.
fn wall_text(millis: i64) -> String {
    let (year, month, day, hour, minute, second) = LocalTime(millis.div_euclid(1000)).parts();
    let mut text = String::with_capacity("2026-12-01T02:30:00.000+00:00".len());
    match u32::try_from(year) {
        Ok(year @ 0..=9999) => push_digits(&mut text, year, 4),
        _ => text.push_str(&format!("{year:+07}")),
    }
    for (separator, part) in [('-', month), ('-', day), ('T', hour), (':', minute), (':', second)] {
        text.push(separator);
        push_digits(&mut text, part, 2);
    }
    if let Ok(fraction @ 1..) = u32::try_from(millis.rem_euclid(1000)) {
        text.push('.');
        push_digits(&mut text, fraction, 3);
    }
    text
}

/// Appends a number with `width` digits.
fn push_digits(text: &mut String, number: u32, width: u32) {
    let digits = (0..width).rev().map(|index| number / 10_u32.pow(index) % 10);
    text.extend(digits.filter_map(|digit| char::from_digit(digit, 10)));
}

/// Parses an RFC 3339 text with any offset. Returns `None` if it is not valid.
///
/// Fractions below a millisecond are dropped. A leap second (`:60`) is not valid, because a `Timestamp` cannot hold
/// one.
pub fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let bytes = text.as_bytes();
    let (date, rest) = bytes.split_at_checked(10)?;
    let (separator, rest) = rest.split_first()?;
    let (clock, rest) = rest.split_at_checked(8)?;
    if date[4] != b'-' || date[7] != b'-' || clock[2] != b':' || clock[5] != b':' {
        return None;
    }
    if !matches!(separator, b'T' | b't' | b' ') {
        return None;
    }
    let day = day_number(number(&date[..4])?, number(&date[5..7])?, number(&date[8..])?)?;
    let second = second_of_day(number(&clock[..2])?, number(&clock[3..5])?, number(&clock[6..])?)?;
    let (millis, rest) = fraction(rest)?;
    let local = LocalTime::at(day, second).0;
    Some(Timestamp::from_millis((local - offset_seconds(rest)?) * 1000 + millis))
}

/// Returns the day (since 1970-01-01) of a date, or `None` if the date does not exist.
pub(crate) fn day_number(year: u32, month: u32, day: u32) -> Option<i64> {
    if !(1..=12).contains(&month) {
        return None;
    }
    let month = Month { year: i32::try_from(year).ok()?, month };
    (1..=month.len()).contains(&day).then(|| month.first_day() + i64::from(day) - 1)
}

fn second_of_day(hour: u32, minute: u32, second: u32) -> Option<u32> {
    (hour < 24 && minute < 60 && second < 60).then_some(hour * 3600 + minute * 60 + second)
}

/// Returns the milliseconds of a fraction such as `.123456`, and the rest of the text.
fn fraction(rest: &[u8]) -> Option<(i64, &[u8])> {
    let Some((b'.', rest)) = rest.split_first() else { return Some((0, rest)) };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if digits == 0 {
        return None;
    }
    let millis = (0..3).fold(0, |millis, index| {
        millis * 10 + if index < digits { i64::from(rest[index] - b'0') } else { 0 }
    });
    Some((millis, &rest[digits..]))
}

/// Returns the seconds of an offset such as `Z` or `+02:00`. Nothing may follow it.
fn offset_seconds(rest: &[u8]) -> Option<i64> {
    match rest {
        b"Z" | b"z" => Some(0),
        [sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            let seconds = i64::from(second_of_day(number(&[*h1, *h2])?, number(&[*m1, *m2])?, 0)?);
            Some(if *sign == b'-' { -seconds } else { seconds })
        }
        _ => None,
    }
}

/// Parses a number that has only digits.
fn number(digits: &[u8]) -> Option<u32> {
    digits
        .iter()
        .try_fold(0_u32, |number, byte| byte.is_ascii_digit().then(|| number * 10 + u32::from(byte - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_parsed_with_any_offset_and_printed_in_utc() {
        for (text, printed) in [
            ("2026-12-01T02:30:00Z", "2026-12-01T02:30:00Z"),
            ("2026-12-01t02:30:00z", "2026-12-01T02:30:00Z"),
            ("2026-12-01 02:30:00+05:30", "2026-11-30T21:00:00Z"),
            ("2026-03-29T03:00:00+02:00", "2026-03-29T01:00:00Z"),
            ("1969-12-31T23:59:59.5-00:00", "1969-12-31T23:59:59.500Z"),
            ("2026-12-01T02:30:00.1239Z", "2026-12-01T02:30:00.123Z"),
            ("2024-02-29T00:00:00.007Z", "2024-02-29T00:00:00.007Z"),
            ("0000-01-01T00:00:00Z", "0000-01-01T00:00:00Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
        ] {
            let at = parse_timestamp(text).expect(text);
            assert_eq!(timestamp_text(at), printed);
            assert_eq!(parse_timestamp(printed), Some(at));
        }
    }

    #[test]
    fn timestamps_that_rfc_3339_does_not_allow_are_rejected() {
        for text in [
            "",
            "2026-12-01",
            "2026-12-01T02:30:00",
            "2026-12-01T02:30Z",
            "2026-12-01T02:30:00+02",
            "2026-12-01T02:30:00+0200",
            "2026-12-01T02:30:00+24:00",
            "2026-12-01T24:00:00Z",
            "2026-12-01T23:59:60Z",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-00-01T00:00:00Z",
            "2026-12-01T02:30:00.Z",
            "2026-12-01T02:30:00Z ",
            "2026-12-01T02:30:00Z[Europe/Berlin]",
            "+02026-12-01T02:30:00Z",
            "2026-1é-01T02:30:00Z",
            "2026-12-01T02:30:0é",
        ] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }

    #[test]
    fn every_timestamp_has_a_text() {
        for (millis, text) in [
            (i64::MAX, "+292278994-08-17T07:12:55.807Z"),
            (i64::MIN, "-292275055-05-16T16:47:04.192Z"),
            (253_402_300_800_000, "+010000-01-01T00:00:00Z"),
            (0, "1970-01-01T00:00:00Z"),
        ] {
            assert_eq!(timestamp_text(Timestamp::from_millis(millis)), text);
        }
    }

    #[test]
    fn an_offset_with_seconds_still_names_the_same_instant() {
        // The offset of Berlin was +00:53:28 before 1893.
        let at = parse_timestamp("1890-01-01T00:00:00Z").expect("an RFC 3339 time");
        let text = text_with_offset(at, 3208);
        assert_eq!(text, "1890-01-01T00:53:00+00:53");
        assert_eq!(parse_timestamp(&text), Some(at));
    }
}
