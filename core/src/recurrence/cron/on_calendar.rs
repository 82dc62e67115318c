//! Converts the calendar events of systemd timers (`OnCalendar=`, systemd.time(7)) to cron patterns.

use super::zone::known_zone;

const WEEKDAYS: [&str; 7] = ["MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY", "SUNDAY"];
const SHORTHANDS: [(&str, &str); 9] = [
    ("minutely", "* * * * *"),
    ("hourly", "0 * * * *"),
    ("daily", "0 0 * * *"),
    ("weekly", "0 0 * * MON"),
    ("monthly", "0 0 1 * *"),
    ("quarterly", "0 0 1 1,4,7,10 *"),
    ("semiannually", "0 0 1 1,7 *"),
    ("yearly", "0 0 1 1 *"),
    ("annually", "0 0 1 1 *"),
];
const UNKNOWN: &str = "it is not a calendar event such as `Mon..Fri *-*-* 09:00`";

/// A calendar event as a cron pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnCalendar {
    /// The pattern. It has a field for seconds only if it needs one.
    pub pattern: String,
    /// The time zone, if the event names one.
    pub time_zone: Option<String>,
}

impl OnCalendar {
    /// Converts a calendar event.
    /// The error says why no cron pattern has the same meaning.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut words: Vec<&str> = text.split_whitespace().collect();
        let time_zone = words.pop_if(|last| known_zone(last)).map(str::to_owned);
        let shorthand = SHORTHANDS.iter().find(|(name, _)| words.concat().eq_ignore_ascii_case(name));
        let pattern = shorthand.map_or_else(|| pattern(words), |(_, pattern)| Ok((*pattern).to_owned()))?;
        Ok(Self { pattern, time_zone })
    }
}

/// Converts `[weekdays] [date] [time]`.
fn pattern(mut words: Vec<&str>) -> Result<String, &'static str> {
    if words.is_empty() {
        return Err(UNKNOWN);
    }
    let time = words.pop_if(|last| last.contains(':')).unwrap_or("0:0");
    let date = words.pop_if(|last| !last.starts_with(char::is_alphabetic)).unwrap_or("*-*");
    let weekdays = words.pop().map(weekdays).map(|weekdays| weekdays.ok_or(UNKNOWN)).transpose()?;
    let (days, weekdays) = days(date, weekdays)?;
    let (hour, minute, second) = match (&words[..], &time.split(':').collect::<Vec<_>>()[..]) {
        ([], [hour, minute]) => (*hour, *minute, "0"),
        ([], [hour, minute, second]) => (*hour, *minute, *second),
        _ => return Err(UNKNOWN),
    };
    let pattern = format!("{} {} {days} {weekdays}", field(minute, 0, 59)?, field(hour, 0, 23)?);
    Ok(match field(second, 0, 59)?.as_str() {
        "0" => pattern,
        seconds => format!("{seconds} {pattern}"),
    })
}

/// Returns the fields for the day and month, and that for the weekday. In systemd, a day must match both.
fn days(date: &str, weekdays: Option<String>) -> Result<(String, String), &'static str> {
    let (months, day) = date.rsplit_once(['-', '~']).ok_or(UNKNOWN)?;
    let month = match months.split_once('-') {
        None => months,
        Some(("*", month)) => month,
        Some(_) => return Err("a pattern has no year"),
    };
    let month = field(month, 1, 12)?;
    let day = match (date.contains('~'), day.trim_start_matches('0'), &weekdays) {
        (false, ..) => field(day, 1, 31)?,
        (true, "1", _) => "L".to_owned(),
        (true, "7/1", Some(weekday)) if weekday.len() == 3 => {
            return Ok((format!("* {month}"), format!("{weekday}L")));
        }
        (true, ..) => return Err("a pattern has only the last day of a month, and the last of a weekday"),
    };
    let both = if day.starts_with('*') { "" } else { "+" };
    Ok((
        format!("{day} {month}"),
        weekdays.map_or_else(|| "*".to_owned(), |weekdays| format!("{both}{weekdays}")),
    ))
}

fn weekdays(word: &str) -> Option<String> {
    let name = |name: &str| {
        let mut names = WEEKDAYS.iter().map(|whole| (*whole, &whole[..3]));
        Some(
            names
                .find(|(whole, short)| name.eq_ignore_ascii_case(whole) || name.eq_ignore_ascii_case(short))?
                .1,
        )
    };
    let item = |item: &str| Some(item.split('-').map(name).collect::<Option<Vec<_>>>()?.join("-"));
    let items =
        word.trim_end_matches(',').replace("..", "-").split(',').map(item).collect::<Option<Vec<_>>>()?;
    Some(items.join(","))
}

/// Converts a list of values, ranges and repetitions.
fn field(text: &str, first: u32, last: u32) -> Result<String, &'static str> {
    let number = |text: &str| text.parse::<u32>().map_err(|_| UNKNOWN);
    let item = |item: &str| -> Result<String, &'static str> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (from, to) = match range.split_once("..") {
            _ if range == "*" => (first, last),
            Some((from, to)) => (number(from)?, number(to)?),
            None => (number(range)?, if range == item { number(range)? } else { last }),
        };
        // `*` at the start of a list would count for all of it.
        let is_whole = (from, to) == (first, last) && item == text;
        Ok(match number(step)? {
            step if from <= to && step > to - from => from.to_string(),
            1 if is_whole => "*".to_owned(),
            1 => format!("{from}-{to}"),
            step if is_whole && (last - first + 1).is_multiple_of(step) && first == 0 => format!("*/{step}"),
            step => format!("{from}-{to}/{step}"),
        })
    };
    Ok(text.split(',').map(item).collect::<Result<Vec<_>, _>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calendar_events_become_patterns() {
        for (event, pattern) in [
            ("weekly", "0 0 * * MON"),
            ("*:0/15", "*/15 * * * *"),
            ("*-*-* 6,18:00", "0 6,18 * * *"),
            ("Sat,sunday 02:30:15", "15 30 2 * * SAT,SUN"),
            ("Mon *-*-01..07 8..18/2:5/20", "5-59/20 8-18/2 1-7 * +MON"),
            ("*-02~01", "0 0 L 2 *"),
            ("Fri *-*~07/1 18:00", "0 18 * * FRIL"),
            ("12-24", "0 0 24 12 *"),
        ] {
            assert_eq!(
                OnCalendar::parse(event).map(|found| found.pattern).as_deref(),
                Ok(pattern),
                "{event}"
            );
        }
        for event in ["", "UTC", "2030-01-01", "*-*~03", "Mo 1:00", "1:2:3:4", "a b c d", "1:0:0.5", "*/5"] {
            assert!(OnCalendar::parse(event).is_err(), "{event}");
        }
    }
}
