//! Parses a whole cron pattern. It is strict, because croner is not.
//!
//! It does not search for times. The calendar of the days alone shows whether a pattern can fire.

use super::field::{self, Field, Values};
use super::pattern::{Days, Join, MonthDays, Pattern, Times, Weekdays};
use super::token::Token;
use super::{CronError, CronErrorKind, DayMatch, DstClass};

/// The longest accepted text, in characters.
const MAX_CHARS: usize = 256;

/// The result of parsing.
pub(super) struct ParsedText {
    pub(super) pattern: Pattern,
    pub(super) class: DstClass,
    pub(super) either_day: bool,
    pub(super) with_seconds: bool,
    pub(super) uneven: Vec<UnevenStep>,
}

/// A step on `*` that does not divide its field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnevenStep {
    pub(super) field: Field,
    pub(super) step: u32,
}

/// Parses a pattern.
pub(super) fn read(text: &str, day_match: DayMatch) -> Result<ParsedText, CronError> {
    screen(text)?;
    let spelled_out = nickname(text)?;
    let words = words(spelled_out.unwrap_or(text));
    foreign(&words)?;
    let written = match words[..] {
        [minute, hour, day, month, weekday] => fields(None, [minute, hour, day, month, weekday], day_match),
        [second, minute, hour, day, month, weekday] => {
            fields(Some(second), [minute, hour, day, month, weekday], day_match)
        }
        _ => Err(miscounted(&words)),
    }?;
    if written.pattern.days.any() {
        return Ok(written);
    }
    // A nickname always fires, so these words come from the text itself and their columns are right.
    let day = words[words.len() - 3];
    Err(day.refuse(
        "no date matches, so this never fires",
        "check that the days exist in the months given: February has at most 29, four months have 30",
    ))
}

/// Rejects errors that do not belong to one field.
fn screen(text: &str) -> Result<(), CronError> {
    let refuse = |index: usize, detail: String, hint: &str| {
        Err(CronError {
            kind: CronErrorKind::Cron,
            column: u32::try_from(index + 1).ok(),
            detail,
            hint: hint.to_owned(),
        })
    };
    if text.chars().count() > MAX_CHARS {
        let hint = "write ranges and steps instead of long lists, or several specs";
        return refuse(MAX_CHARS, format!("longer than {MAX_CHARS} characters"), hint);
    }
    for (index, letter) in text.chars().enumerate() {
        if letter.is_control() {
            let detail = format!("control character {}", letter.escape_default());
            return refuse(index, detail, "write one line and separate the fields with spaces");
        }
        if !letter.is_ascii() {
            let detail = format!("`{letter}` (U+{:04X}) is not ASCII", u32::from(letter));
            return refuse(index, detail, "type it again with ASCII letters, digits and spaces");
        }
    }
    if text.trim().is_empty() {
        let hint = "write five fields: minute hour day-of-month month day-of-week, such as `30 2 * * *`";
        return refuse(0, "empty".to_owned(), hint);
    }
    Ok(())
}

/// Returns the five fields that a nickname stands for, or `None` if the text is not a nickname.
fn nickname(text: &str) -> Result<Option<&'static str>, CronError> {
    let start = text.len() - text.trim_start().len();
    let token = Token { text: text.trim(), column: start as u32 + 1 };
    if !token.text.starts_with('@') {
        return Ok(None);
    }
    let name = token.text.to_ascii_lowercase();
    match name.as_str() {
        "@yearly" | "@annually" => Ok(Some("0 0 1 1 *")),
        "@monthly" => Ok(Some("0 0 1 * *")),
        "@weekly" => Ok(Some("0 0 * * 0")),
        "@daily" | "@midnight" => Ok(Some("0 0 * * *")),
        "@hourly" => Ok(Some("0 * * * *")),
        "@reboot" => Err(token.refuse(
            "`@reboot` is not supported: a cluster has no reboot",
            "use an `at` spec for a single time, or trigger the schedule when you deploy",
        )),
        _ if name.starts_with("@every") => {
            Err(token.refuse("`@every` is not a cron pattern", "use an `every` spec: {\"every\": \"5m\"}"))
        }
        _ => Err(token.refuse(
            format!("unknown nickname `{}`", token.text),
            "use one of @yearly, @annually, @monthly, @weekly, @daily, @midnight, @hourly",
        )),
    }
}

/// Splits a text into words with their columns.
fn words(text: &str) -> Vec<Token<'_>> {
    let mut words = Vec::with_capacity(6);
    let mut start = 0;
    for word in text.split(' ') {
        if !word.is_empty() {
            words.push(Token { text: word, column: start as u32 + 1 });
        }
        start += word.len() + 1;
    }
    words
}

/// Rejects time zones before the fields, which other schedulers accept.
fn foreign(words: &[Token<'_>]) -> Result<(), CronError> {
    let Some(first) = words.first() else { return Ok(()) };
    let name = first.text.to_ascii_uppercase();
    if name.starts_with("TZ=") || name.starts_with("CRON_TZ=") {
        let zone = first.text.split_once('=').map_or("", |(_, zone)| zone);
        return Err(first.refuse(
            "a time zone inside the pattern",
            format!("remove it, and set \"time_zone\": \"{zone}\" next to the cron pattern"),
        ));
    }
    Ok(())
}

fn miscounted(words: &[Token<'_>]) -> CronError {
    let found = words.len();
    let detail = format!("{found} field{}, where five or six are needed", if found == 1 { "" } else { "s" });
    let extra = words.get(6).or(words.first()).copied().unwrap_or(Token { text: "", column: 1 });
    let hint = match found {
        7 => {
            "leave out the year: fields are [second] minute hour day-of-month month day-of-week; `end_at` ends a schedule"
        }
        _ => "write minute hour day-of-month month day-of-week, with seconds before them if you need them",
    };
    extra.refuse(detail, hint)
}

/// Parses the fields. Five of them follow the optional seconds.
fn fields(
    second: Option<Token<'_>>,
    rest: [Token<'_>; 5],
    day_match: DayMatch,
) -> Result<ParsedText, CronError> {
    let implied = Token { text: "0", column: 1 };
    let seconds = field::read(Field::Second, second.unwrap_or(implied))?;
    let minutes = field::read(Field::Minute, rest[0])?;
    let hours = field::read(Field::Hour, rest[1])?;
    let month_days = field::read(Field::DayOfMonth, rest[2])?;
    let months = field::read(Field::Month, rest[3])?;
    let (plus, weekday_token) = split_plus(rest[4])?;
    let weekdays = field::read(Field::DayOfWeek, weekday_token)
        .map_err(|error| year_instead(error, second.is_some(), weekday_token))?;

    let free = month_days.star || weekdays.star;
    let both = free || plus || day_match == DayMatch::All;
    let wildcard = seconds.star || minutes.star || hours.star;
    let uneven = [
        (Field::Second, &seconds),
        (Field::Minute, &minutes),
        (Field::Hour, &hours),
        (Field::DayOfMonth, &month_days),
        (Field::Month, &months),
        (Field::DayOfWeek, &weekdays),
    ];
    Ok(ParsedText {
        uneven: uneven.into_iter().flat_map(|(field, values)| uneven_of(field, values)).collect(),
        class: if wildcard { DstClass::Wildcard } else { DstClass::Fixed },
        either_day: !both,
        with_seconds: second.is_some(),
        pattern: Pattern {
            times: Times { hours: hours.plain, minutes: minutes.plain, seconds: seconds.plain },
            days: Days {
                months: months.plain,
                month_days: MonthDays { plain: month_days.plain, ..month_days.month_days },
                weekdays: Weekdays { plain: weekdays.plain, ..weekdays.weekdays },
                join: if both { Join::Both } else { Join::Either },
            },
        },
    })
}

fn uneven_of(field: Field, values: &Values) -> impl Iterator<Item = UnevenStep> {
    values.uneven.iter().map(move |step| UnevenStep { field, step: *step })
}

/// Removes the `+` before the day of week. It means that both day fields must match.
fn split_plus(token: Token<'_>) -> Result<(bool, Token<'_>), CronError> {
    if !token.text.starts_with('+') {
        return Ok((false, token));
    }
    let rest = token.from(1);
    if rest.text.is_empty() {
        return Err(token.refuse(
            "nothing after `+`",
            "write a weekday after it, such as `+FRI`: then both day fields must match",
        ));
    }
    Ok((true, rest))
}

/// Adds a hint if the last of six fields looks like a year.
fn year_instead(error: CronError, six: bool, token: Token<'_>) -> CronError {
    let looks_like_a_year = token.text.len() == 4 && token.text.bytes().all(|byte| byte.is_ascii_digit());
    if six && looks_like_a_year {
        let hint = "the first of six fields is seconds, and there is no year field: remove the year and set `end_at`";
        return CronError { hint: hint.to_owned(), ..error };
    }
    error
}
