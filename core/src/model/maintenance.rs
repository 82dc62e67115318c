//! Maintenance windows. A freeze holds the schedules that it selects, and a silence mutes the alerts about them.
//!
//! A window changes no schedule. The state machine asks for it when it decides a time, grants a lease or adds a notice.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::definition::{Definition, ScheduleName};
use super::schedule::Schedule;
use crate::primitives::format::Since;
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of windows of a cluster that have not ended. Each firing is compared with all freezes.
pub const MAX_WINDOWS: usize = 200;
/// The maximum number of windows of one namespace that have not ended.
pub const MAX_WINDOWS_PER_NAMESPACE: usize = 20;
/// The number of ended windows that are kept, for scheduled times that are decided late.
pub const KEPT_ENDED: usize = 20;
/// The longest window.
pub const MAX_LENGTH: Span = Span::from_secs(366 * 86_400);

/// What a window does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MaintenanceKind {
    /// No attempt starts. [`crate::query::hold`] has the other effects.
    Freeze,
    /// No alert is sent.
    Silence,
}

impl MaintenanceKind {
    /// Returns the name in the API and the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Freeze => "freeze",
            Self::Silence => "silence",
        }
    }
}

/// Selects schedules. The default selects all.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Selector {
    /// The only namespace.
    pub namespace: Option<Box<str>>,
    /// A schedule must have all of these labels.
    pub labels: BTreeMap<Box<str>, Box<str>>,
    /// The name of the only schedule, without its namespace. Only a silence can have it.
    pub schedule: Since<8, Option<Box<str>>>,
}

impl Selector {
    /// Returns true if it selects the schedule.
    pub fn selects(&self, schedule: &Schedule) -> bool {
        self.matches(schedule.name.namespace(), &schedule.definition)
            && self.schedule.0.as_deref().is_none_or(|name| name == schedule.name.name())
    }

    /// Returns true if it selects a schedule of a namespace with this definition, whatever its name is.
    pub fn matches(&self, namespace: &str, definition: &Definition) -> bool {
        let labels = &definition.about.labels;
        self.namespace.as_deref().is_none_or(|own| own == namespace)
            && self.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
    }
}

/// A freeze or a silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub kind: MaintenanceKind,
    /// Its name, unique for its kind.
    pub name: Arc<str>,
    /// The schedules that it applies to.
    pub selector: Selector,
    /// A human-readable reason.
    pub note: Box<str>,
    /// Its first millisecond.
    pub from: Timestamp,
    /// The first millisecond after it.
    pub until: Timestamp,
    /// Whether the freeze defers scheduled times instead of skipping them. At its end, the `catch_up` rule of each
    /// schedule decides about them, as after an outage.
    pub catch_up: Since<6, bool>,
    /// Whether a schedule that such a freeze has held runs once afterwards, whatever its catch-up window.
    pub run_once: Since<7, bool>,
    /// The log index of the last change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Box<str>,
}

impl Maintenance {
    /// Returns true if `at` is inside it.
    pub fn covers(&self, at: Timestamp) -> bool {
        (self.from..self.until).contains(&at)
    }

    /// Returns the time in which it defers decisions, if it is a freeze that catches up.
    pub fn deferral(&self) -> Option<Deferral> {
        self.catch_up.0.then_some(Deferral { from: self.from, until: self.until, run_once: self.run_once.0 })
    }
}

/// The time in which a freeze leaves scheduled times undecided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deferral {
    /// Its first millisecond.
    pub from: Timestamp,
    /// The first millisecond after it.
    pub until: Timestamp,
    /// See [`Maintenance::run_once`].
    pub run_once: bool,
}

/// All windows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Windows(OrdMap<(MaintenanceKind, Arc<str>), Arc<Maintenance>>);

impl Windows {
    pub fn get(&self, kind: MaintenanceKind, name: &str) -> Option<&Arc<Maintenance>> {
        self.0.get(&(kind, Arc::from(name)))
    }

    /// Returns all windows, by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Maintenance>> {
        self.0.values()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the window that applies to a schedule at `at`. Of several, it is the one that ends last.
    pub fn of(&self, kind: MaintenanceKind, schedule: &Schedule, at: Timestamp) -> Option<&Arc<Maintenance>> {
        if self.is_empty() {
            return None;
        }
        let current = self.iter().filter(|window| window.kind == kind && window.covers(at));
        current.filter(|window| window.selector.selects(schedule)).max_by_key(|window| window.until)
    }

    /// Adds or replaces a window, and forgets the oldest ones that have ended by `now`.
    pub(crate) fn insert(&mut self, window: Maintenance, now: Timestamp, kept_ended: usize) {
        self.0.insert((window.kind, window.name.clone()), Arc::new(window));
        let mut ended: Vec<_> = self.iter().filter(|window| window.until <= now).cloned().collect();
        ended.sort_by_key(|window| std::cmp::Reverse(window.until));
        ended.iter().skip(kept_ended).for_each(|window| self.remove(window));
    }

    /// Lets the windows of one schedule select it by its new name, unless they have ended by `now`.
    pub(crate) fn rename(&mut self, from: &ScheduleName, to: &ScheduleName, now: Timestamp) {
        for (key, mut window) in self.0.clone() {
            let Selector { namespace, schedule, .. } = &window.selector;
            if (namespace.as_deref(), schedule.0.as_deref()) == (Some(from.namespace()), Some(from.name()))
                && window.until > now
            {
                Arc::make_mut(&mut window).selector.schedule = Since(Some(to.name().into()));
                self.0.insert(key, window);
            }
        }
    }

    pub(crate) fn remove(&mut self, window: &Maintenance) {
        self.0.remove(&(window.kind, window.name.clone()));
    }
}
