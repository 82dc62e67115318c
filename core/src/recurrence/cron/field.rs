//! Parses one field of a cron pattern: numbers, names, ranges, steps, and the special days `L`, `LW`, `nW`, `nL` and
//! `n#m`. Errors have the exact column.
//!
//! It does not depend on the other fields or on how days combine; `cron::parser` does.

use super::CronError;
use super::pattern::{MonthDays, Weekdays};
use super::token::Token;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

/// The fields of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    Second,
    Minute,
    Hour,
    DayOfMonth,
    Month,
    DayOfWeek,
}

impl Field {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Second => "second",
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::DayOfMonth => "day-of-month",
            Self::Month => "month",
            Self::DayOfWeek => "day-of-week",
        }
    }

    /// Returns the lowest and highest value that a user can write.
    const fn range(self) -> (u32, u32) {
        match self {
            Self::Second | Self::Minute => (0, 59),
            Self::Hour => (0, 23),
            Self::DayOfMonth => (1, 31),
            Self::Month => (1, 12),
            Self::DayOfWeek => (0, 7), // 0 and 7 are Sunday
        }
    }

    /// Returns the number of different values.
    const fn width(self) -> u32 {
        match self {
            Self::DayOfWeek => 7,
            other => other.range().1 - other.range().0 + 1,
        }
    }

    /// Returns the set of all values.
    pub(super) const fn all(self) -> u64 {
        let (low, _) = self.range();
        ((1 << self.width()) - 1) << low
    }

    const fn is_day(self) -> bool {
        matches!(self, Self::DayOfMonth | Self::DayOfWeek)
    }
}

/// The values that one field selects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Values {
    /// Plain values: bit n is set for value n. Sunday is 0.
    pub(super) plain: u64,
    /// Set only for the day of month. Its own `plain` stays empty.
    pub(super) month_days: MonthDays,
    /// Set only for the day of week. Its own `plain` stays empty.
    pub(super) weekdays: Weekdays,
    /// Whether the text begins with `*` or is `?`. Vixie cron calls such a field unrestricted.
    pub(super) star: bool,
    /// Steps on `*` that do not divide the field, so that the last distance is shorter.
    pub(super) uneven: Vec<u32>,
}

/// Parses one field.
pub(super) fn read(field: Field, token: Token<'_>) -> Result<Values, CronError> {
    let mut values = Values::default();
    if token.text == "?" && field.is_day() {
        return Ok(Values { plain: field.all(), star: true, ..values });
    }
    values.star = token.text.starts_with('*');
    let mut rest = Some(token);
    while let Some(list) = rest {
        let (item, tail) = list.split(',').map_or((list, None), |(item, tail)| (item, Some(tail)));
        if item.text.is_empty() {
            return Err(list.refuse(
                format!("empty list item in the {} field", field.name()),
                "remove the comma, or write the missing value",
            ));
        }
        read_item(field, item, &mut values)?;
        rest = tail;
    }
    Ok(values)
}

/// Parses one item of a list.
fn read_item(field: Field, item: Token<'_>, values: &mut Values) -> Result<(), CronError> {
    if let Some((base, step)) = item.split('/') {
        return read_stepped(field, item, base, step, values);
    }
    if item.text == "*" {
        values.plain |= field.all();
        return Ok(());
    }
    if item.text == "?" {
        return Err(item.refuse(
            format!("`?` is not allowed here in the {} field", field.name()),
            "write `*`; `?` can only replace a whole day field",
        ));
    }
    if read_special_day(field, item, values)? {
        return Ok(());
    }
    if item.text.contains('-') {
        let (low, high) = read_range(field, item)?;
        values.plain |= spread(field, low, high, 1);
        return Ok(());
    }
    let value = read_value(field, item)?;
    values.plain |= spread(field, value, value, 1);
    Ok(())
}

/// Parses `*/n`, `a-b/n`, and `a/n`, which runs from `a` to the end of the field.
fn read_stepped(
    field: Field,
    item: Token<'_>,
    base: Token<'_>,
    step: Token<'_>,
    values: &mut Values,
) -> Result<(), CronError> {
    if let Some((_, second)) = step.split('/') {
        return Err(second.refuse("two slashes in one item", "one step is enough: `*/5` or `10-30/5`"));
    }
    let last = field.range().0 + field.width() - 1;
    let (low, high) = match base.text {
        "*" => (field.range().0, last),
        text if text.contains('-') => read_range(field, base)?,
        "" => {
            return Err(item.refuse("a step without a range", format!("write `*/{}`", step.text)));
        }
        // Sunday as 7 is after the last weekday.
        _ => read_value(field, base).map(|first| (first, last.max(first)))?,
    };
    let width = field.width();
    let advice = format!("write a step between 1 and {width} in the {} field", field.name());
    if !step.is_number() {
        return Err(step.refuse(format!("the step `{}` is not a number", step.text), advice));
    }
    match step.text.parse::<u32>() {
        Ok(0) => Err(step.refuse("the step is 0", advice)),
        Ok(size) if size <= width => {
            if base.text == "*" && !width.is_multiple_of(size) {
                values.uneven.push(size);
            }
            values.plain |= spread(field, low, high, size);
            Ok(())
        }
        _ => {
            Err(step
                .refuse(format!("the step {} is wider than the {} field", step.text, field.name()), advice))
        }
    }
}

/// Parses `a-b`. A range that ends on Sunday by name ends on 7.
fn read_range(field: Field, item: Token<'_>) -> Result<(u32, u32), CronError> {
    let Some((from, to)) = item.split('-') else {
        return Err(item.refuse("not a range", "write two values with a `-` between them"));
    };
    if let Some((_, second)) = to.split('-') {
        return Err(second.refuse("two dashes in one range", "a range has two ends: `1-5`; lists use commas"));
    }
    if from.text.is_empty() {
        return Err(item.refuse("a negative value, or a range without a beginning", "write both ends: `0-5`"));
    }
    if from.text.eq_ignore_ascii_case("l") {
        return Err(item.refuse(
            "days before the last (`L-n`) are not supported",
            "use `L` for the last day, or list the days you mean",
        ));
    }
    if to.text.is_empty() {
        return Err(to.refuse("a range without an end", "write both ends: `1-5`"));
    }
    let low = read_value(field, from)?;
    let mut high = read_value(field, to)?;
    if field == Field::DayOfWeek && high == 0 && low > 0 && !to.is_number() {
        high = 7;
    }
    if low > high {
        let (bottom, top) = match field {
            Field::DayOfWeek if from.is_number() => ("0", "6"),
            Field::DayOfWeek => ("SUN", "SAT"),
            Field::Month => ("1", "12"),
            Field::DayOfMonth => ("1", "31"),
            Field::Hour => ("0", "23"),
            Field::Second | Field::Minute => ("0", "59"),
        };
        let (from, to) = (from.text, to.text);
        let hint = format!("split it in two: `{from}-{top},{bottom}-{to}`");
        return Err(item.refuse(format!("the range {from}-{to} descends"), hint));
    }
    Ok((low, high))
}

/// Returns the set of `low`, `low + step`, … up to `high`, with Sunday as 0.
fn spread(field: Field, low: u32, high: u32, step: u32) -> u64 {
    let set = (low..=high).step_by(step as usize).fold(0_u64, |set, value| set | 1 << value);
    match field {
        Field::DayOfWeek => (set | set >> 7) & field.all(),
        _ => set,
    }
}

/// Parses one value: a number in the range of the field, or a name that belongs to the field.
fn read_value(field: Field, token: Token<'_>) -> Result<u32, CronError> {
    let (low, high) = field.range();
    if token.is_number() {
        return match token.text.parse::<u32>() {
            Ok(value) if (low..=high).contains(&value) => Ok(value),
            _ => {
                let detail = format!("{} is out of range in the {} field", token.text, field.name());
                Err(token.refuse(detail, format!("write a value between {low} and {high}")))
            }
        };
    }
    let (month, weekday) = (named(&MONTHS, token.text), named(&WEEKDAYS, token.text));
    match (field, month, weekday) {
        (Field::Month, Some(index), _) => Ok(index + 1),
        (Field::DayOfWeek, _, Some(index)) => Ok(index),
        (_, Some(_), _) => Err(misplaced(field, token, "month", "month field, the second to last")),
        (_, _, Some(_)) => Err(misplaced(field, token, "weekday", "day-of-week field, the last")),
        _ => Err(not_a_value(field, token)),
    }
}

/// Returns the index of a name in a list. The first three letters are enough, in upper or lower case.
fn named(names: &[&str], text: &str) -> Option<u32> {
    let found = names
        .iter()
        .position(|name| text.eq_ignore_ascii_case(name) || text.eq_ignore_ascii_case(&name[..3]))?;
    u32::try_from(found).ok()
}

fn misplaced(field: Field, token: Token<'_>, what: &str, home: &str) -> CronError {
    token.refuse(
        format!("`{}` is the name of a {what}, but this is the {} field", token.text, field.name()),
        format!("{what} names belong in the {home}"),
    )
}

fn not_a_value(field: Field, token: Token<'_>) -> CronError {
    let (low, high) = field.range();
    let text = token.text;
    let hint = match field {
        Field::Month => "write 1-12 or a name, JAN to DEC".to_owned(),
        Field::DayOfWeek => "write 0-7 (0 and 7 are Sunday) or a name, SUN to SAT".to_owned(),
        _ => format!("write a value between {low} and {high}, a list, a range or `*`"),
    };
    if text.eq_ignore_ascii_case("h") || text.to_ascii_lowercase().starts_with("h(") {
        return token.refuse(
            "`H` is not supported",
            "write the value you want, and use `jitter` to spread schedules that share it",
        );
    }
    if text.contains('+') {
        return token.refuse(
            "`+` in the wrong place",
            "`+` may only be the first character of the day-of-week field",
        );
    }
    if text.starts_with('*') {
        return token.refuse(format!("`{text}`: only a step can follow `*`"), "write `*` or `*/n`");
    }
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        let detail = format!("`{text}` is neither a number nor a name in the {} field", field.name());
        return token.refuse(detail, format!("{hint}; values of a list are separated by commas"));
    }
    if text.is_empty() {
        return token.refuse(format!("a value is missing in the {} field", field.name()), hint);
    }
    token.refuse(format!("`{text}` is not a value of the {} field", field.name()), hint)
}

/// Returns whether a text is the name of a month.
fn names_a_month(text: &str) -> bool {
    named(&MONTHS, text).is_some()
}

/// Parses a special form. Returns `false` if the item is not one.
fn read_special_day(field: Field, item: Token<'_>, values: &mut Values) -> Result<bool, CronError> {
    match field {
        Field::DayOfMonth => read_special_month_day(item, &mut values.month_days),
        Field::DayOfWeek => read_special_weekday(item, &mut values.weekdays),
        _ => Ok(false),
    }
}

fn read_special_month_day(item: Token<'_>, days: &mut MonthDays) -> Result<bool, CronError> {
    if item.text.eq_ignore_ascii_case("l") {
        days.last = true;
        return Ok(true);
    }
    if item.text.eq_ignore_ascii_case("lw") {
        days.last_weekday = true;
        return Ok(true);
    }
    let Some(day) = item.without_last('w') else { return Ok(false) };
    if day.text.contains('-') {
        return Err(item.refuse("`W` after a range", "`W` takes one day: list them, as in `1W,15W`"));
    }
    if !day.is_number() {
        return Err(item.refuse("`W` without a day", "write the day before it, as in `15W`, or `LW`"));
    }
    days.nearest |= 1 << read_value(Field::DayOfMonth, day)?;
    Ok(true)
}

fn read_special_weekday(item: Token<'_>, weekdays: &mut Weekdays) -> Result<bool, CronError> {
    if let Some((weekday, nth)) = item.split('#') {
        if weekday.text.contains('-') {
            return Err(
                item.refuse("`#` after a range", "`#` takes one weekday: list them, as in `MON#1,TUE#1`")
            );
        }
        let weekday = read_value(Field::DayOfWeek, weekday)?;
        let index = match nth.text.parse::<usize>() {
            Ok(index @ 1..=5) if nth.text.len() == 1 => index - 1,
            _ => {
                let detail = format!("`#{}` is not a week of a month", nth.text);
                return Err(
                    nth.refuse(detail, "write `#1` to `#5`, or `L` after the weekday for the last one")
                );
            }
        };
        weekdays.nth[index] |= 1 << (weekday % 7);
        return Ok(true);
    }
    // `JUL` and `APRIL` also end with `L`. They get the error for misplaced names.
    if names_a_month(item.text) {
        return Ok(false);
    }
    let Some(weekday) = item.without_last('l') else { return Ok(false) };
    if weekday.text.is_empty() {
        return Err(item.refuse(
            "`L` without a weekday",
            "write the weekday before it, as in `5L`; the last day of the month is `L` in the day-of-month field",
        ));
    }
    if weekday.text.contains('-') {
        return Err(item.refuse("`L` after a range", "`L` takes one weekday: list them, as in `4L,5L`"));
    }
    weekdays.last |= 1 << (read_value(Field::DayOfWeek, weekday)? % 7);
    Ok(true)
}

#[cfg(test)]
mod tests {
    use crate::primitives::time::Timestamp;
    use crate::recurrence::cron::{Cron, CronSpec, open_ended_step};

    #[test]
    fn a_step_from_one_value_runs_to_the_end_of_its_field() {
        let times = |text: &str| {
            let cron = Cron::parse(&CronSpec::new(text, "UTC")).expect(text);
            let next = |after| cron.next(after).map(|it| it.at);
            std::iter::successors(next(Timestamp::EPOCH), |at| next(*at)).take(60).collect::<Vec<_>>()
        };
        for (open, listed) in [
            ("0/15 * * * *", "0,15,30,45 * * * *"),
            ("1,50/4 * * * *", "1,50,54,58 * * * *"),
            ("0 40/10 14 * * ?", "0 40,50 14 * * *"),
            ("0 20/3 * * *", "0 20,23 * * *"),
            ("0 0 11/10 OCT/2 *", "0 0 11,21,31 10,12 *"),
            ("0 0 * * 1/2", "0 0 * * 1,3,5"),
            ("0 0 * * 7/2", "0 0 * * 0"),
        ] {
            assert_eq!(times(open), times(listed), "{open}");
            assert!(open_ended_step(open).is_some() && open_ended_step(listed).is_none(), "{open}");
        }
        assert_eq!(open_ended_step("*/5 1-9/2 * * MON-FRI/2"), None);
    }
}
