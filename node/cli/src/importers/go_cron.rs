//! Parses schedules of `robfig/cron` 3, the Go library that Kubernetes and Dkron use.
//!
//! Its syntax differs in three ways, and the text is rewritten to keep its meaning:
//! - `?` is `*` in every field.
//! - `5/10` runs from 5 to the end of the field.
//! - `*/2` restricts a day field.
//!
//! Differences that cannot be rewritten are reported: daylight saving, and the start of intervals.

use campanile_api::spec::Spec;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, CronSpec, DstClass, known_zone};

/// Units in nanoseconds. There are two Unicode characters for `µ`.
const UNITS: [(&str, u128); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];
/// Maximum number of decimal places that are used. More cannot change the result by a millisecond.
const DIGITS: usize = 9;

/// Options for parsing a text.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect<'a> {
    /// Name of the scheduler, for messages.
    pub(super) scheduler: &'a str,
    /// True if there is a field for seconds before the other five.
    pub(super) seconds: bool,
    /// Time zone of texts that have none.
    pub(super) time_zone: &'a str,
    /// Current time, for warnings about the next year.
    pub(super) now: Timestamp,
}

/// A converted schedule and notes about it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConvertedSpec {
    pub(super) spec: Spec,
    /// Notes, each with a detail and a hint.
    pub(super) advice: Vec<(String, String)>,
    /// True if the text contains a time zone.
    pub(super) names_zone: bool,
}

/// Describes why a text cannot be converted: a detail and a hint.
pub(super) type CronError = (String, String);

pub(super) fn read(text: &str, dialect: &Dialect<'_>) -> Result<ConvertedSpec, CronError> {
    let (zone, rest) = split_zone(text.trim())?;
    let time_zone = zone.unwrap_or(dialect.time_zone);
    if !known_zone(time_zone) {
        return Err((
            format!("{time_zone:?} is not a time zone"),
            "use an IANA name such as Europe/Berlin".into(),
        ));
    }
    if let Some(length) = rest.strip_prefix("@every ") {
        return every(length.trim(), dialect, zone.is_some());
    }
    let written = if rest.starts_with('@') { rest.to_owned() } else { rewrite(rest, dialect)? };
    let cron = parse(&written, time_zone)?;
    let mut advice = Vec::new();
    if written != rest.split_whitespace().collect::<Vec<_>>().join(" ") {
        advice
            .push((format!("{rest:?} is written as {written:?}, which has the same meaning"), String::new()));
    }
    advice.extend(warnings(&cron, dialect));
    Ok(ConvertedSpec { spec: Spec::cron(&written, time_zone), advice, names_zone: zone.is_some() })
}

/// Splits `CRON_TZ=Zone` from the rest.
fn split_zone(text: &str) -> Result<(Option<&str>, &str), CronError> {
    let Some(after) = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ=")) else {
        return Ok((None, text));
    };
    match after.split_once(char::is_whitespace) {
        Some((zone, rest)) => Ok((Some(zone), rest.trim())),
        None => Err(("a time zone and nothing after it".into(), "add the time fields after it".into())),
    }
}

fn every(length: &str, dialect: &Dialect<'_>, names_zone: bool) -> Result<ConvertedSpec, CronError> {
    let Some(exact) = duration(length) else {
        return Err((
            format!("{length:?} is not a duration"),
            "use a duration such as 90s, 15m or 1h30m".into(),
        ));
    };
    // `robfig/cron` rounds down to whole seconds, with a minimum of one.
    let every = Span::from_secs((exact.as_millis() / 1000).max(1));
    let detail = format!(
        "every {every} is counted from the Unix epoch; {} counts from its own start",
        dialect.scheduler
    );
    let advice = vec![(detail, "add an \"anchor\" to the spec to change that".into())];
    Ok(ConvertedSpec { spec: Spec::every(every), advice, names_zone })
}

fn rewrite(text: &str, dialect: &Dialect<'_>) -> Result<String, CronError> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let fields = if dialect.seconds { &Field::ALL[..] } else { &Field::ALL[1..] };
    if words.len() != fields.len() {
        let order = fields.iter().map(|field| field.name).collect::<Vec<_>>().join(" ");
        let detail = format!("{} fields, but {} uses {}", words.len(), dialect.scheduler, fields.len());
        return Err((detail, format!("the fields are: {order}")));
    }
    let days = [words[words.len() - 3], words[words.len() - 1]];
    let both_restricted = days.iter().all(|day| !is_star(day));
    let written = fields.iter().zip(words).map(|(field, word)| field.rewrite(word, both_restricted));
    Ok(written.collect::<Vec<_>>().join(" "))
}

fn parse(text: &str, time_zone: &str) -> Result<Cron, CronError> {
    Cron::parse(&CronSpec::new(text, time_zone)).map_err(|error| {
        let column = error.column.map(|column| format!(", column {column}")).unwrap_or_default();
        (format!("{text:?}{column}: {}", error.detail), error.hint)
    })
}

/// Returns warnings about behaviour that differs from the original scheduler.
fn warnings(cron: &Cron, dialect: &Dialect<'_>) -> Vec<(String, String)> {
    let fixed = cron.class() == DstClass::Fixed;
    let hint = |code: &str| match code {
        "dst_gap" if fixed => {
            format!(
                "{} does not run it on that day; set \"dst_gap\": \"skip\" for the same behaviour",
                dialect.scheduler
            )
        }
        "dst_overlap" if fixed => {
            format!(
                "{} runs it both times; set \"dst_overlap\": \"both\" for the same behaviour",
                dialect.scheduler
            )
        }
        _ => String::new(),
    };
    // Schedulers with six fields intend frequent runs, so skip this warning.
    let warnings = cron.warnings(dialect.now).into_iter().filter(|warning| warning.code != "many_firings");
    warnings.map(|warning| (warning.message, hint(warning.code))).collect()
}

/// A field and its range of values.
struct Field {
    name: &'static str,
    low: u32,
    high: u32,
    day: bool,
}

impl Field {
    /// All fields, in the order of a text with seconds.
    const ALL: [Self; 6] = [
        Self { name: "second", low: 0, high: 59, day: false },
        Self { name: "minute", low: 0, high: 59, day: false },
        Self { name: "hour", low: 0, high: 23, day: false },
        Self { name: "day-of-month", low: 1, high: 31, day: true },
        Self { name: "month", low: 1, high: 12, day: false },
        Self { name: "day-of-week", low: 0, high: 6, day: true },
    ];

    /// Rewrites a field. `restricted` is true if both day fields are restricted: a leading `*` would then
    /// change how they combine.
    fn rewrite(&self, text: &str, restricted: bool) -> String {
        if is_star(text) {
            return "*".to_owned();
        }
        let items: Vec<String> =
            text.split(',').filter(|item| !item.is_empty()).map(|item| self.item(item, restricted)).collect();
        // Keep a field without items: the cron parser reports it.
        if items.is_empty() { text.to_owned() } else { items.join(",") }
    }

    fn item(&self, item: &str, restricted: bool) -> String {
        let Some((base, step)) = item.split_once('/') else { return item.to_owned() };
        let Ok(size) = step.parse::<u32>() else { return item.to_owned() };
        let first = if matches!(base, "*" | "?") { self.low.to_string() } else { lowest(base).to_owned() };
        if size > self.high - self.low + 1 {
            return first;
        }
        match base {
            "*" | "?" if self.day && restricted => format!("{}-{}/{step}", self.low, self.high),
            "*" | "?" => format!("*/{step}"),
            _ if base.contains('-') => item.to_owned(),
            _ => format!("{base}-{}/{step}", self.high),
        }
    }
}

/// Returns true if the field is unrestricted: one item is a star without a step above 1.
fn is_star(text: &str) -> bool {
    text.split(',').any(|item| matches!(item, "*" | "?" | "*/1" | "?/1"))
}

fn lowest(range: &str) -> &str {
    range.split_once('-').map_or(range, |(low, _)| low)
}

/// Parses a duration of Go, such as `1h30m` or `1.5s`, and rounds it down to whole milliseconds. Returns `None` if the
/// text is invalid or negative.
pub(super) fn duration(text: &str) -> Option<Span> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(Span::ZERO);
    }
    let mut nanos: u128 = 0;
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|letter| !is_digit(letter)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let (_, size) = UNITS.iter().find(|(name, _)| *name == unit)?;
        nanos = nanos.checked_add(scaled(number, *size)?)?;
        rest = after;
    }
    u64::try_from(nanos / 1_000_000).ok().map(Span::from_millis)
}

fn is_digit(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

/// Multiplies a decimal number by `size`, rounded down.
fn scaled(number: &str, size: u128) -> Option<u128> {
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && part.is_empty() || part.contains('.') {
        return None;
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let part = &part[..part.len().min(DIGITS)];
    let scale = 10_u128.pow(u32::try_from(part.len()).ok()?);
    let part: u128 = if part.is_empty() { 0 } else { part.parse().ok()? };
    u128::from(whole).checked_mul(size)?.checked_add(part * size / scale)
}

#[cfg(test)]
mod tests {
    use campanile_core::recurrence::cron::parse_timestamp;

    use super::*;

    fn read_in(text: &str, seconds: bool) -> Result<ConvertedSpec, CronError> {
        let now = parse_timestamp("2026-12-01T00:00:00Z").expect("an instant");
        read(text, &Dialect { scheduler: "Kubernetes", seconds, time_zone: "UTC", now })
    }

    fn cron(text: &str, seconds: bool) -> String {
        match read_in(text, seconds).expect(text).spec {
            Spec::Cron(spec) => format!("{} {}", spec.cron, spec.time_zone.unwrap_or_default()),
            Spec::Every(spec) => spec.every.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn patterns_keep_their_meaning() {
        for (text, written) in [
            ("*/5 * * * *", "*/5 * * * * UTC"),
            ("30  2 * *\tMON-FRI", "30 2 * * MON-FRI UTC"),
            ("0 0 ? * MON", "0 0 * * MON UTC"),
            ("? ? * * ?", "* * * * * UTC"),
            ("5/10 * * * *", "5-59/10 * * * * UTC"),
            ("0 20/2 * * *", "0 20-23/2 * * * UTC"),
            ("0 0 * * MON/2", "0 0 * * MON-6/2 UTC"),
            ("*/90 * * * *", "0 * * * * UTC"),
            ("0 8-10/24 * * *", "0 8-10/24 * * * UTC"),
            ("0 8-10/90 * * *", "0 8 * * * UTC"),
            ("0,,30 * * * *", "0,30 * * * * UTC"),
            ("*/1 */1 * * *", "* * * * * UTC"),
            // In robfig/cron, a step restricts the day field, so either day can match. This matters only if both are
            // restricted.
            ("0 0 */2 * MON", "0 0 1-31/2 * MON UTC"),
            ("0 0 1 * */2", "0 0 1 * 0-6/2 UTC"),
            ("0 0 */2 * *", "0 0 */2 * * UTC"),
            // In robfig/cron, a star anywhere in a list makes the field unrestricted.
            ("0 0 5,* * MON", "0 0 * * MON UTC"),
            ("TZ=Asia/Tokyo 0 4 * * *", "0 4 * * * Asia/Tokyo"),
            ("CRON_TZ=Asia/Tokyo @daily", "@daily Asia/Tokyo"),
            ("@every 90m", "1h30m"),
            ("@every 1.5s", "1s"),
            ("@every 10ms", "1s"),
        ] {
            assert_eq!(cron(text, false), written, "{text}");
        }
        assert_eq!(cron("*/10 0 3 ? * 1", true), "*/10 0 3 * * 1 UTC");
    }

    #[test]
    fn invalid_patterns_are_rejected_with_a_reason() {
        for (text, word) in [
            ("", "0 fields"),
            ("* * * *", "4 fields"),
            ("0 * * * * *", "6 fields"),
            ("61 * * * *", "out of range"),
            ("0 0 31 2 *", "never fires"),
            ("TZ=Nowhere 0 0 * * *", "not a time zone"),
            ("TZ=UTC", "nothing after it"),
            ("@every soon", "not a duration"),
            ("@fortnightly", "unknown nickname"),
        ] {
            let (detail, _) = read_in(text, false).expect_err(text);
            assert!(detail.contains(word), "{text}: {detail}");
        }
    }

    #[test]
    fn differences_at_clock_changes_are_reported_with_the_setting_to_use() {
        let advice = read_in("CRON_TZ=Europe/Berlin 30 2 * * *", false).expect("a pattern").advice;
        let hints: Vec<&str> = advice.iter().map(|(_, hint)| hint.as_str()).collect();
        assert_eq!(
            hints,
            [
                "Kubernetes does not run it on that day; set \"dst_gap\": \"skip\" for the same behaviour",
                "Kubernetes runs it both times; set \"dst_overlap\": \"both\" for the same behaviour",
            ]
        );
        assert_eq!(read_in("CRON_TZ=Europe/Berlin 30 4 * * *", false).expect("a pattern").advice, []);
    }

    #[test]
    fn durations_are_read_as_in_go() {
        for (text, millis) in [
            ("90s", Some(90_000)),
            ("1h30m", Some(5_400_000)),
            ("1.5h", Some(5_400_000)),
            (".5s", Some(500)),
            ("100ms", Some(100)),
            ("1m0.25s", Some(60_250)),
            ("999us", Some(0)),
            ("0", Some(0)),
            ("", None),
            ("5", None),
            ("-5s", None),
            ("5d", None),
            ("1..5s", None),
            ("s", None),
            ("99999999999999999999h", None),
            ("18446744073709551615h", None),
        ] {
            assert_eq!(duration(text).map(Span::as_millis), millis, "{text:?}");
        }
    }
}
