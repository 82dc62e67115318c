//! Timestamps and durations as whole milliseconds, in the form in which the log stores them.
//!
//! This module does not read a clock. [`crate::recurrence::cron::zone`] handles time zones and RFC 3339.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A point in time: milliseconds since the Unix epoch, UTC, without leap seconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Timestamp(i64);

impl Timestamp {
    pub const EPOCH: Self = Self(0);
    /// Later than every scheduled time. Used as "never" where a timestamp is needed for ordering.
    pub const NEVER: Self = Self(i64::MAX);

    /// Creates a timestamp from milliseconds since the Unix epoch.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Span {
        let distance = self.0.saturating_sub(earlier.0);
        Span(if distance > 0 { distance as u64 } else { 0 })
    }

    /// Returns the timestamp one millisecond later.
    pub const fn next_millis(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the middle of the time from this one to a later one.
    pub fn halfway_to(self, later: Self) -> Self {
        self + Span::from_millis(later.since(self).as_millis() / 2)
    }
}

impl Add<Span> for Timestamp {
    type Output = Self;
    /// Saturates at [`Timestamp::NEVER`].
    fn add(self, span: Span) -> Self {
        Self(self.0.saturating_add_unsigned(span.0))
    }
}

impl Sub<Span> for Timestamp {
    type Output = Self;
    /// Saturates at the lower end of the range.
    fn sub(self, span: Span) -> Self {
        Self(self.0.saturating_sub_unsigned(span.0))
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}ms", self.0)
    }
}

/// A duration in whole milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Span(u64);

impl Span {
    pub const ZERO: Self = Self(0);

    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Creates a duration from seconds; saturates.
    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1000))
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }
}

impl From<Duration> for Span {
    /// Rounds down to milliseconds; saturates.
    fn from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
}

impl From<Span> for Duration {
    fn from(span: Span) -> Self {
        Self::from_millis(span.0)
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}ms", self.0)
    }
}

/// The error for a text that is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseSpanError;

impl std::str::FromStr for Span {
    type Err = ParseSpanError;

    /// Parses texts such as `"90s"` and `"1h30m"`. The units are `d`, `h`, `m`, `s` and `ms`, largest first,
    /// each at most once. Fractions such as `"1.5s"` are errors.
    fn from_str(text: &str) -> Result<Self, ParseSpanError> {
        const UNITS: [(&str, u64); 5] =
            [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
        let mut rest = text;
        let mut total: u64 = 0;
        let mut units = UNITS.iter();
        if rest.is_empty() {
            return Err(ParseSpanError);
        }
        while !rest.is_empty() {
            let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let number: u64 = rest[..digits].parse().map_err(|_| ParseSpanError)?;
            rest = &rest[digits..];
            let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
            let (_, size) =
                units.by_ref().find(|(name, _)| *name == &rest[..letters]).ok_or(ParseSpanError)?;
            rest = &rest[letters..];
            total =
                number.checked_mul(*size).and_then(|part| total.checked_add(part)).ok_or(ParseSpanError)?;
        }
        Ok(Self(total))
    }
}

impl fmt::Display for Span {
    /// Writes the shortest text that `Span::from_str` parses to the same duration.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return out.write_str("0s");
        }
        let mut rest = self.0;
        for (name, size) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)] {
            if rest >= size {
                write!(out, "{}{name}", rest / size)?;
                rest %= size;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_parsed_and_printed_with_units() {
        for (text, millis, shown) in [
            ("90s", 90_000, "1m30s"),
            ("1h30m", 5_400_000, "1h30m"),
            ("0s", 0, "0s"),
            ("250ms", 250, "250ms"),
            ("2d", 172_800_000, "2d"),
            ("1m5ms", 60_005, "1m5ms"),
        ] {
            let span: Span = text.parse().expect(text);
            assert_eq!((span.as_millis(), span.to_string()), (millis, shown.to_owned()), "{text}");
        }
        for text in ["", "5", "s", "1.5s", "-1s", "1s1m", "1s 1ms", "1x", "99999999999999999999s", "1m1m"] {
            assert!(text.parse::<Span>().is_err(), "{text}");
        }
    }

    #[test]
    fn arithmetic_saturates_instead_of_wrapping() {
        assert_eq!(Timestamp::NEVER + Span::from_secs(1), Timestamp::NEVER);
        assert_eq!(Timestamp::from_millis(5).since(Timestamp::from_millis(9)), Span::ZERO);
    }
}
