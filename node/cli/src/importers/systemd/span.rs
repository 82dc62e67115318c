//! Parses the time spans of systemd, such as `1h 30min` (systemd.time(7)).

use campanile_core::time::Span;

use super::unit::Setting;

/// Parses the value of a setting. A number without a unit is seconds, and `infinity` is zero.
pub(super) fn parse(setting: &Setting) -> Result<Span, String> {
    let text = setting.value.replace("infinity", "0");
    let (mut rest, mut millis) = (text.as_str(), 0.0);
    while !rest.is_empty() {
        let (number, after) =
            rest.split_at(rest.find(|letter: char| !"0123456789.".contains(letter)).unwrap_or(rest.len()));
        let after = after.trim_start();
        let (unit, after) =
            after.split_at(after.find(|letter: char| !letter.is_alphabetic()).unwrap_or(after.len()));
        let part = number.parse::<f64>().ok().zip(seconds(unit));
        let (number, seconds) =
            part.ok_or_else(|| setting.error("it is not a time span such as `1h 30min`"))?;
        (rest, millis) = (after.trim_start(), millis + number * seconds * 1000.0);
    }
    Ok(Span::from_millis(millis as u64))
}

fn seconds(unit: &str) -> Option<f64> {
    Some(match unit {
        "us" | "usec" => 1e-6,
        "ms" | "msec" => 1e-3,
        "" | "s" | "sec" | "second" | "seconds" => 1.0,
        "m" | "min" | "minute" | "minutes" => 60.0,
        "h" | "hr" | "hour" | "hours" => 3_600.0,
        "d" | "day" | "days" => 86_400.0,
        "w" | "week" | "weeks" => 604_800.0,
        "M" | "month" | "months" => 2_629_800.0,
        "y" | "year" | "years" => 31_557_600.0,
        _ => return None,
    })
}
