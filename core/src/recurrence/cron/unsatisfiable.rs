//! Rejects patterns whose dates exist but whose times never do, because the clocks always skip them. An example is
//! 02:30 on the last Sunday of March in Berlin.
//!
//! Without this check, a search for the next run would test every time change up to year 9999 (0.1 s).

use super::compiled::CompiledCron;
use super::wall::{DAY, LocalTime};
use super::{CronError, CronErrorKind, DstClass, DstGap, zone};

/// Fails if the pattern never fires in its zone.
pub(super) fn check(cron: &CompiledCron) -> Result<(), CronError> {
    let moved = cron.class == DstClass::Fixed && cron.dst_gap == DstGap::RunAfter;
    if moved || fires(cron) {
        return Ok(());
    }
    let hint = match cron.class {
        DstClass::Fixed => {
            "set \"dst_gap\": \"run_after\", so that it runs right after the gap, or choose another time"
        }
        DstClass::Wildcard => {
            "list the times instead of `*`, so that it runs right after the gap, or choose another hour"
        }
    };
    Err(CronError {
        kind: CronErrorKind::Cron,
        column: None,
        detail: format!("the clocks in {} skip each of these times, so this never fires", cron.zone.name()),
        hint: hint.to_owned(),
    })
}

/// Returns whether any match has a local time that exists. Nearly always the first one does. Otherwise there are one or
/// two gaps a year to check.
fn fires(cron: &CompiledCron) -> bool {
    let mut from = LocalTime(zone::horizon_start());
    while let Some(wall) = cron.pattern.next(from).filter(|wall| wall.0 <= zone::horizon_end()) {
        match end_of_gap(cron, wall) {
            Some(end) => from = end,
            None => return true,
        }
    }
    false
}

/// Returns the end of the gap that contains `wall`, if there is one.
fn end_of_gap(cron: &CompiledCron, wall: LocalTime) -> Option<LocalTime> {
    let before = cron.zone.offset_at(wall.0 - DAY);
    // The second at which the offset of the day before would show `wall`.
    let second = wall.0 - before;
    if cron.zone.offset_at(second) == before {
        return None;
    }
    let gap = cron.zone.segment_at(second).opened.and_then(|shift| shift.gap())?;
    gap.contains(&wall).then_some(gap.end)
}

#[cfg(test)]
mod tests {
    use crate::recurrence::cron::{Cron, CronSpec, DayMatch, DstGap, DstOverlap};

    #[test]
    fn a_pattern_that_only_matches_skipped_times_is_rejected_with_a_hint() {
        for (text, time_zone, dst_gap, expected) in [
            ("30 2 * 3 0L", "Europe/Berlin", DstGap::Skip, Some("dst_gap")),
            ("30 2 * 3 0L", "Europe/Berlin", DstGap::RunAfter, None),
            ("*/30 2 * 3 0L", "Europe/Berlin", DstGap::RunAfter, Some("list the times")),
            ("* * 2 * 3 0L", "Europe/Berlin", DstGap::RunAfter, Some("list the times")),
            ("* * 2 29 3 +0", "Europe/Berlin", DstGap::RunAfter, Some("list the times")),
            ("*/30 2 * 3 0#2", "America/New_York", DstGap::RunAfter, Some("list the times")),
            ("*/30 23 * 3 0L", "America/Nuuk", DstGap::RunAfter, None),
            // A gap of half an hour.
            ("15 2 * 10 0#1", "Australia/Lord_Howe", DstGap::Skip, Some("dst_gap")),
            ("15,30 2 * 10 0#1", "Australia/Lord_Howe", DstGap::Skip, None),
            ("30 2,3 * 3 0L", "Europe/Berlin", DstGap::Skip, None),
            ("0 3 * 3 0L", "Europe/Berlin", DstGap::Skip, None),
            ("30 2 * 3 0L", "Europe/London", DstGap::Skip, None),
            ("30 2 29 2,3 +0", "Europe/Berlin", DstGap::Skip, None),
            ("*/30 2 * * *", "Europe/Berlin", DstGap::Skip, None),
            // The gap falls on this date only in some years.
            ("30 2 29 3 *", "Europe/Berlin", DstGap::Skip, None),
        ] {
            let spec = CronSpec {
                text: text.into(),
                time_zone: time_zone.into(),
                day_match: DayMatch::Any,
                dst_gap,
                dst_overlap: DstOverlap::First,
            };
            match (Cron::parse(&spec).err(), expected) {
                (None, None) => {}
                (Some(error), Some(hint)) => {
                    assert!(
                        error.detail.contains("never fires") && error.hint.contains(hint),
                        "{text}: {error:?}"
                    );
                }
                (error, _) => panic!("{text} in {time_zone}: {error:?}"),
            }
        }
    }
}
