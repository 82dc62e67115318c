//! The progress of schedules that run after others (`after`): which upstream schedules have succeeded in a period.
//!
//! The end of an upstream firing creates a follow-up. The leader adds its period, which needs time zones, and the next
//! tick records it here. A period stays after its firing has started, so that it starts only once.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::definition::{Definition, ScheduleName};
use crate::firing::UpstreamResult;
use crate::id::ScheduleUid;
use crate::occurrences::{NoCalendars, Occurrences, ParseCache};
use crate::spec::{Spec, Window};
use crate::time::Timestamp;

/// The number of periods that a schedule remembers. Firings of earlier ones start nothing.
pub const KEPT_PERIODS: usize = 100;

/// A day, or another period for which a schedule runs once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    /// Its first millisecond.
    pub from: Timestamp,
    /// The first millisecond after it.
    pub until: Timestamp,
}

impl Period {
    /// Returns the period that contains `at`, if periods begin at the times of `spec`. `apply` never calls this.
    #[must_use]
    pub fn of(spec: &Spec, at: Timestamp, texts: &mut ParseCache) -> Option<Self> {
        let starts =
            Occurrences::of_specs(std::slice::from_ref(spec), &[], Window::default(), &NoCalendars, texts)
                .ok()?;
        Some(Self { from: starts.prev(at.next_millis())?.at, until: starts.next(at)?.at })
    }

    /// Returns true if `at` is inside it.
    #[must_use]
    pub fn covers(self, at: Timestamp) -> bool {
        (self.from..self.until).contains(&at)
    }
}

/// One period of one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// The period.
    pub period: Period,
    /// The upstream schedules that have succeeded for it.
    pub succeeded: Vec<ScheduleName>,
    /// How far it is.
    pub state: JoinState,
}

/// How far a period is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinState {
    /// An upstream schedule has not succeeded yet.
    Waiting {
        /// When to check whether it still can.
        check_at: Timestamp,
        /// The last upstream firing that has ended.
        cause: Arc<UpstreamResult>,
    },
    /// A failed firing has reported that one did not succeed. A later success still starts the schedule.
    Reported,
    /// All have succeeded, and the firing is decided.
    Started,
}

impl Join {
    /// Returns the upstream schedules of a definition that have not succeeded.
    #[must_use]
    pub fn missing(&self, definition: &Definition) -> Vec<ScheduleName> {
        definition.upstream().iter().filter(|name| !self.succeeded.contains(name)).cloned().collect()
    }

    const fn check_at(&self) -> Option<Timestamp> {
        match self.state {
            JoinState::Waiting { check_at, .. } => Some(check_at),
            JoinState::Reported | JoinState::Started => None,
        }
    }
}

/// The periods of all schedules.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Joins {
    /// By schedule and start.
    periods: OrdMap<(ScheduleUid, Timestamp), Arc<Join>>,
    /// Derived: when the waiting ones are checked.
    checks: OrdSet<(Timestamp, (ScheduleUid, Timestamp))>,
    /// Derived: the schedules that run after each name.
    dependents: OrdSet<(ScheduleName, ScheduleUid)>,
}

impl Joins {
    /// Returns the periods of a schedule, the oldest first.
    pub fn of(&self, uid: ScheduleUid) -> impl DoubleEndedIterator<Item = &Arc<Join>> {
        let (first, last) = ((uid, Timestamp::from_millis(i64::MIN)), (uid, Timestamp::NEVER));
        self.periods.range(first..=last).map(|(_, join)| join)
    }

    /// Returns the period of a schedule that contains `at`.
    #[must_use]
    pub fn at(&self, uid: ScheduleUid, at: Timestamp) -> Option<&Arc<Join>> {
        self.of(uid).rfind(|join| join.period.covers(at))
    }

    /// Returns the schedules that run after this one.
    pub fn dependents<'a>(&'a self, name: &'a ScheduleName) -> impl Iterator<Item = ScheduleUid> + 'a {
        let following =
            (!self.dependents.is_empty()).then(|| self.dependents.range((name.clone(), ScheduleUid(0))..));
        following.into_iter().flatten().take_while(move |(other, _)| other == name).map(|(_, uid)| *uid)
    }

    /// Returns the next check: its time, its schedule and its period.
    #[must_use]
    pub fn next_check(&self) -> Option<(Timestamp, ScheduleUid, &Arc<Join>)> {
        let (at, key) = self.checks.get_min()?;
        Some((*at, key.0, self.periods.get(key)?))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ScheduleUid, &Arc<Join>)> {
        self.periods.iter().map(|((uid, _), join)| (*uid, join))
    }

    /// Returns true if a period is too old to be remembered.
    pub(crate) fn has_forgotten(&self, uid: ScheduleUid, period: Period, most: usize) -> bool {
        self.of(uid).nth_back(most - 1).is_some_and(|oldest| period.from < oldest.period.from)
    }

    /// Adds or replaces a period. Forgets the oldest one if there are too many.
    pub(crate) fn insert(&mut self, uid: ScheduleUid, join: Join, most: usize) {
        let key = (uid, join.period.from);
        self.remove(key);
        self.checks.extend(join.check_at().map(|at| (at, key)));
        self.periods.insert(key, Arc::new(join));
        let oldest = self.of(uid).nth_back(most).map(|oldest| oldest.period.from);
        oldest.into_iter().for_each(|from| self.remove((uid, from)));
    }

    /// Replaces the upstream schedules of a schedule. Without any, forgets its periods.
    pub(crate) fn set_upstream(&mut self, uid: ScheduleUid, old: &[ScheduleName], new: &[ScheduleName]) {
        for name in old {
            self.dependents.remove(&(name.clone(), uid));
        }
        self.dependents.extend(new.iter().map(|name| (name.clone(), uid)));
        if new.is_empty() && !old.is_empty() {
            let starts: Vec<Timestamp> = self.of(uid).map(|join| join.period.from).collect();
            starts.into_iter().for_each(|from| self.remove((uid, from)));
        }
    }

    fn remove(&mut self, key: (ScheduleUid, Timestamp)) {
        if let Some(at) = self.periods.remove(&key).and_then(|join| join.check_at()) {
            self.checks.remove(&(at, key));
        }
    }
}
