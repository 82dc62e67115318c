//! Warnings about valid cron patterns that are probably mistakes.
//!
//! A warning never rejects a pattern. It is shown when a schedule is created, and is not stored.

use super::compiled::CompiledCron;
use super::field::Field;
use super::search::second_after;
use super::wall::{DAY, LocalTime};
use super::zone::{FIRST, LAST, OffsetTransition, Zone, region_of};
use super::{DstClass, DstGap, DstOverlap};
use crate::primitives::time::Timestamp;

/// More runs per hour than this suggest that the seconds field was meant as minutes.
const MANY_AN_HOUR: u64 = 600;
/// How far ahead time changes are checked, in seconds: 366 days.
const HORIZON: i64 = 366 * DAY;

/// A warning about a valid pattern that is probably a mistake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CronWarning {
    /// The stable code: `both_day_fields`, `fixed_offset`, `many_firings`, `uneven_step`, `dst_gap`
    /// or `dst_overlap`.
    pub code: &'static str,
    /// The message for the author of the pattern, in lower case, without a full stop.
    pub message: String,
}

/// Returns all warnings: at most one per code, and one `uneven_step` per field.
pub(super) fn warnings(cron: &CompiledCron, now: Timestamp) -> Vec<CronWarning> {
    let mut warnings = Vec::new();
    if cron.either_day {
        warnings.push(CronWarning {
            code: "both_day_fields",
            message: "day of month and day of week are both restricted: a day matches if either does; \
                      write `+` before the day of week, or set day_match to \"all\", if both must"
                .to_owned(),
        });
    }
    warnings.extend(fixed_offset(&cron.zone));
    warnings.extend(many_firings(cron));
    warnings.extend(uneven_steps(cron));
    warnings.extend(time_changes(cron, now));
    warnings
}

/// Warns about a zone that looks like the local time of a region but has no daylight saving time.
pub(crate) fn fixed_offset(zone: &Zone) -> Option<CronWarning> {
    let (name, region) = (zone.name(), region_of(zone.name())?);
    let message =
        format!("{name} is a fixed offset without daylight saving time; write the region, such as {region}");
    Some(CronWarning { code: "fixed_offset", message })
}

fn many_firings(cron: &CompiledCron) -> Option<CronWarning> {
    let an_hour = cron.pattern.times.per_hour();
    (cron.with_seconds && an_hour > MANY_AN_HOUR).then(|| CronWarning {
        code: "many_firings",
        message: format!(
            "the first of six fields is seconds, so this fires {an_hour} times an hour; \
             write 0 as the first field if you meant minutes"
        ),
    })
}

fn uneven_steps(cron: &CompiledCron) -> impl Iterator<Item = CronWarning> {
    let mut steps = cron.uneven.clone();
    steps.dedup_by_key(|uneven| uneven.field);
    steps.into_iter().map(|uneven| {
        let (field, step) = (uneven.field.name(), uneven.step);
        let cycle = match uneven.field {
            Field::Second => "minute",
            Field::Minute => "hour",
            Field::Hour => "day",
            Field::DayOfMonth => "month",
            Field::Month => "year",
            Field::DayOfWeek => "week",
        };
        let message = format!(
            "`*/{step}` does not divide the {field} field: it starts again each {cycle}, so the last interval is shorter; \
             use an `every` spec for equal intervals"
        );
        CronWarning { code: "uneven_step", message }
    })
}

/// Warns about the first gap and the first overlap that affect a scheduled time.
fn time_changes(cron: &CompiledCron, now: Timestamp) -> Vec<CronWarning> {
    // A wildcard over all hours follows elapsed time. A time change neither drops nor adds a run that a user would
    // notice.
    if cron.class == DstClass::Wildcard && cron.pattern.times.hours == Field::Hour.all() {
        return Vec::new();
    }
    let (mut gap, mut overlap) = (None, None);
    let mut from = second_after(now).clamp(FIRST, LAST);
    let end = (from + HORIZON).min(LAST);
    while let Some(shift) = cron.zone.segment_at(from).closed.filter(|shift| shift.at <= end) {
        gap = gap.or_else(|| in_gap(cron, &shift));
        overlap = overlap.or_else(|| in_overlap(cron, &shift));
        from = shift.at;
    }
    gap.into_iter().chain(overlap).collect()
}

fn in_gap(cron: &CompiledCron, shift: &OffsetTransition) -> Option<CronWarning> {
    let gap = shift.gap()?;
    let wall = cron.pattern.next(gap.start).filter(|wall| *wall < gap.end)?;
    let what = match (cron.class, cron.dst_gap) {
        (DstClass::Fixed, DstGap::RunAfter) if cron.pattern.contains(gap.end) => {
            format!("it is merged with the run at {}", gap.end.clock())
        }
        (DstClass::Fixed, DstGap::RunAfter) => format!("it runs at {} instead", gap.end.clock()),
        _ => "it does not run".to_owned(),
    };
    Some(warning("dst_gap", cron, wall, "does not exist", &what))
}

fn in_overlap(cron: &CompiledCron, shift: &OffsetTransition) -> Option<CronWarning> {
    let repeated = shift.repeated();
    let wall = cron.pattern.next(repeated.start).filter(|wall| *wall < repeated.end)?;
    let what = match (cron.class, cron.dst_overlap) {
        (DstClass::Fixed, DstOverlap::First) => "it runs in the first pass only",
        (DstClass::Fixed, DstOverlap::Second) => "it runs in the second pass only",
        _ => "it runs both times",
    };
    Some(warning("dst_overlap", cron, wall, "occurs twice", what))
}

fn warning(
    code: &'static str,
    cron: &CompiledCron,
    wall: LocalTime,
    happens: &str,
    what: &str,
) -> CronWarning {
    let message =
        format!("{} {happens} in {} because the clocks change: {what}", wall.text(), cron.zone.name());
    CronWarning { code, message }
}

#[cfg(test)]
mod tests {
    use crate::recurrence::cron::{Cron, CronSpec, DayMatch, DstGap, DstOverlap, parse_timestamp};

    const NOW: &str = "2026-12-01T00:00:00Z";

    fn spec(text: &str, time_zone: &str) -> CronSpec {
        CronSpec {
            text: text.into(),
            time_zone: time_zone.into(),
            day_match: DayMatch::Any,
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        }
    }

    fn codes_of(spec: &CronSpec, now: &str) -> Vec<&'static str> {
        let now = parse_timestamp(now).expect("an instant");
        let warnings = Cron::parse(spec).expect(&spec.text).warnings(now);
        warnings.into_iter().map(|warning| warning.code).collect()
    }

    fn codes(text: &str, time_zone: &str) -> Vec<&'static str> {
        codes_of(&spec(text, time_zone), NOW)
    }

    #[test]
    fn two_restricted_day_fields_of_which_either_is_enough_are_warned_of() {
        for (text, warned) in [
            ("0 0 13 * 5", true),
            ("0 0 1-31 * 5", true),
            ("0 0 L * MON#1", true),
            ("0 0 13 * 0-6", true),
            ("0 0 13 * *", false),
            ("0 0 * * 5", false),
            ("0 0 ? * 5", false),
            ("0 0 13 * +5", false),
            // A field that begins with `*` is not restricted; the step has its own warning.
            ("0 0 */31 * 5", false),
            ("0 0 13 * */7", false),
        ] {
            assert_eq!(codes(text, "UTC").contains(&"both_day_fields"), warned, "{text}");
        }
        let all = CronSpec { day_match: DayMatch::All, ..spec("0 0 13 * 5", "UTC") };
        assert_eq!(codes_of(&all, NOW), [""; 0], "no warning if both fields must match");
    }

    #[test]
    fn a_seconds_field_that_makes_more_than_600_firings_an_hour_is_warned_of() {
        for (text, warned) in [
            ("* * * * * *", true),
            ("*/5 * * * * *", true),
            ("0-10 * * * * *", true),
            ("0-9 * * * * *", false),
            ("*/6 * * * * *", false),
            ("* 0-9 * * * *", false),
            ("* 0-10 * * * *", true),
            ("* 0-10 0 1 1 *", true),
            ("0 * * * * *", false),
            ("* * * * *", false),
        ] {
            assert_eq!(codes(text, "UTC").contains(&"many_firings"), warned, "{text}");
        }
    }

    #[test]
    fn a_nominal_in_a_gap_or_an_overlap_of_the_next_year_is_warned_of() {
        let (gap, overlap) = ("dst_gap", "dst_overlap");
        for (text, time_zone, now, expected) in [
            ("30 2 * * *", "Europe/Berlin", NOW, vec![gap, overlap]),
            ("0 2 * * *", "Europe/Berlin", NOW, vec![gap, overlap]),
            ("0 3 * * *", "Europe/Berlin", NOW, vec![]),
            ("59 1 * * *", "Europe/Berlin", NOW, vec![]),
            ("59 59 2 * * *", "Europe/Berlin", NOW, vec![gap, overlap]),
            // The gap is on the 28th in 2027, on the 26th in 2028 and on the 31st in 2030.
            ("30 2 28 3 *", "Europe/Berlin", NOW, vec![gap]),
            ("30 2 26 3 *", "Europe/Berlin", NOW, vec![]),
            ("30 2 26 3 *", "Europe/Berlin", "2027-03-28T01:00:00Z", vec![gap]),
            ("30 2 31 3 *", "Europe/Berlin", NOW, vec![]),
            ("30 2 31 3 *", "Europe/Berlin", "2029-12-01T00:00:00Z", vec![gap]),
            ("30 2 31 10 *", "Europe/Berlin", NOW, vec![overlap]),
            // The local date counts: the gap in Nuuk is on a Saturday evening.
            ("30 23 * * 6", "America/Nuuk", NOW, vec![gap, overlap]),
            ("30 23 * * 0", "America/Nuuk", NOW, vec![]),
            ("15 2 * * *", "Australia/Lord_Howe", NOW, vec![gap]),
            ("45 1 * * *", "Australia/Lord_Howe", NOW, vec![overlap]),
            ("30 2 * * *", "America/Sao_Paulo", NOW, vec![]),
            ("30 0 * * *", "America/Sao_Paulo", "2018-06-01T00:00:00Z", vec![gap]),
            // These run in every real hour, as a user expects.
            ("*/15 * * * *", "Europe/Berlin", NOW, vec![]),
            ("@hourly", "Europe/Berlin", NOW, vec![]),
            ("0 0-23 * * *", "Europe/Berlin", NOW, vec![gap, overlap]),
            ("0 */2 * * *", "Europe/Berlin", NOW, vec![gap, overlap]),
        ] {
            assert_eq!(codes_of(&spec(text, time_zone), now), expected, "{text} in {time_zone} from {now}");
        }
    }

    #[test]
    fn a_step_that_does_not_divide_its_field_is_warned_of_once_a_field() {
        for (text, fields) in [
            ("*/7 * * * *", 1),
            ("*/7,*/11 * * * *", 1),
            ("*/7 */5 * * *", 2),
            ("*/15 */6 * */3 *", 0),
            ("0 0 */2 * *", 1),
            ("0 0 * */5 *", 1),
            ("0 0 * * */2", 1),
            ("0 0 * * */7", 0),
            ("*/9 0 * * * *", 1),
            ("0-59/7 * * * *", 0),
            ("*/60 * * * *", 0),
        ] {
            assert_eq!(codes(text, "UTC"), vec!["uneven_step"; fields], "{text}");
        }
    }

    #[test]
    fn a_gap_warning_describes_the_effect_on_the_run() {
        for (text, dst_gap, expected) in [
            ("30 2 * 3 *", DstGap::RunAfter, "it runs at 03:00 instead"),
            ("0 2,3 * 3 *", DstGap::RunAfter, "it is merged with the run at 03:00"),
            ("0 2,3 * 3 *", DstGap::Skip, "it does not run"),
            ("*/30 2 * 3 *", DstGap::RunAfter, "it does not run"),
        ] {
            let cron = Cron::parse(&CronSpec { dst_gap, ..spec(text, "Europe/Berlin") }).expect(text);
            let warnings = cron.warnings(parse_timestamp(NOW).expect("an instant"));
            assert!(warnings[0].message.ends_with(expected), "{text}: {warnings:?}");
        }
    }

    #[test]
    fn unusual_patterns_have_warnings_and_ordinary_ones_have_none() {
        for (text, time_zone, expected) in [
            ("30 4 * * *", "Europe/Berlin", vec![]),
            ("*/5 * * * *", "Europe/Berlin", vec![]),
            ("0 0 13 * 5", "UTC", vec!["both_day_fields"]),
            ("0 0 13 * +5", "UTC", vec![]),
            ("0 0 */2 * MON", "UTC", vec!["uneven_step"]),
            ("* * */12 * * *", "UTC", vec!["many_firings"]),
            ("*/6 * * * * *", "UTC", vec![]),
            ("*/40 */5 * * *", "UTC", vec!["uneven_step", "uneven_step"]),
            ("30 2 * * *", "Europe/Berlin", vec!["dst_gap", "dst_overlap"]),
            ("*/15 2 * * *", "Europe/Berlin", vec!["dst_gap", "dst_overlap"]),
            ("30 2 * 3 *", "Europe/Berlin", vec!["dst_gap"]),
            ("30 1 * * *", "America/New_York", vec!["dst_overlap"]),
            ("30 2 * * *", "Asia/Tokyo", vec![]),
            ("30 2 * * *", "EST", vec!["fixed_offset"]),
            ("30 2 * * *", "MST", vec!["fixed_offset"]),
            ("30 2 * * *", "HST", vec!["fixed_offset"]),
        ] {
            assert_eq!(codes(text, time_zone), expected, "{text}");
        }
    }

    #[test]
    fn time_change_warnings_contain_the_date_and_the_effect() {
        let spec = CronSpec { dst_overlap: DstOverlap::Second, ..spec("30 2 * * *", "Europe/Berlin") };
        let now = parse_timestamp(NOW).expect("an instant");
        let messages: Vec<String> = Cron::parse(&spec)
            .expect("parses")
            .warnings(now)
            .into_iter()
            .map(|warning| warning.message)
            .collect();
        assert_eq!(
            messages,
            [
                "2027-03-28 02:30 does not exist in Europe/Berlin because the clocks change: it runs at 03:00 instead",
                "2027-10-31 02:30 occurs twice in Europe/Berlin because the clocks change: it runs in the second pass only",
            ]
        );
    }
}
