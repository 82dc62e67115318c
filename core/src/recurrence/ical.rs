//! Imports iCalendar texts (RFC 5545) as calendars of exclusions.
//!
//! ```text
//! text ── lines (unfolded) ── component ──▶ events ── expand (rrule, cron::zone) ──▶ Calendar, and warnings for the rest
//! ```
//!
//! - An all-day event excludes its local dates, even if it is marked as free. Holiday calendars mark their events so.
//! - A timed event excludes its time span, unless it is cancelled or marked as free (`TRANSPARENT`).
//! - Rules are expanded from the year before `now` to the end of the tenth year after it. A warning names the limits.
//! - Each part that is not supported becomes a warning with its line.
//! - A text that is cut off or wrongly nested is rejected as a whole. Half a list of holidays is worse than none.
//!
//! The line reader is our own, because it only has to unfold lines and split `NAME;PARAM=x:value`. The existing crates
//! (ical, icalendar, calcard) support every property of the standard, drop the line numbers that warnings need, or
//! depend on chrono-tz.
//!
//! `apply` never calls this module, because it needs the tz data.

mod component;
mod expand;
mod lines;
mod rule;
mod value;
mod zones;

use std::fmt;

use super::calendar::{Calendar, CalendarError, MAX_DESCRIPTION};
use crate::primitives::format::Since;
use crate::primitives::time::Timestamp;
use component::Components;
use expand::Expansion;

pub use expand::{Titles, YEARS_AHEAD};
pub use lines::decode;

/// The longest accepted text, in bytes.
pub const MAX_TEXT: usize = 1024 * 1024;

/// The maximum number of warnings that are kept. One more gives the number of the others.
pub const MAX_WARNINGS: usize = 200;

/// Converts a text into a calendar, with warnings about the parts that were not used, and the titles of the next
/// events.
///
/// The calendar has no time zone. Its dates apply in the zone of each schedule that uses it, or else in `X-WR-TIMEZONE`.
/// Fails if the text is not iCalendar, is cut off or wrongly nested, or has more entries than a calendar can hold.
pub fn read(text: &str, now: Timestamp) -> Result<(Calendar, Vec<IcalWarning>, Titles), IcalError> {
    if text.len() > MAX_TEXT {
        return Err(invalid(
            None,
            format!("the text is longer than {MAX_TEXT} bytes"),
            "split it into several calendars",
        ));
    }
    let mut warnings = IcalWarnings::default();
    let components = Components::read(text, now, &mut warnings)?;
    let mut expansion = Expansion::new(&components, now);
    for event in &components.events {
        expansion.add(event, &mut warnings)?;
    }
    let (calendar, titles) = expansion.finish(&mut warnings);
    let zone = components.zones.resolve(None).ok().filter(|zone| !zone.ends_with("UTC"));
    let (description, fallback_zone) = (shortened(&components.name).into(), Since(zone.map(Into::into)));
    let calendar = Calendar { description, fallback_zone, ..calendar };
    if calendar.dates.is_empty() && calendar.spans.is_empty() {
        warnings.add(0, "nothing is excluded: no event was used");
    }
    calendar.check().map_err(calendar_error)?;
    Ok((calendar, warnings.finish(), titles))
}

fn calendar_error(error: CalendarError) -> IcalError {
    invalid(None, format!("the calendar would have {error}"), "remove old events, or split it")
}

/// Shortens a name to the limit of a calendar description.
fn shortened(name: &str) -> &str {
    let end = (0..=MAX_DESCRIPTION.min(name.len())).rev().find(|end| name.is_char_boundary(*end));
    &name[..end.unwrap_or(0)]
}

/// A warning about a part of the text that was left out or changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IcalWarning {
    /// The line of the text, from 1. It is 0 if the warning is about the whole text.
    pub line: u32,
    /// What was left out or changed, lower case, without a full stop.
    pub message: String,
}

/// Why a text was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IcalError {
    /// The line with the error, from 1, if there is one.
    pub line: Option<u32>,
    /// The error, in lower case, without a full stop.
    pub detail: String,
    /// What to do instead.
    pub hint: String,
}

impl fmt::Display for IcalError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.detail)
    }
}

impl std::error::Error for IcalError {}

fn invalid(line: Option<u32>, detail: impl Into<String>, hint: &str) -> IcalError {
    IcalError { line, detail: detail.into(), hint: hint.to_owned() }
}

/// Collects warnings. Keeps the first [`MAX_WARNINGS`] and counts the others.
#[derive(Debug, Default)]
struct IcalWarnings {
    kept: Vec<IcalWarning>,
    more: usize,
}

impl IcalWarnings {
    fn add(&mut self, line: u32, message: impl Into<String>) {
        if self.kept.len() < MAX_WARNINGS {
            self.kept.push(IcalWarning { line, message: message.into() });
        } else {
            self.more += 1;
        }
    }

    fn finish(mut self) -> Vec<IcalWarning> {
        self.kept.sort_by_key(|warning| warning.line);
        if self.more > 0 {
            self.kept.push(IcalWarning { line: 0, message: format!("and {} more warnings", self.more) });
        }
        self.kept
    }
}
