//! The inputs for evaluating specs and exclusions: a cache of parsed texts, and calendars. Also the error if one fails.

use std::fmt;
use std::sync::Arc;

use crate::calendar::Calendar;
use crate::cron::{Cron, CronError};
use crate::id::LogIndex;
use crate::lru::LruCache;
use crate::rrule::Rule;
use crate::spec::{CronSpec, RRuleSpec};
use crate::time::Timestamp;

/// The most cron patterns in the cache. They take 25 MB if all of them have been searched (6 KB each).
const MAX_CRONS: usize = 4096;
/// The most recurrence rules in the cache. A fully searched daily rule takes 43 KB, a weekly one 9 KB, a monthly one 4
/// KB. The worst case is 45 MB.
const MAX_RULES: usize = 1024;

/// A bounded cache of parsed specs. A million schedules with a few thousand different texts need only a few thousand patterns.
#[derive(Debug)]
pub struct ParseCache {
    crons: LruCache<CronSpec, Cron>,
    rules: LruCache<RRuleSpec, Rule>,
}

impl Default for ParseCache {
    fn default() -> Self {
        Self { crons: LruCache::new(MAX_CRONS), rules: LruCache::new(MAX_RULES) }
    }
}

impl ParseCache {
    /// Returns the parsed form of a cron spec from the cache, or parses it.
    /// Fails as [`Cron::parse`] does.
    pub fn cron(&mut self, spec: &CronSpec) -> Result<Cron, CronError> {
        self.crons.get(spec, Cron::parse)
    }

    /// Returns the parsed form of a recurrence rule from the cache, or parses it.
    /// Fails as [`Rule::parse`] does.
    pub fn rule(&mut self, spec: &RRuleSpec) -> Result<Rule, CronError> {
        self.rules.get(spec, Rule::parse)
    }
}

/// Provides the calendars for exclusions, as of one log position.
pub trait CalendarLookup {
    /// Returns the calendar with this name.
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>>;
    /// Returns earlier versions of a calendar, oldest first, each with the last time for which it applies. A change
    /// applies from its commit on, as an edit does.
    fn before(&self, _name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        Vec::new()
    }
    /// Returns the log position of the last change of calendars or zones.
    fn version(&self) -> LogIndex;
}

/// A lookup without calendars.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoCalendars;

impl CalendarLookup for NoCalendars {
    fn calendar(&self, _: &str) -> Option<Arc<Calendar>> {
        None
    }

    fn version(&self) -> LogIndex {
        LogIndex(0)
    }
}

/// A spec or an exclusion that cannot be evaluated.
#[derive(Debug, Clone)]
pub struct SpecError {
    /// The list that contains it.
    pub list: SpecList,
    /// Its index in the list.
    pub place: usize,
    /// The reason.
    pub error: CronError,
}

/// The two lists of a definition that are evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpecList {
    /// The specs.
    Specs,
    /// The exclusions.
    Exclude,
}

impl fmt::Display for SpecError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = match self.list {
            SpecList::Specs => "specs",
            SpecList::Exclude => "exclude",
        };
        write!(out, "/{list}/{} cannot be evaluated: {}", self.place, self.error)
    }
}
