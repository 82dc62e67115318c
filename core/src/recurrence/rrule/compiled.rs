//! A parsed recurrence rule, ready for search, count and description.
//!
//! It does not depend on the syntax. `cron::search` applies the time changes.

use std::ops::Range;

use super::RRuleSpec;
use super::parser::{self, refuse};
use super::parts::{End, RuleParts};
use super::years::YearCache;
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::search::{self, LocalPattern, count};
use crate::recurrence::cron::wall::{DAY, LAST_YEAR, LocalTime, Month};
use crate::recurrence::cron::zone::Zone;
use crate::recurrence::cron::{
    CronError, DstClass, DstGap, DstOverlap, Occurrence, SecondSet, fill_scheduled_times,
};

/// The meaning of an [`RRuleSpec`].
pub(super) struct CompiledRule {
    /// The parts as written. `filled` also has the parts that come from the start.
    pub(super) written: RuleParts,
    pub(super) filled: RuleParts,
    pub(super) start: LocalTime,
    pub(super) zone: Zone,
    pub(super) dst_gap: DstGap,
    pub(super) dst_overlap: DstOverlap,
    pub(super) years: YearCache,
}

impl CompiledRule {
    pub(super) fn read(spec: &RRuleSpec) -> Result<Self, CronError> {
        let written = parser::read(&spec.rule)?;
        let start = parser::start(&spec.start)?;
        let zone = Zone::named(&spec.time_zone)?;
        let filled = written.clone().filled_from(start);
        let last = match written.end {
            End::Never | End::Count(_) => {
                LocalTime(Month { year: LAST_YEAR + 1, month: 1 }.first_day() * DAY - 1)
            }
            End::Local(wall) => wall,
            // No zone offset is as large as a day. `last_instant` applies the exact limit.
            End::Instant(second) => LocalTime(second + DAY),
        };
        let mut years = YearCache::build(&filled, start, last).ok_or_else(not_taken)?;
        if let End::Count(count) = written.end {
            years.end_after(count);
        }
        let (dst_gap, dst_overlap) = (spec.dst_gap, spec.dst_overlap);
        let rule = Self { written, filled, start, zone, dst_gap, dst_overlap, years };
        rule.next(Timestamp::from_millis(i64::MIN)).map(|_| ()).ok_or_else(never)?;
        Ok(rule)
    }

    pub(super) fn next(&self, after: Timestamp) -> Option<Occurrence> {
        search::next(self, after).filter(|found| found.at <= self.last_time())
    }

    pub(super) fn prev(&self, before: Timestamp) -> Option<Occurrence> {
        search::prev(self, before.min(self.last_time().next_millis()))
    }

    pub(super) fn count(&self, after: Timestamp, until: Timestamp) -> u64 {
        count(self, after, until.min(self.last_time()))
    }

    /// Adds every scheduled time in the block of `into`.
    pub(super) fn fill(&self, into: &mut SecondSet) {
        let end = self.last_time().as_millis().div_euclid(1000).saturating_add(1);
        fill_scheduled_times(self, into, end, |into, segment, from, to| {
            self.years.each(segment.wall(from)..segment.wall(to), |wall| into.insert(segment.second(wall)));
        });
    }

    /// Returns the last time that can be a scheduled time.
    fn last_time(&self) -> Timestamp {
        match self.written.end {
            End::Instant(second) => Timestamp::from_millis(second * 1000),
            End::Never | End::Count(_) | End::Local(_) => Timestamp::NEVER,
        }
    }
}

impl LocalPattern for CompiledRule {
    fn zone(&self) -> &Zone {
        &self.zone
    }

    fn class(&self) -> DstClass {
        DstClass::Fixed
    }

    fn dst_gap(&self) -> DstGap {
        self.dst_gap
    }

    fn dst_overlap(&self) -> DstOverlap {
        self.dst_overlap
    }

    fn next_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.years.next(from)
    }

    fn prev_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.years.prev(from)
    }

    fn contains(&self, wall: LocalTime) -> bool {
        self.years.next(wall) == Some(wall)
    }

    fn first_within(&self, walls: Range<LocalTime>) -> Option<LocalTime> {
        self.years.next(walls.start).filter(|wall| *wall < walls.end)
    }

    fn count_walls(&self, walls: Range<LocalTime>) -> u64 {
        self.years.count(walls)
    }
}

fn never() -> CronError {
    refuse(
        None,
        "the rule never matches between its start and its end",
        "check the day against the month, and UNTIL against the start",
    )
}

/// Returns the error for a rule that the parser accepts but the engine does not. The tests found no such rule.
fn not_taken() -> CronError {
    refuse(None, "the rule is not supported in this combination of parts", "write it as two simpler rules")
}
