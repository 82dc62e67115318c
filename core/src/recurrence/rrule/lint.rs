//! Warnings about valid recurrence rules that are probably mistakes.
//!
//! A warning never rejects a rule. It is shown when a schedule is created, and is not stored.

use super::compiled::CompiledRule;
use super::parts::Frequency;
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::lint::fixed_offset;
use crate::recurrence::cron::search::{LocalPattern, second_after};
use crate::recurrence::cron::wall::{DAY, LocalTime};
use crate::recurrence::cron::zone::{FIRST, LAST, OffsetTransition};
use crate::recurrence::cron::{CronWarning, DstGap, DstOverlap};

/// How far ahead time changes are checked, in seconds: 366 days.
const HORIZON: i64 = 366 * DAY;

/// Returns all warnings, at most one per code: `fixed_offset`, `start_not_matched`, `short_months`, `dst_gap`,
/// `dst_overlap`.
pub(super) fn warnings(rule: &CompiledRule, now: Timestamp) -> Vec<CronWarning> {
    let ahead = time_changes(rule, now);
    fixed_offset(&rule.zone)
        .into_iter()
        .chain(start_not_matched(rule))
        .chain(short_months(rule))
        .chain(ahead)
        .collect()
}

fn start_not_matched(rule: &CompiledRule) -> Option<CronWarning> {
    let first = rule.next_wall(rule.start).filter(|first| *first != rule.start)?;
    let message = format!(
        "the start {} does not match the rule, so nothing runs then: the first run is {}",
        rule.start.text(),
        first.text()
    );
    Some(CronWarning { code: "start_not_matched", message })
}

/// Warns if the day does not exist in every month or year. For example, only seven months have a 31st.
fn short_months(rule: &CompiledRule) -> Option<CronWarning> {
    let parts = &rule.filled;
    let first = parts.month_days.first().filter(|first| **first > 28)?;
    let leap_day = parts.frequency == Frequency::Yearly && parts.months.iter().eq([2].iter());
    if !leap_day && (parts.frequency != Frequency::Monthly || !parts.days.is_empty()) {
        return None;
    }
    let (period, hint) = if leap_day {
        ("years", "write BYMONTHDAY=-1 for the last day of February")
    } else {
        ("months", "write BYMONTHDAY=-1 for the last day of each")
    };
    let message = format!("{period} without a day {first} are skipped; {hint}");
    Some(CronWarning { code: "short_months", message })
}

/// Warns about the first gap and the first overlap that affect a match.
fn time_changes(rule: &CompiledRule, now: Timestamp) -> Vec<CronWarning> {
    let (mut gap, mut overlap) = (None, None);
    let mut from = second_after(now).clamp(FIRST, LAST);
    let end = (from + HORIZON).min(LAST);
    while let Some(shift) = rule.zone.segment_at(from).closed.filter(|shift| shift.at <= end) {
        gap = gap.or_else(|| in_gap(rule, &shift));
        overlap = overlap.or_else(|| in_overlap(rule, &shift));
        from = shift.at;
    }
    gap.into_iter().chain(overlap).collect()
}

fn in_gap(rule: &CompiledRule, shift: &OffsetTransition) -> Option<CronWarning> {
    let gap = shift.gap()?;
    let wall = rule.first_within(gap.clone())?;
    let what = match rule.dst_gap() {
        DstGap::RunAfter => format!("it runs at {} instead", gap.end.clock()),
        DstGap::Skip => "it does not run".to_owned(),
    };
    Some(warning("dst_gap", rule, wall, "does not exist", &what))
}

fn in_overlap(rule: &CompiledRule, shift: &OffsetTransition) -> Option<CronWarning> {
    let wall = rule.first_within(shift.repeated())?;
    let what = match rule.dst_overlap() {
        DstOverlap::First => "it runs in the first pass only",
        DstOverlap::Second => "it runs in the second pass only",
        DstOverlap::Both => "it runs both times",
    };
    Some(warning("dst_overlap", rule, wall, "occurs twice", what))
}

fn warning(
    code: &'static str,
    rule: &CompiledRule,
    wall: LocalTime,
    happens: &str,
    what: &str,
) -> CronWarning {
    let message =
        format!("{} {happens} in {} because the clocks change: {what}", wall.text(), rule.zone.name());
    CronWarning { code, message }
}
