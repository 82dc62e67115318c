//! Expresses a calendar event as specs: as a cron pattern if there is one, and otherwise as recurrence rules.
//!
//! systemd does not run at a local time that the clock skips, and runs once at one that it repeats. Outside of UTC, the
//! specs have `dst_gap: skip` and no `*` in their time of day, which gives them the same rules.

use campanile_api::spec::{CronFields, RuleFields, Spec};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::CronSpec;
use campanile_core::recurrence::cron::{Cron, DstGap, DstOverlap};
use campanile_core::recurrence::rrule::{MAX_TIMES, RRuleSpec, Rule};

use super::calendar::{Event, Values, WEEKDAYS, YEARS};

/// Returns the specs of an event. Those without a time after `now` are left out.
pub(super) fn specs(event: &Event, zone: &str, now: Timestamp) -> Result<Vec<Spec>, String> {
    let is_utc = matches!(zone, "UTC" | "Etc/UTC");
    let (time_zone, dst_gap) = (Some(zone.to_owned()), (!is_utc).then(|| "skip".to_owned()));
    if let Some(cron) = pattern(event, is_utc) {
        Cron::parse(&CronSpec::new(&cron, zone)).map_err(|error| error.detail)?;
        return Ok(vec![Spec::Cron(CronFields { cron, time_zone, dst_gap, ..CronFields::default() })]);
    }
    let mut specs = Vec::new();
    for (rrule, start) in rules(event)? {
        let spec = RRuleSpec {
            rule: rrule.as_str().into(),
            start: start.as_str().into(),
            time_zone: zone.into(),
            dst_gap: DstGap::Skip,
            dst_overlap: DstOverlap::First,
        };
        let rule = Rule::parse(&spec).map_err(|error| error.detail)?;
        let Some(next) = rule.next(now) else { continue };
        let (time_zone, dst_gap) = (time_zone.clone(), dst_gap.clone());
        specs.push(match rule.next(next.at).or(rule.prev(next.at)) {
            None => Spec::at(next.at),
            Some(_) => Spec::Rule(RuleFields { rrule, start, time_zone, dst_gap, dst_overlap: None }),
        });
    }
    Ok(specs)
}

fn has_all_years(event: &Event) -> bool {
    event.years.len() == YEARS.count()
}

/// Returns the cron pattern of an event, if it has one.
fn pattern(event: &Event, is_utc: bool) -> Option<String> {
    let weekday = |day: u32| WEEKDAYS[day as usize][..3].to_owned();
    let weekdays = match event.weekdays.len() {
        7 => "*".to_owned(),
        _ => ranges(&event.weekdays, weekday),
    };
    let is_last = |days: u32| event.days.iter().copied().eq(1..=days);
    // In systemd, a day must match both fields.
    let both = if weekdays == "*" { weekdays.clone() } else { format!("+{weekdays}") };
    let (days, weekdays) = match event.from_end {
        _ if !has_all_years(event) => return None,
        false if event.days.len() == 31 => ("*".to_owned(), weekdays),
        false => (field(&event.days, (1, 31), false), both),
        true if is_last(1) => ("L".to_owned(), both),
        true if is_last(7) && event.weekdays.len() == 1 => ("*".to_owned(), format!("{weekdays}L")),
        true => return None,
    };
    let [seconds, minutes, hours] = [(&event.seconds, 59), (&event.minutes, 59), (&event.hours, 23)]
        .map(|(values, last)| field(values, (0, last), is_utc));
    let pattern = format!("{minutes} {hours} {days} {} {weekdays}", field(&event.months, (1, 12), true));
    Some(if seconds == "0" { pattern } else { format!("{seconds} {pattern}") })
}

/// Returns a field of a pattern.
fn field(values: &Values, (first, last): (u32, u32), allows_star: bool) -> String {
    match runs(values)[..] {
        [(from, to, 1)] if allows_star && (from, to) == (first, last) => "*".to_owned(),
        [(0, to, step)] if allows_star && values.len() > 2 && to + step == last + 1 => format!("*/{step}"),
        [(from, to, step @ 2..)] if values.len() > 4 => format!("{from}-{to}/{step}"),
        _ => ranges(values, |value| value.to_string()),
    }
}

/// Returns a list in which three or more neighbours are a range.
fn ranges(values: &Values, name: impl Fn(u32) -> String) -> String {
    let values: Vec<u32> = values.iter().copied().collect();
    let items = values.chunk_by(|one, next| one + 1 == *next).flat_map(|neighbours| match neighbours {
        [first, _, .., last] => vec![format!("{}-{}", name(*first), name(*last))],
        few => few.iter().map(|value| name(*value)).collect(),
    });
    items.collect::<Vec<_>>().join(",")
}

/// Splits values into runs with equal steps: the first, the last and the step.
fn runs(values: &Values) -> Vec<(u32, u32, u32)> {
    let mut runs: Vec<(u32, u32, u32)> = Vec::new();
    for &value in values {
        match runs.last_mut() {
            Some((from, to, step)) if from == to || value - *to == *step => {
                (*to, *step) = (value, value - *to)
            }
            _ => runs.push((value, value, 1)),
        }
    }
    runs
}

/// Returns the recurrence rules of an event with their starts. Each has one run of years, and as many hours as fit.
fn rules(event: &Event) -> Result<Vec<(String, String)>, String> {
    let list = |values: &mut dyn Iterator<Item = String>| values.collect::<Vec<_>>().join(",");
    let numbers = |values: &Values| list(&mut values.iter().map(u32::to_string));
    let mut days = format!("BYMONTH={}", numbers(&event.months));
    if event.days.len() < 31 {
        let sign = if event.from_end { "-" } else { "" };
        days += &format!(";BYMONTHDAY={}", list(&mut event.days.iter().map(|day| format!("{sign}{day}"))));
    }
    if event.weekdays.len() < 7 || event.days.len() == 31 {
        let mut names = event.weekdays.iter().map(|day| WEEKDAYS[*day as usize][..2].to_owned());
        days += &format!(";BYDAY={}", list(&mut names));
    }
    let times = format!("BYMINUTE={};BYSECOND={}", numbers(&event.minutes), numbers(&event.seconds));
    let hours: Vec<String> = event.hours.iter().map(u32::to_string).collect();
    let hours = match MAX_TIMES / (event.minutes.len() * event.seconds.len()) {
        0 => return Err(format!("with a year or `~`, an hour can have at most {MAX_TIMES} times")),
        hours_per_rule => hours.chunks(hours_per_rule),
    };
    let mut rules = Vec::new();
    for (from, to, step) in runs(&event.years) {
        let interval = if step > 1 { format!(";INTERVAL={step}") } else { String::new() };
        let until = if has_all_years(event) { String::new() } else { format!(";UNTIL={to}1231T235959") };
        rules.extend(hours.clone().map(|hours| {
            let rule = format!("FREQ=YEARLY{interval};{days};BYHOUR={};{times}{until}", hours.join(","));
            (rule, format!("{from}-01-01T00:00:00"))
        }));
    }
    Ok(rules)
}
