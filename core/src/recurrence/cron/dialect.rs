//! Recognizes patterns of other schedulers, and writes them with the same meaning.
//!
//! Only hints use this. A pattern is never read in another dialect than ours.

/// The weekdays of Quartz and EventBridge, which count from 1.
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// Returns a hint for a text that is not valid here. `is_valid` checks a pattern.
pub(super) fn hint(text: &str, is_valid: impl Fn(&str) -> bool) -> Option<String> {
    let text = text.trim();
    let call = |name: &str| text.strip_prefix(name)?.strip_prefix('(')?.strip_suffix(')');
    if let Some((count, unit)) = call("rate").and_then(|rate| rate.split_once(' ')) {
        let (count, unit) =
            (count.parse::<u32>().ok()?, unit.chars().next().filter(|unit| "mhd".contains(*unit))?);
        return Some(format!(
            "this is a rate of Amazon EventBridge; write the spec {{\"every\": \"{count}{unit}\"}}"
        ));
    }
    let words: Vec<&str> = call("cron").unwrap_or(text).split_whitespace().collect();
    let years = |year: &str| (year != "*").then(|| "limit the years with start_at and end_at".to_owned());
    let (dialect, pattern, rest) = match words[..] {
        [_, _, "?", _, _, year] | [_, _, _, _, "?", year] => {
            ("Amazon EventBridge", quartz(&words[..5])?, years(year))
        }
        [_, _, _, "?", _, _, year] | [_, _, _, _, _, "?", year] => {
            ("Quartz", quartz(&words[..6])?, years(year))
        }
        [_, _, _, "?", _, _] | [_, _, _, _, _, "?"] => ("Quartz", quartz(&words)?, None),
        _ if text.contains(':') => {
            let hint = "a cron expression begins with the minute and the hour, so 09:30 is `30 9 * * *`; \
                        `campanile import systemd` converts an OnCalendar of systemd";
            return Some(hint.into());
        }
        _ => return None,
    };
    let rest = rest.map(|rest| format!(", and {rest}")).unwrap_or_default();
    is_valid(&pattern)
        .then(|| format!("this is the format of {dialect}; for the same times, write `{pattern}`{rest}"))
}

/// Returns what a valid pattern means in Quartz, if it has the `?` of Quartz and a weekday as a number.
pub fn meaning_in_quartz(text: &str) -> Option<String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [_, _, _, "?", _, weekdays] = words[..] else { return None };
    let names = weekday_names(weekdays).filter(|names| names != weekdays)?;
    Some(format!("{} {names}", words[..5].join(" ")))
}

/// Converts five or six fields of Quartz.
fn quartz(fields: &[&str]) -> Option<String> {
    let bounds = [("0", "59"), ("0", "59"), ("0", "23"), ("1", "31"), ("1", "12"), ("1", "7")];
    let convert = |(field, (first, last)): (&&str, &(&str, &str))| {
        let item = |item: &str| match item.split_once('/') {
            Some((start, step)) if start == *first => format!("*/{step}"),
            Some((start, step)) if start != "*" && !start.contains('-') => format!("{start}-{last}/{step}"),
            _ => item.replace('?', "*"),
        };
        field.split(',').map(item).collect::<Vec<_>>().join(",")
    };
    let mut fields: Vec<String> = fields.iter().zip(&bounds[6 - fields.len()..]).map(convert).collect();
    let weekdays = weekday_names(&fields.pop()?)?;
    Some(format!("{} {weekdays}", fields.join(" ")))
}

/// Replaces the numbers of Quartz with names. Returns `None` for a number that Quartz does not have.
fn weekday_names(field: &str) -> Option<String> {
    if field == "L" {
        return Some("SAT".to_owned());
    }
    let (mut names, mut is_weekday) = (String::new(), true);
    for letter in field.chars() {
        match letter.to_digit(10).filter(|_| is_weekday) {
            Some(number) => names.push_str(WEEKDAYS.get((number as usize).checked_sub(1)?)?),
            None => names.push(letter),
        }
        is_weekday = letter == ',' || is_weekday && !matches!(letter, '#' | '/');
    }
    Some(names)
}

#[cfg(test)]
mod tests {
    use crate::recurrence::cron::{Cron, CronError, CronSpec, DayMatch, DstGap, DstOverlap};

    fn parse(text: &str) -> Result<Cron, CronError> {
        let (day_match, dst_gap, dst_overlap) = (DayMatch::Any, DstGap::RunAfter, DstOverlap::First);
        Cron::parse(&CronSpec { text: text.into(), time_zone: "UTC".into(), day_match, dst_gap, dst_overlap })
    }

    #[test]
    fn the_hint_names_the_dialect_and_a_pattern_with_the_same_meaning() {
        for (text, dialect, remedy) in [
            ("0 12 * * ? *", "EventBridge", "`0 12 * * *`"),
            ("cron(0/15 8-17 ? * 2-6 *)", "EventBridge", "`*/15 8-17 * * MON-FRI`"),
            ("15 10 ? * 6L 2027-2029", "EventBridge", "`15 10 * * FRIL`, and limit the years"),
            ("rate(5 minutes)", "EventBridge", r#"{"every": "5m"}"#),
            ("0 15 10 ? * 6#3 *", "Quartz", "`0 15 10 * * FRI#3`"),
            ("0 5/10 14 * * ? *", "Quartz", "`0 5-59/10 14 * * *`"),
            ("Mon..Fri 09:00", "systemd", "`campanile import systemd`"),
            ("*-*-01 04:30 Europe/Berlin", "systemd", "`30 9 * * *`"),
        ] {
            let hint = parse(text).expect_err(text).hint;
            assert!(hint.contains(dialect) && hint.contains(remedy), "{text}: {hint}");
        }
    }

    #[test]
    fn weekday_numbers_beside_a_question_mark_mean_other_days_in_quartz() {
        for (text, names) in [
            ("0 0 7 ? * 2-6", Some("0 0 7 ? * MON-FRI")),
            ("0 0 18 ? * 6L", Some("0 0 18 ? * FRIL")),
            ("0 0 18 ? * 1,7#2", Some("0 0 18 ? * SUN,SAT#2")),
            ("0 0 7 ? * MON#2", None),
            ("0 0 7 ? * 0-4", None),
            ("0 0 7 * * 2-6", None),
        ] {
            assert_eq!(super::meaning_in_quartz(text).as_deref(), names, "{text}");
        }
    }
}
