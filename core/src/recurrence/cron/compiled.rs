//! A parsed cron pattern, ready to be searched, counted and described. `cron::parser` handles the syntax.

use std::collections::VecDeque;
use std::sync::OnceLock;

use parking_lot::Mutex;

use super::engine::Engine;
use super::parser::{self, UnevenStep};
use super::pattern::Pattern;
use super::wall::LocalTime;
use super::zone::Zone;
use super::{CronError, CronSpec, DstClass, DstGap, DstOverlap, Occurrence, dialect, unsatisfiable};
use crate::primitives::time::Timestamp;

/// The number of results that a pattern remembers. The API shows the next five times of a schedule.
const REMEMBERED: usize = 8;

/// The meaning of a [`CronSpec`].
pub(super) struct CompiledCron {
    pub(super) pattern: Pattern,
    pub(super) class: DstClass,
    pub(super) zone: Zone,
    pub(super) dst_gap: DstGap,
    pub(super) dst_overlap: DstOverlap,
    /// Both day fields are restricted, and a day matches if either does. This often surprises users.
    pub(super) either_day: bool,
    /// Whether the text has six fields.
    pub(super) with_seconds: bool,
    /// Steps that do not divide their field.
    pub(super) uneven: Vec<UnevenStep>,
    /// croner's tables: 6 KB, and 25 to 45 µs to build. Built at the first search, so that patterns which are only
    /// checked, counted or described do not pay for them.
    engine: OnceLock<Option<Engine>>,
    pub(super) recent: RecentSearches,
    /// The description, from when it is first read. Lists describe many schedules.
    pub(super) description: OnceLock<String>,
}

impl CompiledCron {
    /// Parses and validates a pattern and its time zone.
    pub(super) fn read(spec: &CronSpec) -> Result<Self, CronError> {
        let written = parser::read(&spec.text, spec.day_match).map_err(|error| {
            let is_valid = |text: &str| parser::read(text, spec.day_match).is_ok();
            CronError { hint: dialect::hint(&spec.text, is_valid).unwrap_or(error.hint), ..error }
        })?;
        let parsed = Self {
            pattern: written.pattern,
            class: written.class,
            zone: Zone::named(&spec.time_zone)?,
            dst_gap: spec.dst_gap,
            dst_overlap: spec.dst_overlap,
            either_day: written.either_day,
            with_seconds: written.with_seconds,
            uneven: written.uneven,
            engine: OnceLock::new(),
            recent: RecentSearches::default(),
            description: OnceLock::new(),
        };
        unsatisfiable::check(&parsed)?;
        Ok(parsed)
    }

    /// Returns the first matching local time at or after `from`.
    pub(super) fn next_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.engine().and_then(|engine| engine.next(from)).or_else(|| self.pattern.next(from))
    }

    /// Returns the last matching local time at or before `from`.
    pub(super) fn prev_wall(&self, from: LocalTime) -> Option<LocalTime> {
        self.engine().and_then(|engine| engine.prev(from)).or_else(|| self.pattern.prev(from))
    }

    fn engine(&self) -> Option<&Engine> {
        self.engine.get_or_init(|| Engine::build(&self.pattern)).as_ref()
    }
}

/// Caches the results of recent searches, because thousands of schedules can have the same pattern and are planned
/// together. Each entry has the time after which the search began, and is valid for every later time before its result.
/// The newest is last.
#[derive(Default)]
pub(super) struct RecentSearches(Mutex<VecDeque<(Timestamp, Occurrence)>>);

impl RecentSearches {
    /// Returns the first scheduled time after `after`. Calls `search` if it is not known.
    pub(super) fn next(
        &self,
        after: Timestamp,
        search: impl FnOnce() -> Option<Occurrence>,
    ) -> Option<Occurrence> {
        let known = |(from, found): &&(Timestamp, Occurrence)| (*from..found.at).contains(&after);
        if let Some((_, found)) = self.with(|recent| recent.iter().find(known).copied()) {
            return Some(found);
        }
        let found = search()?;
        self.with(|recent| {
            recent.retain(|(_, other)| other.at != found.at);
            if recent.len() == REMEMBERED {
                recent.pop_front();
            }
            recent.push_back((after, found));
        });
        Some(found)
    }

    fn with<T>(&self, work: impl FnOnce(&mut VecDeque<(Timestamp, Occurrence)>) -> T) -> T {
        work(&mut self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recurrence::cron::DstEffect;

    #[test]
    fn a_known_result_is_found_without_a_search() {
        let (recent, mut searches) = (RecentSearches::default(), 0);
        // Due every 10 ms.
        let mut next = |after: i64| {
            let search = || {
                searches += 1;
                let at = Timestamp::from_millis((after.div_euclid(10) + 1) * 10);
                Some(Occurrence { at, note: DstEffect::Normal })
            };
            let found = recent.next(Timestamp::from_millis(after), search).map(|found| found.at.as_millis());
            (found, searches)
        };
        assert_eq!([next(13), next(19), next(13)], [(Some(20), 1); 3]);
        assert_eq!([next(20), next(12), next(12)], [(Some(30), 2), (Some(20), 3), (Some(20), 3)]);
        for after in 30..30 + 10 * REMEMBERED as i64 {
            next(after);
        }
        assert_eq!(next(12), (Some(20), 4 + REMEMBERED));
    }

    #[test]
    fn a_search_without_a_result_is_repeated() {
        let recent = RecentSearches::default();
        assert_eq!(recent.next(Timestamp::EPOCH, || None), None);
        let found = Occurrence { at: Timestamp::from_millis(1), note: DstEffect::Normal };
        assert_eq!(recent.next(Timestamp::EPOCH, || Some(found)), Some(found));
    }
}
