//! Finds and counts scheduled times, from matching local times and across time changes.
//!
//! The search walks through offset periods, in which the offset of the zone is constant. Inside a period, each matching
//! local time is a scheduled time. Between two periods, the [`DstClass`] of the pattern decides. A time change either
//! skips a range of local times (a gap), or repeats one (an overlap, with a first and a second pass). Only this module and
//! the warnings about daylight saving time look at local times in these ranges.
//!
//! [`count`] does not visit each time, but must agree exactly with the search, because the check that each scheduled
//! time is decided once relies on it.
//!
//! [`LocalPattern`] abstracts the pattern, so that cron patterns and recurrence rules share one set of rules for time
//! changes.

use std::ops::Range;

use super::compiled::CompiledCron;
use super::wall::{DAY, LocalTime};
use super::zone::{FIRST, LAST, OffsetPeriod, Zone};
use super::{DstClass, DstEffect, DstGap, DstOverlap, Occurrence};
use crate::primitives::time::Timestamp;

/// Two days, in seconds. This is more than any zone offset, so an earlier offset period cannot contain a match this far
/// away.
const FAR: i64 = 2 * DAY;

/// A pattern of local times, and its rules for time changes.
pub(crate) trait LocalPattern {
    /// The time zone of the pattern.
    fn zone(&self) -> &Zone;
    /// Whether the pattern names times of day or follows elapsed time.
    fn class(&self) -> DstClass;
    /// The rule for a match that does not exist. Applies to the fixed class only.
    fn dst_gap(&self) -> DstGap;
    /// The rule for a match that exists twice. Applies to the fixed class only.
    fn dst_overlap(&self) -> DstOverlap;
    /// Returns the first match at or after `from`.
    fn next_wall(&self, from: LocalTime) -> Option<LocalTime>;
    /// Returns the last match at or before `from`.
    fn prev_wall(&self, from: LocalTime) -> Option<LocalTime>;
    /// Returns whether a local time matches.
    fn contains(&self, wall: LocalTime) -> bool;
    /// Returns the first match in a range, also for local times that no clock shows.
    fn first_within(&self, walls: Range<LocalTime>) -> Option<LocalTime>;
    /// Returns the number of matches in a range.
    fn count_walls(&self, walls: Range<LocalTime>) -> u64;

    /// Returns whether the pattern uses only the pass `only` of a repeated local time.
    fn uses_only(&self, only: DstOverlap) -> bool {
        self.class() == DstClass::Fixed && self.dst_overlap() == only
    }

    /// Returns how a time change affects a matching second, or `None` if the pattern does not use this pass.
    fn effect_at(&self, segment: &OffsetPeriod, second: i64) -> Option<DstEffect> {
        if segment.second_pass().contains(&second) {
            return (!self.uses_only(DstOverlap::First)).then_some(DstEffect::SecondPass);
        }
        if segment.first_pass().contains(&second) {
            return (!self.uses_only(DstOverlap::Second)).then_some(DstEffect::FirstPass);
        }
        Some(DstEffect::Normal)
    }

    /// Returns the effect of the gap before a period on its first second, if the gap contains a match. All matches in
    /// the gap become one scheduled time. If the first second matches by itself, it stays normal.
    fn gap_effect(&self, segment: &OffsetPeriod) -> Option<DstEffect> {
        if self.class() != DstClass::Fixed || self.dst_gap() != DstGap::RunAfter {
            return None;
        }
        let gap = segment.opened.and_then(|shift| shift.gap())?;
        self.first_within(gap.clone())?;
        Some(if self.contains(gap.end) { DstEffect::Normal } else { DstEffect::MovedFromGap })
    }

    /// Returns the skipped local time for which `second` is scheduled, if it is the first second after a gap.
    fn skipped_wall(&self, second: i64) -> Option<LocalTime> {
        let segment = self.zone().segment_at(second);
        if second != segment.start() || self.gap_effect(&segment)? != DstEffect::MovedFromGap {
            return None;
        }
        self.first_within(segment.opened?.gap()?)
    }
}

/// A match, and the local time from which the search found it. Kept from one offset period to the next, so that a
/// pattern that is due in years is searched once and not at each time change.
#[derive(Clone, Copy)]
struct Found {
    from: LocalTime,
    wall: LocalTime,
}

/// Returns the first scheduled time after `after`.
pub(crate) fn next<W: LocalPattern>(cron: &W, after: Timestamp) -> Option<Occurrence> {
    let mut second = second_after(after).max(FIRST);
    if second > LAST {
        return None;
    }
    let mut segment = cron.zone().segment_at(second);
    let mut found: Option<Found> = None;
    loop {
        if let Some(note) = cron.gap_effect(&segment).filter(|_| second == segment.start()) {
            return occurrence(second, note);
        }
        let from = segment.wall(second);
        // A match that was found from an earlier local time is still the first one, unless the search has passed it.
        let known = found.filter(|found| (found.from..=found.wall).contains(&from)).map(|found| found.wall);
        let Some(wall) = known.or_else(|| cron.next_wall(from)) else {
            // There is no later match, but an overlap can repeat the last ones.
            let again = segment.closed.filter(|shift| cron.first_within(shift.repeated()).is_some())?;
            second = again.at;
            segment = cron.zone().segment_at(second);
            continue;
        };
        found = Some(Found { from, wall });
        let at = segment.second(wall);
        if at < segment.end() {
            match cron.effect_at(&segment, at) {
                Some(note) => return occurrence(at, note),
                None => second = after_dropped(&segment, at),
            }
        } else {
            second = resume_after(&segment, second, known.and(Some(wall.0.saturating_sub(FAR))));
        }
        if second > LAST {
            return None;
        }
        if second >= segment.end() {
            segment = cron.zone().segment_at(second);
        }
    }
}

/// Returns the last scheduled time before `before`.
pub(crate) fn prev<W: LocalPattern>(cron: &W, before: Timestamp) -> Option<Occurrence> {
    let mut second = second_before(before).min(LAST);
    let mut found: Option<Found> = None;
    loop {
        if second < FIRST {
            return None;
        }
        let segment = cron.zone().segment_at(second);
        let from = segment.wall(second);
        let known = found.filter(|found| (found.wall..=found.from).contains(&from)).map(|found| found.wall);
        let Some(wall) = known.or_else(|| cron.prev_wall(from)) else {
            // There is no earlier match, but the first ones can be in an overlap and have an earlier pass.
            let earlier = segment.opened.filter(|shift| cron.first_within(shift.repeated()).is_some())?;
            second = earlier.at - 1;
            continue;
        };
        found = Some(Found { from, wall });
        let at = segment.second(wall);
        if at >= segment.start() {
            if let Some(note) = cron.effect_at(&segment, at) {
                return occurrence(at, note);
            }
            second = before_dropped(&segment, at);
            continue;
        }
        if let Some(note) = cron.gap_effect(&segment) {
            return occurrence(segment.start(), note);
        }
        second = resume_before(&segment, second, known.and(Some(wall.0.saturating_add(FAR))));
    }
}

/// Returns where to continue after an offset period without a match. If an earlier period already found the match, it
/// is the first one on every clock in between. The search then jumps close to it and skips centuries of time changes. A
/// match found just now does not allow this, because an overlap at the end of the period can repeat earlier local
/// times.
fn resume_after(segment: &OffsetPeriod, second: i64, near_known: Option<i64>) -> i64 {
    let near = near_known.filter(|_| segment.end().saturating_sub(second) >= DAY).unwrap_or(i64::MIN);
    segment.end().max(near)
}

/// Returns where a backward search continues before an offset period without a match.
fn resume_before(segment: &OffsetPeriod, second: i64, near_known: Option<i64>) -> i64 {
    let near = near_known.filter(|_| second.saturating_sub(segment.start()) >= DAY).unwrap_or(i64::MAX);
    (segment.start() - 1).min(near)
}

/// Returns the first whole second after `instant`.
pub(crate) fn second_after(instant: Timestamp) -> i64 {
    instant.as_millis().div_euclid(1000) + 1
}

/// Returns the last whole second before `instant`.
fn second_before(instant: Timestamp) -> i64 {
    instant.as_millis().saturating_sub(1).div_euclid(1000)
}

fn occurrence(second: i64, note: DstEffect) -> Option<Occurrence> {
    (FIRST..=LAST).contains(&second).then(|| Occurrence { at: Timestamp::from_millis(second * 1000), note })
}

/// Returns the first second after the unused pass that contains `second`.
fn after_dropped(segment: &OffsetPeriod, second: i64) -> i64 {
    let second_pass = segment.second_pass();
    if second_pass.contains(&second) { second_pass.end } else { segment.first_pass().end }
}

/// Returns the last second before the unused pass that contains `second`.
fn before_dropped(segment: &OffsetPeriod, second: i64) -> i64 {
    let second_pass = segment.second_pass();
    if second_pass.contains(&second) { second_pass.start - 1 } else { segment.first_pass().start - 1 }
}

impl LocalPattern for CompiledCron {
    fn zone(&self) -> &Zone {
        &self.zone
    }

    fn class(&self) -> DstClass {
        self.class
    }

    fn dst_gap(&self) -> DstGap {
        self.dst_gap
    }

    fn dst_overlap(&self) -> DstOverlap {
        self.dst_overlap
    }

    fn next_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.next_wall(from)
    }

    fn prev_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.prev_wall(from)
    }

    fn contains(&self, wall: LocalTime) -> bool {
        self.pattern.contains(wall)
    }

    fn first_within(&self, walls: Range<LocalTime>) -> Option<LocalTime> {
        self.pattern.next(walls.start).filter(|wall| *wall < walls.end)
    }

    fn count_walls(&self, walls: Range<LocalTime>) -> u64 {
        self.pattern.count(walls.start, walls.end)
    }
}

/// Returns the number of scheduled times in (`after`, `until`].
pub(crate) fn count<W: LocalPattern>(cron: &W, after: Timestamp, until: Timestamp) -> u64 {
    let mut from = second_after(after).max(FIRST);
    // Scheduled times are whole seconds, so the last candidate is the second at or before `until`.
    let end = second_after(until).min(LAST + 1);
    let mut count = 0;
    while from < end {
        let segment = cron.zone().segment_at(from);
        let to = segment.end().min(end);
        count += count_in_segment(cron, &segment, from, to);
        from = to;
    }
    count
}

/// Returns the number of scheduled times in the seconds `from..to` of one offset period.
fn count_in_segment<W: LocalPattern>(cron: &W, segment: &OffsetPeriod, from: i64, to: i64) -> u64 {
    let matches = |from: i64, to: i64| cron.count_walls(segment.wall(from)..segment.wall(to));
    let dropped = dropped(cron, segment);
    let moved = from == segment.start() && cron.gap_effect(segment) == Some(DstEffect::MovedFromGap);
    matches(from, to) - matches(from.max(dropped.start), to.min(dropped.end)) + u64::from(moved)
}

/// Returns the seconds whose matches do not count because the same local times count in the other pass.
pub(super) fn dropped<W: LocalPattern>(cron: &W, segment: &OffsetPeriod) -> Range<i64> {
    if cron.uses_only(DstOverlap::First) {
        segment.second_pass()
    } else if cron.uses_only(DstOverlap::Second) {
        segment.first_pass()
    } else {
        0..0
    }
}
