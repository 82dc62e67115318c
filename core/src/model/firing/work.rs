//! Which work a firing does. The overlap rule, health and the last success all depend on it.

use serde::{Deserialize, Serialize};

use super::{Firing, FiringKind};
use crate::model::definition::{CatchUp, CatchUpMode};
use crate::primitives::format::{FormatVersion, Gate, Since};

/// The work that a firing does. Follow-ups inherit it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// The job's whole work, for the present.
    #[default]
    Live,
    /// The job's whole work, for a past time that a user has asked for. It is never merged, and alternates with live runs.
    Past,
    /// The work for one item, such as an order. Items run in parallel.
    Item,
    /// A report about another firing, which is no run of the job.
    Notification,
}

impl Work {
    /// Returns true if the firing does the whole work of its job.
    pub const fn is_whole(self) -> bool {
        matches!(self, Self::Live | Self::Past)
    }
}

impl Firing {
    /// Returns the work that it does.
    pub const fn work(&self) -> Work {
        let names_item = self.timer.0.is_some() || self.payload.is_some();
        match (self.kind, self.inherited_work.0) {
            (FiringKind::Notification(_), _) => Work::Notification,
            (_, Work::Item) => Work::Item,
            _ if names_item => Work::Item,
            (FiringKind::Backfill(_) | FiringKind::Rerun, _) => Work::Past,
            (_, inherited) => inherited,
        }
    }

    /// Returns true if no other run makes up for its failure: it is an item, or a period of a job that needs each one.
    pub(crate) fn is_irreplaceable(&self) -> bool {
        // Nobody has chosen the rule `default`: pings and fixed delays have it, and so do schedules from before 0.5.0.
        let catch_up = self.definition.policy.catch_up;
        let needs_each_period = catch_up.mode == CatchUpMode::All && catch_up != CatchUp::default();
        match self.work() {
            Work::Item => true,
            Work::Past => needs_each_period,
            Work::Live => needs_each_period && self.kind.is_scheduled(),
            Work::Notification => false,
        }
    }

    /// Returns true if it is the job of a timer or a one-off time, which no later run makes up for. A monitor has no job.
    pub(crate) fn happens_once(&self) -> bool {
        let is_one_off = self.kind.is_scheduled() && self.definition.is_one_off();
        (self.timer.0.is_some() || is_one_off) && self.definition.target.ping().is_none()
    }

    /// Returns its work, as far as a format version can store it.
    pub(crate) fn recorded_work(&self, format: FormatVersion) -> Since<12, Work> {
        Since(if format.has(Gate::ExclusiveRuns) { self.work() } else { Work::default() })
    }
}
