//! Groups lines into components: events with the properties that affect their time, and time zones.
//!
//! It does not compute when an event is; `ical::expand` does. Unknown properties that might affect the time become
//! warnings.

use std::collections::BTreeMap;

use super::lines::{Line, lines};
use super::value::shown;
use super::zones::{self, Observance, Zones};
use super::{IcalError, IcalWarnings, invalid};
use crate::primitives::time::Timestamp;

/// The deepest nesting of components. A calendar, an event and an alarm need three levels.
const MAX_DEPTH: usize = 8;
/// The maximum number of events in one text.
const MAX_EVENTS: usize = 20_000;
/// The maximum number of time zones with unknown names that are compared with the tz database. Each takes some
/// milliseconds.
const MAX_OWN_ZONES: usize = 10;
/// The maximum number of characters of an event title in a warning.
const TITLE: usize = 60;

/// Properties of an event that do not affect its time.
const WITHOUT_EFFECT: [&str; 27] = [
    "ATTACH",
    "ATTENDEE",
    "CATEGORIES",
    "CLASS",
    "COLOR",
    "COMMENT",
    "CONFERENCE",
    "CONTACT",
    "CREATED",
    "DESCRIPTION",
    "DTSTAMP",
    "GEO",
    "IMAGE",
    "LAST-MODIFIED",
    "LOCATION",
    "ORGANIZER",
    "PRIORITY",
    "REFRESH-INTERVAL",
    "RELATED-TO",
    "REQUEST-STATUS",
    "RESOURCES",
    "SEQUENCE",
    "SOURCE",
    "STYLED-DESCRIPTION",
    "SUMMARY",
    "UID",
    "URL",
];

/// The content of a text.
#[derive(Debug, Default)]
pub(super) struct Components {
    /// The value of `X-WR-CALNAME` or `NAME`.
    pub(super) name: String,
    pub(super) zones: Zones,
    pub(super) events: Vec<Event>,
}

/// The properties of one `VEVENT`.
#[derive(Debug, Default)]
pub(super) struct Event {
    /// The line of its `BEGIN`.
    pub(super) line: u32,
    pub(super) title: String,
    pub(super) uid: String,
    pub(super) start: Option<Line>,
    pub(super) end: Option<Line>,
    pub(super) duration: Option<Line>,
    pub(super) rules: Vec<Line>,
    pub(super) rdates: Vec<Line>,
    pub(super) exdates: Vec<Line>,
    /// The occurrence that this event replaces. It belongs to the event with the same uid.
    pub(super) recurrence_id: Option<Line>,
    pub(super) cancelled: bool,
    pub(super) free: bool,
    /// Outlook has marked it as an all-day event.
    pub(super) all_day: bool,
}

impl Event {
    /// Returns the name of the event for warnings.
    pub(super) fn label(&self) -> String {
        if self.title.is_empty() { "an event".to_owned() } else { format!("\u{201c}{}\u{201d}", self.title) }
    }
}

/// The state of the parser.
struct Reader<'a> {
    found: Components,
    /// The open components with the lines of their `BEGIN`, outermost first.
    open: Vec<(String, u32)>,
    event: Option<Event>,
    zone: String,
    observances: Vec<Observance>,
    own_zones: usize,
    now: Timestamp,
    /// Ignored components by name, with the line of the first one and their number.
    ignored: BTreeMap<String, (u32, u32)>,
    warnings: &'a mut IcalWarnings,
}

impl Components {
    pub(super) fn read(text: &str, now: Timestamp, warnings: &mut IcalWarnings) -> Result<Self, IcalError> {
        let mut reader = Reader {
            found: Self::default(),
            open: Vec::new(),
            event: None,
            zone: String::new(),
            observances: Vec::new(),
            own_zones: 0,
            now,
            ignored: BTreeMap::new(),
            warnings,
        };
        let mut calendars = 0;
        for line in lines(text) {
            match line {
                Ok(line) => {
                    calendars += usize::from(
                        line.name == "BEGIN" && line.value.trim().eq_ignore_ascii_case("VCALENDAR"),
                    );
                    reader.line(line)?;
                }
                Err(number) if reader.open.is_empty() && calendars == 0 => {
                    return Err(no_calendar(Some(number)));
                }
                Err(number) => reader.warnings.add(number, "this line is not a property and was left out"),
            }
        }
        if let Some((name, line)) = reader.open.last() {
            let detail = format!("the text ends inside the {} that begins in line {line}", shown(name));
            return Err(invalid(Some(*line), detail, "it was cut off: fetch or export it again"));
        }
        if calendars == 0 {
            return Err(no_calendar(None));
        }
        for (name, (line, count)) in std::mem::take(&mut reader.ignored) {
            reader
                .warnings
                .add(line, format!("{count} {} left out: only events exclude anything", shown(&name)));
        }
        Ok(reader.found)
    }
}

fn no_calendar(line: Option<u32>) -> IcalError {
    invalid(
        line,
        "this is not an iCalendar text",
        "an iCalendar text starts with BEGIN:VCALENDAR; use `dates` for a plain list of dates",
    )
}

impl Reader<'_> {
    fn line(&mut self, line: Line) -> Result<(), IcalError> {
        match (line.name.as_str(), self.open.len()) {
            ("BEGIN", _) => self.begin(&line),
            ("END", _) => self.end(&line),
            (_, 0) => Err(no_calendar(Some(line.number))),
            (_, 1) => {
                self.calendar_property(&line);
                Ok(())
            }
            (_, 2) => {
                self.component_property(line);
                Ok(())
            }
            // The rules inside a time zone, and alarms.
            _ => {
                self.observances.last_mut().into_iter().for_each(|observance| observance.add(&line));
                Ok(())
            }
        }
    }

    fn begin(&mut self, line: &Line) -> Result<(), IcalError> {
        let name = line.value.trim().to_ascii_uppercase();
        let depth = self.open.len();
        if depth == 0 && name != "VCALENDAR" {
            return Err(no_calendar(Some(line.number)));
        }
        if depth >= MAX_DEPTH {
            return Err(invalid(
                Some(line.number),
                format!("components nest deeper than {MAX_DEPTH}"),
                "export it again",
            ));
        }
        match name.as_str() {
            "VEVENT" if depth == 1 => {
                if self.found.events.len() >= MAX_EVENTS {
                    let detail = format!("more than {MAX_EVENTS} events");
                    return Err(invalid(Some(line.number), detail, "split it into several calendars"));
                }
                self.event = Some(Event { line: line.number, ..Event::default() });
            }
            "VTIMEZONE" if depth == 1 => self.zone.clear(),
            _ if depth == 1 => self.ignored.entry(name.clone()).or_insert((line.number, 0)).1 += 1,
            "STANDARD" | "DAYLIGHT" => self.observances.push(Observance::default()),
            _ => {}
        }
        self.open.push((name, line.number));
        Ok(())
    }

    fn end(&mut self, line: &Line) -> Result<(), IcalError> {
        let name = line.value.trim().to_ascii_uppercase();
        match self.open.pop() {
            Some((open, _)) if open == name => {}
            Some((open, start_line)) => {
                let detail =
                    format!("END:{} where the {} of line {start_line} is open", shown(&name), shown(&open));
                return Err(invalid(Some(line.number), detail, "it is damaged: fetch or export it again"));
            }
            None => {
                let detail = format!("END:{} where nothing is open", shown(&name));
                return Err(invalid(Some(line.number), detail, "it is damaged: fetch or export it again"));
            }
        }
        if self.open.len() == 1 {
            self.found.events.extend(self.event.take());
            self.end_zone();
        }
        Ok(())
    }

    /// Finds a zone by its rules, if its name is unknown.
    fn end_zone(&mut self) {
        let observances = std::mem::take(&mut self.observances);
        if !observances.is_empty()
            && self.own_zones < MAX_OWN_ZONES
            && self.found.zones.resolve(Some(&self.zone)).is_err()
        {
            self.own_zones += 1;
            if let Some(name) = zones::equivalent_zone(&observances, self.now) {
                self.found.zones.locations.insert(self.zone.clone(), name.to_owned());
            }
        }
    }

    fn calendar_property(&mut self, line: &Line) {
        match line.name.as_str() {
            "X-WR-CALNAME" => self.found.name = line.text(),
            "NAME" if self.found.name.is_empty() => self.found.name = line.text(),
            "X-WR-TIMEZONE" => self.found.zones.floating = Some(line.text()),
            _ => {}
        }
    }

    fn component_property(&mut self, line: Line) {
        if let Some(event) = &mut self.event {
            event_property(event, line, self.warnings);
            return;
        }
        match line.name.as_str() {
            "TZID" => self.zone = line.value.trim().to_owned(),
            "X-LIC-LOCATION" if !self.zone.is_empty() => {
                self.found.zones.locations.insert(self.zone.clone(), line.value.trim().to_owned());
            }
            _ => {}
        }
    }
}

/// Stores a property that affects the time of an event. If a property may occur only once, the first one counts.
fn event_property(event: &mut Event, line: Line, warnings: &mut IcalWarnings) {
    let field = match line.name.as_str() {
        "DTSTART" => &mut event.start,
        "DTEND" => &mut event.end,
        "DURATION" => &mut event.duration,
        "RECURRENCE-ID" => &mut event.recurrence_id,
        "RRULE" => return event.rules.push(line),
        "RDATE" => return event.rdates.push(line),
        "EXDATE" => return event.exdates.push(line),
        "STATUS" => return event.cancelled = line.value.trim().eq_ignore_ascii_case("CANCELLED"),
        "TRANSP" => return event.free = line.value.trim().eq_ignore_ascii_case("TRANSPARENT"),
        "X-MICROSOFT-CDO-ALLDAYEVENT" => {
            return event.all_day = line.value.trim().eq_ignore_ascii_case("TRUE");
        }
        "UID" => return line.value.trim().clone_into(&mut event.uid),
        "SUMMARY" => return event.title = line.text().chars().take(TITLE).collect(),
        name if name.starts_with("X-") || WITHOUT_EFFECT.binary_search(&name).is_ok() => return,
        name => {
            return warnings.add(line.number, format!("{} is not understood and was left out", shown(name)));
        }
    };
    if field.is_some() {
        return warnings.add(line.number, format!("{} occurs twice: the first one is used", line.name));
    }
    *field = Some(line);
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_property_list_is_sorted_for_the_binary_search() {
        assert!(super::WITHOUT_EFFECT.is_sorted());
    }
}
