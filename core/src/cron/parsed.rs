//! A parsed cron pattern, ready for search, count and description.
//!
//! It does not depend on the syntax; `cron::parser` handles that.

use std::sync::OnceLock;

use super::engine::Engine;
use super::parser::{self, UnevenStep};
use super::pattern::Pattern;
use super::recent::RecentSearches;
use super::wall::LocalTime;
use super::zone::Zone;
use super::{CronError, CronSpec, DstClass, DstGap, DstOverlap, dialect, unsatisfiable};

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
    /// The pattern that a user of Quartz means, if it is another one.
    pub(super) in_quartz: Option<String>,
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
            in_quartz: dialect::meaning_in_quartz(&spec.text),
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
